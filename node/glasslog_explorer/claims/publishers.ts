/** Describe publishers, and what they attest about other authors' work (specs/protocol/publishers.md, PB8 and PB11). */

import type { CreditedEntry, Finder, SearchResult } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { fromHex, toHex } from "../verifier/bytes.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import { type Claim, distinct, inLogOrder } from "./claim.ts";
import type { Branch } from "./types.ts";

/** Limits: the entries in the separate list, and the training runs whose replays are sought for it. */
const LISTED = 8;
const RUNS_MAX = 3;

/** Return publishers' entries that have any of these digests, but those of `author`. They decide no answer. */
export async function listUnweighed(
  finder: Finder,
  digests: readonly Uint8Array[],
  author?: string | null,
): Promise<SearchResult> {
  const found = await Promise.all(
    distinct(digests, toHex).map((digest) =>
      finder.find(
        { by: "digest", digest, as: ["subject", "mention"], from: "publishers", except: author },
        { most: LISTED },
      ),
    ),
  );
  const entries = inLogOrder(found.flatMap((result) => result.entries));
  return {
    entries: entries.slice(0, LISTED),
    hasMore: entries.length > LISTED || found.some(({ hasMore }) => hasMore),
  };
}

/** Like `listUnweighed`, for the root of a lineage tree, its attestation and the runs that produced it. */
export async function listUnweighedAbout(finder: Finder, { thing, branches }: Branch): Promise<SearchResult> {
  const entry = thing.index === null ? null : await finder.entry(thing.index);
  const runs = branches.filter((branch) => branch.thing.kind === "run").slice(0, RUNS_MAX);
  return listUnweighed(finder, [thing.digest, ...listIds(entry), ...runs.map((run) => run.thing.digest)], thing.author);
}

/** Return the IDs by which others can cite an entry. */
export function listIds(entry: CreditedEntry | null): Uint8Array[] {
  return [entry?.statement, entry?.relayed?.envelope].flatMap((statement) => statement?.id ?? []);
}

/** Return the author that a reader means by a member's name, or by any name or the hexadecimal ID of a publisher. */
export async function toAuthor(finder: Finder, given: string | undefined): Promise<string | undefined> {
  if (given === undefined) return undefined;
  return (await finder.publisher(/^[0-9a-f]{64}$/i.test(given) ? fromHex(given) : given))?.author ?? given;
}

/**
 * Return the name or ID by which a reader identified an author (VD3); undefined for the default.
 * Every link has the author's first name, even after a move to another sponsor, so that name is no choice of the reader.
 */
export function toTrustedAs(given: string | undefined, author: string | null): string | undefined {
  return given === author ? undefined : given;
}

/** Return the members who sponsor a claim's author, now or earlier. None is a second party for it. */
export function listSponsors({ entry }: Claim): (string | null)[] {
  return entry.relayed?.publisher.names.map(({ name }) => sponsorOf(name)) ?? [];
}

/** Say that an envelope is disowned, rejected or unchecked; null if it counts, and for any other entry. */
export function describeStanding({ author, relayed, rejection }: CreditedEntry): Sentence | null {
  if (rejection) {
    const cause = [rejection.code, rejection.message].filter(Boolean).join(" ");
    return say(rejection.code ? "site.publisher.rejected" : "site.publisher.unchecked", { author: author.name, cause });
  }
  if (!relayed || relayed.disownedAt === null) return null;
  return say("site.publisher.disowned", { author: author.name, index: String(relayed.disownedAt) });
}
