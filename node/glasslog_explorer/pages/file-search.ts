/** Read a dropped model, search the log for the release or pin that it is meant to be, and show the verdict. */

import {
  checkFiles,
  describeRemarks,
  digestsOf,
  findByFiles,
  findByWeights,
  findRelease,
  isOlderThanProof,
  listLogDoubts,
  listRoots,
  listSought,
  SOUGHT_MAX,
  type Target,
  targetOfRelease,
} from "../claims/file-check.ts";
import { addressOf, describeState, identify } from "../claims/index.ts";
import { checkPins, checkPinsOfWeights, findPin, findPinsOfOtherFiles, type PinCheck } from "../claims/pin-check.ts";
import type { FileComparison, LocalFiles } from "../files/compare.ts";
import { hasSignature, PROOF_NAME, type Selection } from "../files/folder.ts";
import type { FileDigest } from "../files/types.ts";
import { isAllSearched } from "../search/index.ts";
import { say } from "../sentences.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import { aside, code, digest, fold, list, notice, panel, paragraph } from "./components.ts";
import { type Child, element, fill, textNode } from "./dom.ts";
import { type CheckContext, compareLink, describeCheck, type Standing } from "./file-check.ts";
import { offerFingerprints } from "./file-fingerprints.ts";
import type { Task } from "./jobs.ts";
import { describeMatchingPin, describePinCheck, offerComparison } from "./pin-check.ts";
import { showPinsOfWeights } from "./pin-rows.ts";
import { SHORT_LOG } from "./results.ts";
import type { PageContent, Screen } from "./screen.ts";
import { describeIdentity } from "./search-result.ts";
import { showVerdict } from "./verdict.ts";

/** Up to this size, neither helpers nor an answer without SHA-256 save noticeable time. */
const SMALL_BYTES = 32 << 20;
const HELPERS_MAX = 8;

export function isLarge({ files }: Selection): boolean {
  return files.reduce((sum, { file }) => sum + file.size, 0) > SMALL_BYTES;
}

export async function readModel(selection: Selection, task: Task): Promise<LocalFiles> {
  const { files, folder, proof: proofFile } = selection;
  const helpers = isLarge(selection) ? Math.min(navigator.hardwareConcurrency || 2, HELPERS_MAX) : 0;
  const digests = await task.run("computeDigests", files, helpers);
  const proof = proofFile && (await task.run("readProof", proofFile));
  const doubts = files.length > 1 ? await task.run("findReferences", files) : [];
  // In a folder, only a real proof may have another name than `glasslog.proof`.
  if (folder !== null && proofFile && !proof && proofFile.name !== PROOF_NAME) {
    doubts.push(say("site.check.doubt.configuration", { name: proofFile.name }));
  }
  const byName = new Map(files.map((file) => [file.name, file]));
  let last = Promise.resolve();
  const addSha256 = async (wanted: readonly FileDigest[]) => {
    const lacking = wanted.filter(({ blake3, sha256 }) => blake3 && sha256 === undefined);
    if (!lacking.length) return;
    const named = lacking.flatMap(({ name }) => byName.get(name) ?? []);
    const found = await task.run("computeSha256", named);
    for (const [at, file] of lacking.entries()) file.sha256 = found[at] ?? null;
  };
  return {
    ...digests,
    isFolder: folder !== null,
    hasSignature: await hasSignature(files),
    proof,
    doubts,
    addSha256: (wanted) => {
      last = last.then(() => addSha256(wanted));
      return last;
    },
  };
}

interface Setting extends Omit<CheckContext, "remarks"> {
  screen: Screen;
  local: LocalFiles;
  task: Task;
  present(content: PageContent): Promise<void>;
}

/** Who or what chose the claim that the files are compared with. */
type Chooser = "reader" | "proof" | "log";

/** The search for the files' model. It tries the cheap digests first, and SHA-256 only if they find nothing. */
export class ModelSearch {
  readonly #setting: Setting;
  /** What became of the proof file and of the reader's choice. */
  readonly #remarks: Child[] = [];

  constructor(setting: Setting) {
    this.#setting = setting;
  }

