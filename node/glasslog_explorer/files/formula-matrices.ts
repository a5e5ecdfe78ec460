/** Recognise matrices computed from a formula, which unrelated models also share (F6). */

import { compareSigns, MATCH } from "./significance.ts";
import { readSigns, sampleRows } from "./simhash.ts";
import type { MatrixSigns, Signs } from "./types.ts";

/** A matrix element as a function of its row, its column and the matrix's dimensions. */
type Formula = (row: number, column: number, rows: number, columns: number) => number;

const { cos, floor, max, PI, sin } = Math;
const LONG = 256;

/** Return a sinusoidal position encoding: sines and cosines interleaved, in halves, or only one of the two. */
function sinusoid(layout: "turn" | "halves" | "sine" | "cosine", shift: number, less: number, longest = 1e4): Formula {
  return (row, column, _, columns) => {
    const half = max(columns >> 1, 2);
    const angle = (row + shift) * longest ** (-(layout === "turn" ? column >> 1 : column % half) / (half - less));
    const isSine = layout === "turn" ? column % 2 === 0 : layout === "halves" ? column < half : layout === "sine";
    return isSine ? sin(angle) : cos(angle);
  };
}

function fourier(isWindowed: boolean): Formula {
  return (row, column, rows, columns) => {
    const half = (rows + 1) >> 1;
    const angle = (2 * PI * (row % half) * column) / columns;
    return (row < half ? cos(angle) : -sin(angle)) * (isWindowed ? 0.5 - 0.5 * cos((2 * PI * column) / columns) : 1);
  };
}

/** The identity, the convolution identity, a triangle and a Hadamard matrix. Their transposes are not tried. */
const MIRRORED: Formula[] = [
  (row, column) => Number(row === column),
  (row, column, rows, columns) => {
    const window = max(1, floor(columns / rows));
    return Number(row * window + (window >> 1) === column);
  },
  (row, column) => Number(row >= column),
  (row, column) => 1 - 2 * ([16, 8, 4, 2, 1].reduce((bits, shift) => bits ^ (bits >> shift), row & column) & 1),
];
const WAVES: Formula[] = [
  ...[0, 1, 2].flatMap((shift) =>
    [0, 1].flatMap((less) => [sinusoid("turn", shift, less), sinusoid("halves", shift, less)]),
  ),
  ...[1e4, 5e5, 1e6].flatMap((longest) => [sinusoid("sine", 0, 0, longest), sinusoid("cosine", 0, 0, longest)]),
  fourier(true),
  fourier(false),
  (row, column, _, columns) => sin((2 * PI * row * column) / columns),
  (row, column, _, columns) => cos((PI * (column + 0.5) * row) / columns),
];

function turn(formula: Formula): Formula {
  return (row, column, rows, columns) => formula(column, row, columns, rows);
}

/** Recognises formula matrices by their sign bits, which it computes once per size. */
export class FormulaDetector {
  readonly #cache = new Map<string, Signs[]>();

  give({ rows, columns, signs }: MatrixSigns): boolean {
    if (signs.every(({ bits, count }) => bits.every((bit, at) => bit === bits[at % count]))) return true; // a constant
    const isByColumns = rows >= LONG && (rows < columns || columns < LONG);
    const side = signs[isByColumns ? 1 : 0];
    const key = [rows, columns, side.count].join();
    const computed = this.#cache.get(key) ?? this.#make(rows, columns, isByColumns, side.count);
    this.#cache.set(key, computed);
    return computed.some((signs) => Math.abs(compareSigns(side, signs)) > MATCH);
  }

  #make(rows: number, columns: number, isByColumns: boolean, count: number): Signs[] {
    const [length, size] = isByColumns ? [columns, rows] : [rows, columns];
    const lines = new Map(sampleRows(length).map((at) => [at, new Float64Array(size)]));
    const computed: Signs[] = [];
    for (const formula of [...MIRRORED, ...WAVES, ...WAVES.map(turn)]) {
      const give = isByColumns ? turn(formula) : formula;
      for (const [at, line] of lines) {
        for (let other = 0; other < size; other++) line[other] = give(at, other, length, size);
      }
      computed.push(readSigns([...lines.values()], count));
    }
    return computed;
  }
}
