/** Choose and word the one evaluation result that an answer shows (Q16). */

import { type Sentence, say } from "../../sentences.ts";
import { findAttestationsAbout } from "../artifact.ts";
import { type Claim, digestOf, hasDigest, isDisowned, prioritize, STATEMENT } from "../claim.ts";
import type { Claims } from "../claim-lookup.ts";
import { describeContamination, formatNamedSource, isTrainedOn } from "../contamination.ts";
import { isExaminer } from "../examiner-checks.ts";
import { sentenceKey } from "../formatting.ts";
import type { Lineage } from "../lineage.ts";
import type { Release } from "../logged-releases.ts";
import type { Warning } from "../types.ts";
import { type AnswerItem, makeItem } from "./rows.ts";
import { formatTitle } from "./work-names.ts";

/** The most results whose withdrawals are looked up. */
const CHECKED_MAX = 24;

type Result = Claim<"evaluation:v1">;

/** The result that is shown, its threshold, and the numbers of the other results. */
export interface Evaluation {
  result: Result;
  bar: Claim<"evaluation-bar:v1"> | null;
  others: number;
  withdrawn: number;
}

/** Return the first standing result that a release cites, else the author's first, else anybody's; null if none. */
export async function findEvaluation(
  claims: Claims,
  { root }: Lineage,
  author: string,
  releases: readonly Release[],
): Promise<Evaluation | null> {
  const all = await findAttestationsAbout(claims, root, "evaluation:v1", author);
  const cited = releases.flatMap(({ predicate }) => predicate.evaluations);
  const isReleased = ({ id }: Result) => cited.some((what) => hasDigest(what, STATEMENT, id));
  const isOwn = (result: Result) => result.author === author;

  const withdrawn = new Set(all.filter(isDisowned));
  const checked = claims.bound(all, CHECKED_MAX, (result) => isOwn(result) || isExaminer(result));
  await Promise.all(
    checked.map(async (result) => {
      if ((await claims.withdrawing(result)).length > 0) withdrawn.add(result);
    }),
  );

  const standing = all.filter((result) => !withdrawn.has(result));
  const [result, ...others] = prioritize(standing, isReleased, isOwn);
  if (!result) return null;
  const named = await claims.byId(digestOf(result.predicate.bar, STATEMENT), result.author);
  const bar = named?.kind === "evaluation-bar:v1" ? named : null;
  return { result, bar, others: others.length, withdrawn: withdrawn.size };
}

export function describeEvaluation(evaluation: Evaluation, lineage: Lineage, flags: readonly Warning[]): AnswerItem {
  const { result, bar, others, withdrawn } = evaluation;
  const { metric, value, threshold, passed } = result.predicate;
  // Any member can choose the metric's name, so it is quoted like a work's.
  const figure = say("model.card.result.value", { metric: formatTitle(metric), value });
  const sentences = [say("answer.evaluation", { result: figure }), describeTestData(result, lineage, flags)];

  if (passed !== undefined && threshold !== undefined) {
    sentences.push(say(passed ? "model.card.result.met" : "model.card.result.missed", { threshold }));
    const isPreregistered = bar !== null && bar.index < result.index && bar.predicate.threshold === threshold;
    if (isPreregistered) sentences.push(say("model.card.result.fixed"));
  }
  if (others > 0) sentences.push(say("model.card.result.others", { count: others }));
  if (withdrawn > 0) sentences.push(say("model.card.result.withdrawn", { count: withdrawn }));
  return makeItem(sentences, [result.index]);
}

/** A third party's result cannot flag the model (Q6), so only this row can say that it is on the training data. */
function describeTestData(result: Result, lineage: Lineage, flags: readonly Warning[]): Sentence {
  const contamination = describeContamination(result);
  const isReason = flags.some(({ sentence }) => sentenceKey(sentence) === sentenceKey(contamination));
  if (isTrainedOn(lineage, result) && !isReason) return contamination;
  return say("model.card.result.on", { data: formatNamedSource(result.predicate.dataset), author: result.author });
}
