/** The light client for one copy of a log. It returns only data proven under a root that a quorum signed (U3 to U6). */

import { findHeader, findHeight, type Height, type LocatedLeaf, NEIGHBOURS } from "./block-search.ts";
import { writeBundle, writePublisherBundle } from "./bundle.ts";
import { equal } from "./bytes.ts";
import { Cache } from "./cache.ts";
import { DateProofReader } from "./dates.ts";
import { type Epoch, Epochs } from "./epochs.ts";
import { type Header, readEntry, verifyHeader } from "./header.ts";
import { isEntry, kindOf, readLeafOf } from "./leaves.ts";
import { isWaived } from "./members.ts";
import { inclusionPath, root } from "./merkle.ts";
import type { Policy } from "./policy.ts";
import { about, asRefusal, attempt, Refusal } from "./refusal.ts";
import { type Checkpoint, NOTE_BYTES_MAX, readCheckpoint, readNote } from "./signed-note.ts";
import { readStub } from "./stub.ts";
import { Tree, WIDTH } from "./tree.ts";
import {
  CHECKPOINT,
  checkGenesis,
  checkNotOlder,
  checkSeen,
  fork,
  trust,
  type UnverifiedCopy,
  verifyEarlier,
  verifyOwnEpoch,
} from "./trust.ts";
import type {
  Cosigner,
  Credit,
  Entry,
  EntryDate,
  EpochLabel,
  Independence,
  Member,
  Signposts,
  Source,
  Trust,
  WithheldLeaf,
} from "./types.ts";
import { type Head, type Validators, verifyNote } from "./validators.ts";
import {
  type Cosigned,
  keepValidatorLines,
  readTrustPolicy,
  type TrustPolicy,
  verifyWitnessed,
  WITNESSED_CHECKPOINT,
} from "./witnesses.ts";

const BLOCKS_KEPT_MAX = 1024;
/** The most heights that are searched for a root. No index has the roots, so each height may cost an entry bundle. */
const HEIGHTS_SEARCHED_MAX = 256;

/**
 * The relation of another copy to this copy: "behind" if it has fewer leaves. `size` and `cosigners` are the other's.
 */
export interface Comparison {
  relation: "same" | "behind" | "ahead";
  size: number;
  cosigners: Cosigner[];
}

/** The witnesses' names on a witnessed checkpoint of this log (N4). */
export interface Witnessed {
  size: number;
  names: string[];
  /** Only a trust policy that requires witnesses has the keys to verify their signatures. */
  isVerified: boolean;
}

/** A copy at the checkpoint that a trust policy lets a reader use. Only the witnesses' signatures are verified yet. */
interface OpenedCopy extends UnverifiedCopy {
  witnesses: Policy | null;
  witnessed: Log["witnessed"];
}

/** A block of entries, with the header that its author signed over them. */
interface Block {
  header: LocatedLeaf & Header;
  epoch: Epoch;
  author: LocatedLeaf & { member: Member };
}

export class Log {
  readonly source: Source;
  readonly origin: string;
  readonly network: string;
  readonly genesis: Uint8Array;
  /** The checkpoint, its signed note, and the validators whose cosignatures are valid. */
  readonly size: number;
  readonly root: Uint8Array;
  readonly note: Uint8Array;
  readonly cosigners: Cosigner[];
  /** The signing validators' epoch and trust policy. After a reconfiguration this is newer than the given policy. */
  readonly epoch: number;
  readonly policy: string;
  readonly quorum: number;
  readonly validators: Member[];
  /** The label of these validators. An entry has that of the epoch that logged it. */
  readonly independence: Independence;
  /** Set if the trust policy requires witnesses. The log then ends `unread` leaves before the published one (N8). */
  readonly witnessed: (Cosigned & { unread: number }) | null;
  /** Hints only: a wrong one costs time. */
  signposts: Signposts = NEIGHBOURS;

  readonly #served: UnverifiedCopy;
  readonly #head: Head;
  readonly #epoch: Epoch;
  readonly #hasWaiver: boolean;
  readonly #witnesses: Policy | null;
  readonly #dates: DateProofReader;
  readonly #blocks = new Cache<number, Block>(BLOCKS_KEPT_MAX);

