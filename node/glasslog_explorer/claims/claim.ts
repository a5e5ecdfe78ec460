/** A claim: one parsed glasslog attestation with its log index and author (specs/claims.md, Q4). */

import { equal, toHex } from "../verifier/bytes.ts";
import type { Entry, Subject } from "../verifier/types.ts";
import type { Digests, Predicates, Resource } from "./declarations.ts";
import { type Kind, kindOf, readPredicate } from "./predicate-parser.ts";
import type { Pin, Thing } from "./types.ts";

export const TENSORS = "glasslogTensorsV1";
export const RECORDS = "glasslogRecordsV1";
export const HEAD = "glasslogHeadV1";
export const STATEMENT = "glasslogStatementV1";

/** The digest that each kind of thing is known by (specs/statements.md, V5). */
export const ALGORITHMS = { model: TENSORS, run: HEAD, dataset: RECORDS } satisfies Record<Thing["kind"], string>;

export type Claim<K extends Kind = Kind> = {
  [One in K]: {
    kind: One;
    said: Predicates[One];
    index: number;
    author: string;
    id: Uint8Array;
    subjects: Subject[];
    entry: Entry;
  };
}[K];

/** Anything that identifies content by digests: a subject, a resource, a commitment or a file. */
export type Digested = { digest?: Digests } | undefined;

const PINNED = /^pkg:huggingface\/((?:[\w.-]{1,96}\/)?[\w.-]{1,96})@([0-9a-f]{40})$/;
const READ = new WeakMap<Entry, Claim | null>();

/** Return an entry's claim, or null if it is not a readable glasslog attestation. */
export function readClaim(entry: Entry): Claim | null {
  if (!READ.has(entry)) {
    const { statement, index } = entry;
    const kind = statement && kindOf(statement);
    const said = kind && readPredicate(kind, statement.predicate);
    const claim = said && { kind, said, index, author: entry.author.name, id: statement.id, entry };
    READ.set(entry, claim && ({ ...claim, subjects: statement?.subjects } as Claim));
  }
  return READ.get(entry) ?? null;
}

export function only<K extends Kind>(claims: readonly Claim[], ...kinds: K[]): Claim<K>[] {
  return claims.filter((one) => kinds.includes(one.kind as K)) as Claim<K>[];
}

export function digestOf(what: Digested, algorithm: string): Uint8Array | null {
  const digest = what?.digest?.[algorithm];
  return digest instanceof Uint8Array ? digest : null;
}

/** Return what a reference pins (Q13). It needs a content root, and the same commit in its URI and digests. */
export function readPin(what: Resource, { author, index }: Claim): Pin | undefined {
  const [, repository, commit] = PINNED.exec(what.uri ?? "") ?? [];
  const digest = digestOf(what, "gitCommit");
  const isPinned = repository && digest && toHex(digest) === commit && digestOf(what, TENSORS);
  return isPinned ? { repository, commit, author, index } : undefined;
}

/** Return the first of a statement's subjects' digests of one algorithm. */
export function subjectOf(claim: { subjects: Subject[] }, algorithm: string): Uint8Array | null {
  return claim.subjects.map((one) => digestOf(one, algorithm)).find((one) => one !== null) ?? null;
}

/** Return whether something has this digest under this algorithm, or under any where that is null. */
export function has(what: Digested, algorithm: string | null, digest: Uint8Array): boolean {
  const digests = algorithm === null ? Object.values(what?.digest ?? {}) : [what?.digest?.[algorithm]];
  return digests.some((one) => one instanceof Uint8Array && equal(one, digest));
}

/** Return the first item of each key, in their order. */
export function distinct<T>(items: readonly T[], key: (item: T) => unknown): T[] {
  const seen = new Set<unknown>();
  return items.filter((item) => !seen.has(key(item)) && seen.add(key(item)));
}

/** Return each entry once, in the order of the log. */
export function inOrder<T extends { index: number }>(items: readonly T[]): T[] {
  return distinct(items, (one) => one.index).sort((one, other) => one.index - other.index);
}

/** Stable-sort the items so that those that satisfy the predicate come first. */
export function firstThose<T>(items: readonly T[], isFirst: (item: T) => boolean): T[] {
  return [...items.filter(isFirst), ...items.filter((item) => !isFirst(item))];
}

/** Query all items concurrently, and return the concatenated results. */
export async function gather<T, R>(items: readonly T[], ask: (item: T) => Promise<readonly R[]>): Promise<R[]> {
  return (await Promise.all(items.map(ask))).flat();
}
