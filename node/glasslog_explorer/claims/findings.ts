/** Describe a graded finding, with the log's records of its suspect and reference (Z3 to Z5). */

import { type Sentence, say } from "../sentences.ts";
import type { ArtifactClaim } from "./artifact.ts";
import { ALGORITHMS, type Claim, digestOf, distinct, isAbout, STATEMENT, subjectOf } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { findWork } from "./declared-bases.ts";
import { findKey, marksRecords } from "./examiner-checks.ts";
import { describeFinding, describeGradeBasis, type NamedSide } from "./finding-text.ts";
import { addVersion, displayName, joinSentences, resourceName, truncate, withdrawalValues } from "./formatting.ts";
import { type GRADED, type Grade, gradeLogged } from "./grading.ts";
import { listClaiming } from "./root-commitments.ts";

type FindingClaim = Claim<(typeof GRADED)[number]>;

const SUSPECTS = ["model", "dataset"] as const;
/** The most alternative names listed for one side of a finding. */
const ENTERED_MAX = 4;

/** One side of a finding: the examiner's name for it, and each author's first attestation of it. */
interface FindingSide {
  digest: Uint8Array;
  name: string;
  entered: ArtifactClaim[];
  /** Its name, author and version in the log. */
  logged: NamedSide;
}

/**
 * `grade` is recomputed from the finding's numbers, and is "nothing" if it was withdrawn. `facts` explain the grade.
 */
export interface Examination {
  grade: Grade;
  brief: Sentence;
  facts: Sentence[];
}

/**
 * A publisher's finding is at most a lead (PB13), unless it `isAgainstItself`: nobody needs an independent party to
 * believe that.
 */
export async function examine(claims: Claims, claim: FindingClaim, isAgainstItself = false): Promise<Examination> {
  const { predicate, author } = claim;
  const [suspect, reference, named, key, [withdrawal]] = await Promise.all([
    findSide(claims, claim, { ...predicate.suspect, name: predicate.suspect.name ?? claim.subjects[0]?.name }),
    findSide(claims, claim, predicate.reference),
    claims.byId(digestOf(predicate.reference, STATEMENT), author),
    findKey(claims, claim),
    claims.withdrawing(claim),
  ]);
  const supported = gradeLogged(claim, !!claim.entry.relayed && !isAgainstItself);
  const names = distinguish(suspect.logged, { ...reference.logged, ...(key && { author: key.author }) });
  const isOwn = (entry: Claim | null) => entry?.author === author;
  const interests = [
    [named, ...reference.entered].some(isOwn) && say("finding.interest.reference", { author }),
    suspect.entered.some(isOwn) && say("finding.interest.suspect", { author }),
    claim.entry.relayed && say("finding.by-publisher", { author }),
  ].filter((interest) => !!interest);
  const grade = withdrawal ? "nothing" : supported.grade;
  const sentence = joinSentences(
    describeFinding(predicate, author, supported, ...names, marksRecords(key) ? key?.author : undefined),
    ...interests,
  );
  return {
    grade,
    brief: withdrawal
      ? say("finding.withdrawn", { author, told: sentence, ...withdrawalValues(withdrawal.predicate) })
      : sentence,
    facts: [
      ...describeGradeBasis(predicate, supported),
      ...describeOtherNames(suspect),
      ...describeOtherNames(reference),
    ],
  };
}

/** Return the names of both sides, with their versions or authors if the names alone are equal. */
function distinguish(one: NamedSide, other: NamedSide): [string, string] {
  const [first, second] = [one.author, other.author];
  if (one.name === other.name && first === second && one.version !== other.version)
    return [addVersion(one.name, one.version), addVersion(other.name, other.version)];
  if (one.name !== other.name || first === second || !first || !second) return [one.name, other.name];
  return [`${one.name} (${first})`, `${other.name} (${second})`];
}

/** Return the referenced model or dataset; for a watermark key, the model whose outputs carry the watermark. */
async function findSide(claims: Claims, finding: FindingClaim, what: Resource): Promise<FindingSide> {
  const examiner = finding.author;
  let named = await claims.byId(digestOf(what, STATEMENT), examiner);
  if (named?.kind === "coins:v1" || named?.kind === "weight-watermark:v1") {
    const plan = await claims.byId(digestOf(named.predicate.plan, STATEMENT), named.author);
    named = plan?.kind === "coins-plan:v1" || plan?.kind === "weight-watermark-plan:v1" ? plan : null;
  }
  const digests = [
    ...SUSPECTS.map((kind) => [kind, digestOf(what, ALGORITHMS[kind])] as const),
    ...SUSPECTS.map((kind) => [kind, named && subjectOf(named, ALGORITHMS[kind])] as const),
  ];
  for (const [kind, digest] of digests) {
    if (!digest) continue;
    const author = named?.author ?? examiner;
    const entered = await listEntered(claims, kind, digest, author);
    const own = digestOf(what, ALGORITHMS[kind]) && what.name; // else it is the name of a key or a plan
    const cited = entered.find((work) => work.author === author);
    const name = own || cited?.predicate.name || named?.subjects[0]?.name || what.name;
    return {
      digest,
      name: displayName(name, digest),
      entered,
      logged: await findWork(claims, digest, name, cited?.author),
    };
  }
  // A suspect may be known only by a file, such as an API's outputs.
  const [file, name] = [digestOf(what, "sha256"), resourceName(what)];
  return {
    digest: file && isAbout(finding, "sha256", file) ? file : new Uint8Array(),
    name,
    entered: [],
    logged: { name },
  };
}

/** Return the first attestation of a model or dataset by each member who claims it, and by `author`. */
export async function listEntered(claims: Claims, kind: "model" | "dataset", digest: Uint8Array, author?: string) {
  const works = digest.length ? await claims.of(`${kind}:v1`, ALGORITHMS[kind], digest, author) : [];
  return listClaiming(
    claims,
    distinct(works, (work) => work.author),
    digest,
  );
}

/** Describe the authors who attested one side under another name than the examiner's. */
function describeOtherNames({ name: called, entered }: FindingSide): Sentence[] {
  return entered
    .slice(0, ENTERED_MAX)
    .filter(({ predicate }) => truncate(predicate.name) !== called)
    .map(({ author, predicate }) => say("finding.entered", { called, author, name: truncate(predicate.name) }));
}
