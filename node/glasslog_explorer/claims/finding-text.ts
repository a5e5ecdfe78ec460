/** Describe a graded finding using only the fields of its attestation (specs/findings.md, Z3 and Z7). */

import { type Filling, type Said, say } from "../sentences.ts";
import type { GradedFinding, TestedRule } from "./declarations.ts";
import { callResource, cut, inRow } from "./formatting.ts";
import { type Borne, countTries, describeNumber, describeOdds } from "./grading.ts";

/** The most characters in a reason. */
const WHY_MAX = 300;
/** The most rules and multiple-testing factors that are listed individually. */
const LISTED = 12;
const TRIES_MAX = 10n ** 41n;

/** Return the outcome. `suspect` and `reference` are what the log calls them; the latter is null without the log. */
export function describeFinding(
  said: GradedFinding,
  author: string,
  borne: Borne,
  suspect: string,
  reference?: string,
) {
  const name = reference ?? callResource(said.reference);
  const isSecret = said.test === "coins" && reference === undefined;
  const answers = say(isSecret ? "finding.answers.secret" : "finding.answers", { name });
  const what = said.test === "coins" || said.test === "draws" ? answers : say("site.claims.quoted", { name });
  const values = { author, test: say(`finding.test.${said.test}`), suspect: cut(suspect), what };
  if (said.outcome === "pending" && reference === undefined) return say("finding.pending.alone", values);
  if (said.outcome === "linked") return say(`finding.linked.${borne.grade}`, values);
  const told = say(`finding.${said.outcome}`, values);
  if (said.outcome !== "unable" && said.outcome !== "inconclusive") return told;
  const broken = said.rules.flatMap((rule) => (rule.state === "broken" && explain(rule)) || []).slice(0, LISTED);
  const why = broken.length ? broken.reduce((one, next) => say("site.claims.and", { one, next })) : clause(said.says);
  return inRow(told, say("finding.why", { why }));
}

/** Return the basis of the grade: overstated claims, overlap, p-value bound, multiple-testing factor and rules. */
export function describeWorth(said: GradedFinding, borne: Borne): Said[] {
  const { share, nullCalibration: unlinked } = said;
  const told = [...borne.faults];
  if (share !== undefined) {
    const { asked, found } = share;
    const values = { low: percent(share.low), high: percent(share.high), confidence: percent(share.confidence) };
    const isCounted = asked !== undefined && found !== undefined;
    told.push(isCounted ? say("finding.share.counted", { asked, found, ...values }) : say("finding.share", values));
  }
  if (borne.log10Bound !== null) told.push(...describeChance(said, borne.log10Bound));
  else if (unlinked !== undefined) {
    const values = { pairs: BigInt(unlinked.pairs), rate: percent(unlinked.falsePositiveRate) };
    told.push(say("finding.calibrated", { ...values, described: clause(unlinked.described) }));
  } else if (said.outcome === "linked" && share === undefined) told.push(say("finding.chance.unknown"));
  return [...told, ...describeRules(said.rules)];
}

function describeChance({ outcome, rules, tries }: GradedFinding, log10Bound: number): Said[] {
  if (log10Bound > -1) return [say("finding.chance.often")];
  const isDoubted = outcome === "linked" && rules.some((rule) => rule.state !== "held");
  const chance = say(isDoubted ? "finding.chance.doubted" : "finding.chance", { odds: describeOdds(log10Bound) });
  if (!tries.length) return [chance];
  const list = tries
    .slice(0, LISTED)
    .map((one) => say("site.claims.tries", { what: cut(one.what), count: describeNumber(BigInt(one.count)) }));
  const all = countTries(tries);
  return [chance, say("finding.tries", { count: describeNumber(all < TRIES_MAX ? all : TRIES_MAX), each: { list } })];
}

function describeRules(rules: readonly TestedRule[]): Said[] {
  const inState = (state: TestedRule["state"]) => rules.filter((one) => one.state === state);
  const told = [...inState("broken").slice(0, LISTED), ...inState("unknown").slice(0, LISTED)].map((one) => {
    const why = explain(one);
    const guards = one.state === "unknown" && !one.note; // the code's meaning describes a failure, which is not known to have occurred
    const reason = !!why && say(guards ? "finding.rule.guards" : "finding.why", { why });
    return inRow(say(`finding.rule.${one.state}`, { rule: one.rule }), reason);
  });
  const held = inState("held").map((one) => one.rule);
  if (held.length) told.push(say("finding.rules.held", { count: held.length, rules: { list: held.slice(0, LISTED) } }));
  return told;
}

/** Return why a rule failed: its note, otherwise its code's meaning, otherwise an empty string. */
function explain({ rule, note }: TestedRule): Filling {
  if (note !== undefined) return clause(note);
  return /^COINS-0[1-8]$/.test(rule) ? say(`site.claims.rule.${rule}`) : "";
}

function clause(text: string): string {
  return cut(text, WHY_MAX).replace(/\.+$/, "");
}

/** Return a share in per cent, to three digits. Exactly half way it goes to the even digit, as in the reports. */
function percent(share: string): string {
  const exact = Number(share) * 100;
  const isTieAtEven = /^-?\d\.\d[02468]50+e/.test(exact.toExponential(40));
  return String(Number((isTieAtEven ? exact * (1 - 1e-9) : exact).toPrecision(3)));
}
