/** The governance page: who runs the log, who could halt or fork it, and how to verify this page. */

import { signedAt } from "../claims/copy-age.ts";
import { say } from "../sentences.ts";
import { sha256, toHex, utf8 } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import {
  aside,
  code,
  command,
  digest,
  icon,
  labLink,
  limits,
  list,
  panel,
  paragraph,
  summaryCards,
  table,
  tag,
} from "./components.ts";
import { type Child, element, joined, svg, textNode } from "./dom.ts";
import { isBuiltForConsortium, isDemo } from "./independence.ts";
import { NETWORK } from "./network.ts";
import { offerPolicy, POLICY_FILE } from "./proofs.ts";
import { href } from "./routes.ts";
import type { Page, Screen } from "./screen.ts";
import { compareWith, listOtherCopies, visit } from "./session.ts";
import { describeCompared, describeWitnessed } from "./verification-state.ts";

export const showRecord: Page = async (screen) => {
  screen.begin(say("site.record.title"), aside(say(isBuiltForConsortium() ? "page.about" : "page.about.controlled")));
  const opened = await visit();
  const { log } = opened;
  const [copies, witnesses] = [element("div"), element("div")];
  const institutes = describeInstitutes(log, await log.countChanges());
  await screen.show(opened, {
    byline: paragraph(code(log.origin)),
    hero: drawInstitutes(log, null),
    lead: !isOperators(log) && describeThresholds(log),
    body: [
      describePower(log),
      panel(say(isOperators(log) ? "site.record.operator" : "site.record.institutes"), institutes),
      panel(say("site.record.page"), describePage(screen, log)),
      limits(say("limits.keys"), say("limits.later"), say("site.limits.audit")),
    ],
    side: [panel(say("site.record.copies"), copies), panel(say("site.record.witnesses"), witnesses)],
  });
  await Promise.all([
    screen.attempt(copies, () => describeCopies(log)),
    screen.attempt(witnesses, () => describeWitnesses(log)),
  ]);
};

function isOperators({ independence }: Log): boolean {
  return independence.kind === "single-operator";
}

/** The drawing's rows wrap beyond this many countries. */
const ROW_MAX = 5;

/** Return each jurisdiction with the number of its validators, and of those that signed the checkpoint. */
function countSeats({ validators, cosigners }: Log): { place: string; all: number; signed: number }[] {
  return [...new Set(validators.map((member) => member.jurisdiction))].map((place) => {
    const count = (members: readonly { jurisdiction: string }[]) =>
      members.filter((member) => member.jurisdiction === place).length;
    return { place, all: count(validators), signed: count(cosigners) };
  });
}

/** Draw the validators' countries around the log, as a panel. A tick marks a verified signature, and is grey in a demo. */
export function drawInstitutes(log: Log, more: Child = linkToPower()): HTMLElement {
  const isNamed = isOperators(log) || isDemo(log.independence);
  const countries = countSeats(log).map(({ place, all, signed }) => {
    const sign = all > 1 ? textNode(`${signed}/${all}`) : icon(signed ? "checked" : "unable");
    const seat = element("span", { class: `seat ${signed ? "checked" : "missing"}`, "aria-hidden": "true" }, sign);
    const signers = isOperators(log) ? say("site.mark.operator") : say("site.mark.checked", { count: signed, all });
    const words = element("span", { class: "unseen" }, signers);
    // A single operator is known by its name, and a demo's names show that its countries are only examples.
    const [only] = all === 1 && isNamed ? log.validators.filter(({ jurisdiction }) => jurisdiction === place) : [];
    const country = element("span", { class: only && "soft" }, { place });
    return element("li", {}, seat, only && element("b", {}, only.name), country, words);
  });
  const half = Math.ceil(countries.length / 2);
  const [above, below] = [countries.slice(0, half), countries.slice(half)];
  const spokes = ({ length }: Child[], from: number) => {
    const starts = length > ROW_MAX ? [50] : Array.from({ length }, (_, place) => ((place + 0.5) * 100) / length);
    const d = starts.map((x) => `M${x} ${from}C${x} 5 ${42 + x * 0.16} 5 ${42 + x * 0.16} ${10 - from}`).join("");
    const frame = { class: "spokes", viewBox: "0 0 100 10", preserveAspectRatio: "none", "aria-hidden": "true" };
    return svg("svg", frame, svg("path", { d }));
  };
  const counts = { count: log.cosigners.length, all: log.validators.length };
  const time = { time: signedAt(log), clock: true };
  const caption = say(isOperators(log) ? "site.record.verified.operator" : "site.record.verified", { ...counts, time });
  return element(
    "figure",
    { class: `panel institutes ${isDemo(log.independence) ? "demo" : ""}` },
    element("ul", {}, above),
    spokes(above, 0),
    element(
      "p",
      { class: "hub" },
      element("b", {}, say(isDemo(log.independence) ? "site.demo.title" : "site.record.hub")),
    ),
    below.length > 0 && [spokes(below, 10), element("ul", {}, below)],
    element("figcaption", { class: "soft small" }, joined([caption, more])),
  );
}

