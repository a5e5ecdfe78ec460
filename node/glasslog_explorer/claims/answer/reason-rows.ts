/** Word why a model is flagged (AN4), as in `reason_rows.py`. */

import { say } from "../../sentences.ts";
import { prioritize } from "../claim.ts";
import type { Claims } from "../claim-lookup.ts";
import { truncate } from "../formatting.ts";
import type { CompetingClaims, Warning } from "../types.ts";
import type { ResultRows } from "./result-rows.ts";
import { type AnswerItem, type Candidate, countOthers, makeItem, QUOTED_MAX, select } from "./rows.ts";

/** The most reasons of one kind. */
const REASONS_MAX = 2;

export type Flag = Pick<Warning, "sentence" | "indices" | "meaning"> & { kind: Warning["kind"] | "contested" };

/** Return the flag `contested`, if the claim has it. The row on other claims names the authors. */
export function flagContest({ isContested, claims }: CompetingClaims): Flag[] {
  if (!isContested) return [];
  const indices = claims.flatMap(({ thing }) => thing.index ?? []);
  return [{ kind: "contested", sentence: say("answer.why.contested"), indices }];
}

/** Return the reasons for the flags. Every kind of flag has its own places, so no kind can displace another. */
export async function listReasons(claims: Claims, flags: readonly Flag[], results: ResultRows): Promise<AnswerItem[]> {
  // The flag `withdrawn` decides the state.
  const kinds = prioritize([...new Set(flags.map(({ kind }) => kind))], (kind) => kind === "withdrawn");

  const reasons: AnswerItem[] = [];
  let left = 0;
  for (const kind of kinds) {
    let candidates: Candidate[] = [];
    if (kind === "evidence" || kind === "lead") candidates = results.listLinks(kind);
    if (kind === "diverged") candidates = results.listDivergences();
    if (candidates.length === 0) {
      const ofKind = flags.filter((flag) => flag.kind === kind);
      candidates = await Promise.all(ofKind.map((flag) => describeFlag(claims, flag)));
    }
    const { items, others } = select(candidates, REASONS_MAX);
    reasons.push(...items);
    left += others;
  }
  return [...reasons, ...countOthers(left)];
}

async function describeFlag(claims: Claims, { kind, sentence, meaning, indices }: Flag): Promise<Candidate> {
  const [index] = indices;
  const cause = index === undefined ? null : await claims.at(index);
  if (cause?.kind !== "withdrawal:v1") return { author: "", item: makeItem([sentence], indices) };

  const { description } = cause.predicate;
  const sentences = [sentence];
  if (kind === "source-withdrawn") sentences.unshift(say("answer.why.source"));
  if (meaning) sentences.push(meaning);
  if (description) sentences.push(say("answer.why.explanation", { text: truncate(description, QUOTED_MAX) }));
  return { author: cause.author, item: makeItem(sentences, indices) };
}
