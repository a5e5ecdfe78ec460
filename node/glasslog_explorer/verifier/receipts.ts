/** Verify COSE receipts, and signed statements that carry them (R1 to R5; E3). */

import { fromUtf8, toHex } from "./bytes.ts";
import { decodeItem, encode, type Item, type Key, readItem, Tagged } from "./cbor.ts";
import { Fields } from "./fields.ts";
import { COSE_SIGN1, LEAF_BYTES_MAX, readSigned, type SignedStatement } from "./leaves.ts";
import { VALIDATORS_MAX } from "./members.ts";
import { isConsistent, isIncluded, leafHash, PATH_HASHES_MAX } from "./merkle.ts";
import { type ReceiptKey, readReceiptKeys } from "./receipt-keys.ts";
import { attempt, exact, Refusal } from "./refusal.ts";
import { type Checkpoint, readCheckpoint } from "./signed-note.ts";
import { readValidators } from "./validators.ts";

const RECEIPT_BYTES_MAX = 8192;
const TRANSPARENT_BYTES_MAX = LEAF_BYTES_MAX + VALIDATORS_MAX * RECEIPT_BYTES_MAX;
const [ALG, KID, CWT_CLAIMS, RECEIPTS, VDS, VDP] = [1, 4, 15, 394, 395, 396];
const [INCLUSION, CONSISTENCY] = [-1, -2];

/** `numbers` are a size and an index where it proves inclusion, and else two sizes. */
export interface Receipt {
  algorithm: Item;
  kid: Uint8Array;
  issuer: string;
  checkpoint: Checkpoint;
  isInclusion: boolean;
  numbers: [number, number];
  path: Uint8Array[];
  signed: Uint8Array;
  signature: Uint8Array;
}

/** The texts of a trust policy, and of a keys file as `glasslog log policy receipt-keys` writes it. */
export interface ReceiptTrust {
  policy: string;
  keys: string;
}

/** The checkpoint and the log index on which these validators' receipts agree. */
export interface Receipted extends Checkpoint {
  index: number;
  validators: string[];
}

/** Parse a receipt without verifying it (R1). */
export function readReceipt(data: Uint8Array): Receipt {
  const item = data.length <= RECEIPT_BYTES_MAX ? decodeItem(data, { tag: COSE_SIGN1 }) : null;
  return new Fields(item instanceof Tagged ? item.item : null, "a receipt").all((fields) => {
    const kept = fields.bytes("protected header", RECEIPT_BYTES_MAX);
    const proof = readProof(labelled(fields.item("unprotected header"), VDP).item("proofs"));
    if (fields.item("payload") !== null) refuse("its payload is not detached");
    const header = readProtected(labelled(decodeItem(kept), ALG, KID, CWT_CLAIMS, VDS, "tlog-checkpoint"));
    const signed = encode(["Signature1", kept, new Uint8Array(), header.checkpoint.root]);
    return { ...header, ...proof, signed, signature: fields.bytes("signature", 64, 64) };
  });
}

/** Return the values of a map that has exactly these labels, in their order. */
function labelled(item: Item, ...labels: Key[]): Fields {
  if (!(item instanceof Map) || item.size !== labels.length || !labels.every((label) => item.has(label))) {
    refuse(`a header has other labels than ${labels.join(", ")}`);
  }
  return new Fields(
    labels.map((label) => item.get(label) ?? null),
    "a receipt",
  );
}

function readProtected(fields: Fields): Pick<Receipt, "algorithm" | "kid" | "issuer" | "checkpoint"> {
  const [algorithm, kid] = [fields.item("algorithm"), fields.bytes("key id", RECEIPT_BYTES_MAX)];
  const claims = labelled(fields.item("claims"), 1, 2);
  const [issuer, subject] = [claims.text("issuer", 255, /./s), claims.item("subject")];
  if (fields.uint("kind of tree") !== 1) refuse("it is of another kind of tree");
  const checkpoint = readCheckpoint(fromUtf8(fields.bytes("checkpoint", RECEIPT_BYTES_MAX)) ?? "");
  if (typeof algorithm !== "number" && typeof algorithm !== "bigint") refuse("its algorithm is not a number");
  return subject === checkpoint.origin ? { algorithm, kid, issuer, checkpoint } : refuse("its subject is not its log");
}

function readProof(proofs: Item): Pick<Receipt, "isInclusion" | "numbers" | "path"> {
  const isInclusion = proofs instanceof Map && proofs.has(INCLUSION);
  const proof = labelled(proofs, isInclusion ? INCLUSION : CONSISTENCY).array("proofs", (list) =>
    list.bytes("proof", RECEIPT_BYTES_MAX),
  );
  return new Fields(decodeItem(proof), "a receipt's proof").all((fields) => {
    const [first, second] = [fields.big("first number"), fields.big("second number")];
    if (first >= 2n ** 63n || second >= 2n ** 63n) refuse("its numbers are not below 2^63");
    const path = fields.list("path", PATH_HASHES_MAX, (list) => list.hash("hash"));
    return { isInclusion, numbers: [Number(first), Number(second)], path };
  });
}

