/** Compare a local model with the log's weight fingerprints. The result is at most a lead (fingerprint.md, F12). */

import type { Finder } from "../search/types.ts";
import { type Said, say } from "../sentences.ts";
import { type Exclusion, Judge, type Judged, NEEDED } from "./exclusions.ts";
import { FINGERPRINT, type Logged, readLogged } from "./logged-fingerprints.ts";
import { Matching } from "./matrix-matching.ts";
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
export async function describeComparison(finder: Finder, limits = LIMITS): Promise<Said> {
  const [{ statements }, { read }] = await Promise.all([finder.count(QUERY), finder.coverage()]);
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
  const { all, strange, hasMore } = await load(finder, limits.loaded, within(progress, 0, 30));
  const { indexed, read, sealed } = await finder.coverage();
  const isWhole = !hasMore && indexed >= read;

  const matching = new Matching(
    matrices,
    all.flatMap((one) => one.matrices),
  );
  const steps = matching.countSteps();
  const isThorough = steps.moved <= limits.steps;
  const pause = makePause(within(progress, 30, 90), steps.inPlace + (isThorough ? steps.moved : 0));
  await matching.compareInPlace(pause);
  const name = isThorough ? await matching.compareMoved(pause) : null;
  if (name !== null) return { links: [], compared: 0, hasMore, notes: [say("site.file.fault.unreadable", { name })] };

  const judge = new Judge(all, matching, pause);
  const trained = all.filter(({ isInitial }) => !isInitial);
  const strength = (one: Logged) => Math.min(judge.listHits(one).length, NEEDED);
  const matched = trained.filter(strength).sort((one, other) => strength(other) - strength(one));
  const judged: Judged[] = [];
  for (const one of matched.slice(0, limits.judged)) {
    judged.push(await judge.judge(one));
    within(progress, 90, 100)(judged.length, Math.min(matched.length, limits.judged));
  }
  judged.sort((one, other) => Number(other.hits >= NEEDED) - Number(one.hits >= NEEDED));
  progress(100, 100);

  const alike = trained.filter((one) => judge.listCompared(one).length).length;
  const unjudged = matched.length - judged.length;
  const said = [
    !matched.length && say("site.file.fingerprint.none", { count: trained.length, alike }),
    unjudged > 0 && say("site.file.fingerprint.unjudged", { count: unjudged }),
    ...notes,
    !isThorough && say("site.file.fingerprint.in-place"),
    !isWhole && say("site.file.fingerprint.partial"),
    strange > 0 && say("fingerprint.strange", { count: strange }),
    sealed > 0 && say("fingerprint.sealed", { count: sealed }),
    say("fingerprint.limits", { limits: say("fingerprint.does-not-show") }),
    say("site.file.fingerprint.trace"),
  ];
  const links = judged.map((one) => tell(one, isWhole && (isThorough || !one.hasRivals)));
  return { links, compared: trained.length, hasMore, notes: said.filter((one) => one !== false) };
}

/** Return the oldest fingerprints, since only older ones cause exclusions. `strange` counts the incomparable ones. */
async function load(finder: Finder, most: number, progress: Progress) {
  const expected = Math.min((await finder.count(QUERY)).statements, most);
  const found: (Logged | null)[] = [];
  let [hasMore, after]: [boolean, number | undefined] = [true, undefined];
  while (hasMore && found.length < most) {
    const page = await finder.find(QUERY, { most: Math.min(PAGE, most - found.length), after });
    hasMore = page.hasMore;
    after = page.entries.at(-1)?.index;
    if (after === undefined) break;
    found.push(...page.entries.map(readLogged));
    progress(found.length, expected);
  }
  const all = found.filter((one) => one !== null);
  return { all, strange: found.length - all.length, hasMore };
}

/** Return a callback that reports a stage's progress as a percentage of the whole. */
function within(progress: Progress, first: number, last: number): Progress {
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
function tell({ fingerprint, compared, left, hits, struck, isStartKnown, named }: Judged, isSure: boolean): Link {
  const values = { name: fingerprint.name, index: fingerprint.index, compared, left, hits };
  const origin = say(isStartKnown ? "fingerprint.origin" : "fingerprint.origin.or-start");
  const linked = isSure ? say("fingerprint.linked", { ...values, origin }) : say("site.file.fingerprint.unsure", values);
  const said = hits >= NEEDED ? linked : say(left < NEEDED ? "fingerprint.inconclusive" : "fingerprint.not-linked", values);
  const reasons = [...new Set(struck)];
  const more = [
    ...reasons.map((one) => describeExclusion(one, struck.filter((other) => other === one).length)),
    ...named.map(({ name, index, author }) =>
      say(author === fingerprint.author ? "site.file.fingerprint.own" : "fingerprint.younger", { name, index, author }),
    ),
    ...(hits >= NEEDED ? [say("fingerprint.lead")] : []),
  ];
  const indices = [fingerprint, ...reasons.flatMap(({ by }) => by ?? []), ...named].map(({ index }) => index);
  return { said, more, digest: fingerprint.root, indices: [...new Set(indices)] };
}

function describeExclusion({ reason, by }: Exclusion, count: number): Said {
  const values: Said["values"] = by
    ? { by: by.name, index: by.index, author: by.author }
    : { by: say("site.file.fingerprint.formula") };
  return say(`fingerprint.struck.${reason}`, { count, ...values });
}
