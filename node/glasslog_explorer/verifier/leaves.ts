/** Parse every kind of leaf, without verifying it (specs/protocol/wire.cddl; L2, L4, L5 and L7). */

import { sha256 } from "./bytes.ts";
import { decodeItem, decodeLoose, type Item, type Key, readItem, Tagged } from "./cbor.ts";
import { Fields } from "./fields.ts";
import { Refusal } from "./refusal.ts";
import { readStatement } from "./statement.ts";
import type { Member, Statement } from "./types.ts";

export const LEAF_BYTES_MAX = 65_535;
export const HEADER_BYTES_MAX = 1024;
export const COSE_SIGN1 = 18;
const WAIVED_GENESIS_VERSION = 2;
const KINDS = ["statement", "sealed", "ending", "header", "genesis", "membership", "change"] as const;
const ROLES = ["validator", "author", "observer"] as const;

/** A member's public keys. Only a validator has those from `vote` to `postQuantum`, and it has them all. */
export type Keys = Record<
  "network" | "vote" | "log" | "cosign" | "postQuantum" | "author" | "governance",
  Uint8Array | null
>;

/** A third party's COSE_Sign1. `headers` is `protected`, decoded; `payload` is null if it is detached. */
export interface SignedStatement {
  protected: Uint8Array;
  headers: Map<Key, Item>;
  payload: Uint8Array | null;
  signature: Uint8Array;
}

/** Times are milliseconds since 1970. `readHeader` parses a header, which names a signed statement's submitter. */
export type Leaf =
  | { kind: "statement"; author: string; number: number; statement: Statement }
  | { kind: "sealed"; author: string; number: number; commitment: Uint8Array }
  | { kind: "signed"; signed: SignedStatement }
  | { kind: "header"; sign1: Uint8Array }
  | { kind: "ending"; height: number; view: number; epoch: number; time: number; members: Uint8Array; blocks: number }
  | { kind: "genesis"; network: string; origin: string; time: number; members: Uint8Array; isWaived: boolean }
  | { kind: "membership"; epoch: number; member: Member; keys: Keys; waives: boolean }
  | { kind: "change"; change: Uint8Array };

export type Kind = Leaf["kind"];
export type LeafOf<K extends Kind> = Extract<Leaf, { kind: K }>;

/** Return a leaf's kind from its first two bytes, without parsing the rest; null if it is unknown. */
export function kindOf(leaf: Uint8Array): Kind | null {
  if (leaf[0] === 0xc0 + COSE_SIGN1) return "signed";
  return ((leaf[0] ?? 0) >> 5 === 4 && KINDS[leaf[1] ?? -1]) || null;
}

/** Return whether leaves of a kind are authors' entries. */
export function isEntry(kind: Kind | null): kind is "statement" | "sealed" | "signed" {
  return kind === "statement" || kind === "sealed" || kind === "signed";
}

/** Parse a leaf under a version of the rules. */
export function readLeaf(leaf: Uint8Array, version = 2): Leaf {
  const kind = kindOf(leaf);
  if (kind === null || leaf.length > LEAF_BYTES_MAX) throw new Refusal("unreadable", "not a leaf of any known kind");
  if (kind === "signed") return { kind, signed: readSigned(leaf) };
  if (kind === "statement") return readStatementEntry(leaf, version);
  return Fields.of(leaf, `a leaf of kind ${kind}`, LEAF_BYTES_MAX).all((fields): Leaf => {
    fields.item("kind");
    switch (kind) {
      case "sealed":
        return { kind, ...readPlace(fields), commitment: fields.hash("commitment") };
      case "header":
        return { kind, sign1: fields.bytes("COSE_Sign1", HEADER_BYTES_MAX) };
      case "ending":
        return readEnding(fields);
      case "genesis":
        return readGenesis(fields);
      case "membership":
        return { kind, epoch: fields.uint("epoch"), ...fields.array("member", readMember) };
      case "change":
        return { kind, change: fields.bytes("change", LEAF_BYTES_MAX) };
    }
  });
}

/** Like `readLeaf`, where only one kind is allowed. */
export function readLeafOf<K extends Kind>(kind: K, leaf: Uint8Array): LeafOf<K> {
  if (kindOf(leaf) !== kind) throw new Refusal("unreadable", `expected a leaf of kind ${kind}, but found another kind`);
  return readLeaf(leaf) as LeafOf<K>;
}

