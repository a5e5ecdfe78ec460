/** Decide which of the given files belong to a model's folder, and under which names (specs/protocol/weights.md, K5). */

import type { NamedFile } from "./types.ts";

export const FILES_MAX = 1000;
export const PROOF_NAME = "glasslog.proof";
export const SIGNATURE_NAME = "model.sig";
const SIGNATURE_BYTES_MAX = 16 << 20;
/** The media type of an empty file that stands for a file or folder that the browser could not open. */
export const UNREADABLE = "application/x-unreadable";

const CACHE_BLOB = /(?:^|\/)models--[^/]+\/blobs\//;
const VERSION_CONTROL = /^\.(?:git|gitattributes|gitignore)$|^\.(?:git|hg|svn)\//;
const DOWNLOAD =
  /^\.(?:cache\/)?huggingface\/(?:\.gitignore(?:\.lock)?|CACHEDIR\.TAG|trees\/[0-9a-f]{40}\.json|(?:download|upload)\/.+\.(?:metadata|lock|incomplete))$|^\.glasslog\.proof\.[0-9a-f]{16}$/s;

/** Return whether `glasslog publish` and `glasslog verify` ignore a path within a model's folder. */
export function isMetadata(name: string): boolean {
  return name === PROOF_NAME || VERSION_CONTROL.test(name) || DOWNLOAD.test(name);
}

/** Return whether the files include an OpenSSF signature, which `glasslog verify` accepts even if it is not released. */
export async function hasSignature(files: readonly NamedFile[]): Promise<boolean> {
  const file = files.find(({ name }) => name === SIGNATURE_NAME)?.file;
  if (!file || file.size > SIGNATURE_BYTES_MAX) return false;
  try {
    const { mediaType } = JSON.parse(await file.text());
    return typeof mediaType === "string" && mediaType.startsWith("application/vnd.dev.sigstore.bundle");
  } catch {
    return false;
  }
}

/** What the reader chose, as `glasslog verify` would see it. */
export interface Selection {
  /** The folder's path from the one that the reader chose; null for loose files, which need not be all of a model. */
  folder: string | null;
  files: NamedFile[];
  proof: File | null;
  /** How many version-control and download files were left out. */
  ignored: number;
}

function pathOf({ name, webkitRelativePath: path }: File): string {
  if (!path) return name;
  // In the path, Chromium turns each backslash into a slash. A file would then pass for one in a subfolder.
  if (name.includes("\\")) return path.slice(0, -name.length) + name;
  return path;
}

/** Return whether the browser gave nothing of a folder, or only the nameless contents of a Hugging Face cache. */
export function hasOnlyLinks(given: readonly File[]): boolean {
  return given.every(({ type }) => type === UNREADABLE) || given.some((file) => CACHE_BLOB.test(pathOf(file)));
}

/** Name each file relative to a folder, by default the chosen one, and set the proof and the metadata aside. */
export function selectFiles(given: readonly File[], folder = findTop(given)): Selection {
  const prefix = folder === null ? "" : `${folder}/`;
  const inside = given.filter((file) => pathOf(file).startsWith(prefix));
  const named = inside.map((file) => ({ file, name: pathOf(file).slice(prefix.length) }));
  const isBesideOnlyFile = (name: string) =>
    named.length === 2 && named.some((other) => name === `${other.name}.proof`);
  const proof = named.find(({ name }) => name === PROOF_NAME || isBesideOnlyFile(name));
  const files = named.filter((file) => file !== proof && !isMetadata(file.name));
  return { folder, files, proof: proof?.file ?? null, ignored: named.length - files.length - (proof ? 1 : 0) };
}

/** Return the folder that has all these files; null if there is none. */
function findTop(given: readonly File[]): string | null {
  const paths = given.map(pathOf);
  const top = /^([^/]+)\//.exec(paths[0] ?? "")?.[1];
  return top !== undefined && paths.every((path) => path.startsWith(`${top}/`)) ? top : null;
}
