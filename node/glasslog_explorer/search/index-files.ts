/** Read the search index files in `index/`: head, lists and shards (specs/protocol/search.md, J1 and J5 to J9). */

import { equal, fromHex, join, startSha256, toHex } from "../verifier/bytes.ts";
import { Cache } from "../verifier/cache.ts";
import { Fields } from "../verifier/fields.ts";
import { HASH_BYTES, isIncluded, leafHash, splitHashes } from "../verifier/merkle.ts";
import { about, asRefusal, Refusal } from "../verifier/refusal.ts";
import { TooLongError } from "../verifier/sources.ts";
import { WIDTH } from "../verifier/tree.ts";
import type { Source } from "../verifier/types.ts";
import { keyOf, type QueryTerm, ROLES, type Role } from "./keys.ts";

export const SMALL = 4096;
const LARGE = 65_536;
const SIZE_MAX = 4096 * LARGE;
const HEAD_BYTES_MAX = 2 ** 15;
const LIST_BYTES_MAX = 2 ** 18;
/** A larger shard is streamed (J25). */
const SHARD_BYTES_MAX = 2 ** 22;
/** One key has at most a row for each leaf and role of a digest. */
const ROWS_PER_LEAF_MAX = 3;
const SHARD_BYTES_KEPT = 2 ** 25;
const LISTS_KEPT = 256;
const ROW_BYTES_MIN = 14;
const NAMES_BYTES_MAX = 2 ** 20;
const NAMES = "glasslog/search-names/v1\n";

/** The leaves from `start` (inclusive) to `end` (exclusive). */
export interface Range {
  start: number;
  end: number;
  root: Uint8Array;
  sealed: number;
  signed: number;
}

/** The content of the index head. None of it is trusted. */
export interface Head {
  size: number;
  /** The positions of the validators' index attestations, those of the largest lists first. */
  hints: { author: string; index: number; size: number }[];
}

/** The number of leaves that have a key in this role, and the entry bundles that contain them. */
export interface Row {
  role: Role;
  count: number;
  bundles: number[];
}

export function listPath(size: number): string {
  return `index/list/${size}`;
}

export class IndexFolder {
  readonly #source: Source;
  readonly #lists = new Cache<number, Uint8Array | null>(LISTS_KEPT);
  readonly #shards = new Cache<string, Uint8Array | null>(SHARD_BYTES_KEPT, (rows) => (rows?.length ?? 0) + 1024);
  readonly #names = new Cache<string, string>(SHARD_BYTES_KEPT, (text) => text.length + 1024);
  /** The shards whose rows are known to be valid. A large mixture reads each shard hundreds of times. */
  readonly #checked = new WeakSet<Uint8Array>();
  readonly #tags = new Map<string, Uint8Array>();

  constructor(source: Source) {
    this.#source = source;
  }

  /** Return null if the copy has no index. */
  async head(): Promise<Head | null> {
    const data = await this.#source.read("index/head", HEAD_BYTES_MAX);
    return data && about("index/head", () => readHead(data));
  }

  /** Return a list's bytes, null if the copy has none. */
  list(size: number): Promise<Uint8Array | null> {
    return this.#lists.get(size, async () => {
      if (size > SIZE_MAX) throw new Refusal("limit", `an index of more than ${SIZE_MAX} leaves`, listPath(size));
      return this.#source.read(listPath(size), LIST_BYTES_MAX);
    });
  }

  async ranges(size: number): Promise<Range[]> {
    const data = (await this.list(size)) ?? missingFile(listPath(size));
    return about(listPath(size), () => readList(data, size));
  }

  /** Return a range's rows for a query term, optionally restricted to one predicate type, or `without` some. */
  async rows(
    range: Range,
    { roles, value }: QueryTerm,
    type?: string,
    without: readonly string[] = [],
  ): Promise<Row[]> {
    const key = keyOf(roles[0] ?? "subject", value);
    const leaves = range.end - range.start;
    const shard = ((((key[0] ?? 0) << 8) | (key[1] ?? 0)) * (leaves / 64)) >> 16;
    const path = `index/${leaves}/${range.start / leaves}/${shard}`;
    const name = `${path} ${toHex(range.root)}`;
    const data =
      (await this.#shards.get(name, () => this.#readShard(path, shard, range))) ??
      (await this.#shards.get(`${name} ${toHex(key)}`, () => this.#streamShard(path, shard, range, key))) ??
      missingFile(path);
    if (!this.#checked.has(data)) checkRows(path, data, leaves);
    this.#checked.add(data);
    const ofKey: Uint8Array[] = [];
    selectRows(data, key.subarray(1, 6), ofKey);
    return ofKey.flatMap((row) => {
      const role = ROLES[row[5] ?? -1];
      const hasType = (other: string) => equal(row.subarray(6, 10), this.#tagOf(other));
      if (!role || !roles.includes(role) || without.some(hasType)) return [];
      if (type !== undefined && (role === "sealer" || !hasType(type))) return [];
      const bundles = Array.from(row.subarray(13), (place) => range.start / WIDTH + place);
      return [{ role, count: (row[10] ?? 0) * 256 + (row[11] ?? 0) + 1, bundles }];
    });
  }

  /** Return the bytes by which a row names a predicate type. */
  #tagOf(type: string): Uint8Array {
    const tag = this.#tags.get(type) ?? keyOf("type", type).subarray(0, 4);
    this.#tags.set(type, tag);
    return tag;
  }

  /**
   * Return the rows of a range's name list that begin like this word (J20). They are unverified hints.
   * Undefined if the copy has no such list, or one that is too long.
   */
  async names({ start, end }: Range, word: string, from: "members" | "publishers") {
    const [leaves, first] = [end - start, word.codePointAt(0) ?? 0];
    const path = `index/${leaves}/${start / leaves}/names-v1-${first % (leaves / SMALL)}`;
    const text = await this.#names.get(path, async () => {
      const data = await this.#source.read(path, NAMES_BYTES_MAX).catch((error) => {
        if (asRefusal(error).reason !== "unreadable") throw error;
      });
      return data ? new TextDecoder().decode(data) : "";
    });
    if (!text.startsWith(NAMES) || !text.endsWith("\n")) return undefined;
    const row = new RegExp(`^(\\u{${first.toString(16)}}[^ \\n]*) ${from[0]} ((?:[0-9a-f]{2}){1,256})$`, "gmu");
    return [...text.matchAll(row)].map(([, word = "", hex = ""]) => ({
      word,
      bundles: [...fromHex(hex)].map((place) => start / WIDTH + place).filter((bundle) => bundle * WIDTH < end),
    }));
  }

  /** Return a shard's verified rows; null if it has to be streamed. */
  async #readShard(path: string, shard: number, range: Range): Promise<Uint8Array | null> {
    let data: Uint8Array;
    try {
      data = (await this.#source.read(path, SHARD_BYTES_MAX)) ?? missingFile(path);
    } catch (error) {
      if (error instanceof TooLongError && this.#source.stream) return null;
      throw error;
    }
    const begins = countProofBytes(range);
    if (data.length < begins) throw new Refusal("unreadable", "a shard of the search index is truncated", path);
    const rows = data.subarray(begins);
    verifyShard(path, shard, range, leafHash(rows), data.subarray(0, begins));
    return rows;
  }

  /** Verify a shard of any size, and return only one key's rows. */
  async #streamShard(path: string, shard: number, range: Range, key: Uint8Array): Promise<Uint8Array | null> {
    const prefix = key.subarray(1, 6);
    const rows = await this.#source.stream?.(path, async (parts) => {
      const hash = startSha256().update(Uint8Array.of(0)); // the leaf hash of RFC 9162
      const kept: Uint8Array[] = [];
      let [proof, rest]: [Uint8Array, Uint8Array] = [join([]), join([])];
      for await (const part of parts) {
        const missing = countProofBytes(range) - proof.length;
        proof = join([proof, part.subarray(0, missing)]);
        hash.update(part.subarray(missing));
        rest = selectRows(join([rest, part.subarray(missing)]), prefix, kept);
        if (kept.length > (range.end - range.start) * ROWS_PER_LEAF_MAX) {
          throw new Refusal("index", "a shard of the search index repeats a row", path);
        }
      }
      verifyShard(path, shard, range, hash.digest(), proof);
      return join([...kept, rest]); // the caller refuses an incomplete row
    });
    return rows ?? null;
  }
}

