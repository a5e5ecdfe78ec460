/** Compare each fingerprinted side with every side of a local matrix whose vectors have its length (F4, F12). */

import { PACKINGS, Rows } from "./dtypes.ts";
import { attempt, FileError, readBytes } from "./file-reader.ts";
import { type Advance, countSearchBits, ProjectedMatrix, STEPS } from "./permuted-rows.ts";
import { compareSigns, countEqual, isMatch, MATCH, type SignCounts, type Size } from "./significance.ts";
import { countSigns, FINEST, TAKEN } from "./simhash.ts";
import type { Matrix, MatrixSigns } from "./types.ts";

/** Searching for permuted rows keeps a whole matrix in memory, plus 512 bytes per line. */
const HELD_BYTES_MAX = 256 << 20;
const STEPS_IN_PLACE = 20_000;

/** The best comparison for one fingerprinted matrix. No tries means that the model has no comparable side. */
export class Match {
  best = 0;
  /** This includes skipped comparisons, so that skipping one never makes a match more significant. */
  tries = 0;
  /** Some comparison was not skipped. */
  isCompared = false;
  /** The local matrix that gave `best`. */
  by: Matrix | null = null;
  /** The comparisons that exceed the threshold before the correction. `counts` are given for those in place. */
  readonly #high: { z: number; by: Matrix; isResized: boolean; counts?: SignCounts }[] = [];

  get holds(): boolean {
    return isMatch(this.best, this.tries);
  }

  /** Every local matrix that matches. */
  get tensors(): Matrix[] {
    return this.#listMatches().map(({ by }) => by);
  }

  /** It matches, but no local matrix of its own shape. */
  get isResized(): boolean {
    return this.holds && this.#listMatches().every(({ isResized }) => isResized);
  }

  /** The best match in place, with the sign bits of its rows and columns counted (F13). */
  get placed(): [Matrix, SignCounts] | null {
    const inPlace = this.#listMatches().filter(({ counts }) => counts);
    const [best] = inPlace.sort((one, other) => other.z - one.z);
    return best?.counts ? [best.by, best.counts] : null;
  }

  offer(z: number, by: Matrix, isResized: boolean, counts?: SignCounts): void {
    this.isCompared = true;
    if (z > MATCH) this.#high.push({ z, by, isResized, counts });
    if (z <= this.best) return;
    this.best = z;
    this.by = by;
  }

  #listMatches() {
    return this.#high.filter(({ z }) => isMatch(z, this.tries));
  }
}

/** The rows (0) or the columns (1) of a matrix: `lines` vectors of `size` numbers. */
interface Side<Of> {
  matrix: Of;
  side: 0 | 1;
  lines: number;
  size: number;
}

function listSides<Of extends Size>(matrix: Of): Side<Of>[] {
  return [
    { matrix, side: 0, lines: matrix.rows, size: matrix.columns },
    { matrix, side: 1, lines: matrix.columns, size: matrix.rows },
  ];
}

export class MatrixMatcher {
  readonly #matrices: readonly Matrix[];
  readonly #matches = new Map<MatrixSigns, Match>();
  readonly #logged: readonly Side<MatrixSigns>[];
  readonly #comparable = new Map<string, Side<MatrixSigns>[]>();

  constructor(matrices: readonly Matrix[], logged: readonly MatrixSigns[]) {
    this.#matrices = matrices;
    this.#logged = logged.flatMap(listSides);
  }

  of(logged: MatrixSigns): Match {
    const match = this.#matches.get(logged) ?? new Match();
    this.#matches.set(logged, match);
    return match;
  }

