/** Describe a model's training runs as stretches of segments, with their replays and loss curves (custody.md, C6). */

import type { Finder } from "../search/types.ts";
import { toHex } from "../verifier/bytes.ts";
import { addressOf, artifactOf, toArtifactRef } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { findRequested } from "./attribution.ts";
import { distinct, flatMapAsync, HEAD, prioritize } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { listReplays } from "./examiner-checks.ts";
import { type WeighedReplay, weighReplay } from "./replay-weighing.ts";
import { explainReplay } from "./result-sentences.ts";
import {
  belongsToRun,
  byNumber,
  findCitedHead,
  findProducingRuns,
  hexOfHead,
  listSegments,
  type Run,
  readSegments,
  SEGMENTS_MAX,
  type Segment,
  summarizeSegments,
} from "./runs.ts";
import type { CitedSentence, ModelPage } from "./types.ts";

/** Limits: the runs of one model that are drawn, and the points of one segment's loss curve. */
const RUNS_MAX = 3;
const POINTS_MAX = 32;
/** Limits for a partly read run: the replayed segments that are looked up, and those sampled for the loss curve. */
const REPLAYED_MAX = 32;
const PROBES = 12;
/** The further segments that one request reads. */
const MORE = 2_000;

/**
 * The states of a segment, each overriding the earlier ones. `repeated`: replayed by a party that is not independent.
 * `conflict`: the author logged different segments with this number.
 */
export const STATES = ["unread", "missing", "logged", "repeated", "replayed", "conflict", "diverged"] as const;
export type State = (typeof STATES)[number];

/** One segment that was read, or consecutive ones that were not. */
export interface Stretch {
  state: State;
  first: bigint;
  last: bigint;
  /** The number of its records; absent if it was not read. */
  records?: number;
  /** The published mean losses, in order. NaN stands for one that is not finite. */
  losses: number[];
}

export interface Training {
  run: ArtifactRef;
  /** How far the run is recorded; null if no segment was found. */
  steps: CitedSentence | null;
  stretches: Stretch[];
  replays: (CitedSentence & { state: State })[];
  /** Some replays, or segments that they name, are not marked. */
  isUnmarked: boolean;
  isWhole: boolean;
  readMore?: () => Promise<Training>;
}

/** Describe the runs that produced the model, according to the author of the claim that is shown. */
export async function describeTrainings(finder: Finder, { thing }: Pick<ModelPage, "thing">) {
  const claims = new Claims(finder);
  const [model] = await Promise.all([
    findRequested(claims, "model", addressOf(thing), thing.author ?? undefined),
    claims.cover(),
  ]);
  const makers = await findProducingRuns(claims, model);
  const trainings = makers.slice(0, RUNS_MAX).map(async ({ run }) => {
    const view = claims.apart().weighing(thing.author ?? "", Infinity);
    const found = await listReplays(view, artifactOf(run).digest, run.author);
    const replays = await Promise.all(found.map((claim) => weighReplay(view, claim, run)));
    return describeRun(view, run, replays, SEGMENTS_MAX);
  });
  return { trainings: await Promise.all(trainings), omitted: makers.slice(RUNS_MAX).length };
}

async function describeRun(
  claims: Claims,
  run: Run,
  replays: readonly WeighedReplay[],
  most: number,
): Promise<Training> {
  const { segments: read, isWhole } = await listSegments(claims, run, most);
  const marks = markHeads(replays, read);
  const more = isWhole ? [] : await Promise.all([findReplayed(claims, run, marks), probe(claims, run, read, most)]);
  const segments = byNumber([...read, ...more.flat()]).filter(({ predicate }) => predicate.number > 0);
  const heads = new Set(segments.map(hexOfHead));
  const training = {
    run: toArtifactRef(artifactOf(run)),
    steps: summarizeSegments(run, { segments, isWhole }),
    stretches: listStretches(segments, marks, isWhole ? "missing" : "unread"),
    replays: replays.map((replay) => ({
      sentence: explainReplay(replay),
      indices: [replay.claim.index],
      state: toState(replay.outcome, replay),
    })),
    isUnmarked: claims.isCut || [...marks.keys()].some((head) => !heads.has(head)),
    isWhole,
  };
  // If the last request added nothing, another limit ended the search.
  const canGrow = !isWhole && (most === SEGMENTS_MAX || read.length > most - MORE / 2);
  return canGrow ? { ...training, readMore: () => describeRun(claims, run, replays, most + MORE) } : training;
}

