/** Say in words who trained on a dataset: the models that descend from it, each with its author and its state. */

import { type ArtifactRef, listTrained, listUnweighed, type Trained } from "../claims/index.ts";
import { say } from "../sentences.ts";
import { aside, list, notice, paragraph, sources, tag } from "./components.ts";
import { type Child, element } from "./dom.ts";
import { showUnweighed } from "./entries.ts";
import type { Visit } from "./session.ts";
import { showWork } from "./status.ts";

const MODELS_MAX = 12;
/** Publishers' entries are sought for the dataset, and for so many of its models. */
const FOLLOWED = 3;

/** Render members' models, and then publishers' entries. Those may also name the dataset by the digests in `also`. */
export async function showTrained(
  opened: Visit,
  dataset: ArtifactRef,
  also: readonly Uint8Array[] = [],
): Promise<Child> {
  const { trained, isCut } = await listTrained(opened.finder, dataset);
  const followed = trained.slice(0, FOLLOWED).map(({ thing }) => thing.digest);
  const [rows, others] = await Promise.all([
    Promise.all(trained.slice(0, MODELS_MAX).map((found) => showRow(opened, found))),
    listUnweighed(opened.finder, [dataset.digest, ...also, ...followed], dataset.author).then((found) =>
      showUnweighed(opened, found),
    ),
  ]);
  const isShort = isCut || trained.length > MODELS_MAX;
  const members = notice(
    rows.length ? "plain" : "missing",
    say("site.text-page.models"),
    list(rows, "entries") ?? (!isShort && !others && paragraph(say("site.text-page.no-models"))),
    isShort && paragraph(say("site.cut")),
    element("p", { class: "soft small" }, say("site.text-page.models.means")),
  );
  members.classList.add("trained");
  return [members, others];
}

async function showRow(opened: Visit, { thing, index, via }: Trained): Promise<Child> {
  const author = thing.author ?? "";
  const how = via ? say("site.trained.via", { author, name: via.name }) : say("site.trained.directly", { author });
  return [
    paragraph(
      element("b", {}, await showWork(opened, thing)),
      thing.kind === "run" && tag(say("site.thing.run"), "plain"),
    ),
    aside(how, sources(index === null ? [] : [index])),
  ];
}
