/** Parse C2SP signed notes and checkpoints, and verify their three kinds of signature (specs/protocol/log.md, L10). */

import { base64, concat, equal, fromBase64, fromUtf8, sha256, toBigInt, toHex, uint64, utf8 } from "./bytes.ts";
import { HASH_BYTES } from "./merkle.ts";
import { Refusal } from "./refusal.ts";
import { verifyEd25519, verifyMlDsa44 } from "./signatures.ts";

export const NOTE_BYTES_MAX = 1_000_000;
const LINES_MAX = 100;
const NAME_BYTES_MAX = 255;
/** The key types: a log's signature, a cosignature, and a post-quantum cosignature. */
export const [LOG, COSIGN, POST_QUANTUM] = [1, 4, 6];
const KEY_BYTES: Record<number, number> = { [LOG]: 32, [COSIGN]: 32, [POST_QUANTUM]: 1312 };

/** `label` is the key's name and ID, by which a signature line identifies it. */
export interface VerifierKey {
  name: string;
  label: string;
  type: number;
  key: Uint8Array;
}

export interface SignatureLine {
  name: string;
  label: string;
  signature: Uint8Array;
}

export interface SignedNote {
  text: string;
  lines: SignatureLine[];
}

export interface Checkpoint {
  origin: string;
  size: number;
  root: Uint8Array;
}

function isKeyName(name: string): boolean {
  return /^[^\p{White_Space}\p{Cs}+]+$/u.test(name) && !hasControl(name, "") && utf8(name).length <= NAME_BYTES_MAX;
}

/** Return whether a text has an ASCII control character other than the allowed ones. */
export function hasControl(text: string, allowed: string): boolean {
  return (text.match(/[^ -~\u0080-\uffff]/g) ?? []).some((found) => !allowed.includes(found));
}

export function makeKey(name: string, type: number, key: Uint8Array): VerifierKey {
  const id = sha256(utf8(`${name}\n`), Uint8Array.of(type), key).subarray(0, 4);
  return { name, label: `${name}+${toHex(id)}`, type, key };
}

export function writeKey({ label, type, key }: VerifierKey): string {
  return `${label}+${base64(concat(Uint8Array.of(type), key))}`;
}

/** Parse a verifier key in the canonical form `name+id+base64`. */
export function readKey(text: string): VerifierKey {
  const [name = "", , ...encoded] = text.split("+");
  const blob = fromBase64(encoded.join("+")) ?? new Uint8Array();
  const key = makeKey(name, blob[0] ?? 0, blob.subarray(1));
  if (!isKeyName(name) || KEY_BYTES[key.type] !== key.key.length || writeKey(key) !== text) {
    throw new Refusal("unreadable", "a verifier key is damaged, or of an unknown type");
  }
  return key;
}

/** Split a signed note into its text and signature lines, without verifying them. */
export function readNote(data: Uint8Array): SignedNote {
  const whole = (data.length <= NOTE_BYTES_MAX && fromUtf8(data)) || "";
  const blank = whole.lastIndexOf("\n\n");
  const lines = whole.slice(blank + 2).split("\n");
  if (blank < 0 || lines.pop() !== "" || !lines.length || lines.length > LINES_MAX || hasControl(whole, "\n\x7f")) {
    throw new Refusal("unreadable", "not a signed checkpoint, or a truncated one");
  }
  return { text: whole.slice(0, blank + 1), lines: lines.map(readLine) };
}

function readLine(line: string): SignatureLine {
  const [dash, name = "", encoded = "", ...more] = line.split(" ");
  const blob = fromBase64(encoded);
  if (dash !== "\u2014" || more.length || !isKeyName(name) || blob === null || blob.length <= 4) {
    throw new Refusal("unreadable", "a signature line of the checkpoint is malformed");
  }
  return { name, label: `${name}+${toHex(blob.subarray(0, 4))}`, signature: blob.subarray(4) };
}

/** Parse a checkpoint's text. From 2^53 on, `size` is inexact. */
export function readCheckpoint(text: string): Checkpoint {
  const [, origin = "", size = "", encoded = ""] = /^([^\n]+)\n(0|[1-9][0-9]{0,18})\n([^\n]+)\n$/.exec(text) ?? [];
  const root = fromBase64(encoded);
  const holds = root?.length === HASH_BYTES && utf8(origin).length <= NAME_BYTES_MAX && BigInt(size) < 2n ** 63n;
  if (!holds || (size === "0" && !equal(root, sha256()))) {
    throw new Refusal("unreadable", "the checkpoint's text is not an origin, a size and a root");
  }
  return { origin, size: Number(size), root };
}

/** Return the time that a cosignature states, in seconds since 1970. */
export function timeOf(signature: Uint8Array): bigint {
  return toBigInt(signature.subarray(0, 8));
}

/** Return whether a signature line is valid for the text of a checkpoint (C2SP tlog-cosignature). */
export function verifySignatureLine({ name, type, key }: VerifierKey, text: string, signature: Uint8Array): boolean {
  if (type === LOG) return verifyEd25519(key, utf8(text), signature);
  const [time, raw] = [timeOf(signature), signature.subarray(8)];
  if (time >= 2n ** 63n) return false;
  if (type === COSIGN) return verifyEd25519(key, utf8(`cosignature/v1\ntime ${time}\n${text}`), raw);
  const { origin, root } = readCheckpoint(text);
  const counted = (words: string) => concat(Uint8Array.of(utf8(words).length), utf8(words));
  const subtree = concat(uint64(0), uint64(BigInt(text.split("\n")[1] ?? 0)), root);
  const message = concat(utf8("subtree/v1\n\0"), counted(name), uint64(time), counted(origin), subtree);
  return time > 0n && verifyMlDsa44(key, message, raw);
}