  /** `requested` is the claim, or the log index of the pin, that the reader chose. */
  async show(requested: Target | number | null): Promise<void> {
    const { screen, opened, selection, local, present } = this.#setting;
    const { finder } = opened;
    if (await this.#compareWithRequested(requested)) return;
    if (requested !== null) this.#remarks.push(paragraph(say("site.check.no-claim")));
    const release = local.proof && (await findRelease(finder, local.proof.release));
    const cited = release && (await targetOfRelease(finder, release, local));
    if (cited && (await this.#compare(cited, "proof"))) return;
    if (selection.proof) {
      this.#remarks.push(paragraph(say(local.proof ? "site.check.proof.unknown" : "site.check.proof.damaged")));
    }
    if (await this.#compare(await findByWeights(finder, local))) return;
    if (await this.#searchByFiles()) return;
    const isSlow = local.files.reduce((sum, file) => sum + (file.sha256 ? 0 : file.bytes), 0) > SMALL_BYTES;
    if (!isSlow && (await this.#searchBySha256())) return;
    const places = [element("div", { class: "stack" }), element("div", { class: "stack" })];
    const describe = async (isPending: boolean) => {
      const parts = await this.#describeUnknown(isPending);
      for (const [at, place] of places.entries()) fill(place, parts[at]);
    };
    const root = local.model?.root;
    const [fingerprints] = await Promise.all([
      root && offerFingerprints(screen, opened, selection.files, root),
      describe(isSlow),
    ]);
    await present({ lead: [places[0], fingerprints, places[1]] });
    if (isSlow && !(await this.#searchBySha256())) await describe(false);
  }

  // Each of the following methods shows a comparison, and returns whether the log had anything to compare with.

  async #compareWithRequested(requested: Target | number | null): Promise<boolean> {
    if (typeof requested !== "number") return this.#compare(requested, "reader");
    const { opened, local } = this.#setting;
    const pin = await findPin(opened.finder, requested);
    return this.#showPinCheck(pin && (await checkPins(opened.finder, local, [pin])));
  }

  async #searchByFiles(): Promise<boolean> {
    const { opened, local } = this.#setting;
    if (await this.#compare(await findByFiles(opened.finder, local))) return true;
    return this.#showPinCheck(await checkPinsOfWeights(opened.finder, local));
  }

  async #searchBySha256(): Promise<boolean> {
    const { opened, local } = this.#setting;
    await local.addSha256(local.files);
    if (await this.#searchByFiles()) return true;
    // A pin has no proof file that would still name it when its weights are damaged.
    const pins = await findPinsOfOtherFiles(opened.finder, local);
    if (pins.length) this.#remarks.push(paragraph(say("site.check.by-other-files")));
    return this.#showPinCheck(await checkPins(opened.finder, local, pins));
  }

  async #showPinCheck(check: PinCheck | null): Promise<boolean> {
    const { local, present } = this.#setting;
    if (!check) return false;
    const [{ lead, body, side }, fingerprints] = await Promise.all([
      describePinCheck(check, { ...this.#setting, remarks: this.#remarks }),
      this.#offerFingerprints(check),
    ]);
    await present({ lead, body: [body, fingerprints, describeDigests(local)], side });
    return true;
  }

  async #compare(target: Target | null, chosenBy: Chooser = "log"): Promise<boolean> {
    const { opened, local, present } = this.#setting;
    const { finder, log } = opened;
    const check = target && (await checkFiles(finder, log, local, target, { isRequested: chosenBy === "reader" }));
    if (!check) return false;
    if (check.verdict === "differs" && chosenBy === "log") this.#remarks.push(await this.#offerMatchingPin());
    const { digest, author } = check.thing;
    const root = check.weights?.isSame === false ? local.model?.root : undefined;
    const [actual, fingerprints] = await Promise.all([
      root && identify(finder, [root]),
      this.#offerFingerprints(check),
    ]);
    const isByProof = chosenBy === "proof";
    const context = { ...this.#setting, isByProof, remarks: this.#remarks, actual: actual?.things ?? [] };
    const show = async (standing: Standing | null, pins?: Child) => {
      const { lead, body, side } = await describeCheck(check, { ...context, standing });
      await present({ lead, body: [body, fingerprints, describeDigests(local)], side: [side, pins] });
    };
    // In a long log the model's lineage costs many requests, so the comparison comes first.
    if (log.size > SHORT_LOG) await show(null);
    const [remarks, state, { things }, pins] = await Promise.all([
      describeRemarks(finder, check),
      describeState(finder, { ...check.thing, author: target.author ?? author }),
      identify(finder, [addressOf(check.thing)]),
      showPinsOfWeights(opened, local.model?.root ?? digest, offerComparison),
    ]);
    const claims = things.filter((thing) => thing.kind === "model" && equal(thing.digest, digest));
    await show({ remarks, state, claims }, pins);
    return true;
  }

  /** The release may be a repackaging of the files. A pin does not lift the refusal, because anybody can pin. */
  async #offerMatchingPin(): Promise<Child> {
    const { opened, local } = this.#setting;
    const check = await checkPinsOfWeights(opened.finder, local);
    return check?.verdict === "same" && describeMatchingPin(check.pin);
  }

  /** Offer the fingerprints if the local weights are not those that were compared with. */
  async #offerFingerprints({ weights }: FileComparison): Promise<Child> {
    const { screen, opened, selection, local } = this.#setting;
    if (weights?.isSame !== false || !local.model) return null;
    return offerFingerprints(screen, opened, selection.files, local.model.root);
  }

  /** Return the answer, and the details that follow the fingerprints. `isPending`: SHA-256 is still being computed. */
  async #describeUnknown(isPending: boolean): Promise<Child[]> {
    const { opened, local, task } = this.#setting;
    const all = listSought(local);
    const [largest, ...others] = all.slice(0, SOUGHT_MAX);
    const digests = [...listRoots(local), ...(largest ? digestsOf(largest) : [])];
    const find = (sought: Uint8Array[]) => identify(opened.finder, isPending ? [] : sought);
    const [{ things: known }, listing] = await Promise.all([find(digests), find(others.flatMap(digestsOf))]);
    const shared = listing.things.filter(({ index }) => !known.some((thing) => thing.index === index));
    const more = shared.length > 0 && (listing.isCut || listing.hasMore) && aside(say("site.unknown.more"));
    const isFound = (digest: Uint8Array) => known.some(({ by }) => equal(by, digest));
    const files = all.map((file) => ({ name: file.name, sha256: digestsOf(file).find(isFound) ?? new Uint8Array() }));
    const measured = { root: local.model?.root ?? null, tensors: local.model?.tensors ?? 0, files };
    const notes = [...local.notes, all.length > SOUGHT_MAX && say("site.look-up.largest", { count: SOUGHT_MAX })];
    const identity = isPending
      ? [element("h2", {}, say("site.check.pending")), paragraph(say("site.check.pending.why")), task.view]
      : digests.length > 0 && (await describeIdentity(opened, { digests, measured }));
    const media = local.isMedia && notice("stated", say("site.check.media"), paragraph(say("site.check.media.why")));
    // `glasslog verify` has no verdict on a dataset's file or on a picture.
    const mayBeModel = !local.isMedia && !known.some(({ kind }) => kind === "dataset");
    const verdict = !isPending && mayBeModel && (await this.#describeAbsence());
    // Without a model, the notes say what is wrong with the files.
    const answer = element("section", { class: "panel" }, identity, this.#remarks, !local.model && list(notes));
    const links = await Promise.all(shared.map((thing) => compareLink(opened, thing)));
    const listed = panel(say("site.check.shared"), [list(links, "entries"), more]);
    return [
      [media, verdict, answer],
      [listed, local.model && list(notes, "soft small"), describeDigests(local)],
    ];
  }

  /** Only a recent copy that was searched completely shows that a model has no release. */
  async #describeAbsence(): Promise<Child> {
    const { opened, local } = this.#setting;
    const doubts = listLogDoubts({ log: opened.log, isCut: !(await isAllSearched(opened.finder)) });
    if (isOlderThanProof(opened.log, local)) doubts.push(say("site.check.behind"));
    const isUnread = local.files.some(({ blake3 }) => blake3 === null);
    const word = doubts.length || isUnread ? "undetermined" : "refused";
    return showVerdict(
      opened.log,
      { word, says: say("site.check.verdict.absent") },
      doubts.length > 0 && paragraph(...doubts),
    );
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
