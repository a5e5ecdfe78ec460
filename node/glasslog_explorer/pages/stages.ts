/** List the stages of a model's training in order, each with its steps, its data and the raw sources of that data. */

import type { ModelPage } from "../claims/index.ts";
import { describeStages, type ShownDataset, type ShownStage } from "../claims/training.ts";
import { type Sentence, say } from "../sentences.ts";
import {
  artifactLink,
  aside,
  citedSentence,
  facts,
  fold,
  labLink,
  panel,
  paragraph,
  sources,
  tag,
} from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import type { Screen } from "./screen.ts";
import type { Visit } from "./session.ts";
import { showWork } from "./status.ts";
import { drawTraining } from "./training.ts";

/** The most datasets of one list that are shown without unfolding. */
const DATASETS_SHOWN = 8;

/** Return null if the model's lineage has no run. */
export async function showStages(screen: Screen, opened: Visit, content: Pick<ModelPage, "thing">): Promise<Child> {
  const { stages, averages, isCut } = await describeStages(opened.finder, content);
  const items = await Promise.all(stages.map((stage) => showStage(screen, opened, stage)));
  return panel(
    say("site.training.title"),
    items.length > 0 && [
      isCut && aside(say("site.training.cut")),
      element("ol", { class: "stages" }, items),
      averages.map((average) => element("p", { class: "small" }, citedSentence(average))),
    ],
  );
}

async function showStage(screen: Screen, opened: Visit, stage: ShownStage): Promise<Child> {
  const { number, run, steps, coverage, data, rawSources, history, isDrawn, read } = stage;
  const [shownData, shownSources] = await Promise.all([
    showDatasets(screen, opened, data ?? []),
    showDatasets(screen, opened, rawSources),
  ]);
  const name = artifactLink(run);
  const by = run.author !== null && joined([say("model.claims.author"), labLink(run.author)]);
  return element(
    "li",
    {},
    element("h3", {}, joined([number !== null && say("site.training.stage", { number }), name])),
    element(
      "p",
      { class: "soft small" },
      joined([by, tag(say("model.card.stated"), "stated"), sources([run.index ?? 0])]),
    ),
    facts([
      [say("site.training.length"), steps],
      data && [say("model.card.data"), data.length ? shownData : say("model.card.unstated")],
      rawSources.length > 0 && [say("site.training.sources"), shownSources],
      history.length > 0 && [say("site.training.history"), paragraph(...history)],
    ]),
    coverage && element("p", { class: "soft small" }, coverage),
    isDrawn
      ? drawTraining(screen, await read())
      : foldOnRequest(screen, say("site.training.draw"), async () => drawTraining(screen, await read())),
  );
}

/** Render a fold whose content is read when it is first opened. */
function foldOnRequest(screen: Screen, label: Sentence, work: () => Promise<Child>): Child {
  const place = element("div", { "aria-live": "polite" });
  const details = fold(label, place);
  details.addEventListener("toggle", () => void screen.attempt(place, work), { once: true });
  return details;
}

async function showDatasets(screen: Screen, opened: Visit, datasets: readonly ShownDataset[]): Promise<Child> {
  const toList = async (shown: readonly ShownDataset[]) =>
    element("ul", {}, await Promise.all(shown.map((dataset) => showDataset(opened, dataset))));
  const rest = datasets.slice(DATASETS_SHOWN);
  return [
    await toList(datasets.slice(0, DATASETS_SHOWN)),
    rest.length > 0 && foldOnRequest(screen, say("site.family.further", { count: rest.length }), () => toList(rest)),
  ];
}

async function showDataset(opened: Visit, { name, thing, licence, categories }: ShownDataset): Promise<Child> {
  const link = thing ? await showWork(opened, thing) : name;
  const details = [categories.length > 0 && { list: categories }, licence].filter(Boolean);
  const soft = details.length > 0 && element("span", { class: "soft" }, joined(details, " · "));
  return element("li", {}, joined([link, soft], " · "));
}
