/** Read a file of any size in chunks, and classify why its tensors cannot be read (specs/weights.md, K10). */

import { fromUtf8 } from "../verifier/bytes.ts";

export const TENSORS_MAX = 250_000;

/** Each has a sentence `site.file.fault.…`. */
type Fault =
  /** It is sound, but holds only a part of a model's weights, or placeholders. */
  | "partial"
  /** The browser cannot read it. */
  | "unreadable"
  /** It ends before what its header announces. */
  | "cut"
  /** It breaks a rule of its format. */
  | "damaged"
  /** It is of a version or has a type that is not known here, or is beyond a bound. */
  | "beyond";

export class Unfit extends Error {
  readonly fault: Fault;

  constructor(fault: Fault) {
    super(fault);
    this.fault = fault;
  }
}

export function demand(holds: boolean, fault: Fault = "damaged"): asserts holds {
  if (!holds) throw new Unfit(fault);
}

/** Return the result of the work, or the reason why the file is unusable. */
export async function attempt<T>(work: () => Promise<T>): Promise<T | Unfit> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof Unfit) return error;
    throw error;
  }
}

/** A tensor, whose bytes are those from `begin` to `end` of its file. */
export interface Placed {
  name: string;
  dtype: string;
  shape: bigint[];
  begin: number;
  end: number;
}

export function countElements(shape: readonly bigint[]): bigint {
  return shape.reduce((count, side) => count * side, 1n);
}

/** Return the bytes from `begin` to `end`; fewer only where the file ends before. */
export async function readBytes(file: Blob, begin: number, end: number): Promise<Uint8Array<ArrayBuffer>> {
  const part = file.slice(begin, end);
  const buffer = await part.arrayBuffer().catch(() => null);
  demand(buffer?.byteLength === part.size, "unreadable");
  return new Uint8Array(buffer);
}

/** Yield a file in pieces of `size` bytes. The next one is read while this one is worked on. */
export async function* readPieces(file: Blob, size: number): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const read = (at: number) => attempt(() => readBytes(file, at, at + size));
  let next = read(0);
  for (let at = size; at < file.size + size; at += size) {
    const piece = await next;
    if (piece instanceof Unfit) throw piece;
    if (at < file.size) next = read(at);
    yield piece;
  }
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

export function readText(bytes: Uint8Array): string {
  const text = fromUtf8(bytes);
  demand(text !== null);
  return text;
}
