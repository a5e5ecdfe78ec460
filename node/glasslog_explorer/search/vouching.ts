/** Which list of the index validators stated, and whether any of them states another (specs/search.md, J8 and J12). */

import { equal, sha256 } from "../verifier/bytes.ts";
import { isFloat } from "../verifier/cbor.ts";
import type { Log } from "../verifier/log.ts";
import { HASH_BYTES } from "../verifier/merkle.ts";
import { Refusal } from "../verifier/refusal.ts";
import { bundleOf, WIDTH } from "../verifier/tree.ts";
import type { Bundles } from "./bundles.ts";
import { type IndexFolder, lacks, listPath, type Range, SMALL } from "./folder.ts";
import type { Terms } from "./keys.ts";

const TYPE = "urn:glasslog:predicate:search-index:v1";
/** Of the head's hints below the leaves that are read anyway, so many are followed. */
const FAR_HINTS_MAX = 4;

/** A validator's verified statement of a list. `ranges` is null where the served list is another. */
export interface Voucher {
  author: string;
  index: number;
  size: number;
  ranges: Range[] | null;
}

/** The statements of the list in use, and those that contradict it. */
export interface Vouchers {
  agreeing: Voucher[];
  disputing: Voucher[];
}

export class Vouching {
  readonly #log: Log;
  readonly #folder: IndexFolder;
  readonly #bundles: Bundles;
  /** Where the leaves begin that no index can have. */
  readonly #tail: number;

  constructor(log: Log, folder: IndexFolder, bundles: Bundles) {
    this.#log = log;
    this.#folder = folder;
    this.#bundles = bundles;
    this.#tail = log.size - (log.size % SMALL);
  }

  /** Return the validators' statements that stand where the head says. */
  async follow(hints: readonly number[]): Promise<Voucher[]> {
    const near = hints.filter((index) => this.#tail <= index && index < this.#log.size);
    const far = hints.filter((index) => index < this.#tail).slice(0, FAR_HINTS_MAX);
    const found = await Promise.all(
      [...near, ...far].map(async (index) => {
        const { terms } = await this.#bundles.get(bundleOf(index));
        return this.#speaker(terms[index % WIDTH]) ? this.#verify(index, true) : null;
      }),
    );
    return found.filter((one) => one !== null);
  }

  /** Return each validator's last statement among the last leaves, which no server can hide. */
  async search(newest: number): Promise<Voucher[]> {
    const last = new Map<string, number>();
    for (const { first, terms } of await this.#bundles.from(this.#tail)) {
      for (const [at, one] of terms.entries()) {
        const author = this.#speaker(one);
        if (author) last.set(author, first + at);
      }
    }
    const found = await Promise.all([...last.values()].map((index) => this.#verify(index, false, newest)));
    return found.filter((one) => one !== null);
  }

  /** Sort statements by what they say of a list. Refuse it if one disputes it, unless an honest one must have stated it. */
  judge(ranges: readonly Range[], vouchers: readonly Voucher[]): Vouchers {
    const size = ranges.at(-1)?.end ?? 0;
    const disputes = (one: Voucher) => one.ranges === null || differ(one.ranges, ranges);
    const disputing = lastOfEach(vouchers.filter(disputes));
    const agreeing = lastOfEach(vouchers.filter((one) => !disputes(one) && one.size === size && size > 0));
    const [first] = disputing;
    if (first && agreeing.length <= (this.#log.validators.length - 1) / 3) {
      const fact = `the search index is not the one that ${first.author} stated in entry ${first.index}`;
      throw new Refusal("index", fact, listPath(first.size));
    }
    return { agreeing, disputing };
  }

  #speaker(terms: Terms | undefined): string | undefined {
    const author = terms?.type?.[0] === TYPE ? terms.author?.[0] : undefined;
    return this.#log.validators.find(({ name }) => name === author)?.name;
  }

  /** Return null for a statement of no list there can be, and for one that the copy need not have. */
  async #verify(index: number, isHinted: boolean, newest = index): Promise<Voucher | null> {
    const { author, statement } = (await this.#log.entry(index)) ?? {};
    const [size, digest] = [statement?.predicate.size, statement?.subjects[0]?.digest.sha256];
    if (!statement || author?.role !== "validator" || !(digest instanceof Uint8Array)) return null;
    if (typeof size !== "number" || isFloat(statement.predicate, "size") || digest.length !== HASH_BYTES) return null;
    if (size < 0 || size % SMALL || size > Math.min(index, newest)) return null;
    const list = await this.#folder.list(size);
    if (list === null) return isHinted ? lacks(listPath(size)) : null;
    const ranges = equal(sha256(list), digest) ? await this.#folder.ranges(size) : null;
    return { author: author.name, index, size, ranges };
  }
}

/** Tell whether two lists say different things of a range that both have. */
export function differ(one: readonly Range[], other: readonly Range[]): boolean {
  return one.some((range, at) => {
    const same = other[at];
    if (same?.start !== range.start || same.end !== range.end) return false;
    return !equal(same.root, range.root) || same.sealed !== range.sealed || same.signed !== range.signed;
  });
}

function lastOfEach(vouchers: Voucher[]): Voucher[] {
  return [...new Map(vouchers.sort((one, other) => one.index - other.index).map((one) => [one.author, one])).values()];
}
