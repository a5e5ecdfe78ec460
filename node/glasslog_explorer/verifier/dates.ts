/** Read the files that a copy serves to prove the dates of entries (P9; U6). */

import type { LocatedLeaf } from "./block-search.ts";
import { fromUtf8 } from "./bytes.ts";
import { Cache } from "./cache.ts";
import { activeDeclarations, readVote, VOTE_TYPES, type Vote } from "./clock-rule.ts";
import { noteDamage } from "./damage.ts";
import { asRefusal } from "./refusal.ts";
import { NOTE_BYTES_MAX } from "./signed-note.ts";
import { readStub } from "./stub.ts";
import { bundleOf, range, type Tree, WIDTH } from "./tree.ts";
import type { Signposts } from "./types.ts";
import { type Head, type Validators, verifyNote } from "./validators.ts";

const LIST = "dates/list";
const LIST_BYTES_MAX = 1 << 20;
/** The most entry bundles that are read for a date's lower bound. If more are needed, the date has none. */
const BUNDLES_MAX = 256;

interface DateList {
  size: number;
  votes: number[];
  notes: [day: string, size: number][];
}

function readList(data: Uint8Array | null): DateList | null {
  try {
    const { size, votes, notes } = JSON.parse((data && fromUtf8(data)) ?? "");
    const days = Object.entries<number>(notes).sort();
    const isCount = (size: number) => Number.isSafeInteger(size) && size >= 0;
    const holds = isCount(size) && votes.every(isCount) && days.every(([day, at]) => isCount(at) && isDay(day));
    return holds ? { size, votes, notes: days } : null;
  } catch {
    return null;
  }
}

function isDay(text: string): boolean {
  return /^\d{4}-\d\d-\d\d$/.test(text);
}

/** Reads date proofs. The served list is only a hint about where to look, so its faults are noted, and not thrown. */
export class DateProofReader {
  readonly #tree: Tree;
  readonly #list = new Cache<"list", DateList | null>(1);
  readonly #votes = new Cache<number, (LocatedLeaf & Vote)[]>(BUNDLES_MAX);

  constructor(tree: Tree) {
    this.#tree = tree;
  }

  list(): Promise<DateList | null> {
    return this.#list.get("list", async () => {
      const list = readList(await this.#tree.source.read(LIST, LIST_BYTES_MAX));
      if (list === null) noteDamage(this.#tree.source, LIST);
      return list;
    });
  }

  /** Return the declarations by which a quorum follows the clock rule in the height that begins there, if any. */
  async rules(begins: number, { signers, quorum }: Validators, signposts: Signposts): Promise<LocatedLeaf[]> {
    const list = await this.list();
    if (list === null || begins - list.size > BUNDLES_MAX * WIDTH) return [];
    const listed = list.votes.filter((index) => index < begins);
    const unlisted = list.size < begins ? range(bundleOf(list.size), bundleOf(begins - 1) + 1) : [];
    const bundles = [...new Set([...listed.map(bundleOf), ...unlisted])];
    if (bundles.length > BUNDLES_MAX) return [];
    const votes = await Promise.all(
      bundles.sort((bundle, other) => bundle - other).map((bundle) => this.#read(bundle)),
    );
    // A withheld vote may have ended a declaration (WH7). A stub's type deserves as much trust as the list does.
    const isWithheldVote = async (index: number) =>
      VOTE_TYPES.includes(readStub(await this.#tree.leaf(index))?.type ?? "");
    if ((await Promise.all(listed.map(isWithheldVote))).includes(true)) return [];
    const names = signers.map(({ member }) => member.name);
    const earlier = votes.flat().filter(({ index }) => index < begins);
    const following = activeDeclarations(earlier, names);
    if (following.length >= quorum) return following.slice(0, quorum);

    // The date has no lower bound. That is the list's fault if it led past a validator's declaration.
    const declared = (await signposts.listDeclarations?.()) ?? [];
    for (const index of declared.filter((index) => index < begins && !bundles.includes(bundleOf(index)))) {
      const vote = readVote(await this.#tree.leaf(index));
      if (vote && names.includes(vote.author)) noteDamage(this.#tree.source, LIST);
    }
    return [];
  }

  /** Return the earliest retained checkpoint of at least `least` leaves, if it is this log's and these validators'. */
  async keptNote(least: number, validators: Validators): Promise<Head | null> {
    const { source, size } = this.#tree;
    const kept = (await this.list())?.notes.find(([, listedSize]) => listedSize >= least);
    // The list may be newer than the checkpoint that is being read.
    if (!kept || kept[1] > size) return null;
    const path = `dates/${kept[0]}`;
    const head = await source
      .read(path, NOTE_BYTES_MAX)
      .then((note) => note && verifyNote(note, validators))
      .catch((error) => asRefusal(error) && null);
    if (head?.size === kept[1] && (await this.#tree.beginsWith(head))) return head;
    noteDamage(source, path);
    return null;
  }

  #read(bundle: number): Promise<(LocatedLeaf & Vote)[]> {
    return this.#votes.get(bundle, async () =>
      (await this.#tree.leaves(bundle)).flatMap((leaf, at) => {
        const vote = readVote(leaf);
        return vote ? { ...vote, index: bundle * WIDTH + at, leaf } : [];
      }),
    );
  }
}
