/** Collect graded findings, with the log's records of each suspect and reference (Z3 to Z5). */

import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import {
  type Artifact,
  type ArtifactClaim,
  artifactKey,
  authorOf,
  findAttestationsAbout,
  toArtifactRef,
} from "./artifact.ts";
import {
  ALGORITHMS,
  type Claim,
  digestOf,
  distinct,
  flatMapAsync,
  hasDigest,
  isAbout,
  onlyPublisher,
  prioritize,
  STATEMENT,
  subjectOf,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { findWork } from "./declared-bases.ts";
import { findKey, isExaminer, listWatermarkTests, marksRecords } from "./examiner-checks.ts";
import { describeFinding, describeGradeBasis, type NamedSide, nameTest } from "./finding-text.ts";
import { addVersion, displayName, joinSentences, resourceName, truncate, withdrawalValues } from "./formatting.ts";
import { GRADED, type Grade, gradeLogged, WORTH } from "./grading.ts";
import { listClaiming } from "./root-commitments.ts";

type FindingClaim = Claim<(typeof GRADED)[number]>;

/** The most findings that are shown on one page. */
const FINDINGS_MAX = 24;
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
  claim: FindingClaim;
  grade: Grade;
  suspect: FindingSide;
  reference: FindingSide;
  brief: Sentence;
  facts: Sentence[];
  testName: Sentence;
  /** It is a link that does not count. Only `weighExaminations` sets this. */
  isDiscounted?: boolean;
  isTestedLater: boolean;
  withdrawnAt: number | undefined;
}

/** Return the findings about these artifacts by examiner and suspect, and the tests for the first. */
export async function listExaminations(claims: Claims, parts: readonly Artifact[]): Promise<Examination[]> {
  const suspects = parts.filter((part) => part.kind !== "run" && part.stated !== null);
  const found = await Promise.all([
    flatMapAsync(suspects, (part) =>
      flatMapAsync(GRADED, (kind) =>
        findAttestationsAbout(claims, part, kind, onlyPublisher(parts[0] ? authorOf(parts[0]) : null)),
      ),
    ),
    flatMapAsync(GRADED, (kind) => claims.of(kind, "sha256", parts[0]?.digest ?? null)),
    flatMapAsync(suspects.slice(0, 1), (part) => listTestsFor(claims, part)),
  ]);
  const all = distinct(found.flat(), (finding) => finding.index);
  const ranked = prioritize(all, isExaminer, (finding) => gradeLogged(finding).grade !== "nothing");
  const kept = claims.bound(all, FINDINGS_MAX, (finding) => ranked.indexOf(finding) < FINDINGS_MAX);
  const isAgainstItself = (finding: FindingClaim) =>
    !!parts[0] && finding.author === authorOf(parts[0]) && found[0].includes(finding);
  const examinations = await Promise.all(
    kept.map((finding) => examine(claims, finding, findTest(finding, all), isAgainstItself(finding))),
  );
  const groupOf = ({ suspect, claim }: Examination) =>
    JSON.stringify([artifactKey(suspect), suspect.name, claim.author, claim.predicate.examiner.name]);
  const groups = examinations.map(groupOf);
  const place = (examination: Examination) => groups.indexOf(groupOf(examination));
  return examinations.sort(
    (examination, other) => place(examination) - place(other) || examination.claim.index - other.claim.index,
  );
}

/** Sort findings by strength, strongest first. */
export function byStrength(examinations: readonly Examination[]): Examination[] {
  return examinations.toSorted((examination, other) => WORTH[other.grade] - WORTH[examination.grade]);
}

/**
 * `test` is the log index of the finding that tests this measurement. A publisher's finding is at most a lead (PB13),
 * unless it `isAgainstItself`: nobody needs an independent party to believe that.
 */
export async function examine(
  claims: Claims,
  claim: FindingClaim,
  test?: number,
  isAgainstItself = false,
): Promise<Examination> {
  const { predicate, author } = claim;
  const [suspect, reference, named, key, [withdrawal]] = await Promise.all([
    findSide(claims, claim, { ...predicate.suspect, name: predicate.suspect.name ?? claim.subjects[0]?.name }),
    findSide(claims, claim, predicate.reference),
    claims.byId(digestOf(predicate.reference, STATEMENT), author),
    findKey(claims, claim),
    claims.withdrawing(claim),
  ]);
  const supported = gradeLogged(claim, !!claim.entry.relayed && !isAgainstItself);
  const testName = nameTest(predicate.test, marksRecords(key));
  const measured = { author, test: testName, suspect: suspect.logged.name };
  const names = distinguish(suspect.logged, { ...reference.logged, ...(key && { author: key.author }) });
  const isOwn = (entry: Claim | null) => entry?.author === author;
  const interests = [
    [named, ...reference.entered].some(isOwn) && say("finding.interest.reference", { author }),
    suspect.entered.some(isOwn) && say("finding.interest.suspect", { author }),
    claim.entry.relayed && say("finding.by-publisher", { author }),
  ].filter((interest) => !!interest);
  const grade = withdrawal ? "nothing" : supported.grade;
  const sentence = joinSentences(
    test === undefined
      ? describeFinding(predicate, author, supported, ...names, marksRecords(key) ? key?.author : undefined)
      : say("finding.measured", { ...measured, index: String(test) }),
    ...interests,
  );
  return {
    claim,
    grade,
    suspect,
    reference,
    brief: withdrawal
      ? say("finding.withdrawn", { author, told: sentence, ...withdrawalValues(withdrawal.predicate) })
      : sentence,
    facts: [
      ...describeGradeBasis(predicate, supported),
      ...describeOtherNames(suspect),
      ...describeOtherNames(reference),
    ],
    testName,
    isTestedLater: test !== undefined,
    withdrawnAt: withdrawal?.index,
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

/** Return the findings of tests that looked for this artifact, or for a model's watermark, in other models. */
async function listTestsFor(claims: Claims, part: Artifact): Promise<FindingClaim[]> {
  const { author } = toArtifactRef(part);
  const [naming, plans] = await Promise.all([
    flatMapAsync(GRADED, (kind) => claims.mentioning(kind, part.digest, onlyPublisher(author))),
    claims.of("coins-plan:v1", TENSORS, part.digest, author),
  ]);
  const owners = [...new Set(plans.map((plan) => plan.author))];
  const view = claims.weighing(author ?? "", Infinity);
  const byWatermark = await flatMapAsync(owners, (owner) => listWatermarkTests(view, part.digest, owner));
  return [
    ...naming.filter((finding) => hasDigest(finding.predicate.reference, ALGORITHMS[part.kind], part.digest)),
    ...byWatermark,
  ];
}

/** Map each pending measurement to the finding that tests it: the next on the same file by the same author. */
function findTest(pending: FindingClaim, all: readonly FindingClaim[]): number | undefined {
  if (pending.predicate.outcome !== "pending" || pending.predicate.measurement === undefined) return undefined;
  const fileOf = ({ author, predicate }: FindingClaim) =>
    JSON.stringify([author, predicate.measurement?.digest], (_, value) =>
      value instanceof Uint8Array ? [toHex(value)] : value,
    );
  const later = all.filter((finding) => finding.index > pending.index && finding.predicate.outcome !== "pending");
  const tests = later.filter((finding) => fileOf(finding) === fileOf(pending)).map((finding) => finding.index);
  return tests.length ? Math.min(...tests) : undefined;
}
