/** Compare local files with a model attestation, as `glasslog verify` does (node/glasslog_api/verify/files/model_files.py). */

import { digestOf, TENSORS } from "../claims/claim.ts";
import type { Model as ModelPredicate } from "../claims/declarations.ts";
import type { Sentence } from "../sentences.ts";
import { compare, equal, fromHex, fromUtf8, sha256, toHex, utf8 } from "../verifier/bytes.ts";
import { isMetadata, SIGNATURE_NAME } from "./folder.ts";
import type { Proof } from "./proof.ts";
import type { FileDigest, FileDigests } from "./types.ts";

/** The fields that a model attestation and a pin have in common. */
type Model = Pick<ModelPredicate, "files" | "manifest" | "contentRoot" | "reading" | "evidence">;
type Listed = Model["files"][number];

export interface LocalFiles extends FileDigests {
  isFolder: boolean;
  proof: Proof | null;
  /** The file `model.sig` is a Sigstore bundle. */
  hasSignature: boolean;
  /** Why the page cannot verify these files even if they match, such as a reference in their configuration. */
  doubts: Sentence[];
  /** Set the `sha256` of these files, where it is not yet known. */
  addSha256(files: readonly FileDigest[]): Promise<void>;
}

export interface FileRow {
  name: string;
  state: "changed" | "extra" | "missing" | "unreadable" | "same";
  local?: FileDigest;
  /** The local name differs from the attested one in case or Unicode form. Only some file systems ignore that. */
  isRespelled?: boolean;
  /** The attested size, if the attestation has one. */
  published?: number;
}

export interface FileComparison {
  /** Null if the attestation has no list of files, or only the digest of a list that is not at hand. */
  rows: FileRow[] | null;
  /** The attestation has only the digest of its list, and these files give another. */
  isOtherList: boolean;
  /** Whether the local tensors have the attested content root; null if this page cannot tell. */
  weights: { isSame: boolean; tensors: number } | null;
  /** An OpenSSF signature that is not in the attestation was left out. */
  skipsSignature?: boolean;
}

/** `hasSizes` is false for an imported model signature, which lists digests only. */
export async function compareFiles(model: Model, local: LocalFiles, hasSizes = true): Promise<FileComparison> {
  const whole = await compareAll(model, local, hasSizes);
  const isUnreleased = whole.rows?.some(({ name, state }) => name === SIGNATURE_NAME && state === "extra");
  if (!local.hasSignature || !(isUnreleased || whole.isOtherList)) return whole;
  const files = local.files.filter(({ name }) => name !== SIGNATURE_NAME);
  const rest = await compareAll(model, { ...local, files }, hasSizes);
  return rest.rows ? { ...rest, skipsSignature: true } : whole;
}

async function compareAll(model: Model, local: LocalFiles, hasSizes: boolean): Promise<FileComparison> {
  const [weights, manifest] = [compareWeights(model, local), digestOf(model.manifest, "sha256")];
  const attached = manifest && local.proof?.attachments.find((attachment) => equal(attachment.sha256, manifest));
  const listed = (model.manifest ? readManifest(attached?.data) : model.files).filter(({ name }) => !isMetadata(name));
  if (listed.length) {
    const rows = await compareListed(listed, local, hasSizes);
    const mayBeAbsent = !weights?.isSame && isOtherVariant(model, rows, local);
    return { rows, isOtherList: false, weights: mayBeAbsent ? null : weights };
  }
  if (!manifest) return { rows: null, isOtherList: false, weights };
  await local.addSha256(local.files);
  const digest = digestManifest(local.files);
  if (!digest || !equal(digest, manifest)) return { rows: null, isOtherList: digest !== null, weights };
  const rows = local.files.map((file): FileRow => ({ name: file.name, state: "same", local: file }));
  return { rows, isOtherList: false, weights };
}

async function compareListed(listed: readonly Listed[], local: LocalFiles, hasSizes: boolean): Promise<FileRow[]> {
  const attested = new Map(listed.map((file) => [file.name, file]));
  const algorithm = [...attested.values()].every((file) => digestOf(file, "blake3")) ? "blake3" : "sha256";
  const found = new Map(local.files.map((file) => [file.name, file]));
  const hasSize = (file: FileDigest, other?: Listed) => !!other && (!hasSizes || Number(other.bytes) === file.bytes);
  const matches = (file: FileDigest, other: Listed) => {
    const [digest, expected] = [file[algorithm], digestOf(other, algorithm)];
    return hasSize(file, other) && !!digest && !!expected && equal(digest, expected);
  };
  const single = !local.isFolder && local.files.length === 1 ? local.files[0] : undefined;
  const respelled = single ? [] : pairSpellings(attested, found);
  if (algorithm === "sha256") {
    const comparable = [...found].filter(([name, file]) => hasSize(file, attested.get(name)));
    await local.addSha256(single ? [single] : comparable.map(([, file]) => file));
  }
  if (single && !attested.has(single.name)) {
    // A single file may be renamed, but not to the name of another file of the release.
    const namesakes = listed.filter(({ name }) => name.endsWith(`/${single.name}`));
    const same = (namesakes.length ? namesakes : listed).find((other) => matches(single, other));
    const original = attested.size === 1 ? listed[0] : (same ?? namesakes[0]);
    if (original) found.set(original.name, single).delete(single.name);
  }
  return [...new Set([...attested.keys(), ...found.keys()])].sort().map((name): FileRow => {
    const [file, other] = [found.get(name), attested.get(name)];
    const published = other && hasSizes ? Number(other.bytes) : undefined;
    const row = { name, local: file, published, isRespelled: respelled.includes(name) };
    if (!other) return { ...row, state: "extra" };
    if (!file || (file.pointed?.isLfs && !matches(file, other))) return { ...row, state: "missing" };
    if (file.blake3 === null || file[algorithm] === null) return { ...row, state: "unreadable" };
    return { ...row, state: matches(file, other) ? "same" : "changed" };
  });
}

