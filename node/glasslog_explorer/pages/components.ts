/** UI components shared by several pages. */

import type { Answer, ArtifactRef, Branch, CitedSentence } from "../claims/index.ts";
import { type Sentence, say } from "../sentences.ts";
import { type Child, element, joined, plainText, textNode } from "./dom.ts";
import { href, hrefOf } from "./routes.ts";
import { sanitizeLines } from "./sanitize.ts";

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

/** Render a section with a heading; null if it has no content. */
export function section(heading: Sentence, content: Child, style?: string): HTMLElement | null {
  return content ? element("section", { class: style }, element("h2", {}, heading), content) : null;
}

export function button(label: Child, act: () => void, style?: string): HTMLButtonElement {
  const control = element("button", { type: "button", class: style }, label);
  control.addEventListener("click", act);
  return control;
}

/** A native file input covers the whole zone, so that it works with keyboards, screen readers and dragging. */
export function dropZone(label: Sentence, hint: Sentence, take: (files: File[]) => void, kind = {}): HTMLElement {
  const input = element("input", { type: "file", ...kind });
  input.addEventListener("change", () => {
    const files = [...(input.files ?? [])];
    input.value = "";
    if (files.length) take(files);
  });
  return element("label", { class: "drop" }, input, element("b", {}, label), element("span", { class: "soft" }, hint));
}

/** Have the browser save a file. */
export function downloadFile(name: string, bytes: Uint8Array): void {
  const address = URL.createObjectURL(new Blob([bytes.slice()], { type: "application/octet-stream" }));
  element("a", { href: address, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(address), 60_000);
}

export function preformatted(text: string): HTMLElement {
  return element("pre", { translate: "no" }, textNode(sanitizeLines(text)));
}

/** Render a glasslog command, with each argument quoted for a shell. */
export function command(...parts: string[]): HTMLElement {
  const quote = (word: string) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return preformatted(["glasslog", ...parts.map(quote)].join(" "));
}

export function code(text: string): HTMLElement {
  return element("code", {}, text);
}

/** Render links to the entries that support a sentence. */
export function sources(indices: readonly number[]): HTMLElement | null {
  if (!indices.length) return null;
  const link = (index: number) => {
    const label = plainText(say("site.entry.title", { index: String(index) }));
    return element("a", { href: href("entry", index), "aria-label": label }, textNode(String(index)));
  };
  const links = [...indices.slice(0, SOURCES_SHOWN).map(link), indices.length > SOURCES_SHOWN && textNode("…")];
  const word = element("span", { "aria-hidden": "true" }, say("site.sources", { count: indices.length }));
  return element("span", { class: "sources" }, joined([word, ...links]));
}

export function citedSentence({ sentence, indices }: CitedSentence): Child {
  return joined([sentence, sources(indices)]);
}

export function warnings(all: readonly CitedSentence[]): HTMLElement | null {
  return section(say("site.warnings"), list(all.map(citedSentence)), "framed warnings");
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

export function artifactLink(artifact: ArtifactRef): Child {
  const place = hrefOf(artifact);
  return place ? element("a", { href: place }, artifact.name) : artifact.name;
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
    const line = [relation && say("site.tree.relation", { relation }), artifactLink(thing), note ?? about, pinned];
    return [
      joined([...line, isRepeated && say("site.tree.repeated"), sources(index === null ? [] : [index])]),
      tree(branch),
    ];
  };
  return list(branches.map(row), "tree");
}

export function table(heads: readonly Sentence[], rows: readonly Child[][]): HTMLElement {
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
