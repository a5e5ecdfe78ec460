/** Find the part of a run that led to some weights, as `run_history.py` does (Q20), with bounded look-ups. */

import { fromHex } from "../verifier/bytes.ts";
import { artifactKey, artifactOf } from "./artifact.ts";
import { type Claim, distinct, flatMapAsync, HEAD, hexOf, inLogOrder, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { RecordedState, Seam } from "./declarations.ts";
import {
  belongsToRun,
  isClosed,
  listCommitted,
  listLastSegments,
  listSegments,
  mayCommit,
  numberOf,
  type Run,
  SEGMENTS_MAX,
  type Segment,
  searchStep,
} from "./runs.ts";
import { type LateGap, SegmentTree } from "./segment-tree.ts";

/** Limits: the content roots that are looked up for a lineage, and the states that are searched for in a long run. */
const ROOTS_MAX = 256;
const STATES_MAX = 4;
/** The most ends of a stage whose preceding segments are read in a long run. */
const ENDS_READ = 4;
/** The most segments with one step, among which a state inside a segment is placed. */
const SAME_STEP_MAX = 16;

/** Content roots in hexadecimal. */
export type Roots = ReadonlySet<string>;

/** The weights after `step` of a segment. The log has shown that since the index `loggedAt`. */
export interface End {
  /** Their content root in hexadecimal. */
  root: string;
  segment: Segment;
  step: bigint;
  loggedAt: number;
}

/** A state of a run, and the log index of the model that attests it. */
type LoggedState = RecordedState & { index: number };

/** The part of one run that led to some weights. Without `ends`, it is the whole run with all its branches. */
export class Stage {
  readonly run: Run;
  readonly tree: SegmentTree;
  /** Where the run committed to the weights. An average has several. */
  readonly ends: readonly End[];
  /** The leading segments that were read, sorted by number and log index. */
  readonly segments: readonly Segment[];
  /** For each leading segment, the highest step number that can have led to the weights. */
  readonly keptUntil = new Map<Segment, bigint>();
  /** The number of steps that led to the weights, without discarded ones. Of several branches, the longest. */
  readonly steps: bigint = 0n;

  constructor(run: Run, tree: SegmentTree, ends: readonly End[]) {
    this.run = run;
    this.tree = tree;
    this.ends = ends;
    this.segments = ends.length ? tree.listPath(this.lastSegments) : tree.segments;
    const lasts = ends.length ? ends : tree.leaves.map(locateEnd);
    for (const { segment, step } of lasts) {
      this.#keep(segment, step);
      if (step > this.steps) this.steps = step;
    }
    for (const segment of this.segments.toReversed()) {
      const limit = least(this.keptUntil.get(segment) ?? 0n, BigInt(segment.predicate.lastStep));
      this.keptUntil.set(segment, limit);
      const parent = tree.findParent(segment);
      const restarts = listRestarts(segment).map(({ step }) => BigInt(step) - 1n);
      if (parent) this.#keep(parent, restarts.reduce(least, limit));
    }
  }

  #keep(segment: Segment, step: bigint): void {
    if (step >= (this.keptUntil.get(segment) ?? 0n)) this.keptUntil.set(segment, step);
  }

  /** The segments at which the stage ends. */
  get lastSegments(): Segment[] {
    return this.ends.length ? this.ends.map(({ segment }) => segment) : this.tree.leaves;
  }

  /** Whether all leading segments were read. The rest of the run may still be unread. */
  get isPathRead(): boolean {
    return this.tree.isWhole || (this.ends.length > 0 && this.segments.every((each) => this.tree.isLinked(each)));
  }

  /** Whether the log has the stage's last segments: those that commit to the weights, or else that end the run. */
  get hasEnded(): boolean {
    return this.ends.length > 0 || (this.segments.length > 0 && this.tree.leaves.every(isClosed));
  }

  /** The number of segments before a leading one that are not in the log, or were not read. */
  get missing(): bigint {
    return this.segments.reduce((sum, segment) => {
      const parent = this.tree.findParent(segment);
      const between = numberOf(segment) - 1n - (parent ? numberOf(parent) : 0n);
      return between > 0n ? sum + between : sum;
    }, 0n);
  }

  /** The resumes and rollbacks in the leading segments. */
  get restarts(): Seam[] {
    return this.segments.flatMap(listRestarts);
  }

  get discardedSteps(): bigint {
    return this.restarts.reduce((sum, { lost }) => sum + BigInt(lost), 0n);
  }

  /** The last segments of the branches that are known to have left the path to the weights before its end. */
  get otherBranches(): Segment[] {
    const { tree, ends } = this;
    const isApart = (leaf: Segment) =>
      ends.every(({ segment }) => tree.leadsTo(segment, leaf) === false && tree.leadsTo(leaf, segment) !== undefined);
    return ends.length ? tree.leaves.filter(isApart) : [];
  }

  /** The gaps that other segments declare over steps that led to the weights (custody.md, C2 and C8). */
  get lateGaps(): LateGap[] {
    return (this.ends.length ? [...this.keptUntil] : []).flatMap(([segment, step]) =>
      this.tree.listChildren(segment).flatMap((child) => {
        const gap = this.tree.findLateGap(child);
        return gap && !this.keptUntil.has(child) && gap.soundStep < step ? [gap] : [];
      }),
    );
  }

  /** Return whether one of the tree's segments led to the weights; undefined if that depends on unread segments. */
  includes(segment: Segment): boolean | undefined {
    const answers = this.ends.map((end) => this.tree.leadsTo(segment, end.segment));
    if (!answers.length || answers.includes(true)) return true;
    return answers.includes(undefined) ? undefined : false;
  }

  /** Return the stage with further segments of a partly read run. */
  with(segments: readonly Segment[]): Stage {
    return new Stage(this.run, this.tree.with(segments), this.ends);
  }
}