/** A replay that does not count marks nothing, except that a party's match is shown as such. */
function toState(outcome: WeighedReplay["outcome"], { weight }: WeighedReplay): State {
  if (outcome === "unable") return "logged";
  if (weight === "counts") return outcome === "diverged" ? outcome : "replayed";
  return weight === "party" && outcome !== "diverged" ? "repeated" : "logged";
}

function strongest(...states: (State | undefined)[]): State {
  return STATES.findLast((state) => states.includes(state)) ?? "logged";
}

/** Return the state that replays give each segment, by its head. A match cannot hide a divergence. */
function markHeads(
  replays: readonly WeighedReplay[],
  segments: readonly Segment[],
): Map<string, { state: State; head: Uint8Array }> {
  const marks = new Map<string, { state: State; head: Uint8Array }>();
  for (const replay of replays.filter(({ weight }) => weight === "counts" || weight === "party")) {
    for (const { segment, outcome } of replay.claim.predicate.sampled) {
      const head = findCitedHead(segment, segments);
      marks.set(toHex(head), { head, state: strongest(marks.get(toHex(head))?.state, toState(outcome, replay)) });
    }
  }
  return marks;
}

/** Look up the segments that replays name, the diverged ones first. */
function findReplayed(claims: Claims, run: Run, marks: ReturnType<typeof markHeads>): Promise<Segment[]> {
  const sought = prioritize([...marks.values()], ({ state }) => state === "diverged").slice(0, REPLAYED_MAX);
  return flatMapAsync(sought, async ({ head }) => {
    const view = claims.apart();
    const found = await view.of("training-segment:v1", HEAD, head, run.author);
    return view.effective(found.filter((segment) => belongsToRun(segment, run)));
  });
}

/** If the run publishes its loss, read a few segments at even distances in the log, so that the curve has a shape. */
function probe(claims: Claims, run: Run, read: readonly Segment[], most: number): Promise<Segment[]> {
  const indices = read.map(({ index }) => index).sort((index, other) => index - other);
  const [start = 0, end = 0] = [indices.slice(0, most).at(-1), indices.at(-1)];
  const count = read.some(({ predicate }) => predicate.lossCurve.length) ? PROBES : 0;
  const places = Array.from({ length: count }, (_, at) => Math.floor(start + ((end - start) * (at + 1)) / (count + 1)));
  return flatMapAsync(distinct(places, String), (after) => readSegments(claims.apart(), run, { most: 1, after }));
}

/** Cover the numbers from 1 to the last segment's. A number may be huge, so absent segments are never enumerated. */
function listStretches(segments: readonly Segment[], marks: ReturnType<typeof markHeads>, absent: State): Stretch[] {
  const stretches: Stretch[] = [];
  for (const [place, segment] of segments.entries()) {
    const { number, records, lossCurve } = segment.predicate;
    const [at, before, previous] = [BigInt(number), stretches.at(-1), segments[place - 1]];
    const state = strongest("logged", marks.get(hexOfHead(segment))?.state);
    if (before?.last === at) {
      before.state = strongest(
        before.state,
        state,
        previous && hexOfHead(previous) !== hexOfHead(segment) ? "conflict" : state,
      );
      continue;
    }
    const first = (before?.last ?? 0n) + 1n;
    if (first < at) stretches.push({ state: absent, first, last: at - 1n, losses: [] });
    const losses = lossCurve.length > POINTS_MAX ? [] : lossCurve.map(({ mean }) => Number(mean));
    stretches.push({ state, first: at, last: at, records: Number(records), losses });
  }
  return stretches;
}
