/** List the stages of a model's training in order, each with its steps, its data and the raw sources of that data. */

import type { ModelPage } from "../claims/index.ts";
import { describeStages, type ShownDataset, type ShownStage } from "../claims/training.ts";
import { say } from "../sentences.ts";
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
import { drawTraining } from "./training.ts";

/** The most datasets of one list that are shown without unfolding. */
const DATASETS_SHOWN = 8;

/** Return null if the model's lineage has no run. */
export async function showStages(screen: Screen, { finder }: Visit, content: Pick<ModelPage, "thing">): Promise<Child> {
  const { stages, averages, isCut } = await describeStages(finder, content);
  const items = await Promise.all(stages.map((stage) => showStage(screen, stage)));
  return panel(
    say("site.training.title"),
    items.length > 0 && [
      isCut && aside(say("site.training.cut")),
      element("ol", { class: "stages" }, items),
      averages.map((average) => element("p", { class: "small" }, citedSentence(average))),
    ],
  );
}

async function showStage(screen: Screen, stage: ShownStage): Promise<Child> {
  const { number, run, steps, data, rawSources, history, isDrawn, read } = stage;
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
      data && [say("model.card.data"), data.length ? showDatasets(data) : say("model.card.unstated")],
      rawSources.length > 0 && [say("site.training.sources"), showDatasets(rawSources)],
      history.length > 0 && [say("site.training.history"), paragraph(...history)],
    ]),
    isDrawn ? drawTraining(screen, await read()) : drawOnRequest(screen, read),
  );
}

function drawOnRequest(screen: Screen, read: ShownStage["read"]): Child {
  const place = element("div", { "aria-live": "polite" });
  const details = fold(say("site.training.draw"), place);
  const draw = () => screen.attempt(place, async () => drawTraining(screen, await read()));
  details.addEventListener("toggle", () => void draw(), { once: true });
  return details;
}

function showDatasets(datasets: readonly ShownDataset[]): Child {
  const toList = (shown: readonly ShownDataset[]) => element("ul", {}, shown.map(showDataset));
  const rest = datasets.slice(DATASETS_SHOWN);
  return [
    toList(datasets.slice(0, DATASETS_SHOWN)),
    rest.length > 0 && fold(say("site.family.further", { count: rest.length }), toList(rest)),
  ];
}

function showDataset({ name, thing, version, licence, categories }: ShownDataset): Child {
  const link = thing && typeof name === "string" ? artifactLink({ ...thing, name }) : name;
  const details = [
    version && say("site.model.version", { version }),
    categories.length > 0 && { list: categories },
    licence,
  ].filter(Boolean);
  const soft = details.length > 0 && element("span", { class: "soft" }, joined(details, " · "));
  return element("li", {}, joined([link, soft], " · "));
}
