/** Verify a proof file against the log's validators, in a worker. What only the log can show is checked afterwards. */

import { equal, fromUtf8, sha256, toHex } from "../verifier/bytes.ts";
import { isMap } from "../verifier/cbor.ts";
import { Fields } from "../verifier/fields.ts";
import { root } from "../verifier/merkle.ts";
import { type Verified, verifyBundle, verifyBundles } from "../verifier/offline.ts";
import { verifyTransparent } from "../verifier/receipts.ts";
import { asRefusal, attempt, type Reason, Refusal } from "../verifier/refusal.ts";
import { readCheckpoint, readNote } from "../verifier/signed-note.ts";
import { readTlogProof, verifyTlogProof } from "../verifier/tlog-proof.ts";
import type { Trust, Value } from "../verifier/types.ts";
import { readValidators, verifyNote } from "../verifier/validators.ts";
import { hashTensor } from "./digests.ts";
import type { ProofKind } from "./kinds.ts";
import { listBundles, type ModelProof, parseModelProof } from "./proof.ts";
import type { Progress } from "./types.ts";

const SUPPLEMENT = "glasslog/proof-supplement/v1";
const TENSORS_MAX = 250_000;
const DIMENSIONS_MAX = 64;

export interface GivenProof {
  kind: ProofKind;
  data: Uint8Array;
  /** The leaf of a tlog-proof, or the keys file of receipts. */
  companion: Uint8Array;
  trust: Trust;
}

/** What a proof shows by itself. */
export interface Proved {
  /** The size of the log that it was made from, and its signed checkpoint, which receipts do not have. */
  size: number;
  note: Uint8Array | null;
  /** Null for a signed checkpoint. For a model's proof, it is the release. */
  entry: { index: number; leaf: Uint8Array } | null;
  /** It shows that a publisher signed the entry, and not only that the sponsor relayed it. */
  isCredited?: boolean;
  /** A model's proof has a tensor list or an attachment that none of its attestations names. */
  hasStrayParts?: boolean;
}

/** A `Refusal` does not survive the way from the worker. */
export interface Unproved {
  reason: Reason;
  message: string;
}

export async function verifyProof(given: GivenProof, progress: Progress): Promise<Proved | Unproved> {
  try {
    return await verifyKind(given, progress);
  } catch (error) {
    const { reason, message } = asRefusal(error);
    return { reason, message };
  }
}

async function verifyKind({ kind, data, companion, trust }: GivenProof, progress: Progress): Promise<Proved> {
  if (kind === "model-proof") return verifyModelProof(parseModelProof(data), trust, progress);
  if (kind === "checkpoint") {
    requireOrigin(data, trust);
    return { size: verifyNote(data, readValidators(trust.policy), true).size, note: data, entry: null };
  }
  if (kind === "tlog-proof") {
    const { note } = readTlogProof(data);
    requireOrigin(note, trust);
    const { size, index } = verifyTlogProof(data, companion, trust.policy);
    return { size, note, entry: { index, leaf: companion } };
  }
  if (kind === "receipts") {
    const { size, index, leaf } = verifyTransparent(data, { policy: trust.policy, keys: fromUtf8(companion) ?? "" });
    return { size, note: null, entry: { index, leaf } };
  }
  const { size, note, index, leaf, credit } = verifyBundle(data, trust);
  return { size, note, entry: { index, leaf }, isCredited: credit !== undefined };
}

/** Otherwise another log's checkpoint would only seem to lack signatures. */
function requireOrigin(note: Uint8Array, { policy }: Trust): void {
  const { origin } = readCheckpoint(readNote(note).text);
  if (origin !== readValidators(policy).origin) throw new Refusal("other-network", `the checkpoint is of ${origin}`);
}

async function verifyModelProof(proof: ModelProof, trust: Trust, progress: Progress): Promise<Proved> {
  const all = verifyBundles(await listBundles(proof), trust, progress);
  const release = all.find(({ statement }) => statement && equal(statement.id, proof.release));
  if (!release) throw new Refusal("altered", "it lacks the release that it names");
  const { size, note, index, leaf, credit } = release;
  const hasStrayParts = hasUnnamedParts(proof, all);
  return { size, note: note.slice(), entry: { index, leaf: leaf.slice() }, isCredited: !!credit, hasStrayParts };
}

/** No signature covers these parts. The supplement is skipped, because the log has newer transitions and witnesses. */
function hasUnnamedParts({ tensors, attachments }: ModelProof, all: readonly Verified[]): boolean {
  const named = new Set(all.flatMap(({ statement }) => (statement ? listDigests(statement.value) : [])));
  const isSupplement = (data: Uint8Array) => fromUtf8(data.subarray(3, 3 + SUPPLEMENT.length)) === SUPPLEMENT;
  const digests = attachments.filter((data) => !isSupplement(data)).map((data) => sha256(data));
  const contentRoot = tensors.length ? attempt(() => computeContentRoot(tensors)) : null;
  if (contentRoot instanceof Refusal) return true;
  if (contentRoot) digests.push(contentRoot);
  return digests.some((digest) => !named.has(toHex(digest)));
}

function listDigests(value: Value): string[] {
  if (value instanceof Uint8Array) return [toHex(value)];
  if (Array.isArray(value)) return value.flatMap(listDigests);
  return isMap(value) ? Object.values(value).flatMap(listDigests) : [];
}

/** Return the content root of a tensor list (K11). */
function computeContentRoot(data: Uint8Array): Uint8Array {
  const readTensor = (fields: Fields) => {
    const name = fields.text("name", data.length);
    const dtype = fields.text("type", data.length);
    const shape = fields.list("shape", DIMENSIONS_MAX, (sides) => sides.big("side"));
    return hashTensor({ name, dtype, shape }, fields.hash("content"));
  };
  const list = Fields.of(data, "a tensor list", data.length, "glasslog/tensor-list/v1");
  return root(list.all((fields) => fields.list("tensors", TENSORS_MAX, (each) => each.array("tensor", readTensor))));
}
