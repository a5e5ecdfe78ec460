/** Compare a local model with the log's weight fingerprints, in a worker. The result is at most a lead (F12). */

import { type Sentence, say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import { findFamilies } from "./closest.ts";
import { MatchEvaluator } from "./exclusions.ts";
import type { LoadedFingerprints } from "./fingerprint-search.ts";
import type { LoggedFingerprint } from "./logged-fingerprints.ts";
import { type Counter, describeFamilies, describeMatch, type Judged } from "./match-report.ts";
import { MatrixMatcher } from "./matrix-matching.ts";
import { NEEDED } from "./significance.ts";
import type { Comparison, Fingerprint, Link, Progress } from "./types.ts";

/** Limits: the matching fingerprints that are evaluated, and the steps spent on permuted rows. */
export const LIMITS = { judged: 12, steps: 3e10 };

export interface Compared {
  local: Fingerprint & { root: Uint8Array | null };
  loaded: LoadedFingerprints;
  limits?: typeof LIMITS;
}

/** `progress` counts the steps of the search for matching matrices, which takes nearly all the time. */
export async function compareFingerprints(
  { local, loaded, limits = LIMITS }: Compared,
  progress: Progress,
): Promise<Comparison> {
  const { matrices, unread, notes, root } = local;
  const { all, pinned, isWhole } = loaded;
  if (!matrices.length) return compareNothing(notes);

  const logged = [...all, ...pinned].flatMap((fingerprint) => fingerprint.matrices);
  const matching = new MatrixMatcher(matrices, logged);
  const steps = matching.countSteps();
  const isThorough = steps.moved <= limits.steps;
  const total = Math.max(1, steps.inPlace + (isThorough ? steps.moved : 0));
  let done = 0;
  const advance = (count: number) => {
    done += count;
    progress(done, total);
  };
  matching.compareInPlace(advance);
  const name = isThorough ? await matching.compareMoved(advance) : null;
  if (name !== null) return compareNothing([say("site.file.fault.unreadable", { name })]);
  progress(total, total);

  const judge = new MatchEvaluator(all, matching);
  const trained = all.filter(({ isInitial }) => !isInitial);
  const strength = (fingerprint: LoggedFingerprint) => Math.min(judge.listHits(fingerprint).length, NEEDED);
  const matched = trained.filter(strength).sort((fingerprint, other) => strength(other) - strength(fingerprint));
  const evaluated = matched.slice(0, limits.judged).map((fingerprint): Judged => {
    const result = judge.judge(fingerprint);
    return { ...result, isSure: isWhole && !unread && (isThorough || !result.hasRivals), hasUnread: unread > 0 };
  });
  evaluated.sort((result, other) => Number(other.hits >= NEEDED) - Number(result.hits >= NEEDED));
  // The families have every model that matches or has this content root, also beyond the limit of those evaluated.
  const relatives = trained.map((each) => judge.relate(each, root !== null && equal(each.root, root)));
  const families = findFamilies(relatives.filter(({ tensors, isIdentical }) => tensors.length || isIdentical));
  const leads = listPinnedLeads(pinned, matching);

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
    ...loaded.notes,
    families.some(({ best }) => best) && say("fingerprint.closest.limits"),
    say("fingerprint.limits", { limits: say("fingerprint.does-not-show") }),
    say("site.file.fingerprint.trace"),
  ];
  return {
    families: describeFamilies(families, evaluated, isCounted ? countMatrices(judge) : () => null),
    links: evaluated.map(describeMatch),
    pinned: leads,
    compared: compared.length,
    notes: sentences.filter((sentence) => sentence !== false),
  };
}

function compareNothing(notes: Sentence[]): Comparison {
  return { families: [], links: [], pinned: [], compared: 0, notes };
}

function countMatrices(judge: MatchEvaluator): Counter {
  return (fingerprint) => {
    const matching = judge.listHits(fingerprint).length;
    const compared = judge.listCompared(fingerprint).length;
    return { matching, different: compared - matching, incomparable: fingerprint.matrices.length - compared };
  };
}

/** Return a lead without a direction for each pinned model that matches, the closest first (pins.md, PN1). */
function listPinnedLeads(pinned: readonly LoggedFingerprint[], matching: MatrixMatcher): Link[] {
  // The evaluator gets no other fingerprint, because the order of pins must neither exclude a matrix nor name an origin.
  const evaluator = new MatchEvaluator([], matching);
  return pinned
    .filter((fingerprint) => evaluator.listHits(fingerprint).length >= NEEDED)
    .map((fingerprint) => evaluator.judge(fingerprint))
    .filter(({ hits }) => hits >= NEEDED)
    .sort((one, other) => other.hits - one.hits || one.fingerprint.name.localeCompare(other.fingerprint.name, "en"))
    .map(({ fingerprint: { name, author, index }, hits, left }) => ({
      sentence: say("site.pin.fingerprint", { name, author, hits, left }),
      more: [],
      indices: [index],
    }));
}
