/** "Check my files". The files are read locally, and the page requests only parts of the log from the server. */

import {
  checkFiles,
  digestsOf,
  findByFiles,
  findByWeights,
  findRelease,
  listRoots,
  listSought,
  type Target,
  targetOfRelease,
} from "../claims/file-check.ts";
import { addressOf, describeStatus, identify } from "../claims/index.ts";
import { checkPins } from "../claims/pin-check.ts";
import type { LocalFiles } from "../files/compare.ts";
import { FILES_MAX, hasSignature, type Selection, selectFiles } from "../files/folder.ts";
import type { FileDigest } from "../files/types.ts";
import { say } from "../sentences.ts";
import { equal, fromHex, toHex } from "../verifier/bytes.ts";
import { aside, code, digest, dropZone, fold, list, notice, panel, paragraph } from "./components.ts";
import { type Child, element, fill, joined, textNode } from "./dom.ts";
import { compareLink, describeCheck, OFFERED, type Standing } from "./file-check.ts";
import { offerFingerprints } from "./file-fingerprints.ts";
import { progressBar, runJob, stopJobs } from "./jobs.ts";
import { describePinCheck, offerComparison } from "./pin-check.ts";
import { showPinsOfWeights } from "./pin-rows.ts";
import { SHORT_LOG } from "./results.ts";
import { goTo, href, readPlace } from "./routes.ts";
import type { Page, PageContent, Screen } from "./screen.ts";
import { describeIdentity } from "./search-result.ts";
import { saveFork, type Visit, visit } from "./session.ts";

/** Each digest costs a separate search. */
const SOUGHT_MAX = 16;
/** Up to this size, neither helpers nor an answer without SHA-256 save noticeable time. */
const SMALL_BYTES = 32 << 20;
const HELPERS_MAX = 8;
const USES = ["files", "status", "copies"];

interface Dropped {
  selection: Selection;
  bar: HTMLProgressElement;
  /** The part of the address that names the claim to compare with; empty if the files decide. */
  place: string;
  /** Null if there are too many files. */
  reading: Promise<LocalFiles> | null;
}

let dropped: Dropped | undefined;

/** Render the zone for dragged files and folders. A file dialog can choose only one of the two, so each has its input. */
export function fileZone(): HTMLElement {
  const folder = element("input", { type: "file", webkitdirectory: true, class: "unseen" });
  folder.addEventListener("change", () => {
    const files = [...(folder.files ?? [])];
    folder.value = "";
    if (files.length) takeFiles(files);
  });
  return element(
    "div",
    { class: "file-zone" },
    dropZone(say("site.look-up.drop"), say("site.look-up.private"), takeFiles, { multiple: true }),
    element("label", { class: "button" }, folder, say("site.check.folder")),
  );
}

export function takeFiles(files: File[]): void {
  stopJobs();
  const [selection, bar, { page, argument }] = [selectFiles(files), progressBar(), readPlace()];
  // Files that are dropped on a comparison are usually another model. Only a model page's link chooses the claim.
  const place = page === "file" && !OFFERED.has(argument) ? argument : "";
  OFFERED.clear();
  dropped = { selection, bar, place, reading: selection.files.length > FILES_MAX ? null : read(selection, bar) };
  goTo(place ? location.hash : href("file"));
}

async function read({ files, folder, proof: proofFile }: Selection, bar: HTMLProgressElement): Promise<LocalFiles> {
  const bytes = files.reduce((sum, { file }) => sum + file.size, 0);
  const helpers = bytes > SMALL_BYTES ? Math.min(navigator.hardwareConcurrency || 2, HELPERS_MAX) : 0;
  const [digests, proof] = await Promise.all([
    runJob("computeDigests", files, bar, helpers),
    proofFile && runJob("readProof", proofFile),
  ]);
  const byName = new Map(files.map((file) => [file.name, file]));
  let last = Promise.resolve();
  const addSha256 = async (wanted: readonly FileDigest[]) => {
    const lacking = wanted.filter(({ blake3, sha256 }) => blake3 && sha256 === undefined);
    if (!lacking.length) return;
    bar.removeAttribute("value");
    const found = await runJob(
      "computeSha256",
      lacking.flatMap(({ name }) => byName.get(name) ?? []),
      bar,
    );
    for (const [at, file] of lacking.entries()) file.sha256 = found[at] ?? null;
  };
  return {
    ...digests,
    isFolder: folder !== null,
    hasSignature: await hasSignature(files),
    proof,
    addSha256: (wanted) => {
      last = last.then(() => addSha256(wanted));
      return last;
    },
  };
}

