/** The "Is my text in it?" page: write a question for dataset owners, and verify their answers. */

import { identify } from "../claims/index.ts";
import {
  checkAnswer,
  describeDataset,
  makeQuestion,
  requireSize,
  TextRefusal,
  type Verdict,
} from "../records/index.ts";
import type { Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import {
  aside,
  button,
  citedSentence,
  downloadFile,
  dropZone,
  labLink,
  limits,
  list,
  paragraph,
  preformatted,
  section,
  sources,
} from "./components.ts";
import { type Child, element, fill, joined } from "./dom.ts";
import { listByStanding, typeOf } from "./entries.ts";
import type { Page, Screen } from "./screen.ts";
import { visit } from "./session.ts";
import { stateBox } from "./verification-state.ts";

const DATASETS = { by: "type", type: typeOf("dataset") } as const;

/** The reader's input is kept in memory while the page is open, and is never stored. */
const draft: { text: string; file: File | null } = { text: "", file: null };

export const showText: Page = async (screen, argument) => {
  screen.begin(say("site.text-page.title"), aside(say("site.text-page.about")));
  const opened = await visit();
  const { log, finder } = opened;
  const named =
    /^\d{1,15}$/.test(argument) && Number(argument) < log.size ? await finder.entry(Number(argument)) : null;
  const chosen = new Map(named && describeDataset(named)?.canAnswer ? [[named.index, named]] : []);
  const verdicts = element("div", { "aria-live": "polite" });
  await screen.show(opened, {
    body: [
      section(
        say("site.text-page.enter"),
        askForText(() => fill(verdicts)),
      ),
      section(say("site.text-page.choose"), await askForDatasets(screen, finder, chosen, named)),
      section(
        say("site.text-page.send"),
        screen.action(say("site.text-page.write"), () => withErrorMessage(() => showQuestion(finder, chosen)), "go"),
      ),
      section(say("site.text-page.check"), askForAnswer(screen, finder, verdicts)),
      limits(say("site.limits.records"), say("site.limits.trained")),
    ],
  });
};

/** `changed` is called on every edit, because a verdict about one text does not apply to another. */
function askForText(changed: () => void): Child {
  const field = element("textarea", { id: "text", rows: "6", dir: "auto", spellcheck: "false", autocomplete: "off" });
  const file = element("p");
  const take = (chosen: File | null) => {
    draft.file = chosen;
    changed();
    field.disabled = chosen !== null;
    fill(
      file,
      chosen &&
        joined([
          say("site.text-page.file", { name: chosen.name }),
          button(say("site.text-page.no-file"), () => take(null)),
        ]),
    );
  };
  field.value = draft.text;
  field.addEventListener("input", () => {
    draft.text = field.value;
    changed();
  });
  take(draft.file);
  const zone = dropZone(say("site.text-page.or-file"), say("site.look-up.private"), ([file]) => take(file ?? null));
  return [element("label", { class: "field", for: "text" }, say("site.text-page.text")), field, zone, file];
}

async function askForDatasets(
  screen: Screen,
  finder: Finder,
  chosen: Map<number, Entry>,
  named: Entry | null,
): Promise<Child> {
  const row = (entry: Entry): Child => {
    const dataset = describeDataset(entry);
    if (!dataset) return joined([say("site.entry.unreadable"), sources([entry.index])]);
    const box = element("input", { type: "checkbox", checked: chosen.has(entry.index), disabled: !dataset.canAnswer });
    box.addEventListener("change", () => (box.checked ? chosen.set(entry.index, entry) : chosen.delete(entry.index)));
    return [
      element("label", {}, joined([box, dataset.name])),
      aside(labLink(dataset.author), dataset.note, sources([entry.index])),
    ];
  };
  if (named && chosen.size) return list([row(named)], "entries");
  const find = async (text: string) => {
    const query = text ? ({ by: "name", text, type: DATASETS.type } as const) : DATASETS;
    const found = await listByStanding(screen, finder, { query, newestFirst: true, most: 10, row });
    return found ?? paragraph(say("site.list.empty"));
  };
  const found = element("div", {}, await find(""));
  const field = element("input", { type: "search", id: "dataset", dir: "auto", maxlength: "500" });
  const form = element(
    "form",
    {},
    element("label", { class: "field", for: "dataset" }, say("site.text-page.narrow")),
    element("div", { class: "row" }, field, element("button", {}, say("site.look-up.go"))),
  );
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    screen.attempt(found, () => find(field.value.trim()));
  });
  return [form, found];
}

async function readFile(file: File): Promise<Uint8Array> {
  requireSize(file);
  return new Uint8Array(await file.arrayBuffer());
}

async function readDraft(): Promise<string | Uint8Array> {
  return draft.file ? readFile(draft.file) : draft.text;
}

/** An unusable text or answer is no fault of the log, so the page stays visible. */
async function withErrorMessage(work: () => Promise<Child>): Promise<Child> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof TextRefusal) return stateBox(error.state, error.sentence);
    throw error;
  }
}

async function countOthers(finder: Finder, known: number): Promise<number> {
  return Math.max(0, (await finder.count(DATASETS)).statements - known);
}

async function showQuestion(finder: Finder, chosen: Map<number, Entry>): Promise<Child> {
  const entries = [...chosen.values()];
  if (!entries.length) return paragraph(say("site.text-page.none-chosen"));
  const { name, bytes, command, notes } = makeQuestion(await readDraft(), entries);
  const owners = [...new Set(entries.map((entry) => entry.author.name))];
  const names = entries.map((entry) => describeDataset(entry)?.name ?? "");
  const count = await countOthers(finder, entries.length);
  downloadFile(name, bytes);
  return [
    paragraph(say("site.text-page.saved", { name, owners: { list: owners, and: true } })),
    preformatted(command),
    list([
      say("site.text-page.asked", { names: { list: names, and: true } }),
      count > 0 && say("site.text-page.not-asked", { count }),
      ...notes,
      say("site.text-page.silence"),
    ]),
  ];
}

function askForAnswer(screen: Screen, finder: Finder, place: HTMLElement): Child {
  const check = async (file: File): Promise<Child> => {
    const text = await readDraft();
    const verdicts = await checkAnswer(await readFile(file), text.length ? text : null, finder);
    const count = await countOthers(finder, verdicts.length);
    const cards = await Promise.all(verdicts.map((verdict) => describeVerdict(finder, verdict)));
    return [cards, count > 0 && paragraph(say("site.text-page.not-answered", { count }))];
  };
  const take = (files: File[]) =>
    screen.attempt(place, () => Promise.all(files.map((file) => withErrorMessage(() => check(file)))));
  return [dropZone(say("site.text-page.drop"), say("site.text-page.drop-hint"), take), place];
}

/** The answer may concern another dataset than the question, so each verdict is shown under its dataset's name. */
async function describeVerdict(finder: Finder, { dataset, outcome, says, more }: Verdict): Promise<Child> {
  const { name, author, root, index } = dataset;
  return element(
    "div",
    { class: "card", "data-outcome": outcome },
    element("h3", {}, say("site.text-page.of", { name, author })),
    element("p", { class: "says" }, says),
    paragraph(...more, sources([index])),
    root && list((await identify(finder, [root])).warnings.map(citedSentence)),
  );
}
