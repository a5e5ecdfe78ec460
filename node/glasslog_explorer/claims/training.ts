/** Describe a model's stages of training, each as stretches of segments with its replays and loss curve (C6). */

import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { addressOf, artifactKey, artifactOf, toArtifactRef } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { findRequested } from "./attribution.ts";
import { distinct, flatMapAsync, HEAD, prioritize } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { listReplays } from "./examiner-checks.ts";
import { truncate } from "./formatting.ts";
import { type Lineage, listOwnRuns, trace } from "./lineage.ts";
import { type WeighedReplay, weighReplay } from "./replay-weighing.ts";
import { explainReplay } from "./result-sentences.ts";
import {
  belongsToRun,
  findCitedHead,
  hasSteps,
  hexOfHead,
  numberOf,
  type Run,
  readSegments,
  SEGMENTS_MAX,
  type Segment,
} from "./runs.ts";
import { findDataset, isEdge, nameSource, type Source } from "./source-names.ts";
import { findStage, least, listRestarts, type Roots, type Stage } from "./stage.ts";
import { describeSteps } from "./stage-text.ts";
import { listConcerningWeights, listLineageWeights } from "./training-stages.ts";
import { describeStepCount, readTraining } from "./training-summary.ts";
import type { CitedSentence, ModelPage } from "./types.ts";

/** Limits: the runs that are drawn without a request, the branches of a run, and the points of a segment's loss curve. */
const RUNS_MAX = 3;
const BRANCHES_MAX = 4;
const POINTS_MAX = 32;
/** Limits for a partly read run: the replayed segments that are looked up, and those sampled for the loss curve. */
const REPLAYED_MAX = 32;
const PROBES = 12;
/** The further segments that one request reads. */
const MORE = 2_000;

/**
 * The states of a segment, each overriding the earlier ones. `discarded`: a restart discarded all its steps.
 * `repeated`: replayed by a party that is not independent. `conflict`: the author logged a segment that contradicts it.
 */
export const STATES = [
  "unread",
  "missing",
  "logged",
  "discarded",
  "repeated",
  "replayed",
  "conflict",
  "diverged",
] as const;
export type State = (typeof STATES)[number];

/** One segment that was read, or consecutive ones that were not. */
export interface Stretch {
  state: State;
  first: bigint;
  last: bigint;
  /** The number of its records, up to that of its steps that led to the model; absent if it was not read. */
  records?: number;
  /** The published mean losses of those steps, in order. NaN stands for one that is not finite. */
  losses: number[];
  /** None of its published losses is of a step that led to the model, so the curve passes over it. */
  isSkipped?: boolean;
}

/** A dataset under the name by which it is cited. The other fields come from the cited attestation, if there is one. */
export interface ShownDataset {
  name: string | Sentence;
  thing: ArtifactRef | undefined;
  licence: string | undefined;
  categories: Sentence[];
}

export interface ShownStage {
  /** Null for a run that the model's author names without citing it. That is no stage, and has no `data`. */
  number: number | null;
  run: ArtifactRef;
  steps: Sentence;
  /** How often the run hashed its weights; null if its segments do not say. */
  coverage: Sentence | null;
  data: ShownDataset[] | null;
  rawSources: ShownDataset[];
  history: Sentence[];
  /** It is drawn without a request, because it is among the first runs that produced the model itself. */
  isDrawn: boolean;
  read: () => Promise<Training>;
}

export interface Training {
  /** How far the run is recorded; null if no segment was found. */
  steps: CitedSentence | null;
  /** The path to each end of the stage. Only an average, or a stage whose end is unknown, has several. */
  branches: Stretch[][];
  /** Sentences on the branches that are not drawn. */
  others: CitedSentence[];
  replays: (CitedSentence & { state: State })[];
  /** Some replays, or segments that they name, are not marked. */
  isUnmarked: boolean;
  isWhole: boolean;
  readMore?: () => Promise<Training>;
}

/** The roots that tell how far a run led to the model, and those for which its replays are judged. */
interface ModelWeights {
  leading: Roots;
  concerning: Roots;
}

