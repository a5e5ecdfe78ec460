/** Read a file of any size in chunks, and classify why its tensors cannot be read (specs/protocol/weights.md, K10). */

import { fromUtf8 } from "../verifier/bytes.ts";

export const TENSORS_MAX = 250_000;

/** The reasons why a file is unusable. Each has a sentence `site.file.fault.…`. */
type Fault =
  /** The file is valid, but has only a part of a model's weights, or placeholders. */
  | "partial"
  /** The browser cannot read the file. */
  | "unreadable"
  /** The file is shorter than its header says. */
  | "cut"
  /** The file violates its format. */
  | "damaged"
  /** The file has an unknown version or type, or exceeds a limit. */
  | "beyond";

export class FileError extends Error {
  readonly fault: Fault;

  constructor(fault: Fault) {
    super(fault);
    this.fault = fault;
  }
}

export function requireValid(holds: boolean, fault: Fault = "damaged"): asserts holds {
  if (!holds) throw new FileError(fault);
}

/** Return the result of the work, or the reason why the file is unusable. */
export async function attempt<T>(work: () => Promise<T>): Promise<T | FileError> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof FileError) return error;
    throw error;
  }
}

/** A tensor, stored from byte `begin` to byte `end` of its file. */
export interface TensorLocation {
  name: string;
  dtype: string;
  shape: bigint[];
  begin: number;
  end: number;
}

export function countElements(shape: readonly bigint[]): bigint {
  return shape.reduce((count, side) => count * side, 1n);
}

/** Return the bytes from `begin` to `end`; fewer only if the file is shorter. */
export async function readBytes(file: Blob, begin: number, end: number): Promise<Uint8Array<ArrayBuffer>> {
  const part = file.slice(begin, end);
  const buffer = await part.arrayBuffer().catch(() => null);
  requireValid(buffer?.byteLength === part.size, "unreadable");
  return new Uint8Array(buffer);
}

export const PIECE_BYTES = 4 << 20;

/** Yield a file in chunks of `size` bytes, prefetching the next chunk. */
export async function* readPieces(file: Blob, size: number): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const read = (at: number) => attempt(() => readBytes(file, at, at + size));
  let next = read(0);
  for (let at = size; at < file.size + size; at += size) {
    const piece = await next;
    if (piece instanceof FileError) throw piece;
    if (at < file.size) next = read(at);
    yield piece;
  }
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

export function readText(bytes: Uint8Array): string {
  const text = fromUtf8(bytes);
  requireValid(text !== null);
  return text;
}
