/** Render what an answer proves about a text, and where a hit leads: the models trained on the dataset. */

import { describeState } from "../claims/index.ts";
import type { Verdict } from "../records/questions.ts";
import { type Sentence, say } from "../sentences.ts";
import { fold, labLink, limits, notice, paragraph, sources } from "./components.ts";
import { type Child, element, joined, textNode } from "./dom.ts";
import type { Visit } from "./session.ts";
import { showNotices, workLink } from "./status.ts";
import { showTrained } from "./trained.ts";

const MARKED_CHARACTERS_MAX = 100_000;
/** Green would read as an all-clear, which no miss is. */
const TONES = { in: "flagged", partly: "flagged", "not-in": "plain", undecided: "missing" } as const;

/** The answer may concern another dataset than the question, so each verdict names its dataset. */
export async function describeVerdict(opened: Visit, verdict: Verdict): Promise<Child> {
  const { dataset, outcome, headline, says, more } = verdict;
  const { name, author, index } = dataset;
  const digest = dataset.root ?? new Uint8Array();
  const thing = { kind: "dataset", digest, name, author, index } as const;
  const isHit = outcome === "in" || outcome === "partly";
  const [status, models] = await Promise.all([
    describeState(opened.finder, thing),
    isHit && showTrained(opened, thing),
  ]);
  const isLimit = ({ name }: Sentence) => /\.means$|\.out\./.test(name);
  const [notes, limited] = [more.filter((note) => !isLimit(note)), more.filter(isLimit)];
  const box = notice(
    TONES[outcome],
    headline,
    paragraph(joined([element("b", {}, workLink(status)), labLink(author), sources([index])], " · ")),
    paragraph(says),
    notes.map((note) => paragraph(note)),
    drawMarks(verdict),
    limited.length > 0 && limits(...limited),
  );
  const attributes = { class: "verdict stack", "data-outcome": outcome };
  return element("div", attributes, box, await showNotices(opened, status), models);
}

/** Show the reader's text with the passages that were found, so that a reader can tell boilerplate from content. */
function drawMarks({ text, marks, says }: Verdict): Child {
  if (!marks || says.name.endsWith(".all") || text.length > MARKED_CHARACTERS_MAX) return null;
  const edges = [0, ...marks.flat(), text.length];
  const parts = edges.slice(1).map((end, place) => {
    const part = textNode(text.slice(edges[place], end));
    return place % 2 ? element("mark", {}, part) : part;
  });
  const marked = fold(
    say("site.text-page.marked"),
    element("p", { class: "marked", dir: "auto", tabindex: "0" }, parts),
  );
  marked.open = true;
  return marked;
}
