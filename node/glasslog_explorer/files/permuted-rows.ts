/** Search a matrix for a fingerprint's rows when the rows may be permuted (specs/protocol/fingerprint.md, F4). */

import type { Line } from "./dtypes.ts";
import { centre, compareLines, dot, spread } from "./significance.ts";
import { countSigns, FINEST, project } from "./simhash.ts";
import type { Signs } from "./types.ts";

const HALF_MIN = 8;

/** Called with the number of steps taken, each about one addition. */
export type Advance = (steps: number) => void;

/** Return the number of sign bits used to search for a line; 0 if there are too few. */
export function countSearchBits({ count }: Signs): number {
  return count >> 1 < HALF_MIN ? 0 : count >> 1;
}

/** The cost in steps of projecting one line of `size` numbers, and of comparing one line with a fingerprint's. */
export const STEPS = {
  project: (size: number) => 24 * size + 8_000,
  find: (signs: Signs) => signs.lines * countSearchBits(signs),
};

/** Project all lines of a matrix onto the directions, normalise each, and subtract their common mean. */
export class ProjectedMatrix {
  readonly #lines: number;
  readonly #count: number;
  readonly #numbers: Float64Array;
  readonly #advance: Advance;
  readonly #predictions = new Map<number, Float64Array[]>();

  private constructor(lines: number, count: number, advance: Advance) {
    this.#lines = lines;
    this.#count = count;
    this.#numbers = new Float64Array(lines * count);
    this.#advance = advance;
  }

  static of(lines: number, size: number, read: (line: number, into: Line) => void, advance: Advance) {
    const count = countSigns(size, FINEST);
    const projected = new ProjectedMatrix(lines, count, advance);
    const line = new Float32Array(size).fill(1);
    const [ones, mean] = [project(line, count), new Float64Array(count)];
    for (let at = 0; at < lines; at++) {
      read(at, line);
      const found = project(line, count).map((sum, i, all) => sum - ((all[count] ?? 0) / size) * (ones[i] ?? 0));
      const length = Math.hypot(...found.subarray(0, count));
      add(projected.#line(at), found, length ? 1 / length : 0);
      add(mean, projected.#line(at), 1 / lines);
      advance(STEPS.project(size));
    }
    for (let at = 0; at < lines; at++) add(projected.#line(at), mean, -1);
    return projected;
  }

  /** Search for each line by the first half of its sign bits, and score the match by the second half. */
  find(signs: Signs): number {
    const half = countSearchBits(signs);
    if (!half || 2 * half > this.#count) return 0;
    const found = this.#search(signs, half);
    const rest = this.#predict(half).map((predictions, at) =>
      centre(Float64Array.from(found, (line) => (line[half + at] ?? 0) - dot(predictions, line))),
    );
    return compareLines(spread(signs, half, 2 * half), rest);
  }

  #line(at: number): Float64Array {
    return this.#numbers.subarray(at * this.#count, (at + 1) * this.#count);
  }

  /** Return, for each fingerprinted line, the local line whose first half of the projections is most similar. */
  #search(signs: Signs, half: number): Float64Array[] {
    const directions = spread(signs, 0, half);
    const sought = Array.from({ length: signs.lines }, (_, line) => ({
      name: Float64Array.from(directions, (direction) => direction[line] ?? 0),
      best: Number.NEGATIVE_INFINITY,
      at: 0,
    }));
    for (let at = 0; at < this.#lines; at++) {
      const name = this.#line(at).subarray(0, half);
      const length = Math.sqrt(dot(name, name)) || 1;
      for (const target of sought) {
        const fit = dot(target.name, name) / length;
        if (fit <= target.best) continue;
        target.best = fit;
        target.at = at;
      }
      this.#advance(STEPS.find(signs));
    }
    return sought.map(({ at }) => this.#line(at));
  }

  /** Predict each projection of the second half from the first half, by least squares. */
  #predict(half: number): Float64Array[] {
    const known = this.#predictions.get(half);
    if (known) return known;
    const equations = Array.from({ length: half }, () => new Float64Array(2 * half));
    for (let at = 0; at < this.#lines; at++) {
      const line = this.#line(at);
      for (let i = 0; i < half; i++) add(equations[i] ?? line, line, line[i] ?? 0);
    }
    solve(equations);
    const predictions = equations.map((_, at) => Float64Array.from(equations, (equation) => equation[half + at] ?? 0));
    this.#predictions.set(half, predictions);
    return predictions;
  }
}

function add(sum: Float64Array, more: Float64Array, times: number): void {
  for (let at = 0; at < sum.length; at++) sum[at] = (sum[at] ?? 0) + times * (more[at] ?? 0);
}

/** Solve normal equations in place by Gauss-Jordan elimination. A linearly dependent unknown becomes 0. */
function solve(equations: readonly Float64Array[]): void {
  const least = 1e-12 * Math.max(...equations.map((equation, at) => equation[at] ?? 0));
  for (const [at, equation] of equations.entries()) {
    const pivot = equation[at] ?? 0;
    equation.set(equation.map((coefficient) => (pivot > least ? coefficient / pivot : 0)));
    for (const other of equations) if (other !== equation) add(other, equation, -(other[at] ?? 0));
  }
}
