/** Compare a local model with the log's weight fingerprints. The result is at most a lead (fingerprint.md, F12). */

import { isAllSearched } from "../search/index.ts";
import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import { ENVELOPE_TYPE } from "../verifier/publishers.ts";
import { findFamilies, type Relative } from "./closest.ts";
import { MatchEvaluator } from "./exclusions.ts";
import {
  FINGERPRINT,
  type LoggedFingerprint,
  PIN,
  readLoggedFingerprint,
  readPinnedFingerprint,
} from "./logged-fingerprints.ts";
import { type Counter, describeFamilies, describeMatch, type Judged } from "./match-report.ts";
import { MatrixMatcher } from "./matrix-matching.ts";
import type { Pause } from "./permuted-rows.ts";
import { listPinnedLeads, withoutRepeats } from "./pinned-fingerprints.ts";
import { NEEDED } from "./significance.ts";
import type { Comparison, Fingerprint, Progress } from "./types.ts";

/** Limits: fingerprints loaded, matching fingerprints evaluated, and steps spent on permuted rows. */
export const LIMITS = { loaded: 500, judged: 12, steps: 3e10 };

const QUERY = { by: "type", type: FINGERPRINT } as const;
const PINS = { by: "type", type: PIN } as const;
const PAGE = 20;
/** A fingerprint comes in an entry bundle, with tiles that prove it. The last bundles of a log are loaded already. */
const [FINGERPRINT_BYTES, BUNDLE_BYTES, BUNDLE_LEAVES] = [15_000, 100_000, 256];
const WORKING_MS = 40;

/** Describe what `compareFingerprints` would download. Throws the finder's `Refusal`. */
export async function describeComparison(finder: Finder, limits = LIMITS): Promise<Sentence> {
  const [attested, pins, { read }] = await Promise.all([finder.count(QUERY), finder.count(PINS), finder.coverage()]);
  const statements = attested.statements + pins.statements;
  if (!statements && (await hasEnvelopes(finder))) return say("site.publisher.fingerprints");
  if (!statements) return say("site.file.fingerprint.absent");
  const count = Math.min(statements, limits.loaded);
  const bytes = count * FINGERPRINT_BYTES + Math.min(count, read / BUNDLE_LEAVES) * BUNDLE_BYTES;
  const megabytes = Math.max(0.1, Number((bytes / 1e6).toPrecision(1)));
  const loads = say("site.file.fingerprint.loads", { count, megabytes });
  return count < statements ? say("site.file.fingerprint.loads-oldest", { count, all: statements, megabytes }) : loads;
}

/** Compare with the log's fingerprints on the main thread, yielding often. Throws the finder's `Refusal`. */
export async function compareFingerprints(
  { matrices, unread, notes, root }: Fingerprint & { root: Uint8Array | null },
  finder: Finder,
  progress: Progress,
  limits = LIMITS,
): Promise<Comparison> {
  if (!matrices.length) return compareNothing(false, notes);
  const { all, pinned, incomparable, hasMore } = await loadAll(finder, limits.loaded, progress);
  const { sealed } = await finder.coverage();
  const isWhole = !hasMore && (await isAllSearched(finder));

  const logged = [...all, ...pinned].flatMap((fingerprint) => fingerprint.matrices);
  const matching = new MatrixMatcher(matrices, logged);
  const steps = matching.countSteps();
  const isThorough = steps.moved <= limits.steps;
  const pause = makePause(stageProgress(progress, 30, 90), steps.inPlace + (isThorough ? steps.moved : 0));
  await matching.compareInPlace(pause);
  const name = isThorough ? await matching.compareMoved(pause) : null;
  if (name !== null) return compareNothing(hasMore, [say("site.file.fault.unreadable", { name })]);

  const judge = new MatchEvaluator(all, matching, pause);
  const trained = all.filter(({ isInitial }) => !isInitial);
  const strength = (fingerprint: LoggedFingerprint) => Math.min(judge.listHits(fingerprint).length, NEEDED);
  const matched = trained.filter(strength).sort((fingerprint, other) => strength(other) - strength(fingerprint));
  const evaluated: Judged[] = [];
  for (const fingerprint of matched.slice(0, limits.judged)) {
    const result = await judge.judge(fingerprint);
    evaluated.push({
      ...result,
      isSure: isWhole && !unread && (isThorough || !result.hasRivals),
      hasUnread: unread > 0,
    });
    stageProgress(progress, 90, 100)(evaluated.length, Math.min(matched.length, limits.judged));
  }
  evaluated.sort((result, other) => Number(other.hits >= NEEDED) - Number(result.hits >= NEEDED));
  const families = findFamilies(await listRelatives(trained, root, judge));
  const leads = await listPinnedLeads(pinned, matching, pause);
  progress(100, 100);

  const compared = [...trained, ...pinned];
  const alike = compared.filter((fingerprint) => judge.listCompared(fingerprint).length).length;
  const unevaluated = matched.length - evaluated.length;
  const isCounted = isThorough && !unread;
  const sentences = [
    !matched.length && !leads.length && !unread && say("site.file.fingerprint.none", { count: compared.length, alike }),
    unevaluated > 0 && say("site.file.fingerprint.unjudged", { count: unevaluated }),
    isCounted && trained.length > 0 && say("fingerprint.summary", matching.summarise()),
    ...notes,
    !isThorough && say("site.file.fingerprint.in-place"),
    !isWhole && say("site.file.fingerprint.partial"),
    incomparable > 0 && say("fingerprint.strange", { count: incomparable }),
    (await hasEnvelopes(finder)) && say("site.publisher.fingerprints"),
    sealed > 0 && say("fingerprint.sealed", { count: sealed }),
    families.some(({ best }) => best) && say("fingerprint.closest.limits"),
    say("fingerprint.limits", { limits: say("fingerprint.does-not-show") }),
    say("site.file.fingerprint.trace"),
  ];
  return {
    families: describeFamilies(families, evaluated, isCounted ? countMatrices(judge) : () => null),
    links: evaluated.map(describeMatch),
    pinned: leads,
    compared: compared.length,
    hasMore,
    notes: sentences.filter((sentence) => sentence !== false),
  };
}

