/** Derive the search keys of a leaf and of a query (specs/protocol/search.md, J2 and J3). */

import { fromHex, sha256, toHex, utf8 } from "../verifier/bytes.ts";
import { isMap } from "../verifier/cbor.ts";
import { kindOf, readLeaf } from "../verifier/leaves.ts";
import { ENVELOPE_TYPE, KEY_SET_TYPE } from "../verifier/publishers.ts";
import { attempt, Refusal } from "../verifier/refusal.ts";
import type { Statement, Value } from "../verifier/types.ts";
import type { Query } from "./types.ts";
import { wordsOfName, wordsOfQuery } from "./words.ts";

/** Each role with the kind of its keys, in the order of the roles' numbers. */
const KINDS = {
  subject: "digest",
  mention: "digest",
  id: "digest",
  word: "word",
  author: "author",
  sealer: "author",
  type: "type",
  closing: "leaf",
} as const;

export type Role = keyof typeof KINDS;
export const ROLES = Object.keys(KINDS) as Role[];

/** A leaf's search terms by role. Digests are in hexadecimal. */
export type Terms = Readonly<Partial<Record<Role, readonly string[]>>>;

/** A value that a leaf must have, in any of these roles, which are of one kind. */
export interface QueryTerm {
  roles: readonly Role[];
  value: string;
}

/** A leaf matches if it has every term in `wanted`, and has this predicate `type` if one is given. */
export interface Question {
  wanted: readonly QueryTerm[];
  type?: string | undefined;
  /** The type that is sought inside envelopes. `where` checks it, so only stubs need it. */
  innerType?: string | undefined;
  /** Predicate types that do not match. */
  without?: readonly string[] | undefined;
  /** A further condition, which the index cannot answer. */
  where?: (statement: Statement) => boolean;
}

export function keyOf(role: Role, value: string): Uint8Array {
  return sha256(utf8(`${KINDS[role]}\0`), KINDS[role] === "digest" ? fromHex(value) : utf8(value));
}

export function isDigest({ roles }: QueryTerm): boolean {
  return roles.some((role) => KINDS[role] === "digest");
}

/** Return the search key bytes for a value of a statement's `digest` field. */
export function digestBytes(digest: Uint8Array | string): Uint8Array {
  if (typeof digest !== "string") return digest;
  return /^([0-9a-fA-F]{2})+$/.test(digest) ? fromHex(digest) : utf8(digest);
}

/** Compile a query; null if nothing can match it. The words of a name are sorted longest first. */
export function questionOf(query: Query): Question | null {
  const required = termsOfQuery(query);
  if (!required.length || !required.every(({ roles }) => roles.length)) return null;
  const without = query.from === "members" ? [ENVELOPE_TYPE, KEY_SET_TYPE] : undefined;
  // The member comes first, because only the first few terms are looked up in the index.
  const member: QueryTerm[] = query.member === undefined ? [] : [{ roles: ["author"], value: query.member }];
  return { wanted: [...member, ...required], type: query.type, without };
}

function termsOfQuery(query: Query): QueryTerm[] {
  switch (query.by) {
    case "digest":
      return [{ roles: query.as, value: toHex(query.digest) }];
    case "author":
      return [{ roles: ["author", "sealer"], value: query.author }];
    case "type":
      return [{ roles: ["type"], value: query.type }];
    case "name":
      return wordsOfQuery(query.text)
        .sort((word, other) => other.length - word.length)
        .map((value) => ({ roles: ["word"], value }));
  }
}

export function matchesQuestion(terms: Terms, { wanted, type, without }: Question): boolean {
  if (without?.includes(terms.type?.[0] ?? "")) return false;
  if (type !== undefined && terms.type?.[0] !== type) return false;
  return wanted.every(({ roles, value }) => roles.some((role) => terms[role]?.includes(value)));
}

export function termsOf(leaf: Uint8Array): Terms {
  const kind = kindOf(leaf);
  if (kind === "header" || kind === "ending") return { closing: [kind] };
  const read = kind === "statement" || kind === "sealed" ? attempt(() => readLeaf(leaf)) : null;
  if (read === null || read instanceof Refusal) return {};
  if (read.kind === "sealed") return { sealer: [read.author], id: [toHex(read.commitment)] };
  return read.kind === "statement" ? termsOfStatement(read.author, read.statement) : {};
}

export function termsOfStatement(author: string, { id, type, subjects, predicate }: Statement): Terms {
  const names = [...subjects.map(({ name }) => name), predicate.name].filter((name) => typeof name === "string");
  let words: string[] | undefined;
  return {
    subject: subjects.flatMap(({ digest }) => digestsIn(digest)),
    mention: mentionsIn(predicate),
    id: [toHex(id)],
    author: [author],
    type: [type],
    get word() {
      words ??= names.flatMap(wordsOfName);
      return words;
    },
  };
}

function mentionsIn(value: Value): string[] {
  if (Array.isArray(value)) return value.flatMap(mentionsIn);
  return isMap(value) ? [...digestsIn(value.digest), ...Object.values(value).flatMap(mentionsIn)] : [];
}

function digestsIn(digests: Value | undefined): string[] {
  return Object.values(isMap(digests) ? digests : {}).flatMap((value) =>
    (typeof value === "string" || value instanceof Uint8Array) && value.length ? [toHex(digestBytes(value))] : [],
  );
}
