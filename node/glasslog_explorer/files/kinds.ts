/** Recognise what dropped files are, which decides the page that checks them. `any_proof.py` has the same labels. */

import { attempt, FileError, readBytes } from "./file-reader.ts";

/** An answer may follow the headers and the text of an email. */
const HEAD_BYTES = 1 << 20;

/** "other" is any proof that only `glasslog verify` checks, and "damaged" has only the name of a proof. */
export type ProofKind = "model-proof" | "bundle" | "tlog-proof" | "checkpoint" | "receipts" | "other" | "damaged";
/** Null is any other file: a part of a model, or a record of a dataset. */
export type FileKind = ProofKind | "weights" | "answer" | "article" | null;

/** Each pattern is matched against the first bytes, as Latin-1. */
const BY_CONTENT: [FileKind, RegExp][] = [
  ["weights", /^(?:GGUF|.{4}\0{4}\{)/s],
  ["model-proof", /^.{2,3}glasslog\/model-proof\//s],
  ["bundle", /^.{2,3}glasslog\/(?:publisher-)?bundle\//s],
  ["other", /^.{2,3}glasslog\/(?:(?:tensor|step|record)-proof|envelope|openings|case)\//s],
  ["other", /^(?:glasslog (?:journal|coins table) v|\{\s*"format": "glasslog-report\/)/],
  ["receipts", /^\xd2\x84[@-Y]/],
  ["tlog-proof", /^c2sp\.org\/tlog-proof@v1/],
  ["checkpoint", /^[!-~]+\r?\n\d+\r?\n[\w+/]{43}=\r?\n/],
];
const BY_NAME: [FileKind, RegExp][] = [
  ["damaged", /\.(?:proof|bundle|tlog-proof)$/i],
  ["weights", /\.(?:safetensors|gguf|onnx|pt|pth|ckpt)$/i],
  ["article", /\.(?:txt|text|md|html?|rtf|docx?|odt|pdf)$/i],
];

export function isProof(kind: FileKind | undefined): kind is ProofKind {
  return !!kind && kind !== "weights" && kind !== "answer" && kind !== "article";
}

/** Runs in a worker. */
export async function recogniseFiles(files: readonly File[]): Promise<FileKind[]> {
  const kinds: FileKind[] = [];
  for (const file of files) kinds.push(await recognise(file));
  return kinds;
}

async function recognise(file: File): Promise<FileKind> {
  const head = await attempt(() => readBytes(file, 0, HEAD_BYTES));
  if (head instanceof FileError) return null;
  const start = String.fromCharCode(...head.subarray(0, 512));
  const byContent = BY_CONTENT.find(([, pattern]) => pattern.test(start));
  if (byContent) return byContent[0];
  // Without its zeros, the label in UTF-16 is the same.
  const text = new TextDecoder().decode(head.filter(Boolean));
  if (/glasslog\/text-(?:answer|question)\/v/i.test(text)) return "answer";
  return BY_NAME.find(([, pattern]) => pattern.test(file.name))?.[0] ?? null;
}
