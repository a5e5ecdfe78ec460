/** Compute the weight fingerprint of a local model: the sign bits of every matrix (F1, F3). */

import { type Sentence, say } from "../sentences.ts";
import { type Line, PACKINGS, type Packing, Rows } from "./dtypes.ts";
import { attempt, countElements, FileError, PIECE_BYTES, readPieces, type TensorLocation } from "./file-reader.ts";
import { findStandard, groupShards } from "./shards.ts";
import { countSigns, FINEST, readSigns, SIDE_MAX, sampleRows } from "./simhash.ts";
import type { Fingerprint, Matrix, MatrixSigns, NamedFile, Progress } from "./types.ts";

const SIDE_MIN = 16;
const ELEMENTS_MIN = 2_048n;
const MATRICES_MAX = 20_000;
/** The types of masks and positions. Any other type that cannot be read may hold weights. */
const NO_WEIGHTS = ["BOOL", "I64"];
const WORDS = ["U8", "I16", "U16", "I32", "U32"];
const PACKED = /(?:^|\.)(?:qweight|q_weight|weight_packed|W_q|trellis)$|_Q4(?:G\d+)?$/;
const SCALES = /^(.+)[._](?:scales?|absmax|qzeros|quant_state\.\w+)$/;
const CODES = /^(?:(.*)\.)?(?:weight|blocks|codes|B|_data)$/;

/** Read the matrices of the model in these files, in a worker; `progress` counts bytes. */
export async function computeFingerprint(files: NamedFile[], progress: Progress): Promise<Fingerprint> {
  const grouping = await groupShards(files);
  const standard = findStandard(grouping);
  const models = standard ? [standard] : grouping.models;
  if (models.length !== 1) return refuse(say("site.file.fingerprint.no-model"));
  const found = models.flat().flatMap(({ file, name, holds }) =>
    (holds?.tensors ?? []).flatMap(({ dtype, shape, begin, end }) => {
      const size = flatten(shape);
      return size ? [{ ...size, dtype, name, data: file.slice(begin, end) }] : [];
    }),
  );
  if (found.length > MATRICES_MAX) return refuse(say("site.file.fingerprint.large", { most: MATRICES_MAX }));
  const packed = found.filter(({ dtype }) => !PACKINGS.has(dtype));
  const types = { list: [...new Set(packed.map(({ dtype }) => dtype))].sort() };
  const notes = packed.length ? [say("site.file.fingerprint.types", { count: packed.length, types })] : [];
  const unread = countUnread(models.flat().flatMap(({ holds }) => holds?.tensors ?? []));
  if (unread) notes.unshift(say("site.file.fingerprint.packed", { count: unread }));
  const all = found.reduce((sum, { dtype, data }) => sum + (PACKINGS.has(dtype) ? data.size : 0), 0);
  const matrices: Matrix[] = [];
  let done = 0;
  const advance = (bytes: number) => {
    done += bytes;
    progress(done, all);
  };
  for (const tensor of found) {
    const packing = PACKINGS.get(tensor.dtype);
    const signs = packing && (await attempt(() => sample(tensor, packing, advance)));
    if (signs instanceof FileError) return refuse(say("site.file.fault.unreadable", { name: tensor.name }));
    if (signs) matrices.push({ ...tensor, signs });
  }
  return { matrices, unread, notes: matrices.length ? notes : [...notes, say("site.file.fingerprint.no-matrix")] };
}

function refuse(note: Sentence): Fingerprint {
  return { matrices: [], unread: 0, notes: [note] };
}

/** Count the tensors that pack several weights into each element (weights.md, K22), or whose type cannot be read. */
function countUnread(tensors: readonly TensorLocation[]): number {
  const scaled = new Set(tensors.flatMap(({ name }) => SCALES.exec(name)?.[1] ?? []));
  return tensors.filter(({ name, dtype, shape }) => {
    if (!PACKINGS.has(dtype) && !NO_WEIGHTS.includes(dtype) && flatten(shape)) return true;
    if (scaled.has(name) && shape.length === 2 && shape[1] === 1n) return true; // bitsandbytes, in any type
    const codes = CODES.exec(name.replaceAll("_blocks", ".blocks"));
    const hasScales = codes !== null && (scaled.has(codes[1] ?? "") || scaled.has(name));
    return shape.length > 1 && WORDS.includes(dtype) && (hasScales || PACKED.test(name));
  }).length;
}

/** Return a tensor's 2-D shape, split after the first dimension or else before the last; null if neither fits. */
function flatten(shape: readonly bigint[]): { rows: number; columns: number } | null {
  const [sides, elements] = [shape.filter((side) => side !== 1n), countElements(shape)];
  if (sides.length < 2 || elements < ELEMENTS_MIN) return null;
  const ways = [sides[0] ?? 1n, elements / (sides.at(-1) ?? 1n)].map((rows) => ({
    rows: Number(rows),
    columns: Number(elements / rows),
  }));
  return ways.find((way) => [way.rows, way.columns].every((side) => side >= SIDE_MIN && side <= SIDE_MAX)) ?? null;
}

async function sample(
  { rows, columns, dtype, data }: Omit<Matrix, "signs">,
  packing: Packing,
  advance: (bytes: number) => void,
): Promise<MatrixSigns["signs"]> {
  const Kept = dtype === "F64" ? Float64Array : Float32Array;
  const across = new Map<number, Line>(sampleRows(rows).map((row) => [row, new Kept(columns)]));
  const down = new Map<number, Line>(sampleRows(columns).map((column) => [column, new Kept(rows)]));
  const width = data.size / rows;
  let first = 0;
  for await (const piece of readPieces(data, Math.ceil(PIECE_BYTES / width) * width)) {
    const some = new Rows(piece, packing, columns);
    for (const [row, line] of across) if (row >= first && row < first + some.count) some.readRow(row - first, line);
    for (const [column, line] of down) some.readColumn(column, line, first);
    first += some.count;
    advance(piece.length);
  }
  return [
    readSigns([...across.values()], countSigns(columns, FINEST)),
    readSigns([...down.values()], countSigns(rows, FINEST)),
  ];
}
