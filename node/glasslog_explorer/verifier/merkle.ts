/** The RFC 9162 Merkle tree with SHA-256 (L3). Sizes exceed 32 bits, so bit shifts are avoided. */

import { equal, sha256 } from "./bytes.ts";

export const HASH_BYTES = 32;
export const PATH_HASHES_MAX = 63;
const [LEAF, NODE] = [Uint8Array.of(0), Uint8Array.of(1)];

/** The leaves from `start` (inclusive) to `end` (exclusive). */
export type Span = readonly [start: number, end: number];

export function leafHash(leaf: Uint8Array): Uint8Array {
  return sha256(LEAF, leaf);
}

export function nodeHash(left: Uint8Array, right: Uint8Array): Uint8Array {
  return sha256(NODE, left, right);
}

export function splitHashes(bytes: Uint8Array): Uint8Array[] {
  return Array.from({ length: bytes.length / HASH_BYTES }, (_, at) =>
    bytes.subarray(at * HASH_BYTES, (at + 1) * HASH_BYTES),
  );
}

/** Return the root over leaves' hashes, or over a span of them. */
export function root(hashes: readonly Uint8Array[], [start, end]: Span = [0, hashes.length]): Uint8Array {
  if (end - start <= 1) return hashes[start] ?? sha256();
  const middle = start + leftSize(end - start);
  return nodeHash(root(hashes, [start, middle]), root(hashes, [middle, end]));
}

/** Return the size of the left subtree: the largest power of two below the number of leaves (two or more). */
export function leftSize(size: number): number {
  let left = 1;
  while (left * 2 < size) left *= 2;
  return left;
}

/** Return the subtrees whose roots are the path of a leaf, its sibling first. */
export function pathSpans(index: number, size: number): Span[] {
  const spans: Span[] = [];
  for (let [start, end] = [0, size]; end - start > 1;) {
    const middle = start + leftSize(end - start);
    spans.unshift(index < middle ? [middle, end] : [start, middle]);
    [start, end] = index < middle ? [start, middle] : [middle, end];
  }
  return spans;
}

/** Return the inclusion path of one leaf among these leaf hashes. */
export function inclusionPath(index: number, hashes: readonly Uint8Array[]): Uint8Array[] {
  return pathSpans(index, hashes.length).map((span) => root(hashes, span));
}

/** Return whether a path leads from a leaf's hash to the root (RFC 9162, 2.1.3.2). */
export function isIncluded(
  index: number,
  size: number,
  hash: Uint8Array,
  path: readonly Uint8Array[],
  top: Uint8Array,
): boolean {
  if (!isCount(index) || !isCount(size) || index >= size || !areHashes([hash, ...path])) return false;
  const spans = pathSpans(index, size);
  const found = path.reduce(
    (below, sibling, step) => ((spans[step]?.[0] ?? 0) > index ? nodeHash(below, sibling) : nodeHash(sibling, below)),
    hash,
  );
  return spans.length === path.length && equal(found, top);
}

/** Return whether a proof shows that the newer tree begins with the older one (RFC 9162, 2.1.4.2). */
export function isConsistent(
  older: { size: number; root: Uint8Array },
  newer: { size: number; root: Uint8Array },
  proof: readonly Uint8Array[],
): boolean {
  if (!isCount(older.size) || !isCount(newer.size) || older.size > newer.size || !areHashes(proof)) return false;
  if (older.size === newer.size) {
    return proof.length === 0 && equal(older.root, newer.root) && (older.size > 0 || equal(older.root, sha256()));
  }
  if (older.size === 0) return false;
  // The proof is the path of the older tree's last leaf, from the largest subtree on that ends with this leaf.
  const whole = pathSpans(older.size - 1, newer.size);
  const spans = whole.slice(whole.findIndex(([start]) => start >= older.size));
  const [first, ...path] = spans.some(([start]) => start < older.size) ? proof : [older.root, ...proof];
  if (first === undefined || first.length !== HASH_BYTES || path.length !== spans.length) return false;
  let [old, young] = [first, first];
  for (const [step, sibling] of path.entries()) {
    const isLeft = (spans[step]?.[0] ?? 0) < older.size;
    [old, young] = isLeft ? [nodeHash(sibling, old), nodeHash(sibling, young)] : [old, nodeHash(young, sibling)];
  }
  return equal(old, older.root) && equal(young, newer.root);
}

function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}

function areHashes(hashes: readonly Uint8Array[]): boolean {
  return hashes.every((hash) => hash.length === HASH_BYTES);
}
