/**
 * Compute the BLAKE3 digests of dropped files and their model's content root in one pass (K1, K3, K18).
 *
 * A file and each of its tensors are cut into segments. The segments that begin in one window of the file are one
 * task, so the work spreads over any number of workers, and memory does not grow with the file.
 */

import { sha256 } from "@noble/hashes/sha2.js";
import { type Sentence, say } from "../sentences.ts";
import { compare, concat, equal, join, toHex, utf8 } from "../verifier/bytes.ts";
import { encode } from "../verifier/cbor.ts";
import { leafHash, root } from "../verifier/merkle.ts";
import { hashSegment, joinSegments, SEGMENT_BYTES } from "./blake3.ts";
import { attempt, FileError, PIECE_BYTES, readBytes, readPieces } from "./file-reader.ts";
import type { InspectedFile } from "./file-types.ts";
import { findStandard, groupShards, listNames, type ShardGrouping } from "./shards.ts";
import type { FileDigests, LocalModel, NamedFile, Progress } from "./types.ts";

const DOMAIN = utf8("glasslog/tensor/v1\0");
const WINDOW_BYTES = 8 << 20;
/** Files that the commands may read tensors from, and this page does not. */
const OTHER_WEIGHTS = /\.(?:pt[hl]?|bin|ckpt|jit|onnx|h5|hdf5|keras|msgpack|np[yz]|tflite|pb|pkl|joblib|distcp)$/i;
/** The commands give a pipeline one root over all its components (K21). */
const PIPELINE = /^model_index\.json$|^\d+_\w+\/[^/]+\.(?:safetensors|bin)$/;

/** Segment number `place` of a file or tensor. `begin` and `end` count from the start of the task's data. */
type Segment = [begin: number, end: number, place: number, isOnly: boolean];

export interface HashTask {
  data: Blob;
  segments: Segment[];
}

/** Return the result of each segment; null if the data cannot be read. */
export async function hashWindow({ data, segments }: HashTask): Promise<Uint8Array[] | null> {
  const bytes = await attempt(() => readBytes(data, 0, data.size));
  if (bytes instanceof FileError) return null;
  return segments.map(([begin, end, place, isOnly]) => hashSegment(bytes.subarray(begin, end), place, isOnly));
}

/** A task, and where to store each of its results. */
interface Window {
  file: InspectedFile;
  start: number;
  segments: Segment[];
  targets: Uint8Array[][];
}

/** Read the files once, in a worker. Each of `hashers` runs one task at a time, and `progress` counts bytes. */
export async function computeDigests(
  given: NamedFile[],
  progress: Progress,
  hashers: readonly (typeof hashWindow)[] = [hashWindow],
): Promise<FileDigests> {
  const grouping = await groupShards(given);
  const { files, notes } = grouping;
  const modelFiles = new Set(grouping.models.flat());
  const plans = files.filter(({ isUnreadable }) => !isUnreadable).map((file) => plan(file, modelFiles.has(file)));
  const all = plans.reduce((sum, { file }) => sum + file.file.size, 0);
  const [queue, failed] = [plans.flatMap(({ windows }) => windows).values(), new Set<InspectedFile>()];
  let done = 0;
  const work = async (hash: typeof hashWindow) => {
    for (const { file, start, segments, targets } of queue) {
      const end = start + segments.reduce((last, [, end]) => Math.max(last, end), 0);
      const values = failed.has(file) ? null : await hash({ data: file.file.slice(start, end), segments });
      if (!values) failed.add(file);
      for (const [at, value] of values?.entries() ?? []) (targets[at] ?? [])[segments[at]?.[2] ?? 0] = value;
      done += Math.min(WINDOW_BYTES, file.file.size - start);
      progress(done, all);
    }
  };
  await Promise.all(hashers.map(work));
  const read = plans.filter(({ file }) => !failed.has(file));
  const digests = new Map(read.map(({ file, results }) => [file, results.map((values) => joinSegments(join(values)))]));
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
    notes: [...notes, ...[...failed].map(({ name }) => say("site.file.fault.unreadable", { name })), ...sentences],
  };
}

/** Cut a file into tasks. `results` will have the segments' results: the file's first, then each tensor's. */
function plan(file: InspectedFile, withTensors: boolean) {
  const windows: Window[] = [];
  const last = Math.max(0, file.file.size - 1);
  for (let start = 0; start <= last; start += WINDOW_BYTES) windows.push({ file, start, segments: [], targets: [] });
  const ranges = [{ begin: 0, end: file.file.size }, ...((withTensors && file.holds?.tensors) || [])];
  const results = ranges.map(({ begin, end }) => {
    const values: Uint8Array[] = [];
    for (let at = begin, place = 0; at < end || !place; at += SEGMENT_BYTES, place++) {
      const { start, segments, targets } = windows[Math.floor(Math.min(at, last) / WINDOW_BYTES)] as Window;
      segments.push([at - start, Math.min(at + SEGMENT_BYTES, end) - start, place, end - begin <= SEGMENT_BYTES]);
      targets.push(values);
    }
    return values;
  });
  return { file, windows, results };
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
  return (holds?.tensors ?? []).map(({ name, dtype, shape }, at) => ({
    name: utf8(name),
    hash: leafHash(concat(DOMAIN, encode([name, dtype, shape]), contents[at] as Uint8Array)),
  }));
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
