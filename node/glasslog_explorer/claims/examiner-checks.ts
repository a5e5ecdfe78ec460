/** Find the replays and findings that their authors still stand by (specs/protocol/verdict.md, VD4). */

import {
  type Claim,
  digestOf,
  flatMapAsync,
  HEAD,
  hasDigest,
  identitiesOf,
  idsOf,
  inLogOrder,
  isAbout,
  RECORDS,
  STATEMENT,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Replay, Resource } from "./declarations.ts";
import { GRADED } from "./grading.ts";
import { listStanding } from "./withdrawals.ts";

const WORST_FIRST = ["diverged", "unable", "within-tolerance", "exact"] as const;
/** The last names a model without a content root, or an API by its outputs. */
const WORK_DIGESTS = [TENSORS, RECORDS, "sha256"];
export const FINDINGS = [...GRADED, "finding:v1"] as const;

export type AnyFinding = Claim<(typeof FINDINGS)[number]>;

/** Return whether an attestation's author was a validator when it was logged (DS4). */
export function isExaminer({ entry }: Claim): boolean {
  return entry.author.role === "validator";
}

/** Return the outcome that readers use. It is never better than a segment's, even if `outcome` says otherwise. */
export function worstOutcome(replay: Replay): Replay["outcome"] {
  const outcomes = [replay, ...replay.sampled].map(({ outcome }) => outcome);
  return WORST_FIRST.find((worst) => outcomes.includes(worst)) ?? replay.outcome;
}

/** Return the replays of a run by members that are not withdrawn, in log order. `author` is the run's. */
export async function listReplays(claims: Claims, head: Uint8Array, author: string) {
  const found = await claims.fromEach("replay:v1", head, ["subject", "mention"], author);
  const ofRun = found.filter(({ subjects, predicate }) =>
    [...subjects, predicate.run].some((what) => hasDigest(what, HEAD, head)),
  );
  return listStanding(claims, ofRun);
}

/** Return the findings that have a work as their suspect or reference and are not withdrawn, in log order. */
export async function listFindings(claims: Claims, digest: Uint8Array, author?: string): Promise<AnyFinding[]> {
  if (!digest.length) return [];
  const found: AnyFinding[] = await flatMapAsync(FINDINGS, (kind) =>
    claims.fromEach(kind, digest, ["subject", "mention"], author),
  );
  const isReference = ({ predicate }: AnyFinding) =>
    [TENSORS, RECORDS].some((algorithm) => hasDigest(predicate.reference, algorithm, digest));
  const ofWork = found.filter((each) => isSuspect(each, digest) || isReference(each));
  return listStanding(claims, inLogOrder(ofWork));
}

export function isSuspect(finding: AnyFinding, digest: Uint8Array): boolean {
  return WORK_DIGESTS.some((algorithm) => isAbout(finding, algorithm, digest));
}

/** Return the digest of what a finding tested, with the examiner's name for it. */
export function findSuspect(finding: AnyFinding) {
  const [digest = new Uint8Array()] = WORK_DIGESTS.flatMap((algorithm) => identitiesOf(finding, algorithm));
  return { digest, called: finding.predicate.suspect.name || finding.subjects[0]?.name };
}

/** Return the findings that tested other models for a model's text watermark, which they name only by its key. */
export async function listWatermarkTests(claims: Claims, root: Uint8Array, owner: string) {
  const plans = await claims.ofWeights("coins-plan:v1", owner, root);
  const keys = await flatMapAsync(plans.flatMap(idsOf), (id) => claims.byAuthor("coins:v1", owner, id, ["mention"]));
  const tests = await flatMapAsync(keys.flatMap(idsOf), async (id) => {
    const mentioning = await claims.fromEach("finding:v2", id, ["mention"]);
    return mentioning.filter(({ predicate }) => hasDigest(predicate.reference, STATEMENT, id));
  });
  return inLogOrder(tests);
}

/** Return the kind of test; null for an accusation, a refusal or another finding without a grade. */
export function testOf(finding: AnyFinding) {
  return finding.kind === "finding:v1" ? null : finding.predicate.test;
}

export function isKeyed(finding: AnyFinding): boolean {
  return testOf(finding) === "coins" || testOf(finding) === "weight-watermark";
}

/** Return the attestation that a reference in `by` cites, if it was logged before a finding. */
export async function findCited(claims: Claims, finding: AnyFinding, what: Resource, by: Claim = finding) {
  const id = digestOf(what, STATEMENT);
  const first = await claims.byId(id, by.author);
  if (!first || first.index >= finding.index) return undefined;
  // Anybody can log a copy of a key commitment, so the examiner names the author who revealed the secret (B18).
  const marked = finding.kind === "weight-watermark-finding:v1" ? finding.predicate.copy : undefined;
  const owner = marked?.owner ?? finding.predicate.reference.annotations?.owner;
  if (!id || typeof owner !== "string" || owner === first.author) return first;
  const copies = await claims.apart().readOwn(first.kind, owner, { by: "digest", digest: id, as: ["id"] });
  return copies.find(({ index }) => index < finding.index) ?? first;
}

/** Return the key that a watermark test cites. A measurement may cite the key's plan instead. */
export async function findKey(claims: Claims, finding: AnyFinding): Promise<Claim | undefined> {
  const cited = isKeyed(finding) ? await findCited(claims, finding, finding.predicate.reference) : undefined;
  const kinds = ["coins:v1", "coins-plan:v1", "weight-watermark:v1", "weight-watermark-plan:v1"];
  return cited && kinds.includes(cited.kind) ? cited : undefined;
}

/** Return whether a key is that of a dataset watermark. */
export function marksRecords(key: Claim | undefined): boolean {
  return key?.kind === "coins:v1" && key.predicate.use === "dataset";
}
