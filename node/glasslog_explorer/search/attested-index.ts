/** Find the index list that validators attested, and detect conflicting attestations (J8 and J12). */

import { equal, sha256 } from "../verifier/bytes.ts";
import { Cache } from "../verifier/cache.ts";
import { isFloat } from "../verifier/cbor.ts";
import type { Log } from "../verifier/log.ts";
import { HASH_BYTES } from "../verifier/merkle.ts";
import { Refusal } from "../verifier/refusal.ts";
import { bundleOf } from "../verifier/tree.ts";
import type { Bundle, Bundles } from "./bundles.ts";
import { type Head, type IndexFolder, listPath, missingFile, type Range, SMALL } from "./index-files.ts";
import type { Question } from "./keys.ts";

const STATEMENTS: Question = { wanted: [{ roles: ["type"], value: "urn:glasslog:predicate:search-index:v1" }] };
/** The number of the head's hints that are followed below the directly read leaves, or f + 1 if that is more. */
const FAR_HINTS_MAX = 4;

/** A validator's verified attestation of an index list. `ranges` is null if the served list differs. */
export interface IndexAttestation {
  author: string;
  index: number;
  size: number;
  ranges: Range[] | null;
}

/** The attestations that agree with the lists in use, and those that contradict them. */
export interface IndexAttestations {
  agreeing: IndexAttestation[];
  disputing: IndexAttestation[];
}

export class IndexAttestationReader {
  readonly #log: Log;
  readonly #folder: IndexFolder;
  readonly #bundles: Bundles;
  /** The index of the first leaf that no search index can cover. */
  readonly #tail: number;
  /** How many validators may be dishonest: f. */
  readonly #faulty: number;
  readonly #searched = new Cache<number, IndexAttestation[]>(1);

  constructor(log: Log, folder: IndexFolder, bundles: Bundles) {
    this.#log = log;
    this.#folder = folder;
    this.#bundles = bundles;
    this.#tail = log.size - (log.size % SMALL);
    this.#faulty = Math.floor((log.validators.length - 1) / 3);
  }

  /** Return the validators' attestations at the positions that the index head gives. */
  async follow(hints: Head["hints"]): Promise<IndexAttestation[]> {
    const named = hints.filter(({ author }) => this.#isValidator(author));
    const near = named.filter(({ index }) => this.#tail <= index && index < this.#log.size);
    const far = named.filter(({ index }) => index < this.#tail).slice(0, Math.max(FAR_HINTS_MAX, this.#faulty + 1));
    const found = await Promise.all(
      [...near, ...far].map(async ({ index, size }) => {
        this.#folder.list(size).catch(() => {}); // prefetch while the attestation is verified
        const bundle = await this.#bundles.get(bundleOf(index));
        return this.#readAttestation(bundle).some(([, at]) => at === index) ? this.#verify(index, true) : null;
      }),
    );
    return found.filter((attestation) => attestation !== null);
  }

  /** Return each validator's last attestation among the newest leaves, which no server can hide. */
  search(newest: number): Promise<IndexAttestation[]> {
    return this.#searched.get(newest, () => this.#search(newest));
  }

  async #search(newest: number): Promise<IndexAttestation[]> {
    const last = new Map((await this.#bundles.from(this.#tail)).flatMap((bundle) => this.#readAttestation(bundle)));
    const found = await Promise.all([...last.values()].map((index) => this.#verify(index, false, newest)));
    return found.filter((attestation) => attestation !== null);
  }

  /** Return the leading ranges of a list that more than f validators attested: at least one of them is honest. */
  attested(ranges: readonly Range[], attestations: readonly IndexAttestation[]): Range[] {
    return ranges.filter((_, at) => listAttesters(ranges.slice(0, at + 1), attestations).length > this.#faulty);
  }

  /**
   * Classify attestations by whether they agree with the lists in use. Throw if one disputes them and at most f agree.
   */
  judge(
    stated: readonly Range[],
    unstated: readonly Range[],
    attestations: readonly IndexAttestation[],
  ): IndexAttestations {
    const disputes = ({ ranges }: IndexAttestation) =>
      ranges === null || differ(ranges, stated) || differ(ranges, unstated);
    const disputing = lastOfEach(attestations.filter(disputes));
    const agreeing = attestations.filter((attestation) => !disputes(attestation));
    const [first] = disputing;
    if (first && listAttesters(stated, agreeing).length <= this.#faulty) {
      const fact = `the search index differs from the one that ${first.author} attested in entry ${first.index}`;
      throw new Refusal("index", fact, listPath(first.size));
    }
    return { agreeing, disputing };
  }

  /** Return the author and the log index of each index attestation by a validator. */
  #readAttestation(bundle: Bundle): [string, number][] {
    return bundle
      .hits(STATEMENTS)
      .map(({ index, terms }): [string, number] => [terms.author?.[0] ?? "", index])
      .filter(([author]) => this.#isValidator(author));
  }

  #isValidator(author: string): boolean {
    return this.#log.validators.some(({ name }) => name === author);
  }

  /** Return null for an attestation of an impossible list, or of a list that the copy need not have. */
  async #verify(index: number, isHinted: boolean, newest = index): Promise<IndexAttestation | null> {
    const { author, statement } = (await this.#log.entry(index)) ?? {};
    const [size, digest] = [statement?.predicate.size, statement?.subjects[0]?.digest.sha256];
    if (!statement || author?.role !== "validator" || !(digest instanceof Uint8Array)) return null;
    if (typeof size !== "number" || isFloat(statement.predicate, "size") || digest.length !== HASH_BYTES) return null;
    if (size < 0 || size % SMALL || size > Math.min(index, newest)) return null;
    const list = await this.#folder.list(size);
    if (list === null) return isHinted ? missingFile(listPath(size)) : null;
    const ranges = equal(sha256(list), digest) ? await this.#folder.ranges(size) : null;
    return { author: author.name, index, size, ranges };
  }
}

/** Return whether two lists disagree about a range that both contain. */
export function differ(ranges: readonly Range[], other: readonly Range[]): boolean {
  return ranges.some((range, at) => {
    const same = other[at];
    if (same?.start !== range.start || same.end !== range.end) return false;
    return !equal(same.root, range.root) || same.sealed !== range.sealed || same.signed !== range.signed;
  });
}

/** Return each validator's last attestation of a list that begins with these ranges. */
export function listAttesters(ranges: readonly Range[], attestations: readonly IndexAttestation[]): IndexAttestation[] {
  const begins = (list: readonly Range[]) =>
    ranges.every(({ end }, at) => list[at]?.end === end) && !differ(ranges, list);
  return ranges.length
    ? lastOfEach(attestations.filter((attestation) => attestation.ranges && begins(attestation.ranges)))
    : [];
}

function lastOfEach(attestations: IndexAttestation[]): IndexAttestation[] {
  return [
    ...new Map(
      attestations
        .sort((attestation, other) => attestation.index - other.index)
        .map((attestation) => [attestation.author, attestation]),
    ).values(),
  ];
}
