/**
 * Parse and verify block headers, with which authors sign their entries (L6; Y14 and
 * Y17).
 */

import { equal } from "./bytes.ts";
import { encode, type Key } from "./cbor.ts";
import { Fields } from "./fields.ts";
import { HEADER_BYTES_MAX, type Leaf, type LeafOf, readLeaf, readLeafOf, readSigned } from "./leaves.ts";
import { exact, Refusal } from "./refusal.ts";
import { verifyEd25519 } from "./signatures.ts";

export const BLOCK_ENTRIES_MAX = 4096;
const MEDIA_TYPE = "application/vnd.glasslog.block+cbor";
/** The only valid protected header under each of the rules versions 1 and 2. */
const PROTECTED = [-8, -19].map((algorithm) => encode(new Map<Key, Key>().set(1, algorithm).set(16, MEDIA_TYPE)));

export interface Header {
  genesis: Uint8Array;
  author: string;
  /** The number of the block among its author's, from 1, and SHA-256 of the header before it. */
  block: number;
  previous: Uint8Array;
  /** The sequence number of the block's first entry, and its entry count. The entries directly precede the header. */
  first: number;
  count: number;
  root: Uint8Array;
  /** The author's self-reported time, in milliseconds since 1970. */
  time: number;
  /** The version of the rules, and the epoch in which the block counts. Version 1 is that of epoch 1 alone. */
  version: number;
  epoch: number;
  /** What the author signed, and the signature. */
  signed: Uint8Array;
  signature: Uint8Array;
}

/** Parse a header leaf without verifying its signature. */
export function readHeader(leaf: Uint8Array): Header {
  const { protected: kept, payload, signature } = readSigned(readLeafOf("header", leaf).sign1);
  const version = PROTECTED.findIndex((known) => equal(known, kept)) + 1;
  if (!version) throw new Refusal("unreadable", "a block header uses a rules version that this software does not know");
  if (leaf.length > HEADER_BYTES_MAX || payload === null || signature.length !== 64) refuseForm();
  const signed = encode(["Signature1", kept, new Uint8Array(), payload]);
  return Fields.of(payload, "a block header", HEADER_BYTES_MAX).all((fields) => {
    const [genesis, author, block] = [fields.hash("genesis-hash"), fields.name("author"), fields.uint("seq")];
    const [previous, first, count] = [fields.hash("prev"), fields.big("first"), fields.uint("count")];
    const [root, time] = [fields.hash("entries-root"), fields.uint("time")];
    const epoch = version === 1 ? 1 : fields.uint("epoch");
    if (!block || !count || count > BLOCK_ENTRIES_MAX || first + BigInt(count) >= 2n ** 64n) refuseForm();
    if (block === 1 && (first !== 0n || !equal(previous, genesis))) refuseForm();
    const place = { block, previous, first: Number(first), count };
    return { genesis, author, ...place, root, time, version, epoch, signed, signature };
  });
}

/** Return whether a header leaf has a protected header that no known rules version has. */
export function hasNewerRules(leaf: Uint8Array): boolean {
  const signed = readSigned(readLeafOf("header", leaf).sign1);
  return !PROTECTED.some((known) => equal(known, signed.protected));
}

function refuseForm(): never {
  throw new Refusal("unreadable", "a block header is malformed");
}

/** Check that a header is signed by this member, for this network and for the member's epoch. */
export function verifyHeader(header: Header, genesis: Uint8Array, admitted: LeafOf<"membership">): void {
  const { member, keys, epoch } = admitted;
  const what = `block ${header.block} of ${header.author}`;
  if (!equal(header.genesis, genesis)) throw new Refusal("signature", `${what} is signed for another network`);
  if (header.epoch !== exact(epoch) || (header.version === 1) !== (epoch === 1)) {
    throw new Refusal("signature", `${what} is not signed for epoch ${epoch}`);
  }
  if (member.name !== header.author || !keys.author || !verifyEd25519(keys.author, header.signed, header.signature)) {
    throw new Refusal("signature", `${what} is not signed by its author's key`);
  }
}

/** Parse the entry at a position in a header's block, checking its author and sequence number. */
export function readEntry(
  leaf: Uint8Array,
  header: Header,
  position: number,
): LeafOf<"statement" | "sealed" | "signed"> {
  const entry: Leaf = readLeaf(leaf, header.version);
  const number = exact(header.first + position);
  if (entry.kind === "signed") return entry;
  if (
    (entry.kind !== "statement" && entry.kind !== "sealed") ||
    entry.author !== header.author ||
    entry.number !== number
  ) {
    throw new Refusal(
      "altered",
      `a leaf in block ${header.block} of ${header.author} is not that author's entry ${number}`,
    );
  }
  return entry;
}
