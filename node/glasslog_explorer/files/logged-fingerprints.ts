/** Read weight fingerprints from the log's attestations (specs/protocol/fingerprint.md, F5, F11). */

import { digestOf, readClaim, TENSORS } from "../claims/claim.ts";
import type { MatrixSize, WeightFingerprint } from "../claims/declarations.ts";
import { displayName } from "../claims/formatting.ts";
import { namePin, rootOf } from "../claims/logged-pins.ts";
import type { Entry } from "../verifier/types.ts";
import type { Size } from "./significance.ts";
import { countSigns, EPOCH, SIDE_MAX, TAKEN } from "./simhash.ts";
import type { MatrixSigns, Signs } from "./types.ts";

export const FINGERPRINT = "urn:glasslog:predicate:imprint:v1";
export const PIN = "urn:glasslog:predicate:pin:v1";
const METHOD = "matrices-v1";
const MATRICES_MAX = 24;

export interface LoggedFingerprint {
  index: number;
  author: string;
  name: string;
  /** The trained model's content root, even if the fingerprint is of its initial weights. */
  root: Uint8Array;
  isInitial: boolean;
  matrices: MatrixSigns[];
  /** The sizes of the model's other matrices. */
  leftOut: Size[];
}

/** Return the fingerprint that an entry attests, or null if it has no comparable fingerprint. */
export function readLoggedFingerprint(entry: Entry): LoggedFingerprint | null {
  const claim = readClaim(entry);
  if (claim?.kind !== "imprint:v1") return null;
  const { index, author, subjects, predicate } = claim;
  const subject = subjects.find((subject) => digestOf(subject, TENSORS));
  const root = digestOf(subject, TENSORS);
  return root && readSigns(predicate, { index, author, name: displayName(subject?.name, root), root });
}

/** Return the fingerprint inside a pin, or null if it has no comparable one. Its `author` is the pinner. */
export function readPinnedFingerprint(entry: Entry): LoggedFingerprint | null {
  const pin = readClaim(entry);
  if (pin?.kind !== "pin:v1") return null;
  const [{ index, author }, { fingerprint }, root] = [pin, pin.predicate, rootOf(pin)];
  if (!root || fingerprint?.of !== "trained") return null;
  return readSigns(fingerprint, { index, author, name: displayName(namePin(pin)), root });
}

function readSigns(
  predicate: WeightFingerprint,
  model: Pick<LoggedFingerprint, "index" | "author" | "name" | "root">,
): LoggedFingerprint | null {
  if (predicate.method !== METHOD || predicate.epoch !== EPOCH || !predicate.dimensions) return null;
  const matrices = unpack(predicate.matrices.map(readSize), Number(predicate.dimensions), atob(predicate.signs));
  const leftOut = predicate.leftOut.map(readSize);
  return matrices && { ...model, isInitial: predicate.of === "initial", matrices, leftOut };
}

function readSize({ rows, columns }: MatrixSize): Size {
  return { rows: Number(rows), columns: Number(columns) };
}

/** Unpack the matrices' sign bits, with each side starting on a byte boundary; null if the length is wrong. */
function unpack(sizes: readonly Size[], dimensions: number, bytes: string): MatrixSigns[] | null {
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
    ({ rows, columns }): MatrixSigns => ({ rows, columns, signs: [readSide(rows, columns), readSide(columns, rows)] }),
  );
  return at === bytes.length ? matrices : null;
}