  /** Count the local matrices: all, those that match a fingerprint, and those with no comparable side. */
  summarise(): { matrices: number; matched: number; incomparable: number } {
    const matched = new Set([...this.#matches.values()].flatMap(({ tensors }) => tensors));
    const incomparable = this.#matrices.filter((matrix) => listSides(matrix).every((own) => !this.#list(own).length));
    return { matrices: this.#matrices.length, matched: matched.size, incomparable: incomparable.length };
  }

  /** The cost of each of the two comparisons; `moved` is infinite if a matrix is too large for memory. */
  countSteps(): { inPlace: number; moved: number } {
    const steps = { inPlace: 0, moved: 0 };
    for (const own of this.#matrices.flatMap(listSides)) {
      steps.inPlace += STEPS_IN_PLACE * this.#list(own).filter(({ lines }) => lines === own.lines).length;
      const costs = this.#listMoved(own).map(({ matrix, side }) => STEPS.find(matrix.signs[side]));
      if (!costs.length) continue;
      const lineCost = costs.reduce((sum, cost) => sum + cost, STEPS.project(own.size));
      const isHeld = own.matrix.data.size + 512 * own.lines <= HELD_BYTES_MAX;
      steps.moved += isHeld ? own.lines * lineCost : Number.POSITIVE_INFINITY;
    }
    return steps;
  }

  /** Compare the sides of equal shapes in place, and count the attempts of both comparisons. */
  compareInPlace(advance: Advance): void {
    for (const own of this.#matrices.flatMap(listSides)) {
      for (const { matrix, side, lines } of this.#list(own)) {
        this.of(matrix).tries += lines === own.lines ? 2 : 1;
        if (lines !== own.lines) continue;
        const z = compareSigns(matrix.signs[side], own.matrix.signs[own.side]);
        const counts = z > MATCH ? countBothSides(matrix, own.matrix, side !== own.side) : undefined;
        this.of(matrix).offer(z, own.matrix, false, counts);
        advance(STEPS_IN_PLACE);
      }
    }
  }

  /** Read the matrices again. Return the name of a file that can no longer be read, else null. */
  async compareMoved(advance: Advance): Promise<string | null> {
    for (const local of this.#matrices) {
      const [sides, packing] = [
        listSides(local).filter((own) => this.#listMoved(own).length),
        PACKINGS.get(local.dtype),
      ];
      if (!sides.length || !packing) continue;
      const bytes = await attempt(() => readBytes(local.data, 0, local.data.size));
      if (bytes instanceof FileError) return local.name;
      const rows = new Rows(bytes, packing, local.columns);
      for (const own of sides) {
        const read = own.side ? rows.readColumn.bind(rows) : rows.readRow.bind(rows);
        const projected = ProjectedMatrix.of(own.lines, own.size, read, advance);
        for (const { matrix, side, lines } of this.#listMoved(own))
          this.of(matrix).offer(projected.find(matrix.signs[side]), local, lines !== own.lines);
      }
    }
    return null;
  }

  /** Return the fingerprinted sides with this side's shape, and those of its length that can be searched for in it. */
  #list(own: Side<Matrix>): Side<MatrixSigns>[] {
    const key = `${own.lines} ${own.size}`;
    const isComparable = (logged: Side<MatrixSigns>) =>
      logged.size === own.size && (logged.lines === own.lines || (own.lines >= TAKEN && isSearchable(logged)));
    const found = this.#comparable.get(key) ?? this.#logged.filter(isComparable);
    this.#comparable.set(key, found);
    return found;
  }

  #listMoved(own: Side<Matrix>): Side<MatrixSigns>[] {
    return this.#list(own).filter(isSearchable);
  }
}

function isSearchable({ matrix, side, size }: Side<MatrixSigns>): boolean {
  const half = countSearchBits(matrix.signs[side]);
  return half > 0 && 2 * half <= countSigns(size, FINEST);
}

function countBothSides({ signs }: MatrixSigns, local: Matrix, isTransposed: boolean): SignCounts {
  const rows = countEqual(signs[0], local.signs[isTransposed ? 1 : 0]);
  const columns = countEqual(signs[1], local.signs[isTransposed ? 0 : 1]);
  return { equal: rows.equal + columns.equal, bits: rows.bits + columns.bits };
}
