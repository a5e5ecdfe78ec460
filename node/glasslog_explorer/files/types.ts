/** Result types for dropped files. They survive structured cloning, and report problems in `notes`. */

import type { Said } from "../sentences.ts";

/** A progress callback. */
export type Progress = (done: number, all: number) => void;

export type Format = "safetensors" | "gguf";

export interface Digested {
  name: string;
  bytes: number;
  sha256: Uint8Array;
}

/** The notes assume that the log is searched for `root`, and for each digest in `files` and `pointers`. */
export interface Measured {
  /** Without empty files and those that could not be read: nothing is to be searched for them. */
  files: Digested[];
  /** For each pointer of Git LFS or git-annex, the file that it stands for, which is not at hand. */
  pointers: Digested[];
  /** Null, as `root` is, unless the files hold one whole model. */
  format: Format | null;
  /** The content root (specs/weights.md, K3). */
  root: Uint8Array | null;
  /** How many tensors are under `root`. */
  tensors: number;
  notes: Said[];
}

/** The signs of `lines` rows or columns, `count` of each: a byte for each sign, 1 or 0. */
export interface Signs {
  lines: number;
  count: number;
  bits: Uint8Array;
}

/** A matrix by the signs of its chosen rows and of its chosen columns (specs/fingerprint.md, F3). */
export interface MatrixSigns {
  rows: number;
  columns: number;
  signs: [Signs, Signs];
}

/** A matrix of a local model. `data` is its place in the file `name`, not a copy. */
export interface Matrix extends MatrixSigns {
  name: string;
  dtype: string;
  data: Blob;
}

/** The local model's fingerprint. Without matrices there is nothing to compare, and `notes` say why. */
export interface Fingerprint {
  matrices: Matrix[];
  notes: Said[];
}

/** What the local model has in common with one model of the log: a lead at best. */
export interface Link {
  said: Said;
  /** The excluded matrices with their reasons, and the other models that match. */
  more: Said[];
  /** The content root of the log's model. */
  digest: Uint8Array | null;
  /** The entries that the sentences name, the fingerprint's own first. */
  indices: number[];
}

export interface Comparison {
  /** One for each fingerprint that matches anywhere, the linked ones first. `said` tells which are no link. */
  links: Link[];
  /** How many fingerprints of trained models were compared. */
  compared: number;
  /** The log has further fingerprints, which were not loaded. */
  hasMore: boolean;
  /** The strength and limits of the result, including the notes of the `Fingerprint`. */
  notes: Said[];
}
