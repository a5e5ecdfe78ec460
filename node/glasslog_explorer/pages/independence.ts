/** Say who controls a log that is not, or was not always, a consortium's (specs/protocol/log.md, L17). */

import { type Sentence, say } from "../sentences.ts";
import { findLargest, labelSigners } from "../verifier/independence.ts";
import { attempt, Refusal } from "../verifier/refusal.ts";
import type { EntryDate, EpochLabel, Independence } from "../verifier/types.ts";
import { readTrustPolicy } from "../verifier/witnesses.ts";
import { aside, notice, paragraph } from "./components.ts";
import { type Child, element, joined, textNode } from "./dom.ts";
import { NETWORK } from "./network.ts";

/** The domain names that RFC 2606 reserves for examples. */
const EXAMPLE_NAME = /(^|\.)example(\.(com|net|org))?$/;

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

/** Return the label of the page's own trust policy. Text that precedes verification depends on it. */
export function labelOwnPolicy(): Independence | null {
  const policy = attempt(() => readTrustPolicy(NETWORK.policy));
  return policy instanceof Refusal ? null : labelSigners(policy.validators);
}

/** Return whether the page may say that several institutes keep its log. */
export function isBuiltForConsortium(): boolean {
  const label = labelOwnPolicy();
  return label?.kind === "consortium" && !isDemo(label);
}

/** Return whether every validator has a name that no organisation can own. */
export function isDemo({ validators }: Independence): boolean {
  return validators.length > 0 && validators.every(({ name }) => EXAMPLE_NAME.test(name));
}

/** Say that a log is a demo; null for any other log. */
export function describeDemo(label: Independence | null): Child {
  if (!label || !isDemo(label)) return null;
  const name = label.validators[0]?.name ?? "";
  return paragraph(element("strong", {}, say("site.demo.title")), textNode("·"), say("site.demo.about", { name }));
}

/** Return an entry's day, and say so if only one clock vouches for it (O5). */
export function qualifyDay({ time, isBounded, isOperators }: EntryDate): Sentence {
  if (isBounded) return say("site.claims.text", { text: { time } });
  return say(isOperators ? "site.date.operator" : "site.date.claimed", { day: { time } });
}
