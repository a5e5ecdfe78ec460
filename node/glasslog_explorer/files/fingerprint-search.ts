/** Load the log's weight fingerprints, with which a local model is compared (fingerprint.md, F12). */

import { distinct } from "../claims/claim.ts";
import { isAllSearched } from "../search/index.ts";
import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { ENVELOPE_TYPE } from "../verifier/publishers.ts";
import {
  FINGERPRINT,
  type LoggedFingerprint,
  PIN,
  readLoggedFingerprint,
  readPinnedFingerprint,
} from "./logged-fingerprints.ts";
import type { Progress } from "./types.ts";

const LOADED_MAX = 500;
const QUERY = { by: "type", type: FINGERPRINT } as const;
const PINS = { by: "type", type: PIN } as const;
const PAGE = 20;
/** A fingerprint comes in an entry bundle, with tiles that prove it. The last bundles of a log are loaded already. */
const [FINGERPRINT_BYTES, BUNDLE_BYTES, BUNDLE_LEAVES] = [15_000, 100_000, 256];

export interface LoadedFingerprints {
  /** Those of fingerprint attestations, and those inside pins. */
  all: LoggedFingerprint[];
  pinned: LoggedFingerprint[];
  /** The log has no further ones. */
  isWhole: boolean;
  /** What was left out. */
  notes: Sentence[];
}

/** Describe what `loadFingerprints` would download. Throws the finder's `Refusal`. */
export async function describeComparison(finder: Finder, limit = LOADED_MAX): Promise<Sentence> {
  const [attested, pins, { read }] = await Promise.all([finder.count(QUERY), finder.count(PINS), finder.coverage()]);
  const statements = attested.statements + pins.statements;
  if (!statements && (await hasEnvelopes(finder))) return say("site.publisher.fingerprints");
  if (!statements) return say("site.file.fingerprint.absent");
  const count = Math.min(statements, limit);
  const bytes = count * FINGERPRINT_BYTES + Math.min(count, read / BUNDLE_LEAVES) * BUNDLE_BYTES;
  const megabytes = Math.max(0.1, Number((bytes / 1e6).toPrecision(1)));
  const loads = say("site.file.fingerprint.loads", { count, megabytes });
  return count < statements ? say("site.file.fingerprint.loads-oldest", { count, all: statements, megabytes }) : loads;
}

/** Load the fingerprint attestations, and then as many pins as the limit leaves room for. Throws the finder's `Refusal`. */
export async function loadFingerprints(
  finder: Finder,
  progress: Progress,
  limit = LOADED_MAX,
): Promise<LoadedFingerprints> {
  const { all, incomparable, hasMore } = await loadOldest(finder, QUERY, limit, progress);
  const pins = await loadOldest(finder, PINS, limit - all.length - incomparable, progress);
  const { sealed } = await finder.coverage();
  const isWhole = !hasMore && !pins.hasMore && (await isAllSearched(finder));
  const notes = [
    !isWhole && say("site.file.fingerprint.partial"),
    incomparable > 0 && say("fingerprint.strange", { count: incomparable }),
    (await hasEnvelopes(finder)) && say("site.publisher.fingerprints"),
    sealed > 0 && say("fingerprint.sealed", { count: sealed }),
  ];
  return { all, pinned: withoutRepeats(pins.all), isWhole, notes: notes.filter((note) => note !== false) };
}

/** Keep one fingerprint of each pinned model. Pinners who computed different ones for a content root keep theirs. */
function withoutRepeats(pinned: readonly LoggedFingerprint[]): LoggedFingerprint[] {
  return distinct(pinned, ({ root, matrices }) => {
    const bits = matrices.flatMap(({ signs }) => signs.map((side) => side.bits.join("")));
    return `${toHex(root)} ${bits}`;
  });
}

async function hasEnvelopes(finder: Finder): Promise<boolean> {
  return (await finder.count({ by: "type", type: ENVELOPE_TYPE })).statements > 0;
}

/** Return the oldest fingerprints, since only older ones cause exclusions, and count the incomparable ones. */
async function loadOldest(finder: Finder, query: typeof QUERY | typeof PINS, limit: number, progress: Progress) {
  const { statements } = await finder.count(query);
  const expected = Math.min(statements, limit);
  const found: (LoggedFingerprint | null)[] = [];
  let [hasMore, after]: [boolean, number | undefined] = [statements > 0, undefined];
  while (hasMore && found.length < limit) {
    const page = await finder.find(query, { most: Math.min(PAGE, limit - found.length), after });
    hasMore = page.hasMore;
    after = page.entries.at(-1)?.index;
    if (after === undefined) break;
    found.push(...page.entries.map(query === PINS ? readPinnedFingerprint : readLoggedFingerprint));
    progress(found.length, expected);
  }
  const all = found.filter((fingerprint) => fingerprint !== null);
  return { all, incomparable: found.length - all.length, hasMore };
}
