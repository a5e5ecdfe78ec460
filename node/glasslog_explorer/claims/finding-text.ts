/** Describe a graded finding using only the fields of its attestation (specs/protocol/findings.md, Z3 and Z7). */

import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import type { MarkedCopy, TestedRule } from "./declarations.ts";
import { joinSentences, resourceName, truncate } from "./formatting.ts";
import { countTries, describeNumber, describeOdds, type GradedFinding, type SupportedGrade } from "./grading.ts";
import type { LinkSummary } from "./types.ts";

/** The most characters in a reason. */
const WHY_MAX = 300;
/** The most rules and multiple-testing factors that are listed individually. */
const LISTED = 12;
const PLAIN_VERSION = /^\w[\w.+/-]*$/;
const TRIES_MAX = 10n ** 41n;

/**
 * Describe the outcome. `suspect` and `reference` are their names in the log; the latter is absent without the log.
 * `markedBy` is the owner of the key, if the test was for a dataset watermark.
 */
export function describeFinding(
  predicate: GradedFinding,
  author: string,
  supported: SupportedGrade,
  suspect: string,
  reference?: string,
  markedBy?: string,
) {
  const what = markedBy ? say("finding.records", { owner: markedBy }) : describeSought(predicate, reference);
  const values = { author, test: nameTest(predicate.test, !!markedBy), suspect: truncate(suspect), what };
  if (predicate.outcome === "pending" && reference === undefined) return say("finding.pending.alone", values);
  if (predicate.outcome === "linked") {
    const link = say(`finding.linked.${supported.grade}`, values);
    if (predicate.test !== "weight-watermark") return link;
    const { owner = "", delivered } = predicate.copy ?? {};
    const delivery = { owner: truncate(owner), index: String(delivered) };
    return joinSentences(
      link,
      say("finding.weights.caveats"),
      delivered !== undefined && say("finding.weights.delivered", delivery),
    );
  }
  const sentence = say(`finding.${predicate.outcome}`, values);
  if (predicate.outcome !== "unable" && predicate.outcome !== "inconclusive") return sentence;
  const broken = predicate.rules
    .flatMap((rule) => (rule.state === "broken" && explainRule(rule)) || [])
    .slice(0, LISTED);
  const why = broken.length
    ? broken.reduce((reason, next) => say("site.claims.and", { first: reason, next }))
    : clause(predicate.says);
  return joinSentences(sentence, say("finding.why", { why }));
}

function describeSought(predicate: GradedFinding, reference?: string): Sentence {
  const name = reference ?? resourceName(predicate.reference);
  if (predicate.test === "weight-watermark") return describeCopy(predicate.copy, name);
  if (predicate.test !== "coins" && predicate.test !== "draws") return say("site.claims.quoted", { name });
  const isSecret = predicate.test === "coins" && reference === undefined;
  return say(isSecret ? "finding.answers.secret" : "finding.answers", { name });
}

/** One side of a link: its logged name and its author, or only the examiner's name for it if it is not logged. */
export interface NamedSide {
  name: string;
  author?: string | undefined;
  version?: string | undefined;
  /** The side is the records that `author` watermarked, and not the model that wrote them. */
  marksRecords?: boolean;
}

/** Return a work's quoted name, or a phrase that ends with that name, followed by its version and author. */
export function nameSide({ name, author, version }: NamedSide, phrase = say("site.claims.quoted", { name })): Sentence {
  const quote = (text: string) =>
    PLAIN_VERSION.test(text) ? text : say("site.claims.quoted", { name: truncate(text) });
  const titled =
    version === undefined ? phrase : say("finding.with-version", { name: phrase, version: quote(version) });
  return author === undefined ? titled : say("finding.with-author", { name: titled, author });
}

/** Return the name of a kind of test. A text watermark and a dataset watermark differ only in their key. */
export function nameTest(test: GradedFinding["test"], marksRecords: boolean): Sentence {
  return say(`finding.test.${marksRecords ? "dataset-watermark" : test}`);
}

/** Summarise a finding whose recomputed grade is evidence or a lead (Z10). */
export function summarizeLink(
  predicate: GradedFinding,
  author: string,
  supported: SupportedGrade,
  suspect: NamedSide,
  reference: NamedSide,
): LinkSummary {
  const test = predicate.test === "weight-watermark" ? "coins" : predicate.test;
  const namesOwner = predicate.test === "weight-watermark" && !!predicate.copy;
  let what = describeSought(predicate, reference.name);
  if (reference.marksRecords) what = say("finding.records", { owner: reference.author ?? "" });
  else if (!namesOwner) what = nameSide(reference, what);
  const claim = say(`finding.claim.${test}`, { suspect: nameSide(suspect), what });
  const limit = test === "coins" || test === "draws" ? "outputs" : test;
  const caveat = say(predicate.test === "weight-watermark" ? "finding.weights.caveats" : `finding.limit.${limit}`);
  const isOfApi = limit === "outputs" && predicate.access !== "weights";
  const origin = isOfApi ? [say("finding.watermark.does-not-show.answers")] : [];
  return {
    headline: say(`finding.headline.${supported.grade}`, { author, claim }),
    figure: describeFigure(predicate, supported),
    caveats: [caveat, ...origin, ...supported.faults],
  };
}

