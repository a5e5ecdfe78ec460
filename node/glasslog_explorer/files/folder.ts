/** Decide which of the given files belong to a model's folder, and under which names (specs/protocol/weights.md, K5). */

export const FILES_MAX = 1000;
export const PROOF_NAME = "glasslog.proof";
/** The media type of an empty file that stands for a file or folder that the browser could not open. */
export const UNREADABLE = "application/x-unreadable";

const VERSION_CONTROL = /^\.(?:git|gitattributes|gitignore)$|^\.(?:git|hg|svn)\//;
const DOWNLOAD =
  /^\.(?:cache\/)?huggingface\/(?:\.gitignore(?:\.lock)?|CACHEDIR\.TAG|trees\/[0-9a-f]{40}\.json|(?:download|upload)\/.+\.(?:metadata|lock|incomplete))$|^\.glasslog\.proof\.[0-9a-f]{16}$/s;

/** Return whether `glasslog publish` and `glasslog verify` ignore a path within a model's folder. */
export function isMetadata(name: string): boolean {
  return name === PROOF_NAME || VERSION_CONTROL.test(name) || DOWNLOAD.test(name);
}
