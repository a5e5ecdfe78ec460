/** Say who controls a log that is not, or was not always, a consortium's (specs/protocol/log.md, L17). */

import { type Sentence, say } from "../sentences.ts";
import { findLargest, labelSigners } from "../verifier/independence.ts";
import { attempt, Refusal } from "../verifier/refusal.ts";
import type { EntryDate, EpochLabel, Independence } from "../verifier/types.ts";
import { readTrustPolicy } from "../verifier/witnesses.ts";
import { aside, notice, paragraph } from "./components.ts";
import { type Child, joined } from "./dom.ts";
import { NETWORK } from "./network.ts";

/** Return the sentence that a reader needs in order not to assume a consortium; null for a consortium. */
export function describeControl({ kind, validators }: Independence): Sentence | null {
  if (kind === "single-operator") return say("independence.single-operator", { operator: validators[0]?.name ?? "" });
  if (kind !== "concentrated") return null;
  const { jurisdiction, count } = findLargest(validators);
  const values = { jurisdiction: { place: jurisdiction }, count, validators: validators.length };
  return say(count === validators.length ? "independence.one-jurisdiction" : "independence.concentrated", values);
}

/** Render the label that every page shows: a box while the log is controlled, and a line for earlier epochs. */
export function showControl(epochs: readonly EpochLabel[]): Child {
  const sentences = mergeEqual(epochs).map(({ first, last, caution }) => {
    if (last !== null) return say("independence.range", { first: String(first), last: String(last), caution });
    return first ? say("independence.since", { first: String(first), caution }) : caution;
  });
  if (epochs.at(-1)?.last === null) return notice("missing", say("independence.title"), paragraph(joined(sentences)));
  return sentences.length > 0 && aside(joined(sentences));
}

/** Join consecutive epochs with the same caution, such as those of an operator who only rotated its keys. */
function mergeEqual(epochs: readonly EpochLabel[]) {
  const ranges: { first: number; last: number | null; caution: Sentence }[] = [];
  for (const { first, last, independence } of epochs) {
    const [caution, before] = [describeControl(independence), ranges.at(-1)];
    if (before?.last === first - 1 && JSON.stringify(before.caution) === JSON.stringify(caution)) before.last = last;
    else if (caution) ranges.push({ first, last, caution });
  }
  return ranges;
}

/** Return whether the page's own trust policy is a consortium's. Text that precedes verification depends on this. */
export function isBuiltForConsortium(): boolean {
  const policy = attempt(() => readTrustPolicy(NETWORK.policy));
  if (policy instanceof Refusal) return false;
  return labelSigners(policy.validators).kind === "consortium";
}

/** Return an entry's day, and say so if only one clock vouches for it (O5). */
export function qualifyDay({ time, isBounded, isOperators }: EntryDate): Sentence {
  if (isBounded) return say("site.claims.text", { text: { time } });
  return say(isOperators ? "site.date.operator" : "site.date.claimed", { day: { time } });
}
