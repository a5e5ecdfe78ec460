/** The addresses of pages. They stand behind `#`, which a browser tells no server. */

import type { Thing } from "../claims/index.ts";
import { toHex } from "../verifier/bytes.ts";

export function href(page: string, argument: string | number = ""): string {
  return `#/${page}${argument === "" ? "" : `/${encodeURIComponent(String(argument).toWellFormed())}`}`;
}

/** Return where a thing is told of, null where nothing is. */
export function hrefOf(thing: Thing): string | null {
  if (thing.index === null) return null;
  return thing.kind === "run" ? href("entry", thing.index) : href(thing.kind, toHex(thing.digest));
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
