/** Summarise the stages of a model's training: steps, data and its raw sources, as `training_summary.py` does (Q12). */

import { type Sentence, say } from "../sentences.ts";
import { artifactKey, artifactOf, authorOf } from "./artifact.ts";
import { distinct, filterKinds, flatMapAsync, HEAD, hexOf } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { addVersion, joinSentences, listFirstNames, truncate } from "./formatting.ts";
import { type Lineage, listNodes, type Relation } from "./lineage.ts";
import { findPredecessor } from "./predecessors.ts";
import type { Run } from "./runs.ts";
import { findDataset, isEdge, nameSource, type Source } from "./source-names.ts";
import { findStage, type Roots, type Stage } from "./stage.ts";
import { describeStageCoverage } from "./stage-text.ts";
import { listLineageWeights, orderRuns } from "./training-stages.ts";
import type { CitedSentence } from "./types.ts";

/** The most stages that the sentence about an average names. */
const STAGES_SHOWN = 6;

/** A stage with its data. Stages are numbered from 1, each after those that it builds on. */
export interface ListedStage {
  number: number;
  stage: Stage;
  data: Source[];
  /** The datasets from which `data` is derived; none if those are the same. */
  rawSources: Source[];
  /** The number of the stage that trained its initial weights. */
  continues: number | undefined;
  /** The model that the run declares as its start. */
  base: Source | undefined;
}

interface ReadStage {
  stage: Stage;
  predecessor: Run | undefined;
}

/** Read the stages of the model at the root of a lineage. A run that only matches by its digest is no stage (Q6). */
export async function readTraining(claims: Claims, lineage: Lineage): Promise<TrainingSummary> {
  const { root } = lineage;
  const entry = root.stated?.[0] ?? root.entry;
  const attested = listNodes(lineage).flatMap(({ stated }) => filterKinds(stated ?? [], "training-run:v1").slice(0, 1));
  if (!entry || !attested.length) return new TrainingSummary(lineage, [], []);
  const [ordered, weights] = await Promise.all([
    orderRuns(claims, entry, root),
    listLineageWeights(claims, entry, root),
  ]);
  const cited = new Set([...lineage.cited].map((part) => `${artifactKey(part)} ${authorOf(part)}`));
  const staged = ordered.filter((run) => cited.has(identify(run)));
  const [stages, runs] = await Promise.all([
    flatMapAsync(staged, async (run) => {
      const [stage, earlier] = await Promise.all([readStage(claims, run, weights), findPredecessor(claims, run)]);
      return [{ stage, predecessor: earlier?.run }];
    }),
    Promise.all(attested.map((run) => readStage(claims, run, weights))),
  ]);
  return new TrainingSummary(lineage, stages, runs);
}

function readStage(claims: Claims, run: Run, weights: Roots): Promise<Stage> {
  return claims.cached(`stage ${run.index} ${[...weights]}`, () => findStage(claims, run, weights));
}

export class TrainingSummary {
  readonly stages: readonly ListedStage[];
  /** The part of every run in the lineage that led to the model, nearest first, whether or not it is a stage. */
  readonly runs: readonly Stage[];
  /** The references to the datasets of all stages, in order, and each dataset once. */
  readonly data: readonly Source[];
  readonly #lineage: Lineage;
  readonly #numbers: ReadonlyMap<string, number>;
  readonly #inputs: ReadonlyMap<string, Source[]>;

  constructor(lineage: Lineage, stages: readonly ReadStage[], runs: readonly Stage[]) {
    this.runs = runs;
    this.#lineage = lineage;
    this.#numbers = new Map(stages.map(({ stage }, place) => [identify(stage.run), place + 1]));
    this.#inputs = Map.groupBy(
      [...lineage.edges, ...lineage.named],
      ({ target, by, relation }) => `${artifactKey(target)} ${by.author} ${relation}`,
    );
    this.stages = stages.map(({ stage, predecessor }, place) => {
      const data = listDistinct(this.#listInputs(identify(stage.run), "trained-on"));
      return {
        number: place + 1,
        stage,
        data,
        rawSources: this.listOtherRawSources(data),
        continues: predecessor && this.#numbers.get(identify(predecessor)),
        base: this.#listInputs(identify(stage.run), "continued-from").find(({ kind }) => kind === "model"),
      };
    });
    this.data = listDistinct(this.stages.flatMap(({ data }) => data));
  }

  /** Return these references, and those to all datasets from which they are derived, nearest first. */
  addSources(data: readonly Source[]): Source[] {
    const found = new Map(data.map((source) => [identifyDataset(source), source]));
    // The loop also visits what it adds.
    for (const source of found.values()) {
      for (const earlier of this.#listSources(source)) {
        if (!found.has(identifyDataset(earlier))) found.set(identifyDataset(earlier), earlier);
      }
    }
    return [...found.values()];
  }

