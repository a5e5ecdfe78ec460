/** Format values for sentences: truncated names, dates and sequences of sentences. */

import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { HubReference } from "./artifact-ref.ts";
import type { Pin, Resource, Withdrawal } from "./declarations.ts";

/** The most characters of a name inside a sentence. */
const NAME_MAX = 80;
const SOURCE_MAX = 200;

export function truncate(text: string, limit = NAME_MAX): string {
  // An author's text must not close the quotation marks around it.
  const letters = [...text.replaceAll("“", "‘").replaceAll("”", "’")];
  return letters.length <= limit ? letters.join("") : `${letters.slice(0, limit - 1).join("")}…`;
}

/** Return the name if there is one, else the abbreviated digest. */
export function displayName(name: string | undefined, digest: Uint8Array | string = ""): string {
  return name ? truncate(name) : `${(typeof digest === "string" ? digest : toHex(digest)).slice(0, 16)}…`;
}

/** Return `NAME@VERSION`, or the name alone. */
export function addVersion(name: string, version: string | undefined): string {
  return version === undefined ? name : `${name}@${truncate(version)}`;
}

/** Return a resource's name, else its URI, else any of its digests. */
export function resourceName({ name, uri, digest = {} }: Resource): string {
  return displayName(name || uri, Object.values(digest)[0]);
}

/** Convert a predicate's date or timestamp into a value that is rendered in the reader's language. */
export function formatDate(text: string): SentenceValue {
  return { time: Date.parse(text), clock: text.includes("T") };
}

/** Join sentences into one, skipping the absent ones. */
export function joinSentences(first: Sentence, ...more: (Sentence | false | null | undefined)[]): Sentence {
  const others = more.filter((sentence) => !!sentence);
  return others.length ? say("site.claims.text", { text: { sentences: [first, ...others] } }) : first;
}

/** Return a withdrawal's date and reason as sentence values. */
export function withdrawalValues({ since, reason }: Withdrawal): Sentence["values"] {
  return { since: formatDate(since), reason: say(`site.claims.reason.${reason}`) };
}

/** Return a deduplication key for a sentence. */
export function sentenceKey(sentence: Sentence): string {
  return JSON.stringify(sentence, (_, value) => (typeof value === "bigint" ? String(value) : value));
}

/** Return a Hub reference's repository and abbreviated commit. */
export function formatHubReference({ repository, commit }: HubReference): string {
  return `${repository}@${commit.slice(0, 12)}`;
}

/** Return a pin's source with its abbreviated commit. */
export function formatSource({ source, commit }: Pin): string {
  return truncate(source, SOURCE_MAX) + (commit ? `@${commit.slice(0, 12)}` : "");
}

/** Describe an artifact's relation to a source, in a phrase such as "fine-tuned from X, by name only". */
export function describeOrigin(relation: string, name: SentenceValue, isByName = false): Sentence {
  const key = { "continued-from": "base", "trained-on": "data" }[relation] ?? relation;
  const origin = say(`model.origin.${key}`, { name });
  return isByName ? say("model.origin.by-name", { origin }) : origin;
}

/** Join the first `most` names, and count the others. */
export function listFirstNames(names: readonly SentenceValue[], most: number): Sentence {
  const shown = { list: names.slice(0, most) };
  return names.length > most
    ? say("model.card.and", { names: shown, count: names.length - most })
    : say("site.claims.text", { text: shown });
}
