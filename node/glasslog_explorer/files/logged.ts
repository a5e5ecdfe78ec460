/** The imprints that a log's statements hold (specs/imprints.md, F5, F11). */

import { digestOf, readClaim, TENSORS } from "../claims/claim.ts";
import type { MatrixSize } from "../claims/declarations.ts";
import { call } from "../claims/words.ts";
import type { Entry } from "../verifier/types.ts";
import type { Size } from "./chance.ts";
import { countSigns, EPOCH, SIDE_MAX, TAKEN } from "./signs.ts";
import type { Imprinted, Signs } from "./types.ts";

export const IMPRINT = "urn:glasslog:predicate:imprint:v1";
const METHOD = "matrices-v1";
const MATRICES_MAX = 24;

export interface Logged {
  index: number;
  author: string;
  name: string;
  /** Of the trained model, also where the imprint is of its first weights. */
  root: Uint8Array;
  isInitial: boolean;
  matrices: Imprinted[];
  /** The sizes of the model's other matrices. */
  leftOut: Size[];
}

/** Return the imprint that an entry states; null where it is none that can be compared. */
export function readLogged(entry: Entry): Logged | null {
  const claim = readClaim(entry);
  if (claim?.kind !== "imprint:v1") return null;
  const { index, author, subjects, said } = claim;
  const subject = subjects.find((one) => digestOf(one, TENSORS));
  const root = digestOf(subject, TENSORS);
  if (!root || said.method !== METHOD || said.epoch !== EPOCH || !said.dimensions) return null;
  const matrices = unpack(said.matrices.map(readSize), Number(said.dimensions), atob(said.signs));
  const [name, leftOut] = [call(subject?.name, root), said.leftOut.map(readSize)];
  return matrices && { index, author, name, root, isInitial: said.of === "initial", matrices, leftOut };
}

function readSize({ rows, columns }: MatrixSize): Size {
  return { rows: Number(rows), columns: Number(columns) };
}

/** Return the matrices with their signs, each side's from a byte of its own on; null where these are not as many. */
function unpack(sizes: readonly Size[], dimensions: number, bytes: string): Imprinted[] | null {
  const sides = sizes.flatMap(({ rows, columns }) => [rows, columns]);
  if (sizes.length > MATRICES_MAX || sides.some((side) => !side || side > SIDE_MAX)) return null;
  let at = 0;
  const readSide = (length: number, size: number): Signs => {
    const [lines, count] = [Math.min(length, TAKEN), countSigns(size, dimensions)];
    const bits = new Uint8Array(lines * count).map((_, bit) => (bytes.charCodeAt(at + (bit >> 3)) >> (bit & 7)) & 1);
    at += Math.ceil(bits.length / 8);
    return { lines, count, bits };
  };
  const matrices = sizes.map(
    ({ rows, columns }): Imprinted => ({ rows, columns, signs: [readSide(rows, columns), readSide(columns, rows)] }),
  );
  return at === bytes.length ? matrices : null;
}