  /** Return the raw sources of some data; none if they are that data itself. */
  listOtherRawSources(data: readonly Source[]): Source[] {
    const raw = this.#listRawSources(data);
    return raw.length === data.length && raw.every((source, place) => source === data[place]) ? [] : raw;
  }

  /** Return the datasets at which the `derivedFrom` references of these end, in the order of `data`. */
  #listRawSources(data: readonly Source[]): Source[] {
    const [seen, waiting, found] = [new Set<string>(), data.toReversed(), [] as Source[]];
    for (let source = waiting.pop(); source; source = waiting.pop()) {
      if (seen.has(identifyDataset(source))) continue;
      seen.add(identifyDataset(source));
      const earlier = this.#listSources(source);
      waiting.push(...earlier.toReversed());
      // A dataset whose sources a limit left unread must not pass for a raw one.
      const isUnread = this.#lineage.isCut && findDataset(source)?.predicate.derivedFrom.length;
      if (!earlier.length && !isUnread) found.push(source);
    }
    return found;
  }

  #listInputs(work: string, relation: Relation): readonly Source[] {
    return this.#inputs.get(`${work} ${relation}`) ?? [];
  }

  #listSources(source: Source): readonly Source[] {
    return findDataset(source) ? this.#listInputs(identifyDataset(source), "made-from") : [];
  }

  /** Describe a stage's start, its restarts and the run's other branches. Of a partly read run, these are lower bounds. */
  describeHistory({ stage, continues, base }: ListedStage): Sentence[] {
    const { restarts, discardedSteps, otherBranches, isPathRead, tree } = stage;
    const toCount = (count: number | bigint, isExact: boolean) => ({
      count: isExact ? count : say("site.family.least", { count }),
    });
    return [
      continues !== undefined
        ? say("model.stage.continues", { number: continues })
        : base && say("model.stage.base", { name: nameSource(this.#lineage, base) }),
      restarts.length > 0 && say("model.stage.count.restarts", toCount(restarts.length, isPathRead)),
      discardedSteps > 0n && say("model.stage.count.discarded", toCount(discardedSteps, isPathRead)),
      otherBranches.length > 0 &&
        say("model.stage.count.branches", toCount(tree.isWhole ? otherBranches.length : 1, tree.isWhole)),
      !tree.isWhole && say("site.claims.stage.unread"),
    ].filter((sentence) => !!sentence);
  }

  /** Describe the cited models that average recorded states of the stages, the model's earliest sources first. */
  describeAverages(): CitedSentence[] {
    const { parts, cited, versions } = this.#lineage;
    const citedParts = parts.filter((part) => cited.has(part));
    return citedParts.toReversed().flatMap(({ stated }) => {
      const models = filterKinds(stated ?? [], "model:v1");
      const [first] = models;
      const averages = models.flatMap(({ author, index, predicate: { operations, recorded } }) => {
        const found = recorded.flatMap(({ run }) => this.#numbers.get(`${hexOf(run, HEAD)} ${author}`) ?? []);
        const numbers = [...new Set(found)].sort((one, other) => one - other);
        if (!first || !numbers.length || !operations.some(({ name }) => name === "average")) return [];
        const name = addVersion(truncate(first.predicate.name), versions.get(first.index));
        const values = { name, author, numbers: listFirstNames(numbers, STAGES_SHOWN), count: numbers.length };
        return [{ sentence: say("model.stage.average", values), indices: [index] }];
      });
      return averages.slice(0, 1);
    });
  }

  /** Describe how often a run hashed its weights, and say so if that also counts discarded steps. */
  describeCoverage(stage: Stage): Sentence | null {
    const stated = describeStageCoverage(stage);
    if (!stated) return null;
    const hasDiscarded = this.#numbers.has(identify(stage.run)) && stage.discardedSteps > 0n;
    return joinSentences(stated.sentence, hasDiscarded && stated.steps > stage.steps && say("model.stage.chained"));
  }
}

/** The steps are unknown if the log does not show where the run produced the model's weights. */
export function describeStepCount({ ends, steps }: Stage): Sentence {
  return ends.length ? say("model.stage.steps", { count: steps }) : say("model.stage.steps.unknown");
}

/** Return the first reference to each dataset. */
export function listDistinct(sources: readonly Source[]): Source[] {
  return distinct(sources, identifyDataset);
}

function identify(run: Run): string {
  return `${artifactKey(artifactOf(run))} ${run.author}`;
}

/** Return what tells datasets apart. Two authors' attestations of one digest may state different sources. */
function identifyDataset(source: Source): string {
  if (!isEdge(source)) return JSON.stringify(source.called ?? "");
  return `${artifactKey(source.source)} ${findDataset(source)?.author ?? ""}`;
}
