/** Word what was recorded of a model's training, its breaks and its replays (AN6), as in `training_row.py`. */

import { type Sentence, say } from "../../sentences.ts";
import { artifactKey, artifactOf } from "../artifact.ts";
import type { Seam } from "../declarations.ts";
import { type Lineage, listOwnRuns } from "../lineage.ts";
import { findUnlinked, listGaps, type RecordedRun, reliesOnConversion } from "../replay-coverage.ts";
import { listHeads, type WeighedReplay } from "../replay-weighing.ts";
import type { WeighedResults } from "../result-weighing.ts";
import type { Recorded, ReplayedRun } from "./recorded-runs.ts";
import { type AnswerItem, type Candidate, countOthers, makeItem, type Room, sortIndices } from "./rows.ts";
import { formatTitle } from "./work-names.ts";

/** Limits: the runs with a break, and the replays. */
const BREAKS_MAX = 2;
const REPLAYS_MAX = 2;
/** The recorder's reason names the first tensor that changed, and counts the others. */
const CHANGED_TENSORS = /^changed by something other than a recorded step: \S+(?: and ([0-9][0-9,]{0,10}) more)?/;

/**
 * Words the runs of one model.
 *
 * The steps and replays are only those of the model's own runs, so that a base's replay cannot pass for the model's.
 * A break is shown for its author's earlier models too (DS5).
 */
export class TrainingRow {
  readonly #results: WeighedResults;
  readonly #recorded: Recorded;
  readonly #ownHeads: Set<string>;
  readonly #ownRuns: RecordedRun[];
  readonly #room: Room;

  constructor(lineage: Lineage, results: WeighedResults, recorded: Recorded, room: Room) {
    this.#room = room;
    this.#results = results;
    this.#recorded = recorded;
    this.#ownHeads = listOwnHeads(lineage);
    this.#ownRuns = recorded.runs.filter((run) => this.#isOwn(run));
  }

  /** Whether the author names a run for the model itself. */
  get hasRun(): boolean {
    return this.#ownRuns.length > 0;
  }

  /** Return the recorded steps, the breaks and the replays. Only if `isAllRead` does it say that there is no replay. */
  describe({ isAllRead }: { isAllRead: boolean }): AnswerItem[] {
    const breaks = [...this.#listBreaks(), ...this.#describeUnread()];
    if (!this.hasRun) return breaks;
    const items = [this.#describeSteps(), ...breaks, ...this.#listReplays()];
    const counted = this.#results.replays.filter(({ weight }) => weight === "counts");
    const isReplayed = counted.some((replay) => this.#ownHeads.has(headOf(replay)));
    if (!isReplayed && isAllRead) items.push(makeItem([say("answer.training.no-replay")]));
    return items;
  }

  #isOwn(run: RecordedRun): boolean {
    return this.#ownHeads.has(artifactKey(run));
  }

  #describeSteps(): AnswerItem {
    const runs = this.#ownRuns;
    const indices = sortIndices(runs.map(({ claim }) => claim.index));
    // An unread segment may have these weights, or a later one of the states that they average.
    if (runs.some(({ stage }) => !stage.tree.isWhole && stage.ends.length !== 1)) {
      return makeItem([say("answer.training.steps.unread")], indices);
    }
    if (runs.some(({ stage }) => stage.ends.length === 0)) {
      return makeItem([say("answer.training.steps.unknown")], indices);
    }
    const count = runs.reduce((sum, { stage }) => sum + stage.steps, 0n);
    if (runs.length === 1) return makeItem([say("answer.training.steps", { count })], indices);
    return makeItem([say("answer.training.runs", { count, runs: runs.length })], indices);
  }

  // --- breaks in the chain of custody ---

  #listBreaks(): AnswerItem[] {
    const broken = this.#recorded.runs.filter((run) => listGaps(run).length > 0 || findUnlinked(run));
    // The largest change is shown, so that small ones cannot hide it.
    broken.sort((one, other) => countMostChanged(other) - countMostChanged(one) || one.claim.index - other.claim.index);
    const items = this.#room.take(broken, BREAKS_MAX).map((run) => this.#describeBreak(run));
    return [...items, ...countOthers(broken.length - items.length)];
  }

