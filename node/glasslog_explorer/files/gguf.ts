/** Parse the header of a little-endian GGUF file of version 2 or 3 (specs/protocol/weights.md, K2, K10, K17). */

import {
  countElements,
  readBytes,
  readText,
  requireValid,
  TENSORS_MAX,
  type TensorLocation,
  viewOf,
} from "./file-reader.ts";

const PAIRS_MAX = 65_536;
const KEY_BYTES_MAX = 65_535;
const NAME_BYTES_MAX = 4_096;
const ALIGNMENT_MAX = 1n << 20n;
const DIMENSIONS_MAX = 8;
const ELEMENTS_MAX = (1n << 63n) - 1n;
const ITEMS_MAX = 20_000_000;
const READ_AHEAD = 1 << 18;
const [STRING, ARRAY] = [8, 9];
/** The size in bytes of each metadata value type. */
const WIDTHS = [1, 1, 2, 2, 4, 4, 4, 1, undefined, undefined, 8, 8, 8];
const [SIGNED, UNSIGNED] = [
  [1, 3, 5, 11],
  [0, 2, 4, 10],
];

/** ggml's types by their numbers: name, elements of a block, bytes of a block. */
// biome-ignore format: a table
export const GGML_TYPES: Readonly<Record<number, readonly [string, number, number]>> = {
  0: ["F32", 1, 4], 1: ["F16", 1, 2], 2: ["GGML_Q4_0", 32, 18], 3: ["GGML_Q4_1", 32, 20], 6: ["GGML_Q5_0", 32, 22],
  7: ["GGML_Q5_1", 32, 24], 8: ["GGML_Q8_0", 32, 34], 9: ["GGML_Q8_1", 32, 40], 10: ["GGML_Q2_K", 256, 84],
  11: ["GGML_Q3_K", 256, 110], 12: ["GGML_Q4_K", 256, 144], 13: ["GGML_Q5_K", 256, 176], 14: ["GGML_Q6_K", 256, 210],
  15: ["GGML_Q8_K", 256, 292], 16: ["GGML_IQ2_XXS", 256, 66], 17: ["GGML_IQ2_XS", 256, 74],
  18: ["GGML_IQ3_XXS", 256, 98], 19: ["GGML_IQ1_S", 256, 50], 20: ["GGML_IQ4_NL", 32, 18], 21: ["GGML_IQ3_S", 256, 110],
  22: ["GGML_IQ2_S", 256, 82], 23: ["GGML_IQ4_XS", 256, 136], 24: ["I8", 1, 1], 25: ["I16", 1, 2], 26: ["I32", 1, 4],
  27: ["I64", 1, 8], 28: ["F64", 1, 8], 29: ["GGML_IQ1_M", 256, 56], 30: ["BF16", 1, 2], 31: ["GGML_Q4_0_4_4", 32, 18],
  32: ["GGML_Q4_0_4_8", 32, 18], 33: ["GGML_Q4_0_8_8", 32, 18], 34: ["GGML_TQ1_0", 256, 54],
  35: ["GGML_TQ2_0", 256, 66], 39: ["GGML_MXFP4", 32, 17], 40: ["GGML_NVFP4", 64, 36], 41: ["GGML_Q1_0", 128, 18],
  42: ["GGML_Q2_0", 64, 18],
};

export function isGguf(head: Uint8Array): boolean {
  return String.fromCharCode(...head.subarray(0, 4)) === "GGUF";
}

/** Return the tensors in byte order, and the file's `split.count`. */
export async function readGguf(file: Blob): Promise<{ tensors: TensorLocation[]; parts: string }> {
  const header = new Header(file);
  header.skip(4);
  requireValid([2, 3].includes(await header.count(4)), "beyond");
  const [count, pairs] = [await header.count(8), await header.count(8)];
  requireValid(count <= TENSORS_MAX && pairs <= PAIRS_MAX, "beyond");
  const keys = new Set<string>();
  let [alignment, parts] = [32, "1"];
  for (let pair = 0; pair < pairs; pair++) {
    const key = await header.text(KEY_BYTES_MAX);
    requireValid(!keys.has(key));
    keys.add(key);
    const value = await header.value();
    if (key === "split.count" && value !== null) parts = String(value);
    if (key !== "general.alignment") continue;
    requireValid(typeof value === "bigint" && value > 0n && value <= ALIGNMENT_MAX && !(value & (value - 1n)));
    alignment = Number(value);
  }
  const tensors: TensorLocation[] = [];
  while (tensors.length < count) tensors.push(await header.tensor());
  requireValid(new Set(tensors.map(({ name }) => name)).size === count);
  return { tensors: locateTensors(tensors, Math.ceil(header.at / alignment) * alignment, alignment, file.size), parts };
}

