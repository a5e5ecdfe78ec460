/** Compute the digests of dropped files and their model's content root in one pass (K1, K3, K18). */

import { blake3 } from "@noble/hashes/blake3.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { type Sentence, say } from "../sentences.ts";
import { compare, concat, toHex, utf8 } from "../verifier/bytes.ts";
import { encode } from "../verifier/cbor.ts";
import { leafHash, root } from "../verifier/merkle.ts";
import { attempt, FileError, PIECE_BYTES, readPieces, type TensorLocation } from "./file-reader.ts";
import type { InspectedFile } from "./file-types.ts";
import { groupShards, type Model } from "./shards.ts";
import type { FileDigest, FileDigests, Progress } from "./types.ts";

const DOMAIN = utf8("glasslog/tensor/v1\0");
/** WebCrypto is faster and runs in parallel, but cannot hash a stream. */
const WHOLE_BYTES_MAX = 128 << 20;

interface TensorLeaf {
  name: Uint8Array;
  hash: Uint8Array;
}

/** Read the files once, in a worker; `progress` counts bytes. */
export async function computeDigests(given: File[], progress: Progress): Promise<FileDigests> {
  const { files, models, notes } = await groupShards(given);
  const read = files.filter(({ isVoid }) => !isVoid);
  const all = read.reduce((sum, { file }) => sum + file.size, 0);
  let done = 0;
  const advance = (bytes: number) => {
    done += bytes;
    progress(done, all);
  };
  const modelFiles = new Set(models.flat());
  const [digested, leaves] = [new Map<InspectedFile, FileDigest>(), new Map<InspectedFile, TensorLeaf[]>()];
  for (const file of read) {
    const contents = new TensorHasher((modelFiles.has(file) && file.holds?.tensors) || []);
    const digest = await attempt(() => digestFile(file.file, contents, advance));
    if (digest instanceof FileError) notes.push(say("site.file.fault.unreadable", { name: file.name }));
    else {
      digested.set(file, { name: file.name, bytes: file.file.size, sha256: digest });
      leaves.set(file, contents.leaves);
    }
  }
  const others = [...digested.keys()].filter(({ holds, index, note }) => !holds && !index && !note);
  const { sentences, ...model } = chooseModel(models, leaves);
  if (others[0]) sentences.push(say("site.file.other", { count: others.length, name: others[0].name }));
  const pointers = files.flatMap(({ pointed }) => pointed ?? []);
  return { files: [...digested.values()], pointers, ...model, notes: [...notes, ...sentences] };
}

/** Return the single model in the files. Several count as one if their content roots are equal (K8). */
function chooseModel(
  models: readonly Model[],
  leaves: ReadonlyMap<InspectedFile, TensorLeaf[]>,
): Pick<FileDigests, "format" | "root" | "tensors"> & { sentences: Sentence[] } {
  const none = { format: null, root: null, tensors: 0 };
  const found = models.map((model) => {
    const sorted = model
      .flatMap((file) => leaves.get(file) ?? [])
      .sort((leaf, other) => compare(leaf.name, other.name));
    const format = model[0]?.holds?.format ?? null;
    return { format, root: root(sorted.map(({ hash }) => hash)), tensors: sorted.length };
  });
  if (!found[0] || !models.flat().every((file) => leaves.has(file))) return { ...none, sentences: [] };
  const count = new Set(found.map((model) => toHex(model.root))).size;
  if (count > 1) return { ...none, sentences: [say("site.file.several", { count })] };
  const name = models[0]?.[0]?.name ?? "";
  return { ...found[0], sentences: [say("site.file.tensors", { name, count: models[0]?.length ?? 1 })] };
}

/** Return a file's SHA-256, streaming its bytes to `contents` in the same pass. */
async function digestFile(file: Blob, contents: TensorHasher, advance: (bytes: number) => void): Promise<Uint8Array> {
  const subtle = file.size <= WHOLE_BYTES_MAX ? globalThis.crypto?.subtle : undefined;
  const state = sha256.create();
  let whole: Promise<ArrayBuffer> | undefined;
  for await (const buffered of readPieces(file, subtle ? file.size : PIECE_BYTES)) {
    if (subtle) whole = subtle.digest("SHA-256", buffered);
    else state.update(buffered);
    for (let at = 0; at < buffered.length; at += PIECE_BYTES) {
      const piece = buffered.subarray(at, at + PIECE_BYTES);
      contents.take(piece);
      advance(piece.length);
    }
  }
  return whole ? new Uint8Array(await whole) : state.digest();
}

/** Computes the Merkle leaves of a file's tensors while the file streams by, in byte order. */
class TensorHasher {
  readonly leaves: TensorLeaf[] = [];
  readonly #tensors: readonly TensorLocation[];
  #state = blake3.create();
  #at = 0;

  constructor(tensors: readonly TensorLocation[]) {
    this.#tensors = tensors;
  }

  take(piece: Uint8Array): void {
    const first = this.#at;
    this.#at += piece.length;
    for (let tensor = this.#tensors[this.leaves.length]; tensor; tensor = this.#tensors[this.leaves.length]) {
      const { name, dtype, shape, begin, end } = tensor;
      this.#state.update(piece.subarray(Math.max(begin - first, 0), end - first));
      if (end > this.#at) return;
      const record = concat(DOMAIN, encode([name, dtype, shape]), this.#state.digest());
      this.leaves.push({ name: utf8(name), hash: leafHash(record) });
      this.#state = blake3.create();
    }
  }
}
