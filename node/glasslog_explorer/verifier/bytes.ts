/** Byte helpers: hashing, comparison, and canonical hex, base64 and UTF-8. */

import { sha256 as digest } from "@noble/hashes/sha2.js";
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function toHex(bytes: Uint8Array): string {
  return bytesToHex(bytes);
}

/** Decode hexadecimal in either case. Throws on anything else, so validate user input first. */
export function fromHex(text: string): Uint8Array {
  return hexToBytes(text);
}

export function equal(left: Uint8Array, right: Uint8Array): boolean {
  return left.length === right.length && compare(left, right) === 0;
}

/** Compare bytewise, for `sort`. */
export function compare(left: Uint8Array, right: Uint8Array): number {
  const shared = Math.min(left.length, right.length);
  for (let at = 0; at < shared; at++) {
    if (left[at] !== right[at]) return (left[at] ?? 0) - (right[at] ?? 0);
  }
  return left.length - right.length;
}

export function concat(...parts: Uint8Array[]): Uint8Array<ArrayBuffer> {
  return join(parts);
}

/** Like `concat`, for more parts than a call can have arguments. */
export function join(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

export function utf8(text: string): Uint8Array {
  return ENCODER.encode(text);
}

/** Return the text, null if the bytes are not UTF-8. A byte order mark stays. */
export function fromUtf8(bytes: Uint8Array): string | null {
  try {
    return DECODER.decode(bytes);
  } catch {
    return null;
  }
}

export function base64(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) text += String.fromCharCode(byte);
  return btoa(text);
}

/** Decode canonical padded base64 (RFC 4648, section 4); null for anything else. */
export function fromBase64(text: string): Uint8Array | null {
  try {
    const plain = atob(text);
    return btoa(plain) === text ? Uint8Array.from(plain, (letter) => letter.charCodeAt(0)) : null;
  } catch {
    return null;
  }
}

/** Return SHA-256 of the parts, one after another. */
/** Return the state of a hash whose input arrives in parts. */
export function startSha256() {
  return digest.create();
}

export function sha256(...parts: Uint8Array[]): Uint8Array {
  const state = digest.create();
  for (const part of parts) state.update(part);
  return state.digest();
}

export function uint64(value: number | bigint): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigUint64(0, BigInt(value));
  return bytes;
}

/** Decode a big-endian unsigned integer. */
export function toBigInt(bytes: Uint8Array): bigint {
  return bytes.reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
}
