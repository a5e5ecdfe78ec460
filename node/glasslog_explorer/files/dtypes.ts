/** Decode tensor bytes into numbers, including ggml's quantized blocks (specs/protocol/fingerprint.md, F1). */

import { viewOf } from "./file-reader.ts";
import { GGML_TYPES } from "./gguf.ts";

/** Return element `i` of the block that begins at byte `at`. */
type ElementReader = (data: DataView, at: number, i: number) => number;

/** `count` elements are stored in a block of `bytes`. */
export interface Packing {
  count: number;
  bytes: number;
  read: ElementReader;
}

const IQ4 = [-127, -104, -83, -65, -49, -35, -22, -10, 1, 13, 25, 38, 53, 69, 89, 113];
const FP4_TWICE = [0, 1, 2, 3, 4, 6, 8, 12, 0, -1, -2, -3, -4, -6, -8, -12];

/** Return the value of each code of a short floating-point type; NaN for those that are not finite. */
function listFloats(bits: number, exponentBits: number, bias: number, isOdd: (code: number) => boolean): Float32Array {
  const mantissaBits = bits - 1 - exponentBits;
  return Float32Array.from({ length: 1 << bits }, (_, code) => {
    const exponent = (code >> mantissaBits) % (1 << exponentBits);
    const fraction = (code % (1 << mantissaBits)) / (1 << mantissaBits) + Math.min(exponent, 1);
    return isOdd(code) ? Number.NaN : (code >> (bits - 1) ? -1 : 1) * fraction * 2 ** (Math.max(exponent, 1) - bias);
  });
}

function readSmallFloat(exponentBits: number, bias: number, isOdd: (code: number) => boolean): Packing {
  const values = listFloats(8, exponentBits, bias, isOdd);
  return { count: 1, bytes: 1, read: (data, at) => values[data.getUint8(at)] ?? 0 };
}

let halves: Float32Array | undefined;

function readFloat16(data: DataView, at: number): number {
  halves ??= listFloats(16, 5, 15, (code) => (code & 0x7c00) === 0x7c00);
  return halves[data.getUint16(at, true)] ?? 0;
}

const SINGLE = new DataView(new ArrayBuffer(4));

function readBfloat16(data: DataView, at: number): number {
  SINGLE.setUint16(0, data.getUint16(at, true));
  return SINGLE.getFloat32(0);
}

/** Return packed field `i` of `width` bits. Each group of `run` bytes stores its lowest fields first. */
function readBitField(data: DataView, at: number, i: number, run: number, width: number): number {
  const [turn, turns] = [(i / run) | 0, 8 / width];
  return (data.getUint8(at + ((turn / turns) | 0) * run + (i % run)) >> ((turn % turns) * width)) & ((1 << width) - 1);
}

/** Q4_K and Q5_K: eight parts, each with a scale and a minimum of 6 bits. */
function applyKScale(data: DataView, at: number, i: number, code: number): number {
  const part = i >> 5;
  const first = data.getUint8(at + 4 + (part & 3));
  const second = data.getUint8(at + 8 + (part & 3));
  const rest = data.getUint8(at + 12 + (part & 3));
  const scale = part < 4 ? first & 63 : (rest & 15) | ((first >> 6) << 4);
  const least = part < 4 ? second & 63 : (rest >> 4) | ((second >> 6) << 4);
  return readFloat16(data, at) * scale * code - readFloat16(data, at + 2) * least;
}

function readFiveBits(data: DataView, at: number, i: number): number {
  return readBitField(data, at + 4, i, 16, 4) | (readBitField(data, at, i, 1, 1) << 4);
}

