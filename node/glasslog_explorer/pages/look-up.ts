/** The search box and the results for a name, a URL, a lab or a digest. */

import { describeEntry, describeState } from "../claims/index.ts";
import { searchUnclaimed } from "../claims/status.ts";
import { GRADE, gradeNames, isResult, type NameQuery, parseQuery, QUERY_MAX, readNamed } from "../search/matching.ts";
import type { CreditedEntry, Finder, NameHit, NameSearch } from "../search/types.ts";
import { say } from "../sentences.ts";
import { fromHex } from "../verifier/bytes.ts";
import { isPublisherName } from "../verifier/fields.ts";
import { aside, button, code, list, paragraph, section, sources } from "./components.ts";
import { type Child, element, plainText } from "./dom.ts";
import { entryRow, listByStanding } from "./entries.ts";
import { feedFrom, groupOfPins, groupOfPublishers } from "./lists.ts";
import { readAbbreviatedDigest, readPrintedName } from "./printed-names.ts";
import { publisherRow } from "./publishers.ts";
import { type Feed, isPinned, type Row, SHORT_LOG, showListing } from "./results.ts";
import { goTo, href, readDigest } from "./routes.ts";
import type { Page, Screen } from "./screen.ts";
import { describeIdentity } from "./search-result.ts";
import { type Visit, visit } from "./session.ts";
import { describeCoverage } from "./verification-state.ts";

export { showList } from "./lists.ts";

const RUN_TYPE = "urn:glasslog:predicate:training-run:v1";
/** The button that searches all entries finds any further ones. */
const RUNS_MAX = 8;

/** Return a search form. The header has a small one; the home page and the results have a large one. */
export function searchBox(text = "", size: "small" | "large" = "small"): HTMLElement {
  const label = plainText(say("site.look-up.search"));
  const placeholder = size === "large" ? label : plainText(say("site.look-up.go"));
  const attributes = { type: "search", dir: "auto", maxlength: String(QUERY_MAX), placeholder };
  const field = element("input", { ...attributes, "aria-label": label });
  Object.assign(field, { value: text, spellcheck: false, autocapitalize: "off" });
  const go = element("button", { class: size === "large" && "go" }, say("site.look-up.go"));
  const form = element("form", { role: "search", class: `search-box ${size}` }, field, go);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    if (field.value.trim()) goTo(href("search", field.value.trim()));
  });
  return form;
}

export const showSearch: Page = async (screen, argument) => {
  const text = argument.trim().slice(0, QUERY_MAX);
  screen.begin(say("site.look-up.go"), searchBox(text, "large"));
  const opened = await visit();
  await screen.answer(opened, text, await search(screen, opened, text));
};

async function search(screen: Screen, opened: Visit, typed: string): Promise<Child> {
  const text = await readPrintedName(opened, typed);
  const start = readAbbreviatedDigest(text);
  const digest = readDigest(text);
  const names = () => searchNames(screen, opened, text, opened.log.size <= SHORT_LOG);
  const isNamed = async () => (await opened.finder.find({ by: "name", text }, { most: 1 })).entries.length > 0;
  if (digest && !start) {
    // Some tools name a model by a hexadecimal ID. Such names come last, so that a rival's cannot pass for the digest.
    const [described, hasNames] = await Promise.all([describeDigest(opened, digest), isNamed()]);
    return [described, hasNames && (await names())];
  }
  if (!start) return names();
  // A name can consist of the same characters as a digest, and a rival's digest must not hide it.
  const [{ digests, isComplete }, hasNames] = await Promise.all([opened.finder.completeDigest(start), isNamed()]);
  if (digests.length === 0)
    return [paragraph(say(isComplete ? "site.search.no-digest" : "site.search.part-digest")), await names()];
  const describe = async (hex: string) =>
    element("section", {}, aside(code(hex)), await describeDigest(opened, fromHex(hex)));
  return [
    hasNames && (await names()),
    aside(say("site.search.abbreviated"), !isComplete && say("site.search.part-digest")),
    await Promise.all(digests.map(describe)),
  ];
}

async function describeDigest(opened: Visit, digest: Uint8Array): Promise<Child> {
  const publisher = await publisherRow(opened, digest);
  return [section(say("site.search.publishers"), publisher), await describeIdentity(opened, { digests: [digest] })];
}

/** A model is printed with its release's version if it has none of its own, so that version must find it too. */
function withReleasedVersions(finder: Finder, query: NameQuery, search: NameSearch): Feed {
  if (!query.version && !query.path.includes("@")) return search;
  const regrade = async (hit: NameHit): Promise<NameHit> => {
    const { entry, grade } = hit;
    const [model] = describeEntry(entry).things;
    const named = entry.statement && readNamed(entry.statement);
    if (grade !== GRADE.name || model?.kind !== "model" || !named) return hit;
    const { version } = await describeState(finder, { ...model, author: entry.author.name });
    return { entry, grade: Math.min(grade, gradeNames(query, { ...named, version })) };
  };
  return {
    get hasMore() {
      return search.hasMore;
    },
    next: async () => Promise.all((await search.next()).map(regrade)),
  };
}

