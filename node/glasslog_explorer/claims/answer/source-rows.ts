/** Word what a model's author says that it was made from, and what it does not state (AN5), as in `source_rows.py`. */

import { type Sentence, say } from "../../sentences.ts";
import { artifactKey, authorOf, findAttestationsAbout } from "../artifact.ts";
import { type Claim, distinct, filterKinds } from "../claim.ts";
import type { Claims } from "../claim-lookup.ts";
import type { LoggedWork } from "../declared-bases.ts";
import { resourceName, sentenceKey } from "../formatting.ts";
import { listRights } from "../licences.ts";
import { type Lineage, listContents, listNodes, listOwnRuns, passesOnContents } from "../lineage.ts";
import { findDataset, isEdge, type Source } from "../source-names.ts";
import { listDistinct, type TrainingSummary } from "../training-summary.ts";
import { type AnswerItem, makeItem, type Room, sortIndices } from "./rows.ts";
import { findSourceWork, formatTitle, type WorkNames } from "./work-names.ts";

/** The relations to a model that is not the parent. */
const OTHER_RELATIONS = ["has-part", "has-teacher", "loaded", "generated-by"];
/** These make a model from its bases alone. */
const WITHOUT_TRAINING = ["quantized", "merge"];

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
    this.data = listData(lineage, training);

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
  describe(names: WorkNames, room: Room): AnswerItem[] {
    const items: AnswerItem[] = [];
    for (const [role, sources] of this.#groups) {
      const described = sources.map((source) => this.#describeSource(source, names));
      const phrases = distinct(described, sentenceKey);
      if (phrases.length === 0) continue;
      const sentence = say(`answer.made.${role}`, { names: room.joinNames(phrases), count: phrases.length });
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

/** Return the base models that the model declares, or else those that its runs declare. */
function listBases(lineage: Lineage): Source[] {
  const runs = listOwnRuns(lineage);
  const sources = [...lineage.edges, ...lineage.named].filter(
    (source) => source.kind === "model" && source.relation !== "has-part" && passesOnContents(source),
  );
  const declared = sources.filter(({ target }) => artifactKey(target) === artifactKey(lineage.root));
  return declared.length ? declared : sources.filter(({ target }) => runs.has(artifactKey(target)));
}

/** Return the data of all stages in order; none if the model's own runs state none, so that it cannot pass for all. */
function listData(lineage: Lineage, training: TrainingSummary): Source[] {
  const runs = listOwnRuns(lineage);
  const own = [...lineage.edges, ...lineage.named].filter(
    ({ relation, target }) => relation === "trained-on" && runs.has(artifactKey(target)),
  );
  if (own.length === 0) return [];
  return listDistinct([...training.data, ...own]);
}

export type DataSummary = Claim<"content-summary:v1">;

/** Return the author's latest summary of the model's training data, if it names any source. */
export async function findDataSummary(claims: Claims, { root }: Lineage, author: string): Promise<DataSummary | null> {
  const summaries = await findAttestationsAbout(claims, root, "content-summary:v1", author);
  const latest = (await claims.effective(summaries.filter((summary) => summary.author === author))).at(-1);
  return latest?.predicate.sources.length ? latest : null;
}

export function describeDataSummary({ predicate, index }: DataSummary, room: Room): AnswerItem {
  const phrases = predicate.sources.flatMap(({ datasets, category }) => {
    if (datasets.length === 0) return [say(`model.source.${category}`)];
    return datasets.map((dataset) => formatTitle(resourceName(dataset)));
  });
  const names = room.joinNames(distinct(phrases, sentenceKey));
  return makeItem([say("answer.made.summary", { names })], [index]);
}

/** Return one item that lists what a reader would expect of the author, and the log does not have. */
export async function listUnstated(
  claims: Claims,
  lineage: Lineage,
  sources: DeclaredSources,
  training: TrainingSummary,
  { hasRun, hasSummary, hasResult }: { hasRun: boolean; hasSummary: boolean; hasResult: boolean },
): Promise<AnswerItem[]> {
  const hasBase = sources.bases.length > 0;
  const hasData = sources.data.length > 0 || hasSummary;
  const missing: Sentence[] = [];
  if (!hasBase && !hasData && !hasRun) missing.push(say("answer.unstated.origin"));
  else if (!hasData && sources.isTrained) missing.push(say("answer.unstated.data"));
  // The log cannot tell that from a random initialisation (Q21).
  if (hasRun && !hasBase) missing.push(say("answer.unstated.start"));
  if (!hasRun && sources.isTrained) missing.push(say("answer.unstated.training"));
  const count = countUnnamedModels(lineage);
  if (count > 0n) missing.push(say("answer.unstated.models", { count }));
  if (!hasResult) missing.push(say("answer.unstated.evaluation"));

  const rights = await Promise.all(training.addSources(sources.data).map((source) => hasRight(claims.apart(), source)));
  if (hasData && !rights.includes(true)) missing.push(say("answer.unstated.licence"));
  else if (rights.includes(false)) missing.push(say("answer.unstated.some-licences"));

  if (missing.length === 0) return [];
  return [makeItem([say("site.claims.text", { text: { list: missing } })])];
}

/** Return whether a licence or another right is stated for a dataset, by its author or by the author who cites it. */
async function hasRight(claims: Claims, source: Source): Promise<boolean> {
  const dataset = findDataset(source);
  if (!dataset || !isEdge(source)) return false;
  const { license, sourceCategory, rights } = dataset.predicate;
  if (license || sourceCategory.includes("licensed-private") || rights.length > 0) return true;
  const granted = await listRights(claims, source.source);
  return granted.some(({ author }) => author === dataset.author || author === source.by.author);
}

/** Return the number of models that the runs loaded and do not name. */
function countUnnamedModels(lineage: Lineage): bigint {
  const runs = listNodes(lineage).flatMap(({ stated }) => filterKinds(stated ?? [], "training-run:v1").slice(0, 1));
  return runs.reduce((sum, { predicate }) => sum + BigInt(predicate.unnamedModels ?? 0), 0n);
}