function readPlace(fields: Fields): { author: string; number: number } {
  return { author: fields.name("author"), number: fields.uint("number") };
}

/** Return the ID of the attestation in a leaf of the kind "statement", without decoding it. */
export function hashStatement(leaf: Uint8Array): Uint8Array {
  return sha256(leaf.subarray(readItem(leaf, readItem(leaf, 2)[1])[1]));
}

function readStatementEntry(leaf: Uint8Array, version: number): Leaf {
  if (leaf[0] !== 0x84) throw new Refusal("unreadable", "an attestation's entry does not have four fields");
  const [author, at] = readItem(leaf, 2);
  const [number, begins] = readItem(leaf, at);
  const place = readPlace(new Fields([author, number], "an entry"));
  return { kind: "statement", ...place, statement: readStatement(leaf.subarray(begins), version) };
}

function readEnding(fields: Fields): Leaf {
  return {
    kind: "ending",
    height: fields.uint("height"),
    view: fields.uint("view"),
    epoch: fields.uint("epoch"),
    time: fields.uint("time"),
    members: fields.hash("membership-hash"),
    blocks: fields.uint("block-count"),
  };
}

function readGenesis(fields: Fields): Leaf {
  const version = fields.uint("version");
  if (version !== 1 && version !== WAIVED_GENESIS_VERSION)
    throw new Refusal("unreadable", "the genesis leaf is of an unknown version");
  return {
    kind: "genesis",
    network: fields.name("network"),
    origin: fields.text("origin", 255, /^[!-*,-~]+$/),
    time: fields.uint("time"),
    members: fields.hash("membership-hash"),
    isWaived: version === WAIVED_GENESIS_VERSION,
  };
}

function readMember(fields: Fields): { member: Member; keys: Keys; waives: boolean } {
  const [name, role] = [fields.name("name"), ROLES[fields.uint("role")]];
  const jurisdiction = fields.text("jurisdiction", 8, /^[A-Z]{2,8}$/);
  const key = (length = 32) => fields.optional(() => fields.bytes("key", length, length));
  const [network, vote, log, cosign, postQuantum] = [key(), key(), key(), key(), key(1312)];
  const [author, governance] = [key(), key()];
  const quota = Math.max(fields.uint("quota-entries"), fields.uint("quota-bytes"));
  const waives = fields.left > 0;
  if (waives && fields.item("waiver") !== true) throw new Refusal("unreadable", `the waiver of ${name} is not true`);
  const fits =
    network !== null &&
    [vote, log, cosign, postQuantum].every((key) => (key !== null) === (role === "validator")) &&
    (role === "validator" || (author !== null) === (role === "author"));
  if (role === undefined || !fits || quota >= 2 ** 32) {
    throw new Refusal("unreadable", `the role, keys and quotas of ${name} are inconsistent`);
  }
  const keys = { network, vote, log, cosign, postQuantum, author, governance };
  return { member: { name, role, jurisdiction }, keys, waives };
}

/** Parse a third party's signed statement as stored in the log. Verifying its signature is left to the caller. */
export function readSigned(data: Uint8Array): SignedStatement {
  if (data.length > LEAF_BYTES_MAX) throw new Refusal("unreadable", "a signed statement is longer than any leaf");
  const item = decodeItem(data, { tag: COSE_SIGN1 });
  if (!(item instanceof Tagged)) throw new Refusal("unreadable", "a signed statement lacks its tag");
  return new Fields(item.item, "a signed statement").all((fields) => {
    const [signed, unprotected] = [fields.bytes("protected header", LEAF_BYTES_MAX), fields.item("unprotected header")];
    const payload = fields.optional(() => fields.bytes("payload", LEAF_BYTES_MAX));
    const [signature, headers] = [fields.bytes("signature", LEAF_BYTES_MAX, 1), decodeLoose(signed)];
    if (!(unprotected instanceof Map) || unprotected.size) {
      throw new Refusal("unreadable", "the unprotected header of a signed statement is not empty");
    }
    if (!(headers instanceof Map) || !["number", "bigint", "string"].includes(typeof headers.get(1))) {
      throw new Refusal("unreadable", "a signed statement names no algorithm");
    }
    return { protected: signed, headers, payload, signature };
  });
}