export function listRestarts({ predicate }: Segment): Seam[] {
  return predicate.seams.filter(({ kind }) => kind !== "gap");
}

export function least(one: bigint, other: bigint): bigint {
  return one < other ? one : other;
}

function locateEnd(segment: Segment): Omit<End, "root"> {
  return { segment, step: BigInt(segment.predicate.lastStep), loggedAt: segment.index };
}

/** Return these roots and those from which one author derives them, with that author's attestations of them. */
export async function addSources(claims: Claims, author: string, weights: Roots) {
  const [roots, models] = [new Set<string>(), [] as Claim<"model:v1">[]];
  let waiting = [...weights];
  while (waiting.length) {
    const unseen = [...new Set(waiting)].filter((root) => root && !roots.has(root));
    const level = claims.bound(unseen, ROOTS_MAX - roots.size);
    for (const root of level) roots.add(root);
    const found = await flatMapAsync(level, async (root) =>
      claims.effective(await claims.ofWeights("model:v1", author, fromHex(root))),
    );
    models.push(...found);
    waiting = found
      .flatMap(({ predicate: { recorded, derivation } }) => [
        ...recorded.map(({ paramsRoot }) => paramsRoot),
        ...(derivation?.sources ?? []),
      ])
      .map((source) => hexOf(source, TENSORS));
  }
  return { roots, models };
}

/**
 * Return the part of a run that led to any of these roots, directly or through its author's derivations.
 * Of a run with more than `most` segments, the ends are looked up by digest. `claims` is cut if one may be missed.
 */
export async function findStage(claims: Claims, run: Run, weights: Roots, most = SEGMENTS_MAX): Promise<Stage> {
  const [{ segments, isWhole }, { roots, models }] = await Promise.all([
    listSegments(claims, run, most),
    addSources(claims, run.author, weights),
  ]);
  roots.delete(hexOf(run.predicate.initialWeights, TENSORS));
  const states = roots.size ? await listStates(claims, run, roots, models) : [];
  const read = new SegmentTree(segments, isWhole);
  const tree = isWhole ? read : read.with(await findEndSegments(claims, run, roots, states));
  const ends = listEnds(tree, roots, states);
  const before = await flatMapAsync(isWhole ? [] : ends.slice(-ENDS_READ), ({ segment }) =>
    listLastSegments(claims, run, segment.index),
  );
  return new Stage(run, tree.with(before), ends);
}

