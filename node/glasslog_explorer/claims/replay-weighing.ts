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
  hasSteps,
  hexOfHead,
  listLastSegments,
  numberOf,
  type Run,
  type Segment,
  searchSegments,
} from "./runs.ts";
import type { SegmentTree } from "./segment-tree.ts";
import { findStage, type Roots, type Stage } from "./stage.ts";

/** The most segments that are read of a run, if somebody has tested or replayed the model. */
export const EXAMINED_SEGMENTS_MAX = 256;

/** With no weights, a replay is judged for the whole run. */
const NO_WEIGHTS: Roots = new Set();

type ReplayClaim = Claim<"replay:v1">;

/** A replay, judged against one author's run. Withdrawn segments still belong to the run. */
export interface WeighedReplay {
  claim: ReplayClaim;
  run: Run;
  outcome: Replay["outcome"];
  /** The number of segments with steps from which it drew, or that led to the weights if those are more. */
  total: number;
  /** The logged segment of each sample. They are not looked up for a replay whose author cannot count. */
  sampled: (Segment | undefined)[];
  /** The hexadecimal heads of the segments from which the sample was drawn; none if it has a fault. */
  drawnFrom: ReadonlySet<string>;
  /** Other examiners' exact replays, which count, of the diverged segments that led to the weights. */
  opposed: ReplayClaim[];
  weight: Weight;
  /** How a faulty replay contradicts the log. `unread`: the page did not find the segments that would tell. */
  fault?: "segment" | "count" | "beacon" | "unread" | undefined;
}

type Sample = Pick<WeighedReplay, "claim" | "run" | "sampled">;
type Draw = Pick<WeighedReplay, "fault"> & Partial<Pick<WeighedReplay, "drawnFrom">>;

/** Return whether a result says that every sampled segment was reproduced. */
export function matches({ outcome }: { outcome: string }): boolean {
  return outcome === "exact" || outcome === "within-tolerance";
}

/** Return the distinct heads of the logged segments that were sampled: all, or those with one of these outcomes. */
export function listHeads(sample: Sample, ...outcomes: Replay["outcome"][]): string[] {
  return listSampled(sample, outcomes).map(hexOfHead);
}

function listSampled({ claim, sampled }: Sample, outcomes: readonly Replay["outcome"][]): Segment[] {
  const selected = claim.predicate.sampled.flatMap(({ outcome }, place) =>
    !outcomes.length || outcomes.includes(outcome) ? (sampled[place] ?? []) : [],
  );
  return distinct(selected, hexOfHead);
}

/** Return the segments with the worst outcome. If only the overall outcome reports it, that may be any sampled one. */
function listWorst(sample: Sample): Segment[] {
  const { predicate } = sample.claim;
  const worst = worstOutcome(predicate);
  return listSampled(sample, predicate.sampled.some(({ outcome }) => outcome === worst) ? [worst] : []);
}

/** Return the stage as it was logged, and without withdrawn segments, so that a withdrawal hides no divergence. */
function findStages(claims: Claims, run: Run, weights: Roots): Promise<[logged: Stage, effective: Stage]> {
  const read = (view: Claims) => findStage(view, run, weights, EXAMINED_SEGMENTS_MAX);
  return claims.cached(`stages ${run.index} ${[...weights]}`, () => Promise.all([read(claims.logged()), read(claims)]));
}

/** Count the segments with steps that led to the weights. In a partly read run, those after the replay's count too. */
function countTotal(replay: Replay, stage: Stage): number {
  const { tree, ends, segments } = stage;
  const paths = ends.length ? [segments] : tree.leaves.map((leaf) => tree.listPath([leaf]));
  const added = stage.isPathRead ? 0 : Number(segments.at(-1)?.predicate.number ?? 0) - Number(replay.segments);
  const stated = Number(replay.eligible || replay.segments) + Math.max(0, added);
  // A sample on another branch must not take the place of a leading segment.
  const others = ends.length && stage.isPathRead ? tree.segments.filter((each) => !segments.includes(each)) : [];
  const sampled = others.filter((each) => replay.sampled.some(({ segment }) => isCitedAs(segment, each)));
  return Math.max(stated, ...paths.map((path) => path.filter(hasSteps).length + sampled.length));
}

function isCitedAs(cited: ReplayedSegment["segment"], segment: Segment): boolean {
  const head = digestOf(cited, HEAD);
  return head ? hasDigest(segment.predicate.head, HEAD, head) : cites(cited, segment);
}

