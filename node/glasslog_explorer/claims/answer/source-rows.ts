/** Word what a model's author says that it was made from, and what it does not state (AN5), as in `source_rows.py`. */

import { type Sentence, say } from "../../sentences.ts";
import { artifactKey, authorOf } from "../artifact.ts";
import { describeRight, listBases, listData } from "../cards.ts";
import { type Claim, distinct, filterKinds, flatMapAsync } from "../claim.ts";
import type { Claims } from "../claim-lookup.ts";
import type { LoggedWork } from "../declared-bases.ts";
import { resourceName, sentenceKey } from "../formatting.ts";
import { type Lineage, listContents, listNodes } from "../lineage.ts";
import { findDataset, isEdge, listFirstNames, type Source } from "../source-names.ts";
import type { TrainingSummary } from "../training-summary.ts";
import type { Card } from "../types.ts";
import { type AnswerItem, makeItem, sortIndices } from "./rows.ts";
import { findSourceWork, formatTitle, NAMES_MAX, type WorkNames } from "./work-names.ts";

/** The relations to a model that is not the parent. */
const OTHER_RELATIONS = ["has-part", "has-teacher", "loaded", "generated-by"];
/** These make a model from its bases alone. */
const WITHOUT_TRAINING = ["quantized", "merge"];

export type Cards = Record<Card["key"], Card>;

/**
 * The direct sources of a model, by their role.
 *
 * The data is that of all stages of training. Teachers and generators are those of any weights or data that went
 * into the model, because their withdrawal reaches it from there (Q24).
 */
export class DeclaredSources {
  readonly bases: Source[];
  readonly data: Source[];
  readonly #lineage: Lineage;
  readonly #groups: [role: string, sources: Source[]][];

  constructor(lineage: Lineage, training: TrainingSummary) {
    this.#lineage = lineage;
    this.bases = listBases(lineage);
    [this.data] = listData({ lineage, training });

    // A base's relation says what was done to it. A run's parent has no such word.
    const bases = Map.groupBy(this.bases, ({ relation }) => (relation === "continued-from" ? "base" : relation));
    const data = new Set(this.data);
    const rawData = training.listOtherRawSources(this.data).filter((source) => !data.has(source));
    // The latest run comes first, so that a base's many datasets do not hide the model's own.
    const latestFirst = this.data.toSorted((one, other) => other.by.index - one.by.index);
    this.#groups = [...bases, ["data", latestFirst], ["raw-data", rawData]];

    const contents = listContents(lineage);
    const cited = new Set([...lineage.cited].map((part) => `${artifactKey(part)} ${authorOf(part)}`));
    const references = [...lineage.edges, ...lineage.named].filter(
      ({ target, by }) => contents.has(artifactKey(target)) && cited.has(`${artifactKey(target)} ${by.author}`),
    );
    references.sort((one, other) => one.by.index - other.by.index);
    for (const role of OTHER_RELATIONS) {
      this.#groups.push([role, references.filter(({ relation }) => relation === role)]);
    }
  }

  /** Whether training is to be expected. A quantization or a merge has none of its own. */
  get isTrained(): boolean {
    return this.bases.length === 0 || this.bases.some(({ relation }) => !WITHOUT_TRAINING.includes(relation));
  }

