/** Decide whether a replay counts for a training run (DS4 and DS6), as `replay_weighing.py` does. */

import { artifactOf } from "./artifact.ts";
import {
  type Claim,
  cites,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  HEAD,
  hasDigest,
  idsOf,
  inLogOrder,
  isAbout,
  STATEMENT,
  weightsOf,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { findEnoughValidators } from "./compromised-keys.ts";
import type { Replay, ReplayedSegment } from "./declarations.ts";
import { isExaminer, listReplays, worstOutcome } from "./examiner-checks.ts";
import { contests, isOnSideOf, type Weight } from "./examiners.ts";
import {
  belongsToRun,
  byNumber,
  hexOfHead,
  listSegments,
  type Run,
  readSegments,
  type Segment,
  type Segments,
} from "./runs.ts";

/** The most segments that are read of a run, if somebody has tested or replayed the model. */
export const EXAMINED_SEGMENTS_MAX = 256;

type ReplayClaim = Claim<"replay:v1">;

/** A replay, judged against one author's run. Withdrawn segments still belong to the run. */
export interface WeighedReplay {
  claim: ReplayClaim;
  run: Run;
  outcome: Replay["outcome"];
  /** The number of the run's segments with steps, whether the log or the examiner counts more. */
  total: number;
  /** The logged segment of each sample. They are not looked up for a replay whose author cannot count. */
  sampled: (Segment | undefined)[];
  /** Other examiners' exact replays of the diverged segments, which count. */
  opposed: ReplayClaim[];
  weight: Weight;
  /** How a faulty replay contradicts the log. */
  fault?: "segment" | "count" | "beacon" | undefined;
}

type Sample = Pick<WeighedReplay, "claim" | "run" | "sampled">;

/** Return whether a result says that every sampled segment was reproduced. */
export function matches({ outcome }: { outcome: string }): boolean {
  return outcome === "exact" || outcome === "within-tolerance";
}

/** Return the distinct heads of the logged segments that were sampled: all, or those with one outcome. */
export function listHeads({ claim, sampled }: Sample, outcome?: Replay["outcome"]): string[] {
  const selected = sampled.filter((_, place) => !outcome || claim.predicate.sampled[place]?.outcome === outcome);
  return [...new Set(selected.filter((segment) => !!segment).map(hexOfHead))];
}

/** Return whether a segment has an update, so that a replay can draw it. A checkpoint or close is a record too. */
export function hasSteps({ predicate: { coverage, records, skipped, seams, closed } }: Segment): boolean {
  if (coverage) return !!coverage.steps;
  return records > Number(skipped ?? 0) + seams.length + Number(closed !== "continues");
}

function countWithSteps(segments: readonly Segment[]): number {
  return distinct(segments.filter(hasSteps), ({ predicate }) => predicate.number).length;
}

function findLastNumber(segments: readonly Segment[]): number {
  return Math.max(0, ...segments.map(({ predicate }) => Number(predicate.number)));
}

function listLogged(claims: Claims, run: Run): Promise<Segments> {
  return claims.cached(`segments ${run.index}`, () => listSegments(claims.logged(), run, EXAMINED_SEGMENTS_MAX));
}

/** A wrong count or beacon removes a replay's credit, but not the divergence of a logged segment. */
export function weighReplay(claims: Claims, claim: ReplayClaim, run: Run): Promise<WeighedReplay> {
  return claims.cached(`replay ${claim.index} ${run.index}`, () => weigh(claims, claim, run));
}

async function weigh(claims: Claims, claim: ReplayClaim, run: Run): Promise<WeighedReplay> {
  const { predicate } = claim;
  const outcome = worstOutcome(predicate);
  const isAdmission = outcome === "diverged" && claim.author === run.author;
  const isByParty = outcome !== "diverged" && isOnSideOf(claim, run);
  const stated = {
    claim,
    run,
    outcome,
    total: Number(predicate.eligible || predicate.segments),
    sampled: [],
    opposed: [],
  };
  if (!isAdmission && !isByParty && !isExaminer(claim)) return { ...stated, weight: "untrusted" };

  const { segments, isWhole } = await listLogged(claims, run);
  // The segments that were logged after the replay belong to the total, even if a limit left them unread.
  const added = isWhole ? 0 : Math.max(0, findLastNumber(segments) - Number(predicate.segments));
  const total = Math.max(stated.total + added, countWithSteps(segments));
  if (isByParty) return { ...stated, total, weight: "party" };

  const sampled = await Promise.all(predicate.sampled.map((each) => findSegment(claims, run, each)));
  const exact = outcome === "diverged" ? await listOpposed(claims, { claim, run, sampled }) : [];
  const replay = { ...stated, total, sampled, opposed: exact.flat() };
  if (isAdmission) return { ...replay, weight: "counts" };
  const fault = exact.length ? undefined : await findFault(claims, replay);
  if (fault) return { ...replay, weight: "faulty", fault };
  if (await isContested(claims, claim, run)) return { ...replay, weight: "party" };
  const quorums = await Promise.all(exact.map((replays) => findEnoughValidators(claims.log, replays)));
  return { ...replay, weight: quorums.length && quorums.every(({ length }) => length) ? "outvoted" : "counts" };
}

/** Return a sampled segment's first attestation. A publisher's is cited by its envelope's ID (PB10). */
async function findSegment(claims: Claims, run: Run, { segment: cited }: ReplayedSegment) {
  const { segments, isWhole } = await listLogged(claims, run);
  const head = digestOf(cited, HEAD);
  const isCited = (segment: Segment) => (head ? hasDigest(segment.predicate.head, HEAD, head) : cites(cited, segment));
  const [read] = inLogOrder(segments.filter(isCited));
  if (read || isWhole) return read;
  const found = head
    ? await claims.byAuthor("training-segment:v1", run.author, head, ["mention"])
    : await claims.entriesOf(digestOf(cited, STATEMENT), run.author);
  return filterKinds(found, "training-segment:v1").find((segment) => belongsToRun(segment, run) && isCited(segment));
}

/** For each logged segment that diverged, return each other examiner's first exact replay of it that counts. */
async function listOpposed(claims: Claims, sample: Sample): Promise<ReplayClaim[][]> {
  const { claim, run } = sample;
  const others = (await listReplays(claims, artifactOf(run).digest, run.author)).filter(
    (each) => isExaminer(each) && each.author !== claim.author && worstOutcome(each.predicate) !== "diverged",
  );
  const weighed = await Promise.all(others.map((each) => weighReplay(claims, each, run)));
  // If only the overall outcome reports a divergence, it may be in any sampled segment.
  const isLocated = claim.predicate.sampled.some(({ outcome }) => outcome === "diverged");
  return listHeads(sample, isLocated ? "diverged" : undefined).map((head) => {
    const exact = weighed.filter((each) => each.weight === "counts" && listHeads(each, "exact").includes(head));
    return distinct(exact, (each) => each.claim.author).map((each) => each.claim);
  });
}

/** Return how a replay contradicts the segments that were logged at its beacon. */
async function findFault(claims: Claims, { claim, run, sampled }: Sample): Promise<WeighedReplay["fault"]> {
  const { segments: count, eligible, beacon } = claim.predicate;
  const found = sampled.filter((segment) => !!segment).filter(({ index }) => index < claim.index);
  if (!found.length || found.length < sampled.length) return "segment";
  const logged = await listLoggedBefore(claims, run, claim.index);
  const isTooFew = (eligible || count) < countWithSteps(logged.filter(({ predicate }) => predicate.number <= count));
  if (isTooFew || count < findLastNumber(found) || count > findLastNumber(logged)) return "count";
  const root = digestOf(beacon, "sha256");
  const size = root && (await claims.log.findSizeOfRoot(root, (logged.at(-1) ?? run).index, claim.index));
  if (size === null) return undefined;
  const atBeacon = findLastNumber(await listLoggedBefore(claims, run, size));
  if (atBeacon < count || found.some(({ index }) => index >= size)) return "beacon";
  return atBeacon > count ? "count" : undefined;
}

/** Return the segments below a log index. The newest of them is included even if the run is only partly read. */
async function listLoggedBefore(claims: Claims, run: Run, end: number): Promise<Segment[]> {
  const { segments, isWhole } = await listLogged(claims, run);
  const paging = { most: 1, newestFirst: true, after: end };
  const newest = isWhole ? [] : await readSegments(claims.apart().logged(), run, paging);
  return byNumber([...segments, ...newest]).filter(({ index }) => index < end);
}

/** Return whether a replay's author contests the run, or a model that the run's author had attested for it. */
async function isContested(claims: Claims, { author: examiner, index }: ReplayClaim, run: Run): Promise<boolean> {
  const head = artifactOf(run).digest;
  const copies = await claims.byAuthor(run.kind, examiner, head, ["subject"]);
  if (copies.some((copy) => copy.index > run.index && isAbout(copy, HEAD, head))) return run.index < index;
  const outputs = [
    ...(await listLogged(claims, run)).segments.slice(-1),
    ...(await claims.byAuthor("model:v1", run.author, head, ["mention"])),
    ...(await flatMapAsync([head, ...idsOf(run)], (id) => claims.byAuthor("release:v1", run.author, id, ["mention"]))),
  ];
  for (const output of outputs) {
    const weights = weightsOf(output);
    if (weights && output.index < index && (await contests(claims, examiner, weights, output.index))) return true;
  }
  return false;
}
