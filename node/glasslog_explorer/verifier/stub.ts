/**
 * Parse the stub that replaces a withheld entry in a copy of the log (specs/protocol/withholding.md, WH1).
 * Only its leaf hash is proven, and any leaf can be passed off as a stub. So proof files are hashed as they are.
 */

import { toBigInt } from "./bytes.ts";
import { Fields } from "./fields.ts";
import { LEAF_BYTES_MAX } from "./leaves.ts";
import { attempt, Refusal } from "./refusal.ts";
import type { Stub } from "./types.ts";

/** A term is the first six bytes of a search key, and its role. */
export const TERM_BYTES = 7;
const TERMS_MAX = 8192;
const DIGESTS_MAX = 16;
const STUB_START = 0xff;
const [LENGTH_AT, DESCRIPTION_AT, CHECKSUM_BYTES] = [33, 35, 4];

/** Return the stub that a leaf is. A damaged stub is none, and then does not match the tree. */
export function readStub(leaf: Uint8Array): Stub | null {
  if (leaf[0] !== STUB_START) return null;
  const content = leaf.subarray(0, -CHECKSUM_BYTES);
  if (crc32(content) !== Number(toBigInt(leaf.subarray(-CHECKSUM_BYTES)))) return null;
  const description = attempt(() =>
    Fields.of(content.subarray(DESCRIPTION_AT), "a stub", LEAF_BYTES_MAX).all(readDescription),
  );
  if (description instanceof Refusal || (description.terms?.length ?? 0) % TERM_BYTES) return null;
  const length = Number(toBigInt(leaf.subarray(LENGTH_AT, DESCRIPTION_AT)));
  return { leafHash: leaf.subarray(1, LENGTH_AT), length, ...description };
}

function readDescription(fields: Fields): Omit<Stub, "leafHash" | "length"> {
  const [id, type] = [fields.hash("id"), readType(fields)];
  const structure = fields.optional(() => fields.hash("structure"));
  const digests = fields.list("digests", DIGESTS_MAX, (list) =>
    list.array("digest", (pair): [string, Uint8Array] => [pair.text("algorithm", 32), pair.bytes("value", 64)]),
  );
  const terms = fields.optional(() => fields.bytes("terms", TERMS_MAX * TERM_BYTES));
  return {
    id,
    type,
    structure,
    digests,
    terms,
    envelope: fields.optional(() => fields.array("envelope", readEnvelope)),
  };
}

function readEnvelope(fields: Fields): Stub["envelope"] {
  return {
    publisher: fields.hash("publisher"),
    key: fields.hash("key"),
    seq: fields.uint("seq"),
    nameHash: fields.hash("name-hash"),
    id: fields.hash("id"),
    type: readType(fields),
  };
}

function readType(fields: Fields): string | null {
  return fields.optional(() => fields.text("type", 80));
}

/** Browsers have no CRC-32, and stubs are too rare to need a table. */
function crc32(data: Uint8Array): number {
  let crc = ~0;
  for (const byte of data) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return ~crc >>> 0;
}