const BLOCKS: Record<string, ElementReader> = {
  GGML_Q4_0: (data, at, i) => readFloat16(data, at) * (readBitField(data, at + 2, i, 16, 4) - 8),
  GGML_Q4_1: (data, at, i) => readFloat16(data, at) * readBitField(data, at + 4, i, 16, 4) + readFloat16(data, at + 2),
  GGML_Q5_0: (data, at, i) => readFloat16(data, at) * (readFiveBits(data, at + 2, i) - 16),
  GGML_Q5_1: (data, at, i) => readFloat16(data, at) * readFiveBits(data, at + 4, i) + readFloat16(data, at + 2),
  GGML_Q8_0: (data, at, i) => readFloat16(data, at) * data.getInt8(at + 2 + i),
  GGML_Q1_0: (data, at, i) => readFloat16(data, at) * (2 * readBitField(data, at + 2, i, 1, 1) - 1),
  GGML_Q8_K: (data, at, i) => data.getFloat32(at, true) * data.getInt8(at + 4 + i),
  GGML_Q2_K: (data, at, i) => {
    const scales = data.getUint8(at + (i >> 4));
    return (
      readFloat16(data, at + 80) * (scales & 15) * readBitField(data, at + 16, i, 32, 2) -
      readFloat16(data, at + 82) * (scales >> 4)
    );
  },
  GGML_Q3_K: (data, at, i) => {
    const scale = readBitField(data, at + 96, i >> 4, 8, 4) | (readBitField(data, at + 104, i >> 4, 4, 2) << 4);
    const code = readBitField(data, at + 32, i, 32, 2) | (readBitField(data, at, i, 32, 1) << 2);
    return readFloat16(data, at + 108) * (scale - 32) * (code - 4);
  },
  GGML_Q4_K: (data, at, i) => applyKScale(data, at, i, readBitField(data, at + 16, i, 32, 4)),
  GGML_Q5_K: (data, at, i) =>
    applyKScale(data, at, i, readBitField(data, at + 48, i, 32, 4) | (readBitField(data, at + 16, i, 32, 1) << 4)),
  GGML_Q6_K: (data, at, i) => {
    const code = readBitField(data, at, i, 64, 4) | (readBitField(data, at + 128, i, 32, 2) << 4);
    return readFloat16(data, at + 208) * data.getInt8(at + 192 + (i >> 4)) * (code - 32);
  },
  GGML_IQ4_NL: (data, at, i) => readFloat16(data, at) * (IQ4[readBitField(data, at + 2, i, 16, 4)] ?? 0),
  GGML_IQ4_XS: (data, at, i) => {
    const scale = readBitField(data, at + 4, i >> 5, 1, 4) | (readBitField(data, at + 2, i >> 5, 1, 2) << 4);
    return readFloat16(data, at) * (scale - 32) * (IQ4[readBitField(data, at + 8, i, 16, 4)] ?? 0);
  },
  GGML_MXFP4: (data, at, i) => 2 ** (data.getUint8(at) - 128) * (FP4_TWICE[readBitField(data, at + 1, i, 16, 4)] ?? 0),
};

/** The types that can be read directly as weights. A block's values must still be rounded to binary32. */
export const PACKINGS: ReadonlyMap<string, Packing> = new Map<string, Packing>([
  ["F64", { count: 1, bytes: 8, read: (data, at) => data.getFloat64(at, true) }],
  ["F32", { count: 1, bytes: 4, read: (data, at) => data.getFloat32(at, true) }],
  ["F16", { count: 1, bytes: 2, read: readFloat16 }],
  ["BF16", { count: 1, bytes: 2, read: readBfloat16 }],
  ["I8", { count: 1, bytes: 1, read: (data, at) => data.getInt8(at) }],
  ["U8", { count: 1, bytes: 1, read: (data, at) => data.getUint8(at) }],
  ["F8_E4M3", readSmallFloat(4, 7, (code) => (code & 127) === 127)],
  ["F8_E5M2", readSmallFloat(5, 15, (code) => (code & 124) === 124)],
  ["F8_E4M3FNUZ", readSmallFloat(4, 8, (code) => code === 128)],
  ["F8_E5M2FNUZ", readSmallFloat(5, 16, (code) => code === 128)],
  ...Object.values(GGML_TYPES).flatMap(([dtype, count, bytes]) => {
    const read = BLOCKS[dtype];
    return read ? [[dtype, { count, bytes, read }] as const] : [];
  }),
]);

/** Some complete rows of a matrix, as stored in its file. A number that is not finite counts as 0. */
export class Rows {
  readonly count: number;
  readonly #data: DataView;
  readonly #packing: Packing;
  readonly #columns: number;
  readonly #width: number;

  constructor(bytes: Uint8Array, packing: Packing, columns: number) {
    this.#data = viewOf(bytes);
    this.#packing = packing;
    this.#columns = columns;
    this.#width = (columns / packing.count) * packing.bytes;
    this.count = bytes.length / this.#width;
  }

  readRow(row: number, into: Line): void {
    const { count, bytes, read } = this.#packing;
    for (let column = 0, at = row * this.#width; column < this.#columns; at += bytes) {
      for (let i = 0; i < count; i++) writeFinite(into, column++, read(this.#data, at, i));
    }
  }

  /** Write these rows' part of a column, from `first` on. */
  readColumn(column: number, into: Line, first = 0): void {
    const { count, bytes, read } = this.#packing;
    const [at, i] = [Math.floor(column / count) * bytes, column % count];
    for (let row = 0; row < this.count; row++)
      writeFinite(into, first + row, read(this.#data, at + row * this.#width, i));
  }
}

/** A row or a column. */
export type Line = Float32Array | Float64Array;

function writeFinite(into: Line, at: number, value: number): void {
  into[at] = value;
  if (!Number.isFinite(into[at])) into[at] = 0;
}