/** Make the tensors' offsets absolute. Only padding may come between and after them. */
function locateTensors(tensors: TensorLocation[], start: number, alignment: number, size: number): TensorLocation[] {
  let last = start;
  for (const tensor of tensors.sort((tensor, other) => tensor.begin - other.begin || tensor.end - other.end)) {
    tensor.begin += start;
    tensor.end += start;
    requireValid(tensor.begin === Math.ceil(last / alignment) * alignment);
    last = tensor.end;
    requireValid(last <= size, "cut");
  }
  requireValid(size - last < alignment || !tensors.length);
  return tensors;
}

/** A cursor into the header. Skipped bytes are not kept in memory. */
class Header {
  readonly #file: Blob;
  #buffer: DataView = viewOf(new Uint8Array());
  #bufferStart = 0;
  #items = 0;
  at = 0;

  constructor(file: Blob) {
    this.#file = file;
  }

  skip(bytes: number): void {
    this.at += bytes;
    requireValid(this.at <= this.#file.size, "cut");
  }

  /** Above 2^53 the result is inexact, but it then exceeds every limit anyway. */
  async count(bytes: 4 | 8): Promise<number> {
    return Number(await this.#integer(bytes));
  }

  async text(longest: number): Promise<string> {
    const length = await this.count(8);
    requireValid(length <= longest, "beyond");
    return readText(await this.#bytes(length));
  }

  /** Return an integer or a short string, NaN for any other scalar, and null for a skipped value. */
  async value(): Promise<bigint | number | string | null> {
    const kind = await this.count(4);
    const width = WIDTHS[kind];
    if (width !== undefined) {
      const whole = await this.#integer(width);
      return SIGNED.includes(kind) ? BigInt.asIntN(8 * width, whole) : UNSIGNED.includes(kind) ? whole : Number.NaN;
    }
    requireValid(kind === STRING || kind === ARRAY);
    if (kind === ARRAY) {
      await this.#skipArray(0);
      return null;
    }
    const length = await this.count(8);
    if (length <= NAME_BYTES_MAX)
      return new TextDecoder("utf-8", { ignoreBOM: true }).decode(await this.#bytes(length));
    this.skip(length);
    return null;
  }

  /** Return a tensor, with its offset relative to the start of the data. */
  async tensor(): Promise<TensorLocation> {
    const [name, dimensions] = [await this.text(NAME_BYTES_MAX), await this.count(4)];
    requireValid(dimensions <= DIMENSIONS_MAX);
    const shape: bigint[] = [];
    while (shape.length < dimensions) shape.unshift(await this.#integer(8));
    const [type, begin] = [GGML_TYPES[await this.count(4)], await this.count(8)];
    requireValid(type !== undefined, "beyond");
    const [dtype, block, bytes] = type;
    const elements = countElements(shape);
    requireValid(
      [elements, ...shape].every((size) => size <= ELEMENTS_MAX) && (shape.at(-1) ?? 1n) % BigInt(block) === 0n,
    );
    return { name, dtype, shape, begin, end: begin + Number(elements / BigInt(block)) * bytes };
  }

  async #skipArray(depth: number): Promise<void> {
    const [kind, count] = [await this.count(4), await this.count(8)];
    requireValid(depth <= 3, "beyond");
    const width = WIDTHS[kind];
    if (width !== undefined) return this.skip(count * width);
    requireValid(kind === STRING || kind === ARRAY);
    this.#items += count;
    requireValid(this.#items <= ITEMS_MAX, "beyond");
    for (let item = 0; item < count; item++) {
      if (kind === ARRAY) await this.#skipArray(depth + 1);
      else {
        if (!this.#isBuffered(8)) await this.#fill(8); // a vocabulary has many strings, so avoid an await for each
        this.skip(8 + Number(this.#buffer.getBigUint64(this.at - this.#bufferStart, true)));
      }
    }
  }

  async #integer(bytes: number): Promise<bigint> {
    return (await this.#bytes(bytes)).reduceRight((whole, byte) => (whole << 8n) | BigInt(byte), 0n);
  }

  async #bytes(count: number): Promise<Uint8Array> {
    if (!this.#isBuffered(count)) await this.#fill(count);
    this.at += count;
    return new Uint8Array(this.#buffer.buffer, this.at - count - this.#bufferStart, count);
  }

  #isBuffered(count: number): boolean {
    return this.at + count <= this.#bufferStart + this.#buffer.byteLength;
  }

  async #fill(count: number): Promise<void> {
    requireValid(this.at + count <= this.#file.size, "cut");
    this.#buffer = viewOf(await readBytes(this.#file, this.at, this.at + READ_AHEAD));
    this.#bufferStart = this.at;
  }
}
