/** Arrange a run's segments as a tree, as `segment_tree.py` does (specs/protocol/claims.md, Q19). */

import { HEAD, hexOf } from "./claim.ts";
import type { Seam, TrainingSegment } from "./declarations.ts";
import { byNumber, hexOfHead, numberOf, type Segment } from "./runs.ts";

/** The recorder's reasons for a gap that it found only after the steps that the gap covers (custody.md, C2 and C8). */
const COVERS_LAST_STEPS = /, within the last ([0-9][0-9,]{0,24}) steps?$/;
const COVERS_JOB = "; earlier roots may mix replicas";
/** The most branches of one length from which a replay may have been drawn. */
const SAME_NUMBER_MAX = 64;

/** A gap that also covers the earlier steps after `soundStep`. */
export interface LateGap {
  soundStep: bigint;
  segment: Segment;
  seam: Seam;
}

interface TreeNode {
  segment: Segment;
  parent: TreeNode | undefined;
  children: TreeNode[];
  /** The lowest number down to which hashes link the segment's ancestors. */
  linkedFrom: bigint;
  /** Its position in a depth-first order, and the size of its subtree. */
  position: number;
  size: number;
  /** A different segment with the same head. */
  restated?: Segment;
  /** The gap in its subtree that reaches back furthest before it. */
  lateGap?: LateGap | undefined;
}

/**
 * One run's segments, each below the one whose head it continues.
 *
 * If that one is not in the log, the first logged segment with the next lower number takes its place. Unless `isWhole`,
 * it may only be unread. Then the lower-numbered segment that was logged last before it takes its place, which is a
 * guess for drawings. `leadsTo` does not rely on that guess.
 */
export class SegmentTree {
  /** Sorted by number and log index, so each comes after its parent. */
  readonly segments: Segment[] = [];
  readonly isWhole: boolean;
  /** By log index, because two look-ups can return different objects for one entry. */
  readonly #nodes = new Map<number, TreeNode>();
  readonly #byHead = new Map<string, TreeNode>();
  /** The continuations of each head that no resume explains. Only the original job can have written one. */
  readonly #unexplained: Map<string, Segment[]>;

  constructor(read: readonly Segment[], isWhole: boolean) {
    this.isWhole = isWhole;
    const segments = byNumber(read);
    const substitutes = isWhole ? findFirstLower(segments) : findLatestLower(segments);
    for (const segment of segments) this.#add(segment, substitutes.get(segment));
    this.#measure();
    this.#unexplained = Map.groupBy(
      this.segments.filter((segment) => !this.#mayBeResumed(segment)),
      nameFork,
    );
  }

  #add(segment: Segment, substitute: Segment | undefined): void {
    const first = this.#byHead.get(hexOfHead(segment));
    if (first && isSame(first.segment, segment)) return;
    const previous = this.#byHead.get(hexOf(segment.predicate.previousHead, HEAD));
    const linked = previous && numberOf(previous.segment) === numberOf(segment) - 1n ? previous : undefined;
    const parent = linked ?? (substitute && this.#nodes.get(substitute.index));
    const linkedFrom = linked?.linkedFrom ?? numberOf(segment);
    const node: TreeNode = { segment, parent, children: [], linkedFrom, position: 0, size: 1 };
    if (first) {
      first.restated ??= segment;
      node.restated = first.segment;
    } else this.#byHead.set(hexOfHead(segment), node);
    parent?.children.push(node);
    this.#nodes.set(segment.index, node);
    this.segments.push(segment);
  }

  #measure(): void {
    const nodes = [...this.#nodes.values()];
    for (const node of nodes.toReversed()) {
      if (node.parent) node.parent.size += node.size;
      node.lateGap = findLateGap(node);
    }
    const free = new Map<TreeNode | undefined, number>();
    for (const node of nodes) {
      node.position = free.get(node.parent) ?? 0;
      free.set(node.parent, node.position + node.size).set(node, node.position + 1);
    }
  }

