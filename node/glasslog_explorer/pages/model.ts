/** The model page: its answer, its family and its training, with plain facts at the side. */

import { Claims } from "../claims/claim-lookup.ts";
import {
  type ArtifactRef,
  addressOf,
  describeModel,
  identify,
  listUnweighedAbout,
  type ModelPage,
  writeUnknown,
} from "../claims/index.ts";
import { findPins } from "../claims/logged-pins.ts";
import { isAllSearched } from "../search/index.ts";
import { readHubRepository } from "../search/matching.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import { showAnswer } from "./answer.ts";
import { describeDay, leadWithClaims, readClaimPlace, showUnclaimed, titleOf } from "./claims.ts";
import {
  aside,
  button,
  chips,
  citedSentence,
  code,
  command,
  copyButton,
  describeParameters,
  description,
  facts,
  fileSizes,
  fold,
  hubLink,
  labLink,
  limits,
  list,
  nameCaution,
  panel,
  paragraph,
  popup,
  preformatted,
  digest as showDigest,
  sources,
} from "./components.ts";
import { type Child, element, joined, plainText } from "./dom.ts";
import { showUnweighed } from "./entries.ts";
import { drawFamily } from "./family.ts";
import { distinguishLinks, unlinkRepeats } from "./link-texts.ts";
import { showSearch } from "./look-up.ts";
import { showPin } from "./pin.ts";
import { showPinsOfWeights } from "./pin-rows.ts";
import { offerPolicy, offerProofs, POLICY_FILE } from "./proofs.ts";
import { describeSeat, showPublisher } from "./publishers.ts";
import { href, hrefOf } from "./routes.ts";
import { MAIN, type Page, type Screen } from "./screen.ts";
import { type Visit, visit } from "./session.ts";
import { showStages } from "./stages.ts";
import { showNotes } from "./status.ts";
import { describeCoverage } from "./verification-state.ts";

/** The most files that are shown without unfolding. */
const FILES_SHOWN = 4;

export const showModel: Page = async (screen, argument) => {
  screen.begin(say("site.model.title"));
  const opened = await visit();
  const { log, finder } = opened;
  const { digest, publisher } = readClaimPlace(argument);
  if (!digest) return screen.isLive ? showSearch(screen, argument) : undefined;
  const content = await describeModel(finder, digest, publisher);
  if (!content) return showUnknown(screen, opened, digest);
  if ("publisher" in content) return showUnclaimed(screen, opened, content);
  const { thing, competing, about } = content;
  const [answer, claims, notes, byline, credit, unweighed, family, training, pins] = await Promise.all([
    showAnswer(screen, opened, content),
    leadWithClaims(opened, competing, thing.author),
    showNotes(opened, content.notes),
    describeByline(opened, thing),
    describePublisher(opened, thing),
    listUnweighedAbout(finder, content.up).then((found) => showUnweighed(opened, found)),
    drawFamily(screen, opened, content),
    showStages(screen, opened, content),
    showPinsOfWeights(opened, thing.digest),
  ]);
  const isClaimed = thing.author !== null;
  const own = [nameCaution(thing.name), byline];
  // Until the reader selects a claim, the top of the page takes no side.
  const isUndecided = !!claims && publisher === undefined;
  const authors = competing.claims.flatMap((claim) => claim.thing.author ?? []).map(labLink);
  const { organisation } = about;
  const described = element(
    "div",
    { class: "described" },
    isUndecided && own,
    !!organisation && element("p", { class: "soft small" }, say("site.model.organisation", { organisation })),
    description(thing.author, about.description),
    showChips(content),
  );
  await screen.show(opened, {
    kicker: say("site.claims.kind.model"),
    title: titleOf(competing, content.name, publisher),
    byline: isUndecided ? aside(say("model.claims.author"), joined(authors, " · ")) : own,
    actions: await offerActions(screen, opened, content),
    lead: [answer, content.isCut && !content.isPartlyRead && aside(say("site.cut")), claims, described, notes, family],
    body: [
      training,
      isClaimed && panel(say("site.model.gaps"), list(content.missing.map(citedSentence), "small"), "missing"),
      pins,
      unweighed,
      showLimits(log),
    ],
    side: [credit, panel(say("site.model.facts"), showFacts(content))],
  });
  if (!screen.isLive) return;
  distinguishLinks(MAIN);
  unlinkRepeats(MAIN);
};

/** Say that no model has this digest. A single pin of it is shown instead, and anything else as a search shows it. */
async function showUnknown(screen: Screen, opened: Visit, digest: Uint8Array): Promise<void> {
  const [match, ...more] = await findPins(new Claims(opened.finder), [digest]);
  if (match && !match.isPart && !more.length)
    return screen.isLive ? showPin(screen, String(match.pin.index)) : undefined;
  const [{ things, others, hasMore }, coverage] = await Promise.all([
    identify(opened.finder, [digest]),
    opened.finder.coverage(),
  ]);
  const withheld = opened.finder.withheld.met;
  if (things.length || (others.length && !withheld.length))
    return screen.isLive ? showSearch(screen, toHex(digest)) : undefined;
  const isSearched = !hasMore && (await isAllSearched(opened.finder));
  const said = [
    isSearched && paragraph(say("site.unknown.digest"), say("site.model.unknown.about")),
    !isSearched && paragraph(say("site.unknown.unsure"), say("site.unknown.no-accusation")),
    paragraph(say("site.fingerprint"), showDigest(toHex(digest))),
    element("p", { class: "soft small" }, joined(describeCoverage(coverage))),
  ];
  const check = element("a", { class: "go", href: href("file") }, say("site.model.check"));
  await screen.show(opened, {
    kicker: say("site.claims.kind.model"),
    title: say(isSearched ? "site.model.unknown" : "site.model.title"),
    lead: [
      await showAnswer(screen, opened, { answer: writeUnknown(digest, { isSearched, withheld }), writeFull: null }),
      element("div", {}, said),
      panel(say("site.further"), [paragraph(say("site.model.unknown.next")), paragraph(check)]),
    ],
  });
}