function checkRows(path: string, data: Uint8Array, leaves: number): void {
  for (let at = 0; at < data.length;) {
    const row = data.subarray(at, at + ROW_BYTES_MIN + (data[at + 12] ?? 0));
    at += ROW_BYTES_MIN + (row[12] ?? 0);
    if (at > data.length || !ROLES[row[5] ?? -1] || row.subarray(13).some((place) => place * WIDTH >= leaves)) {
      throw new Refusal("index", "a shard of the search index has an invalid row", path);
    }
  }
}

/** Add the complete rows with a prefix to `kept`, and return the bytes after the last complete row. */
function selectRows(data: Uint8Array, prefix: Uint8Array, kept: Uint8Array[]): Uint8Array {
  for (let at = 0; ;) {
    const end = at + ROW_BYTES_MIN + (data[at + 12] ?? 0);
    if (end > data.length) return data.subarray(at);
    const mayMatch = data[at] === prefix[0] && data[at + 1] === prefix[1];
    if (mayMatch && equal(data.subarray(at, at + prefix.length), prefix)) kept.push(data.slice(at, end));
    at = end;
  }
}

function countProofBytes({ start, end }: Range): number {
  return Math.round(Math.log2((end - start) / 64)) * HASH_BYTES;
}

function verifyShard(path: string, shard: number, range: Range, hash: Uint8Array, proof: Uint8Array): void {
  if (!isIncluded(shard, (range.end - range.start) / 64, hash, splitHashes(proof), range.root)) {
    throw new Refusal("index", "a shard of the search index does not match the root in its list", path);
  }
}

export function missingFile(path: string): never {
  throw new Refusal("missing", "the copy lacks a file of its search index", path);
}

function readHead(data: Uint8Array): Head {
  return Fields.of(data, "the head of the search index", HEAD_BYTES_MAX, "glasslog/search-head/v1").all((fields) => {
    const read = fields.uint("read");
    for (const name of ["last-hash", "epoch", "validators"]) fields.item(name);
    const hints = fields.list("statements", 128, (list) =>
      list.array("statement", (fields) => {
        const hint = { author: fields.name("author"), index: fields.uint("index"), size: fields.uint("size") };
        fields.hash("digest");
        return hint;
      }),
    );
    return { size: read - (read % SMALL), hints: hints.sort((hint, other) => other.size - hint.size) };
  });
}

function readList(data: Uint8Array, size: number): Range[] {
  return Fields.of(data, "a list of the search index", LIST_BYTES_MAX, "glasslog/search-list/v1").all((fields) => {
    const listed = fields.uint("size");
    let end = 0;
    const ranges = fields.list("ranges", LIST_BYTES_MAX, (list) =>
      list.array("range", (fields) => {
        const start = end;
        end += size - start >= LARGE ? LARGE : SMALL;
        return { start, end, root: fields.hash("root"), sealed: fields.uint("sealed"), signed: fields.uint("signed") };
      }),
    );
    if (listed !== size || end !== size) throw new Refusal("unreadable", `the list is not for ${size} leaves`);
    return ranges;
  });
}
