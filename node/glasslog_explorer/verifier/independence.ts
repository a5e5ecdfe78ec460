/** Label an epoch by how independent its validators are (specs/protocol/log.md, L17). */

import { Refusal } from "./refusal.ts";
import type { Independence, Member } from "./types.ts";
import { quorumOf, type Validators } from "./validators.ts";

export function labelValidators(members: readonly Member[]): Independence {
  const validators = members.map(({ name, jurisdiction }) => ({ name, jurisdiction }));
  if (validators.length === 1) return { kind: "single-operator", validators };
  const faults = validators.length - quorumOf(validators.length);
  return { kind: findLargest(validators).count > faults ? "concentrated" : "consortium", validators };
}

/** Refuse a transition that leaves one validator of several, or that ends a consortium. */
export function checkNoLoss(before: Independence, after: Independence): void {
  if (after.kind === "single-operator" && before.kind !== "single-operator") {
    throw new Refusal("epoch", `a reconfiguration leaves 1 of ${before.validators.length} validators`);
  }
  if (before.kind === "consortium" && after.kind !== "consortium") {
    throw new Refusal("epoch", "a reconfiguration lets one jurisdiction halt or fork a consortium's log");
  }
}

/** Return the label of a trust policy's validators. */
export function labelSigners({ signers }: Validators): Independence {
  return labelValidators(signers.map(({ member }) => member));
}

/** Return the jurisdiction with the most validators, and their number. Of several, it is the last by name. */
export function findLargest(validators: Independence["validators"]): { jurisdiction: string; count: number } {
  const places = validators.map(({ jurisdiction }) => jurisdiction).sort();
  return places
    .map((jurisdiction) => ({ jurisdiction, count: places.filter((other) => other === jurisdiction).length }))
    .reduce((largest, next) => (next.count >= largest.count ? next : largest), { jurisdiction: "", count: 0 });
}