export const showFile: Page = async (screen, argument) => {
  const shown = dropped && (dropped.place === argument || OFFERED.has(argument)) ? dropped : undefined;
  screen.begin(say("site.check.title"), !shown && aside(say("site.check.about")), fileZone());
  if (!shown) return screen.show(await visit(), { lead: element("div", { class: "cards" }, USES.map(describeUse)) });
  const { bar, reading } = shown;
  if (!reading) {
    return screen.show(await visit(), { lead: notice("missing", say("site.look-up.too-many", { count: FILES_MAX })) });
  }
  screen.wait([say("site.look-up.reading"), bar]);
  const [opened, local] = await Promise.all([visit(), reading]);
  // A proof file from another branch of the log shows that this copy may lack a withdrawal.
  if (local.proof) await opened.log.checkExtends(local.proof.checkpoint).catch(saveFork);
  const [, hex, author] = /^((?:[0-9a-f]{2})+)(?:\/(.+))?$/s.exec(argument) ?? [];
  const answer = new Answer(screen, opened, shown, local);
  const pinIndex = /^pin\/(\d{1,15})$/.exec(argument)?.[1];
  if (pinIndex && (await answer.compareWithPin(Number(pinIndex)))) return;
  await answer.show(hex ? { digest: fromHex(hex), author } : null);
};

function describeUse(name: string): Child {
  return panel(say(`site.check.use.${name}`), aside(say(`site.check.use.${name}.about`)));
}

/** The search for the files' model. It tries the cheap digests first, and SHA-256 only if they find nothing. */
class Answer {
  readonly #screen: Screen;
  readonly #opened: Visit;
  readonly #dropped: Dropped;
  readonly #local: LocalFiles;
  /** What became of the proof file and of the reader's choice. */
  readonly #remarks: Child[] = [];

  constructor(screen: Screen, opened: Visit, dropped: Dropped, local: LocalFiles) {
    this.#screen = screen;
    this.#opened = opened;
    this.#dropped = dropped;
    this.#local = local;
  }

