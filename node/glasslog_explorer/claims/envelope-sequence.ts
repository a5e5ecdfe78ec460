/**
 * Check a publisher's sequence numbers (specs/protocol/publishers.md, PB6). Other pages credit an envelope without
 * that, because it costs a look-up for each earlier one. A verdict needs it: a sponsor may have left out a withdrawal.
 */

import type { Claim } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";

const ENVELOPES_MAX = 256;

/** Return whether an attestation is known to follow its author's earlier ones without a gap. A member's always does. */
export async function isInSequence(claims: Claims, { author, index, entry }: Claim): Promise<boolean> {
  if (!entry.relayed) return true;
  const { entries } = await claims.apart().find({ by: "author", author }, { most: ENVELOPES_MAX });
  if (!entries.some((each) => each.index === index)) return false;

  const next = new Map<string, number>();
  for (const { relayed } of entries) {
    if (!relayed) continue;
    const { key, seq } = relayed.credit;
    const expected = next.get(key) ?? 0;
    if (Number(seq) !== expected) return false;
    next.set(key, expected + 1);
  }
  return true;
}
