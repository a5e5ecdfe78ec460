/** Read a copy's tiles and entry bundles, verifying each against one Merkle root (P2 and P6). */

import { equal } from "./bytes.ts";
import { Cache } from "./cache.ts";
import { LEAF_BYTES_MAX } from "./leaves.ts";
import { HASH_BYTES, leafHash, leftSize, nodeHash, pathSpans, root, type Span, splitHashes } from "./merkle.ts";
import { asRefusal, exact, Refusal } from "./refusal.ts";
import type { Checkpoint } from "./signed-note.ts";
import { NotServedError } from "./sources.ts";
import { readStub } from "./stub.ts";
import type { Source } from "./types.ts";

export const WIDTH = 256;
const KEPT_BYTES_MAX = 64 << 20;

/** A level of hashes, or the leaves themselves. */
type Level = number | "entries";

/** Only an entry bundle has `leaves`. */
interface Tile {
  hashes: Uint8Array[];
  leaves: Uint8Array[];
  bytes: number;
}

/** Return the path of a tile or an entry bundle (C2SP tlog-tiles). */
export function tilePath(level: Level | "withheld", index: number, width = WIDTH): string {
  const digits = String(index).padStart(Math.ceil(String(index).length / 3) * 3, "0");
  return `tile/${level}/${digits.replace(/\d{3}(?=\d)/g, "x$&/")}${width < WIDTH ? `.p/${width}` : ""}`;
}

/** Split an entry bundle into leaves; null if it is truncated or has too many. */
export function splitEntries(data: Uint8Array, limit = WIDTH): Uint8Array[] | null {
  const leaves: Uint8Array[] = [];
  let at = 0;
  while (at + 2 <= data.length && leaves.length < limit) {
    const end = at + 2 + (data[at] ?? 0) * 256 + (data[at + 1] ?? 0);
    leaves.push(data.subarray(at + 2, end));
    at = end;
  }
  return at === data.length ? leaves : null;
}

export function bundleOf(index: number): number {
  return Math.floor(index / WIDTH);
}

export function range(start: number, end: number): number[] {
  return Array.from({ length: Math.max(0, end - start) }, (_, at) => start + at);
}

/** The caller is responsible for verifying the root's signatures, and that a stub among the leaves replaces an entry. */
export class Tree {
  readonly source: Source;
  readonly size: number;
  readonly root: Uint8Array;
  readonly #full = new Cache<string, Tile>(KEPT_BYTES_MAX, (tile) => tile.bytes + WIDTH * 256);
  /** The partial tiles, by level. They are read once: a mirror removes them as the log grows. */
  readonly #edge = new Cache<"edge", Tile[]>(1);

  constructor(source: Source, checkpoint: Checkpoint) {
    this.source = source;
    this.size = exact(checkpoint.size);
    this.root = checkpoint.root;
  }

  /** Adopt the data verified under an earlier root, which this tree was proven to extend. */
  adopt(earlier: Tree): void {
    this.#full.adopt(earlier.#full);
  }

