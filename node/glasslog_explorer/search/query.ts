/**
 * Execute one query: from index rows to entry bundles to matching leaves, up to one page of results (specs/search.md,
 * J13).
 */

import { Refusal } from "../verifier/refusal.ts";
import { WIDTH } from "../verifier/tree.ts";
import { type Bundles, BYTES_MAX, tooManyBytes, WAVE } from "./bundles.ts";
import type { IndexFolder, Range } from "./index-files.ts";
import { isDigest, type Question } from "./keys.ts";
import type { Paging } from "./types.ts";

/** The number of a name's words that are looked up in the index. All words are compared with the leaves. */
const KEYS_MAX = 4;
/** The most bundles that the index may name without containing a hit. */
const IN_VAIN_MAX = 128;
/** The number of ranges queried concurrently: for a digest, which most ranges lack, and for other queries. */
const [AHEAD_FOR_DIGESTS, AHEAD] = [32, 6];

/** Where a log is searched: in ranges, each from a leaf on, and in all bundles from the leaf `read` on. */
export interface Ground {
  parts: readonly { range: Range; from: number }[];
  read: number;
}

/** A bundle to read. `hits` is a guess, and 0 where no row names the bundle. */
interface Lead {
  bundle: number;
  hits: number;
}

export class Walk {
  readonly #folder: IndexFolder;
  readonly #bundles: Bundles;
  readonly #question: Question;
  readonly #paging: Paging;

  constructor(folder: IndexFolder, bundles: Bundles, question: Question, paging: Paging) {
    this.#folder = folder;
    this.#bundles = bundles;
    this.#question = question;
    this.#paging = paging;
  }

  /** Return the log indexes of a page's hits. Where a limit ends the search, the page is short and says there may be more. */
  async run(ground: Ground): Promise<{ indexes: number[]; hasMore: boolean }> {
    const { most } = this.#paging;
    const leads = this.#leads(ground);
    const indexes: number[] = [];
    let [inVain, bytes] = [0, 0];
    while (indexes.length <= most) {
      const wave = await take(leads, most + 1 - indexes.length + inVain);
      if (!wave.length) return { indexes, hasMore: false };
      if (inVain > IN_VAIN_MAX || bytes > BYTES_MAX) {
        if (indexes.length) break;
        throw bytes > BYTES_MAX ? tooManyBytes() : tooManyLeads();
      }
      for (const { lead, reading } of wave.map((lead) => ({ lead, reading: this.#bundles.get(lead.bundle) }))) {
        if (indexes.length > most) break;
        const bundle = await reading;
        const hits = bundle.hits(this.#question).map(({ index }) => index);
        indexes.push(...this.#inOrder(hits).filter((index) => this.#isAhead(index, index + 1)));
        if (lead.hits && !hits.length) inVain += 1;
        bytes += bundle.bytes;
      }
    }
    return { indexes: indexes.slice(0, most), hasMore: true };
  }

  async *#leads({ parts, read }: Ground): AsyncGenerator<Lead> {
    const whole = this.#arrange(this.#bundles.numbers(read).map((bundle) => ({ bundle, hits: 0 })));
    if (this.#paging.newestFirst) yield* whole;
    const left = this.#inOrder(parts.filter(({ range, from }) => this.#isAhead(from, range.end)));
    const ahead = this.#question.wanted.some(isDigest) ? AHEAD_FOR_DIGESTS : AHEAD;
    const asked: Promise<Lead[]>[] = [];
    while (left.length || asked.length) {
      for (const { range, from } of left.splice(0, ahead - asked.length)) {
        const asking = this.#ask(range, from);
        asking.catch(() => {}); // it counts only if the page needs this range
        asked.push(asking);
      }
      yield* (await asked.shift()) ?? [];
    }
    if (!this.#paging.newestFirst) yield* whole;
  }

  /** Return the bundles of a range that rows name for every key. */
  async #ask(range: Range, from: number): Promise<Lead[]> {
    const { wanted, type } = this.#question;
    const answers = await Promise.all(
      wanted.slice(0, KEYS_MAX).map(async (one) => {
        const hits = new Map<number, number>();
        for (const { count, bundles } of await this.#folder.rows(range, one, type)) {
          for (const bundle of bundles) hits.set(bundle, (hits.get(bundle) ?? 0) + count / bundles.length);
        }
        return hits;
      }),
    );
    const leads = [...(answers[0]?.keys() ?? [])]
      .map((bundle) => ({ bundle, hits: Math.min(...answers.map((hits) => hits.get(bundle) ?? 0)) }))
      .filter(({ bundle, hits }) => hits && bundle * WIDTH >= from);
    return this.#arrange(leads.sort((one, other) => one.bundle - other.bundle));
  }

  #arrange(leads: Lead[]): Lead[] {
    return this.#inOrder(leads.filter(({ bundle }) => this.#isAhead(bundle * WIDTH, (bundle + 1) * WIDTH)));
  }

  #inOrder<T>(ascending: T[]): T[] {
    return this.#paging.newestFirst ? ascending.reverse() : ascending;
  }

  /** Return whether any of these leaves comes behind the page before. */
  #isAhead(start: number, end: number): boolean {
    const { after, newestFirst } = this.#paging;
    return after === undefined || (newestFirst ? start < after : end - 1 > after);
  }
}

/** Take the next candidate bundles, until they promise enough hits or fill a batch. */
async function take(leads: AsyncGenerator<Lead>, needed: number): Promise<Lead[]> {
  const wave: Lead[] = [];
  for (let promised = 0; promised < needed && wave.length < WAVE; ) {
    const { done, value } = await leads.next();
    if (done) break;
    wave.push(value);
    promised += value.hits;
  }
  return wave;
}

function tooManyLeads(): Refusal {
  return new Refusal("limit", `the search index names more than ${IN_VAIN_MAX} entry bundles that have no hit`);
}
