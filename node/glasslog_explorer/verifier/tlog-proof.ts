/**
 * Verify C2SP tlog-proofs. They carry no author's signature, so a corrupt quorum could forge one (L12).
 */

import { fromBase64, fromUtf8 } from "./bytes.ts";
import { HASH_BYTES, isIncluded, leafHash, PATH_HASHES_MAX } from "./merkle.ts";
import { readPolicy, satisfy } from "./policy.ts";
import { exact, Refusal } from "./refusal.ts";
import { type Checkpoint, NOTE_BYTES_MAX, readCheckpoint, readNote } from "./signed-note.ts";

const PROOF_BYTES_MAX = NOTE_BYTES_MAX + (128 << 10);
const FORM = /^c2sp\.org\/tlog-proof@v1(?:\nextra ([^\n]+))?\nindex (0|[1-9][0-9]{0,18})(\n.*)?$/s;

/** Parse a proof up to its checkpoint without verifying it, ignoring its extra data. */
export function readTlogProof(data: Uint8Array): { index: number; path: Uint8Array[]; note: Uint8Array } {
  const blank = data.length > PROOF_BYTES_MAX ? -1 : data.findIndex((byte, at) => byte === 10 && data[at + 1] === 10);
  const [, extra, index, lines = ""] = FORM.exec(fromUtf8(data.subarray(0, Math.max(blank, 0))) ?? "") ?? [];
  const path = lines
    .split("\n")
    .slice(1)
    .map((line) => fromBase64(line) ?? new Uint8Array());
  const isPath = path.length <= PATH_HASHES_MAX && path.every((hash) => hash.length === HASH_BYTES);
  if (index === undefined || BigInt(index) >= 2n ** 63n || !isPath || (extra && !fromBase64(extra))) {
    throw new Refusal("unreadable", "not a tlog-proof, or a truncated one");
  }
  return { index: Number(index), path, note: data.subarray(blank + 2) };
}

/** Verify that a leaf is in a log, by any C2SP policy: also another log's, or one that asks for witnesses. */
export function verifyTlogProof(data: Uint8Array, leaf: Uint8Array, policy: string): Checkpoint & { index: number } {
  const { index, path, note } = readTlogProof(data);
  const read = readNote(note);
  satisfy(read, readPolicy(policy));
  const checkpoint = readCheckpoint(read.text);
  if (!isIncluded(index, exact(checkpoint.size), leafHash(leaf), path, checkpoint.root)) {
    throw new Refusal("altered", `the leaf does not lead to the checkpoint's root as leaf ${index}`);
  }
  return { ...checkpoint, index };
}
