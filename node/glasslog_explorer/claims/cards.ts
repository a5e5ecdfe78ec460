/** Summarise one author's claim on a model as four cards, as `model_cards.py` does (specs/protocol/claims.md, Q16). */

import { type Sentence, say } from "../sentences.ts";
import {
  type Check,
  describeCheck,
  describeContamination,
  findDependent,
  formatNamedSource,
  isPreregistered,
  isTrainedOn,
  listChecks,
  listOwnRuns,
  listResults,
  type ModelFacts,
} from "./answers.ts";
import { artifactKey, findAttestationsAbout, toArtifactRef } from "./artifact.ts";
import { type Claim, distinct, HEAD, hasDigest, isDisowned } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Examination } from "./findings.ts";
import { describeOrigin, resourceName, sentenceKey, truncate } from "./formatting.ts";
import { listRights } from "./licences.ts";
import type { Edge, Lineage } from "./lineage.ts";
import { listContents, passesOnContents } from "./lineage.ts";
import { listHeads, type WeighedReplay } from "./replay-weighing.ts";
import { listCounted, listDiscounted, type WeighedResults } from "./result-weighing.ts";
import { findDataset, isEdge, listFirstNames, nameSource, type Source } from "./source-names.ts";
import { describeCategories, listDistinct, NAMES_SHOWN } from "./training-summary.ts";
import type { Card, Warning } from "./types.ts";

type Detail = Sentence | false | undefined;
type Content = Omit<Card, "key" | "detail" | "tag"> & { detail: Detail[]; flag?: Warning["kind"] };

/** The most names on a card. The rest are counted. */
const NAMED = 2;
const NON_COMMERCIAL = /^CC-BY-NC(-SA|-ND)?-[\d.]+$/;

/** Return the cards on training data, the right to that data, the test result and others' checks. */
export async function listCards(
  claims: Claims,
  known: ModelFacts,
  warnings: readonly Warning[],
  results: WeighedResults,
): Promise<Card[]> {
  const [data, rights] = await Promise.all([summarizeData(claims, known), summarizeRights(claims, known)]);
  const all = { data, rights, result: summarizeResult(known, warnings), checked: summarizeChecks(known, results) };
  return Object.entries(all).map(([key, { flag, ...card }]) => {
    const isGap = card.tone === "missing";
    const party = isGap ? null : say(card.tone === "stated" ? "model.card.stated" : "model.card.second");
    return {
      ...card,
      key: key as Card["key"],
      value: isGap && (known.isCut || claims.isCut) ? say("site.model.unread") : card.value,
      detail: distinct(
        card.detail.filter((sentence) => !!sentence),
        sentenceKey,
      ),
      tag: flag ? say(`site.status.${flag}`) : party,
      indices: [...new Set(card.indices)].sort((index, other) => index - other),
    };
  });
}

function join(names: readonly (string | Sentence)[], most = NAMED): Sentence {
  return listFirstNames(
    distinct(names, (name) => (typeof name === "string" ? name : name.name)),
    most,
  );
}

function gap(detail: Detail[], indices: number[] = []): Content {
  return { value: say("model.card.unstated"), detail, indices, tone: "missing" };
}

/**
 * Return the references to training data: of all stages in order, and of the other runs that the lineage cites.
 * If the model's own runs state no data, all data is of the second kind, so that it cannot pass for complete.
 */
export function listData({
  lineage,
  training,
}: Pick<ModelFacts, "lineage" | "training">): [own: Source[], earlier: Source[]] {
  const runs = listOwnRuns(lineage);
  const contents = listContents(lineage);
  const data = [...lineage.edges, ...lineage.named].filter(
    ({ relation, target }) => relation === "trained-on" && contents.has(artifactKey(target)),
  );
  const own = data.filter(({ target }) => runs.has(artifactKey(target)));
  const earlier = data.filter((source) => !own.includes(source) && lineage.cited.has(source.target));
  if (!own.length) return [[], earlier];
  return [listDistinct([...training.data, ...own]), earlier.filter((source) => !training.includes(source))];
}

