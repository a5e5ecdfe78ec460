/** The page of a pinned model: who received which files from where, what its model card claims, and its family. */

import { distinct } from "../claims/claim.ts";
import { resourceName } from "../claims/formatting.ts";
import { describeState } from "../claims/index.ts";
import { type LoggedPin, namePin, rootOf, toPinRef } from "../claims/logged-pins.ts";
import { describePin, type Observation, type PinPage } from "../claims/pin.ts";
import { readHubRepository } from "../search/matching.ts";
import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { showAnswer } from "./answer.ts";
import { describeDay } from "./claims.ts";
import {
  aside,
  chips,
  code,
  command,
  describeParameters,
  description,
  digest,
  facts,
  fileSizes,
  hubLink,
  labLink,
  limits,
  list,
  nameCaution,
  panel,
  paragraph,
  popup,
  sources,
  type Tone,
  tag,
} from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { drawFamily } from "./family.ts";
import { listPins, namePinners } from "./pin-rows.ts";
import { offerProofs, POLICY_FILE } from "./proofs.ts";
import { describeSeat, showCredit } from "./publishers.ts";
import { href } from "./routes.ts";
import type { Page } from "./screen.ts";
import { nameSource, type Visit, visit } from "./session.ts";
import { showNotes, showWork, withState } from "./status.ts";

const FILES_SHOWN = 12;
const STATES: Record<Observation["state"], [label: string, tone: Tone]> = {
  same: ["site.pin.state.same", "checked"],
  different: ["site.pin.state.different", "flagged"],
  other: ["site.pin.state.other", "plain"],
  withdrawn: ["site.status.pin-withdrawn", "plain"],
  doubted: ["site.status.key", "flagged"],
};

export const showPin: Page = async (screen, argument) => {
  screen.begin(say("site.pin.title"));
  const opened = await visit();
  const { log, finder } = opened;
  const isIndex = /^\d{1,15}$/.test(argument) && Number(argument) < log.size;
  const content = isIndex && (await describePin(finder, log, Number(argument)));
  if (!content) return screen.show(opened, { lead: element("p", { class: "panel missing" }, say("site.pin.unknown")) });
  const { pin, status, related, claimed } = content;
  const [answer, notes, claims, day, family, observations, others, credit] = await Promise.all([
    showAnswer(screen, opened, content),
    showNotes(opened, status.notes),
    Promise.all(
      claimed.map(async (thing) =>
        joined([await showWork(opened, thing), say("site.list.by", { author: thing.author ?? "" })]),
      ),
    ),
    describeDay(log, pin.index),
    drawFamily(screen, opened, status),
    showObservations(opened, content),
    listPins(opened, related),
    showCredit(log, pin.entry),
  ]);
  const cited = [
    ...content.observations.map(({ pin }) => pin.index),
    ...status.warnings.flatMap(({ indices }) => indices),
  ];
  const described = element(
    "div",
    { class: "described" },
    element("p", { class: "soft small" }, say("site.pin.meaning")),
    pin.predicate.description && description(pin.author, pin.predicate.description),
    showChips(pin),
  );
  await screen.show(opened, {
    kicker: say("site.pin.title"),
    title: status.name,
    byline: [
      nameCaution(namePin(pin)),
      aside(joined([namePinners([pin]), describeSeat(pin.entry), day, sources([pin.index])], " · ")),
    ],
    actions: [
      linkRepository(pin),
      popup(say("site.model.proofs"), offerProofs(screen, opened, [...new Set(cited)])),
      element("a", { class: "go", href: `${href("file", "pin")}/${pin.index}` }, say("site.model.check")),
    ],
    lead: [
      answer,
      status.isCut && aside(say("site.cut")),
      described,
      notes,
      panel(say("site.pin.claimed"), list(claims)),
      family,
    ],
    body: [
      observations,
      showCard(pin),
      panel(say("site.model.files"), showFiles(pin)),
      panel(say("site.pin.others"), others),
      limits(say("site.limits.truth"), say("site.check.limit")),
    ],
    side: [panel(say("site.publisher.role"), credit), panel(say("site.model.facts"), showFacts(pin))],
  });
};