function linkToPower(): HTMLElement {
  return element("a", { href: href("record") }, say("site.record.power"));
}

function describeInstitutes(log: Log, changes: number): Child {
  const rows = log.validators.map(({ name, jurisdiction }) => {
    const time = log.cosigners.find((cosigner) => cosigner.name === name)?.time;
    const signed = time === undefined ? tag(say("site.record.unsigned"), "missing") : { time, clock: true };
    return [labLink(name), { place: jurisdiction }, signed];
  });
  const who = say(isOperators(log) ? "site.record.operator" : "site.record.institute");
  return [
    table([who, say("site.record.place"), say("site.record.signed")], rows),
    log.cosigners.length < log.validators.length && aside(say("site.record.quorum-only")),
    changes > 0 && aside(say("site.record.changed", { count: changes })),
  ];
}

/** Fewer validators than a quorum cannot make progress, and any two quorums share this many validators (A15). */
function countNeeded({ validators: { length: all }, quorum }: Log) {
  return { halt: all - quorum + 1, fork: 2 * quorum - all, sign: quorum };
}

function drawSeats(count: number, all: number): HTMLElement {
  const seats = Array.from({ length: all }, (_, place) => element("span", { class: place < count && "taken" }));
  return element("span", { class: "seats", "aria-hidden": "true" }, seats);
}

function describeThresholds(log: Log): HTMLElement {
  const all = log.validators.length;
  return summaryCards(
    Object.entries(countNeeded(log)).map(([act, count]) => ({
      heading: say(`site.record.to.${act}`),
      value: joined([say("site.record.seats", { count, all }), drawSeats(count, all)]),
      detail: aside(say(`site.record.to.${act}.about`)),
    })),
  );
}

function describePower(log: Log): Child {
  if (isOperators(log)) {
    return panel(
      say("site.record.power"),
      element("p", { class: "says" }, say("site.record.alone.operator")),
      "flagged",
    );
  }
  if (isDemo(log.independence)) {
    return panel(say("site.record.power"), element("p", { class: "says" }, say("site.demo.power")), "flagged");
  }
  const { halt, fork } = countNeeded(log);
  const all = log.validators.length;
  const power = (count: number) => (count >= fork ? "forge" : count >= halt ? "halt" : "neither");
  const countries = countSeats(log);
  const rows = countries.map(({ place, all: count }) => [
    { place },
    joined([say("site.record.seats", { count, all }), drawSeats(count, all)]),
    tag(say(`site.record.could.${power(count)}`), power(count) === "neither" ? "plain" : "flagged"),
  ]);
  const most = power(Math.max(...countries.map((country) => country.all)));
  const content = [
    element("p", { class: "says" }, say(`site.record.alone.${most}`)),
    table([say("site.record.place"), say("site.record.institutes"), say("site.record.could")], rows),
  ];
  return panel(say("site.record.power"), content, most === "neither" ? "plain" : "flagged");
}

async function describeCopies(log: Log): Promise<Child> {
  const compared = await compareWith(log, listOtherCopies());
  return list(compared.map((comparison) => describeCompared(comparison, log.size))) ?? paragraph(say("limits.alone"));
}

async function describeWitnesses(log: Log): Promise<Child> {
  if (log.witnessed) return paragraph(describeWitnessed(log));
  const witnessed = await log.witnesses();
  if (!witnessed?.names.length) return paragraph(say("site.record.unwitnessed"));
  return paragraph(say("site.record.witnessed", { count: witnessed.names.length, size: witnessed.size }));
}

/** A page cannot vouch for itself: its reader compares it with that of another institute. */
function describePage(screen: Screen, log: Log): Child {
  const others = NETWORK.copies.map(({ name, address }) =>
    element("a", { href: `${address}index.html${href("record")}`, rel: "noreferrer" }, name),
  );
  return [
    paragraph(say(isOperators(log) ? "site.record.page.operator" : "site.record.page.about")),
    paragraph(say("site.record.page.policy"), digest(toHex(sha256(utf8(log.policy))))),
    others.length > 0 && [paragraph(say("site.record.page.others")), list(others)],
    offerPolicy(screen, log),
    paragraph(say("site.record.page.check")),
    command("audit", "--log", log.source.name, "--policy", POLICY_FILE),
    command("log", "mirror", "check", "--log", log.source.name, "--policy", POLICY_FILE),
  ];
}