/** Return the base models that the model declares, or else those that its runs declare. */
export function listBases(lineage: Lineage): Source[] {
  const runs = listOwnRuns(lineage);
  const sources = [...lineage.edges, ...lineage.named].filter(
    (source) => source.kind === "model" && source.relation !== "has-part" && passesOnContents(source),
  );
  const declared = sources.filter(({ target }) => artifactKey(target) === artifactKey(lineage.root));
  return declared.length ? declared : sources.filter(({ target }) => runs.has(artifactKey(target)));
}

/** Return the teachers that the model's own runs declare. */
function listTeachers(lineage: Lineage): Source[] {
  const runs = listOwnRuns(lineage);
  return [...lineage.edges, ...lineage.named].filter(
    ({ relation, target }) => relation === "has-teacher" && runs.has(artifactKey(target)),
  );
}

async function summarizeData(claims: Claims, known: ModelFacts): Promise<Content> {
  const { lineage, training, first } = known;
  const [own, earlier] = listData(known);
  const bases = [...listBases(lineage).slice(0, NAMED), ...listTeachers(lineage).slice(0, NAMED)];
  const nameOf = (source: Source) => nameSource(lineage, source);
  const names = own.map(nameOf);
  const others = earlier.map(nameOf).filter((name) => !names.includes(name));
  const detail = [
    ...bases.map((base) =>
      say("model.card.data.base", { origin: describeOrigin(base.relation, nameOf(base), !isEdge(base)) }),
    ),
    others.length > 0 && say("model.card.data.earlier", { names: join(others) }),
  ];
  const indices = [...own, ...bases].map(({ by }) => by.index);
  if (own.length) {
    const only = own.length === 1 ? (own[0] as Edge) : undefined;
    const [dataset, count] = [findDataset(only), findDataset(only)?.predicate.records];
    const records = count !== undefined && say("model.card.data.records", { count });
    const raw = training.listOtherRawSources(own).map(nameOf);
    const sources = raw.length > 0 && say("model.card.data.sources", { names: join(raw, NAMES_SHOWN) });
    const thing = only && dataset && toArtifactRef(only.source);
    const card = { value: join(names), detail: [records, sources, ...detail], indices };
    return { ...card, tone: "stated", ...(thing && { thing }) };
  }
  const summaries = await findAttestationsAbout(claims, lineage.root, "content-summary:v1", first.author);
  const summary = (await claims.effective(summaries.filter(({ author }) => author === first.author))).at(-1);
  const named = (summary?.predicate.sources ?? []).flatMap<string | Sentence>(({ datasets, category }) =>
    datasets.length ? datasets.map(resourceName) : say(`model.source.${category}`),
  );
  if (!summary || !named.length) return gap(detail, indices);
  const stated = [say("model.card.data.summary"), ...detail];
  return { value: join(named), detail: stated, indices: [...indices, summary.index], tone: "stated" };
}

/** Report the licences of all stages' data and of the datasets that it is derived from, never the model's own. */
async function summarizeRights(claims: Claims, known: ModelFacts): Promise<Content> {
  const [data, earlier] = listData(known);
  const own = known.training.addSources(data);
  const terms = await Promise.all(own.map((source) => describeRight(claims, known.lineage, source)));
  const undescribed = terms.find((_, place) => !findDataset(own[place]));
  const values = terms.map(({ value }) => value);
  const inherited = earlier
    .flatMap((source) => findDataset(source)?.predicate.license || [])
    .map((name) => truncate(name));
  const others = inherited.filter((licence) => !values.includes(licence));
  const licence = [...values, ...inherited].find((name) => typeof name === "string" && NON_COMMERCIAL.test(name));
  const detail = [
    ...(own.length > NAMED ? [describeCategories(own), undescribed?.sentence] : terms.map(({ sentence }) => sentence)),
    others.length > 0 && say("model.card.data.earlier", { names: join(others) }),
    !!licence && say("model.card.rights.non-commercial", { licence }),
  ];
  const indices = terms.flatMap((term) => term.indices);
  if (!values.some(Boolean)) return gap(detail, indices);
  return { value: join(values.map((value) => value || say("model.claims.unstated"))), detail, indices, tone: "stated" };
}