/** Return the one number that stands for a link; null if it has none (Z10). */
export function describeFigure(
  { test, statistic, threshold, share, rules }: GradedFinding,
  { log10Bound, isOrderDoubted }: SupportedGrade,
) {
  if (test === "imprint")
    return statistic && threshold ? say("finding.figure.score", { score: statistic, threshold }) : null;
  if (test === "overlap" && share !== undefined) {
    const { found, asked } = share;
    return found === undefined || asked === undefined
      ? say("finding.figure.share", { low: percent(share.low), high: percent(share.high) })
      : say("finding.figure.counted", { found, asked });
  }
  if (log10Bound === null) return null;
  const isDoubted = isOrderDoubted || rules.some((rule) => rule.state !== "held");
  return say(isDoubted ? "finding.figure.doubted" : "finding.figure.chance", { odds: describeOdds(log10Bound) });
}

/** Name the watermarked copy that a test looked for; without one, any copy of the model. */
function describeCopy(copy: MarkedCopy | undefined, name: string): Sentence {
  if (copy === undefined) return say("finding.weights.any-copy", { name });
  const values = { number: String(copy.number), owner: truncate(copy.owner), index: String(copy.announced) };
  return say("finding.weights.copy", { name, ...values });
}

/** Return the basis of the grade: overstated claims, overlap, p-value bound, multiple-testing factor and rules. */
export function describeGradeBasis(predicate: GradedFinding, supported: SupportedGrade): Sentence[] {
  const { share, nullCalibration: unlinked } = predicate;
  const sentences = [...supported.faults];
  if (share !== undefined) {
    const { asked, found } = share;
    const values = { low: percent(share.low), high: percent(share.high), confidence: percent(share.confidence) };
    const isCounted = asked !== undefined && found !== undefined;
    sentences.push(
      isCounted ? say("finding.share.counted", { asked, found, ...values }) : say("finding.share", values),
    );
  }
  if (supported.log10Bound !== null) sentences.push(...describePValue(predicate, supported, supported.log10Bound));
  else if (unlinked !== undefined) {
    const values = { pairs: BigInt(unlinked.pairs), rate: percent(unlinked.falsePositiveRate) };
    sentences.push(say("finding.calibrated", { ...values, described: clause(unlinked.described) }));
  } else if (predicate.outcome === "linked" && share === undefined) sentences.push(say("finding.chance.unknown"));
  return [...sentences, ...describeRules(predicate.rules)];
}

function describePValue(
  { outcome, rules, tries }: GradedFinding,
  { isOrderDoubted }: SupportedGrade,
  log10Bound: number,
): Sentence[] {
  if (log10Bound > -1) return [say("finding.chance.often")];
  const isDoubted = outcome === "linked" && (isOrderDoubted || rules.some((rule) => rule.state !== "held"));
  const chance = say(isDoubted ? "finding.chance.doubted" : "finding.chance", { odds: describeOdds(log10Bound) });
  if (!tries.length) return [chance];
  const list = tries
    .slice(0, LISTED)
    .map((factor) =>
      say("site.claims.tries", { what: truncate(factor.what), count: describeNumber(BigInt(factor.count)) }),
    );
  const all = countTries(tries);
  return [chance, say("finding.tries", { count: describeNumber(all < TRIES_MAX ? all : TRIES_MAX), each: { list } })];
}

function describeRules(rules: readonly TestedRule[]): Sentence[] {
  const inState = (state: TestedRule["state"]) => rules.filter((rule) => rule.state === state);
  const sentences = [...inState("broken").slice(0, LISTED), ...inState("unknown").slice(0, LISTED)].map((rule) => {
    const why = explainRule(rule);
    const guards = rule.state === "unknown" && !rule.note; // the code's meaning describes a failure, which is not known to have occurred
    const reason = !!why && say(guards ? "finding.rule.guards" : "finding.why", { why });
    return joinSentences(say(`finding.rule.${rule.state}`, { rule: rule.rule }), reason);
  });
  const passed = inState("held").map((rule) => rule.rule);
  if (passed.length)
    sentences.push(say("finding.rules.held", { count: passed.length, rules: { list: passed.slice(0, LISTED) } }));
  return sentences;
}

/** Return why a rule failed: its note, otherwise its code's meaning, otherwise an empty string. */
function explainRule({ rule, note }: TestedRule): SentenceValue {
  if (note !== undefined) return clause(note);
  return /^COINS-0[1-8]$/.test(rule) ? say(`site.claims.rule.${rule}`) : "";
}

function clause(text: string): string {
  return truncate(text, WHY_MAX).replace(/\.+$/, "");
}

/** Format a share as a percentage with three digits, rounding ties to even as the reports do. */
function percent(share: string): string {
  const exact = Number(share) * 100;
  const isTieAtEven = /^-?\d\.\d[02468]50+e/.test(exact.toExponential(40));
  return String(Number((isTieAtEven ? exact * (1 - 1e-9) : exact).toPrecision(3)));
}
