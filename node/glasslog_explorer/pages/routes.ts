/** Build and parse page URLs. They are fragments after `#`, which a browser never sends to the server. */

import { type ArtifactRef, addressOf } from "../claims/index.ts";
import { fromHex, toHex } from "../verifier/bytes.ts";

export function href(page: string, argument: string | number = ""): string {
  return `#/${page}${argument === "" ? "" : `/${encodeURIComponent(String(argument).toWellFormed())}`}`;
}

/** Return the URL of an artifact's page, with its author's claim selected; null if it has no page. */
export function hrefOf(artifact: ArtifactRef): string | null {
  if (artifact.pinned) return href("pin", artifact.pinned.index);
  if (artifact.kind === "run") return artifact.index === null ? null : href("entry", artifact.index);
  if (!artifact.digest.length) return null;
  return (
    href(artifact.kind, toHex(addressOf(artifact))) + (artifact.author ? `/${encodeURIComponent(artifact.author)}` : "")
  );
}

export function readPlace(): { page: string; argument: string } {
  const [, page = "", argument = ""] = location.hash.match(/^#\/([^/]*)\/?(.*)$/) ?? [];
  try {
    return { page, argument: decodeURIComponent(argument) };
  } catch {
    return { page, argument };
  }
}

const DIGITS = "((?:[0-9a-f]{2}){16,64})";
const PASTED = [`^(?:.*[:=] ?|0x)?${DIGITS}$`, `^${DIGITS} .*$`].map((form) => new RegExp(form, "i"));

/** Extract a digest from pasted text: bare, grouped, after an algorithm prefix, or before a file name. */
export function readDigest(text: string): Uint8Array | null {
  const ungrouped = /^[0-9a-f\s:]+$/i.test(text) ? text.replace(/[\s:]/g, "") : text;
  const hex = PASTED.map((form) => ungrouped.match(form)?.[1]).find(Boolean);
  return hex ? fromHex(hex.toLowerCase()) : null;
}

export function goTo(place: string): void {
  if (location.hash === place) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = place;
}