/** Return the run's states with these roots. The lineage's own `models` are enough if the run has very many others. */
async function listStates(claims: Claims, run: Run, roots: Roots, models: readonly Claim<"model:v1">[]) {
  const head = artifactOf(run);
  const others = await claims.apart().byAuthor("model:v1", run.author, head.digest, ["mention"]);
  const isWanted = (state: RecordedState) =>
    hexOf(state.run, HEAD) === artifactKey(head) && roots.has(hexOf(state.paramsRoot, TENSORS));
  const naming = inLogOrder([...models, ...others]).filter(({ predicate }) => predicate.recorded.some(isWanted));
  return (await claims.effective(naming)).flatMap(({ index, predicate }) =>
    predicate.recorded.filter(isWanted).map((state): LoggedState => ({ ...state, index })),
  );
}

/** Look up the segments that commit to these roots, and search for those that contain the other states. */
async function findEndSegments(claims: Claims, run: Run, roots: Roots, states: readonly LoggedState[]) {
  const committing = await flatMapAsync([...roots], async (root) => {
    const view = claims.apart();
    const found = await view.byAuthor("training-segment:v1", run.author, fromHex(root), ["subject", "mention"]);
    const own = await claims.effective(
      found.filter((segment) => belongsToRun(segment, run) && listCommitted(segment).includes(root)),
    );
    if (view.isCut && !own.length) claims.cut();
    return own.slice(0, 1);
  });
  const committed = new Set(committing.flatMap(listCommitted));
  const inside = states.filter(({ step, paramsRoot }) => step > 0 && !committed.has(hexOf(paramsRoot, TENSORS)));
  const covering = await flatMapAsync(claims.bound(inside, STATES_MAX), async ({ step, index }) => {
    const found = await searchStep(claims, run, step, index);
    if (!found || !mayCommit(found, step)) claims.cut();
    return found ? [found] : [];
  });
  return [...committing, ...covering];
}

/** Return where the log first shows that the run committed to each root. */
function listEnds(tree: SegmentTree, roots: Roots, states: readonly LoggedState[]): End[] {
  const atEnds = tree.segments.flatMap((segment) =>
    listCommitted(segment).map((root) => ({ root, ...locateEnd(segment), alternatives: [] })),
  );
  // A restart repeats step numbers, so a state belongs to each branch's last segment with its step before the model.
  const inside = states.flatMap(({ step, paramsRoot, index }) => {
    const covering = inLogOrder(tree.segments.filter((segment) => mayCommit(segment, step)));
    const [segment, ...alternatives] = listLatest(tree, covering, index);
    const root = hexOf(paramsRoot, TENSORS);
    if (!segment) return [];
    return [{ root, segment, step: BigInt(step), loggedAt: Math.max(index, segment.index), alternatives }];
  });
  const earliestFirst = [...atEnds, ...inside]
    .filter(({ root }) => roots.has(root))
    .reverse()
    .sort((one, other) => one.loggedAt - other.loggedAt || one.segment.index - other.segment.index);
  return distinct(earliestFirst, ({ root }) => root)
    .flatMap(({ alternatives, ...end }) => [end, ...alternatives.map((segment) => ({ ...end, segment }))])
    .sort((one, other) => one.segment.index - other.segment.index || Number(one.step - other.step));
}

/** Return each branch's last of some segments before a log index, newest first; or else the first one after it. */
function listLatest(tree: SegmentTree, segments: readonly Segment[], before: number): Segment[] {
  const count = Math.max(1, segments.filter(({ index }) => index < before).length);
  const latest: Segment[] = [];
  for (const segment of segments.slice(0, count).slice(-SAME_STEP_MAX).reverse()) {
    if (latest.every((later) => tree.leadsTo(segment, later) === false)) latest.push(segment);
  }
  return latest;
}
