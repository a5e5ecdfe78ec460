/** The search box and the results for a name, a URL, a lab or a digest. */

import { searchUnclaimed } from "../claims/status.ts";
import { GRADE, gradeNames, isResult, parseQuery, QUERY_MAX } from "../search/matching.ts";
import { say } from "../sentences.ts";
import { isPublisherName } from "../verifier/fields.ts";
import { aside, button, paragraph, section, sources } from "./components.ts";
import { type Child, element, plainText } from "./dom.ts";
import { listByStanding } from "./entries.ts";
import { feedFrom, groupOfPins, groupOfPublishers } from "./lists.ts";
import { publisherRow } from "./publishers.ts";
import { isPinned, type Row, SHORT_LOG, showListing } from "./results.ts";
import { goTo, href, readDigest } from "./routes.ts";
import type { Page, Screen } from "./screen.ts";
import { describeIdentity } from "./search-result.ts";
import { type Visit, visit } from "./session.ts";
import { describeCoverage } from "./verification-state.ts";

export { showList } from "./lists.ts";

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
  const digest = readDigest(text);
  const publisher = digest && (await publisherRow(opened, digest));
  const lead = digest
    ? [section(say("site.search.publishers"), publisher), await describeIdentity(opened, { digests: [digest] })]
    : await searchNames(screen, opened, text, opened.log.size <= SHORT_LOG);
  await screen.answer(opened, text, lead);
};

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
  const isFound = ({ grade }: Row) => isResult(query, grade);
  const groupOf = (kind: Row["kind"]) => ({
    heading: say(`site.list.${kind}`),
    takes: (row: Row) => isFound(row) && !row.isOfPublisher && !isPinned(row) && row.kind === kind,
  });
  const rows = await showListing(screen, opened, {
    feeds: [feedFrom(labs.sort((lab, other) => lab.grade - other.grade)), ...searches, unclaimed],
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
  return [
    /^\d{1,15}$/.test(text) && Number(text) < log.size && paragraph(sources([Number(text)])),
    element("div", { class: "small" }, aside(say("site.search.names"))),
    rows,
    /^(\w+:)?[0-9a-f]{12,}(…|\.\.\.)?$/i.test(text) && paragraph(say("site.search.part-digest")),
    screen.action(say("site.search.all"), others),
    element(
      "div",
      { class: "small" },
      aside(...describeCoverage(await finder.coverage())),
      listed > 0 && aside(say("site.search.listed", { count: listed }), say("site.search.inside"), distrust),
    ),
  ];
}