/** Describe who attested an artifact, in which jurisdiction, and when. */
export async function describeByline({ log, finder }: Visit, { index }: ArtifactRef): Promise<Child> {
  const entry = index === null ? null : await finder.entry(index);
  if (!entry) return null;
  const by = joined([say("model.claims.author"), labLink(entry.author.name)]);
  const parts = [by, describeSeat(entry), await describeDay(log, entry.index), sources([entry.index])];
  return aside(joined(parts, " · "));
}

/** Render the ID and admissions of an artifact's publisher. Null if a member attested it. */
export async function describePublisher({ log, finder }: Visit, { index }: ArtifactRef): Promise<Child> {
  const { relayed } = (index !== null && (await finder.entry(index))) || {};
  const details = relayed && element("div", { class: "small" }, await showPublisher(log, relayed.publisher));
  return panel(say("site.publisher.role"), details);
}

function showChips({ about: { licences, architecture, parameters, format } }: ModelPage): Child {
  return chips([
    licences.length > 0 && say("site.model.licence", { licence: { list: licences } }),
    architecture,
    describeParameters(parameters),
    format,
  ]);
}

function showFacts({ thing, about }: ModelPage): Child {
  const block = (label: string, ...content: Child[]) => [element("h3", { class: "label" }, say(label)), content];
  const releases = about.releases.map(({ version, index }) =>
    joined([say("site.model.version", { version }), sources([index])], " · "),
  );
  return [
    facts([
      [say("site.model.architecture"), about.architecture],
      [say("site.model.parameter-count"), about.parameters],
      [say("site.model.tensors"), about.tensors],
      [say("site.model.releases"), list(releases, "tight")],
      [say("site.model.released"), about.placed],
    ]),
    about.files.length > 0 && block("site.model.files", fileSizes(about.files, FILES_SHOWN)),
    !!about.purl && block("site.claims.kind.release", code(about.purl), linkRelease(about.purl)),
    block("site.model.digest", showDigest(toHex(thing.digest))),
  ];
}

/** Link to the Hugging Face repository that a release names. Any other package URL stays text. */
function linkRelease(purl: string): Child {
  const [, path] = /^pkg:huggingface\/([^@]+)@/.exec(purl) ?? [];
  const repository = path && readHubRepository(`hf://${path}`);
  return !!repository && paragraph(hubLink(repository));
}

function showLimits(log: Log): Child {
  const isConsortium = log.independence.kind === "consortium";
  const remedy = say(isConsortium ? "site.model.wrong.about" : "site.model.wrong.controlled");
  return element(
    "div",
    {},
    limits(say("site.limits.truth"), say("limits.omission"), say("site.limits.service"), say("site.limits.rules")),
    fold(say("site.model.wrong"), paragraph(remedy)),
  );
}

async function offerActions(screen: Screen, opened: Visit, content: ModelPage): Promise<Child> {
  const { log } = opened;
  const { thing, competing, indices } = content;
  const [copy, root] = [log.source.name, toHex(thing.digest)];
  const order = ["--policy", POLICY_FILE, "--policy-source", copy, "--question", plainText(say("site.model.question"))];
  const isClaim = competing.claims.length > 1 && competing.claims.some((claim) => claim.thing.author === thing.author);
  const publisher = (isClaim || sponsorOf(thing.author)) && thing.author ? ["--publisher", thing.author] : [];
  const proofs = [
    paragraph(say("site.model.proofs.about")),
    offerProofs(screen, opened, indices),
    element("h3", {}, say("site.model.court")),
    paragraph(say("site.model.court.about")),
    offerPolicy(screen, log),
    command("log", "report", "--log", copy, "--model", root, ...publisher, ...order, "-o", "report.pdf"),
  ];
  const files = `${href("file", toHex(addressOf(thing)))}/${encodeURIComponent(thing.author ?? "")}`;
  return [
    thing.author !== null && popup(say("site.model.cite"), await offerCitation(log, content)),
    popup(say("site.model.proofs"), proofs),
    thing.author !== null && element("a", { class: "go", href: files }, say("site.model.check")),
  ];
}

/** A citation names the entry and the checkpoint, so that it can be verified against any copy of the log. */
async function offerCitation(log: Log, { thing, name, state }: ModelPage): Promise<Child> {
  const index = thing.index ?? 0;
  const citation = say("site.model.citation", {
    author: thing.author ?? "",
    name,
    day: await describeDay(log, index),
    digest: toHex(thing.digest),
    origin: log.origin,
    index: String(index),
    size: String(log.size),
  });
  const address = location.protocol.startsWith("http") ? ` ${new URL(hrefOf(thing) ?? "", location.href)}` : "";
  const status = say("site.model.citation.status", { state: say(`answer.state.${state}`) });
  const text = plainText({ sentences: [citation, status] }).replace(/[\u2068\u2069]/g, "") + address;
  return [
    preformatted(text),
    paragraph(
      copyButton(text),
      button(say("site.print"), () => print(), "quiet"),
    ),
  ];
}
