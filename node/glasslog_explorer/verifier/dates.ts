/** Read the files that a copy serves to prove the dates of entries (specs/mirror.md, P9; specs/light-client.md, U6). */

import type { Placed } from "./block-search.ts";
import { fromUtf8 } from "./bytes.ts";
import { Cache } from "./cache.ts";
import { readVote, standing, type Vote } from "./clock-rule.ts";
import { asRefusal } from "./refusal.ts";
import { NOTE_BYTES_MAX } from "./signed-note.ts";
import { bundleOf, range, type Tree, WIDTH } from "./tree.ts";
import { type Head, judgeNote, type Validators } from "./validators.ts";

const LIST_BYTES_MAX = 1 << 20;
/** The most entry bundles that are read for a lower bound. Where it takes more, the date has none. */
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
    const isCount = (one: number) => Number.isSafeInteger(one) && one >= 0;
    const holds = isCount(size) && votes.every(isCount) && days.every(([day, at]) => isCount(at) && isDay(day));
    return holds ? { size, votes, notes: days } : null;
  } catch {
    return null;
  }
}

function isDay(text: string): boolean {
  return /^\d{4}-\d\d-\d\d$/.test(text);
}

/** The list is only a hint about where to look. */
export class Dating {
  readonly #tree: Tree;
  readonly #list = new Cache<null, DateList | null>(1);
  readonly #votes = new Cache<number, (Placed & Vote)[]>(BUNDLES_MAX);

  constructor(tree: Tree) {
    this.#tree = tree;
  }

  list(): Promise<DateList | null> {
    return this.#list.get(null, async () => readList(await this.#tree.source.read("dates/list", LIST_BYTES_MAX)));
  }

  /** Return the leaves by which a quorum follows the clock rule in the height that begins there. Else none. */
  async rules(begins: number, { signers, quorum }: Validators): Promise<Placed[]> {
    const list = await this.list();
    if (list === null || begins - list.size > BUNDLES_MAX * WIDTH) return [];
    const unlisted = list.size < begins ? range(bundleOf(list.size), bundleOf(begins - 1) + 1) : [];
    const bundles = [...new Set([...list.votes.filter((index) => index < begins).map(bundleOf), ...unlisted])];
    if (bundles.length > BUNDLES_MAX) return [];
    const votes = await Promise.all(bundles.sort((one, other) => one - other).map((bundle) => this.#read(bundle)));
    const names = signers.map(({ member }) => member.name);
    const earlier = votes.flat().filter(({ index }) => index < begins);
    const following = standing(earlier, names);
    return following.length < quorum ? [] : following.slice(0, quorum);
  }

  /** Return the earliest kept note over `least` leaves or more, if it is of this log and these validators signed it. */
  async keptNote(least: number, validators: Validators): Promise<Head | null> {
    const [day] = (await this.list())?.notes.find(([, size]) => size >= least) ?? [];
    const head = await (day === undefined
      ? Promise.resolve(null)
      : this.#tree.source.read(`dates/${day}`, NOTE_BYTES_MAX)
    )
      .then((note) => note && judgeNote(note, validators))
      .catch((error) => asRefusal(error) && null);
    return head && least <= head.size && head.size <= this.#tree.size && (await this.#tree.beginsWith(head))
      ? head
      : null;
  }

  #read(bundle: number): Promise<(Placed & Vote)[]> {
    return this.#votes.get(bundle, async () =>
      (await this.#tree.leaves(bundle)).flatMap((leaf, at) => {
        const vote = readVote(leaf);
        return vote ? { ...vote, index: bundle * WIDTH + at, leaf } : [];
      }),
    );
  }
}
