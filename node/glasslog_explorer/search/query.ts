/**
 * Execute one query: from index rows to entry bundles to matching leaves, up to one page of results (search.md,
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
export const AHEAD_FOR_DIGESTS = 32;
const AHEAD = 6;

/** The scope of a search: index ranges, each from a given leaf, and all bundles from the leaf `read` on. */
export interface SearchScope {
  parts: readonly { range: Range; from: number }[];
  read: number;
}

/** A candidate bundle. `hits` is an estimate, and 0 if no index row names the bundle. */
interface Candidate {
  bundle: number;
  hits: number;
}

export class QueryRunner {
  /** The log indices of the stubs in the bundles that `run` has read. */
  readonly stubs: number[] = [];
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

  /** Return the log indices of one page of hits. If a limit ends the search, the page is short and reports more. */
  async run(scope: SearchScope): Promise<{ indexes: number[]; hasMore: boolean }> {
    const { most } = this.#paging;
    const candidates = this.#candidates(scope);
    const indexes: number[] = [];
    let [misses, bytes] = [0, 0];
    while (indexes.length <= most) {
      const wave = await take(candidates, most + 1 - indexes.length + misses);
      if (!wave.length) return { indexes, hasMore: false };
      if (misses > IN_VAIN_MAX || bytes > BYTES_MAX) {
        if (indexes.length) break;
        throw bytes > BYTES_MAX ? tooManyBytes() : tooManyCandidates();
      }
      for (const { lead: candidate, reading } of wave.map((candidate) => ({
        lead: candidate,
        reading: this.#bundles.get(candidate.bundle),
      }))) {
        if (indexes.length > most) break;
        const bundle = await reading;
        const hits = bundle.hits(this.#question).map(({ index }) => index);
        indexes.push(...this.#inOrder(hits).filter((index) => this.#isAhead(index, index + 1)));
        this.stubs.push(...bundle.stubs.filter((index) => this.#isAhead(index, index + 1)));
        if (candidate.hits && !hits.length) misses += 1;
        bytes += bundle.bytes;
      }
    }
    return { indexes: indexes.slice(0, most), hasMore: true };
  }

  async *#candidates({ parts, read }: SearchScope): AsyncGenerator<Candidate> {
    const whole = this.#arrange(this.#bundles.numbers(read).map((bundle) => ({ bundle, hits: 0 })));
    if (this.#paging.newestFirst) yield* whole;
    const left = this.#inOrder(parts.filter(({ range, from }) => this.#isAhead(from, range.end)));
    const ahead = this.#question.wanted.some(isDigest) ? AHEAD_FOR_DIGESTS : AHEAD;
    const requests: Promise<Candidate[]>[] = [];
    while (left.length || requests.length) {
      for (const { range, from } of left.splice(0, ahead - requests.length)) {
        const asking = this.#queryRange(range, from);
        asking.catch(() => {}); // it counts only if the page needs this range
        requests.push(asking);
      }
      yield* (await requests.shift()) ?? [];
    }
    if (!this.#paging.newestFirst) yield* whole;
  }

  /** Return the bundles of a range that rows name for every key. */
  async #queryRange(range: Range, from: number): Promise<Candidate[]> {
    const { wanted, type, without } = this.#question;
    const answers = await Promise.all(
      wanted.slice(0, KEYS_MAX).map(async (term) => {
        const hits = new Map<number, number>();
        for (const { count, bundles } of await this.#folder.rows(range, term, type, without)) {
          for (const bundle of bundles) hits.set(bundle, (hits.get(bundle) ?? 0) + count / bundles.length);
        }
        return hits;
      }),
    );
    const candidates = [...(answers[0]?.keys() ?? [])]
      .map((bundle) => ({ bundle, hits: Math.min(...answers.map((hits) => hits.get(bundle) ?? 0)) }))
      .filter(({ bundle, hits }) => hits && bundle * WIDTH >= from);
    return this.#arrange(candidates.sort((candidate, other) => candidate.bundle - other.bundle));
  }

  #arrange(candidates: Candidate[]): Candidate[] {
    return this.#inOrder(candidates.filter(({ bundle }) => this.#isAhead(bundle * WIDTH, (bundle + 1) * WIDTH)));
  }

  #inOrder<T>(ascending: T[]): T[] {
    return this.#paging.newestFirst ? ascending.reverse() : ascending;
  }

  /** Return whether any of these leaves comes after the previous page. */
  #isAhead(start: number, end: number): boolean {
    const { after, newestFirst } = this.#paging;
    return after === undefined || (newestFirst ? start < after : end - 1 > after);
  }
}

/** Take the next candidate bundles, until they promise enough hits or fill a batch. */
async function take(candidates: AsyncGenerator<Candidate>, needed: number): Promise<Candidate[]> {
  const wave: Candidate[] = [];
  for (let promised = 0; promised < needed && wave.length < WAVE;) {
    const { done, value } = await candidates.next();
    if (done) break;
    wave.push(value);
    promised += value.hits;
  }
  return wave;
}

function tooManyCandidates(): Refusal {
  return new Refusal("limit", `the search index names more than ${IN_VAIN_MAX} entry bundles that have no hit`);
}
