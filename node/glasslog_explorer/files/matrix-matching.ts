/** Compare each fingerprinted matrix with every local matrix of the same size (F4, F12). */

import { PACKINGS, Rows } from "./dtypes.ts";
import { attempt, FileError, readBytes } from "./file-reader.ts";
import { countSearchBits, type Pause, ProjectedMatrix, STEPS } from "./permuted-rows.ts";
import { compareSigns, isMatch, pairSides, type Size } from "./significance.ts";
import type { Matrix, MatrixSigns, Signs } from "./types.ts";

/** Searching for permuted rows keeps a whole matrix in memory, plus 512 bytes per line. */
const HELD_BYTES_MAX = 256 << 20;
const STEPS_IN_PLACE = 20_000;

/** The best comparison for one fingerprinted matrix. No tries means that the model has no matrix of its size. */
export class Match {
  best = 0;
  tries = 0;
  /** The local matrix that gave `best`. */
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

/** The signs of one side of a fingerprint's matrix, which go with `side` of a local matrix. */
interface SearchTarget {
  signs: Signs;
  side: 0 | 1;
  match: Match;
}

export class MatrixMatcher {
  readonly #matrices: readonly Matrix[];
  readonly #matches = new Map<MatrixSigns, Match>();
  readonly #sought = new Map<string, SearchTarget[]>();

  constructor(matrices: readonly Matrix[], logged: readonly MatrixSigns[]) {
    this.#matrices = matrices;
    for (const [key, size] of new Map(matrices.map((matrix) => [sizeKey(matrix), matrix]))) {
      const list = (matrix: MatrixSigns) =>
        pairSides(matrix, size).map(([otherSide, side]) => ({
          signs: matrix.signs[otherSide],
          side,
          match: this.of(matrix),
        }));
      this.#sought.set(key, logged.flatMap(list));
    }
  }

  of(logged: MatrixSigns): Match {
    const match = this.#matches.get(logged) ?? new Match();
    this.#matches.set(logged, match);
    return match;
  }

  /** The cost of each of the two comparisons; `moved` is infinite if a matrix is too large for memory. */
  countSteps(): { inPlace: number; moved: number } {
    const steps = { inPlace: 0, moved: 0 };
    for (const matrix of this.#matrices) {
      steps.inPlace += STEPS_IN_PLACE * this.#list(matrix).length;
      for (const { lines, size, sought } of this.#listMoved(matrix)) {
        const targetCost = sought.reduce((sum, { signs }) => sum + STEPS.find(signs), STEPS.project(size));
        steps.moved += matrix.data.size + 512 * lines > HELD_BYTES_MAX ? Number.POSITIVE_INFINITY : lines * targetCost;
      }
    }
    return steps;
  }

  /** Count the attempts of both comparisons, so that skipping one never makes a match more significant. */
  async compareInPlace(pause: Pause): Promise<void> {
    for (const matrix of this.#matrices) {
      for (const { signs, side, match } of this.#list(matrix)) {
        match.tries += 2;
        match.offer(compareSigns(signs, matrix.signs[side]), matrix);
        await pause(STEPS_IN_PLACE);
      }
    }
  }

  /** Read the matrices again. Return the name of a file that can no longer be read, else null. */
  async compareMoved(pause: Pause): Promise<string | null> {
    for (const matrix of this.#matrices) {
      const [sides, packing] = [this.#listMoved(matrix), PACKINGS.get(matrix.dtype)];
      if (!sides.length || !packing) continue;
      const bytes = await attempt(() => readBytes(matrix.data, 0, matrix.data.size));
      if (bytes instanceof FileError) return matrix.name;
      const rows = new Rows(bytes, packing, matrix.columns);
      for (const { side, lines, size, sought } of sides) {
        const read = side ? rows.readColumn.bind(rows) : rows.readRow.bind(rows);
        const projected = await ProjectedMatrix.of(lines, size, read, pause);
        for (const { signs, match } of sought) match.offer(await projected.find(signs), matrix);
      }
    }
    return null;
  }

  #list(matrix: Matrix): SearchTarget[] {
    return this.#sought.get(sizeKey(matrix)) ?? [];
  }

  #listMoved(matrix: Matrix): { side: number; lines: number; size: number; sought: SearchTarget[] }[] {
    return [0, 1].flatMap((side) => {
      const sought = this.#list(matrix).filter((target) => target.side === side && countSearchBits(target.signs));
      const [lines, size] = side ? [matrix.columns, matrix.rows] : [matrix.rows, matrix.columns];
      return sought.length ? [{ side, lines, size, sought }] : [];
    });
  }
}

function sizeKey({ rows, columns }: Size): string {
  return `${rows} ${columns}`;
}
