/** The page of a member or publisher: its profile, notices about its keys, and its attestations. */

import { readClaim } from "../claims/claim.ts";
import { describeLab, type LabPage } from "../claims/index.ts";
import type { Finder } from "../search/types.ts";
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
import { element, joined } from "./dom.ts";
import { listEntries, typeOf } from "./entries.ts";
import { showPublisher } from "./publishers.ts";
import type { Page } from "./screen.ts";
import { visit } from "./session.ts";

export const showLab: Page = async (screen, author) => {
  const isPublisher = sponsorOf(author) !== null;
  screen.begin(say(isPublisher ? "site.publisher.title" : "site.lab.title"));
  const opened = await visit();
  const { log, finder } = opened;
  const newest = (most: number, type?: string) =>
    listEntries(screen, finder, { query: { by: "author", author, type }, newestFirst: true, most });
  const [publisher, members, content, models, datasets, entries] = await Promise.all([
    finder.publisher(author),
    log.members(),
    describeLab(finder, author),
    newest(5, typeOf("model")),
    newest(5, typeOf("dataset")),
    newest(10),
  ]);
  const member = members.find((member) => member.name === author);
  if (!publisher && (isPublisher || (!member && !entries))) {
    const unknown = say(isPublisher ? "site.publisher.unknown" : "site.lab.unknown", { name: author });
    return screen.show(opened, { lead: element("p", { class: "panel missing" }, unknown) });
  }
  const standing = member
    ? joined([say(`site.role.${member.role}`), { place: member.jurisdiction }], " · ")
    : say(publisher ? "site.publisher.role" : "site.lab.former");
  const ofMember = publisher ? [] : [await countEntries(finder, author), describeKeys(content)];
  await screen.show(opened, {
    kicker: say(publisher ? "site.publisher.title" : "site.lab.title"),
    title: author,
    byline: [aside(standing), publisher && element("div", { class: "small" }, await showPublisher(log, publisher))],
    lead: [
      warnings([...content.evidence, ...content.notices]),
      content.isCut && notice("missing", say("site.status.unread"), paragraph(say("site.cut"))),
      summaryCards([await describeProfile(finder, content), ...ofMember]),
    ],
    body: [
      panel(say("site.search.models"), models),
      panel(say("site.search.datasets"), datasets),
      panel(say("site.lab.newest"), entries),
      limits(say("site.limits.truth"), say("limits.omission"), say("limits.keys")),
    ],
  });
};

async function describeProfile(finder: Finder, { about: [newest, ...earlier] }: LabPage): Promise<Summary> {
  const heading = say("site.lab.about");
  const [entry] = await Promise.all((newest?.indices ?? []).map((index) => finder.entry(index)));
  const claim = entry && readClaim(entry);
  if (!newest || claim?.kind !== "author:v1") return { heading, value: say("site.lab.none"), tone: "missing" };
  return {
    heading,
    value: claim.predicate.organisation.name,
    detail: [aside(newest.sentence), list(earlier.map(citedSentence), "soft")],
    foot: joined([tag(say("site.dataset.stated"), "stated"), sources(newest.indices)]),
  };
}

async function countEntries(finder: Finder, author: string): Promise<Summary> {
  const { statements, sealed } = await finder.count({ by: "author", author });
  const detail = sealed > 0 && aside(say("site.lab.sealed", { count: sealed }), say("seals.about"));
  return { heading: say("site.lab.statements"), value: statements, detail };
}

function describeKeys({ notices, evidence, isCut }: LabPage): Summary {
  const heading = say("site.lab.keys");
  const count = notices.length + evidence.length;
  if (count) return { heading, value: count, tone: "flagged" };
  if (isCut) return { heading, value: say("site.status.unread"), tone: "missing" };
  return { heading, value: say("site.lab.none"), detail: aside(say("site.lab.no-notices")) };
}
