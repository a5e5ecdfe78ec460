/** The page of a member or publisher: its profile, notices about its keys, and its attestations. */

import { readClaim } from "../claims/claim.ts";
import { describeLab, type LabPage } from "../claims/index.ts";
import type { Finder, Publisher } from "../search/types.ts";
import { say } from "../sentences.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import {
  aside,
  citedSentence,
  limits,
  list,
  notice,
  panel,
  paragraph,
  type Summary,
  sources,
  summaryCards,
  tag,
  warnings,
} from "./components.ts";
import { type Child, element, fill, joined, textNode } from "./dom.ts";
import { listEntries, typeOf } from "./entries.ts";
import { feedOf } from "./lists.ts";
import { showPublisher } from "./publishers.ts";
import { isPinned, isReleased, type Row, showListing } from "./results.ts";
import type { Page, Screen } from "./screen.ts";
import { type Visit, visit } from "./session.ts";
import { workLink } from "./status.ts";

const NEWEST = 5;

export const showLab: Page = async (screen, author) => {
  const isPublisher = sponsorOf(author) !== null;
  screen.begin(say(isPublisher ? "site.publisher.title" : "site.lab.title"));
  const opened = await visit();
  const { log, finder } = opened;
  const flagged = element("div", { hidden: true });
  const [publisher, members, content, works, entries] = await Promise.all([
    finder.publisher(author),
    log.members(),
    describeLab(finder, author),
    listWorks(screen, opened, author, flagged),
    listEntries(screen, finder, { query: { by: "author", author }, newestFirst: true, most: NEWEST }),
  ]);
  const member = members.find((member) => member.name === author);
  if (!publisher && (isPublisher || (!member && !entries))) {
    const unknown = say(isPublisher ? "site.publisher.unknown" : "site.lab.unknown", { name: author });
    return screen.show(opened, { lead: element("p", { class: "panel missing" }, unknown) });
  }
  const outsider = publisher ? "site.publisher.role" : "site.lab.former";
  const ofMember = publisher ? [] : [await countEntries(finder, author)];
  await screen.show(opened, {
    kicker: say(member ? `site.role.${member.role}` : outsider),
    title: author,
    byline: [
      member && aside({ place: member.jurisdiction }),
      publisher && element("div", { class: "small" }, await showPublisher(log, publisher)),
    ],
    lead: [
      flagged,
      warnings([...content.evidence, ...content.notices]),
      content.isCut && notice("missing", say("site.status.unread"), paragraph(say("site.cut"))),
      summaryCards([await describeProfile(finder, content, publisher), ...ofMember]),
    ],
    body: [
      works,
      !publisher && describeKeys(content),
      limits(say("site.limits.truth"), say("limits.omission"), say("limits.keys")),
    ],
    side: panel(say("site.lab.newest"), entries),
  });
};

/** List the author's releases, pins, other models and datasets, each with its status, and keep `flagged` up to date. */
async function listWorks(screen: Screen, opened: Visit, author: string, flagged: HTMLElement): Promise<HTMLElement> {
  const feed = (type: "release" | "model" | "pin" | "dataset") =>
    feedOf(opened.finder, { by: "author", author, type: typeOf(type) }, undefined, 2 * NEWEST);
  const listing = await showListing(screen, opened, {
    feeds: [feed("release"), feed("model"), feed("pin"), feed("dataset")],
    filters: ["model", "dataset", "flagged"],
    groups: [
      { heading: say("site.list.released"), takes: isReleased },
      { heading: say("site.list.pin"), takes: isPinned, note: aside(say("site.pin.meaning")) },
      { heading: say("site.search.datasets"), takes: ({ kind }) => kind === "dataset" },
      { heading: say("site.list.others"), takes: () => true },
    ],
    empty: (isOpen) => aside(say(isOpen ? "site.unknown.unsure" : "site.lab.no-works")),
    onFlagged: (rows, isOpen) => {
      fill(flagged, rows.length > 0 && describeFlagged(rows, isOpen)).hidden = !rows.length;
    },
  });
  return element("div", { class: "panel" }, listing);
}

function describeFlagged(rows: readonly Row[], isOpen: boolean): HTMLElement {
  const count = isOpen ? say("site.list.at-least", { count: rows.length }) : rows.length;
  const names = rows.slice(0, NEWEST).map(({ status }) => status?.work && workLink(status.work));
  return notice(
    "flagged",
    say("site.lab.flagged", { count }),
    paragraph(joined([...names, rows.length > NEWEST && textNode("…")], " · ")),
    element("p", { class: "small" }, say("site.list.about-flagged")),
  );
}

async function describeProfile(
  finder: Finder,
  { about: [newest, ...earlier] }: LabPage,
  publisher: Publisher | null,
): Promise<Summary> {
  const heading = say("site.lab.about");
  const [entry] = await Promise.all((newest?.indices ?? []).map((index) => finder.entry(index)));
  const claim = entry && readClaim(entry);
  const admitted = publisher && (await describeSponsorsWord(finder, publisher));
  if (!newest || claim?.kind !== "author:v1")
    return admitted ?? { heading, value: say("model.card.unstated"), tone: "missing" };
  return {
    heading,
    value: claim.predicate.organisation.name,
    detail: [aside(newest.sentence), list(earlier.map(citedSentence), "soft"), admitted?.detail],
    foot: joined([tag(say("model.card.stated"), "stated"), sources(newest.indices)]),
  };
}

/** Return the organisation that a publisher's latest admission states; null if none states one. */
async function describeSponsorsWord(finder: Finder, { names }: Publisher): Promise<Summary | null> {
  const newestFirst = names.map(({ latestIndex }) => latestIndex).sort((index, other) => other - index);
  for (const index of newestFirst) {
    const entry = await finder.entry(index);
    const admission = entry && readClaim(entry);
    if (admission?.kind !== "publisher:v1" || !admission.predicate.organisation) continue;
    const { name } = admission.predicate.organisation;
    const said = say("site.publisher.organisation.by", { sponsor: admission.author, name });
    return { heading: say("site.publisher.organisation"), value: name, detail: aside(said, sources([index])) };
  }
  return null;
}

async function countEntries(finder: Finder, author: string): Promise<Summary> {
  const { statements, sealed } = await finder.count({ by: "author", author });
  const detail = sealed > 0 && aside(say("site.lab.sealed", { count: sealed }), say("seals.about"));
  return { heading: say("site.lab.statements"), value: statements, detail };
}

/** Say that nothing speaks against a member's keys. Otherwise the top of the page has the warnings. */
function describeKeys({ notices, evidence, isCut }: LabPage): Child {
  const isClear = !notices.length && !evidence.length && !isCut;
  return isClear && panel(say("site.lab.keys"), aside(say("site.lab.no-notices")));
}
