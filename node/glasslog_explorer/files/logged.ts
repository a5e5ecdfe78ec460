/** The imprints that a log's statements hold (specs/imprints.md, F5, F11). */

import { toHex } from "../verifier/bytes.ts";
import { isFloat, isMap } from "../verifier/cbor.ts";
import type { Entry, Value, ValueMap } from "../verifier/types.ts";
import type { Size } from "./chance.ts";
import { countSigns, EPOCH, SIDE_MAX, TAKEN } from "./signs.ts";
import type { Imprinted, Signs } from "./types.ts";

export const IMPRINT = "urn:glasslog:predicate:imprint:v1";
const METHOD = "matrices-v1";
const CONTENT_ROOT = "glasslogTensorsV1";
const MATRICES_MAX = 24;
const BASE64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;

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
export function readLogged({ index, author, statement }: Entry): Logged | null {
  if (statement?.type !== IMPRINT) return null;
  const { method, epoch, of, signs, matrices, leftOut: rest } = statement.predicate;
  const [dimensions, sizes] = [readCount(statement.predicate, "dimensions"), readSizes(matrices)];
  const leftOut = rest === undefined ? [] : readSizes(rest);
  const subject = statement.subjects.find(({ digest }) => digest[CONTENT_ROOT] instanceof Uint8Array);
  const root = subject?.digest[CONTENT_ROOT];
  if (method !== METHOD || epoch !== EPOCH || (of !== "trained" && of !== "initial")) return null;
  if (!dimensions || !sizes || !leftOut || !(root instanceof Uint8Array)) return null;
  if (typeof signs !== "string" || !BASE64.test(signs) || sizes.length > MATRICES_MAX) return null;
  const unpacked = unpack(sizes, dimensions, atob(signs));
  const name = subject?.name || `${CONTENT_ROOT}:${toHex(root).slice(0, 16)}…`;
  return (
    unpacked && { index, author: author.name, name, root, isInitial: of === "initial", matrices: unpacked, leftOut }
  );
}

function readCount(map: ValueMap, name: string): number | null {
  const value = map[name];
  const isWhole = typeof value === "bigint" || (typeof value === "number" && !isFloat(map, name));
  return isWhole && value >= 0 ? Number(value) : null;
}

function readSizes(listed: Value | undefined): Size[] | null {
  if (!Array.isArray(listed)) return null;
  const sizes = listed.filter(isMap).flatMap((one) => {
    const [rows, columns] = [readCount(one, "rows"), readCount(one, "columns")];
    return rows === null || columns === null ? [] : [{ rows, columns }];
  });
  return sizes.length === listed.length ? sizes : null;
}

/** Return the matrices with their signs, each side's from a byte of its own on; null where these are not as many. */
function unpack(sizes: readonly Size[], dimensions: number, bytes: string): Imprinted[] | null {
  if (!sizes.every(({ rows, columns }) => Math.min(rows, columns) > 0 && Math.max(rows, columns) <= SIDE_MAX))
    return null;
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
