/** Render the answer about a model, which leads its page (specs/protocol/answer.md). */

import type { AnswerItem, ArtifactRef, ModelAnswer } from "../claims/index.ts";
import { icon, sources } from "./components.ts";
import { type Child, element, joined, renderPiece } from "./dom.ts";
import { language } from "./languages.ts";
import { hrefOf } from "./routes.ts";
import { STYLES } from "./status.ts";

export function showAnswer({ state, heading, rows, caveat }: ModelAnswer): HTMLElement {
  const { tone, sign } = STYLES[state];
  const lines = rows.map(({ key, label, items }) => {
    const facts = items.map((item) => element("dd", {}, showItem(item)));
    return element("div", { "data-row": key }, element("dt", {}, label), facts);
  });
  return element(
    "section",
    { class: `model-answer ${tone}`, "data-answer": state },
    element("h2", {}, icon(sign), element("span", {}, showHeading(heading))),
    element("dl", {}, lines),
    element("p", { class: "caveat" }, caveat),
  );
}

/** Emphasize the state, wherever a language puts it. */
function showHeading(heading: ModelAnswer["heading"]): Child {
  const state = heading.values.state;
  const word = state === undefined ? "" : language.text(state);
  return language.pieces(heading).map((piece) => {
    const isState = !piece.isForeign && piece.text === word;
    return isState ? element("strong", {}, renderPiece(piece)) : renderPiece(piece);
  });
}

/** Render a fact with its entries. The name of a work is a link to its page. */
function showItem({ text, indices }: AnswerItem): Child {
  const nodes: Node[] = [];
  let previous: object | undefined;
  let link: HTMLElement | null = null;
  for (const piece of language.pieces(text)) {
    if (piece.about !== previous) {
      previous = piece.about;
      link = piece.about ? startLink(piece.about as ArtifactRef) : null;
      if (link) nodes.push(link);
    }
    if (link) link.append(renderPiece(piece));
    else nodes.push(renderPiece(piece));
  }
  // An untranslated sentence must keep its own direction in a right-to-left page.
  return joined([element("span", { dir: "auto" }, nodes), sources(indices)]);
}

function startLink(work: ArtifactRef): HTMLElement | null {
  const place = hrefOf(work);
  return place === null ? null : element("a", { href: place });
}
