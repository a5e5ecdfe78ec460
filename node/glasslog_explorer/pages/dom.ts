/** Create DOM elements. All text reaches the page through this module, and is never parsed as HTML. */

import type { Piece, SentenceValue } from "../sentences.ts";
import { language } from "./languages.ts";
import { sanitizeLine } from "./sanitize.ts";

/** A string is untrusted text, and is isolated from its neighbours. The page's own words are sentences. */
export type Child = Node | SentenceValue | null | undefined | false | readonly Child[];
type Attributes = Record<string, string | number | boolean | undefined>;

function nodes(child: Child): Node[] {
  if (child === null || child === undefined || child === false) return [];
  if (child instanceof Node) return [child];
  if (Array.isArray(child)) return child.flatMap(nodes);
  return language.pieces(child as SentenceValue).map(renderPiece);
}

export function renderPiece({ text, isForeign }: Piece): Node {
  if (!isForeign) return textNode(text);
  const isolated = Object.assign(document.createElement("bdi"), { translate: false });
  isolated.append(sanitizeLine(text));
  return isolated;
}

export function element<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag,
  attributes: Attributes = {},
  ...children: Child[]
): HTMLElementTagNameMap[Tag] {
  return fill(withAttributes(document.createElement(tag), attributes), children);
}

/** Create an SVG element. SVG has no `bdi`, so its text is isolated as in `plainText`. */
export function svg<Tag extends keyof SVGElementTagNameMap>(
  tag: Tag,
  attributes: Attributes = {},
  ...children: Child[]
): SVGElementTagNameMap[Tag] {
  const created = withAttributes(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes);
  const isolate = (node: Node) => (node.nodeName === "BDI" ? `\u2068${node.textContent}\u2069` : node);
  created.append(...nodes(children).map(isolate));
  return created;
}

function withAttributes<Created extends Element>(created: Created, attributes: Attributes): Created {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) created.setAttribute(name, value === true ? "" : String(value));
  }
  return created;
}

/** Replace an element's children. */
export function fill<Parent extends Element>(parent: Parent, ...children: Child[]): Parent {
  parent.replaceChildren(...nodes(children));
  return parent;
}

/** The page's own symbols, which are the same in every language. */
export function textNode(text: string): Text {
  return document.createTextNode(text);
}

export function joined(children: readonly Child[], separator = " "): Child[] {
  return children.filter(Boolean).flatMap((child, place) => [place ? textNode(separator) : null, child]);
}

/** Render plain text for an attribute or a title, where no element can isolate untrusted text. */
export function plainText(filling: SentenceValue): string {
  return language
    .pieces(filling)
    .map(({ text, isForeign }) => (isForeign ? `\u2068${sanitizeLine(text)}\u2069` : text))
    .join("");
}