/** Render the entries that mention a name. A source without an attestation of its own is found only in this way. */
async function listMentions({ finder }: Visit, query: NameQuery): Promise<Child> {
  const { entries, hasMore } = await finder.searchMentions(query);
  const rows = list(await Promise.all(entries.map((entry) => entryRow(entry, finder))), "entries");
  const rest = hasMore && paragraph(say("site.cut"));
  return section(say("site.search.mentions"), (rows || rest) && [rows, rest], "panel mentions");
}

/** A short log is searched `withoutLists`, which costs little there and relies on no server (J21). */
async function searchNames(screen: Screen, opened: Visit, text: string, withoutLists: boolean): Promise<Child> {
  const { log, finder } = opened;
  const query = parseQuery(text);
  const searches = (["members", "publishers"] as const).map((from) =>
    finder.searchNames(query, { from, withoutLists }),
  );
  const labs = [
    ...(await log.members()).map(({ name }) => ({
      lab: name,
      grade: gradeNames(query, { kind: "lab", names: [name] }),
    })),
    ...[text.toLowerCase()].filter(isPublisherName).map((lab) => ({ lab, grade: GRADE.exact })),
  ].filter(({ grade }) => grade < Infinity);
  const unclaimed = {
    hasMore: true,
    async next() {
      const hits = await searchUnclaimed(finder, query.path);
      this.hasMore = false;
      return hits.map((hit) => ({ ...hit, grade: gradeNames(query, { kind: "model", names: [hit.suspect.name] }) }));
    },
  };
  const runs = {
    hasMore: true,
    async next() {
      const found = await finder.find({ by: "name", text: query.path, type: RUN_TYPE }, { most: RUNS_MAX });
      this.hasMore = false;
      const grade = (entry: CreditedEntry) => gradeNames(query, { kind: "run", names: [describeEntry(entry).title] });
      return found.entries.map((entry) => ({ entry, grade: grade(entry) }));
    },
  };
  const isFound = ({ grade }: Row) => isResult(query, grade);
  const groupOf = (kind: Row["kind"]) => ({
    heading: say(`site.list.${kind}`),
    takes: (row: Row) => isFound(row) && !row.isOfPublisher && !isPinned(row) && row.kind === kind,
  });
  let isAttested = false;
  const rows = await showListing(screen, opened, {
    feeds: [
      feedFrom(labs.sort((lab, other) => lab.grade - other.grade)),
      ...searches.map((search) => withReleasedVersions(finder, query, search)),
      unclaimed,
      runs,
    ],
    filters: ["model", "dataset", "lab", "flagged"],
    groups: [
      groupOf("model"),
      groupOfPins(isFound),
      ...(["dataset", "lab", "entry"] as const).map(groupOf),
      groupOfPublishers(isFound),
      {
        heading: say("site.search.suggested"),
        takes: () => true,
        note: aside(say("site.search.inexact")),
        isAside: true,
      },
    ],
    empty: (isOpen) => [
      element("h2", {}, isOpen ? say("site.unknown.unsure") : say("site.search.miss", { text })),
      paragraph(say("site.search.by-files")),
    ],
    onRead(read) {
      isAttested = read.some(({ grade }) => grade === GRADE.exact);
    },
  });
  const listed = Math.max(...searches.map((search) => search.listed));
  const again = async () => {
    screen.wait(say("site.checking"));
    await screen.answer(opened, text, await searchNames(screen, opened, text, true));
  };
  const distrust = button(say("site.search.unlisted"), () => again().catch((error) => screen.fail(error)), "quiet");
  const others = async () =>
    (await listByStanding(screen, finder, { query: { by: "name", text: query.path } })) ??
    paragraph(say("site.search.nothing", { text: query.path }));
  const mentions = async () =>
    (await listMentions(opened, query)) || paragraph(say("site.search.no-mention", { text: query.path }));
  // This search reads many entries, so it waits for a request unless the log is short and nothing else has the name.
  const isNeeded = log.size <= SHORT_LOG && !isAttested;
  return [
    /^\d{1,15}$/.test(text) && Number(text) < log.size && paragraph(sources([Number(text)])),
    element("div", { class: "small" }, aside(say("site.search.names"))),
    rows,
    isNeeded ? await listMentions(opened, query) : screen.action(say("site.search.find-mentions"), mentions),
    screen.action(say("site.search.all"), others),
    element(
      "div",
      { class: "small" },
      aside(...describeCoverage(await finder.coverage())),
      listed > 0 && aside(say("site.search.listed", { count: listed }), say("site.search.inside"), distrust),
    ),
  ];
}