/** Describe the stages that led to the model, according to the author of the claim that is shown. */
export async function describeStages(finder: Finder, { thing }: Pick<ModelPage, "thing">) {
  const claims = new Claims(finder);
  const [model] = await Promise.all([
    findRequested(claims, "model", addressOf(thing), thing.author ?? undefined),
    claims.cover(),
  ]);
  const [lineage, entry] = [await trace(claims, model), model.stated?.[0] ?? model.entry];
  const training = await readTraining(claims, lineage);
  if (!entry || !training.runs.length) return { stages: [], averages: [], isCut: false };
  const [leading, concerning] = await Promise.all([
    listLineageWeights(claims, entry, model),
    listConcerningWeights(claims, entry, model),
  ]);
  const own = [...listOwnRuns(lineage)];
  const keyOf = ({ run }: Stage) => artifactKey(artifactOf(run));
  const show = (stage: Stage) => ({
    run: toArtifactRef(artifactOf(stage.run)),
    steps: describeStepCount(stage),
    coverage: training.describeCoverage(stage),
    isDrawn: own.slice(0, RUNS_MAX).includes(keyOf(stage)),
    read: () => readRun(claims.apart().weighing(entry.author, Infinity), stage.run, { leading, concerning }),
  });
  const uncited = training.runs.filter(
    (stage) => own.includes(keyOf(stage)) && !training.stages.some((listed) => keyOf(listed.stage) === keyOf(stage)),
  );
  const stages: ShownStage[] = [
    ...training.stages.map((listed) => ({
      ...show(listed.stage),
      number: listed.number,
      data: listed.data.map((source) => showDataset(lineage, source)),
      rawSources: listed.rawSources.map((source) => showDataset(lineage, source)),
      history: training.describeHistory(listed),
    })),
    ...uncited.map((stage) => ({ ...show(stage), number: null, data: null, rawSources: [], history: [] })),
  ];
  return { stages, averages: training.describeAverages(), isCut: claims.isCut };
}

function showDataset(lineage: Lineage, source: Source): ShownDataset {
  const { license, sourceCategory = [] } = findDataset(source)?.predicate ?? {};
  return {
    name: nameSource(lineage, source),
    thing: isEdge(source) && findDataset(source) ? toArtifactRef(source.source) : undefined,
    licence: license && truncate(license),
    categories: [...new Set(sourceCategory)].map((category) => say(`model.source.${category}`)),
  };
}

async function readRun(claims: Claims, run: Run, weights: ModelWeights): Promise<Training> {
  const weighing = claims.apart();
  const found = await listReplays(claims, artifactOf(run).digest, run.author);
  const replays = await Promise.all(found.map((claim) => weighReplay(weighing, claim, run, weights.concerning)));
  return describeRun(claims, run, weights.leading, replays, SEGMENTS_MAX);
}

async function describeRun(
  claims: Claims,
  run: Run,
  weights: Roots,
  replays: readonly WeighedReplay[],
  most: number,
): Promise<Training> {
  const first = await findStage(claims.apart(), run, weights, most);
  const { isWhole, segments: read } = first.tree;
  const marks = markHeads(replays, read);
  const more = isWhole ? [] : await Promise.all([findReplayed(claims, run, marks), probe(claims, first, most)]);
  const stage = first.with(more.flat());
  const lasts = listBranchEnds(stage);
  const training = {
    steps: describeSteps(stage),
    branches: lasts.slice(0, BRANCHES_MAX).map((last) => listStretches(stage, last, marks)),
    others: describeOtherBranches(stage, lasts.slice(BRANCHES_MAX).length),
    replays: replays.map((replay) => ({
      sentence: explainReplay(replay),
      indices: [replay.claim.index],
      state: toState(replay.outcome, replay),
    })),
    isUnmarked: claims.isCut || [...marks.keys()].some((head) => !stage.tree.findHead(head)),
    isWhole,
  };
  // If the last request added nothing, another limit ended the search.
  const canGrow = !isWhole && (most === SEGMENTS_MAX || read.length > most - MORE / 2);
  const readMore = () => describeRun(claims, run, weights, replays, most + MORE);
  return canGrow ? { ...training, readMore } : training;
}

