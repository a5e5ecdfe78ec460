/** Search for a name: find the entry bundles that may have it, best first, and grade their leaves (J19 to J21). */

import { ADMISSION_TYPE, ENVELOPE_TYPE } from "../verifier/publishers.ts";
import { WIDTH } from "../verifier/tree.ts";
import { type Bundles, WAVE } from "./bundles.ts";
import type { IndexFolder, Range } from "./index-files.ts";
import type { QueryTerm } from "./keys.ts";
import { compareWords, GRADE, gradeNames, listVariants, NAMING, type NameQuery, type Variant } from "./matching.ts";
import type { SearchScope } from "./query.ts";
import type { CreditedEntry, NameHit, NameOptions, NameSearch } from "./types.ts";
import type { WithheldEntries } from "./withheld.ts";

const PAGE = 20;
const WORDS_MAX = 4;
const RANGES_AT_ONCE = 32;
/** One step reads no further bundles once it has read this many bytes without a hit. */
const STEP_BYTES = 2 ** 21;
/** The rank of a bundle of which only the types are known. Other bundles are ranked by the grade that they promise. */
const UNGRADED = GRADE.near + 1;

interface Reader {
  folder: IndexFolder;
  bundles: Bundles;
  scope: SearchScope;
  withheld: WithheldEntries;
  /** Verify and credit a hit. */
  entry(index: number): Promise<CreditedEntry | null>;
}

export class NameSearcher implements NameSearch {
  listed = 0;
  readonly #reader: Reader;
  readonly #query: NameQuery;
  readonly #options: NameOptions;
  readonly #types: string[];
  /** The unread bundles with their ranks, and the hits that were not yet returned. Both are best first. */
  #unread: [bundle: number, rank: number][] | undefined;
  #waiting: { index: number; grade: number }[] = [];
  #best = Infinity;

  constructor(reader: Reader, query: NameQuery, options: NameOptions) {
    this.#reader = reader;
    this.#query = query;
    this.#options = options;
    const ofMembers = [...NAMING.keys()].filter((type) => type !== ADMISSION_TYPE);
    this.#types = options.from === "members" ? ofMembers : [ADMISSION_TYPE, ENVELOPE_TYPE];
  }

  get hasMore(): boolean {
    return this.#unread?.length !== 0 || this.#waiting.length > 0;
  }

  /** Nothing is consumed before it has been read, so that a step that failed can be repeated. */
  async next(): Promise<NameHit[]> {
    this.#unread ??= await this.#plan();
    for (let bytes = 0; this.#unread.length && (!bytes || (!this.#waiting.length && bytes < STEP_BYTES));) {
      bytes += await this.#read(this.#unread.slice(0, WAVE).map(([bundle]) => bundle));
      this.#unread = this.#unread.slice(WAVE).filter(([, rank]) => this.#isWanted(rank));
    }
    const hits = await Promise.all(
      this.#waiting.slice(0, PAGE).map(async ({ index, grade }) => ({ entry: await this.#reader.entry(index), grade })),
    );
    this.#waiting.splice(0, PAGE);
    return hits.filter((hit): hit is NameHit => hit.entry !== null);
  }

