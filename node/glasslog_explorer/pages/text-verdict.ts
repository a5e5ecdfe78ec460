/** Render what an answer proves about a text, and where a hit leads: the models trained on the dataset. */

import {
  type ArtifactRef,
  addressOf,
  describeStatus,
  listTrained,
  listUnweighed,
  type Trained,
} from "../claims/index.ts";
import type { Verdict } from "../records/index.ts";
import { type Sentence, say } from "../sentences.ts";
import { artifactLink, aside, fold, labLink, limits, list, notice, paragraph, sources, tag } from "./components.ts";
import { type Child, element, joined, textNode } from "./dom.ts";
import { showUnweighed } from "./entries.ts";
import type { Visit } from "./session.ts";
import { statusNotices, statusTags } from "./status.ts";

const MODELS_MAX = 12;
/** Publishers' entries are sought for the dataset, and for so many of its models. */
const FOLLOWED = 3;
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
    describeStatus(opened.finder, opened.log, digest, author, ["dataset"]),
    isHit && describeTrained(opened, thing),
  ]);
  const isLimit = ({ name }: Sentence) => /\.means$|\.out\./.test(name);
  const [notes, limited] = [more.filter((note) => !isLimit(note)), more.filter(isLimit)];
  const box = notice(
    TONES[outcome],
    headline,
    paragraph(joined([element("b", {}, artifactLink(thing)), labLink(author), sources([index])], " · ")),
    paragraph(says),
    notes.map((note) => paragraph(note)),
    drawMarks(verdict),
    limited.length > 0 && limits(...limited),
  );
  const attributes = { class: "verdict stack", "data-outcome": outcome };
  return element("div", attributes, box, statusNotices(status), models);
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

async function describeTrained(opened: Visit, dataset: ArtifactRef): Promise<Child> {
  const { trained, isCut } = await listTrained(opened.finder, dataset);
  const rows = await Promise.all(trained.slice(0, MODELS_MAX).map((found) => drawTrained(opened, found)));
  const isShort = isCut || trained.length > MODELS_MAX;
  const sought = [dataset, ...trained.slice(0, FOLLOWED).map(({ thing }) => thing)].map(({ digest }) => digest);
  const others = await showUnweighed(opened, await listUnweighed(opened.finder, sought, dataset.author));
  const members = notice(
    rows.length ? "plain" : "missing",
    say("site.text-page.models"),
    list(rows, "entries") ?? (!isShort && !others && paragraph(say("site.text-page.no-models"))),
    isShort && paragraph(say("site.cut")),
    element("p", { class: "soft small" }, say("site.text-page.models.means")),
  );
  return [members, others];
}

async function drawTrained({ finder, log }: Visit, { thing, index, via }: Trained): Promise<Child> {
  const { kind, author } = thing;
  const status =
    kind === "model" && author ? await describeStatus(finder, log, addressOf(thing), author, ["model"]) : null;
  const how = via ? say("site.text-page.via", { name: via.name }) : say("site.text-page.trained");
  return [
    paragraph(
      element("b", {}, artifactLink(thing)),
      kind === "run" && tag(say("site.thing.run"), "plain"),
      statusTags(status),
    ),
    aside(joined([author && labLink(author), joined([how, sources(index === null ? [] : [index])])], " · ")),
  ];
}
