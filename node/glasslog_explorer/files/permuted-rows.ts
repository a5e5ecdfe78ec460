/** Search a matrix for a fingerprint's rows when the rows may be permuted (specs/fingerprint.md, F4). */

import type { Line } from "./dtypes.ts";
import { centre, compareLines, dot, spread } from "./significance.ts";
import { countSigns, FINEST, project } from "./simhash.ts";
import type { Signs } from "./types.ts";

const HALF_MIN = 8;

/** Called with the number of steps taken, each about one addition. It yields to the page now and then. */
export type Pause = (steps: number) => Promise<void> | undefined;

/** Return the number of sign bits used to search for a line; 0 if there are too few. */
export function countSought({ count }: Signs): number {
  return count >> 1 < HALF_MIN ? 0 : count >> 1;
}

/** The cost in steps of projecting one line of `size` numbers, and of comparing one line with a fingerprint's. */
export const STEPS = {
  project: (size: number) => 24 * size + 8_000,
  find: (signs: Signs) => signs.lines * countSought(signs),
};

/** Project all lines of a matrix onto the directions, normalise each, and subtract their common mean. */
export class Projected {
  readonly #lines: number;
  readonly #count: number;
  readonly #numbers: Float64Array;
  readonly #pause: Pause;
  readonly #told = new Map<number, Float64Array[]>();

  private constructor(lines: number, count: number, pause: Pause) {
    this.#lines = lines;
    this.#count = count;
    this.#numbers = new Float64Array(lines * count);
    this.#pause = pause;
  }

  static async of(lines: number, size: number, read: (line: number, into: Line) => void, pause: Pause) {
    const count = countSigns(size, FINEST);
    const made = new Projected(lines, count, pause);
    const line = new Float32Array(size).fill(1);
    const [ones, mean] = [project(line, count), new Float64Array(count)];
    for (let at = 0; at < lines; at++) {
      read(at, line);
      const found = project(line, count).map((sum, i, all) => sum - ((all[count] ?? 0) / size) * (ones[i] ?? 0));
      const length = Math.hypot(...found.subarray(0, count));
      add(made.#line(at), found, length ? 1 / length : 0);
      add(mean, made.#line(at), 1 / lines);
      await pause(STEPS.project(size));
    }
    for (let at = 0; at < lines; at++) add(made.#line(at), mean, -1);
    return made;
  }

  /** Search for each line by the first half of its sign bits, and score the match by the second half. */
  async find(signs: Signs): Promise<number> {
    const half = countSought(signs);
    if (!half || 2 * half > this.#count) return 0;
    const found = await this.#search(signs, half);
    const rest = (await this.#tell(half)).map((told, at) =>
      centre(Float64Array.from(found, (line) => (line[half + at] ?? 0) - dot(told, line))),
    );
    return compareLines(spread(signs, half, 2 * half), rest);
  }

  #line(at: number): Float64Array {
    return this.#numbers.subarray(at * this.#count, (at + 1) * this.#count);
  }

  /** Return, for each line of the signs, the line here whose first half points most nearly the same way. */
  async #search(signs: Signs, half: number): Promise<Float64Array[]> {
    const directions = spread(signs, 0, half);
    const sought = Array.from({ length: signs.lines }, (_, line) => ({
      name: Float64Array.from(directions, (direction) => direction[line] ?? 0),
      best: Number.NEGATIVE_INFINITY,
      at: 0,
    }));
    for (let at = 0; at < this.#lines; at++) {
      const name = this.#line(at).subarray(0, half);
      const length = Math.sqrt(dot(name, name)) || 1;
      for (const one of sought) {
        const fit = dot(one.name, name) / length;
        if (fit <= one.best) continue;
        one.best = fit;
        one.at = at;
      }
      const paused = this.#pause(STEPS.find(signs));
      if (paused) await paused;
    }
    return sought.map(({ at }) => this.#line(at));
  }

  /** Return what the first half tells of each direction of the second, by least squares. */
  async #tell(half: number): Promise<Float64Array[]> {
    const known = this.#told.get(half);
    if (known) return known;
    const equations = Array.from({ length: half }, () => new Float64Array(2 * half));
    for (let at = 0; at < this.#lines; at++) {
      const line = this.#line(at);
      for (let i = 0; i < half; i++) add(equations[i] ?? line, line, line[i] ?? 0);
      if (at % 1_024 === 0) await this.#pause(0);
    }
    solve(equations);
    const told = equations.map((_, at) => Float64Array.from(equations, (equation) => equation[half + at] ?? 0));
    this.#told.set(half, told);
    return told;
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
    equation.set(equation.map((one) => (pivot > least ? one / pivot : 0)));
    for (const other of equations) if (other !== equation) add(other, equation, -(other[at] ?? 0));
  }
}
