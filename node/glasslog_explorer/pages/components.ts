/** UI components shared by several pages. */

import { truncate } from "../claims/formatting.ts";
import type { ArtifactRef, CitedSentence } from "../claims/index.ts";
import { type Sentence, say } from "../sentences.ts";
import { type Child, element, fill, joined, plainText, svg, textNode } from "./dom.ts";
import { language } from "./languages.ts";
import { href, hrefOf } from "./routes.ts";
import { sanitizeLines, suggestsApproval } from "./sanitize.ts";

const SOURCES_SHOWN = 12;
/** The most characters of a description. The entry's page has all of it. */
const DESCRIPTION_MAX = 400;
const BYTE_UNITS = ["byte", "kilobyte", "megabyte", "gigabyte", "terabyte", "petabyte"];

/** Neutral; self-reported (blue); confirmed by a second party (green); needs attention (amber); a gap (dashed). */
export type Tone = "plain" | "stated" | "checked" | "flagged" | "missing";

const ICONS = {
  logo: "M8 1l6 3v8l-6 3-6-3V4zM2 4l6 3 6-3M8 7v8",
  checked: "M3 8.5l3.5 3.5L13 4.5",
  flagged: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.1",
  unable: "M5.3 5.5a2.8 2.8 0 1 1 4.2 2.4C8.5 8.5 8 9 8 10.2M8 13v.1",
  neutral: "M8 1.5a6.5 6.5 0 1 0 0 13a6.5 6.5 0 0 0 0-13M8 7.7v3.3M8 5v.1",
  contradicts: "M4 4l8 8M12 4l-8 8",
};

/** Draw a decorative icon. It does not depend on the reader's fonts, as a symbol character would. */
export function icon(name: keyof typeof ICONS): SVGElement {
  return svg("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true" }, svg("path", { d: ICONS[name] }));
}

function isEmpty(child: Child): boolean {
  return Array.isArray(child) ? child.every(isEmpty) : !child && child !== 0;
}

/** Render a box with a heading; null if it has no content. */
export function panel(heading: Child, content: Child, tone: Tone = "plain"): HTMLElement | null {
  if (isEmpty(content)) return null;
  return element("section", { class: `panel ${tone}` }, element("h2", {}, heading), content);
}

export function tag(label: Child, tone: Tone): HTMLElement {
  return element("span", { class: `tag ${tone}` }, label);
}

/** Render a filled box for what a reader must not miss. */
export function notice(tone: Tone, title: Child, ...content: Child[]): HTMLElement {
  const sign = (tone === "flagged" || tone === "checked") && icon(tone);
  return element("section", { class: `notice ${tone}` }, element("h2", {}, sign, title), content);
}

export type Fact = readonly [label: Child, value: Child];

/** Render labels with their values. Rows without a value are omitted; null if none is left. */
export function facts(
  rows: readonly (Fact | false | null | undefined)[],
  style: "" | "stacked" = "",
): HTMLElement | null {
  const shown = rows.flatMap((row) =>
    row && !isEmpty(row[1]) ? [element("dt", {}, row[0]), element("dd", {}, row[1])] : [],
  );
  return shown.length ? element("dl", { class: `facts ${style}` }, shown) : null;
}

/** Quote an author's description under a label, so that it cannot pass for the page's own words. */
export function description(author: string | null, text: string | undefined): HTMLElement | null {
  if (!text) return author ? element("p", { class: "soft small" }, say("site.description.none")) : null;
  const label = element("p", { class: "soft small" }, say("site.description.by", { author: author ?? "" }));
  return element(
    "blockquote",
    { class: "description" },
    label,
    element("p", {}, truncate(text.replace(/\s+/g, " "), DESCRIPTION_MAX)),
  );
}

/** Render a caution for a name that reads like an approval; nothing for other names. */
export function nameCaution(name: string): Child {
  return suggestsApproval(name) && tag(say("site.name.no-approval"), "missing");
}

/** Link to a repository that `readHubRepository` accepted. */
export function hubLink(repository: string, commit?: string): HTMLElement {
  const address = `https://huggingface.co/${repository}${commit ? `/tree/${commit}` : ""}`;
  return element("a", { class: "button", href: address, rel: "noreferrer" }, say("site.pin.repository"));
}

export function fold(label: Child, content: Child): HTMLDetailsElement {
  return element("details", { class: "fold" }, element("summary", {}, label), content);
}

export interface Summary {
  heading: Child;
  value: Child;
  /** Block content below the value. */
  detail?: Child;
  /** The last line: a tag and the supporting entries. */
  foot?: Child;
  tone?: Tone;
}