/** Return the stage's last segments, without those that lead to another of them. */
function listBranchEnds({ tree, segments }: Stage): Segment[] {
  const continued = new Set(segments.map((segment) => tree.findParent(segment)));
  return segments.filter((segment) => !continued.has(segment));
}

/** Say where the first other branches left the path to the model. `undrawn` leading branches are only counted. */
function describeOtherBranches(stage: Stage, undrawn: number): CitedSentence[] {
  const { tree, otherBranches } = stage;
  const described = (tree.isWhole ? otherBranches.slice(0, BRANCHES_MAX) : []).map((leaf) => {
    const start = tree.listPath([leaf]).find((segment) => !stage.includes(segment)) ?? leaf;
    const values = { number: numberOf(start), step: leaf.predicate.lastStep };
    return { sentence: say("site.training.other-branch", values), indices: [start.index] };
  });
  const omitted = undrawn + (tree.isWhole ? otherBranches.length - described.length : 0);
  return omitted ? [...described, { sentence: say("site.training.omitted", { omitted }), indices: [] }] : described;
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
function probe(claims: Claims, { run, segments: read }: Stage, most: number): Promise<Segment[]> {
  const indices = read.map(({ index }) => index).sort((index, other) => index - other);
  const [start = 0, end = 0] = [indices.slice(0, most).at(-1), indices.at(-1)];
  const count = start < end && read.some(({ predicate }) => predicate.lossCurve.length) ? PROBES : 0;
  const places = Array.from({ length: count }, (_, at) => Math.floor(start + ((end - start) * (at + 1)) / (count + 1)));
  return flatMapAsync(distinct(places, String), (after) => readSegments(claims.apart(), run, { most: 1, after }));
}

/** Cover the numbers from 1 to that of `last`. A number may be huge, so absent segments are never enumerated. */
function listStretches(stage: Stage, last: Segment, marks: ReturnType<typeof markHeads>): Stretch[] {
  const { tree, keptUntil } = stage;
  const stretches: Stretch[] = [];
  for (const segment of tree.listPath([last]).filter((each) => numberOf(each) > 0n)) {
    const [at, first] = [numberOf(segment), (stretches.at(-1)?.last ?? 0n) + 1n];
    if (first < at) stretches.push({ state: tree.isWhole ? "missing" : "unread", first, last: at - 1n, losses: [] });
    const { isDiscarded, ...kept } = selectKept(segment, keptUntil.get(segment) ?? 0n);
    const state = strongest(
      isDiscarded ? "discarded" : "logged",
      marks.get(hexOfHead(segment))?.state,
      tree.isContradicted(segment) ? "conflict" : undefined,
    );
    stretches.push({ state, first: at, last: at, ...kept });
  }
  return stretches;
}

/** Return the part of a segment that led to the model: its steps up to `keptUntil`, unless it repeats them itself. */
function selectKept(segment: Segment, keptUntil: bigint) {
  const { firstStep, records, lossCurve } = segment.predicate;
  const restarts = listRestarts(segment);
  const start = restarts.map(({ step }) => BigInt(step)).reduce(least, BigInt(firstStep));
  const steps = Math.max(0, Number(keptUntil - start) + 1);
  const points = lossCurve.length > POINTS_MAX ? [] : lossCurve;
  const isRepeated = (step: number | bigint, place: number) =>
    restarts.length > 0 && points.slice(place + 1).some((later) => later.step <= step);
  const kept = points.filter(({ step }, place) => step <= keptUntil && !isRepeated(step, place));
  return {
    records: Math.min(Number(records), steps),
    losses: kept.map(({ mean }) => Number(mean)),
    isSkipped: points.length > 0 && !kept.length,
    isDiscarded: steps === 0 && hasSteps(segment),
  };
}
