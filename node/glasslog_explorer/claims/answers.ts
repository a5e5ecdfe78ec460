/** Answer the standard questions about one model, as `glasslog model assess` does (Q6 and Q12). */

import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import { type Artifact, artifactKey, artifactOf, authorOf, findRootless } from "./artifact.ts";
import {
  type Claim,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  HEAD,
  hasDigest,
  prioritize,
  RECORDS,
  STATEMENT,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { isStatement } from "./examiner-checks.ts";
import { byStrength, type Examination } from "./findings.ts";
import {
  addVersion,
  describeOrigin,
  displayName,
  formatEntryDate,
  joinSentences,
  sentenceKey,
  truncate,
  withdrawalValues,
} from "./formatting.ts";
import { describeCardLicences, describeGrant, describeLicences, describeSource, listRights } from "./licences.ts";
import { type Edge, type Lineage, listContents, listNodes, type Reference, readRole } from "./lineage.ts";
import { listSponsors } from "./publishers.ts";
import type { WeighedReplay } from "./replay-weighing.ts";
import { describeSample, explainReplay } from "./result-sentences.ts";
import { findDataset, findHubReference, isEdge, listFirstNames, nameSource, nameWithVersion } from "./source-names.ts";
import { describeCategories, type TrainingSummary } from "./training-summary.ts";
import type { Answer, CitedSentence } from "./types.ts";

export type Check = Claim<"evaluation:v1" | "finding:v1" | "audit-report:v1" | "replay:v1">;

/** The most items of one kind that an answer lists. The rest are counted. */
const LISTED = 4;
/** The most runs whose weight commitments an answer describes. */
const COVERED = 2;

/** Everything read about one model. `first` is the publisher's attestation; `stated` is all authors', in log order. */
export interface ModelFacts {
  lineage: Lineage;
  first: Claim;
  stated: Claim[];
  /** The model and release attestations in `stated`, except those that only date the weights (DS1). */
  claiming: Claim[];
  /** Nobody claims the model, so `first` is only the first entry about it. */
  isUnclaimed: boolean;
  /** The publisher's releases that count (Q14). */
  releases: Claim<"release:v1">[];
  /** The other authors who claim the weights. */
  others: string[];
  /** The withdrawals of the publisher's model and release attestations. */
  withdrawals: Claim<"withdrawal:v1">[];
  /** The first withdrawal of each source that the lineage cites. */
  citedWithdrawn: { part: Artifact; withdrawal: Claim<"withdrawal:v1"> }[];
  replays: Claim<"replay:v1">[];
  /** Those replays, withdrawn or not, as judged against their runs. */
  weighed: WeighedReplay[];
  training: TrainingSummary;
  /** The version of the model that `first` attests. */
  version: string | undefined;
  /** The thresholds that the evaluations in `stated` refer to, by the evaluation's log index. */
  bars: ReadonlyMap<number, Claim<"evaluation-bar:v1">>;
  /** The withdrawals of results and checks, by their log index. */
  retracted: ReadonlyMap<number, Claim<"withdrawal:v1">>;
  examinations: Examination[];
  rights: CitedSentence[];
  isCut: boolean;
}

/** Build an answer from deduplicated sentences. If the log was not read completely, it does not claim "nothing". */
export function buildAnswer(
  question: Sentence,
  sentences: readonly CitedSentence[],
  isCut: boolean,
  limit = LISTED,
): Answer {
  const all = distinct(sentences, (sentence) => sentenceKey(sentence.sentence));
  const [says, ...more] = all.slice(0, limit).map((sentence) => sentence.sentence);
  if (says === undefined) {
    return { question, says: say(isCut ? "site.claims.unread" : "model.silent"), more, indices: [], isAnswered: false };
  }
  if (all.length > limit) more.push(say(isCut ? "site.claims.more" : "model.more", { count: all.length - limit }));
  const indices = [...new Set(all.slice(0, limit).flatMap((index) => index.indices))].sort(
    (index, other) => index - other,
  );
  return { question, says, more, indices, isAnswered: true };
}

export function answerSame({ lineage, first, version, others, withdrawals, citedWithdrawn }: ModelFacts): Answer {
  const { author } = first;
  const withdrawalNotes = [
    ...withdrawals.map(({ index, predicate }) => ({
      index,
      sentence: say("model.same.withdrawn", { author, ...withdrawalValues(predicate) }),
    })),
    ...citedWithdrawn.map(({ part, withdrawal: { author, index, predicate } }) => ({
      index,
      sentence: say("model.same.cited-withdrawn", {
        author,
        name: nameWithVersion(lineage, part),
        ...withdrawalValues(predicate),
      }),
    })),
  ].slice(0, LISTED);
  const more = [
    ...(findRootless(lineage.root) ? [say("site.claims.by-files")] : []),
    ...(others.length ? [say("model.same.others", { names: { list: others.slice(0, LISTED) } })] : []),
    ...withdrawalNotes.map((withdrawal) => withdrawal.sentence),
  ];
  const says =
    first.kind === "model:v1"
      ? say("model.same.named", { author, name: addVersion(truncate(first.predicate.name), version) })
      : say("model.same.stated", { author });
  const indices = [first, ...withdrawalNotes].map((attestation) => attestation.index);
  return { question: say("model.same"), says, more, indices, isAnswered: true };
}

/** Like `answerSame`, for a model that nobody claims. */
export async function answerUnclaimed(log: Log, { stated }: ModelFacts): Promise<Answer> {
  const dating = filterKinds(stated, "model:v1").slice(0, 1);
  const more = await Promise.all(
    dating.map(async ({ author, index }) =>
      say("model.same.dated", { author, date: formatEntryDate(await log.date(index)) }),
    ),
  );
  const indices = dating.map(({ index }) => index);
  return { question: say("model.same"), says: say("model.same.unclaimed"), more, indices, isAnswered: true };
}

/** Return the four standard answers, and a fifth if other models were tested for this model. */
export function answerAll(known: ModelFacts): Answer[] {
  const { lineage, examinations, rights, isCut } = known;
  if (known.isUnclaimed) return [answerChecked(known)];
  const lookedFor = examinations.filter(
    (examination) => artifactKey(examination.reference) === artifactKey(lineage.root),
  );
  const used = describeTests(lookedFor);
  return [
    answerData(known),
    addDataTerms(buildAnswer(say("model.right"), rights, isCut), known.training),
    buildAnswer(say("model.quality"), citeChecks(listResults(known), known), isCut),
    answerChecked(known),
    ...(used.length ? [buildAnswer(say("model.used"), used, isCut)] : []),
  ];
}

/** Add the licences and source categories of all stages' data, of which the answer's few sentences name only some. */
function addDataTerms(answer: Answer, training: TrainingSummary): Answer {
  if (!training.isListed || !training.data.length) return answer;
  const sources = training.addSources(training.data);
  const stated = new Set(sources.map((source) => truncate(findDataset(source)?.predicate.license ?? "")));
  const licences = listFirstNames(
    [...stated].map((licence) => licence || say("model.claims.unstated")),
    LISTED,
  );
  const sentence = joinSentences(say("model.right.stages", { licences }), describeCategories(sources));
  return { ...answer, more: [...answer.more, sentence] };
}

/** Describe the licences, sources and grants of a model and its inputs, their own authors' first. */
export async function listTerms(claims: Claims, lineage: Lineage): Promise<CitedSentence[]> {
  const terms = await flatMapAsync(listNodes(lineage), async (part) => {
    if (part.pin && !part.stated?.length) return describeCardLicences(claims, lineage, part, part.pin);
    if (part.kind === "run" || !part.stated?.length) return [];
    const others = (lineage.partsByDigest.get(artifactKey(part)) ?? []).filter((other) => other !== part);
    const [licences, rights] = await Promise.all([
      describeLicences(claims, part, others, lineage),
      listRights(claims, part),
    ]);
    return [...licences, ...describeSource(part), ...rights.map((grant) => describeGrant(part, grant, lineage))];
  });
  return prioritize(terms, (term) => term.isOwn);
}

/** Return whether a result's threshold was logged before the result. */
export function isPreregistered({ index, predicate }: Claim<"evaluation:v1">, bar?: Claim<"evaluation-bar:v1">) {
  return bar !== undefined && bar.index < index && bar.predicate.threshold === predicate.threshold;
}

function describeResult(claim: Claim<"evaluation:v1">, bar?: Claim<"evaluation-bar:v1">): Sentence {
  const { author, predicate } = claim;
  const { value, threshold, passed, dataset } = predicate;
  const values = { author, metric: truncate(predicate.metric), value, data: formatNamedSource(dataset) };
  if (passed === undefined || threshold === undefined) return say("model.quality.measured", values);
  const fixed = isPreregistered(claim, bar) ? ".fixed" : "";
  return say(`model.quality.${passed ? "met" : "missed"}${fixed}`, { ...values, threshold });
}

/** Return whether a result was measured on a dataset that the model's lineage cites (the rule `contamination`). */
export function isTrainedOn(lineage: Lineage, { predicate }: Claim<"evaluation:v1">): boolean {
  const { parts, edges, cited } = lineage;
  const contents = listContents(lineage);
  const isSource = ({ source, target }: Edge) =>
    hasDigest(predicate.dataset, RECORDS, source.digest) && cited.has(target) && contents.has(artifactKey(target));
  return parts.some(({ kind }) => kind === "run") && edges.some(isSource);
}

export function describeContamination({ author, predicate }: Claim<"evaluation:v1">): Sentence {
  const values = { author, metric: truncate(predicate.metric), data: formatNamedSource(predicate.dataset) };
  return say("model.quality.contaminated", values);
}

export function describeReplay(claim: Claim<"replay:v1">): Sentence {
  return describeSample(claim, Number(claim.predicate.eligible || claim.predicate.segments));
}

/** Describe a finding that has no grade. */
function describeUngraded({ author, predicate }: Claim<"finding:v1">): Sentence {
  return say(`model.finding.${predicate.outcome}`, { author, reference: formatNamedSource(predicate.reference) });
}

/** Report the stages of training, the sources of each model in the lineage, and which models state none. */
function answerData({ lineage, training, isCut }: ModelFacts): Answer {
  const origins = buildAnswer(say("model.data"), describeOrigins(lineage, training), isCut);
  const answer = training.isListed ? addStages(origins, lineage, training) : origins;
  const remarks = [
    ...describeUnlinkedModels(lineage).slice(0, LISTED),
    ...training.describeCoverage().slice(0, COVERED),
  ];
  const [first, ...more] = lineage.untrained
    .slice(0, LISTED)
    .map((part) => say("model.data.unstated", { author: authorOf(part) ?? "", name: nameWithVersion(lineage, part) }));
  if (first === undefined) return { ...answer, more: [...answer.more, ...remarks] };
  return answer.isAnswered
    ? { ...answer, more: [...answer.more, first, ...more, ...remarks] }
    : { ...answer, says: first, more: [...more, ...remarks] };
}

/** Describe the runs' unnamed models and evaluators, which are no part of the lineage. */
function describeUnlinkedModels(lineage: Lineage): Sentence[] {
  const runs = listNodes(lineage).flatMap(({ stated }) => filterKinds(stated ?? [], "training-run:v1").slice(0, 1));
  const unnamed = runs.flatMap(({ author, predicate: { name, unnamedModels: count } }) =>
    count ? [say("model.data.unnamed-models", { author, run: truncate(name), count })] : [],
  );
  const evaluators = runs.flatMap(({ author, predicate }) =>
    predicate.otherModels
      .filter((model) => readRole(model) === "evaluator")
      .map((model) => {
        const name = truncate(model.name || model.uri || "") || say("lineage.unnamed");
        return say("model.data.evaluator", { author, run: truncate(predicate.name), name });
      }),
  );
  return [...unnamed, ...evaluators];
}

function addStages(origins: Answer, lineage: Lineage, training: TrainingSummary): Answer {
  const stages = training.describe();
  const indices = new Set([...origins.indices, ...stages.flatMap((stage) => stage.indices)]);
  const values = { count: training.stages.length, name: nameWithVersion(lineage, lineage.root) };
  return {
    question: origins.question,
    says: lineage.isCut ? say("site.training.cut") : say("model.stages", values),
    more: [...stages.map(({ sentence }) => sentence), ...(origins.isAnswered ? [origins.says, ...origins.more] : [])],
    indices: [...indices].sort((index, other) => index - other),
    isAnswered: true,
  };
}

/**
 * Describe the model's own sources and operations, and then its ancestors' sources.
 * A dataset that a listed stage names is described again only if its attestation is not cited.
 */
function describeOrigins(lineage: Lineage, training: TrainingSummary): CitedSentence[] {
  const isRoot = (part: Artifact) => artifactKey(part) === artifactKey(lineage.root);
  const models = lineage.parts.filter(isRoot).flatMap(({ stated }) => filterKinds(stated ?? [], "model:v1"));
  const operations = models.flatMap(({ author, index, predicate }) =>
    predicate.operations
      .map(({ name, repeated, parameters }) => ({
        name: name === "renamed" && repeated === "no" && parameters && "export" in parameters ? "export" : name,
        repeated,
      }))
      .filter(({ name }) => !["tied", "renamed", "part", "adapter"].includes(name)) // which change no weight
      .map(({ name, repeated }) => ({
        sentence: say(`model.made.${repeated}`, { author, what: say(`model.operation.${name}`) }),
        indices: [index],
      })),
  );
  const { isListed } = training;
  const references = [...lineage.edges, ...lineage.named].filter(
    (each) => each.relation !== "made-from" && !(isListed && training.includes(each) && findDataset(each)),
  );
  const describeSources = (areOfRoot: boolean) =>
    references
      .filter((reference) => isRoot(findModel(lineage, reference)) === areOfRoot)
      .flatMap((each) => (isEdge(each) ? describeEdge(lineage, each) : describeNamed(lineage, each)));
  return [...describeSources(true), ...operations, ...describeSources(false)];
}

/** Describe an edge in its author's own words, and how the reference was resolved unless it cites an attestation. */
function describeEdge(lineage: Lineage, edge: Edge): CitedSentence[] {
  const { source, target, by, basis, authors } = edge;
  if (source.kind === "run") return [];
  const model = findModel(lineage, edge);
  const isRepeated = lineage.edgesBySource.get(artifactKey(source))?.some((other) => other.target === model);
  if (model !== target && isRepeated) return []; // the model names the base that its run started from
  const [{ work }, pin, name] = [source, findHubReference(edge), nameSource(lineage, edge)];
  const count = work?.kind === "dataset:v1" && basis !== "digest" ? work.predicate.records : undefined;
  const origin =
    count !== undefined
      ? say("model.origin.counted", { name, count })
      : describeOrigin(source.kind === "dataset" && !work ? "undescribed" : edge.relation, name);
  const sentence = describeReference(lineage, edge, origin);
  let summary = sentence;
  if (pin) summary = say("model.data.pin", { told: sentence });
  else if (basis === "ambiguous")
    summary = say("model.data.ambiguous", { told: sentence, names: { list: authors.slice(0, LISTED) } });
  else if (basis === "digest" && work)
    summary = say("model.data.matched", { told: sentence, name: truncate(work.predicate.name), author: work.author });
  return [{ sentence: summary, indices: [by.index] }];
}

function describeNamed(lineage: Lineage, reference: Reference): CitedSentence[] {
  const { relation, by } = reference;
  const origin = describeOrigin(relation, nameSource(lineage, reference), true);
  return [{ sentence: describeReference(lineage, reference, origin), indices: [by.index] }];
}

function describeReference(lineage: Lineage, reference: Reference, origin: Sentence): Sentence {
  const [work] = findModel(lineage, reference).stated ?? [];
  const name = addVersion(truncate(work?.predicate.name ?? ""), work && lineage.versions.get(work.index));
  return say("model.data.stated", { author: reference.by.author, name, origin });
}

/** Return the model that a referenced run produced, if the same author attests it; else the reference's target. */
function findModel({ edgesBySource }: Lineage, { target, by }: Reference): Artifact {
  const gave = target.kind === "run" ? (edgesBySource.get(artifactKey(target)) ?? []) : [];
  return (
    gave.find((edge) => edge.target.kind === "model" && edge.target.stated?.[0]?.author === by.author)?.target ?? target
  );
}

/** Return the evaluation results: first those that the release cites, then the author's others. */
export function listResults({ first, stated, releases, retracted }: ModelFacts): Claim<"evaluation:v1">[] {
  const ids = releases.flatMap((release) =>
    release.predicate.evaluations.flatMap((resource) => digestOf(resource, STATEMENT) ?? []),
  );
  const released = new Set(ids.map(toHex));
  const results = prioritize(filterKinds(stated, "evaluation:v1"), (evaluation) => evaluation.author === first.author);
  const ranked = prioritize(results, (evaluation) => released.has(toHex(evaluation.id)));
  return prioritize(ranked, (evaluation) => !retracted.has(evaluation.index));
}

/** Return who is no second party: the `owners` who attested or trained the model, and its authors' sponsors (PB11). */
export function findDependent({ lineage, first, claiming }: ModelFacts) {
  const runs = lineage.parts.flatMap((part) => (part.kind === "run" && part.stated) || []);
  const isBySponsor = (check: Claim) =>
    [
      first,
      ...runs.filter((run) => check.subjects.some((subject) => hasDigest(subject, HEAD, artifactOf(run).digest))),
    ].some((claim) => listSponsors(claim).includes(check.author));
  const owners = new Set([
    ...claiming.map((claim) => claim.author),
    ...lineage.parts.filter((part) => part.kind === "run").map(authorOf),
  ]);
  return { owners, isBySponsor, includes: (check: Claim) => owners.has(check.author) || isBySponsor(check) };
}

/** Return the digests of the runs that produced the model itself. */
export function listOwnRuns({ root, edges }: Lineage): Set<string> {
  const made = edges.filter(
    ({ target, relation }) => relation === "trained-by" && artifactKey(target) === artifactKey(root),
  );
  return new Set(made.map(({ source }) => artifactKey(source)));
}

/** Return whether a replay is of a run that trained the model itself. */
export function isOfOwnRun(lineage: Lineage, { predicate }: Claim<"replay:v1">): boolean {
  return listOwnRuns(lineage).has(artifactKey({ digest: digestOf(predicate.run, HEAD) ?? new Uint8Array() }));
}

/** Describe checks of the model, and then the replays of its sources' runs, which must not pass for its own. */
function citeChecks(checks: readonly Check[], known: ModelFacts): CitedSentence[] {
  const isOwn = (check: Check) => check.kind !== "replay:v1" || isOfOwnRun(known.lineage, check);
  return prioritize(checks, isOwn).map((check) => {
    const sentence = describeCheck(check, known);
    return { sentence: isOwn(check) ? sentence : say("model.checked.source", { sentence }), indices: [check.index] };
  });
}

/** Return the evaluations, ungraded tests and audit reports among some attestations. */
export function listChecks(stated: readonly Claim[]): Check[] {
  return filterKinds(stated, "evaluation:v1", "finding:v1", "audit-report:v1").filter((claim) => !isStatement(claim));
}

/** Describe others' checks of the model, evidence first. Checks by its own authors are marked as such. */
function answerChecked(known: ModelFacts): Answer {
  const { lineage, first, isCut } = known;
  const { owners, isBySponsor } = findDependent(known);
  const stated = known.stated.filter((claim) => !isBySponsor(claim));
  const replays = known.replays.filter((claim) => !isBySponsor(claim));
  const examinations = known.examinations.filter(({ claim }) => !isBySponsor(claim));
  const parts = new Set(lineage.parts.map(artifactKey));
  const checks = listChecks(stated);
  const ofOwners = examinations.filter(
    ({ claim, suspect }) => owners.has(claim.author) && artifactKey(suspect) === artifactKey(lineage.root),
  );
  const sentences = [
    ...describeTests(
      examinations.filter(
        (examination) => parts.has(artifactKey(examination.suspect)) && !owners.has(examination.claim.author),
      ),
    ),
    ...citeChecks(
      [...replays, ...checks].filter((check) => !owners.has(check.author)),
      known,
    ),
    ...describeTests(ofOwners.filter(({ claim }) => claim.author !== first.author)),
  ];
  const answer = buildAnswer(say("model.checked"), sentences, isCut);
  if (answer.isAnswered) return answer;
  const dependent = [
    ...describeTests(
      known.examinations.filter(({ claim, suspect }) => isBySponsor(claim) && parts.has(artifactKey(suspect))),
    ),
    ...citeChecks([...known.replays, ...listChecks(known.stated)].filter(isBySponsor), known),
  ];
  const own = [
    ...citeChecks(replays.slice(0, 1), known).map(({ sentence, indices }) => ({
      sentence: say("model.checked.own", { sentence }),
      indices,
    })),
    ...describeTests(ofOwners).slice(0, 1),
    ...dependent
      .slice(0, 1)
      .map(({ sentence, indices }) => ({ sentence: say("model.checked.sponsor", { sentence }), indices })),
  ];
  return {
    ...answer,
    says: isCut ? answer.says : say("model.checked.nobody"),
    more: own.map((sentence) => sentence.sentence),
    indices: own.flatMap((sentence) => sentence.indices),
  };
}

/** Describe a result or a check, and its withdrawal if there is one. */
export function describeCheck(claim: Check, known: ModelFacts): Sentence {
  const [sentence, gone] = [describeOutcome(claim, known), known.retracted.get(claim.index)];
  return gone
    ? say("model.withdrawn", { author: claim.author, told: sentence, ...withdrawalValues(gone.predicate) })
    : sentence;
}

function describeOutcome(claim: Check, { bars, weighed }: ModelFacts): Sentence {
  if (claim.kind === "evaluation:v1") return describeResult(claim, bars.get(claim.index));
  if (claim.kind === "replay:v1") {
    const replay = weighed.find((each) => each.claim.index === claim.index);
    return replay ? explainReplay(replay) : describeReplay(claim);
  }
  return claim.kind === "finding:v1"
    ? describeUngraded(claim)
    : say("model.checked.reported", { author: claim.author });
}

function describeTests(examinations: readonly Examination[]): CitedSentence[] {
  const tests = byStrength(examinations.filter((examination) => !examination.isTestedLater));
  return prioritize(tests, ({ isDiscounted }) => !isDiscounted).map((examination) => ({
    sentence: examination.brief,
    indices: [examination.claim.index],
  }));
}

export function formatNamedSource({ name, digest = {} }: Claim<"evaluation:v1">["predicate"]["dataset"]): string {
  return displayName(name, Object.values(digest)[0]);
}