  /** Return the works that the row may name. */
  listWorks(): LoggedWork[] {
    const edges = this.#groups.flatMap(([, sources]) => sources.filter(isEdge));
    return edges.map((edge) => findSourceWork(this.#lineage, edge));
  }

  /** Return one item for each role that has a source. */
  describe(names: WorkNames): AnswerItem[] {
    const items: AnswerItem[] = [];
    for (const [role, sources] of this.#groups) {
      const described = sources.map((source) => this.#describeSource(source, names));
      const phrases = distinct(described, sentenceKey);
      if (phrases.length === 0) continue;
      const sentence = say(`answer.made.${role}`, { names: listFirstNames(phrases, NAMES_MAX), count: phrases.length });
      items.push(makeItem([sentence], sortIndices(sources.map(({ by }) => by.index))));
    }
    return items;
  }

  #describeSource(source: Source, names: WorkNames): Sentence {
    if (!isEdge(source)) {
      const name = source.called ? formatTitle(source.called) : say("lineage.unnamed");
      return say("answer.source.named", { name });
    }
    const work = findSourceWork(this.#lineage, source);
    const name = names.name(work);
    if (work.author === undefined && !work.isOnHub) return say("answer.source.uncited", { name });
    const dataset = findDataset(source);
    if (!dataset) return name;

    const { records, sourceCategory } = dataset.predicate;
    const facts: Sentence[] = [];
    if (records !== undefined) facts.push(say("answer.source.records", { count: records }));
    for (const category of new Set(sourceCategory)) facts.push(say(`model.source.${category}`));
    if (facts.length === 0) return name;
    return say("answer.source.facts", { name, facts: { list: facts } });
  }
}

/** Return the data of the author's summary of training data, if no run names any (Q16). */
export async function describeDataSummary(
  claims: Claims,
  sources: DeclaredSources,
  dataCard: Card,
): Promise<AnswerItem[]> {
  if (sources.data.length > 0) return [];
  const [summary] = filterKinds(await listCited(claims, dataCard), "content-summary:v1");
  if (!summary) return [];
  const phrases = summary.predicate.sources.flatMap(({ datasets, category }) => {
    if (datasets.length === 0) return [say(`model.source.${category}`)];
    return datasets.map((dataset) => formatTitle(resourceName(dataset)));
  });
  const names = listFirstNames(distinct(phrases, sentenceKey), NAMES_MAX);
  return [makeItem([say("answer.made.summary", { names })], [summary.index])];
}

/** Return the result on a model's card (Q16), with its data and its author; nothing if there is none. */
export async function describeEvaluation(claims: Claims, resultCard: Card): Promise<AnswerItem[]> {
  const [evaluation] = filterKinds(await listCited(claims, resultCard), "evaluation:v1");
  if (!evaluation) return [];
  // Any member can choose the metric's name, so it is quoted like a work's.
  const { metric, value } = evaluation.predicate;
  const result = say("model.card.result.value", { metric: formatTitle(metric), value });
  return [makeItem([say("answer.evaluation", { result }), ...resultCard.detail], resultCard.indices)];
}

/** Return the attestations on which a card rests. */
function listCited(claims: Claims, { indices }: Card): Promise<Claim[]> {
  return flatMapAsync(indices, async (index) => {
    const claim = await claims.at(index);
    return claim ? [claim] : [];
  });
}

/** Return one item that lists what a reader would expect of the author, and the log does not have. */
export async function listUnstated(
  claims: Claims,
  lineage: Lineage,
  sources: DeclaredSources,
  cards: Cards,
  training: TrainingSummary,
  { hasRun }: { hasRun: boolean },
): Promise<AnswerItem[]> {
  const hasBase = sources.bases.length > 0;
  const hasData = cards.data.tone !== "missing";
  const missing: Sentence[] = [];
  if (!hasBase && !hasData && !hasRun) missing.push(say("answer.unstated.origin"));
  else if (!hasData && sources.isTrained) missing.push(say("answer.unstated.data"));
  // The log cannot tell that from a random initialisation (Q21).
  if (hasRun && !hasBase) missing.push(say("answer.unstated.start"));
  if (!hasRun && sources.isTrained) missing.push(say("answer.unstated.training"));
  const count = countUnnamedModels(lineage);
  if (count > 0n) missing.push(say("answer.unstated.models", { count }));
  if (cards.result.tone === "missing") missing.push(say("answer.unstated.evaluation"));

  if (hasData && cards.rights.tone === "missing") {
    missing.push(say("answer.unstated.licence"));
  } else if (await lacksRight(claims, lineage, training.addSources(sources.data))) {
    missing.push(say("answer.unstated.some-licences"));
  }

  if (missing.length === 0) return [];
  return [makeItem([say("site.claims.text", { text: { list: missing } })])];
}

/** Return whether no licence or other right is stated for one of these datasets. */
async function lacksRight(claims: Claims, lineage: Lineage, data: readonly Source[]): Promise<boolean> {
  const rights = await Promise.all(data.map((source) => describeRight(claims.apart(), lineage, source)));
  return rights.some(({ value }) => !value);
}

/** Return the number of models that the runs loaded and do not name. */
function countUnnamedModels(lineage: Lineage): bigint {
  const runs = listNodes(lineage).flatMap(({ stated }) => filterKinds(stated ?? [], "training-run:v1").slice(0, 1));
  return runs.reduce((sum, { predicate }) => sum + BigInt(predicate.unnamedModels ?? 0), 0n);
}
