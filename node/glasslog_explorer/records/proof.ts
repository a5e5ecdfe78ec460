/** Verify a record's inclusion or non-inclusion proof for a dataset (D4 to D6, D13, D14). */

import { hmac } from "@noble/hashes/hmac.js";
import { sha256 as hash } from "@noble/hashes/sha2.js";
import { equal, sha256, uint64 } from "../verifier/bytes.ts";
import { decodeItem, encode, type Item } from "../verifier/cbor.ts";
import { HASH_BYTES, leafHash, nodeHash, splitHashes } from "../verifier/merkle.ts";
import { Refusal } from "../verifier/refusal.ts";

export const PROOF_DOMAIN = "glasslog/record-proof/v1";
const PROOF_BYTES_MAX = 16_384;
const BUCKET_BITS = 16;
const BRANCH_BYTES = 1 + HASH_BYTES;

/** `total` is how many records the dataset has. */
export interface ProofResult {
  isIn: boolean;
  total: bigint;
}

/** Verify an inclusion or non-inclusion proof for this digest under this root. Throws a `Refusal` if it is invalid. */
export function verifyProof(data: Uint8Array, digest: Uint8Array, root: Uint8Array): ProofResult {
  check(data.length <= PROOF_BYTES_MAX && digest.length === HASH_BYTES, "it is too long, or its digest is malformed");
  const [domain, opening, kind, leaves, records, end, path] = asArray(decodeItem(data), 7);
  check(domain === PROOF_DOMAIN && (kind === 0 || kind === 1), "it is neither an inclusion nor a non-inclusion proof");
  const [key, keysRoot] = opening === null ? [digest, null] : blind(digest, asArray(opening, 2));
  const [distinct, total, branches] = [asCount(leaves), asCount(records), asBytes(path)];
  let tree = sha256();
  if (kind === 1 && end === null) {
    check(distinct === 0n && total === 0n && branches.length === 0, "it claims an empty tree that has content");
  } else {
    const [leaf, times] = kind === 0 ? [key, end] : asArray(end, 2);
    const [found, count] = [asBytes(leaf, HASH_BYTES), asCount(times)];
    check(kind === 0 || !equal(found, key), "a non-inclusion proof ends at the record itself");
    check(count >= 1n && count <= total - distinct + 1n, "its counts are impossible");
    check(branches.length % BRANCH_BYTES === 0 && branches.length / BRANCH_BYTES < distinct, "too many branches");
    tree = computeRoot(key, found, count, branches);
  }
  check(equal(sha256(encode(["glasslog/records/v1", keysRoot, distinct, total, tree])), root), "another root");
  return { isIn: kind === 0, total };
}

/** Return a record's key, and the root over all bucket keys, computed from the opening of the digest's bucket. */
function blind(digest: Uint8Array, [secret, path]: Item[]): [Uint8Array, Uint8Array] {
  const key = asBytes(secret, HASH_BYTES);
  const root = splitHashes(asBytes(path, BUCKET_BITS * HASH_BYTES)).reduce(
    (node, other, level) => (bit(digest, BUCKET_BITS - 1 - level) ? nodeHash(other, node) : nodeHash(node, other)),
    leafHash(key),
  );
  return [hmac(hash, key, digest), root];
}

/** Compute the root of the tree in which the path of `key` ends at the leaf of `found`. */
function computeRoot(key: Uint8Array, found: Uint8Array, count: bigint, branches: Uint8Array): Uint8Array {
  let node = sha256(Uint8Array.of(0), found, uint64(count));
  let below = 8 * HASH_BYTES;
  for (let end = branches.length; end > 0; end -= BRANCH_BYTES) {
    const [depth = below] = branches.subarray(end - BRANCH_BYTES);
    check(depth < below && bit(key, depth) === bit(found, depth), "a leaf is at the wrong position for its key");
    const other = branches.subarray(end - HASH_BYTES, end);
    node = sha256(Uint8Array.of(1, depth), ...(bit(key, depth) ? [other, node] : [node, other]));
    below = depth;
  }
  return node;
}

function bit(key: Uint8Array, depth: number): number {
  return ((key[depth >> 3] ?? 0) >> (7 - (depth & 7))) & 1;
}

function asArray(item: Item | undefined, length: number): Item[] {
  check(Array.isArray(item) && item.length === length, "another form");
  return item;
}

function asBytes(item: Item | undefined, length?: number): Uint8Array {
  check(item instanceof Uint8Array && item.length === (length ?? item.length), "another form");
  return item;
}

function asCount(item: Item | undefined): bigint {
  check((typeof item === "number" || typeof item === "bigint") && item >= 0 && item < 2n ** 63n, "another form");
  return BigInt(item);
}

function check(holds: boolean, fault: string): asserts holds {
  if (!holds) throw new Refusal("altered", `a record proof is invalid: ${fault}`);
}
