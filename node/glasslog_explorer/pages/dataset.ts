/** The dataset page: its answer, then source, licence, opt-outs and personal data, then who trained on it and on which terms. */

import { filterKinds, readClaim } from "../claims/claim.ts";
import type { Dataset } from "../claims/declarations.ts";
import { formatDate } from "../claims/formatting.ts";
import { type Answer, type DatasetPage, describeDataset } from "../claims/index.ts";
import { listIds } from "../claims/publishers.ts";
import type { Finder } from "../search/types.ts";
import { type SentenceValue, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { showAnswer } from "./answer.ts";
import { showAnswerableSources } from "./answerable-sources.ts";
import { leadWithClaims, readClaimPlace, showUnclaimed, titleOf } from "./claims.ts";
import {
  aside,
  chips,
  description,
  digest,
  facts,
  fileSize,
  labLink,
  limits,
  nameCaution,
  panel,
  paragraph,
  popup,
  type Summary,
  sources,
  summaryCards,
  tag,
} from "./components.ts";
import { type Child, element, joined, plainText } from "./dom.ts";
import { drawFamily } from "./family.ts";
import { showSearch } from "./look-up.ts";
import { describeByline, describePublisher } from "./model.ts";
import { offerProofs } from "./proofs.ts";
import { href } from "./routes.ts";
import type { Page } from "./screen.ts";
import { visit } from "./session.ts";
import { showNotes } from "./status.ts";
import { showTrained } from "./trained.ts";

/** For each question that has a card, the short values that an attestation gives. The other questions are on terms. */
const CARDS: Record<string, (dataset: Dataset) => (SentenceValue | undefined)[]> = {
  source: ({ sourceCategory }) => sourceCategory.map((category) => say(`model.source.${category}`)),
  licence: ({ license }) => [license],
  reserved: ({ reservation }) => [reservation && say(`site.dataset.reserved.${reservation.reserved}`)],
  personal: ({ personalData }) => [personalData && say(`site.dataset.personal.${personalData}`)],
};

export const showDataset: Page = async (screen, argument) => {
  screen.begin(say("site.dataset.title"));
  const opened = await visit();
  const { finder } = opened;
  const { digest, publisher } = readClaimPlace(argument);
  const content = digest && (await describeDataset(finder, digest, publisher));
  if (!content) return screen.isLive ? showSearch(screen, digest ? toHex(digest) : argument) : undefined;
  if ("publisher" in content) return showUnclaimed(screen, opened, content);
  const { thing, competing, answers, isCut } = content;
  const entry = thing.index === null ? null : await finder.entry(thing.index);
  const [answer, claims, notes, byline, credit, [dataset], cards, family, trained, answerable] = await Promise.all([
    showAnswer(screen, opened, content),
    leadWithClaims(opened, competing, thing.author),
    showNotes(opened, content.notes),
    describeByline(opened, thing),
    describePublisher(opened, thing),
    readDatasets(finder, thing.index === null ? [] : [thing.index]),
    Promise.all(answers.filter(hasCard).map((answer) => summarize(finder, answer, isCut))),
    drawFamily(screen, opened, content),
    showTrained(opened, thing, listIds(entry)),
    showAnswerableSources(finder, entry),
  ]);
  const own = [nameCaution(thing.name), byline];
  // Until the reader selects a claim, the top of the page takes no side.
  const isUndecided = !!claims && publisher === undefined;
  const authors = competing.claims.flatMap((claim) => claim.thing.author ?? []).map(labLink);
  const described = element(
    "div",
    { class: "described" },
    isUndecided && own,
    description(thing.author, dataset?.description),
    dataset && showChips(dataset),
  );
  await screen.show(opened, {
    kicker: say("site.claims.kind.dataset"),
    title: titleOf(competing, content.name, publisher),
    byline: isUndecided ? aside(say("model.claims.author"), joined(authors, " · ")) : own,
    actions: [
      popup(say("site.model.proofs"), [
        paragraph(say("site.model.proofs.about")),
        offerProofs(screen, opened, content.indices),
      ]),
      element("a", { class: "go", href: href("text", thing.index ?? "") }, say("site.text-page.title")),
    ],
    lead: [
      answer,
      isCut && aside(say("site.cut")),
      claims,
      described,
      notes,
      answerable,
      summaryCards(cards),
      trained,
      family,
    ],
    body: [
      showTerms(answers.filter((answer) => !hasCard(answer))),
      limits(say("site.limits.truth"), say("site.limits.licence"), say("site.limits.trained")),
    ],
    side: [credit, panel(say("site.model.facts"), showFacts(content, dataset))],
  });
};

function topicOf({ question }: Answer): string {
  return question.name.split(".").at(-1) ?? "";
}

function hasCard(answer: Answer): boolean {
  return topicOf(answer) in CARDS;
}

async function readDatasets(finder: Finder, indices: readonly number[]): Promise<Dataset[]> {
  const entries = await Promise.all(indices.map((index) => finder.entry(index)));
  const claims = entries.flatMap((entry) => (entry && readClaim(entry)) ?? []);
  return filterKinds(claims, "dataset:v1").map(({ predicate }) => predicate);
}

/** The values come from the entries that the answer cites, so an author who stated two licences shows both. */
async function summarize(finder: Finder, answer: Answer, isCut: boolean): Promise<Summary> {
  const { says, more, indices, isAnswered } = answer;
  const stated = (await readDatasets(finder, indices)).flatMap((dataset) => CARDS[topicOf(answer)]?.(dataset) ?? []);
  const values = new Map(stated.flatMap((value) => (value ? [[plainText(value), value]] : [])));
  const absent = say(isCut ? "site.status.unread" : "model.card.unstated");
  return {
    heading: say(`site.dataset.card.${topicOf(answer)}`),
    value: values.size ? { list: [...values.values()] } : absent,
    detail: isAnswered && aside(says, ...more),
    foot: joined([values.size > 0 && tag(say("model.card.stated"), "stated"), sources(indices)]),
    tone: values.size ? "stated" : "missing",
  };
}

function showChips({ records, bytes }: Dataset): Child {
  return chips([
    records !== undefined && say("site.dataset.records", { count: records }),
    bytes !== undefined && fileSize(Number(bytes)),
  ]);
}

function showTerms(answers: readonly Answer[]): Child {
  const terms = answers.map(({ question, says, more, indices, isAnswered }) => [
    element("h3", { class: "soft small" }, question),
    isAnswered ? paragraph(says, ...more, sources(indices)) : aside(says),
  ]);
  return panel(say("site.claims.kind.rights"), terms, answers.some((one) => one.isAnswered) ? "plain" : "missing");
}

function showFacts({ thing }: DatasetPage, dataset: Dataset | undefined): Child {
  const { issuer, identifier, issued, languages = [], files = [] } = dataset ?? {};
  return [
    facts([
      [say("site.dataset.issuer"), issuer?.name],
      [say("site.dataset.issued"), issued && formatDate(issued)],
      [say("site.dataset.identifier"), identifier],
      languages.length > 0 && [say("site.language"), { list: languages }],
      files.length > 0 && [say("site.dataset.files"), files.length],
    ]),
    element("p", { class: "small" }, joined([say("site.fingerprint"), digest(toHex(thing.digest))])),
  ];
}