/**
 * Judge a replay for the part of the run that led to the `weights` of a lineage.
 * A wrong count or beacon removes its credit, but not the divergence of a logged segment.
 */
export function weighReplay(claims: Claims, claim: ReplayClaim, run: Run, weights = NO_WEIGHTS) {
  return claims.cached(`replay ${claim.index} ${run.index} ${[...weights]}`, () => weigh(claims, claim, run, weights));
}

async function weigh(claims: Claims, claim: ReplayClaim, run: Run, weights: Roots): Promise<WeighedReplay> {
  const { predicate } = claim;
  const outcome = worstOutcome(predicate);
  const isAdverse = outcome === "diverged";
  const isAdmission = isAdverse && claim.author === run.author;
  const isByParty = !isAdverse && isOnSideOf(claim, run);
  const total = Number(predicate.eligible || predicate.segments);
  const stated = { claim, run, outcome, total, sampled: [], drawnFrom: new Set<string>(), opposed: [] };
  if (!isAdmission && !isByParty && !isExaminer(claim)) return { ...stated, weight: "untrusted" };

  const stages = await findStages(claims, run, weights);
  const [{ tree }] = stages;
  const counted = { ...stated, total: countTotal(predicate, stages[0]) };
  if (isByParty) return { ...counted, weight: "party" };

  const sampled = await Promise.all(predicate.sampled.map((each) => findSegment(claims, run, tree, each)));
  const sample = { ...counted, sampled };
  const worst = matches(sample) ? [] : listWorst(sample);
  const leading = selectLeading(isAdverse ? claims : claims.apart(), stages, worst);
  const isElsewhere = worst.length > 0 && !leading.length;
  const exact = isAdverse ? await listOpposed(claims, sample, leading) : [];
  const replay = { ...sample, opposed: exact.flat() };
  if (isAdmission) return { ...replay, weight: isElsewhere ? "elsewhere" : "counts" };
  const { fault, ...draw } = isAdverse && worst.length ? ({} as Draw) : await checkDraw(claims, sample, tree);
  if (fault) return { ...replay, weight: "faulty", fault };
  if (await isContested(claims, claim, run, tree)) return { ...replay, weight: "party" };
  if (isElsewhere) return { ...replay, weight: "elsewhere" };
  const quorums = await Promise.all(exact.map((replays) => findEnoughValidators(claims.log, replays)));
  const isOutvoted = quorums.length > 0 && quorums.every(({ length }) => length);
  return { ...replay, ...draw, weight: isOutvoted ? "outvoted" : "counts" };
}

/** Return those of some segments that may have led to the weights. If unread ones decide that, `claims` is cut. */
function selectLeading(claims: Claims, stages: readonly Stage[], segments: readonly Segment[]): Segment[] {
  const extended = segments.length ? stages.map((stage) => stage.with(segments)) : [];
  return segments.filter((segment) => {
    const answers = extended.map((stage) => {
      const own = stage.tree.findHead(hexOfHead(segment));
      return own ? stage.includes(own) : false;
    });
    if (answers.includes(undefined) && !answers.includes(true)) claims.cut();
    return answers.some((answer) => answer !== false);
  });
}

/** Return a sampled segment's first attestation. A publisher's is cited by its envelope's ID (PB10). */
async function findSegment(claims: Claims, run: Run, tree: SegmentTree, { segment: cited }: ReplayedSegment) {
  const head = digestOf(cited, HEAD);
  const isCited = (segment: Segment) => isCitedAs(cited, segment);
  const [read] = inLogOrder(tree.segments.filter(isCited));
  if (read || (head && tree.isWhole)) return read;
  const found = head
    ? await claims.byAuthor("training-segment:v1", run.author, head, ["mention"])
    : await claims.entriesOf(digestOf(cited, STATEMENT), run.author);
  return filterKinds(found, "training-segment:v1").find((segment) => belongsToRun(segment, run) && isCited(segment));
}

/** For each of the segments that diverged, return each other examiner's first exact replay of it that counts. */
async function listOpposed(claims: Claims, { claim, run }: Sample, diverged: readonly Segment[]) {
  const others = (await listReplays(claims, artifactOf(run).digest, run.author)).filter(
    (each) => isExaminer(each) && each.author !== claim.author && worstOutcome(each.predicate) !== "diverged",
  );
  const weighed: WeighedReplay[] = await Promise.all(others.map((each) => weighReplay(claims, each, run)));
  return diverged.map(hexOfHead).map((head) => {
    const exact = weighed.filter((each) => each.weight === "counts" && listHeads(each, "exact").includes(head));
    return distinct(exact, (each) => each.claim.author).map((each) => each.claim);
  });
}

