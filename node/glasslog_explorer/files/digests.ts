/**
 * Compute the BLAKE3 digests of dropped files and their model's content root (K1, K3, K18).
 *
 * Each file is one task, and so is each large tensor or run of small tensors. Workers run the tasks side by side, and
 * memory does not grow with the file.
 */

import { sha256 } from "@noble/hashes/sha2.js";
import { createBLAKE3 } from "hash-wasm";
import { type Sentence, say } from "../sentences.ts";
import { compare, concat, equal, toHex, utf8 } from "../verifier/bytes.ts";
import { encode } from "../verifier/cbor.ts";
import { leafHash, root } from "../verifier/merkle.ts";
import { attempt, FileError, PIECE_BYTES, readBytes, readPieces, type TensorLocation } from "./file-reader.ts";
import type { InspectedFile } from "./file-types.ts";
import { findStandard, groupShards, listNames, type ShardGrouping } from "./shards.ts";
import type { FileDigests, LocalModel, NamedFile, Progress } from "./types.ts";

const DOMAIN = utf8("glasslog/tensor/v1\0");
/** Neighbouring tensors are read together up to this size, because each read has a fixed cost. */
const BATCH_BYTES = 8 << 20;
/** Files that the commands may read tensors from, and this page does not. */
const OTHER_WEIGHTS = /\.(?:pt[hl]?|bin|ckpt|jit|onnx|h5|hdf5|keras|msgpack|np[yz]|tflite|pb|pkl|joblib|distcp)$/i;
/** The commands give a pipeline one root over all its components (K21). */
const PIPELINE = /^model_index\.json$|^\d+_\w+\/[^/]+\.(?:safetensors|bin)$/;

/** The bytes of a file or tensor. */
interface Range {
  begin: number;
  end: number;
}

/** Ranges to hash, which count from the start of `data`. A single range covers all of it. */
export interface HashTask {
  data: Blob;
  ranges: Range[];
}

/** Return the digest of each range; null if the data cannot be read. `advance` is told the number of bytes just read. */
export async function hashRanges(
  { data, ranges }: HashTask,
  advance: (bytes: number) => void,
): Promise<Uint8Array[] | null> {
  const hasher = await createBLAKE3();
  const digests = await attempt(async () => {
    if (ranges.length > 1) {
      const bytes = await readBytes(data, 0, data.size);
      advance(bytes.length);
      return ranges.map(({ begin, end }) => hasher.init().update(bytes.subarray(begin, end)).digest("binary"));
    }
    for await (const piece of readPieces(data, PIECE_BYTES)) {
      hasher.update(piece);
      advance(piece.length);
    }
    return [hasher.digest("binary")];
  });
  return digests instanceof FileError ? null : digests;
}

/** Ranges of a file that one task hashes. The first of them is number `first` among the file's digests. */
interface Batch extends Range {
  file: InspectedFile;
  first: number;
  ranges: Range[];
}

/** Hash the files, in a worker. Each of `hashers` runs one task at a time, and `progress` counts bytes. */
export async function computeDigests(
  given: NamedFile[],
  progress: Progress,
  hashers: readonly (typeof hashRanges)[] = [hashRanges],
): Promise<FileDigests> {
  const grouping = await groupShards(given);
  const { files, notes } = grouping;
  const modelFiles = new Set(grouping.models.flat());
  const readable = files.filter(({ isUnreadable }) => !isUnreadable);
  // Whole files take longest, so they start first.
  const batches = [
    ...readable.map(batchFile),
    ...readable.filter((file) => modelFiles.has(file)).flatMap(batchTensors),
  ];
  const all = batches.reduce((sum, { begin, end }) => sum + end - begin, 0);
  let done = 0;
  const advance = (bytes: number) => {
    done += bytes;
    progress(done, all);
  };

  // Each file's own digest comes first, then those of its tensors.
  const digests = new Map(readable.map((file) => [file, [] as Uint8Array[]]));
  const queue = batches.values();
  const work = async (hash: typeof hashRanges) => {
    for (const batch of queue) {
      const results = digests.get(batch.file);
      if (!results) continue; // another part of the file could not be read
      const values = await hash(makeTask(batch), advance);
      if (!values) digests.delete(batch.file);
      for (const [at, value] of values?.entries() ?? []) results[batch.first + at] = value;
    }
  };
  await Promise.all(hashers.map(work));

  const failed = readable.filter((file) => !digests.has(file));
  const { sentences, ...models } = describeModels(grouping, digests);
  const others = [...digests.keys()].filter(({ holds, index, note, isMedia }) => !holds && !index && !note && !isMedia);
  if (others[0]) sentences.push(say("site.file.other", { count: others.length, name: others[0].name }));
  return {
    files: files.map((inspected) => {
      const { name, file, pointed } = inspected;
      return { name, bytes: file.size, blake3: digests.get(inspected)?.[0] ?? null, pointed };
    }),
    ...models,
    isMedia: files.length > 0 && files.every(({ isMedia }) => isMedia),
    notes: [...notes, ...failed.map(({ name }) => say("site.file.fault.unreadable", { name })), ...sentences],
  };
}

