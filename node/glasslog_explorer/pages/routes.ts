/** Build page URLs. They are fragments after `#`, which a browser never sends to the server. */

import type { ArtifactRef } from "../claims/index.ts";
import { toHex } from "../verifier/bytes.ts";

export function href(page: string, argument: string | number = ""): string {
  return `#/${page}${argument === "" ? "" : `/${encodeURIComponent(String(argument).toWellFormed())}`}`;
}

/** Return the URL of an artifact's page, with its author's claim selected; null if it has no page. */
export function hrefOf(artifact: ArtifactRef): string | null {
  if (artifact.kind === "run") return artifact.index === null ? null : href("entry", artifact.index);
  if (!artifact.digest.length) return null;
  return (
    href(artifact.kind, toHex(artifact.digest)) + (artifact.author ? `/${encodeURIComponent(artifact.author)}` : "")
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

export function goTo(place: string): void {
  if (location.hash === place) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = place;
}
