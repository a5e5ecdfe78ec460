/** Format values for sentences: truncated names, dates and sequences of sentences. */

import { type Filling, type Said, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { Resource, Withdrawal } from "./declarations.ts";
import type { Pin } from "./types.ts";

/** Characters of a name inside a sentence. */
const NAME_MAX = 80;

export function cut(text: string, most = NAME_MAX): string {
  const letters = [...text];
  return letters.length <= most ? text : `${letters.slice(0, most - 1).join("")}…`;
}

/** Return what something is called: its name, or else the beginning of its digest. */
export function call(name: string | undefined, digest: Uint8Array | string = ""): string {
  return name ? cut(name) : `${(typeof digest === "string" ? digest : toHex(digest)).slice(0, 16)}…`;
}

/** Return what a statement calls something: by name, by address, or by any digest. */
export function callResource({ name, uri, digest = {} }: Resource): string {
  return call(name || uri, Object.values(digest)[0]);
}

/** Return a date or a time of a predicate as a language tells it. */
export function when(text: string): Filling {
  return { time: Date.parse(text), clock: text.includes("T") };
}

/** Return sentences that follow one another as one. What is not a sentence is left out. */
export function inRow(first: Said, ...more: (Said | false | null | undefined)[]): Said {
  const others = more.filter((one) => !!one);
  return others.length ? say("site.claims.text", { text: { sentences: [first, ...others] } }) : first;
}

/** Return from when and why something is withdrawn, as the sentences about that take it. */
export function sinceAndWhy({ since, reason }: Withdrawal): Said["values"] {
  return { since: when(since), reason: say(`site.claims.reason.${reason}`) };
}

/** Return a key that is the same for sentences that say the same. */
export function keyOf(said: Said): string {
  return JSON.stringify(said, (_, value) => (typeof value === "bigint" ? String(value) : value));
}

/** Return a pinned base's repository and abbreviated commit. */
export function callPin({ repository, commit }: Pin): string {
  return `${repository}@${commit.slice(0, 12)}`;
}

/** Return how something came from a source, as a phrase such as "fine-tuned from X, by name only". */
export function describeOrigin(relation: string, name: Filling, isByName = false): Said {
  const key = { "continued-from": "base", "trained-on": "data" }[relation] ?? relation;
  const origin = say(`model.origin.${key}`, { name });
  return isByName ? say("model.origin.by-name", { origin }) : origin;
}
