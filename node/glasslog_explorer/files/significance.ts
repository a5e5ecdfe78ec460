/** Compute the z-score of the similarity between two matrices' sign bits (specs/protocol/fingerprint.md, F4). */

import type { MatrixSigns, Signs } from "./types.ts";

/** Two matrices match if their z-score exceeds this threshold. */
export const MATCH = 6;
/** The number of matches that make a link. A tenth of a fingerprint's 24 matrices is never more. */
export const NEEDED = 3;
const IDLE = 2;
const DIRECTIONS_MIN = 2;

export function dot(left: Float64Array, other: Float64Array): number {
  let sum = 0;
  for (let at = 0; at < left.length; at++) sum += (left[at] ?? 0) * (other[at] ?? 0);
  return sum;
}

/** Subtract the mean from these numbers in place, and return them. */
export function centre(numbers: Float64Array): Float64Array {
  const mean = numbers.reduce((sum, value) => sum + value, 0) / numbers.length;
  for (let at = 0; at < numbers.length; at++) numbers[at] = (numbers[at] ?? 0) - mean;
  return numbers;
}

/** Return, for each direction from `first` to `last`, the lines' signs as +1 and -1, without their mean. */
export function spread({ lines, count, bits }: Signs, first: number, last: number): Float64Array[] {
  const all = new Float64Array((last - first) * lines);
  return Array.from({ length: last - first }, (_, at) => {
    const direction = all.subarray(at * lines, (at + 1) * lines);
    for (let line = 0; line < lines; line++) direction[line] = bits[line * count + first + at] ? 1 : -1;
    return centre(direction);
  });
}

/** Return the correlation of corresponding lines. Both inputs are indexed by direction and centred. */
export function compareLines(first: readonly Float64Array[], second: readonly Float64Array[]): number {
  let [own, byLines, byDirections] = [0, 0, 0];
  for (const [sum, left] of first.entries()) {
    const right = second[sum] ?? left;
    own += dot(left, right);
    byLines += dot(left, left) * dot(right, right);
    for (let other = 0; other < sum; other++) {
      const leftNorm = first[other] ?? left;
      const rightNorm = second[other] ?? left;
      byLines += 2 * dot(left, leftNorm) * dot(right, rightNorm);
      byDirections += dot(left, rightNorm) ** 2 + dot(leftNorm, right) ** 2;
    }
  }
  const lines = first[0]?.length ?? 0;
  const variance = Math.max(byLines / Math.max(lines - 1, 1), byDirections / Math.max(first.length - 1, 1));
  return variance > 1e-12 ? own / Math.sqrt(variance) : 0;
}

export interface SignCounts {
  equal: number;
  bits: number;
}

/** Count the equal sign bits of the same lines of two matrices; where one has more directions, the first ones count. */
export function countEqual(first: Signs, second: Signs): SignCounts {
  const count = Math.min(first.count, second.count);
  let unequal = 0;
  for (let line = 0; line < first.lines; line++) {
    for (let at = 0; at < count; at++) {
      unequal += (first.bits[line * first.count + at] ?? 0) ^ (second.bits[line * second.count + at] ?? 0);
    }
  }
  return { equal: first.lines * count - unequal, bits: first.lines * count };
}

/** Return the z-score of the signs of the same lines of two matrices. */
export function compareSigns(first: Signs, second: Signs): number {
  const count = Math.min(first.count, second.count);
  if (first.lines !== second.lines || count < DIRECTIONS_MIN) return 0;
  const { equal, bits } = countEqual(first, second);
  if (Math.abs(2 * equal - bits) < IDLE * Math.sqrt(bits)) return 0;
  return compareLines(spread(first, 0, count), spread(second, 0, count));
}

/** Return the pairings of two matrices' sides, as is and transposed: 0 is rows, 1 is columns. */
function pairSides(size: Size, other: Size): (readonly [0 | 1, 0 | 1])[] {
  const pairs: (readonly [0 | 1, 0 | 1])[] = [];
  if (size.rows === other.rows && size.columns === other.columns) pairs.push([0, 0], [1, 1]);
  if (size.rows === other.columns && size.columns === other.rows) pairs.push([0, 1], [1, 0]);
  return pairs;
}

export type Size = Pick<MatrixSigns, "rows" | "columns">;

/** Return whether two fingerprinted matrices match. */
export function areAlike(matrix: MatrixSigns, other: MatrixSigns): boolean {
  return pairSides(matrix, other).some(
    ([side, otherSide]) => compareSigns(matrix.signs[side], other.signs[otherSide]) > MATCH,
  );
}

/** Return whether the best of several comparisons is a match, after the Sidak correction. */
export function isMatch(best: number, tries: number): boolean {
  return best > MATCH && logTail(best) + Math.log(tries) < logTail(MATCH);
}

/** Return the log of the normal tail probability above a large `z`, up to a constant. */
function logTail(z: number): number {
  let fraction = z; // Laplace's continued fraction
  for (let step = 40; step > 0; step--) fraction = z + step / fraction;
  return (-z * z) / 2 - Math.log(fraction);
}
