/** Word why a model is flagged (AN4), as in `reason_rows.py`. */

import { say } from "../../sentences.ts";
import { prioritize, TENSORS } from "../claim.ts";
import type { Claims } from "../claim-lookup.ts";
import type { LoggedWork } from "../declared-bases.ts";
import { truncate } from "../formatting.ts";
import { pairRelease } from "../logged-releases.ts";
import type { CompetingClaims, Warning } from "../types.ts";
import { listWithdrawals } from "../withdrawals.ts";
import type { ResultRows } from "./result-rows.ts";
import { type AnswerItem, type Candidate, countOthers, makeItem, QUOTED_MAX, type Room } from "./rows.ts";
import { formatTitle } from "./work-names.ts";

/** The most reasons of one kind. */
const REASONS_MAX = 2;

export type Flag = Pick<Warning, "sentence" | "indices" | "meaning"> & { kind: Warning["kind"] | "contested" };

/** Return the flag `contested`, if the claim has it. The row on other claims names the authors. */
export function flagContest({ isContested, claims }: CompetingClaims): Flag[] {
  if (!isContested) return [];
  const indices = claims.flatMap(({ thing }) => thing.index ?? []);
  return [{ kind: "contested", sentence: say("answer.why.contested"), indices }];
}

/** What only the answer about a model knows beside its flags. */
interface Context {
  results?: ResultRows;
  /** The log indices of other authors' claims on the weights, and of their withdrawals. */
  ofSameWeights?: ReadonlySet<number>;
}

/** Return the reasons for the flags. Every kind of flag has its own places, so no kind can displace another. */
export async function listReasons(
  claims: Claims,
  flags: readonly Flag[],
  room: Room,
  { results, ofSameWeights = new Set() }: Context = {},
): Promise<AnswerItem[]> {
  // These flags decide the state.
  const kinds = prioritize(
    [...new Set(flags.map(({ kind }) => kind))],
    (kind) => kind === "withdrawn" || kind === "pin-withdrawn",
  );

  const reasons: AnswerItem[] = [];
  let left = 0;
  for (const kind of kinds) {
    let candidates: Candidate[] = [];
    if (results && (kind === "evidence" || kind === "lead")) candidates = results.listLinks(kind);
    if (results && kind === "diverged") candidates = results.listDivergences();
    if (candidates.length === 0) {
      const ofKind = flags.filter((flag) => flag.kind === kind);
      candidates = await Promise.all(ofKind.map((flag) => describeFlag(claims, flag, ofSameWeights)));
    }
    const { items, others } = room.select(candidates, REASONS_MAX);
    reasons.push(...items);
    left += others;
  }
  return [...reasons, ...countOthers(left)];
}

/** Return the author's latest release of withdrawn weights that no withdrawal reaches; nothing if there is none. */
export async function describeRemainingRelease(
  claims: Claims,
  model: LoggedWork,
  flags: readonly Flag[],
): Promise<AnswerItem[]> {
  const kinds = new Set(flags.map(({ kind }) => kind));
  if (!kinds.has("withdrawn") || kinds.has("unreadable-withdrawal")) return [];
  const view = claims.apart();
  const logged = await view.of("release:v1", TENSORS, model.digest, model.author);
  const own = await view.effective(logged.filter(({ author }) => author === model.author));
  for (const release of own.toReversed()) {
    const released = await pairRelease(view, release);
    if (!released || (await listWithdrawals(view, release)).length > 0) continue;
    // A limit may have hidden its withdrawal.
    if (view.mayHideFlags) return [];
    const name = formatTitle(released.model.predicate.name, release.predicate.version);
    return [makeItem([say("answer.why.other-release", { name })], [release.index])];
  }
  return [];
}

async function describeFlag(
  claims: Claims,
  { kind, sentence, meaning, indices }: Flag,
  ofSameWeights: ReadonlySet<number>,
): Promise<Candidate> {
  const [index] = indices;
  const cause = index === undefined ? null : await claims.at(index);
  if (cause?.kind !== "withdrawal:v1") return { author: "", item: makeItem([sentence], indices) };

  const { description } = cause.predicate;
  const sentences = [sentence];
  if (kind === "source-withdrawn" && !ofSameWeights.has(cause.index)) sentences.unshift(say("answer.why.source"));
  if (meaning) sentences.push(meaning);
  if (description) sentences.push(say("answer.why.explanation", { text: truncate(description, QUOTED_MAX) }));
  return { author: cause.author, item: makeItem(sentences, indices) };
}