function compareNothing(hasMore: boolean, notes: Sentence[]): Comparison {
  return { families: [], links: [], pinned: [], compared: 0, hasMore, notes };
}

/** Return every loaded model that matches or has this content root, also beyond the limit of those evaluated. */
async function listRelatives(trained: readonly LoggedFingerprint[], root: Uint8Array | null, judge: MatchEvaluator) {
  const relatives: Relative[] = [];
  for (const logged of trained) relatives.push(await judge.relate(logged, root !== null && equal(logged.root, root)));
  return relatives.filter(({ tensors, isIdentical }) => tensors.length || isIdentical);
}

function countMatrices(judge: MatchEvaluator): Counter {
  return (fingerprint) => {
    const [matching, compared] = [judge.listHits(fingerprint).length, judge.listCompared(fingerprint).length];
    return { matching, different: compared - matching, incomparable: fingerprint.matrices.length - compared };
  };
}

async function hasEnvelopes(finder: Finder): Promise<boolean> {
  return (await finder.count({ by: "type", type: ENVELOPE_TYPE })).statements > 0;
}

/** Load the fingerprint attestations, and then as many pins as the limit leaves room for. */
async function loadAll(finder: Finder, limit: number, progress: Progress) {
  const attested = await loadFingerprints(finder, QUERY, limit, stageProgress(progress, 0, 20));
  const room = limit - attested.all.length - attested.incomparable;
  const pins = await loadFingerprints(finder, PINS, room, stageProgress(progress, 20, 30));
  return { ...attested, pinned: withoutRepeats(pins.all), hasMore: attested.hasMore || pins.hasMore };
}

/** Return the oldest fingerprints, since only older ones cause exclusions, and count the incomparable ones. */
async function loadFingerprints(finder: Finder, query: typeof QUERY | typeof PINS, limit: number, progress: Progress) {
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

/** Return a callback that reports a stage's progress as a percentage of the whole. */
function stageProgress(progress: Progress, first: number, last: number): Progress {
  return (done, all) => progress(first + Math.floor((last - first) * Math.min(1, done / (all || 1))), 100);
}

function makePause(progress: Progress, all: number): Pause {
  let [done, since] = [0, Date.now()];
  return (steps) => {
    done += steps;
    if (Date.now() - since < WORKING_MS) return undefined;
    if (steps) progress(done, all);
    return new Promise((resolve) => {
      const { port1, port2 } = new MessageChannel(); // a timer would be slowed down while the page is hidden
      port1.onmessage = () => {
        port1.close();
        since = Date.now();
        resolve();
      };
      port2.postMessage(null);
    });
  };
}
