/** Compute the digests of dropped files and their model's content root in one pass (specs/weights.md, K1, K3, K18). */

import { blake3 } from "@noble/hashes/blake3.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { type Said, say } from "../sentences.ts";
import { compare, concat, toHex, utf8 } from "../verifier/bytes.ts";
import { encode } from "../verifier/cbor.ts";
import { leafHash, root } from "../verifier/merkle.ts";
import { attempt, type Placed, readPieces, Unfit } from "./file-reader.ts";
import type { Dropped } from "./file-types.ts";
import { join, type Model } from "./shards.ts";
import type { Digested, Measured, Progress } from "./types.ts";

const DOMAIN = utf8("glasslog/tensor/v1\0");
const PIECE_BYTES = 4 << 20;
/** WebCrypto is faster and runs in parallel, but cannot hash a stream. */
const WHOLE_BYTES_MAX = 128 << 20;

interface Leaf {
  name: Uint8Array;
  hash: Uint8Array;
}

/** Read the files once, in a worker; `progress` counts bytes. */
export async function measure(given: File[], progress: Progress): Promise<Measured> {
  const { files, models, notes } = await join(given);
  const read = files.filter(({ isVoid }) => !isVoid);
  const all = read.reduce((sum, { file }) => sum + file.size, 0);
  let done = 0;
  const advance = (bytes: number) => {
    done += bytes;
    progress(done, all);
  };
  const wanted = new Set(models.flat());
  const [digested, leaves] = [new Map<Dropped, Digested>(), new Map<Dropped, Leaf[]>()];
  for (const one of read) {
    const contents = new Contents((wanted.has(one) && one.holds?.tensors) || []);
    const digest = await attempt(() => digestFile(one.file, contents, advance));
    if (digest instanceof Unfit) notes.push(say("site.file.fault.unreadable", { name: one.name }));
    else {
      digested.set(one, { name: one.name, bytes: one.file.size, sha256: digest });
      leaves.set(one, contents.leaves);
    }
  }
  const others = [...digested.keys()].filter(({ holds, index, note }) => !holds && !index && !note);
  const { said, ...model } = chooseModel(models, leaves);
  if (others[0]) said.push(say("site.file.other", { count: others.length, name: others[0].name }));
  const pointers = files.flatMap(({ pointed }) => pointed ?? []);
  return { files: [...digested.values()], pointers, ...model, notes: [...notes, ...said] };
}

/** Return the one model. Several are one where their roots agree (K8). */
function chooseModel(
  models: readonly Model[],
  leaves: ReadonlyMap<Dropped, Leaf[]>,
): Pick<Measured, "format" | "root" | "tensors"> & { said: Said[] } {
  const none = { format: null, root: null, tensors: 0 };
  const found = models.map((model) => {
    const sorted = model.flatMap((file) => leaves.get(file) ?? []).sort((one, other) => compare(one.name, other.name));
    const format = model[0]?.holds?.format ?? null;
    return { format, root: root(sorted.map(({ hash }) => hash)), tensors: sorted.length };
  });
  if (!found[0] || !models.flat().every((file) => leaves.has(file))) return { ...none, said: [] };
  const count = new Set(found.map((one) => toHex(one.root))).size;
  if (count > 1) return { ...none, said: [say("site.file.several", { count })] };
  const name = models[0]?.[0]?.name ?? "";
  return { ...found[0], said: [say("site.file.tensors", { name, count: models[0]?.length ?? 1 })] };
}

/** Return a file's SHA-256, and give its bytes to `contents` meanwhile. */
async function digestFile(file: Blob, contents: Contents, advance: (bytes: number) => void): Promise<Uint8Array> {
  const subtle = file.size <= WHOLE_BYTES_MAX ? globalThis.crypto?.subtle : undefined;
  const state = sha256.create();
  let whole: Promise<ArrayBuffer> | undefined;
  for await (const held of readPieces(file, subtle ? file.size : PIECE_BYTES)) {
    if (subtle) whole = subtle.digest("SHA-256", held);
    else state.update(held);
    for (let at = 0; at < held.length; at += PIECE_BYTES) {
      const piece = held.subarray(at, at + PIECE_BYTES);
      contents.take(piece);
      advance(piece.length);
    }
  }
  return whole ? new Uint8Array(await whole) : state.digest();
}

/** Computes the Merkle leaves of a file's tensors while the file streams by, in byte order. */
class Contents {
  readonly leaves: Leaf[] = [];
  readonly #tensors: readonly Placed[];
  #state = blake3.create();
  #at = 0;

  constructor(tensors: readonly Placed[]) {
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
