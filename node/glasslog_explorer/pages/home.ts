/** The home page: what this is, the search box, the drop zone, the institutes, the newest models and the pins. */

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
import { addRows, drawRow, isPinned, isReleased, type Row, readStatus, SHORT_LOG } from "./results.ts";
import { href } from "./routes.ts";
import type { Page } from "./screen.ts";
import { type Visit, visit } from "./session.ts";

const NEWEST = 6;
/** The pinned models that are shown, and the newest pins that they are chosen from: several may pin one model. */
const [PINNED, PINS_READ] = [12, 36];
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
  let [rows, pinned]: [Row[], Row[]] = [[], []];
  const pins = element("div", { hidden: true });
  const newest = async () => {
    [rows, pinned] = await Promise.all([listNewest(opened), listPinned(opened)]);
    suggest([...rows, ...pinned]);
    if (pinned.length) fill(pins, await showPinned(opened, pinned)).hidden = false;
    return rows.length ? drawRows(rows) : paragraph(say("site.list.empty"));
  };
  // In a long log the newest models are far apart, and loading them would delay the answer for a dropped file.
  const models = opened.log.size <= SHORT_LOG ? await newest() : screen.action(say("site.home.load"), newest);
  const link = (place: string, name: string) => element("a", { href: place }, say(name));
  const lists = ["model", "dataset", "lab"].map((kind) => link(href("list", kind), `site.list.${kind}`));
  const way = (name: string, to: Child) =>
    panel(say(`site.home.${name}`), [aside(say(`site.home.${name}.about`)), paragraph(to)]);
  suggest([...rows, ...pinned]);
  const hasOnlyPins = !rows.length && pinned.length > 0;
  await screen.show(opened, {
    hero: drawInstitutes(opened.log),
    body: [!hasOnlyPins && panel(say("site.home.newest"), [models, paragraph(joined(lists, " · "))]), pins],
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

/** Return the most recently pinned models with their statuses. Publishers' only fill the places that members' leave. */
async function listPinned(opened: Visit): Promise<Row[]> {
  const rows = new Map<string, Row>();
  for (const from of ["members", "publishers"]) {
    if (rows.size < PINNED) addRows(rows, await feedOf(opened.finder, typeOf("pin"), from, PINS_READ).next());
  }
  const shown = [...rows.values()].filter(isPinned).slice(0, PINNED);
  return Promise.all(shown.map(async (row) => ({ ...row, status: await readStatus(opened, row) })));
}

async function showPinned({ finder }: Visit, rows: readonly Row[]): Promise<Child> {
  const count = async (type: "pin" | "release") => (await finder.count({ by: "type", type: typeOf(type) })).statements;
  const [pins, releases] = await Promise.all([count("pin"), count("release")]);
  return panel(say("site.list.pin"), [
    aside(say("site.pin.meaning")),
    drawRows(rows),
    paragraph(
      say("site.pin.counts", { pins, releases }),
      element("a", { href: href("list", "pin") }, say("site.pin.all")),
    ),
  ]);
}

function drawRows(rows: readonly Row[]): HTMLElement {
  const items = rows.map((row) => drawRow(row, undefined, true));
  return element("ul", { class: "entries rows" }, items);
}

function listExamples(rows: readonly Row[], labs: readonly string[]): Child {
  const entries = rows.filter((row) => !row.isOfPublisher).flatMap((row) => row.entries);
  const names = entries.flatMap(({ statement }) => (statement && readNamed(statement)?.names) ?? []).map(parseQuery);
  const paths = names.filter(({ path }) => EXAMPLE.test(path));
  const chosen = [paths.find((name) => !name.isReference)?.path, paths.find(({ path }) => path.includes("/"))?.path];
  const links = [...chosen, labs[0]].map((text) => text && element("a", { href: href("search", text) }, text));
  return links.some(Boolean) && joined([say("site.home.try"), joined(links, " · ")]);
}
