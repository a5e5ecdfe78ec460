/** Parse a safetensors header strictly: every byte must be accounted for (specs/protocol/weights.md, K10, K16). */

import {
  countElements,
  readBytes,
  readText,
  requireValid,
  TENSORS_MAX,
  type TensorLocation,
  viewOf,
} from "./file-reader.ts";
import { type Json, parseJson } from "./json.ts";

const PREFIX_BYTES = 8;
const HEADER_BYTES_MAX = 20_000_000;
const DIMENSIONS_MAX = 64;
const TYPES_BY_BITS = {
  4: "F4",
  6: "F6_E2M3 F6_E3M2",
  8: "BOOL U8 I8 F8_E4M3 F8_E5M2 F8_E8M0 F8_E4M3FNUZ F8_E5M2FNUZ",
  16: "U16 I16 F16 BF16",
  32: "U32 I32 F32",
  64: "U64 I64 F64 C64",
};
const BITS = new Map(
  Object.entries(TYPES_BY_BITS).flatMap(([bits, types]) =>
    types.split(" ").map((dtype) => [dtype, BigInt(bits)] as const),
  ),
);

/** Return whether a file begins with a length below 4 GiB and a brace. */
export function isSafetensors(head: Uint8Array): boolean {
  return head[PREFIX_BYTES] === 0x7b && viewOf(head).getUint32(4) === 0;
}

/** Return the tensors in the order of their bytes. */
export async function readSafetensors(file: Blob, head: Uint8Array): Promise<TensorLocation[]> {
  const start = PREFIX_BYTES + viewOf(head).getUint32(0, true);
  requireValid(start <= file.size, "cut");
  requireValid(start - PREFIX_BYTES <= HEADER_BYTES_MAX, "beyond");
  const header = parseJson(readText(await readBytes(file, PREFIX_BYTES, start)), 3 * TENSORS_MAX + 2);
  requireValid(header instanceof Map);
  if (header.has("__metadata__")) {
    const metadata = header.get("__metadata__");
    requireValid(metadata instanceof Map && [...metadata.values()].every((value) => typeof value === "string"));
    requireValid(!metadata.has("DCP_SHARDING_INFO"), "partial");
    header.delete("__metadata__");
  }
  const tensors = [...header].map(([name, entry]) => readTensor(name, entry, start));
  let last = start;
  for (const { begin, end } of tensors.sort((tensor, other) => tensor.begin - other.begin || tensor.end - other.end)) {
    requireValid(begin === last);
    last = end;
  }
  requireValid(last === file.size, last > file.size ? "cut" : "damaged");
  return tensors;
}

function readTensor(name: string, entry: Json, start: number): TensorLocation {
  requireValid(entry instanceof Map && entry.size === 3 && !/\p{Surrogate}/u.test(name));
  const [dtype, shape] = [entry.get("dtype"), readSizes(entry.get("shape"))];
  const [begin, end, more] = readSizes(entry.get("data_offsets"));
  requireValid(typeof dtype === "string" && begin !== undefined && end !== undefined && more === undefined);
  const bits = BITS.get(dtype);
  requireValid(bits !== undefined, "beyond");
  requireValid(countElements(shape) * bits === 8n * (end - begin));
  return { name, dtype, shape, begin: start + Number(begin), end: start + Number(end) };
}

function readSizes(value: Json | undefined): bigint[] {
  requireValid(Array.isArray(value) && value.length <= DIMENSIONS_MAX);
  return value.map((size) => {
    requireValid(typeof size === "bigint" && size >= 0n && size < 1n << 64n);
    return size;
  });
}
