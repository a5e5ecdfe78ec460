/** Compare a local model with the log's weight fingerprints. The result is at most a lead (fingerprint.md, F12). */

import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { ENVELOPE_TYPE } from "../verifier/publishers.ts";
import { type Exclusion, MatchEvaluator, type MatchResult, NEEDED } from "./exclusions.ts";
import { FINGERPRINT, type LoggedFingerprint, readLoggedFingerprint } from "./logged-fingerprints.ts";
import { MatrixMatcher } from "./matrix-matching.ts";
import type { Pause } from "./permuted-rows.ts";
import type { Comparison, Fingerprint, Link, Progress } from "./types.ts";

/** Limits: fingerprints loaded, matching fingerprints evaluated, and steps spent on permuted rows. */
export const LIMITS = { loaded: 500, judged: 12, steps: 3e10 };

const QUERY = { by: "type", type: FINGERPRINT } as const;
const PAGE = 20;
/** A fingerprint comes in an entry bundle, with tiles that prove it. The last bundles of a log are loaded already. */
const [FINGERPRINT_BYTES, BUNDLE_BYTES, BUNDLE_LEAVES] = [15_000, 100_000, 256];
const WORKING_MS = 40;

/** Describe what `compareFingerprints` would download. Throws the finder's `Refusal`. */
export async function describeComparison(finder: Finder, limits = LIMITS): Promise<Sentence> {
  const [{ statements }, { read }] = await Promise.all([finder.count(QUERY), finder.coverage()]);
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
  { matrices, notes }: Fingerprint,
  finder: Finder,
  progress: Progress,
  limits = LIMITS,
): Promise<Comparison> {
  if (!matrices.length) return { links: [], compared: 0, hasMore: false, notes };
  const {
    all,
    strange: incomparable,
    hasMore,
  } = await loadFingerprints(finder, limits.loaded, stageProgress(progress, 0, 30));
  const { indexed, read, sealed } = await finder.coverage();
  const isWhole = !hasMore && indexed >= read;

  const matching = new MatrixMatcher(
    matrices,
    all.flatMap((fingerprint) => fingerprint.matrices),
  );
  const steps = matching.countSteps();
  const isThorough = steps.moved <= limits.steps;
  const pause = makePause(stageProgress(progress, 30, 90), steps.inPlace + (isThorough ? steps.moved : 0));
  await matching.compareInPlace(pause);
  const name = isThorough ? await matching.compareMoved(pause) : null;
  if (name !== null) return { links: [], compared: 0, hasMore, notes: [say("site.file.fault.unreadable", { name })] };

  const judge = new MatchEvaluator(all, matching, pause);
  const trained = all.filter(({ isInitial }) => !isInitial);
  const strength = (fingerprint: LoggedFingerprint) => Math.min(judge.listHits(fingerprint).length, NEEDED);
  const matched = trained.filter(strength).sort((fingerprint, other) => strength(other) - strength(fingerprint));
  const evaluated: MatchResult[] = [];
  for (const fingerprint of matched.slice(0, limits.judged)) {
    evaluated.push(await judge.judge(fingerprint));
    stageProgress(progress, 90, 100)(evaluated.length, Math.min(matched.length, limits.judged));
  }
  evaluated.sort((result, other) => Number(other.hits >= NEEDED) - Number(result.hits >= NEEDED));
  progress(100, 100);

  const alike = trained.filter((fingerprint) => judge.listCompared(fingerprint).length).length;
  const unevaluated = matched.length - evaluated.length;
  const sentences = [
    !matched.length && say("site.file.fingerprint.none", { count: trained.length, alike }),
    unevaluated > 0 && say("site.file.fingerprint.unjudged", { count: unevaluated }),
    ...notes,
    !isThorough && say("site.file.fingerprint.in-place"),
    !isWhole && say("site.file.fingerprint.partial"),
    incomparable > 0 && say("fingerprint.strange", { count: incomparable }),
    (await hasEnvelopes(finder)) && say("site.publisher.fingerprints"),
    sealed > 0 && say("fingerprint.sealed", { count: sealed }),
    say("fingerprint.limits", { limits: say("fingerprint.does-not-show") }),
    say("site.file.fingerprint.trace"),
  ];
  const links = evaluated.map((result) => describeMatch(result, isWhole && (isThorough || !result.hasRivals)));
  return { links, compared: trained.length, hasMore, notes: sentences.filter((sentence) => sentence !== false) };
}

async function hasEnvelopes(finder: Finder): Promise<boolean> {
  return (await finder.count({ by: "type", type: ENVELOPE_TYPE })).statements > 0;
}

/** Return the oldest fingerprints, since only older ones cause exclusions, and count the incomparable ones. */
async function loadFingerprints(finder: Finder, limit: number, progress: Progress) {
  const expected = Math.min((await finder.count(QUERY)).statements, limit);
  const found: (LoggedFingerprint | null)[] = [];
  let [hasMore, after]: [boolean, number | undefined] = [true, undefined];
  while (hasMore && found.length < limit) {
    const page = await finder.find(QUERY, { most: Math.min(PAGE, limit - found.length), after });
    hasMore = page.hasMore;
    after = page.entries.at(-1)?.index;
    if (after === undefined) break;
    found.push(...page.entries.map(readLoggedFingerprint));
    progress(found.length, expected);
  }
  const all = found.filter((fingerprint) => fingerprint !== null);
  return { all, strange: found.length - all.length, hasMore };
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

/** `isSure`: every possible exclusion was checked. Otherwise matches are reported without claiming a common origin. */
function describeMatch(
  { fingerprint, compared, left, hits, excluded: struck, isStartKnown, named }: MatchResult,
  isSure: boolean,
): Link {
  const values = { name: fingerprint.name, index: fingerprint.index, compared, left, hits };
  const origin = say(isStartKnown ? "fingerprint.origin" : "fingerprint.origin.or-start");
  const linked = isSure
    ? say("fingerprint.linked", { ...values, origin })
    : say("site.file.fingerprint.unsure", values);
  const sentence =
    hits >= NEEDED ? linked : say(left < NEEDED ? "fingerprint.inconclusive" : "fingerprint.not-linked", values);
  const reasons = [...new Set(struck)];
  const more = [
    ...reasons.map((exclusion) => describeExclusion(exclusion, struck.filter((other) => other === exclusion).length)),
    ...named.map(({ name, index, author }) =>
      say(author === fingerprint.author ? "site.file.fingerprint.own" : "fingerprint.younger", { name, index, author }),
    ),
    ...(hits >= NEEDED ? [say("fingerprint.lead")] : []),
  ];
  const indices = [fingerprint, ...reasons.flatMap(({ by }) => by ?? []), ...named].map(({ index }) => index);
  return { sentence, more, digest: fingerprint.root, indices: [...new Set(indices)] };
}

function describeExclusion({ reason, by }: Exclusion, count: number): Sentence {
  const values: Sentence["values"] = by
    ? { by: by.name, index: by.index, author: by.author }
    : { by: say("site.file.fingerprint.formula") };
  return say(`fingerprint.struck.${reason}`, { count, ...values });
}