  async leaves(bundle: number): Promise<Uint8Array[]> {
    if (!Number.isInteger(bundle) || bundle < 0 || bundle * WIDTH >= this.size) {
      throw new Refusal("missing", `the log has ${this.size} leaves, and so no entry bundle ${bundle}`);
    }
    return (await this.#tile("entries", bundle)).leaves;
  }

  async leaf(index: number): Promise<Uint8Array> {
    const leaf = index >= 0 && index < this.size && (await this.leaves(bundleOf(index)))[index % WIDTH];
    if (!leaf) throw new Refusal("missing", `the log has ${this.size} leaves, and so no leaf ${index}`);
    return leaf;
  }

  /** Return the hashes of some leaves, by tiles of hashes where their bundles were not read. */
  async leafHashes([start, end]: Span): Promise<Uint8Array[]> {
    const tiles = await Promise.all(range(bundleOf(start), bundleOf(end - 1) + 1).map((at) => this.#hashes(0, at)));
    return tiles.flat().slice(start % WIDTH, (start % WIDTH) + end - start);
  }

  /** Return the root of a subtree, or with `[0, size]` the root that the log had at that size. */
  hash(span: Span): Promise<Uint8Array> {
    return fold(span, (level, index) => this.#hashes(level, index));
  }

  /** Return a leaf's path, in the whole tree or in what it was at a smaller size. */
  path(index: number, size = this.size): Promise<Uint8Array[]> {
    return Promise.all(pathSpans(index, size).map((span) => this.hash(span)));
  }

  /** Return whether this tree extends a tree of the same or a smaller size. */
  async beginsWith(earlier: { size: number; root: Uint8Array }): Promise<boolean> {
    return equal(earlier.size === this.size ? this.root : await this.hash([0, earlier.size]), earlier.root);
  }

  async #hashes(level: number, index: number): Promise<Uint8Array[]> {
    if (level > 0) return (await this.#tile(level, index)).hashes;
    const bundle = () => this.#tile("entries", index);
    if (this.#full.has(tilePath("entries", index))) return (await bundle()).hashes;
    const lacking = (error: unknown) => (asRefusal(error).reason === "missing" ? bundle() : Promise.reject(error));
    return (await this.#tile(0, index).catch(lacking)).hashes;
  }

  async #tile(level: Level, index: number): Promise<Tile> {
    const height = level === "entries" ? 0 : level;
    if (index === this.#partial(height).index) {
      return (await this.#edge.get("edge", () => this.#readEdge()))[height] ?? NOTHING;
    }
    return this.#full.get(tilePath(level, index), async () => {
      const [above, tile] = await Promise.all([this.#hashes(height + 1, bundleOf(index)), this.#read(level, index)]);
      const holds = ({ hashes }: Tile) => equal(root(hashes), above[index % WIDTH] ?? new Uint8Array());
      if (holds(tile)) return tile;
      // The browser may have cached a file of another log that was once served at this URL, so retry uncached.
      const again = await this.#read(level, index, WIDTH, true);
      if (holds(again)) return again;
      throw new Refusal("altered", "the file is not what the checkpoint's root commits to", tilePath(level, index));
    });
  }

  #partial(level: number): { index: number; width: number } {
    const hashes = Math.floor(this.size / WIDTH ** level);
    return { index: bundleOf(hashes), width: hashes % WIDTH };
  }

  async #readEdge(): Promise<Tile[]> {
    const partials = range(0, 7)
      .filter((level) => WIDTH ** level <= this.size)
      .map((level) => ({ level: level || ("entries" as const), ...this.#partial(level) }));
    const holds = async (edge: Tile[]) =>
      equal(await fold([0, this.size], async (level) => edge[level]?.hashes ?? []), this.root);
    let edge: Tile[] = [];
    for (const bypassCache of [false, true]) {
      edge = await Promise.all(
        partials.map(({ level, index, width }) => (width ? this.#read(level, index, width, bypassCache) : NOTHING)),
      );
      if (await holds(edge)) return edge;
    }
    // Only the root authenticates these files, and only together. The leaves' own tile may identify the faulty one.
    const { index, width } = this.#partial(0);
    const tile = width ? await this.#read(0, index, width).catch((error) => asRefusal(error) && NOTHING) : NOTHING;
    const paths = partials.flatMap((partial) =>
      partial.width ? tilePath(partial.level, partial.index, partial.width) : [],
    );
    const suspects = (await holds([tile, ...edge.slice(1)])) ? paths.slice(0, 1) : paths;
    const fact = `the newest files do not lead to the checkpoint's root: ${suspects.join(", ")}`;
    throw new Refusal("altered", fact, suspects.length === 1 ? suspects[0] : undefined);
  }

  /** An entry bundle with stubs has another path (WH8), which is tried only if the copy serves no standard one. */
  async #read(level: Level, index: number, width = WIDTH, bypassCache = false): Promise<Tile> {
    let refusal: Refusal | undefined;
    for (const folder of level === "entries" ? [level, "withheld" as const] : [level]) {
      for (const served of new Set([width, WIDTH])) {
        const path = tilePath(folder, index, served);
        const limit = served * (level === "entries" ? 2 + LEAF_BYTES_MAX : HASH_BYTES);
        const data = await this.source.read(path, limit, bypassCache).catch((error) => {
          if (!(error instanceof NotServedError)) throw error;
          refusal ??= error;
          return null;
        });
        if (data === null) continue;
        const items = level === "entries" ? splitEntries(data) : data.length === limit ? splitHashes(data) : null;
        if (items?.length !== served) {
          if (!bypassCache) return this.#read(level, index, width, true);
          throw new Refusal("unreadable", "the file is truncated, too long, or of another kind", path);
        }
        const expected = items.slice(0, width);
        if (level !== "entries") return { hashes: expected, leaves: [], bytes: data.length };
        const hashes = expected.map((leaf) => (folder === "withheld" && readStub(leaf)?.leafHash) || leafHash(leaf));
        return { hashes, leaves: expected, bytes: data.length };
      }
    }
    throw refusal ?? new Refusal("missing", "the copy does not have this file", tilePath(level, index, width));
  }
}

const NOTHING: Tile = { hashes: [], leaves: [], bytes: 0 };

/** Return the root of a span from the highest tiles that cover it, fetching them concurrently. */
async function fold(
  [start, end]: Span,
  tile: (level: number, index: number) => Promise<Uint8Array[]>,
): Promise<Uint8Array> {
  const count = end - start;
  if (count === 0) return root([]);
  const left = leftSize(count);
  if (count > 1 && count !== 2 * left) {
    return nodeHash(...(await Promise.all([fold([start, start + left], tile), fold([start + left, end], tile)])));
  }
  const level = range(0, 7).findLast((level) => WIDTH ** level <= count) ?? 0;
  const first = start / WIDTH ** level;
  return root(await tile(level, bundleOf(first)), [first % WIDTH, (first % WIDTH) + count / WIDTH ** level]);
}
