/**
 * Recompute a finding's p-value bound, overlap bounds and grade from its own numbers (Z2 and Z5).
 */

import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import type { Predicates, Share, Tries } from "./declarations.ts";

/** The kinds of attestation that hold a graded finding. */
export const GRADED = ["finding:v2", "weight-watermark-finding:v1"] as const;

export type GradedFinding = Predicates[(typeof GRADED)[number]];
export type Grade = GradedFinding["grade"];

/** The recomputed grade, never above the attested grade. `faults` list where the attestation claims too much. */
export interface SupportedGrade {
  grade: Grade;
  log10Bound: number | null;
  faults: Sentence[];
  /** Makes the bound conditional (Z11). */
  isOrderDoubted?: true;
}

const WORTH: Record<Grade, number> = { nothing: 0, lead: 1, evidence: 2 };
/** Thresholds, as decimal logarithms of the probability of a false accusation. */
const EVIDENCE_BOUND = -6;
const LEAD_BOUND = -3;
/** No smaller probability is reported, because by then some other error is more likely. */
const RAREST = -9;
/** The best grade that each test can reach, and the rules that a finding must list to reach it. */
const TESTS: Record<GradedFinding["test"], { atBest: Grade; rules: string[] }> = {
  coins: { atBest: "evidence", rules: [1, 2, 3, 4, 5, 6, 7, 8].map((number) => `COINS-0${number}`) },
  "weight-watermark": {
    atBest: "evidence",
    rules: ["01", "02", "03", "04", "05", "07", "08", "32", "33"].map((number) => `COINS-${number}`),
  },
  overlap: { atBest: "evidence", rules: ["H6", "H7", "H8", "H10", "H11"] },
  imprint: { atBest: "lead", rules: [] },
  draws: { atBest: "lead", rules: [] },
};
/** The tests whose bound follows from z and the multiple-testing factor. */
const KEYED = new Set(["coins", "weight-watermark"]);

/** The check, in a log that began with the waiver, that a consortium logged the inputs of a test. */
const ORDER_RULE = "Z11";

/** Return the grade that pages show for a logged finding: by its numbers, and by the log (Z11). */
export function gradeLogged(
  { predicate, entry }: { predicate: GradedFinding; entry: Entry },
  isOfPublisher = false,
): SupportedGrade {
  const supported = regrade(predicate, isOfPublisher);
  const doubt = supported.grade === "evidence" ? doubtOrder(predicate, entry) : null;
  return doubt
    ? { ...supported, grade: "lead", faults: [doubt, ...supported.faults], isOrderDoubted: true }
    : supported;
}

/** Return why the order of a test's inputs may have been arranged; null if the log's order is no obstacle. */
function doubtOrder({ rules }: GradedFinding, { hasWaiver, independence }: Entry): Sentence | null {
  if (!hasWaiver) return null;
  if (independence.kind !== "consortium") return say("finding.order.controlled");
  return rules.some(({ rule }) => rule === ORDER_RULE) ? null : say("finding.order.unchecked");
}

/** `isOfPublisher`: the examiner is a publisher, so the result is at most a lead (PB13). */
export function regrade(predicate: GradedFinding, isOfPublisher = false): SupportedGrade {
  const faults: Sentence[] = [];
  let log10Bound = predicate.log10Bound === undefined ? null : Number(predicate.log10Bound);
  if (KEYED.has(predicate.test) && log10Bound !== null) {
    const least = log10PValueBound(upperRoundingBound(predicate.statistic ?? "0"), countTries(predicate.tries));
    if (upperRoundingBound(predicate.log10Bound ?? "0") < least) {
      faults.push(say("finding.fault.bound", { stated: describeOdds(log10Bound), odds: describeOdds(least) }));
      log10Bound = least;
    }
  }
  const fits = predicate.share === undefined || supportsInterval(predicate.share);
  if (!fits) faults.push(say("finding.fault.share"));
  const grade = computeGrade(predicate, log10Bound, fits);
  if (isOfPublisher && grade === "evidence" && predicate.grade === "evidence") {
    return { grade: "lead", log10Bound, faults: [say("site.publisher.lead"), ...faults] };
  }
  if (WORTH[grade] >= WORTH[predicate.grade]) return { grade: predicate.grade, log10Bound, faults };
  const grades = { stated: say(`finding.grade.${predicate.grade}`), borne: say(`finding.grade.${grade}`) };
  return { grade, log10Bound, faults: [say("finding.fault.grade", grades), ...faults] };
}