  private constructor(served: OpenedCopy, head: Head, epoch: Epoch, genesis: Uint8Array, hasWaiver: boolean) {
    this.#witnesses = served.witnesses;
    this.witnessed = served.witnessed;
    this.#served = served;
    this.#head = head;
    this.#epoch = epoch;
    this.#hasWaiver = hasWaiver;
    this.#dates = new DateProofReader(served.tree);
    this.source = served.tree.source;
    this.origin = head.origin;
    this.network = epoch.validators.network;
    this.genesis = genesis;
    this.size = head.size;
    this.root = head.root;
    this.note = head.note;
    this.cosigners = head.cosigners;
    this.epoch = epoch.number;
    this.policy = epoch.validators.policy;
    this.quorum = epoch.validators.quorum;
    this.validators = epoch.validators.signers.map(({ member }) => member);
    this.independence = epoch.independence;
  }

  /** Verify a copy's checkpoint. `seen` is the `note` of an earlier visit, which the copy must extend. */
  static async open(source: Source, { policy, genesis }: Trust, seen?: Uint8Array): Promise<Log> {
    const given = readTrustPolicy(policy);
    return Log.#open(await openCopy(source, given, genesis), given.validators, genesis, seen);
  }

  static async #open(served: OpenedCopy, given: Validators, named?: Uint8Array, seen?: Uint8Array | Log): Promise<Log> {
    const signed = await trust(served, given, named).catch((error) => {
      // A copy that was rolled back to before a reconfiguration is signed by past validators.
      const isPast = seen !== undefined && asRefusal(error).reason === "epoch";
      if (isPast) checkNotOlder(served, given.origin, seen instanceof Log ? seen.note : seen);
      throw error;
    });
    const loadMore = (note: Uint8Array) => checkSeen(served, signed.head, note, [signed.validators, given]);
    if (seen instanceof Log) {
      await loadMore(seen.note);
      served.tree.adopt(seen.#served.tree);
      served.epochs.adopt(seen.#served.epochs);
    }
    const genesis = await checkGenesis(served, given, named);
    const { head, epoch } = await verifyOwnEpoch(served, signed);
    if (seen instanceof Uint8Array) await loadMore(seen);
    return new Log(served, head, epoch, genesis, (await served.epochs.genesis()).isWaived);
  }

  /** Return the log at the copy's newest checkpoint, which must extend this one. Cached data is kept. */
  async refresh(): Promise<Log> {
    const newest = await openCopy(
      this.source,
      { validators: this.#epoch.validators, witnesses: this.#witnesses },
      this.genesis,
    );
    const { tree, epochs } = this.#served;
    const isSame = newest.tree.size === this.size && equal(newest.tree.root, this.root);
    const served = isSame ? { ...newest, tree, epochs } : newest;
    const log = await Log.#open(served, this.#epoch.validators, this.genesis, this);
    log.#blocks.adopt(this.#blocks);
    log.signposts = this.signposts;
    return log;
  }

  /** Compare with another copy's checkpoint. Two inconsistent checkpoints that quorums signed are a "fork". */
  async compare(other: Source): Promise<Comparison> {
    const published = await readPublished(other);
    if (published.size > this.size) {
      const served = serve(other, published);
      const { head, validators } = await trust(served, this.#epoch.validators, this.genesis);
      await checkSeen(served, head, this.note, [this.#epoch.validators, validators]);
      return { relation: "ahead", size: head.size, cosigners: head.cosigners };
    }
    const head = await verifyEarlier(this.#served, published.note, [this.#epoch.validators]);
    if (!(await this.#served.tree.beginsWith(head))) throw fork(this.#head, head);
    return { relation: head.size === this.size ? "same" : "behind", size: head.size, cosigners: head.cosigners };
  }

  /** Throw a "fork" if a checkpoint that these validators signed conflicts with this log. A larger one cannot be compared. */
  async checkExtends(note: Uint8Array): Promise<void> {
    const head = attempt(() => verifyNote(note, this.#epoch.validators, true));
    if (head instanceof Refusal || head.size > this.size) return;
    if (!(await this.#served.tree.beginsWith(head))) throw fork(this.#head, head);
  }

  /** Return the names on the copy's witnessed checkpoint; null if it has none that this log extends. */
  async witnesses(): Promise<Witnessed | null> {
    if (this.witnessed) return { size: this.size, names: this.witnessed.names, isVerified: true };
    const file = WITNESSED_CHECKPOINT;
    const note = await this.source.read(file, NOTE_BYTES_MAX);
    if (note === null) return null;
    const { text, lines } = about(file, () => readNote(note));
    const witnessed = about(file, () => readCheckpoint(text));
    if (witnessed.origin !== this.origin || witnessed.size > this.size) return null;
    if (!(await this.#served.tree.beginsWith(witnessed))) {
      const head = attempt(() => verifyNote(note, this.#epoch.validators, true));
      if (head instanceof Refusal) return null;
      throw fork(this.#head, head);
    }
    const isOwn = (name: string) => name === this.origin || name.endsWith(`/${this.network}`);
    const names = [...new Set(lines.map(({ name }) => name).filter((name) => !isOwn(name)))];
    return names.length ? { size: witnessed.size, names, isVerified: false } : null;
  }

  /** Return all members of the present epoch, in the order of their names. */
  async members(): Promise<Member[]> {
    return this.#epoch.members.map(({ member }) => member);
  }

  /** Return the members of every epoch, oldest epoch first. A name occurs once for each of its epochs. */
  async membersOfAllEpochs(): Promise<Member[]> {
    const { epochs } = this.#served;
    const all = await Promise.all(Array.from({ length: await epochs.newest() }, (_, place) => epochs.get(place + 1)));
    return all.flatMap(({ members }) => members.map(({ member }) => member));
  }

  /**
   * Return the size at which a height ended with this root; null if it was not found.
   * The height of the leaf `likely` is tried first, and then the heights before that of the leaf `latest`.
   */
  async findSizeOfRoot(sought: Uint8Array, likely: number, latest: number): Promise<number | null> {
    const { tree } = this.#served;
    let ending: LocatedLeaf | null = (await findHeight(tree, likely, this.signposts)).ending;
    for (let tried = 0; ending && tried <= HEIGHTS_SEARCHED_MAX; tried++) {
      const size = ending.index + 1;
      if (await tree.beginsWith({ size, root: sought })) return size;
      ending = (await findHeight(tree, tried ? ending.index : latest, this.signposts)).before;
    }
    return null;
  }

  /** Return how often members, keys or rules were changed. The founding reconfiguration does not count. */
  async countChanges(): Promise<number> {
    const reconfigurations = this.epoch - 1;
    if (reconfigurations > 0 && (await this.#served.epochs.hasFoundingChange())) return reconfigurations - 1;
    return reconfigurations;
  }

  /** Return the labels of all epochs that were not a consortium's, in log order (L17). */
  async controlledEpochs(): Promise<EpochLabel[]> {
    return (await this.#served.epochs.waived()).filter(({ independence }) => independence.kind !== "consortium");
  }

  /**
   * Return the leaves of an entry bundle: those from index `256 * bundle` on. No author's signature is checked.
   * A withheld entry is returned as its stub, and a stub in the place of any other leaf is refused (WH4).
   */
  async leaves(bundle: number): Promise<Uint8Array[]> {
    const leaves = await this.#served.tree.leaves(bundle);
    await Promise.all(leaves.flatMap((leaf, at) => (readStub(leaf) ? this.withheld(bundle * WIDTH + at) : [])));
    return leaves;
  }

  async leaf(index: number): Promise<Uint8Array> {
    const leaf = await this.#served.tree.leaf(index);
    return readStub(leaf) ? this.withheld(index).then(() => leaf) : leaf;
  }

  /** Return the stub at an index, after verifying that its author signed that leaf hash; null for any other leaf. */
  async withheld(index: number): Promise<WithheldLeaf | null> {
    const leaf = await this.#served.tree.leaf(index);
    const stub = readStub(leaf);
    if (!stub) return null;
    const { header, author, epoch } = await this.#block(index);
    const number = header.first + (index - (header.index - header.count));
    return { index, author: author.member, number, independence: epoch.independence, leaf, stub };
  }

  /** Return an entry after verifying its author's signature (L6); null for any other kind of leaf. */
  async entry(index: number): Promise<Entry | null> {
    const leaf = await this.leaf(index);
    if (readStub(leaf)) throw new Refusal("withheld", `this copy withholds entry ${index}`);
    if (!isEntry(kindOf(leaf))) return null;
    const { header, author, epoch } = await this.#block(index);
    const read = readEntry(leaf, header, index - (header.index - header.count));
    const statement = read.kind === "statement" ? read.statement : null;
    const label = { independence: epoch.independence, hasWaiver: this.#hasWaiver };
    return { index, author: author.member, kind: read.kind, statement, leaf, ...label };
  }

  /** Return the public key that an entry's author had when it signed that entry. */
  async authorKey(entry: Entry): Promise<Uint8Array | null> {
    return readLeafOf("membership", (await this.#block(entry.index)).author.leaf).keys.author;
  }

  /** Return the validators of the epoch in which an entry was logged. */
  async validatorsAt(entry: Entry): Promise<Member[]> {
    return (await this.#block(entry.index)).epoch.validators.signers.map(({ member }) => member);
  }

  /** Return the quorum of that epoch. */
  async quorumAt(entry: Entry): Promise<number> {
    return (await this.#block(entry.index)).epoch.validators.quorum;
  }

  /** Return the time at which a leaf's height ended (O4), and whether that has a lower bound (O5). */
  async date(index: number): Promise<EntryDate> {
    const { ending, rules, isOperators } = await this.#height(index);
    return { time: ending.time, isBounded: rules.length > 0, isOperators };
  }

  /**
   * Return an entry's bundle of version 2 (L11, L13). `glasslog verify` checks it offline, by `policy`.
   * With an envelope's `credit`, return a publisher bundle (PB12).
   */
  async proof(index: number, credit?: Pick<Credit, "keySetIndex" | "admissionIndex">): Promise<Uint8Array> {
    const { bundle, head } = await this.#prove(index);
    if (!credit) return bundle;
    const parts = await Promise.all([credit.keySetIndex, credit.admissionIndex].map((part) => this.#prove(part, head)));
    return writePublisherBundle([bundle, ...parts.map((part) => part.bundle)]);
  }

  async #prove(index: number, under?: { size: number; note: Uint8Array }) {
    const { tree, epochs } = this.#served;
    const entry = await this.entry(index);
    if (entry === null) throw new Refusal("missing", `leaf ${index} is not an author's entry, so it has no proof`);
    const [{ header, author, epoch }, { ending, before, rules }] = await Promise.all([
      this.#block(index),
      this.#height(index),
    ]);
    const newest = await epochs.get(await epochs.newest());
    const least = Math.max(ending.index, newest.begins) + 1;
    const { size, note } =
      under ?? (rules.length ? null : await this.#dates.keptNote(least, this.#epoch.validators)) ?? this;
    const prove = async (tensor: LocatedLeaf) => ({ ...tensor, path: await tree.path(tensor.index, size) });
    const start = header.index - header.count;
    const [genesis, member, own, signed, end, endBefore, declarations, hashes] = await Promise.all([
      tree.leaf(0).then((leaf) => prove({ index: 0, leaf })),
      prove(author),
      prove(entry),
      prove(header),
      prove(ending),
      before && prove(before),
      Promise.all(rules.map(prove)),
      tree.leafHashes([start, header.index]),
    ]);
    const bundle = writeBundle({
      genesis,
      members: isWaived(epoch.members) || (rules.length && epoch.number < newest.number) ? epoch.leaves : [],
      author: member,
      entry: { ...own, position: index - start, inBlock: inclusionPath(index - start, hashes) },
      header: signed,
      date: { ending: end, before: endBefore, rules: declarations },
      note,
    });
    return { bundle, head: { size, note } };
  }

  async #block(index: number): Promise<Block> {
    const { tree, epochs } = this.#served;
    const header = await findHeader(tree, index, this.signposts);
    return this.#blocks.get(header.index, async () => {
      const [epoch, hashes] = await Promise.all([
        epochs.around(header.index, header.epoch),
        tree.leafHashes([header.index - header.count, header.index]),
      ]);
      const at = epoch.members.findIndex(({ member }) => member.name === header.author);
      const [admitted, leaf] = [epoch.members[at], epoch.leaves[at]];
      if (!admitted || !leaf)
        throw new Refusal("signature", `${header.author} is not a member in epoch ${epoch.number}`);
      verifyHeader(header, this.genesis, admitted);
      if (!equal(root(hashes), header.root)) {
        throw new Refusal("altered", `the entries of block ${header.block} are not those that ${header.author} signed`);
      }
      return { header, epoch, author: { index: epoch.first + at, leaf, member: admitted.member } };
    });
  }

  async #height(index: number): Promise<Height & { rules: LocatedLeaf[]; isOperators: boolean }> {
    const { tree, epochs } = this.#served;
    const [height] = await Promise.all([
      tree.leaf(index).then(() => findHeight(tree, index, this.signposts)),
      this.#dates.list(),
    ]);
    const { validators, independence } = await epochs.around(height.ending.index, height.ending.epoch);
    if (independence.kind === "single-operator") return { ...height, rules: [], isOperators: true };
    const rules = await this.#dates.rules(height.before ? height.before.index + 1 : 0, validators, this.signposts);
    return { ...height, rules, isOperators: false };
  }
}

/** Return a copy at its published checkpoint or, if the trust policy requires witnesses, at the witnessed one (N8). */
async function openCopy(
  source: Source,
  { validators, witnesses }: TrustPolicy,
  genesis?: Uint8Array,
): Promise<OpenedCopy> {
  const published = serve(source, await readPublished(source));
  if (witnesses === null) return { ...published, witnesses, witnessed: null };
  const file = WITNESSED_CHECKPOINT;
  const note = await source.read(file, NOTE_BYTES_MAX);
  if (note === null) throw new Refusal("unwitnessed", "the copy has no witnessed checkpoint", file);
  const cosigned = about(file, () => verifyWitnessed(note, witnesses));
  const checkpoint = about(file, () => readCheckpoint(readNote(note).text));
  if (checkpoint.origin !== validators.origin) {
    throw new Refusal("other-network", `the witnessed checkpoint is of ${checkpoint.origin}`, file);
  }
  const witnessed = serve(source, {
    ...checkpoint,
    note: about(file, () => keepValidatorLines(note, validators, witnesses)),
  });
  const [smaller, larger] =
    witnessed.tree.size <= published.tree.size ? [witnessed, published] : [published, witnessed];
  if (!(await larger.tree.beginsWith(smaller.tree))) {
    const { head, validators: signers } = await trust(larger, validators, genesis);
    throw fork(await verifyEarlier(larger, smaller.note, [signers, validators]), head);
  }
  const unread = Math.max(0, published.tree.size - witnessed.tree.size);
  const served = witnessed.tree.size === published.tree.size ? published : witnessed;
  return { ...served, witnesses, witnessed: { ...cosigned, unread } };
}

async function readPublished(source: Source): Promise<Checkpoint & { note: Uint8Array }> {
  const note = await source.read(CHECKPOINT, NOTE_BYTES_MAX);
  if (note === null) throw new Refusal("missing", "the copy has no checkpoint", CHECKPOINT);
  return { ...about(CHECKPOINT, () => readCheckpoint(readNote(note).text)), note };
}

function serve(source: Source, published: Checkpoint & { note: Uint8Array }): UnverifiedCopy {
  const tree = new Tree(source, published);
  return { note: published.note, tree, epochs: new Epochs(tree) };
}