  #nodeOf(segment: Segment): TreeNode {
    const node = this.#nodes.get(segment.index) ?? this.#byHead.get(hexOfHead(segment));
    if (!node) throw new Error(`entry ${segment.index} is not a segment of this tree`);
    return node;
  }

  /** Return the tree with further segments. A complete one has them already. */
  with(segments: readonly Segment[]): SegmentTree {
    return this.isWhole ? this : new SegmentTree([...this.segments, ...segments], false);
  }

  /** Return the first segment with this hexadecimal head. */
  findHead(head: string): Segment | undefined {
    return this.#byHead.get(head)?.segment;
  }

  findParent(segment: Segment): Segment | undefined {
    return this.#nodeOf(segment).parent?.segment;
  }

  /** Return the continuations of a segment, without guessed ones. */
  listChildren(segment: Segment): Segment[] {
    const children = this.#nodeOf(segment).children.map((child) => child.segment);
    return children.filter((child) => this.isWhole || this.isLinked(child));
  }

  /** The last segment of each branch. */
  get leaves(): Segment[] {
    return this.segments.filter((segment) => !this.#nodeOf(segment).children.length);
  }

  /** Return the segments from the run's start up to any of these, sorted by number and log index. */
  listPath(ends: readonly Segment[]): Segment[] {
    const found = new Set<Segment>();
    for (const end of ends) {
      let node: TreeNode | undefined = this.#nodeOf(end);
      for (; node && !found.has(node.segment); node = node.parent) found.add(node.segment);
    }
    return this.segments.filter((segment) => found.has(segment));
  }

  /** Return whether a segment is on the path to another, which includes that one; undefined if unread ones decide. */
  leadsTo(earlier: Segment, later: Segment): boolean | undefined {
    const [above, below] = [this.#nodeOf(earlier), this.#nodeOf(later)];
    if (!this.isWhole && numberOf(earlier) < below.linkedFrom) return undefined;
    return above.position <= below.position && below.position < above.position + above.size;
  }

  /** Return the first segments with this number to which a segment may lead. */
  listDescendants(segment: Segment, number: bigint): Segment[] {
    return this.segments
      .filter((later) => numberOf(later) === number && this.leadsTo(segment, later) !== false)
      .sort((one, other) => this.#nodeOf(one).position - this.#nodeOf(other).position)
      .slice(0, SAME_NUMBER_MAX);
  }

  /** Return whether the segment that this one continues was read, or this one is the run's first. */
  isLinked(segment: Segment): boolean {
    const { previousHead, run } = segment.predicate;
    const parent = this.findParent(segment);
    const [number, head] = parent ? [numberOf(parent), parent.predicate.head] : [0n, run];
    return numberOf(segment) === number + 1n && hexOf(previousHead, HEAD) === hexOf(head, HEAD);
  }

  /** Return whether another segment cannot be true together with this one. */
  isContradicted(segment: Segment): boolean {
    if (this.#nodeOf(segment).restated) return true;
    return (this.#unexplained.get(nameFork(segment))?.length ?? 0) > 1 && !this.#mayBeResumed(segment);
  }

  /**
   * A job that resumes from a copy of the journal first ends a full segment, and declares its resume in the next.
   * If the resume itself fills a segment, that segment can be the same in every copy.
   */
  #mayBeResumed(segment: Segment): boolean {
    const { seams, closed } = segment.predicate;
    if (seams.some(({ kind }) => kind === "resume")) return true;
    const parent = this.findParent(segment);
    if (parent && endsWithResume(parent)) return true;
    const following = this.listChildren(segment);
    return closed === "continues" && (!following.length || following.some(beginsWithResume));
  }

  /** Return the gap in or after a segment that covers steps before that segment, if there is one. */
  findLateGap(segment: Segment): LateGap | undefined {
    return this.#nodeOf(segment).lateGap;
  }
}

/** For segments that are sorted by number, return the first one with the next lower number. */
function findFirstLower(segments: readonly Segment[]): Map<Segment, Segment | undefined> {
  const found = new Map<Segment, Segment | undefined>();
  let lower: Segment | undefined;
  for (const siblings of Map.groupBy(segments, numberOf).values()) {
    for (const segment of siblings) found.set(segment, lower);
    lower = siblings[0];
  }
  return found;
}

/** For each segment, return the one with a lower number that was logged last before it. */
function findLatestLower(segments: readonly Segment[]): Map<Segment, Segment | undefined> {
  const found = new Map<Segment, Segment | undefined>();
  let previous: Segment | undefined;
  for (const segment of segments.toSorted((one, other) => one.index - other.index)) {
    while (previous && numberOf(previous) >= numberOf(segment)) previous = found.get(previous);
    found.set(segment, previous);
    previous = segment;
  }
  return found;
}

function findLateGap({ segment, children }: TreeNode): LateGap | undefined {
  let gap: LateGap | undefined;
  for (const { lateGap } of children) {
    if (lateGap && (!gap || lateGap.soundStep < gap.soundStep)) gap = lateGap;
  }
  for (const seam of segment.predicate.seams.toReversed()) {
    if (seam.kind === "gap") {
      const soundStep = readSoundStep(segment.predicate, seam);
      if (soundStep !== undefined && (!gap || soundStep <= gap.soundStep)) gap = { soundStep, segment, seam };
    } else if (gap && (seam.kind === "resume" || gap.soundStep >= BigInt(seam.step) - 1n)) {
      gap = undefined; // it covers only what was trained after this restart
    }
  }
  return gap;
}

/** Return the last step that a gap does not cover; undefined if it covers no earlier steps. */
function readSoundStep({ lastStep }: TrainingSegment, { step, reason = "" }: Seam): bigint | undefined {
  const [, count] = COVERS_LAST_STEPS.exec(reason) ?? [];
  if (count) return BigInt(step < lastStep ? step : lastStep) - BigInt(count.replaceAll(",", ""));
  return reason.endsWith(COVERS_JOB) ? 0n : undefined;
}

/** Return whether two attestations differ only in the end time, as when two copies of a journal end one segment. */
function isSame(one: Segment, other: Segment): boolean {
  const write = ({ subjects, predicate }: Segment) =>
    JSON.stringify([subjects, { ...predicate, ended: "" }], (_, value) =>
      typeof value === "bigint" ? String(value) : value,
    );
  return write(one) === write(other);
}

function nameFork(segment: Segment): string {
  return `${numberOf(segment)} ${hexOf(segment.predicate.previousHead, HEAD)}`;
}

function endsWithResume({ predicate: { seams, lastStep } }: Segment): boolean {
  const last = seams.at(-1);
  return last?.kind === "resume" && BigInt(last.step) > BigInt(lastStep);
}

function beginsWithResume({ predicate: { seams, firstStep } }: Segment): boolean {
  const [first] = seams;
  return first?.kind === "resume" && BigInt(first.step) === BigInt(firstStep);
}
