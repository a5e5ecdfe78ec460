/** Read each epoch's membership from the verified leaves (specs/protocol/epochs.md, Y8 and Y16). */

import { seek } from "./block-search.ts";
import { equal, sha256 } from "./bytes.ts";
import { Cache } from "./cache.ts";
import { decodeItem } from "./cbor.ts";
import { type EpochTransition, HANDOVER_BYTES_MAX, readTransition } from "./epoch-transition.ts";
import { BLOCK_ENTRIES_MAX, readHeader } from "./header.ts";
import { kindOf, type LeafOf, readLeafOf } from "./leaves.ts";
import {
  checkIndependenceKept,
  type EpochMember,
  isWaived,
  labelMembers,
  MEMBERS_MAX,
  readFounders,
  readMembers,
  validatorsOf,
} from "./members.ts";
import { about, asRefusal, exact, Refusal } from "./refusal.ts";
import { readCheckpoint, readNote } from "./signed-note.ts";
import { readStub } from "./stub.ts";
import type { Tree } from "./tree.ts";
import type { EpochLabel, Independence } from "./types.ts";
import type { Validators } from "./validators.ts";

const KEPT_MAX = 64;
/** The positions of two fields in a reconfiguration (Y6). */
const CHANGE_TIP = 6;
const CHANGE_TOKENS = 8;

export interface Epoch {
  number: number;
  /** The size at which the epoch before it ended; 0 for the first. */
  begins: number;
  /** The index of its first membership leaf, and all these leaves. */
  first: number;
  leaves: Uint8Array[];
  members: EpochMember[];
  validators: Validators;
  independence: Independence;
}

export class Epochs {
  readonly #tree: Tree;
  readonly #epochs = new Cache<number, Epoch>(KEPT_MAX);
  readonly #transitions = new Cache<number, (EpochTransition & { file: string }) | null>(KEPT_MAX);

  constructor(tree: Tree) {
    this.#tree = tree;
  }

  adopt(earlier: Epochs): void {
    this.#epochs.adopt(earlier.#epochs);
  }

  async genesis(): Promise<LeafOf<"genesis"> & { hash: Uint8Array }> {
    const leaf = await this.#tree.leaf(0);
    return { ...readLeafOf("genesis", leaf), hash: sha256(leaf) };
  }

  /** Return the newest epoch's number: that of the last height, or the next if that height is a reconfiguration. */
  async newest(): Promise<number> {
    const { size } = this.#tree;
    const last = await this.#tree.leaf(size - 1);
    if (kindOf(last) === "membership" && size === 1 + (await this.get(1)).leaves.length) return 1;
    const { epoch, blocks } = readLeafOf("ending", last);
    const before = blocks ? last : await this.#tree.leaf(size - 2);
    // A stub here could hide that the last height began another epoch.
    if (readStub(before)) throw new Refusal("unreadable", `the copy withholds leaf ${size - 2}, which is no entry`);
    return exact(kindOf(before) === "membership" ? readLeafOf("membership", before).epoch : epoch);
  }

  get(number: number): Promise<Epoch> {
    return this.#epochs.get(number, () => (number === 1 ? this.#initial() : this.#find(number)));
  }

  /** Return an epoch by its number, which must be that of a leaf's height. */
  async around(index: number, number: number): Promise<Epoch> {
    const newest = await this.newest();
    if (number >= 1 && number <= newest) {
      const [epoch, next] = await Promise.all([this.get(number), number < newest ? this.get(number + 1) : null]);
      if (epoch.begins <= index && index < (next?.begins ?? Infinity)) return epoch;
    }
    throw new Refusal("signature", `leaf ${index} is signed for epoch ${number}, but is logged in another epoch`);
  }

  /** Return the epochs whose validators sign a checkpoint of this size: two where one ends, else one. */
  async signing(size: number): Promise<Epoch[]> {
    const newest = await this.newest();
    const number = newest === 1 ? 1 : await this.#numberAt(size - 1);
    const [epoch, next] = await Promise.all([this.get(number), number < newest ? this.get(number + 1) : null]);
    return next?.begins === size ? [next, epoch] : [epoch];
  }

  /** Return the labels of the epochs with the waiver. They come first, and all later ones are a consortium's. */
  async waived(): Promise<EpochLabel[]> {
    if (!(await this.genesis()).isWaived) return [];
    const [labels, newest] = [[] as EpochLabel[], await this.newest()];
    for (let epoch: Epoch | null = await this.get(1); epoch && isWaived(epoch.members);) {
      const next: Epoch | null = epoch.number < newest ? await this.get(epoch.number + 1) : null;
      labels.push({ first: epoch.begins, last: next && next.begins - 1, independence: epoch.independence });
      epoch = next;
    }
    return labels;
  }

