/** Render the answer about a model, pin or dataset, which leads its page (specs/protocol/answer.md). */

import {
  type AnswerItem,
  type ArtifactRef,
  describeState,
  type LimitedAnswer,
  type ModelAnswer,
} from "../claims/index.ts";
import { type Piece, say } from "../sentences.ts";
import { button, icon, sources } from "./components.ts";
import { type Child, element, joined, renderPiece } from "./dom.ts";
import { language } from "./languages.ts";
import type { Screen } from "./screen.ts";
import type { Visit } from "./session.ts";
import { STYLES, workLink } from "./status.ts";

/** Render an answer. If its rows omit anything, a button shows it all, as `--verbose` does. */
export async function showAnswer(
  screen: Screen,
  opened: Visit,
  { answer, writeFull }: LimitedAnswer,
): Promise<HTMLElement> {
  const { state, heading, caveat } = answer;
  const { tone, sign } = STYLES[state];
  const rows = element("div", { tabindex: "-1" }, await showRows(opened, answer));
  const foot = element("p", { class: "caveat" }, caveat);
  if (writeFull) {
    const showAll = () => {
      control.remove();
      rows.focus({ preventScroll: true });
      void screen.attempt(rows, async () => showRows(opened, await writeFull()));
    };
    const control = button(say("site.answer.all"), showAll, "quiet");
    foot.prepend(control);
  }
  const title = element("h2", {}, icon(sign), element("span", {}, showHeading(heading)));
  return element("section", { class: `model-answer ${tone}`, "data-answer": state }, title, rows, foot);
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

async function showRows(opened: Visit, { rows }: ModelAnswer): Promise<Child> {
  const lines = rows.map(async ({ key, label, items }) => {
    const facts = items.map(async (item) => element("dd", {}, await showItem(opened, item)));
    return element("div", { "data-row": key }, element("dt", {}, label), await Promise.all(facts));
  });
  return lines.length > 0 && element("dl", {}, await Promise.all(lines));
}

/** Render a fact with its entries. The first mention of a work is a link to its page, with its state. */
async function showItem({ finder }: Visit, { text, indices }: AnswerItem): Promise<Child> {
  const phrases: Piece[][] = [];
  for (const piece of language.pieces(text)) {
    const last = phrases.at(-1);
    if (last && last[0]?.about === piece.about) last.push(piece);
    else phrases.push([piece]);
  }
  const linked = new Set<ArtifactRef>();
  const nodes = phrases.map(async (pieces) => {
    const work = pieces[0]?.about as ArtifactRef | undefined;
    const words = pieces.map(renderPiece);
    if (!work || linked.has(work)) return words;
    linked.add(work);
    return workLink(await describeState(finder, work), words);
  });
  // An untranslated sentence must keep its own direction in a right-to-left page.
  return joined([element("span", { dir: "auto" }, await Promise.all(nodes)), sources(indices)]);
}
