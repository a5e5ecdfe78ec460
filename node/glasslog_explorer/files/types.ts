/** What is learnt of dropped files. All of it survives structured cloning, and what went wrong stands in `notes`. */

import type { Said } from "../sentences.ts";

/** Told now and then how much of the work is done. */
export type Progress = (done: number, all: number) => void;

export type Format = "safetensors" | "gguf";

export interface Digested {
  name: string;
  bytes: number;
  sha256: Uint8Array;
}

/** The notes take it that the log is searched for `root`, and for each digest in `files` and `pointers`. */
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

/** A matrix by the signs of its chosen rows and of its chosen columns (specs/imprints.md, F3). */
export interface Imprinted {
  rows: number;
  columns: number;
  signs: [Signs, Signs];
}

/** A matrix of a model at hand. `data` is its place in the file `name`, not a copy. */
export interface Matrix extends Imprinted {
  name: string;
  dtype: string;
  data: Blob;
}

/** What `compareImprints` needs of a model at hand. Without matrices there is nothing to compare: `notes` say why. */
export interface Imprint {
  matrices: Matrix[];
  notes: Said[];
}

/** What the model at hand has in common with one model of the log: a lead at best. */
export interface Link {
  said: Said;
  /** What was struck and why, and which other models match. */
  more: Said[];
  /** The content root of the log's model. */
  digest: Uint8Array | null;
  /** The entries that the sentences name, the imprint's own first. */
  indices: number[];
}

export interface Comparison {
  /** One for each imprint that matches anywhere, the linked ones first. `said` tells which are no link. */
  links: Link[];
  /** How many imprints of trained models were compared. */
  compared: number;
  /** The log has further imprints, which were not loaded. */
  hasMore: boolean;
  /** What the outcome is worth and what was left out; the notes of the `Imprint` are among them. */
  notes: Said[];
}
