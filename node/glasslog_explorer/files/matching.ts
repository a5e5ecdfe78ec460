/** Each matrix of some imprints against every matrix of its size in a model at hand (specs/imprints.md, F4, F12). */

import { compareSigns, isMatch, pairSides, type Size } from "./chance.ts";
import { countSought, type Pause, Projected, STEPS } from "./moved.ts";
import { PACKINGS, Rows } from "./numbers.ts";
import { attempt, readBytes, Unfit } from "./reading.ts";
import type { Imprinted, Matrix, Signs } from "./types.ts";

/** To look for moved rows, a matrix is held whole, and so are 512 bytes for each of its lines. */
const HELD_BYTES_MAX = 256 << 20;
const STEPS_IN_PLACE = 20_000;

/** The best of all comparisons of one matrix of an imprint. No tries: the model has no matrix of its size. */
export class Match {
  best = 0;
  tries = 0;
  /** The matrix at hand that gave `best`. */
  by: Matrix | null = null;

  get holds(): boolean {
    return isMatch(this.best, this.tries);
  }

  offer(z: number, by: Matrix): void {
    if (z <= this.best) return;
    this.best = z;
    this.by = by;
  }
}

/** The signs of one side of an imprint's matrix, which go with `side` of a matrix at hand. */
interface Sought {
  signs: Signs;
  side: 0 | 1;
  match: Match;
}

export class Matching {
  readonly #matrices: readonly Matrix[];
  readonly #matches = new Map<Imprinted, Match>();
  readonly #sought = new Map<string, Sought[]>();

  constructor(matrices: readonly Matrix[], logged: readonly Imprinted[]) {
    this.#matrices = matrices;
    for (const [key, size] of new Map(matrices.map((one) => [nameSize(one), one]))) {
      const list = (one: Imprinted) =>
        pairSides(one, size).map(([its, side]) => ({ signs: one.signs[its], side, match: this.of(one) }));
      this.#sought.set(key, logged.flatMap(list));
    }
  }

  of(logged: Imprinted): Match {
    const match = this.#matches.get(logged) ?? new Match();
    this.#matches.set(logged, match);
    return match;
  }

  /** How long each of the two comparisons takes; `moved` for ever where a matrix is too large to hold. */
  countSteps(): { inPlace: number; moved: number } {
    const steps = { inPlace: 0, moved: 0 };
    for (const matrix of this.#matrices) {
      steps.inPlace += STEPS_IN_PLACE * this.#list(matrix).length;
      for (const { lines, size, sought } of this.#listMoved(matrix)) {
        const each = sought.reduce((sum, { signs }) => sum + STEPS.find(signs), STEPS.project(size));
        steps.moved += matrix.data.size + 512 * lines > HELD_BYTES_MAX ? Number.POSITIVE_INFINITY : lines * each;
      }
    }
    return steps;
  }

  /** Counts the tries of both comparisons, so that a match is never worth more for the other being left out. */
  async compareInPlace(pause: Pause): Promise<void> {
    for (const matrix of this.#matrices) {
      for (const { signs, side, match } of this.#list(matrix)) {
        match.tries += 2;
        match.offer(compareSigns(signs, matrix.signs[side]), matrix);
        await pause(STEPS_IN_PLACE);
      }
    }
  }

  /** Reads the matrices again. Return the name of a file that can no longer be read, else null. */
  async compareMoved(pause: Pause): Promise<string | null> {
    for (const matrix of this.#matrices) {
      const [sides, packing] = [this.#listMoved(matrix), PACKINGS.get(matrix.dtype)];
      if (!sides.length || !packing) continue;
      const bytes = await attempt(() => readBytes(matrix.data, 0, matrix.data.size));
      if (bytes instanceof Unfit) return matrix.name;
      const rows = new Rows(bytes, packing, matrix.columns);
      for (const { side, lines, size, sought } of sides) {
        const read = side ? rows.readColumn.bind(rows) : rows.readRow.bind(rows);
        const projected = await Projected.of(lines, size, read, pause);
        for (const { signs, match } of sought) match.offer(await projected.find(signs), matrix);
      }
    }
    return null;
  }

  #list(matrix: Matrix): Sought[] {
    return this.#sought.get(nameSize(matrix)) ?? [];
  }

  #listMoved(matrix: Matrix): { side: number; lines: number; size: number; sought: Sought[] }[] {
    return [0, 1].flatMap((side) => {
      const sought = this.#list(matrix).filter((one) => one.side === side && countSought(one.signs));
      const [lines, size] = side ? [matrix.columns, matrix.rows] : [matrix.rows, matrix.columns];
      return sought.length ? [{ side, lines, size, sought }] : [];
    });
  }
}

function nameSize({ rows, columns }: Size): string {
  return `${rows} ${columns}`;
}