  /** Return whether the founders began epoch 2 with the log itself, so that to users nothing has changed (Y19). */
  async hasFoundingChange(): Promise<boolean> {
    if ((await this.newest()) === 1) return false;
    const { first } = await this.get(2);
    const fields = decodeItem(readLeafOf("change", await this.#tree.leaf(first - 1)).change);
    if (!Array.isArray(fields)) return false;
    const [tip, tokens] = [fields[CHANGE_TIP], fields[CHANGE_TOKENS]];
    const { hash } = await this.genesis();
    return tip instanceof Uint8Array && equal(tip, hash) && Array.isArray(tokens) && tokens.length === 0;
  }

  /** Fetch the transition proof that ends an epoch (P10). */
  handOver(ends: number): Promise<(EpochTransition & { file: string }) | null> {
    return this.#transitions.get(ends, async () => {
      const file = `handover/${ends}`;
      const data = await this.#tree.source.read(file, HANDOVER_BYTES_MAX);
      return data === null ? null : { ...about(file, () => readTransition(data)), file };
    });
  }

  async #initial(): Promise<Epoch> {
    const genesis = await this.genesis();
    const leaves = await this.#memberLeaves(1, 1);
    const members = readFounders(genesis, leaves);
    return {
      number: 1,
      begins: 0,
      first: 1,
      leaves,
      members,
      validators: validatorsOf(genesis, members),
      independence: labelMembers(members),
    };
  }

  /** A transition proof is only a hint about where to look. Without a correct one, binary search finds the position. */
  async #find(number: number): Promise<Epoch> {
    const hint = await this.handOver(number - 1)
      .then((given) => given && readCheckpoint(readNote(given.opening).text).size)
      .catch((error) => asRefusal(error) && null);
    const hinted = hint !== null && hint > 1 && hint <= this.#tree.size && (await this.#begunAt(hint, number));
    if (hinted) return hinted;
    let [before, begins] = [0, this.#tree.size];
    while (begins - before > 1) {
      const middle = Math.floor((before + begins) / 2);
      [before, begins] = (await this.#numberAt(middle)) < number ? [middle, begins] : [before, middle];
    }
    const found = await this.#begunAt(begins, number);
    if (found === null) throw new Refusal("unreadable", `no reconfiguration in the log starts epoch ${number}`);
    return found;
  }

  /** Return the epoch if the reconfiguration that begins it is the last height below this size. */
  async #begunAt(begins: number, number: number): Promise<Epoch | null> {
    const last = await this.#tree.leaf(begins - 1);
    const ending = kindOf(last) === "ending" ? readLeafOf("ending", last) : null;
    if (ending?.epoch !== number - 1) return null;
    const leaves = (await this.#memberLeaves(begins - 2, -1)).reverse();
    const first = begins - 1 - leaves.length;
    if (kindOf(await this.#tree.leaf(first - 1)) !== "change") return null;
    const members = readMembers(leaves, number, ending.members);
    const genesis = await this.genesis();
    // A log that never had the waiver cannot have lost independence, so its readers load no further epoch.
    if (genesis.isWaived || isWaived(members)) checkIndependenceKept((await this.get(number - 1)).members, members);
    const validators = validatorsOf(genesis, members);
    return { number, begins, first, leaves, members, validators, independence: labelMembers(members) };
  }

  /** Return the consecutive membership leaves from an index on, in one direction. */
  async #memberLeaves(from: number, step: 1 | -1): Promise<Uint8Array[]> {
    const leaves: Uint8Array[] = [];
    for (let at = from; at < this.#tree.size && leaves.length <= MEMBERS_MAX; at += step) {
      const leaf = await this.#tree.leaf(at);
      if (kindOf(leaf) !== "membership") break;
      leaves.push(leaf);
    }
    return leaves;
  }

  /** Return the epoch of a leaf's height, by the next leaf that states one. */
  async #numberAt(index: number): Promise<number> {
    const found = await seek(this.#tree, ["header", "ending"], [index, index + MEMBERS_MAX + BLOCK_ENTRIES_MAX + 2]);
    if (found === null) throw new Refusal("unreadable", `neither a block nor a height ends after leaf ${index}`);
    return kindOf(found.leaf) === "header" ? readHeader(found.leaf).epoch : readLeafOf("ending", found.leaf).epoch;
  }
}