  /** Near misses are only a last resort. */
  #isWanted(grade: number): boolean {
    return grade !== GRADE.near || this.#best >= GRADE.near;
  }

  /** Grade the leaves of these bundles, and return their size. */
  async #read(numbers: readonly number[]): Promise<number> {
    const bundles = await Promise.all(numbers.map((number) => this.#reader.bundles.get(number)));
    await this.#meetStubs(bundles.flatMap(({ stubs }) => stubs));
    for (const { index, named } of bundles.flatMap((bundle) => bundle.named)) {
      const grade =
        named.isOfPublisher === (this.#options.from !== "members") ? gradeNames(this.#query, named) : Infinity;
      if (grade < Infinity) this.#waiting.push({ index, grade });
      this.#best = Math.min(this.#best, grade);
    }
    this.#waiting = this.#waiting
      .filter(({ grade }) => this.#isWanted(grade))
      .sort((hit, other) => hit.grade - other.grade || other.index - hit.index);
    return bundles.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** A stub has only the hashes of its words, so an explained one can match whole words alone. */
  async #meetStubs(stubs: readonly number[]): Promise<void> {
    for (const { words } of stubs.length ? listVariants(this.#query) : []) {
      const wanted = words.map((value): QueryTerm => ({ roles: ["word"], value }));
      await Promise.all(this.#types.map((type) => this.#reader.withheld.meet(stubs, { wanted, type })));
    }
  }

  /** Grade the unindexed leaves, and rank the indexed bundles. */
  async #plan(): Promise<[number, number][]> {
    const { bundles, scope } = this.#reader;
    const variants = listVariants(this.#query).map(({ words, grades }) => ({
      words: words.sort((word, other) => other.length - word.length).slice(0, WORDS_MAX),
      grades,
    }));
    const ranks = new Map<number, number>();
    this.listed = 0;
    for (const left = variants.length ? [...scope.parts] : []; left.length;) {
      const parts = left.splice(0, RANGES_AT_ONCE).map(async ({ range, from }) => {
        for (const [bundle, rank] of await this.#rank(range, from, variants)) {
          if (bundle * WIDTH >= from) ranks.set(bundle, Math.min(rank, ranks.get(bundle) ?? rank));
        }
      });
      await Promise.all(parts);
    }
    await bundles.from(scope.read);
    await this.#read(bundles.numbers(scope.read));
    return [...ranks].filter(([, rank]) => this.#isWanted(rank)).sort(([a, x], [b, y]) => x - y || b - a);
  }

  /** The attested rows name the bundles with whole words. Name lists add the others, or else the rows of the types. */
  async #rank(range: Range, from: number, variants: readonly Variant[]): Promise<[number, number][]> {
    const [whole, listed] = await Promise.all([
      this.#match(variants, async (value) => {
        const bundles = await this.#listBundles(range, (type) => [{ roles: ["word"], value }, type]);
        return bundles.map((bundle) => [bundle, 0]);
      }),
      this.#options.withoutLists
        ? null
        : this.#match(variants, async (sought) => {
            const rows = await this.#reader.folder.names(range, sought, this.#options.from);
            return rows?.flatMap(({ word, bundles }) => {
              const level = compareWords(sought, word);
              return level < Infinity ? bundles.map((bundle): [number, number] => [bundle, level]) : [];
            });
          }),
    ]);
    if (listed) this.listed += range.end - from;
    const typed = listed ? [] : await this.#listBundles(range, (value) => [{ roles: ["type"], value }]);
    return [...(whole ?? []), ...(listed ?? []), ...typed.map((bundle): [number, number] => [bundle, UNGRADED])];
  }

  async #listBundles(range: Range, ask: (type: string) => [QueryTerm, string?]): Promise<number[]> {
    const rows = await Promise.all(this.#types.map((type) => this.#reader.folder.rows(range, ...ask(type))));
    return rows.flat().flatMap(({ bundles }) => bundles);
  }

  /** Return the bundles that have all words of a variant, with their grades; null if a word cannot be looked up. */
  async #match(
    variants: readonly Variant[],
    lookUp: (word: string) => Promise<[bundle: number, level: number][] | undefined>,
  ): Promise<[number, number][] | null> {
    const found = await Promise.all(variants.map(({ words }) => Promise.all(words.map(lookUp))));
    if (found.flat().includes(undefined)) return null;
    return variants.flatMap(({ grades }, at) => {
      const best = (found[at] ?? []).map((pairs) => new Map(pairs?.sort(([, x], [, y]) => y - x)));
      return [...(best[0]?.keys() ?? [])].flatMap((bundle): [number, number][] => {
        const grade = grades[Math.max(...best.map((levels) => levels.get(bundle) ?? Infinity))];
        return grade === undefined ? [] : [[bundle, grade]];
      });
    });
  }
}