  /** Say so if a run has more segments than the page reads. */
  #describeUnread(): AnswerItem[] {
    const unread = this.#recorded.runs.filter(({ stage, logged }) => !stage.tree.isWhole || !logged.tree.isWhole);
    if (unread.length === 0) return [];
    return [makeItem([say("answer.gap.unread")], sortIndices(unread.map(({ claim }) => claim.index)))];
  }

  #describeBreak(run: RecordedRun): AnswerItem {
    const sentences: Sentence[] = [];
    const indices: number[] = [];
    const unlinked = findUnlinked(run);
    if (unlinked) {
      sentences.push(say("answer.gap.segment", { number: unlinked.predicate.number }));
      indices.push(unlinked.index);
    }
    const [gap, ...others] = listGaps(run).sort((one, other) => countChanged(other.seam) - countChanged(one.seam));
    if (gap) {
      sentences.push(this.#describeGap(run, gap.seam));
      indices.push(gap.segment.index);
    }
    if (others.length > 0) sentences.push(say("weighed.break.others", { count: others.length }));
    return makeItem([...this.#locate(run, sentences), say("answer.gap.meaning")], indices);
  }

  #describeGap(run: RecordedRun, seam: Seam): Sentence {
    const { step, lost } = seam;
    if (lost) return say("answer.gap.lost", { step, count: lost });
    const count = countChanged(seam);
    // The recorder also declares a gap if it fails to hash the weights.
    if (count === 0) return say("answer.gap.unknown", { step });
    if (this.#isOwn(run) && count > 1 && count === this.#countTensors()) return say("answer.gap.all", { step, count });
    return say("answer.gap.changed", { step, count });
  }

  #countTensors(): number | bigint | undefined {
    const { entry } = this.#results.work;
    return entry?.kind === "model:v1" ? entry.predicate.tensors : undefined;
  }

  /** Put a run's name before the sentences about it, unless it is the model's only run. */
  #locate(run: RecordedRun, sentences: Sentence[]): Sentence[] {
    if (this.#isOwn(run) && this.#ownRuns.length === 1) return sentences;
    const key = this.#isOwn(run) ? "answer.training.in-run" : "answer.training.in-earlier-run";
    return [say(key, { run: formatTitle(run.claim.predicate.name), told: { sentences } })];
  }

  // --- replays that count and flag nothing ---

  #listReplays(): AnswerItem[] {
    const matching = this.#recorded.replayed.filter(({ run }) => this.#isOwn(run));
    const candidates = matching.map((each) => this.#describeMatch(each));
    for (const replay of this.#results.replays) {
      const run = this.#ownRuns.find((each) => artifactKey(each) === headOf(replay));
      if (!run || replay.outcome !== "unable" || replay.weight !== "counts") continue;
      const { author, index } = replay.claim;
      const sentences = this.#locate(run, [say("answer.replay.unable", { author })]);
      candidates.push({ author, item: makeItem(sentences, [index]) });
    }
    const { items, others } = this.#room.select(candidates, REPLAYS_MAX);
    return [...items, ...countOthers(others)];
  }

  #describeMatch({ weighed: replay, run, shortfall }: ReplayedRun): Candidate {
    const { author, index } = replay.claim;
    const sentences: Sentence[] = [];
    if (shortfall === undefined) {
      sentences.push(say("answer.replay.all", { author }));
      const model = this.#results.work;
      if (reliesOnConversion(model, run))
        sentences.push(say("answer.replay.conversion", { author: model.author ?? "" }));
    } else {
      const heads = listHeads(replay, "exact", "within-tolerance");
      const count = heads.length;
      sentences.push(say(`answer.replay.${replay.outcome}`, { author, count, segments: replay.total }));
      const segments = heads.flatMap((head) => run.stage.tree.findHead(head) ?? []);
      const elsewhere = segments.filter((segment) => run.stage.includes(segment) === false).length;
      if (elsewhere > 0) sentences.push(say("answer.replay.elsewhere", { count: elsewhere }));
      // Another item says that the run was not read completely.
      const isEvident = ["inexact", "unread"].includes(shortfall) || (shortfall === "partial" && count < replay.total);
      if (!isEvident) sentences.push(say(`answer.replay.shortfall.${shortfall}`));
    }
    return { author, item: makeItem(this.#locate(run, sentences), [index]) };
  }
}

/** Return the heads of the runs that trained the model itself, and of those that they continue (Q21). */
function listOwnHeads(lineage: Lineage): Set<string> {
  const toRuns = lineage.edges.filter(({ kind, source }) => kind === "run" && source.stated?.length);
  const heads = listOwnRuns(lineage);
  // The loop also visits what it adds.
  for (const head of heads) {
    for (const { source, target } of toRuns) {
      if (artifactKey(target) === head) heads.add(artifactKey(source));
    }
  }
  return heads;
}

function headOf({ run }: WeighedReplay): string {
  return artifactKey(artifactOf(run));
}

function countMostChanged(run: RecordedRun): number {
  return listGaps(run).reduce((most, { seam }) => Math.max(most, countChanged(seam)), 0);
}

/** Return how many tensors changed in a gap; 0 if its reason does not say. */
function countChanged({ reason = "" }: Seam): number {
  const found = CHANGED_TENSORS.exec(reason);
  return found ? 1 + Number((found[1] ?? "0").replaceAll(",", "")) : 0;
}
