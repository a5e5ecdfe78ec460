/** Compare a local model with the fingerprints inside pins. A match is a lead without a direction (pins.md, PN1). */

import { distinct } from "../claims/claim.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { MatchEvaluator } from "./exclusions.ts";
import type { LoggedFingerprint } from "./logged-fingerprints.ts";
import type { MatrixMatcher } from "./matrix-matching.ts";
import type { Pause } from "./permuted-rows.ts";
import { NEEDED } from "./significance.ts";
import type { Link } from "./types.ts";

/** Keep one fingerprint of each pinned model. Pinners who computed different ones for a content root keep theirs. */
export function withoutRepeats(pinned: readonly LoggedFingerprint[]): LoggedFingerprint[] {
  return distinct(pinned, ({ root, matrices }) => {
    const bits = matrices.flatMap(({ signs }) => signs.map((side) => side.bits.join("")));
    return `${toHex(root)} ${bits}`;
  });
}

/** Return a lead for each pinned model that matches, those with the most matching matrices first. */
export async function listPinnedLeads(pinned: readonly LoggedFingerprint[], matching: MatrixMatcher, pause: Pause) {
  // The evaluator gets no other fingerprint, because the order of pins must neither exclude a matrix nor name an origin.
  const evaluator = new MatchEvaluator([], matching, pause);
  const results = [];
  for (const fingerprint of pinned) {
    if (evaluator.listHits(fingerprint).length >= NEEDED) results.push(await evaluator.judge(fingerprint));
  }
  return results
    .filter(({ hits }) => hits >= NEEDED)
    .sort((one, other) => other.hits - one.hits || one.fingerprint.name.localeCompare(other.fingerprint.name, "en"))
    .map(
      ({ fingerprint: { name, author, root, index }, hits, left }): Link => ({
        sentence: say("site.pin.fingerprint", { name, author, hits, left }),
        more: [],
        digest: root,
        indices: [index],
      }),
    );
}
