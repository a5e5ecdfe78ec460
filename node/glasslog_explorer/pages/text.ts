/** The "Is my text in it?" page: write a question for dataset owners, and verify their answers. */

import { describeEntry, describeState, findContact } from "../claims/index.ts";
import { describeDataset, findAnswerable, findAttestations } from "../records/index.ts";
import { warnIfShort } from "../records/passages.ts";
import type { Question } from "../records/questions.ts";
import { requireSize, TextRefusal } from "../records/refusal.ts";
import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import { showAnswerableSources } from "./answerable-sources.ts";
import {
  aside,
  button,
  copyButton,
  downloadFile,
  dropZone,
  fold,
  labLink,
  limits,
  list,
  notice,
  panel,
  paragraph,
  sources,
  tag,
} from "./components.ts";
import { type Child, element, fill, joined, plainText, textNode } from "./dom.ts";
import { listByStanding, typeOf } from "./entries.ts";
import { checkFiles, takeFiles } from "./file.ts";
import { runTask, type Task } from "./jobs.ts";
import type { Page, Screen } from "./screen.ts";
import { refreshSession, visit } from "./session.ts";
import { withState } from "./status.ts";
import { draft } from "./text-draft.ts";
import { describeVerdict } from "./text-verdict.ts";
import { stateBox } from "./verification-state.ts";

const DATASETS = { by: "type", type: typeOf("dataset") } as const;

export const showText: Page = async (screen, argument) => {
  screen.begin(say("site.text-page.title"), aside(say("site.text-page.about")));
  const opened = await visit();
  const { log, finder } = opened;
  const isIndex = /^\d{1,15}$/.test(argument) && Number(argument) < log.size;
  const linked = isIndex ? await finder.entry(Number(argument)) : null;
  const named = linked && (await findAnswerable(finder, linked));
  const chosen = new Map(named && describeDataset(named)?.canAnswer ? [[named.index, named]] : []);
  const letters = element("div", { class: "stack", "aria-live": "polite" });
  const verdicts = element("div", { class: "stack", "aria-live": "polite" });
  const short = element("div", { "aria-live": "polite" });
  const file = element("p");
  const start = (place: HTMLElement, work: (task: Task) => Promise<Child>) =>
    screen.attempt(place, () => runTask(screen, place, (task) => withErrorMessage(() => work(task))));
  const prepare = () => start(letters, (task) => writeLetters(finder, chosen, task));
  const datasetsChanged = () => {
    fill(letters);
    const indexes = [...chosen.values()].map((entry) => describeDataset(entry)?.ngrams ?? null);
    fill(short, !draft.file && describeShort(warnIfShort(draft.text, indexes)));
  };
  let shownFile = draft.file;
  // A question or a verdict about one text does not apply to another.
  const textChanged = () => {
    datasetsChanged();
    fill(verdicts);
    shownFile = draft.file;
    text.disabled = draft.file !== null;
    fill(file, draft.file && describeFile(draft.file, textChanged));
  };
  const text = bindField("text", element("textarea", { rows: "7", dir: "auto" }), textChanged);
  const url = bindField("url", element("input", { type: "url", dir: "ltr", placeholder: "https://" }), textChanged);
  const takeDropped = async () => {
    const answers = draft.answers.splice(0);
    if (draft.file !== shownFile) textChanged();
    if (!answers.length) return;
    await start(verdicts, (task) => checkAnswers(answers, task));
    verdicts.scrollIntoView({ block: "nearest" });
  };
  const textZone = dropZone(say("site.text-page.or-file"), say("site.look-up.private"), (files) =>
    takeFiles(files, "article"),
  );
  const answerZone = dropZone(
    say("site.text-page.drop"),
    say("site.text-page.drop-hint"),
    (files) => takeFiles(files, "answer"),
    { multiple: true },
  );
  const entering = [
    element("label", { class: "field", for: "text" }, say("site.text-page.text")),
    text,
    short,
    fold(say("site.text-page.or-file"), textZone),
    file,
    element("label", { class: "field", for: "url" }, say("site.text-page.url")),
    url,
  ];
  const steps: [Sentence, Child][] = [
    [say("site.text-page.enter"), entering],
    [say("site.text-page.choose"), await askForDatasets(screen, finder, chosen, named, datasetsChanged)],
    [say("site.text-page.send"), [paragraph(button(say("site.text-page.prepare"), prepare, "go")), letters]],
    [say("site.text-page.check"), answerZone],
  ];
  textChanged();
  await screen.show(opened, {
    body: [
      await showAnswerableSources(finder, named),
      element(
        "ol",
        { class: "steps stack" },
        steps.map(([heading, content]) => element("li", {}, panel(heading, content))),
      ),
      verdicts,
      limits(say("site.limits.records"), say("site.limits.trained")),
    ],
    side: [
      panel(say("site.text-page.finds"), describeAll("site.text-page.finds.yes", "site.text-page.finds.no")),
      panel(say("site.text-page.privacy"), describeAll("site.text.tells", "site.text-page.silence")),
    ],
  });
  if (!screen.isLive) return;
  draft.onDrop = () => screen.isLive && takeDropped();
  await takeDropped();
};

