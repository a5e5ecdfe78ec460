/** Build page URLs. They are fragments after `#`, which a browser never sends to the server. */

import type { Thing } from "../claims/index.ts";
import { toHex } from "../verifier/bytes.ts";

export function href(page: string, argument: string | number = ""): string {
  return `#/${page}${argument === "" ? "" : `/${encodeURIComponent(String(argument).toWellFormed())}`}`;
}

/** Return the page of a thing, with its author's claim selected; null if it has none. */
export function hrefOf(thing: Thing): string | null {
  if (thing.kind === "run") return thing.index === null ? null : href("entry", thing.index);
  if (!thing.digest.length) return null;
  return href(thing.kind, toHex(thing.digest)) + (thing.author ? `/${encodeURIComponent(thing.author)}` : "");
}

export function readPlace(): { page: string; argument: string } {
  const [, page = "", argument = ""] = location.hash.match(/^#\/([^/]*)\/?(.*)$/) ?? [];
  try {
    return { page, argument: decodeURIComponent(argument) };
  } catch {
    return { page, argument };
  }
}

export function goTo(place: string): void {
  if (location.hash === place) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = place;
}
