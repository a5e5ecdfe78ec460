/** Load entry bundles, and select the leaves that match a query. */

import { fromHex, join, toHex, utf8 } from "../verifier/bytes.ts";
import { Cache } from "../verifier/cache.ts";
import { hashStatement, type Kind, kindOf, readLeafOf } from "../verifier/leaves.ts";
import type { Log } from "../verifier/log.ts";
import { ENVELOPE_TYPE } from "../verifier/publishers.ts";
import { attempt, Refusal } from "../verifier/refusal.ts";
import { readStub } from "../verifier/stub.ts";
import { range, WIDTH } from "../verifier/tree.ts";
import { isDigest, matchesQuestion, type QueryTerm, type Question, type Terms, termsOf } from "./keys.ts";
import { NAMING, type Named, readNamed } from "./matching.ts";

/** The number of bundles that are requested concurrently. */
export const WAVE = 8;
export const BYTES_MAX = 2 ** 27;

/** After this many searches, a table of a bundle's digests costs less than further scans of its bytes. */
const SCANS_MAX = 64;

const BYTEWISE = new TextDecoder("latin1");

export class Bundle {
  readonly bytes: number;
  readonly sealed: number;
  readonly signed: number;
  /** The log indices of its stubs, which are never hits. */
  readonly stubs: number[];
  readonly #first: number;
  readonly #leaves: readonly Uint8Array[];
  /** The bundle's bytes as a string, one character per byte. */
  readonly #text: string;
  #terms: Terms[] | undefined;
  #ids: Set<string> | undefined;
  #scans = 0;
  /** For each digest in hexadecimal, the positions of the leaves that have it. */
  #byDigest: Map<string, number[]> | undefined;

  constructor(number: number, leaves: readonly Uint8Array[]) {
    const count = (kind: Kind) => leaves.filter((leaf) => kindOf(leaf) === kind).length;
    this.#first = number * WIDTH;
    this.#leaves = leaves;
    this.#text = BYTEWISE.decode(join(leaves));
    this.bytes = this.#text.length;
    this.sealed = count("sealed");
    this.signed = count("signed");
    this.stubs = leaves.flatMap((leaf, at) => (readStub(leaf) ? this.#first + at : []));
  }

  /** The search terms of each leaf. */
  get terms(): Terms[] {
    this.#terms ??= this.#leaves.map(termsOf);
    return this.#terms;
  }

  /** The IDs of its attestations, which cost much less than their terms. */
  get ids(): ReadonlySet<string> {
    const idOf = (leaf: Uint8Array) => attempt(() => toHex(hashStatement(leaf)));
    const statements = () => this.#leaves.filter((leaf) => kindOf(leaf) === "statement");
    this.#ids ??= new Set(
      statements()
        .map(idOf)
        .filter((id) => typeof id === "string"),
    );
    return this.#ids;
  }

  /** The leaves that name a model, a dataset, a lab or a publisher. */
  get named(): { index: number; named: Named }[] {
    if (![...NAMING.keys()].some((type) => this.#has(utf8(type)))) return [];
    return this.#leaves.flatMap((leaf, at) => {
      const type = this.terms[at]?.type?.[0] ?? "";
      const named = (NAMING.has(type) || type === ENVELOPE_TYPE) && readNamed(readLeafOf("statement", leaf).statement);
      return named ? [{ index: this.#first + at, named }] : [];
    });
  }

  /** Return the digests and attestation IDs that begin with these hexadecimal digits. */
  listDigests(start: string): string[] {
    const digests = [...this.ids];
    // Most bundles are ruled out without being decoded. A digest is stored as bytes, or by another type as text.
    const bytes = fromHex(start.slice(0, start.length - (start.length % 2)));
    if (this.#has(bytes) || this.#text.toLowerCase().includes(start)) {
      digests.push(...this.terms.flatMap(({ subject = [], mention = [] }) => [...subject, ...mention]));
    }
    return digests.filter((digest) => digest.startsWith(start));
  }

  /** Return the matching leaves in log order. Most bundles are ruled out without being decoded. */
  hits(question: Question): { index: number; terms: Terms }[] {
    const { where } = question;
    return this.#listCandidates(question).flatMap((at) => {
      const [leaf, terms] = [this.#leaves[at] as Uint8Array, this.terms[at] ?? {}];
      const isHit = matchesQuestion(terms, question) && (!where || where(readLeafOf("statement", leaf).statement));
      return isHit ? [{ index: this.#first + at, terms }] : [];
    });
  }

  /** Return the positions of the leaves that may match. */
  #listCandidates({ wanted, type = "" }: Question): readonly number[] {
    const digest = wanted.find(isDigest);
    if (digest && this.#scans >= SCANS_MAX) {
      this.#byDigest ??= groupByDigest(this.terms);
      return this.#byDigest.get(digest.value) ?? [];
    }
    this.#scans += 1;
    const mayMatch = this.#has(utf8(type)) && wanted.every((term) => this.#mayHave(term));
    return mayMatch ? range(0, this.#leaves.length) : [];
  }

  /** Attestations' IDs and words are computed. Every other value appears literally in its leaf, a digest possibly in hex (J3). */
  #mayHave(term: QueryTerm): boolean {
    const { roles, value } = term;
    if (roles.includes("word") || (roles.includes("id") && this.ids.has(value))) return true;
    if (!isDigest(term)) return this.#has(utf8(value));
    return this.#has(fromHex(value)) || new RegExp(value.slice(0, 64), "i").test(this.#text);
  }

  #has(bytes: Uint8Array): boolean {
    return this.#text.includes(BYTEWISE.decode(bytes));
  }
}

function groupByDigest(leaves: readonly Terms[]): Map<string, number[]> {
  const positions = new Map<string, number[]>();
  for (const [at, { subject = [], mention = [], id = [] }] of leaves.entries()) {
    for (const digest of new Set([...subject, ...mention, ...id])) {
      positions.set(digest, [...(positions.get(digest) ?? []), at]);
    }
  }
  return positions;
}

export class Bundles {
  readonly #log: Log;
  readonly #kept = new Cache<number, Bundle>(BYTES_MAX, ({ bytes }) => bytes + WIDTH * 1024);

  constructor(log: Log) {
    this.#log = log;
  }

  get(bundle: number): Promise<Bundle> {
    return this.#kept.get(bundle, async () => new Bundle(bundle, await this.#log.leaves(bundle)));
  }

  /** Return the numbers of the bundles from the one that begins with this leaf to the end of the log. */
  numbers(start: number): number[] {
    return range(start / WIDTH, Math.ceil(this.#log.size / WIDTH));
  }

  /** Load these bundles. */
  async from(start: number): Promise<Bundle[]> {
    const [numbers, read] = [this.numbers(start), [] as Bundle[]];
    while (numbers.length) {
      if (read.reduce((sum, { bytes }) => sum + bytes, 0) > BYTES_MAX) throw tooManyBytes();
      read.push(...(await Promise.all(numbers.splice(0, WAVE).map((number) => this.get(number)))));
    }
    return read;
  }
}

export function tooManyBytes(): Refusal {
  return new Refusal("limit", `a search would read more than ${BYTES_MAX / 2 ** 20} MiB of entries`);
}