/** Return a dataset's licence, or else the kind of right that is stated for it; null if there is none. */
export async function describeRight(claims: Claims, lineage: Lineage, source: Source) {
  const [dataset, name] = [findDataset(source), nameSource(lineage, source)];
  if (!dataset) return { value: null, sentence: say("model.card.data.undescribed", { name }), indices: [] };
  const { author, index, predicate } = dataset;
  const licence = predicate.license === undefined ? null : truncate(predicate.license);
  const list = [...new Set(predicate.sourceCategory)].map((category) => say(`model.source.${category}`));
  const sentence = list.length
    ? say("model.right.source", { name, author, sources: { list } })
    : say(licence === null ? "model.right.unstated" : "model.right.licence", { name, author, licence: licence ?? "" });
  const isLicensed = predicate.sourceCategory.includes("licensed-private");
  if (licence !== null || isLicensed)
    return { value: licence ?? say("model.source.licensed-private"), sentence, indices: [index] };
  const granted = await listRights(claims, (source as Edge).source);
  const grant = granted.find((terms) => terms.author === author || terms.author === source.by.author);
  const value = grant || predicate.rights.length ? say("model.card.rights.terms") : null;
  return { value, sentence, indices: grant ? [index, grant.index] : [index] };
}

function stands({ retracted }: ModelFacts, result: Claim): boolean {
  return !retracted.has(result.index) && !isDisowned(result);
}

function summarizeResult(known: ModelFacts, warnings: readonly Warning[]): Content {
  const ranked = listResults(known);
  const [claim, ...others] = ranked.filter((result) => stands(known, result));
  const count = ranked.length - others.length - (claim ? 1 : 0);
  const gone = count > 0 && say("model.card.result.withdrawn", { count });
  if (!claim) return gap([gone]);
  const { value, threshold, passed } = claim.predicate;
  const flag = sentenceKey(describeContamination(claim));
  const isFlagged =
    isTrainedOn(known.lineage, claim) && warnings.some(({ sentence }) => sentenceKey(sentence) === flag);
  const isContaminated = isTrainedOn(known.lineage, claim); // a third party's result cannot flag the model (Q6)
  const isJudged = passed !== undefined && threshold !== undefined;
  const detail = [
    isContaminated && !isFlagged ? describeContamination(claim) : describeTestData(claim),
    isJudged && say(`model.card.result.${passed ? "met" : "missed"}`, { threshold }),
    isJudged && isPreregistered(claim, known.bars.get(claim.index)) && say("model.card.result.fixed"),
    others.length > 0 && say("model.card.result.others", { count: others.length }),
    gone,
  ];
  const card = { value: formatResult(claim), detail, indices: [claim.index] };
  if (isFlagged) return { ...card, tone: "flagged", flag: "contaminated" };
  const isShare = isJudged && [value, threshold].every((text) => Number(text) >= 0 && Number(text) <= 1);
  return {
    ...card,
    tone: findDependent(known).includes(claim) ? "stated" : isContaminated ? "plain" : "checked",
    ...(isShare && { gauge: { value: Number(value), threshold: Number(threshold) } }),
  };
}

function formatResult({ predicate: { metric, value } }: Claim<"evaluation:v1">): Sentence {
  return say("model.card.result.value", { metric: truncate(metric), value });
}

function describeTestData({ author, predicate }: Claim<"evaluation:v1">): Sentence {
  return say("model.card.result.on", { data: formatNamedSource(predicate.dataset), author });
}