/** Return the multiple-testing factor: the product of all counts, each at least 1. */
export function countTries(tries: readonly Tries[]): bigint {
  return tries.reduce((product, factor) => product * (BigInt(factor.count) || 1n), 1n);
}

/** Return the N of "at most 1 in N", rounded down to two significant digits. */
export function describeOdds(log10Bound: number): SentenceValue {
  const times = log10Bound <= RAREST ? 1e9 : Math.floor(10 ** -log10Bound + 1e-9);
  const step = 10 ** Math.max(0, String(times).length - 2);
  return describeNumber(BigInt(times - (times % step)));
}

/** Format an integer for people, in whole millions from one million up. */
export function describeNumber(number: bigint): SentenceValue {
  return number < 1_000_000n ? number : say("finding.millions", { count: number / 1_000_000n });
}

/** Compute the grade. A number that the test needs but the attestation lacks supports no grade. */
function computeGrade(predicate: GradedFinding, log10Bound: number | null, fits: boolean): Grade {
  const { test, statistic, threshold, rules } = predicate;
  const hasNumbers =
    test === "overlap" ? fits && Number(predicate.share?.low) > 0 : test === "imprint" || log10Bound !== null;
  const isFarEnough =
    statistic === undefined || threshold === undefined || upperRoundingBound(statistic) >= Number(threshold);
  const chance = log10Bound ?? Number.NEGATIVE_INFINITY;
  if (predicate.outcome !== "linked" || !hasNumbers || !isFarEnough || chance > LEAD_BOUND) return "nothing";
  const named = new Set(rules.map((rule) => rule.rule));
  const isWhole = named.size > 0 && TESTS[test].rules.every((code) => named.has(code));
  const isSourced = predicate.test !== "weight-watermark" || (!!predicate.copy && !!predicate.source?.independent);
  const isKept =
    isWhole &&
    isSourced &&
    (!KEYED.has(test) || predicate.tries.length > 0) &&
    rules.every((rule) => rule.state === "held");
  return isKept && chance <= EVIDENCE_BOUND ? TESTS[test].atBest : "lead";
}

/** Return the decimal logarithm of tries * exp(-z^2 / 2), and never more than 0. */
function log10PValueBound(z: number, tries: bigint): number {
  const digits = String(tries);
  const log10Tries = Math.log10(Number(digits.slice(0, 300))) + Math.max(0, digits.length - 300);
  return z <= 0 ? 0 : Math.min(0, log10Tries - ((z * z) / 2) * Math.LOG10E);
}

/** Return whether a share is within its bounds, and whether its counts support them (one-sided score test). */
function supportsInterval(share: Share): boolean {
  const [low, estimate, high] = [Number(share.low), Number(share.estimate), Number(share.high)];
  const confidence = Number(share.confidence);
  if (!(low >= 0 && low <= estimate && estimate <= high && high <= 1 && confidence > 0 && confidence < 1)) return false;
  if (share.asked === undefined || share.found === undefined) return true;
  if (share.asked <= 0 || share.asked < share.found) return false;
  const asked = Number(share.asked);
  const [part, least, limit] = [
    Number(share.found) / asked,
    low - roundingError(share.low),
    upperRoundingBound(share.high),
  ];
  const chance = (limit: number) => erfc(Math.abs(part - limit) / Math.sqrt((2 * limit * (1 - limit)) / asked)) / 2;
  const limits = [least, limit].filter((limit) => limit > 0 && limit < 1);
  return least <= part && part <= limit && limits.every((limit) => chance(limit) <= 1 - confidence);
}

/** The complementary error function for x >= 0: a series near 0, otherwise a continued fraction. */
function erfc(x: number): number {
  const bell = Math.exp(-x * x) / Math.sqrt(Math.PI);
  let [series, fraction] = [1, x];
  for (let term = 200; term > 0; term--) {
    series = 1 + (series * 2 * x * x) / (2 * term + 1);
    fraction = x + term / 2 / fraction;
  }
  return x < 1.5 ? 1 - 2 * bell * x * series : bell / fraction;
}

/** Return the largest number that rounds to this decimal. */
function upperRoundingBound(text: string): number {
  return Number(text) + roundingError(text);
}

/** Return a decimal's maximum rounding error: half a unit in the last place. */
function roundingError(text: string): number {
  return Number(`5e-${(text.split(".")[1] ?? "").length + 1}`);
}
