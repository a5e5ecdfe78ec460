/** Result types for dropped files. They survive structured cloning, and report problems in `notes`. */

import type { Sentence } from "../sentences.ts";

/** A progress callback. */
export type Progress = (done: number, all: number) => void;

export type Format = "safetensors" | "gguf";

/** A file with its path within the model. */
export interface NamedFile {
  name: string;
  file: File;
}

export interface FileDigest {
  name: string;
  bytes: number;
  /** Null if the browser could not read the file. */
  blake3: Uint8Array | null;
  /** Computed only on demand, because it is several times slower. Null if the file could not be read again. */
  sha256?: Uint8Array | null;
  /** The target of a Git LFS or git-annex pointer, whose content is not available locally. */
  pointed?: { bytes: number; sha256: Uint8Array; isLfs: boolean };
}

/** A complete model among the files. `names` are its shards and its index. */
export interface LocalModel {
  names: string[];
  format: Format;
  /** The content root (specs/protocol/weights.md, K3). */
  root: Uint8Array;
  /** How many tensors are under `root`. */
  tensors: number;
}

/** The notes assume that the log is searched for the model's root, and for the files' digests. */
export interface FileDigests {
  files: FileDigest[];
  models: LocalModel[];
  /** The only model, or the one with the standard name (K8). */
  model: LocalModel | null;
  /** The commands would choose `model` too: it is not part of a pipeline, or beside weights in another format. */
  isCertain: boolean;
  /** Every file is a picture, a sound or a video. */
  isMedia: boolean;
  notes: Sentence[];
}

/** The sign bits of `lines` rows or columns, `count` per line, stored as one byte (0 or 1) each. */
export interface Signs {
  lines: number;
  count: number;
  bits: Uint8Array;
}

/** The sign bits of a matrix's sampled rows and columns (specs/protocol/fingerprint.md, F3). */
export interface MatrixSigns {
  rows: number;
  columns: number;
  signs: [Signs, Signs];
}

/** A matrix of a local model. `data` is a slice of the file `name`, not a copy. */
export interface Matrix extends MatrixSigns {
  name: string;
  dtype: string;
  data: Blob;
}

/** The local model's fingerprint. Without matrices there is nothing to compare, and `notes` say why. */
export interface Fingerprint {
  matrices: Matrix[];
  /** The number of tensors with weights that cannot be read, and so might match any fingerprint. */
  unread: number;
  notes: Sentence[];
}

/** The similarity between the local model and one logged model or a family, which is at most a lead. */
export interface Link {
  sentence: Sentence;
  /** The excluded matrices with their reasons, and the other models that match. */
  more: Sentence[];
  /** The entries that the sentences name, the fingerprint's own first. */
  indices: number[];
}

export interface Comparison {
  /** One paragraph per family of matching models. */
  families: Link[];
  /** One item per fingerprint with any match, links first. `sentence` says if an item is not a link. */
  links: Link[];
  /** One lead per pinned model that matches. */
  pinned: Link[];
  /** How many fingerprints of trained models were compared. */
  compared: number;
  /** The strength and limits of the result, including the notes of the `Fingerprint`. */
  notes: Sentence[];
}