function batchFile(file: InspectedFile): Batch {
  const range = { begin: 0, end: file.file.size };
  return { ...range, file, first: 0, ranges: [range] };
}

function batchTensors(file: InspectedFile): Batch[] {
  const batches: Batch[] = [];
  for (const [place, tensor] of (file.holds?.tensors ?? []).entries()) {
    const { begin, end } = tensor;
    const last = batches.at(-1);
    if (last && begin >= last.end && end - last.begin <= BATCH_BYTES) {
      last.ranges.push(tensor);
      last.end = end;
    } else {
      batches.push({ begin, end, file, first: 1 + place, ranges: [tensor] });
    }
  }
  return batches;
}

function makeTask(batch: Batch): HashTask {
  const ranges = batch.ranges.map(({ begin, end }) => ({ begin: begin - batch.begin, end: end - batch.begin }));
  return { data: batch.file.file.slice(batch.begin, batch.end), ranges };
}

/** Return the models in the files, and choose one. Several count as one if their content roots are equal (K8). */
function describeModels(
  grouping: ShardGrouping,
  digests: ReadonlyMap<InspectedFile, Uint8Array[]>,
): Pick<FileDigests, "models" | "model" | "isCertain"> & { sentences: Sentence[] } {
  const { files, models: groups } = grouping;
  const none = { model: null, isCertain: false };
  if (!groups.flat().every((file) => digests.has(file))) return { ...none, models: [], sentences: [] };
  const models = groups.map((group): LocalModel => {
    const leaves = group.flatMap((file) => listLeaves(file, digests.get(file) ?? []));
    const hashes = leaves.sort((leaf, other) => compare(leaf.name, other.name)).map(({ hash }) => hash);
    const format = group[0]?.holds?.format ?? "safetensors";
    return { names: listNames(group, files), format, root: root(hashes), tensors: leaves.length };
  });
  const standard = findStandard(grouping);
  const [group, model] = [standard ?? groups[0], models[standard ? groups.indexOf(standard) : 0]];
  if (!group || !model) return { ...none, models, sentences: [] };
  const isAlone = models.every((other) => equal(other.root, model.root));
  if (!isAlone && !standard) {
    const count = new Set(models.map((other) => toHex(other.root))).size;
    return { ...none, models, sentences: [say("site.file.several", { count })] };
  }
  const has = (pattern: RegExp) => files.some((file) => pattern.test(file.name) && !group.includes(file));
  const isCertain = (isAlone && !has(OTHER_WEIGHTS)) || (!!standard && !has(PIPELINE));
  const sentence = say("site.file.tensors", { name: group[0]?.name ?? "", count: group.length });
  return { models, model, isCertain, sentences: [sentence] };
}

function listLeaves({ holds }: InspectedFile, [, ...contents]: readonly Uint8Array[]) {
  return (holds?.tensors ?? []).map((tensor, at) => ({
    name: utf8(tensor.name),
    hash: hashTensor(tensor, contents[at] as Uint8Array),
  }));
}

/** Return a tensor's leaf hash in the content tree. `content` is the digest of its bytes. */
export function hashTensor({ name, dtype, shape }: Omit<TensorLocation, "begin" | "end">, content: Uint8Array) {
  return leafHash(concat(DOMAIN, encode([name, dtype, shape]), content));
}

/** WebCrypto is several times faster, but cannot hash a stream, and holds two copies of the file in memory. */
function countWholeBytes(): number {
  const { deviceMemory: gibibytes = 1 } = (globalThis.navigator ?? {}) as { deviceMemory?: number };
  return Math.min(gibibytes / 8, 1) * 2 ** 30;
}

/** Return each file's SHA-256, or null if it cannot be read. Runs in a worker; `progress` counts bytes. */
export async function computeSha256(files: NamedFile[], progress: Progress): Promise<(Uint8Array | null)[]> {
  const all = files.reduce((sum, { file }) => sum + file.size, 0);
  const digests: (Uint8Array | null)[] = [];
  let done = 0;
  for (const { file } of files) {
    const subtle = file.size <= countWholeBytes() ? globalThis.crypto?.subtle : undefined;
    const digest = await attempt(async () => {
      let whole: ArrayBuffer | undefined;
      const state = sha256.create();
      for await (const piece of readPieces(file, subtle ? file.size : PIECE_BYTES)) {
        if (subtle) whole = await subtle.digest("SHA-256", piece);
        else state.update(piece);
        done += piece.length;
        progress(done, all);
      }
      return whole ? new Uint8Array(whole) : state.digest();
    });
    digests.push(digest instanceof FileError ? null : digest);
  }
  return digests;
}