/** Move each added file to the missing name that differs only in case or Unicode form, and return those names. */
function pairSpellings(attested: ReadonlyMap<string, Listed>, found: Map<string, FileDigest>): string[] {
  const fold = (name: string) => name.normalize("NFC").toLowerCase();
  const added = new Map([...found].flatMap(([name, file]) => (attested.has(name) ? [] : [[fold(name), file]])));
  const paired: string[] = [];
  for (const name of attested.keys()) {
    const file = added.get(fold(name));
    if (!file || found.has(name)) continue;
    added.delete(fold(name));
    found.delete(file.name);
    found.set(name, file);
    paired.push(name);
  }
  return paired;
}

/** Return the subfolder that has most of the missing files, if the reader chose a folder above the model's. */
export function findSubfolder(rows: readonly FileRow[]): string | null {
  const missing = new Set(rows.filter(({ state }) => state === "missing").map(({ name }) => name));
  const extra = rows.filter(({ state }) => state === "extra");
  const folders = extra.flatMap(({ name }) => {
    const slashes = [...name.matchAll(/\//g)].map(({ index }) => index);
    return slashes.filter((at) => missing.has(name.slice(at + 1))).map((at) => name.slice(0, at));
  });
  const counts = [...Map.groupBy(folders, String)].map(([folder, { length }]) => ({ folder, length }));
  const [best] = counts.sort((one, other) => other.length - one.length);
  return best && 2 * best.length > rows.length - extra.length ? best.folder : null;
}

/** Return the name of the file whose tensors have the content root, if the attestation names one. */
function findMain({ evidence }: Model): string | undefined {
  return evidence.find(({ annotations }) => annotations?.role === "main" && Object.keys(annotations).length === 1)
    ?.name;
}

/** Return whether the local weights are released files, and the content root may be that of an absent one. */
function isOtherVariant(attested: Model, rows: readonly FileRow[], { model }: LocalFiles): boolean {
  if (rows.some(({ name, local }) => local && name === findMain(attested))) return false;
  const isReleased = (name: string) => rows.some(({ state, local }) => state === "same" && local?.name === name);
  return !!model && model.names.every(isReleased) && rows.some(({ state }) => state === "missing");
}

/** This counts even if all files match: the lineage is about the content root, so it must be the root of these files. */
function compareWeights(model: Model, local: LocalFiles): FileComparison["weights"] {
  const attested = digestOf(model.contentRoot, TENSORS);
  const main = findMain(model);
  const named = main === undefined ? undefined : local.models.find(({ names }) => names.includes(main));
  const hasMain = local.files.some(({ name }) => name === main);
  const found = hasMain ? named : local.isCertain && local.model;
  if (!attested || !found) return null;
  const isSame = equal(found.root, attested);
  // The explorer has only reading version 2, so another root says nothing against an attestation of a later one (K23).
  return isSame || model.reading === undefined ? { isSame, tensors: found.tensors } : null;
}

/** Return no files if the manifest is absent or malformed. */
function readManifest(data: Uint8Array | undefined): Listed[] {
  const readLine = (line: string): Listed => {
    const { name, bytes, digest } = JSON.parse(line);
    const digests = Object.entries<string>(digest).map(([algorithm, hex]) => [algorithm, fromHex(hex)]);
    return { name: String(name), bytes: Number(bytes), digest: Object.fromEntries(digests) };
  };
  try {
    return data ? (fromUtf8(data) ?? "").trimEnd().split("\n").map(readLine) : [];
  } catch {
    return [];
  }
}

/** Return the digest of the manifest that `glasslog publish` would write for these files; null if one is unreadable. */
export function digestManifest(files: readonly FileDigest[]): Uint8Array | null {
  const escapeUnit = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  let text = "";
  for (const file of files.toSorted((file, other) => compare(utf8(file.name), utf8(other.name)))) {
    if (!file.blake3 || !file.sha256) return null;
    const digest = `{"blake3": "${toHex(file.blake3)}", "sha256": "${toHex(file.sha256)}"}`;
    const name = JSON.stringify(file.name).replace(/[^ -~]/g, escapeUnit);
    text += `{"bytes": ${file.bytes}, "digest": ${digest}, "name": ${name}}\n`;
  }
  return sha256(utf8(text));
}
