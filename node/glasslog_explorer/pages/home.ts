/** The home page: what this is, the search box, the drop zone, the institutes and the newest models. */

import { parseQuery, readNamed } from "../search/matching.ts";
import { say } from "../sentences.ts";
import { aside, panel, paragraph } from "./components.ts";
import { type Child, element, fill, joined } from "./dom.ts";
import { typeOf } from "./entries.ts";
import { fileZone } from "./file.ts";
import { drawInstitutes } from "./governance.ts";
import { isBuiltForConsortium } from "./independence.ts";
import { feedOf } from "./lists.ts";
import { searchBox } from "./look-up.ts";
import { addRows, drawRow, isReleased, type Row, readStatus, SHORT_LOG } from "./results.ts";
import { href } from "./routes.ts";
import type { Page } from "./screen.ts";
import { type Visit, visit } from "./session.ts";

const NEWEST = 6;
/** With fewer releases than this, other models, such as checkpoints, fill the list. */
const RELEASES = 4;
/** An example stands among the page's own words, so it must not read as a sentence. */
const EXAMPLE = /^[\w./-]{2,32}$/;

export const showHome: Page = async (screen) => {
  const examples = element("p", { class: "examples soft small" });
  const purpose = say(isBuiltForConsortium() ? "site.look-up.about" : "site.look-up.about.controlled");
  const about = element("p", { class: "about soft" }, purpose);
  screen.begin(say("site.look-up.title"), about, searchBox("", "large"), examples, fileZone());
  const opened = await visit();
  const labs = (await opened.log.members()).filter(({ role }) => role === "author").map(({ name }) => name);
  const suggest = (rows: readonly Row[]) => screen.isLive && fill(examples, listExamples(rows, labs));
  let rows: Row[] = [];
  const newest = async () => {
    rows = await listNewest(opened);
    suggest(rows);
    const items = rows.map((row) => drawRow(row, undefined, true));
    return rows.length ? element("ul", { class: "entries rows" }, items) : paragraph(say("site.list.empty"));
  };
  // In a long log the newest models are far apart, and loading them would delay the answer for a dropped file.
  const models = opened.log.size <= SHORT_LOG ? await newest() : screen.action(say("site.home.load"), newest);
  const link = (place: string, name: string) => element("a", { href: place }, say(name));
  const lists = ["model", "dataset", "lab"].map((kind) => link(href("list", kind), `site.list.${kind}`));
  const way = (name: string, to: Child) =>
    panel(say(`site.home.${name}`), [aside(say(`site.home.${name}.about`)), paragraph(to)]);
  suggest(rows);
  await screen.show(opened, {
    hero: drawInstitutes(opened.log),
    body: panel(say("site.home.newest"), [models, paragraph(joined(lists, " · "))]),
    side: [
      way("writer", link(href("text"), "site.text-page.title")),
      way("reporter", link(href("list", "flagged"), "site.home.flagged")),
    ],
  });
};

/** Return the newest models with their statuses. Publishers' only fill the places that members' leave. */
async function listNewest(opened: Visit): Promise<Row[]> {
  const rows: Row[] = [];
  for (const from of ["members", "publishers"]) {
    if (rows.length === NEWEST) break;
    const feeds = (["release", "model"] as const).map((type) => feedOf(opened.finder, typeOf(type), from, NEWEST));
    const found = [...addRows(new Map(), (await Promise.all(feeds.map((feed) => feed.next()))).flat()).values()];
    const byAge = (row: Row, other: Row) => (other.entries[0]?.index ?? 0) - (row.entries[0]?.index ?? 0);
    const models = found.filter(({ kind }) => kind === "model").sort(byAge);
    const released = models.filter(isReleased);
    const chosen = new Set(released.length >= RELEASES ? released : [...released, ...models]);
    rows.push(...[...chosen].slice(0, NEWEST - rows.length).sort(byAge));
  }
  return Promise.all(rows.map(async (row) => ({ ...row, status: await readStatus(opened, row) })));
}

function listExamples(rows: readonly Row[], labs: readonly string[]): Child {
  const entries = rows.filter((row) => !row.isOfPublisher).flatMap((row) => row.entries);
  const names = entries.flatMap(({ statement }) => (statement && readNamed(statement)?.names) ?? []).map(parseQuery);
  const paths = names.filter(({ path }) => EXAMPLE.test(path));
  const chosen = [paths.find((name) => !name.isReference)?.path, paths.find(({ path }) => path.includes("/"))?.path];
  const links = [...chosen, labs[0]].map((text) => text && element("a", { href: href("search", text) }, text));
  return links.some(Boolean) && joined([say("site.home.try"), joined(links, " · ")]);
}
