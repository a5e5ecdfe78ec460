/** The entry page: a summary, the attestation as JSON, its proof, and the command that verifies it offline. */

import { filterKinds, readClaim } from "../claims/claim.ts";
import { Claims } from "../claims/claim-lookup.ts";
import { findSubjects } from "../claims/entry-subjects.ts";
import { examine } from "../claims/findings.ts";
import { GRADED } from "../claims/grading.ts";
import { describeCompeting, describeEntry, describeState } from "../claims/index.ts";
import type { CreditedEntry, Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { EntryDate, Value } from "../verifier/types.ts";
import { showCompeting } from "./claims.ts";
import {
  aside,
  code,
  digest,
  facts,
  fold,
  labLink,
  limits,
  list,
  panel,
  paragraph,
  preformatted,
} from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { linkEntry } from "./entries.ts";
import { offerProof } from "./proofs.ts";
import { describeSeat, showPublisher, warnOfStanding } from "./publishers.ts";
import type { Page } from "./screen.ts";
import { visit } from "./session.ts";
import { workLink } from "./status.ts";
import { showWithheld } from "./withheld.ts";

/** Return JSON as it was submitted (L4): digests as hexadecimal text, and every digit of large integers. */
function writeJson(value: Value, indent = ""): string {
  if (value instanceof Uint8Array) return `"${toHex(value)}"`;
  if (typeof value === "bigint") return String(value);
  if (value === null || typeof value !== "object") return JSON.stringify(value);
  const inner = `${indent}  `;
  const [open, close] = Array.isArray(value) ? "[]" : "{}";
  const lines = Object.entries(value).map(
    ([name, member]) =>
      `\n${inner}${Array.isArray(value) ? "" : `${JSON.stringify(name)}: `}${writeJson(member, inner)}`,
  );
  return `${open}${lines.join(",")}${lines.length ? `\n${indent}` : ""}${close}`;
}

export const showEntry: Page = async (screen, argument) => {
  const index = /^\d{1,15}$/.test(argument) ? Number(argument) : null;
  screen.begin(say("site.entry.title", { index: argument.slice(0, 20) }));
  const opened = await visit();
  const { log, finder } = opened;
  const explain = (reason: Child) => screen.show(opened, { lead: element("p", { class: "panel missing" }, reason) });
  if (index === null || index >= log.size) return explain(say("site.entry.beyond", { last: String(log.size - 1) }));
  const withheld = await finder.withheld.at(index);
  if (withheld) return screen.show(opened, showWithheld(withheld, showDate(await log.date(index))));
  const entry = await finder.entry(index);
  if (!entry) return explain(say("site.entry.own"));
  const { kind, title, sentence, isUnreadable } = describeEntry(entry);
  const { author, statement, relayed } = entry;
  const [date, subjects, competing] = await Promise.all([
    log.date(index),
    findSubjects(finder, entry),
    describeCompeting(finder, entry),
  ]);
  const works = await Promise.all(subjects.works.map((work) => describeState(finder, work)));
  const rows = [...works.map((work) => workLink(work)), subjects.cited && linkEntry(subjects.cited)].filter(Boolean);
  // The subject of a withdrawal or a segment has no name that a reader would know.
  const heading = subjects.cited ? kind : title || kind;
  const name = relayed?.credit.name;
  await screen.show(opened, {
    kicker: kind,
    byline: [
      aside(joined([labLink(author.name), name !== author.name && name, describeSeat(entry)], " · ")),
      showDate(date),
    ],
    lead: [warnOfStanding(entry), await showCompeting(opened, competing, author.name)],
    body: [
      panel(heading, [
        sentence && element("p", { class: "says" }, say("site.entry.says", { author: author.name, sentence })),
        subjects.works.some(({ pinned }) => pinned) && aside(say("site.pin.meaning")),
        await showGrading(finder, entry),
        isUnreadable && paragraph(say("site.entry.unreadable")),
        rows.length > 0 && [element("h3", { class: "soft small" }, say("site.entry.about")), list(rows, "entries")],
      ]),
      panel(say("site.proof.title"), offerProof(screen, log, entry)),
      statement && panel(say("site.entry.statement"), showJson(statement.value)),
      limits(say("site.limits.truth"), say("site.limits.standing")),
    ],
    side: [
      panel(say("site.entry.identifiers"), describeIdentifiers(entry)),
      relayed && panel(say("site.publisher.title"), await showPublisher(log, relayed.publisher)),
    ],
  });
};

function showDate({ time, isBounded, isOperators }: EntryDate): HTMLElement {
  const unbounded = isOperators ? "site.entry.date-operator" : "site.entry.date-claimed";
  return aside(say(isBounded ? "site.entry.date" : unbounded, { time: { time, clock: true } }));
}

/** Say how a finding's grade follows from its own numbers; null for any other entry. */
async function showGrading(finder: Finder, entry: CreditedEntry): Promise<Child> {
  const claim = readClaim(entry);
  const [finding] = filterKinds(claim ? [claim] : [], ...GRADED);
  if (!finding) return null;
  const examined = await examine(new Claims(finder), finding);
  return fold(say("site.finding.basis"), paragraph(...examined.facts));
}

/** The box scrolls, so the keyboard has to reach it. */
function showJson(value: Value): HTMLElement {
  return Object.assign(preformatted(writeJson(value)), { className: "scrolling", tabIndex: 0 });
}

function describeIdentifiers({ index, statement, relayed }: CreditedEntry): Child {
  return [
    facts(
      [
        [say("site.entry.index"), String(index)],
        statement && [say("site.entry.type"), code(statement.type)],
        statement && [say("site.entry.id"), digest(toHex(statement.id))],
      ],
      "stacked",
    ),
    relayed && aside(say("site.publisher.envelope"), digest(toHex(relayed.envelope.id))),
  ];
}
