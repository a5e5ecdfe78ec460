/** Render a withheld entry: what its block's header proves, and the notices about it (withholding.md, WH2 and WH3). */

import { describeNoticeOfWithholding, describeType, describeWithheld } from "../claims/withheld-text.ts";
import type { WithheldEntry, WithholdingNotice } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { aside, facts, labLink, list, notice, panel, paragraph, sources, tag } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { href } from "./routes.ts";

/** The most withheld entries that are named at the top of a page. */
const NAMED_MAX = 4;

/** Return the page that takes a withheld entry's place. `date` is the line with its date. */
export function showWithheld(entry: WithheldEntry, date: Child) {
  const { index, author, type } = entry;
  const identifiers = facts(
    [[say("site.entry.index"), String(index)], type !== null && [say("site.entry.type"), describeType(type)]],
    "stacked",
  );
  return {
    kicker: say("site.withheld.kind"),
    byline: [aside(labLink(author.name)), date],
    lead: notice(entry.isExplained ? "missing" : "flagged", say("site.withheld.title"), describeStanding(entry)),
    body: panel(say("site.withheld.notices"), showNotices(entry)),
    side: panel(say("site.entry.identifiers"), identifiers),
  };
}

export async function withheldRow(entry: WithheldEntry, log: Log): Promise<Child> {
  const { index, author, type } = entry;
  const { time } = await log.date(index);
  const by = type === null ? author.name : say("site.entry.by", { kind: describeType(type), author: author.name });
  return [
    paragraph(element("a", { href: href("entry", index) }, say("site.withheld.kind"))),
    aside(joined([by, { time }, sources([index])], " · ")),
    element("div", { class: "small" }, describeStanding(entry), showNotices(entry)),
  ];
}

/** Name the withheld entries on which a page may depend. */
export function nameWithheld(entries: readonly WithheldEntry[]): Child[] {
  // An explained one may be missing only from a list of relatives, so the page's answer says whether it matters.
  const describe = (entry: WithheldEntry) =>
    entry.isExplained
      ? say("site.withheld.missing", { index: String(entry.index), author: entry.author.name })
      : describeWithheld(entry);
  const named = entries.slice(0, NAMED_MAX).map((entry) => joined([describe(entry), sources([entry.index])]));
  const others = entries.slice(NAMED_MAX).map(({ index }) => index);
  return others.length ? [...named, joined([say("site.withheld.others"), sources(others)])] : named;
}

function describeStanding({ isExplained, standIn }: WithheldEntry): HTMLElement {
  if (standIn?.restatedAt !== undefined) return paragraph(say("site.withheld.restated"), sources([standIn.restatedAt]));
  return paragraph(say(isExplained ? "site.withheld.confirmed" : "site.withheld.unconfirmed"));
}

function showNotices({ notices }: WithheldEntry): Child {
  return list(notices.map(showNotice), "entries") ?? aside(say("site.withheld.no-notice"));
}

function showNotice({ index, author, says, describesStub }: WithholdingNotice): Child {
  const mismatch = !describesStub && tag(say("site.withheld.mismatch"), "flagged");
  return paragraph(mismatch, describeNoticeOfWithholding(author, says), sources([index]));
}