function refuse(fault: string): never {
  throw new Refusal("unreadable", `not a receipt: ${fault}`);
}

/**
 * Verify one validator's receipt (R3): that a leaf is in its log, or that its log extends an older checkpoint.
 * `index` is that of the leaf, and null for a checkpoint.
 */
export function verifyReceipt(
  data: Uint8Array,
  of: Uint8Array | Checkpoint,
  keys: string,
): Checkpoint & { validator: string; index: number | null } {
  return verify(readReceipt(data), of, readReceiptKeys(keys));
}

function verify(receipt: Receipt, of: Uint8Array | Checkpoint, keys: ReadonlyMap<string, ReceiptKey>) {
  const { checkpoint, isInclusion, numbers, path } = receipt;
  const key = keys.get(toHex(receipt.kid));
  if (key === undefined) throw new Refusal("quorum", `the receipt of ${receipt.issuer} is by a key that is not known`);
  if (key.algorithm !== receipt.algorithm || !key.holds(receipt.signed, receipt.signature)) {
    throw new Refusal("signature", `the receipt is not signed by the key of ${key.owner}`);
  }
  const [first, second] = numbers;
  const isLeaf = of instanceof Uint8Array;
  if (isLeaf !== isInclusion || (!isLeaf && (of.origin !== checkpoint.origin || of.size !== first))) {
    throw new Refusal("unreadable", "the receipt is for another entry or checkpoint");
  }
  const size = exact(checkpoint.size);
  const holds = isLeaf
    ? first === size && isIncluded(second, size, leafHash(of), path, checkpoint.root)
    : second === size && isConsistent(of, checkpoint, path);
  if (!holds) throw new Refusal("altered", "the receipt's proof does not lead to the root that was signed");
  return { ...checkpoint, validator: key.owner, index: isLeaf ? second : null };
}

/** Verify that a quorum's receipts agree on a leaf's index and checkpoint (R5). Other receipts are ignored. */
export function verifyReceipts(receipts: readonly Uint8Array[], leaf: Uint8Array, trust: ReceiptTrust): Receipted {
  const [{ origin, signers, quorum }, keys] = [readValidators(trust.policy), readReceiptKeys(trust.keys)];
  const agreed = new Map<string, Receipted>();
  for (const data of receipts) {
    const result = attempt(() => verify(readReceipt(data), leaf, keys));
    if (result instanceof Refusal || result.origin !== origin || result.index === null) continue;
    const { size, root, index, validator } = result;
    if (!signers.some(({ member }) => member.name === validator)) continue;
    const what = `${size} ${toHex(root)} ${index}`;
    const validators = [...new Set(agreed.get(what)?.validators).add(validator)].sort();
    agreed.set(what, { origin, size, root, index, validators });
  }
  const [limit] = [...agreed.values()].sort(
    (receipt, other) => other.validators.length - receipt.validators.length || other.size - receipt.size,
  );
  if (limit !== undefined && limit.validators.length >= quorum) return limit;
  throw new Refusal(
    "quorum",
    `receipts of ${limit?.validators.length ?? 0} validators agree, and ${quorum} are needed`,
  );
}

/** Return a signed statement as the log has it, and the receipts that came in its unprotected header. */
export function readTransparent(data: Uint8Array): { leaf: Uint8Array; receipts: Uint8Array[] } {
  const parts: Item[] = [];
  let at = data.length <= TRANSPARENT_BYTES_MAX && data[0] === 0xc0 + COSE_SIGN1 && data[1] === 0x84 ? 2 : -1;
  while (at > 0 && parts.length < 4) [parts[parts.length], at] = readItem(data, at, true);
  const [kept, unprotected, payload = null, signature] = parts;
  const isBytes = (item: Item | undefined) => item instanceof Uint8Array;
  if (
    at !== data.length ||
    !(unprotected instanceof Map) ||
    !isBytes(kept) ||
    !isBytes(signature) ||
    !(payload === null || isBytes(payload))
  ) {
    throw new Refusal("unreadable", "not a signed statement: that is tag 18 on a COSE_Sign1");
  }
  const leaf = encode(new Tagged(COSE_SIGN1, [kept, new Map(), payload, signature]));
  readSigned(leaf);
  const listed = unprotected.get(RECEIPTS);
  return { leaf, receipts: Array.isArray(listed) ? listed.slice(0, VALIDATORS_MAX).filter(isBytes) : [] };
}

/** Verify a Transparent Statement (RFC 9943) by its receipts. Its issuer's own signature is not checked. */
export function verifyTransparent(
  data: Uint8Array,
  trust: ReceiptTrust,
): Receipted & { leaf: Uint8Array; signed: SignedStatement } {
  const { leaf, receipts } = readTransparent(data);
  return { ...verifyReceipts(receipts, leaf, trust), leaf, signed: readSigned(leaf) };
}
