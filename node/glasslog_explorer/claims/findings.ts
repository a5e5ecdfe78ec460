/** Collect graded findings, with the log's records of each suspect and reference (Z3 to Z5). */

import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import {
  type Artifact,
  type ArtifactClaim,
  artifactKey,
  artifactOf,
  authorOf,
  findAttestationsAbout,
  toArtifactRef,
} from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import {
  ALGORITHMS,
  type Claim,
  digestOf,
  distinct,
  flatMapAsync,
  hasDigest,
  idsOf,
  onlyPublisher,
  STATEMENT,
  subjectOf,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { describeFinding, describeGradeBasis, type NamedSide, summarizeLink } from "./finding-text.ts";
import { displayName, joinSentences, resourceName, truncate, withdrawalValues } from "./formatting.ts";
import { GRADED, type Grade, gradeLogged, WORTH } from "./grading.ts";
import type { LinkSummary, Warning } from "./types.ts";

type FindingClaim = Claim<(typeof GRADED)[number]>;

/** Limits: the findings shown on one page, and the watermark secrets per model whose findings are searched for. */
const FINDINGS_MAX = 24;
const SECRETS_MAX = 8;
const SUSPECTS = ["model", "dataset"] as const;
/** The most alternative names listed for one side of a finding. */
const ENTERED_MAX = 4;

/** One side of a finding: the examiner's name for it, and each author's first attestation of it. */
interface FindingSide {
  digest: Uint8Array;
  name: string;
  entered: ArtifactClaim[];
  /** The attestation of the author whom the examiner cites, if any. */
  cited?: ArtifactClaim | undefined;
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
  /** Null if the grade is "nothing". */
  link: LinkSummary | null;
  isTestedLater: boolean;
  withdrawnAt: number | undefined;
}

/** Return the findings about these artifacts by examiner and suspect; with `isSought`, also tests for the first. */
export async function listExaminations(
  claims: Claims,
  parts: readonly Artifact[],
  isSought = true,
): Promise<Examination[]> {
  const suspects = parts.filter((part) => part.kind !== "run" && part.stated !== null);
  const found = await Promise.all([
    flatMapAsync(suspects, (part) =>
      flatMapAsync(GRADED, (kind) =>
        findAttestationsAbout(claims, part, kind, onlyPublisher(parts[0] ? authorOf(parts[0]) : null)),
      ),
    ),
    flatMapAsync(suspects.slice(0, isSought ? 1 : 0), (part) => listTestsFor(claims, part)),
  ]);
  const all = distinct(found.flat(), (finding) => finding.index);
  const kept = claims.bound(all, FINDINGS_MAX, (finding) => gradeLogged(finding).grade !== "nothing");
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

/** Describe the findings that link anything, evidence first, as notes on the first of `parts` (Z10). */
export function describeLinks(parts: readonly Artifact[], examinations: readonly Examination[]): Warning[] {
  const [shown, ...sources] = parts.map(artifactKey);
  return byStrength(examinations).flatMap(({ grade, link, facts, claim, suspect, reference }) => {
    if (grade === "nothing" || !link) return [];
    const sought = artifactKey(reference);
    const isDeclared = artifactKey(suspect) === shown && sought !== shown && sources.includes(sought);
    const caveats = isDeclared ? [...link.caveats, say("finding.declared", { name: reference.name })] : link.caveats;
    const figure = link.figure && say("finding.figure", { figure: link.figure });
    const others = [suspect, reference].filter((side) => artifactKey(side) !== shown).flatMap(toSideRef);
    return {
      kind: grade,
      level: "note",
      sentence: joinSentences(link.headline, figure, ...caveats),
      indices: [claim.index],
      link: {
        ...link,
        caveats,
        facts: [...facts, say("site.claims.no-verdict")],
        others,
        order: describeOrder(suspect, reference),
      },
    };
  });
}

/** Say which side of a finding was logged first; null unless the log has both. */
function describeOrder(suspect: FindingSide, reference: FindingSide): Sentence | null {
  const [one, other] = [suspect.entered[0], reference.entered[0]];
  if (!one || !other || one.index === other.index) return null;
  return say("site.finding.earlier", { name: (one.index < other.index ? suspect : reference).name });
}

/** Refer to a side's page under the examiner's name. It selects a claim only if the examiner cites or made one. */
function toSideRef({ name, entered: [first], cited }: FindingSide): ArtifactRef[] {
  if (!first) return [];
  return [{ ...toArtifactRef(artifactOf(cited ?? first)), name, ...(!cited && { author: null, index: null }) }];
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
  const [suspect, reference, named, [withdrawal]] = await Promise.all([
    findSide(claims, author, { ...predicate.suspect, name: predicate.suspect.name ?? claim.subjects[0]?.name }),
    findSide(claims, author, predicate.reference),
    claims.byId(digestOf(predicate.reference, STATEMENT), author),
    claims.withdrawing(claim),
  ]);
  const supported = gradeLogged(claim, !!claim.entry.relayed && !isAgainstItself);
  const measured = { author, test: say(`finding.test.${predicate.test}`), suspect: suspect.name };
  const isOwn = (entry: Claim | null) => entry?.author === author;
  const interests = [
    [named, ...reference.entered].some(isOwn) && say("finding.interest.reference", { author }),
    suspect.entered.some(isOwn) && say("finding.interest.suspect", { author }),
    claim.entry.relayed && say("finding.by-publisher", { author }),
  ].filter((interest) => !!interest);
  const grade = withdrawal ? "nothing" : supported.grade;
  const link =
    grade === "nothing" ? null : summarizeLink(predicate, author, supported, toNamed(suspect), toNamed(reference));
  const sentence = joinSentences(
    test === undefined
      ? describeFinding(predicate, author, supported, ...distinguish(suspect, reference))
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
    link: link && { ...link, caveats: [...link.caveats, ...interests] },
    isTestedLater: test !== undefined,
    withdrawnAt: withdrawal?.index,
  };
}

/** Return the examiner's names for both sides, with their authors if the names alone are equal. */
function distinguish(one: FindingSide, other: FindingSide): [string, string] {
  const [first, second] = [toNamed(one).author, toNamed(other).author];
  if (one.name !== other.name || first === second || !first || !second) return [one.name, other.name];
  return [`${one.name} (${first})`, `${other.name} (${second})`];
}

/** Return a side's name and author in the attestation that the examiner cites or made, or else in the first one. */
function toNamed({ name, entered, cited = entered[0] }: FindingSide): NamedSide {
  return cited ? { name: truncate(cited.predicate.name), author: cited.author } : { name };
}

/** Return the referenced model or dataset; for a watermark key, the model whose outputs carry the watermark. */
async function findSide(claims: Claims, examiner: string, what: Resource): Promise<FindingSide> {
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
    const entered = distinct(await claims.of(`${kind}:v1`, ALGORITHMS[kind], digest, author), (work) => work.author);
    const own = digestOf(what, ALGORITHMS[kind]) && what.name; // else it is the name of a key or a plan
    const cited = entered.find((work) => work.author === author);
    const name = own || cited?.predicate.name || named?.subjects[0]?.name || what.name;
    return { digest, name: displayName(name, digest), entered, cited };
  }
  // An examiner names a model without a content root by its file (VD1).
  const file = digestOf(what, "sha256");
  const entered = distinct(await claims.of("model:v1", TENSORS, file, examiner), (work) => work.author);
  const cited = entered.find((work) => work.author === examiner);
  return { digest: file && entered.length ? file : new Uint8Array(), name: resourceName(what), entered, cited };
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
  const isOwn = (claim: Claim) => claim.author === author;
  const [naming, plans] = await Promise.all([
    flatMapAsync(GRADED, (kind) => claims.mentioning(kind, part.digest, onlyPublisher(author))),
    claims.of("coins-plan:v1", TENSORS, part.digest, author),
  ]);
  const secrets = await flatMapAsync(claims.bound(plans, SECRETS_MAX, isOwn), (plan) =>
    claims.mentioning("coins:v1", plan.id, onlyPublisher(author)),
  );
  const byWatermark = await flatMapAsync(claims.bound(secrets, SECRETS_MAX, isOwn), (commitment) =>
    flatMapAsync(idsOf(commitment), (id) => claims.mentioning("finding:v2", id, onlyPublisher(author))),
  );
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