  async show(requested: Target | null): Promise<void> {
    const [{ finder }, local] = [this.#opened, this.#local];
    if (requested && (await this.#compare(requested))) return;
    if (requested) this.#remarks.push(paragraph(say("site.check.no-claim")));
    const release = local.proof && (await findRelease(finder, local.proof.release));
    const cited = release && (await targetOfRelease(finder, release, local));
    if (cited && (await this.#compare(cited, true))) return;
    if (this.#dropped.selection.proof) {
      this.#remarks.push(paragraph(say(local.proof ? "site.check.proof.unknown" : "site.check.proof.damaged")));
    }
    if (await this.#compare(await findByWeights(finder, local))) return;
    const searchFiles = async () => (await this.#compare(await findByFiles(finder, local))) || this.compareWithPin();
    if (await searchFiles()) return;
    const searchAll = async () => {
      await local.addSha256(local.files);
      return searchFiles();
    };
    const isSlow = local.files.reduce((sum, file) => sum + (file.sha256 ? 0 : file.bytes), 0) > SMALL_BYTES;
    if (!isSlow && (await searchAll())) return;
    const places = [element("div", { class: "stack" }), element("div", { class: "stack" })];
    const describe = async (isPending: boolean) => {
      const parts = await this.#describeUnknown(isPending);
      for (const [at, place] of places.entries()) fill(place, parts[at]);
    };
    const root = local.model?.root;
    const [fingerprints] = await Promise.all([
      root && offerFingerprints(this.#screen, finder, this.#dropped.selection.files, root),
      describe(isSlow),
    ]);
    await this.#present({ lead: [places[0], fingerprints, places[1]] });
    if (isSlow && !(await searchAll())) await describe(false);
  }

  /** Show the comparison with the pin at `index`, or else with the closest one, and return whether there is one. */
  async compareWithPin(index?: number): Promise<boolean> {
    const [{ finder, log }, { selection }, local] = [this.#opened, this.#dropped, this.#local];
    const check = await checkPins(finder, log, local, index);
    if (!check) {
      if (index !== undefined) this.#remarks.push(paragraph(say("site.check.no-claim")));
      return false;
    }
    const root = check.weights?.isSame === false ? local.model?.root : undefined;
    const [{ lead, body, side }, fingerprints] = await Promise.all([
      describePinCheck(this.#opened, check, selection, this.#remarks),
      root && offerFingerprints(this.#screen, finder, selection.files, root),
    ]);
    await this.#present({ lead, body: [body, fingerprints, describeDigests(local)], side });
    return true;
  }

  /** Show the comparison with a claim, and return whether the log has that claim. */
  async #compare(target: Target | null, isByProof = false): Promise<boolean> {
    const [{ finder, log }, { selection }, local] = [this.#opened, this.#dropped, this.#local];
    const check = target && (await checkFiles(finder, log, local, target));
    if (!check) return false;
    const { digest, author } = check.thing;
    const root = check.weights?.isSame === false ? local.model?.root : undefined;
    const [actual, fingerprints] = await Promise.all([
      root && identify(finder, [root]),
      root && offerFingerprints(this.#screen, finder, selection.files, root),
    ]);
    const context = { selection, isByProof, remarks: this.#remarks, actual: actual?.things ?? [] };
    const show = async (standing: Standing | null, pins?: Child) => {
      const { lead, body, side } = await describeCheck(log, check, { ...context, standing });
      await this.#present({ lead, body: [body, fingerprints, describeDigests(local)], side: [side, pins] });
    };
    // In a long log the model's lineage costs many requests, so the comparison comes first.
    if (log.size > SHORT_LOG) await show(null);
    const address = addressOf(check.thing);
    const [status, { things }, pins] = await Promise.all([
      describeStatus(finder, log, address, target.author ?? author ?? undefined, ["model"]),
      identify(finder, [address]),
      showPinsOfWeights(this.#opened, local.model?.root ?? digest, offerComparison),
    ]);
    await show(
      { status, claims: things.filter((thing) => thing.kind === "model" && equal(thing.digest, digest)) },
      pins,
    );
    return true;
  }

  /** Return the answer, and the details that follow the fingerprints. `isPending`: SHA-256 is still being computed. */
  async #describeUnknown(isPending: boolean): Promise<Child[]> {
    const [local, { finder }] = [this.#local, this.#opened];
    const all = listSought(local);
    const [largest, ...others] = all.slice(0, SOUGHT_MAX);
    const digests = [...listRoots(local), ...(largest ? digestsOf(largest) : [])];
    const find = (sought: Uint8Array[]) => identify(finder, isPending ? [] : sought);
    const [{ things: known }, listing] = await Promise.all([find(digests), find(others.flatMap(digestsOf))]);
    const shared = listing.things.filter(({ index }) => !known.some((thing) => thing.index === index));
    const more = shared.length > 0 && (listing.isCut || listing.hasMore) && aside(say("site.unknown.more"));
    const isFound = (digest: Uint8Array) => known.some(({ by }) => equal(by, digest));
    const files = all.map((file) => ({ name: file.name, sha256: digestsOf(file).find(isFound) ?? new Uint8Array() }));
    const measured = { root: local.model?.root ?? null, tensors: local.model?.tensors ?? 0, files };
    const notes = [...local.notes, all.length > SOUGHT_MAX && say("site.look-up.largest", { count: SOUGHT_MAX })];
    const identity = isPending
      ? [element("h2", {}, say("site.check.pending")), paragraph(say("site.check.pending.why")), this.#dropped.bar]
      : digests.length > 0 && (await describeIdentity(this.#opened, { digests, measured }));
    const media = local.isMedia && notice("stated", say("site.check.media"), paragraph(say("site.check.media.why")));
    // Without a model, the notes say what is wrong with the files.
    const answer = element("section", { class: "panel" }, identity, this.#remarks, !local.model && list(notes));
    const listed = panel(say("site.check.shared"), [list(shared.map(compareLink), "entries"), more]);
    return [
      [media, answer],
      [listed, local.model && list(notes, "soft small"), describeDigests(local)],
    ];
  }

  /** Show an answer, and move the keyboard and screen readers to it. */
  async #present({ lead, ...rest }: PageContent): Promise<void> {
    const { folder, files, proof } = this.#dropped.selection;
    const name = folder ?? files[0]?.name ?? proof?.name ?? "";
    const more = !folder && files.length > 1 && say("site.look-up.and-files", { count: files.length - 1 });
    const region = element("div", { class: "stack file-answer", tabindex: "-1" }, lead);
    const byline = joined([code(folder ? `${name}/` : name), more]);
    await this.#screen.show(this.#opened, { ...rest, byline, lead: region });
    if (!this.#screen.isLive || document.activeElement?.tagName !== "H1") return;
    region.focus({ preventScroll: true });
    region.firstElementChild?.scrollIntoView({ block: "nearest" });
  }
}

function describeDigests(local: LocalFiles): Child {
  const row = (label: Child, value?: Uint8Array | null) =>
    value ? [element("dt", {}, label), element("dd", {}, digest(toHex(value)))] : [];
  const files = listSought(local).slice(0, SOUGHT_MAX);
  const rows = [
    ...row(say("model.root"), local.model?.root),
    ...files.flatMap(({ name, blake3, sha256 }) => [
      ...row([textNode("BLAKE3 "), code(name)], blake3),
      ...row([textNode("SHA-256 "), code(name)], sha256),
    ]),
  ];
  return rows.length > 0 && fold(say("site.check.digests"), element("dl", { class: "file-digests" }, rows));
}