/** Check a replay against the segments of its branch at the time of its beacon. */
async function checkDraw(claims: Claims, { claim, run, sampled }: Sample, read: SegmentTree): Promise<Draw> {
  const { segments: count, eligible } = claim.predicate;
  const found = sampled.filter((segment) => !!segment).filter(({ index }) => index < claim.index);
  if (!found.length || found.length < sampled.length) return { fault: "segment" };
  const tree = read.with(read.isWhole ? [] : [...found, ...(await findLastDrawn(claims, claim, run))]);
  const nodes = found.flatMap((segment) => tree.findHead(hexOfHead(segment)) ?? []);
  const latest = nodes.reduce((one, other) => (numberOf(other) > numberOf(one) ? other : one));
  if (numberOf(latest) > count || nodes.some((segment) => tree.leadsTo(segment, latest) === false))
    return { fault: "count" };
  // In a partly read run, the replay may have been drawn from a branch that the page did not find.
  const undecided = (fault: Draw["fault"]): Draw => {
    if (!tree.isWhole) claims.cut();
    return { fault: tree.isWhole ? fault : "unread" };
  };
  const toDraw = (lasts: readonly Segment[]) => ({ drawnFrom: new Set(tree.listPath(lasts).map(hexOfHead)) });
  const ends = inLogOrder(tree.listDescendants(latest, BigInt(count))).filter(
    (last) => last.index < claim.index && tree.listPath([last]).filter(hasSteps).length <= (eligible || count),
  );
  const [first] = ends;
  if (!first) return undecided("count");
  const size = await findBeaconSize(claims, claim, [inLogOrder(tree.segments), ends]);
  if (size === null) return toDraw([first]); // any later branch may have been logged after the beacon
  if (found.some(({ index }) => index >= size)) return { fault: "beacon" };
  const atBeacon = ends.filter(({ index }) => index < size);
  if (!atBeacon.length) return undecided("beacon");
  const lasts = atBeacon.filter((last) => (tree.listChildren(last)[0]?.index ?? Infinity) >= size);
  return lasts.length ? toDraw(lasts) : undecided("count");
}

/** Search a long run for the last segment from which a replay drew. Return it with its continuations and the newest. */
async function findLastDrawn(claims: Claims, { predicate, index }: ReplayClaim, run: Run): Promise<Segment[]> {
  const [view, count] = [claims.apart().logged(), BigInt(predicate.segments)];
  const last = await searchSegments(view, run, index, (segment) =>
    count < numberOf(segment) ? "earlier" : count > numberOf(segment) ? "later" : "found",
  );
  const head = digestOf(last?.predicate.head, HEAD);
  const naming = head ? await view.byAuthor("training-segment:v1", run.author, head, ["mention"]) : [];
  return [...naming.filter((segment) => belongsToRun(segment, run)), ...(await listLastSegments(view, run, index))];
}

/** Return the size of the log at a replay's beacon, which is likely the height of the last segment in one of the lists. */
async function findBeaconSize(claims: Claims, { predicate, index }: ReplayClaim, lists: readonly Segment[][]) {
  const root = digestOf(predicate.beacon, "sha256");
  const likely = lists.flatMap((segments) => segments.findLast((segment) => segment.index < index)?.index ?? []);
  for (const place of new Set(likely)) {
    const size = root && (await claims.log.findSizeOfRoot(root, place, index));
    if (size !== null) return size;
  }
  return null;
}

/** Return whether a replay's author contests the run, or a model that the run's author had attested for it. */
async function isContested(claims: Claims, { author: examiner, index }: ReplayClaim, run: Run, tree: SegmentTree) {
  const head = artifactOf(run).digest;
  const copies = await claims.byAuthor(run.kind, examiner, head, ["subject"]);
  if (copies.some((copy) => copy.index > run.index && isAbout(copy, HEAD, head))) return run.index < index;
  const outputs = [
    ...tree.segments.slice(-1),
    ...(await claims.byAuthor("model:v1", run.author, head, ["mention"])),
    ...(await flatMapAsync([head, ...idsOf(run)], (id) => claims.byAuthor("release:v1", run.author, id, ["mention"]))),
  ];
  for (const output of outputs) {
    const weights = weightsOf(output);
    if (weights && output.index < index && (await contests(claims, examiner, weights, output.index))) return true;
  }
  return false;
}