/** Show the independent check of the model itself that matters most, and count the others. */
function summarizeChecks(known: ModelFacts, results: WeighedResults): Content {
  const { lineage, stated, replays, examinations } = known;
  const [dependent, runs] = [findDependent(known), listOwnRuns(lineage)];
  const ownRuns = lineage.parts.filter((part) => runs.has(artifactKey(part)));
  const isOfRoot = ({ kind, subjects }: Check) =>
    kind !== "replay:v1" || ownRuns.some(({ digest }) => subjects.some((subject) => hasDigest(subject, HEAD, digest)));
  const parts = new Set(lineage.parts.map(artifactKey));
  const [counted, discounted] = [listCounted(results), listDiscounted(results)];
  const concernsLineage = ({ suspect, grade, claim }: Examination) =>
    parts.has(artifactKey(suspect)) || (grade !== "nothing" && counted.includes(claim.index));
  const found = [
    ...distinct([...replays, ...listChecks(stated)], ({ index }) => index)
      .filter((claim) => stands(known, claim) && !(claim.kind === "evaluation:v1" && dependent.includes(claim)))
      .map((claim) => ({ claim, isOwn: isOfRoot(claim), ...rankCheck(claim, known, results.replays) })),
    ...examinations
      .filter((test) => concernsLineage(test) && !test.isTestedLater && test.withdrawnAt === undefined)
      .map((test) => ({
        claim: test.claim,
        isOwn: [test.suspect, test.reference].map(artifactKey).includes(artifactKey(lineage.root)),
        ...rankTest(test),
      })),
  ].map((check) =>
    discounted.includes(check.claim.index) ? { ...check, ...rankDiscounted(check.card.detail) } : check,
  );
  const independent = found.filter(({ claim }) => !dependent.includes(claim));
  const [best, ...others] = independent
    .filter(({ isOwn }) => isOwn)
    .sort((one, other) => one.rank - other.rank || one.claim.index - other.claim.index);
  if (best) {
    const more = others.length > 0 && say("model.card.checked.others", { count: others.length });
    return { ...best.card, detail: [...best.card.detail, more], indices: [best.claim.index] };
  }
  const detail = [
    found.some(({ isOwn }) => isOwn) && say("model.card.checked.own"),
    independent.length > 0 && say("model.card.checked.sources"),
  ];
  return { ...gap(detail), value: say("model.card.checked.nobody") };
}

function ranked(rank: number, value: Sentence, detail: Sentence[], tone: Card["tone"], flag?: Warning["kind"]) {
  return { rank, card: { value, detail, tone, ...(flag && { flag }) } };
}

/** Return a check's card, and its rank: what speaks against the model comes first, and what decides nothing last. */
function rankCheck(claim: Check, known: ModelFacts, replays: readonly WeighedReplay[]) {
  if (claim.kind === "evaluation:v1") {
    return isTrainedOn(known.lineage, claim)
      ? ranked(8, formatResult(claim), [describeContamination(claim)], "plain")
      : ranked(4, formatResult(claim), [describeTestData(claim)], "checked");
  }
  const told = [describeCheck(claim, known)];
  if (claim.kind === "audit-report:v1") return ranked(5, say("site.claims.kind.audit-report"), told, "plain");
  if (claim.kind === "finding:v1") return ranked(6, say("model.card.checked.ungraded"), told, "plain");
  const replay = replays.find((each) => each.claim.index === claim.index && each.weight === "counts");
  if (!replay || replay.outcome === "unable") return ranked(8, say("model.card.checked.undecided"), told, "plain");
  const { outcome, total } = replay;
  const value = say("model.card.checked.replay", { count: listHeads(replay).length, segments: total });
  const detail = [say(`model.card.checked.${outcome}`, { author: claim.author })];
  return outcome === "diverged" ? ranked(0, value, detail, "flagged", outcome) : ranked(3, value, detail, "checked");
}

/** Rank last a result that does not count, such as a rival's, and do not present it as a flag or a confirmation. */
function rankDiscounted(detail: Sentence[]) {
  return ranked(9, say("model.card.checked.undecided"), detail, "missing");
}

/** Like `rankCheck`. The card does not describe a link, because its notice does, with the caveats (Z7). */
function rankTest({ claim: { author, predicate }, grade, testName }: Examination) {
  const by = say("model.card.checked.test", { test: testName, author });
  if (grade !== "nothing")
    return ranked(grade === "evidence" ? 1 : 2, say("model.card.checked.found"), [by], "flagged", grade);
  return predicate.outcome === "not-linked"
    ? ranked(7, say("model.card.checked.not-linked"), [by, say("model.card.checked.clears-nobody")], "plain")
    : ranked(8, say("model.card.checked.undecided"), [by], "plain");
}
