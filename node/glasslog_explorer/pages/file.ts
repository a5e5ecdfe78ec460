/** "Check my files". The files are read locally, and the page requests only parts of the log from the server. */

import type { Target } from "../claims/file-check.ts";
import { toPinRef } from "../claims/logged-pins.ts";
import { findPin } from "../claims/pin-check.ts";
import type { LocalFiles } from "../files/compare.ts";
import { FILES_MAX, hasOnlyLinks, type Selection, selectFiles } from "../files/folder.ts";
import { type FileKind, isProof } from "../files/kinds.ts";
import { say } from "../sentences.ts";
import { fromHex } from "../verifier/bytes.ts";
import { aside, code, dropZone, notice, panel, paragraph } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { OFFERED } from "./file-check.ts";
import { isLarge, ModelSearch, readModel } from "./file-search.ts";
import { Cancelled, describeCancelled, Task } from "./jobs.ts";
import { namePinners } from "./pin-rows.ts";
import { type DroppedProofs, describeProofs } from "./proof-check.ts";
import { POLICY_FILE } from "./proofs.ts";
import { goTo, href, readPlace } from "./routes.ts";
import type { Page, PageContent, Screen } from "./screen.ts";
import { refreshSession, saveFork, type Visit, visit } from "./session.ts";
import { showWork } from "./status.ts";
import { takeTextFiles } from "./text-draft.ts";

const USES = ["files", "status", "copies"];

/** What a file of no recognisable kind is taken for. The zone on which it was dropped decides. */
type Expected = "model" | "article" | "answer";

interface Dropped {
  given: File[];
  selection: Selection;
  /** Set if the files are proofs without a model. */
  proofs: DroppedProofs | null;
  /** The part of the address that names the claim to compare with; empty if the files decide. */
  place: string;
  /** It goes on while the reader looks at other pages, because hashing may take minutes. */
  task: Task;
  reading?: Promise<LocalFiles>;
}

let dropped: Dropped | undefined;
let recognising: Task | undefined;

/** Render the zone for dragged files and folders. A file dialog can choose only one of the two, so each has its input. */
export function fileZone(): HTMLElement {
  const folder = element("input", { type: "file", webkitdirectory: true, class: "unseen" });
  // Chromium reports a folder that has only links as a choice of no files.
  folder.addEventListener("change", () => {
    const files = [...(folder.files ?? [])];
    folder.value = "";
    takeFiles(files);
  });
  return element(
    "div",
    { class: "file-zone" },
    dropZone(say("site.look-up.drop"), say("site.look-up.private"), takeFiles, { multiple: true }),
    element("label", { class: "button" }, folder, say("site.check.folder")),
  );
}

/** Open the page that checks this kind of files: a model, proofs, answers about a text, or a text. */
export function takeFiles(files: File[], expected: Expected = "model"): void {
  recognising?.cancel();
  const isLoose = files.every(({ webkitRelativePath }) => !webkitRelativePath);
  if (!isLoose || hasOnlyLinks(files) || files.length > FILES_MAX) {
    checkFiles(files);
    return;
  }
  recognising = new Task();
  recognising.run("recogniseFiles", files).then(
    (kinds) => route(files, kinds, expected),
    // The page for files meets the same error again, and shows it.
    (error) => error instanceof Cancelled || checkFiles(files),
  );
}

function route(files: File[], kinds: FileKind[], expected: Expected): void {
  const proofs = files.flatMap((file, at) => {
    const kind = kinds[at];
    return isProof(kind) ? [{ file, kind }] : [];
  });
  if (proofs.length) {
    // The explorer offers its trust policy with each proof, and has it already.
    const others = files.filter((file, at) => !isProof(kinds[at]) && file.name !== POLICY_FILE);
    const needsCompanion = proofs.every(({ kind }) => kind === "tlog-proof" || kind === "receipts");
    const isAlone = others.length <= Number(needsCompanion) && !kinds.includes("weights");
    checkFiles(files, { proofs: isAlone ? { proofs, companion: others[0] ?? null } : null });
    return;
  }
  const select = (kind: Expected) => files.filter((_, at) => (kinds[at] ?? expected) === kind);
  const articles = select("article");
  const answers = select("answer");
  if (articles.length > 1 || articles.length + answers.length < files.length) checkFiles(files);
  else takeTextFiles(articles[0], answers);
}

/** Open this page for some files, whatever their kind. `folder` chooses a subfolder of the one that was dropped. */
export function checkFiles(
  given: File[],
  { proofs = null, folder }: { proofs?: DroppedProofs | null; folder?: string } = {},
): void {
  // The claim in an address applies to one drop, because the next files are usually another model.
  const { page, argument } = readPlace();
  const isOpen = page === "file" && (folder !== undefined || !findShown(argument));
  const place = isOpen && !proofs ? argument : "";
  OFFERED.clear();
  dropped?.task.cancel();
  dropped = { given, selection: selectFiles(given, folder), proofs, place, task: new Task() };
  goTo(place ? location.hash : href("file"));
}

