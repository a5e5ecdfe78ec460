/**
 * BLAKE3 in segments, which are subtrees of its hash tree and so can be hashed in any order, by several workers.
 *
 * The libraries for browsers hash only a sequential stream, and use no SIMD.
 */

import {
  BLOCK,
  CHUNK,
  CHUNK_END,
  CHUNK_START,
  compileSimd,
  DIGEST,
  IV,
  PARENT,
  ROOT,
  type Simd,
  STEPS,
} from "./blake3-simd.ts";
import { viewOf } from "./file-reader.ts";

/** A power of two times the chunk size, so that each segment is a subtree. */
export const SEGMENT_BYTES = 1 << 20;
const LANES = 4;

let compiled: Simd | null | undefined;

/** Return the chaining value of an input's segment number `place`, or the digest if it is the only segment. */
export function hashSegment(bytes: Uint8Array, place: number, isOnly: boolean): Uint8Array {
  const [first, chunks] = [(place * SEGMENT_BYTES) / CHUNK, Math.ceil(bytes.length / CHUNK)];
  if (chunks <= 1) return hashInput(bytes, first, isOnly ? ROOT : 0);
  if (compiled === undefined) compiled = compileSimd(SEGMENT_BYTES + (SEGMENT_BYTES / CHUNK) * DIGEST);
  const simd = first < 2 ** 32 ? compiled : null; // its chunk counter has 32 bits
  const values = simd?.memory.subarray(SEGMENT_BYTES).subarray(0, chunks * DIGEST) ?? new Uint8Array(chunks * DIGEST);
  let at = 0;
  simd?.memory.set(bytes);
  for (; simd && (at + LANES) * CHUNK <= bytes.length; at += LANES) {
    simd.chunks(at * CHUNK, SEGMENT_BYTES + at * DIGEST, first + at);
  }
  for (; at < chunks; at++)
    values.set(hashInput(bytes.subarray(at * CHUNK, (at + 1) * CHUNK), first + at, 0), at * DIGEST);
  return reduce(values, isOnly, simd);
}

/** Return an input's digest from the concatenated results of `hashSegment`, which are overwritten. */
export function joinSegments(values: Uint8Array): Uint8Array {
  return reduce(values, true, null);
}

/** Hash adjacent chaining values in pairs until one is left. With `simd`, they must be in its memory. */
function reduce(values: Uint8Array, isRoot: boolean, simd: Simd | null): Uint8Array {
  for (let count = values.length / DIGEST; count > 1; count = Math.ceil(count / 2)) {
    const [pairs, flags] = [Math.floor(count / 2), PARENT | (isRoot && count === 2 ? ROOT : 0)];
    let at = 0;
    for (; simd && at + LANES <= pairs; at += LANES) {
      simd.parents(values.byteOffset + at * BLOCK, values.byteOffset + at * DIGEST);
    }
    for (; at < pairs; at++)
      values.set(hashInput(values.subarray(at * BLOCK, (at + 1) * BLOCK), 0, flags), at * DIGEST);
    if (count % 2) values.copyWithin(pairs * DIGEST, pairs * BLOCK, count * DIGEST);
  }
  return values.slice(0, DIGEST);
}

const [state, block] = [new Int32Array(16), new Uint8Array(BLOCK)];
const [message, ORDER] = [viewOf(block), Uint8Array.from(STEPS.flat())];

/** Hash one chunk or one parent node without SIMD. `flags` apply to its last block. */
function hashInput(bytes: Uint8Array, counter: number, flags: number): Uint8Array {
  const [start, end] = flags & PARENT ? [0, 0] : [CHUNK_START, CHUNK_END];
  state.set(IV);
  for (let at = 0; at < bytes.length || !at; at += BLOCK) {
    const length = Math.min(BLOCK, bytes.length - at);
    if (length < BLOCK) block.fill(0);
    block.set(bytes.subarray(at, at + BLOCK));
    for (let word = 0; word < 4; word++) state[8 + word] = IV[word] ?? 0;
    state[12] = counter;
    state[13] = counter / 2 ** 32;
    state[14] = length;
    state[15] = (at ? 0 : start) | (at + BLOCK < bytes.length ? 0 : end | flags);
    compress();
  }
  const value = new Uint8Array(DIGEST);
  for (let at = 0; at < DIGEST; at++) value[at] = (state[at >> 2] ?? 0) >> (8 * (at % 4));
  return value;
}

const rotate = (word: number, bits: number) => (word >>> bits) | (word << (32 - bits));

function compress(): void {
  for (let at = 0; at < ORDER.length; at += 6) {
    const [i, j, k, l] = [ORDER[at] ?? 0, ORDER[at + 1] ?? 0, ORDER[at + 2] ?? 0, ORDER[at + 3] ?? 0];
    let a = ((state[i] ?? 0) + (state[j] ?? 0) + message.getInt32(4 * (ORDER[at + 4] ?? 0), true)) | 0;
    let d = rotate((state[l] ?? 0) ^ a, 16);
    let c = ((state[k] ?? 0) + d) | 0;
    let b = rotate((state[j] ?? 0) ^ c, 12);
    a = (a + b + message.getInt32(4 * (ORDER[at + 5] ?? 0), true)) | 0;
    d = rotate(d ^ a, 8);
    c = (c + d) | 0;
    b = rotate(b ^ c, 7);
    state[i] = a;
    state[j] = b;
    state[k] = c;
    state[l] = d;
  }
  for (let word = 0; word < 8; word++) state[word] = (state[word] ?? 0) ^ (state[8 + word] ?? 0);
}