/** Render a row of cards, each with one large value. */
export function summaryCards(all: readonly Summary[]): HTMLElement {
  const card = ({ heading, value, detail, foot, tone = "plain" }: Summary) =>
    element(
      "section",
      { class: `panel summary ${tone}` },
      element("h2", {}, heading),
      element("p", { class: "value" }, value),
      detail,
      !isEmpty(foot) && element("p", { class: "foot" }, foot),
    );
  return element("div", { class: "cards" }, all.map(card));
}

/** Render short facts in a row, such as below a title. */
export function chips(items: readonly Child[]): HTMLElement | null {
  return list(items, "chips");
}

/** Render a button that opens `content` in a modal dialog. */
export function popup(label: Sentence, content: Child, style?: string): Child {
  const dialog = element("dialog", { "aria-label": plainText(label), closedby: "any" });
  const close = button(say("site.close"), () => dialog.close());
  fill(dialog, element("div", { class: "row" }, element("h2", {}, label), close), content);
  return [button(label, () => dialog.showModal(), style), dialog];
}

/** Render a button that copies `text`. Browsers offer the clipboard only to pages from https, localhost or a disk. */
export function copyButton(text: string): Child {
  if (!navigator.clipboard) return null;
  const copy = () => navigator.clipboard.writeText(text).then(() => fill(control, say("site.copied")), reportError);
  const control: HTMLElement = button(say("site.copy-text"), copy, "quiet");
  control.ariaLive = "polite";
  return control;
}

/** Render a digest in full, because a shortened one can be imitated, with a button that copies it. */
export function digest(hex: string): Child {
  return joined([element("code", { class: "digest" }, hex), copyButton(hex)]);
}

export function list(items: readonly Child[], style?: string): HTMLElement | null {
  const rows = items.filter((item) => !isEmpty(item)).map((item) => element("li", {}, item));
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

type TakeFiles = (files: File[]) => void;
const zones = new WeakMap<EventTarget, TakeFiles>();

/** Return the handler of the zone on which files were dropped, or else of the page's last zone for files. */
export function findDropZone(target: EventTarget | null): TakeFiles | undefined {
  const inputs = [target, ...[...document.querySelectorAll(".drop input:not([webkitdirectory])")].reverse()];
  return inputs.map((input) => (input ? zones.get(input) : undefined)).find(Boolean);
}

/** A native file input covers the whole zone, so that it works with keyboards, screen readers and dragging. */
export function dropZone(label: Sentence, hint: Sentence, take: TakeFiles, kind = {}): HTMLElement {
  const input = element("input", { type: "file", ...kind });
  zones.set(input, take);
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

/** Format a size in bytes, kB, MB and so on. */
export function fileSize(bytes: number): Child {
  const power = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), BYTE_UNITS.length - 1);
  const unitDisplay = power ? "short" : "long";
  const style = { style: "unit", unit: BYTE_UNITS[power], unitDisplay, maximumSignificantDigits: 3 } as const;
  return new Intl.NumberFormat(language.tag, style).format(bytes / 1000 ** power);
}

/** Say how many parameters a model has, rounded from a million on. */
export function describeParameters(parameters: number | bigint | undefined): Child {
  if (parameters === undefined) return null;
  const rounded = { notation: "compact", compactDisplay: "long", maximumSignificantDigits: 3 } as const;
  const count = new Intl.NumberFormat(language.tag, parameters < 1e6 ? {} : rounded).format(parameters);
  return say("site.model.parameters", { count });
}

/** Render files with their sizes, largest first. Those beyond `shown` are folded away. */
export function fileSizes(files: readonly { name: string; bytes: number | bigint }[], shown: number): Child {
  const rows = files
    .toSorted((file, other) => Number(other.bytes) - Number(file.bytes))
    .map(({ name, bytes }) => [name, bytes > 0 && element("span", { class: "soft" }, fileSize(Number(bytes)))]);
  const rest = rows.slice(shown);
  return [
    list(rows.slice(0, shown), "sizes"),
    rest.length > 0 && fold(say("site.model.more", { count: rest.length }), list(rest, "sizes")),
  ];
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
  if (!all.length) return null;
  const box = notice("flagged", say("site.warnings"), list(all.map(citedSentence)));
  box.classList.add("warnings");
  return box;
}

/** Render what a page does not prove. The footer always shows the main limit. */
export function limits(...all: Child[]): HTMLElement {
  return fold(say("page.limits"), list(all, "soft small"));
}

export function labLink(name: string): HTMLElement {
  return element("a", { href: href("lab", name) }, name);
}

export function artifactLink(artifact: ArtifactRef): Child {
  const place = hrefOf(artifact);
  return place ? element("a", { href: place }, artifact.name) : artifact.name;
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
