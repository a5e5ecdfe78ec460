/** UI components shared by several pages. */

import type { Answer, Branch, Thing, Told } from "../claims/index.ts";
import { type Said, say } from "../sentences.ts";
import { type Child, element, joined, plain, words } from "./dom.ts";
import { href, hrefOf } from "./routes.ts";
import { showLines } from "./sanitize.ts";

const SOURCES_SHOWN = 12;

export function list(items: readonly Child[], style?: string): HTMLElement | null {
  const shown = items.filter((item) => item && !(Array.isArray(item) && !item.length));
  const rows = shown.map((item) => element("li", {}, item));
  return rows.length ? element("ul", { class: style }, rows) : null;
}

export function paragraph(...children: Child[]): HTMLElement {
  return element("p", {}, joined(children));
}

export function aside(...children: Child[]): HTMLElement {
  return element("p", { class: "soft" }, joined(children));
}

/** Return a part of a page under its heading, and nothing where it would be empty. */
export function section(heading: Said, content: Child, style?: string): HTMLElement | null {
  return content ? element("section", { class: style }, element("h2", {}, heading), content) : null;
}

export function button(label: Child, act: () => void, style?: string): HTMLButtonElement {
  const made = element("button", { type: "button", class: style }, label);
  made.addEventListener("click", act);
  return made;
}

/** A real input for files lies over the whole zone, so that keyboards, screen readers and dragging all reach it. */
export function dropZone(label: Said, hint: Said, take: (files: File[]) => void, kind = {}): HTMLElement {
  const input = element("input", { type: "file", ...kind });
  input.addEventListener("change", () => {
    const files = [...(input.files ?? [])];
    input.value = "";
    if (files.length) take(files);
  });
  return element("label", { class: "drop" }, input, element("b", {}, label), element("span", { class: "soft" }, hint));
}

/** Have the browser save a file. */
export function offer(name: string, bytes: Uint8Array): void {
  const address = URL.createObjectURL(new Blob([bytes.slice()], { type: "application/octet-stream" }));
  element("a", { href: address, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(address), 60_000);
}

export function preformatted(text: string): HTMLElement {
  return element("pre", { translate: "no" }, plain(showLines(text)));
}

/** Render a glasslog command, with each argument quoted for a shell. */
export function command(...parts: string[]): HTMLElement {
  const quote = (word: string) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return preformatted(["glasslog", ...parts.map(quote)].join(" "));
}

export function code(text: string): HTMLElement {
  return element("code", {}, text);
}

/** Links to the entries that a sentence rests on. */
export function sources(indices: readonly number[]): HTMLElement | null {
  if (!indices.length) return null;
  const link = (index: number) => {
    const label = words(say("site.entry.title", { index: String(index) }));
    return element("a", { href: href("entry", index), "aria-label": label }, plain(String(index)));
  };
  const links = [...indices.slice(0, SOURCES_SHOWN).map(link), indices.length > SOURCES_SHOWN && plain("…")];
  const word = element("span", { "aria-hidden": "true" }, say("site.sources", { count: indices.length }));
  return element("span", { class: "sources" }, joined([word, ...links]));
}

export function told({ said, indices }: Told): Child {
  return joined([said, sources(indices)]);
}

export function warnings(all: readonly Told[]): HTMLElement | null {
  return section(say("site.warnings"), list(all.map(told)), "framed warnings");
}

export function answer({ question, says, more, indices }: Answer): HTMLElement | null {
  const rest = more.length || indices.length ? paragraph(...more, sources(indices)) : null;
  return section(question, [element("p", { class: "says" }, says), rest], "answer");
}

export function limits(...all: Child[]): HTMLElement | null {
  return section(say("page.limits"), list(all), "framed");
}

export function labLink(name: string): HTMLElement {
  return element("a", { href: href("lab", name) }, name);
}

export function thingLink(thing: Thing): Child {
  const place = hrefOf(thing);
  return place ? element("a", { href: place }, thing.name) : thing.name;
}

/** Render a branch's children as nested lists. */
export function tree({ branches }: Branch): HTMLElement | null {
  const row = (branch: Branch): Child => {
    const { thing, relation, index, note, isRepeated } = branch;
    const kind = say(`site.thing.${thing.kind}`);
    const about = thing.author
      ? say("site.tree.stated", { kind, author: thing.author })
      : !thing.pin && say("site.tree.unstated", { kind });
    const pinned = thing.pin && say("site.tree.pinned", { ...thing.pin });
    const line = [relation && say("site.tree.relation", { relation }), thingLink(thing), note ?? about, pinned];
    return [
      joined([...line, isRepeated && say("site.tree.repeated"), sources(index === null ? [] : [index])]),
      tree(branch),
    ];
  };
  return list(branches.map(row), "tree");
}

export function table(heads: readonly Said[], rows: readonly Child[][]): HTMLElement {
  const cell = (content: Child, column: number) =>
    column ? element("td", {}, content) : element("th", { scope: "row" }, content);
  const top = element(
    "tr",
    {},
    heads.map((head) => element("th", { scope: "col" }, head)),
  );
  const lines = rows.map((row) => element("tr", {}, row.map(cell)));
  return element("table", {}, element("thead", {}, top), element("tbody", {}, lines));
}