function showChips({ predicate: { cardLicense: licence, parameters } }: LoggedPin): Child {
  return chips([licence && say("site.pin.licence", { licence }), describeParameters(parameters)]);
}

/** Only a well-formed Hub repository becomes a link. Any other source is the pinner's text, and stays text. */
function linkRepository({ predicate: { source, commit } }: LoggedPin): Child {
  const repository = readHubRepository(source);
  return repository && commit ? hubLink(repository, commit) : null;
}

async function showObservations({ log, finder }: Visit, { observations, status }: PinPage): Promise<Child> {
  const agreeing = observations.filter(({ state }) => state === "same").map(({ pin }) => pin);
  const pinners = distinct(agreeing, ({ author }) => author);
  const rows = observations.map(async ({ pin, state }, place) => {
    const [label, tone] = STATES[state];
    // The page's own pin is what the others are compared with.
    const mark = place === 0 && state === "same" ? tag(say("site.pin.state.shown"), "stated") : tag(say(label), tone);
    const found = place === 0 ? status : await describeState(finder, toPinRef(pin));
    const link = element("a", { href: href("pin", pin.index) }, await describeDay(log, pin.index));
    const day = withState(link, found.thing, found.state);
    return [
      paragraph(labLink(pin.author), mark),
      aside(joined([describeSeat(pin.entry), day, sources([pin.index])], " · ")),
    ];
  });
  const summary =
    pinners.length > 1
      ? describeAgreement(pinners)
      : observations.length === 1 && !status.isCut && say("site.pin.alone");
  return panel(say("site.pin.observers"), [
    summary && element("p", { class: "says" }, summary),
    list(await Promise.all(rows), "entries"),
  ]);
}

/** The log records no jurisdiction for a publisher. */
function describeAgreement(pins: readonly LoggedPin[]): Sentence {
  const authors = pins.map(({ entry }) => entry.author);
  const codes = new Set(authors.filter(({ role }) => role !== "publisher").map(({ jurisdiction }) => jurisdiction));
  const places = { list: [...codes].map((place) => ({ place })), and: true };
  if (authors.every(({ role }) => role === "validator")) return say("site.pin.confirmed.institutes", { places });
  return say("site.pin.confirmed", { count: pins.length, places });
}

function showCard({ predicate: { cardLicense, cardBaseModels, cardBaseModelRelation } }: LoggedPin): Child {
  const unstated = () => element("span", { class: "soft" }, say("model.claims.unstated"));
  const relation = cardBaseModelRelation && say(`lineage.relation.${cardBaseModelRelation}`);
  const bases = cardBaseModels.length > 0 && joined([{ list: cardBaseModels.map(resourceName) }, relation], " · ");
  return panel(say("site.pin.card"), [
    facts([
      [say("model.claims.licence"), cardLicense ?? unstated()],
      [say("site.pin.card.bases"), bases || unstated()],
    ]),
    aside(say("site.pin.card.about")),
  ]);
}

function showFiles({ predicate: { files, manifest, include } }: LoggedPin): Child {
  return [
    include.length > 0 && paragraph(say("site.pin.include", { patterns: { list: include } })),
    manifest && paragraph(say("site.pin.manifest")),
    fileSizes(files, FILES_SHOWN),
  ];
}

function showFacts(pin: LoggedPin): Child {
  const { source, commit, revision, parameters, tensors } = pin.predicate;
  const root = rootOf(pin);
  return [
    facts(
      [
        [say("site.pin.source"), code(source)],
        [say("site.pin.commit"), commit && digest(commit)],
        [say("site.pin.revision"), revision],
        [say("site.model.parameter-count"), parameters],
        [say("site.model.tensors"), tensors],
        [say("site.model.digest"), root && digest(toHex(root))],
      ],
      "stacked",
    ),
    element("h3", { class: "label" }, say("site.check.command")),
    showPinCommand(pin, "MODEL"),
  ];
}

/** Render the command that verifies a local path against a pinner's pins. */
export function showPinCommand({ author, entry }: LoggedPin, path: string): HTMLElement {
  const pinner = entry.relayed?.credit.name ?? author;
  return command("verify", path, "--pinned-by", pinner, "--log", nameSource(), "--policy", POLICY_FILE);
}
