/** Compute a fingerprint's sign bits (SimHash), bit-identical on every machine (specs/protocol/fingerprint.md, F3). */

import { shake256 } from "@noble/hashes/sha3.js";
import { utf8 } from "../verifier/bytes.ts";
import type { Line } from "./dtypes.ts";
import { viewOf } from "./file-reader.ts";
import type { Signs } from "./types.ts";

export const EPOCH = "public-1";
export const TAKEN = 48;
export const SIDE_MAX = 1 << 19;
/** A local model gets one sign bit per this many numbers in a row, like a sealed fingerprint. */
export const FINEST = 2;
const SIGNS_MAX = 64;
const WHOLE = 1 << 15;
/** Adding and then subtracting this constant rounds to the nearest integer, with ties to even. */
const ROUNDER = 1.5 * 2 ** 52;

const randomCache = new Map<string, Uint8Array>();
const sampleCache = new Map<number, number[]>();

/** Return at least 8 bytes for each of `count` rows or dimensions. */
function pseudorandomBytes(use: "rows" | "directions", count: number): Uint8Array {
  let bytes = randomCache.get(use);
  if (!bytes || bytes.length < 8 * count) {
    const dkLen = 8 * 2 ** Math.ceil(Math.log2(count));
    bytes = shake256(utf8(`glasslog/imprint/v1\0${use}\0${EPOCH}`), { dkLen });
    randomCache.set(use, bytes);
  }
  return bytes;
}

/** Return the sampled rows in order: those whose 8 pseudorandom bytes are the smallest numbers. */
export function sampleRows(length: number): readonly number[] {
  let rows = sampleCache.get(length);
  if (!rows) {
    const bytes = viewOf(pseudorandomBytes("rows", length));
    const numbers = BigUint64Array.from({ length }, (_, row) => bytes.getBigUint64(8 * row));
    const last = numbers.toSorted()[Math.min(length, TAKEN) - 1] ?? 0n;
    rows = [...numbers.keys()].filter((row) => (numbers[row] ?? 0n) <= last);
    sampleCache.set(length, rows);
  }
  return rows;
}

/** Return the number of sign bits for a row of `size` numbers: one per `dimensions` numbers. */
export function countSigns(size: number, dimensions: number): number {
  return Math.min(SIGNS_MAX, Math.floor(size / dimensions));
}

const buckets = new Float64Array(256);

/** Return a line's dot product with each of `count` directions, followed by the sum of its numbers. */
export function project(line: Line, count: number): Float64Array {
  const directions = pseudorandomBytes("directions", line.length);
  const sums = new Float64Array(SIGNS_MAX + 1);
  // A byte has the signs of eight directions. So numbers are first added up by that byte, and the buckets then halved.
  for (let byte = 0; byte < Math.max(1, count / 8); byte++) {
    buckets.fill(0);
    for (let at = 0; at < line.length; at++) {
      const bucket = directions[8 * at + byte] ?? 0;
      buckets[bucket] = (buckets[bucket] ?? 0) + (line[at] ?? 0);
    }
    for (let bit = 7; bit >= 0; bit--) {
      let sum = 0;
      for (let low = 0, high = 1 << bit; low < 1 << bit; low++, high++) {
        const minus = buckets[low] ?? 0;
        const plus = buckets[high] ?? 0;
        sum += plus - minus;
        buckets[low] = plus + minus;
      }
      sums[8 * byte + bit] = sum;
    }
  }
  sums[count] = buckets[0] ?? 0;
  return sums.subarray(0, count + 1);
}

/** Return `count` sign bits per line, after subtracting the line's own mean and the mean of all lines. */
export function readSigns(lines: readonly Line[], count: number): Signs {
  let largest = 0;
  for (const line of lines)
    for (let at = 0; at < line.length; at++) largest = Math.max(largest, Math.abs(line[at] ?? 0));
  const whole = new Float32Array(lines[0]?.length ?? 0).fill(1);
  const ones = Array.from(project(whole, count), BigInt);
  const centred = lines.map((line) => {
    for (let at = 0; at < whole.length; at++)
      whole[at] = ((line[at] ?? 0) / (largest || 1)) * WHOLE + ROUNDER - ROUNDER;
    const found = Array.from(project(whole, count), BigInt);
    return found.map((sum, at) => BigInt(whole.length) * sum - (found[count] ?? 0n) * (ones[at] ?? 0n));
  });
  const bits = new Uint8Array(lines.length * count);
  for (let direction = 0; direction < count; direction++) {
    const column = centred.map((line) => line[direction] ?? 0n);
    const common = column.reduce((sum, value) => sum + value, 0n);
    for (const [line, value] of column.entries())
      bits[line * count + direction] = Number(BigInt(lines.length) * value > common);
  }
  return { lines: lines.length, count, bits };
}
