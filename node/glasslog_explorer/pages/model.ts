/** The model page: four questions with their answers, then the timeline, the lineage and the limits. */

import { type ArtifactRef, describeModel, listUnweighedAbout, type ModelPage } from "../claims/index.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import { leadWithClaims, readClaimPlace, showUnclaimed, titleOf } from "./claims.ts";
import {
  answer,
  aside,
  button,
  citedSentence,
  code,
  command,
  labLink,
  limits,
  list,
  paragraph,
  section,
  sources,
  tree,
  warnings,
} from "./components.ts";
import { type Child, element, joined, plainText, textNode } from "./dom.ts";
import { showUnweighed } from "./entries.ts";
import { showSearch } from "./look-up.ts";
import { offerPolicy, offerProofs, POLICY_FILE } from "./proofs.ts";
import { describeSeat, showPublisher } from "./publishers.ts";
import type { Page, Screen } from "./screen.ts";
import { type Visit, visit } from "./session.ts";

export const showModel: Page = async (screen, argument) => {
  screen.begin(say("site.model.title"));
  const opened = await visit();
  const { log, finder } = opened;
  const { digest, publisher } = readClaimPlace(argument);
  const content = digest && (await describeModel(finder, digest, log, publisher));
  if (!content) return screen.isLive ? showSearch(screen, digest ? toHex(digest) : argument) : undefined;
  if ("publisher" in content) return showUnclaimed(screen, opened, content);
  const { thing, competing } = content;
  const [claims, byline, timeline, unweighed] = await Promise.all([
    leadWithClaims(log, competing, thing.author),
    describeByline(opened, thing),
    describeTimeline(log, content),
    listUnweighedAbout(finder, content.up).then((found) => showUnweighed(opened, found)),
  ]);
  await screen.show(opened, {
    title: titleOf(competing, thing.name, publisher),
    lead: [
      claims,
      byline,
      content.releases.slice(0, 1).map((sentence) => aside(citedSentence(sentence))),
      warnings(content.warnings),
    ],
    body: [
      content.isCut && paragraph(element("b", {}, say("site.cut"))),
      content.answers.map(answer),
      section(say("site.model.timeline"), timeline),
      section(say("site.family.up"), tree(content.up)),
      section(say("site.family.down"), tree(content.down)),
      section(say("site.model.missing"), list(content.missing.map(citedSentence))),
      unweighed,
      limits(say("site.limits.truth"), say("limits.omission"), say("site.limits.service"), say("site.limits.rules")),
      section(say("site.further"), offerMore(screen, opened, content)),
    ],
  });
};

/** Describe who attested an artifact, in which jurisdiction, and when. */
export async function describeByline({ log, finder }: Visit, { index }: ArtifactRef): Promise<Child> {
  const entry = index === null ? null : await finder.entry(index);
  if (!entry) return null;
  const { time, isBounded } = await log.date(entry.index);
  const date = say(isBounded ? "site.date.stated" : "site.date.stated-claimed", { day: { time } });
  const parts = [labLink(entry.author.name), describeSeat(entry), date, sources([entry.index])];
  return [aside(joined(parts, " · ")), entry.relayed && (await showPublisher(log, entry.relayed.publisher))];
}

async function describeTimeline(log: Log, { timeline }: ModelPage): Promise<Child> {
  const moments = timeline.map(async ({ kind, sentence, index }) => {
    const { time, isBounded } = await log.date(index);
    const day = isBounded ? { time } : say("site.date.claimed", { day: { time } });
    const head = [element("b", {}, kind), textNode(" · "), element("span", { class: "soft" }, day)];
    return element("li", {}, element("p", {}, head), paragraph(sentence, sources([index])));
  });
  return moments.length > 0 && element("ol", { class: "timeline" }, await Promise.all(moments));
}

function offerMore(screen: Screen, opened: Visit, { thing, competing, same, indices }: ModelPage): Child {
  const { log } = opened;
  const [copy, root] = [log.source.name, toHex(thing.digest)];
  const order = ["--policy", POLICY_FILE, "--policy-source", copy, "--question", plainText(say("site.model.question"))];
  const isClaim = competing.claims.length > 1 && competing.claims.some((claim) => claim.thing.author === thing.author);
  const publisher = (isClaim || sponsorOf(thing.author)) && thing.author ? ["--publisher", thing.author] : [];
  const court = [
    paragraph(say("site.model.court.about")),
    offerPolicy(screen, log),
    command("log", "report", copy, "--model", root, ...publisher, ...order, "-o", "report.pdf"),
  ];
  const folded = (label: Child, content: Child) => element("details", {}, element("summary", {}, label), content);
  return [
    offerProofs(screen, opened, indices),
    paragraph(button(say("site.print"), () => print())),
    folded(same.question, paragraph(same.says, ...same.more, sources(same.indices))),
    folded(say("site.model.court"), court),
    folded(say("site.model.wrong"), paragraph(say("site.model.wrong.about"))),
    aside(say("site.fingerprint"), code(root)),
  ];
}