function describeAll(...names: string[]): Child {
  return names.map((name) => element("p", { class: "small" }, say(name)));
}

/** Keep a field's value in the draft. */
function bindField<Field extends HTMLInputElement | HTMLTextAreaElement>(
  name: "text" | "url",
  field: Field,
  changed: () => void,
): Field {
  Object.assign(field, { id: name, value: draft[name], spellcheck: false, autocomplete: "off" });
  field.addEventListener("input", () => {
    draft[name] = field.value;
    changed();
  });
  return field;
}

/** A model or a dataset may have a text file too, so the reader can have it checked as that instead. */
function describeFile(file: File, changed: () => void): Child {
  const forget = () => {
    draft.file = null;
    changed();
  };
  const check = () => {
    forget();
    checkFiles([file]);
  };
  return joined([
    say("site.text-page.file", { name: file.name }),
    button(say("site.text-page.no-file"), forget, "quiet"),
    button(say("site.text-page.as-model"), check, "quiet"),
  ]);
}

function describeShort(caution: Sentence | null): Child {
  return caution && element("p", { class: "too-short" }, joined([caution, say("site.text-page.short")]));
}

async function askForDatasets(
  screen: Screen,
  finder: Finder,
  chosen: Map<number, Entry>,
  named: Entry | null,
  changed: () => void,
): Promise<Child> {
  // An owner attests a dataset again to make it answerable. The list has the latest attestations first.
  const answerable = new Set<string>();
  const row = async (entry: Entry): Promise<Child> => {
    const dataset = describeDataset(entry);
    if (!dataset) return joined([say("site.entry.unreadable"), sources([entry.index])]);
    const { name, author, root, canAnswer, ngrams, note } = dataset;
    if (answerable.has(`${author} ${root}`)) return null;
    if (ngrams) answerable.add(`${author} ${root}`);
    const box = element("input", { type: "checkbox", checked: chosen.has(entry.index), disabled: !canAnswer });
    box.addEventListener("change", () => {
      if (box.checked) chosen.set(entry.index, entry);
      else chosen.delete(entry.index);
      changed();
    });
    const reach = ngrams
      ? [
          tag(say("site.text-page.tag.passages"), "stated"),
          ngrams.hasUrls && tag(say("site.text-page.tag.urls"), "stated"),
        ]
      : [canAnswer ? tag(say("site.text-page.tag.exact"), "plain") : tag(say("site.text-page.tag.none"), "missing")];
    const [thing] = describeEntry(entry).things;
    const work = thing && (await describeState(finder, { ...thing, author }));
    const title = element("b", {}, work ? work.name : name);
    const stated = work ? withState(title, work.thing, work.state) : title;
    return element(
      "div",
      { class: "choice" },
      element("label", {}, box, element("span", {}, joined([stated, ...reach]))),
      element("p", { class: "soft small" }, joined([labLink(author), joined([note, sources([entry.index])])], " · ")),
    );
  };
  if (named && chosen.size) return list([await row(named)], "entries");
  const find = async (text: string) => {
    answerable.clear();
    const query = text ? ({ by: "name", text, type: DATASETS.type } as const) : DATASETS;
    const found = await listByStanding(screen, finder, { query, newestFirst: true, most: 10, row });
    return found ?? paragraph(say("site.list.empty"));
  };
  const found = element("div", {}, await find(""));
  const label = plainText(say("site.text-page.narrow"));
  const field = element("input", {
    type: "search",
    "aria-label": label,
    placeholder: label,
    dir: "auto",
    maxlength: "500",
  });
  const form = element("form", { class: "row" }, field, element("button", {}, say("site.look-up.go")));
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

/** A lower bound, because the index does not count publishers' attestations by type. */
async function countOthers(finder: Finder, known: number): Promise<number> {
  return Math.max(0, (await finder.count(DATASETS)).statements - known);
}

interface Recipient {
  author: string;
  contact: Awaited<ReturnType<typeof findContact>>;
  entries: Entry[];
}

/** Each recipient gets a question of its own, so that it does not learn who else is asked. */
async function writeLetters(finder: Finder, chosen: Map<number, Entry>, task: Task): Promise<Child> {
  if (!chosen.size) return paragraph(say("site.text-page.none-chosen"));
  const recipients = new Map<string, Recipient>();
  for (const entry of await Promise.all([...chosen.values()].map((first) => findAnswerable(finder, first)))) {
    const [author, contact] = [entry.author.name, await findContact(finder, entry)];
    const key = `${author} ${contact?.uri}`;
    recipients.set(key, { author, contact, entries: [...(recipients.get(key)?.entries ?? []), entry] });
  }
  const [count, text] = await Promise.all([countOthers(finder, chosen.size), readDraft()]);
  const all = [...recipients.values()];
  const datasets = all.map(({ entries }) => entries.flatMap((entry) => describeDataset(entry) ?? []));
  const questions = await task.run("makeQuestions", { text, url: draft.url, recipients: datasets });
  const letters = all.map((recipient, at) => questions[at] && drawLetter(recipient, questions[at]));
  const notes = [...(questions[0]?.notes ?? []), count > 0 && say("site.text-page.not-asked", { count })];
  return [letters, list(notes, "soft small")];
}

function drawLetter({ author, contact, entries }: Recipient, { name, bytes, command, caution }: Question): HTMLElement {
  const names = entries.map((entry) => describeDataset(entry)?.name ?? "");
  // Mail programs may show the characters that isolate a name's direction.
  const write = (sentence: Sentence) => plainText(sentence).replace(/[\u2068\u2069]/g, "");
  const subject = write(say("site.text-page.subject", { names: { list: names, and: true } }));
  const indices = { list: entries.map((entry) => String(entry.index)) };
  const message = `${write(say("site.text-page.message", { names: { list: names, and: true }, indices, name }))}\n\n${command}`;
  const address = contact?.uri.replace(/^mailto:/, "");
  const isEmail = address !== contact?.uri;
  const mail = `?subject=${encodeURIComponent(subject)}&body=${encodeURIComponent(message.replaceAll("\n", "\r\n"))}`;
  const open = isEmail ? { href: contact?.uri + mail } : { href: contact?.uri, target: "_blank", rel: "noreferrer" };
  const letter = notice(
    contact ? "plain" : "missing",
    say("site.text-page.to", { author }),
    describeShort(caution),
    contact
      ? paragraph(element("b", {}, address), tag(say("site.text-page.declared"), "stated"), sources([contact.index]))
      : paragraph(say("site.text-page.no-contact", { author })),
    element(
      "blockquote",
      { class: "message" },
      message.split("\n\n").map((part) => element("p", { dir: "auto" }, textNode(part))),
    ),
    element(
      "p",
      { class: "buttons" },
      button(say("site.text-page.write"), () => downloadFile(name, bytes), "go"),
      contact && element("a", { class: "button", ...open }, say(`site.text-page.${isEmail ? "email" : "form"}`)),
      copyButton(message),
    ),
    element("p", { class: "soft small" }, say("site.text-page.attach")),
  );
  letter.classList.add("letter");
  return letter;
}

async function checkAnswers(files: readonly File[], task: Task): Promise<Child> {
  // An answer may arrive days after the page was opened, and a model may have been withdrawn since.
  const opened = await task.step(say("site.checking"), refreshSession);
  const text = await readDraft();
  const check = async (file: File): Promise<Child> => {
    const answer = await task.run("readAnswer", await readFile(file));
    const attestations = await task.step(say("site.checking"), () => findAttestations(opened.finder, answer.root));
    const asked = { text: text.length ? text : null, url: draft.url };
    const verdicts = await task.run("judgeAnswer", { answer, ...asked, ...attestations });
    return task.step(say("site.checking"), () =>
      Promise.all(verdicts.map((verdict) => describeVerdict(opened, verdict))),
    );
  };
  const results: Child[] = [];
  for (const file of files) results.push(await withErrorMessage(() => check(file)));
  return results;
}
