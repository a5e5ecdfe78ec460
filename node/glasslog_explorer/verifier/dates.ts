/** Read the files that a copy serves to prove the dates of entries (P9; U6). */

import type { LocatedLeaf } from "./block-search.ts";
import { fromUtf8 } from "./bytes.ts";
import { Cache } from "./cache.ts";
import { activeDeclarations, readVote, VOTE_TYPES, type Vote } from "./clock-rule.ts";
import { asRefusal } from "./refusal.ts";
import { NOTE_BYTES_MAX } from "./signed-note.ts";
import { readStub } from "./stub.ts";
import { bundleOf, range, type Tree, WIDTH } from "./tree.ts";
import { type Head, type Validators, verifyNote } from "./validators.ts";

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

/** Reads date proofs. The served list is only a hint about where to look. */
export class DateProofReader {
  readonly #tree: Tree;
  readonly #list = new Cache<"list", DateList | null>(1);
  readonly #votes = new Cache<number, (LocatedLeaf & Vote)[]>(BUNDLES_MAX);

  constructor(tree: Tree) {
    this.#tree = tree;
  }

  list(): Promise<DateList | null> {
    return this.#list.get("list", async () => readList(await this.#tree.source.read("dates/list", LIST_BYTES_MAX)));
  }

  /** Return the declarations by which a quorum follows the clock rule in the height that begins there, if any. */
  async rules(begins: number, { signers, quorum }: Validators): Promise<LocatedLeaf[]> {
    const list = await this.list();
    if (list === null || begins - list.size > BUNDLES_MAX * WIDTH) return [];
    const unlisted = list.size < begins ? range(bundleOf(list.size), bundleOf(begins - 1) + 1) : [];
    const bundles = [...new Set([...list.votes.filter((index) => index < begins).map(bundleOf), ...unlisted])];
    if (bundles.length > BUNDLES_MAX) return [];
    const votes = await Promise.all(
      bundles.sort((bundle, other) => bundle - other).map((bundle) => this.#read(bundle)),
    );
    // A withheld vote may have ended a declaration (WH7). A stub's type deserves as much trust as the list does.
    const isWithheldVote = async (index: number) =>
      VOTE_TYPES.includes(readStub(await this.#tree.leaf(index))?.type ?? "");
    if ((await Promise.all(list.votes.filter((index) => index < begins).map(isWithheldVote))).includes(true)) return [];
    const names = signers.map(({ member }) => member.name);
    const earlier = votes.flat().filter(({ index }) => index < begins);
    const following = activeDeclarations(earlier, names);
    return following.length < quorum ? [] : following.slice(0, quorum);
  }

  /** Return the earliest retained checkpoint of at least `least` leaves, if it is this log's and these validators'. */
  async keptNote(least: number, validators: Validators): Promise<Head | null> {
    const [day] = (await this.list())?.notes.find(([, size]) => size >= least) ?? [];
    const head = await (day === undefined
      ? Promise.resolve(null)
      : this.#tree.source.read(`dates/${day}`, NOTE_BYTES_MAX)
    )
      .then((note) => note && verifyNote(note, validators))
      .catch((error) => asRefusal(error) && null);
    return head && least <= head.size && head.size <= this.#tree.size && (await this.#tree.beginsWith(head))
      ? head
      : null;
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