/** Return the files that the page at this part of an address is about. */
function findShown(argument: string): Dropped | undefined {
  return dropped?.place === argument || OFFERED.has(argument) ? dropped : undefined;
}

export const showFile: Page = async (screen, argument) => {
  const shown = findShown(argument);
  screen.begin(say("site.check.title"), !shown && aside(say("site.check.about")), fileZone());
  if (!shown) {
    const opened = await visit();
    const uses = element("div", { class: "cards" }, USES.map(describeUse));
    return screen.show(opened, { lead: [await describeRequested(opened, argument), uses] });
  }
  try {
    await showDropped(screen, shown, argument);
  } catch (error) {
    if (!(error instanceof Cancelled)) throw error;
    if (screen.isLive && shown === dropped) await present(screen, await visit(), shown, { lead: describeCancelled() });
  }
};

async function showDropped(screen: Screen, shown: Dropped, argument: string): Promise<void> {
  const { given, selection, proofs, task } = shown;
  const explain = async (why: Child) => present(screen, await visit(), shown, { lead: why });
  if (hasOnlyLinks(given))
    return explain(notice("missing", say("site.check.only-links"), paragraph(say("site.check.only-links.next"))));
  if (selection.files.length > FILES_MAX)
    return explain(notice("missing", say("site.look-up.too-many", { count: FILES_MAX })));
  screen.wait(element("span", { class: "waiting" }, task.view, element("span", {}, say("site.checking"))));
  if (proofs) {
    const opened = await visit();
    return present(screen, opened, shown, { lead: await describeProofs(opened, proofs, task) });
  }

  shown.reading ??= readModel(selection, task);
  const [before, local] = await Promise.all([visit(), shown.reading]);
  if (!screen.isLive) return;
  // The log may have grown while large files were hashed.
  const opened = isLarge(selection) ? await refreshSession() : before;
  // A proof file from another branch of the log shows that this copy may lack a withdrawal.
  if (local.proof) await opened.log.checkExtends(local.proof.checkpoint).catch(saveFork);
  const search = new ModelSearch({
    ...{ screen, opened, selection, local, task },
    present: (content) => present(screen, opened, shown, content),
    chooseFolder: (name) =>
      checkFiles(given, { folder: selection.folder === null ? name : `${selection.folder}/${name}` }),
  });
  await search.show(readRequested(argument));
}

/** Return the claim, or the log index of the pin, that an address names. */
function readRequested(argument: string): Target | number | null {
  const pinIndex = /^pin\/(\d{1,15})$/.exec(argument)?.[1];
  if (pinIndex) return Number(pinIndex);
  const [, hex, author] = /^((?:[0-9a-f]{2})+)(?:\/(.+))?$/s.exec(argument) ?? [];
  return hex ? { digest: fromHex(hex), author } : null;
}

/** Name the model or pin that the next files will be compared with. */
async function describeRequested(opened: Visit, argument: string): Promise<Child> {
  const requested = readRequested(argument);
  if (requested === null) return null;
  const heading = say("site.check.requested");
  if (typeof requested !== "number") {
    const { digest, author = null } = requested;
    const work = await showWork(opened, { kind: "model", digest, author });
    return panel(heading, paragraph(work, author && say("site.known.also", { author })));
  }
  const pin = await findPin(opened.finder, requested);
  if (!pin) return notice("missing", say("site.check.no-claim"));
  return panel(heading, paragraph(await showWork(opened, toPinRef(pin)), namePinners([pin])));
}

function describeUse(name: string): Child {
  return panel(say(`site.check.use.${name}`), aside(say(`site.check.use.${name}.about`)));
}

/** Show an answer, and move the keyboard and screen readers to it. */
async function present(screen: Screen, opened: Visit, shown: Dropped, { lead, ...rest }: PageContent): Promise<void> {
  const region = element("div", { class: "stack file-answer", tabindex: "-1" }, lead);
  await screen.show(opened, { ...rest, byline: nameDropped(shown), lead: region });
  if (!screen.isLive || document.activeElement?.tagName !== "H1") return;
  region.focus({ preventScroll: true });
  region.firstElementChild?.scrollIntoView({ block: "nearest" });
}

function nameDropped({ selection: { folder, files, proof } }: Dropped): Child {
  if (folder !== null) return code(`${folder}/`);
  const name = files[0]?.name ?? proof?.name;
  return joined([name && code(name), files.length > 1 && say("site.look-up.and-files", { count: files.length - 1 })]);
}
