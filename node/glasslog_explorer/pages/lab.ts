/** The page of a member or publisher: its profile, notices about its keys, and its attestations. */

import { describeLab } from "../claims/index.ts";
import { say } from "../sentences.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import { aside, citedSentence, limits, list, paragraph, section, warnings } from "./components.ts";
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
  const [publisher, members, content, counts, models, datasets, entries] = await Promise.all([
    finder.publisher(author),
    log.members(),
    describeLab(finder, author),
    finder.count({ by: "author", author }),
    newest(5, typeOf("model")),
    newest(5, typeOf("dataset")),
    newest(10),
  ]);
  const member = members.find((member) => member.name === author);
  if (isPublisher && !publisher)
    return screen.show(opened, { body: paragraph(say("site.publisher.unknown", { name: author })) });
  if (!publisher && !member && !entries)
    return screen.show(opened, { body: paragraph(say("site.lab.unknown", { name: author })) });
  const standing = member
    ? joined([say(`site.role.${member.role}`), { place: member.jurisdiction }], " · ")
    : say(publisher ? "site.publisher.role" : "site.lab.former");
  const isUnaccused = !publisher && !content.notices.length && !content.evidence.length && !content.isCut;
  await screen.show(opened, {
    title: author,
    lead: [
      aside(standing),
      publisher && (await showPublisher(log, publisher)),
      warnings([...content.evidence, ...content.notices]),
    ],
    body: [
      content.isCut && paragraph(element("b", {}, say("site.cut"))),
      !publisher &&
        paragraph(
          say("site.lab.statements", { count: counts.statements }),
          say("site.lab.sealed", { count: counts.sealed }),
          counts.sealed > 0 && say("seals.about"),
        ),
      isUnaccused && paragraph(say("site.lab.no-notices")),
      section(say("site.lab.about"), list(content.about.map(citedSentence))),
      section(say("site.search.models"), models),
      section(say("site.search.datasets"), datasets),
      section(say("site.lab.newest"), entries),
      limits(say("site.limits.truth"), say("limits.omission"), say("limits.keys")),
    ],
  });
};
