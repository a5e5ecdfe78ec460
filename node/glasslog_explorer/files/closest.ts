/** Group the logged models that match into families, and find the closest of each (fingerprint.md, F13). */

import { toHex } from "../verifier/bytes.ts";
import type { LoggedFingerprint } from "./logged-fingerprints.ts";
import { NEEDED, type SignCounts } from "./significance.ts";

const TIE_POINTS = 2;
/** Pairs are compared on different tensors, so their order can be circular. */
const PASSES = 3;

/** A logged model that matches the local one, or has its content root. Tensors are keys, whatever their type. */
export interface Relative {
  fingerprint: LoggedFingerprint;
  isIdentical: boolean;
  /** The local tensor of each matching matrix. */
  tensors: unknown[];
  /** The local tensors that it matches in place. */
  placed: Map<unknown, SignCounts>;
}

/** `closest` has `best` and the models that are tied with it. All lists but `behind` are in log order. */
export interface Family {
  members: Relative[];
  identical: Relative[];
  best: Relative | null;
  closest: Relative[];
  behind: Relative[];
  unranked: Relative[];
}

/** Return a model's counts in the tensors that both models match in place. */
export function share(model: Relative, other: Relative): SignCounts & { tensors: number } {
  const sum = { equal: 0, bits: 0, tensors: 0 };
  for (const [tensor, { equal, bits }] of model.placed) {
    if (!other.placed.has(tensor)) continue;
    sum.equal += equal;
    sum.bits += bits;
    sum.tensors++;
  }
  return sum;
}

/** Return the share to one decimal. It is 100 only if all bits are equal. */
export function percent({ equal, bits }: SignCounts): number {
  return Math.min(Math.floor((2000 * equal + bits) / (2 * bits)), equal === bits ? 1000 : 999) / 10;
}

/** Return by how many percentage points a model is closer than another; null if they cannot be ranked. */
function lead(model: Relative, other: Relative): number | null {
  const [own, theirs] = [share(model, other), share(other, model)];
  return own.tensors < NEEDED
    ? null
    : (100 * (own.equal * theirs.bits - theirs.equal * own.bits)) / (own.bits * theirs.bits);
}

/** Join the models that match one tensor or have one content root, directly or through others, and rank them. */
export function findFamilies(relatives: readonly Relative[]): Family[] {
  const joined = new Map<unknown, unknown>();
  const find = (key: unknown): unknown => (joined.has(key) ? find(joined.get(key)) : key);
  const findRoot = ({ fingerprint }: Relative) => find(toHex(fingerprint.root));
  for (const model of relatives) {
    for (const tensor of model.tensors) if (find(tensor) !== findRoot(model)) joined.set(find(tensor), findRoot(model));
  }
  const groups = new Map<unknown, Relative[]>();
  for (const model of relatives) groups.set(findRoot(model), [...(groups.get(findRoot(model)) ?? []), model]);
  return [...groups.values()].map(rank);
}

export function rank(members: Relative[]): Family {
  const others = members.filter(({ isIdentical }) => !isIdentical);
  const best = findBest(others.filter(({ placed }) => placed.size >= NEEDED));
  const leads = new Map(others.map((model) => [model, best && lead(best, model)]));
  const gap = (model: Relative) => leads.get(model) ?? Number.NaN;
  return {
    members,
    identical: members.filter(({ isIdentical }) => isIdentical),
    best,
    closest: others.filter((model) => gap(model) < TIE_POINTS),
    behind: others.filter((model) => gap(model) >= TIE_POINTS).sort((model, other) => gap(model) - gap(other)),
    unranked: others.filter((model) => leads.get(model) === null),
  };
}

/** Return a model that no other leads by the margin of a tie. Log order only decides between equal shares. */
function findBest(candidates: Relative[]): Relative | null {
  const own = (model: Relative) => share(model, model).equal / share(model, model).bits;
  const ordered = candidates.sort((model, other) => other.placed.size - model.placed.size || own(other) - own(model));
  let [best] = ordered;
  for (let pass = 0; best && pass < PASSES; pass++) {
    const found: Relative = ordered.reduce((top, model) => ((lead(model, top) ?? 0) > 0 ? model : top), best);
    if (ordered.every((model) => (lead(model, found) ?? 0) < TIE_POINTS)) return found;
    best = found;
  }
  return null;
}
