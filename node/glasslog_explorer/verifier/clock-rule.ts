/**
 * Read validators' declarations that they follow the clock rule, which give dates a lower bound (O5).
 */

import type { LocatedLeaf } from "./block-search.ts";
import { equal } from "./bytes.ts";
import { isFloat, isMap } from "./cbor.ts";
import { kindOf, readLeafOf } from "./leaves.ts";
import { attempt, Refusal } from "./refusal.ts";
import { areDigests } from "./statement.ts";
import type { Value, ValueMap } from "./types.ts";

export const RULES = "urn:glasslog:predicate:validator-rules:v1";
const WITHDRAWAL = "urn:glasslog:predicate:withdrawal:v1";
const REASONS = ["error", "superseded", "rights", "consent-revoked", "safety", "order", "contamination", "other"];
/** A validator that declares and withdraws the rule this often no longer counts as following it. */
const CHANGES_MAX = 256;

/** The types of the entries that `readVote` reads. */
export const VOTE_TYPES = [RULES, WITHDRAWAL];

/** An author's declaration, with this attestation ID, that it follows the clock rule; or its withdrawal. */
export interface Vote {
  author: string;
  id: Uint8Array;
  follows: boolean;
}

/** Parse a leaf as a clock rule declaration or withdrawal, if its predicate matches specs/reference/schemas/. */
export function readVote(leaf: Uint8Array): Vote | null {
  const entry = kindOf(leaf) === "statement" ? attempt(() => readLeafOf("statement", leaf)) : null;
  if (entry === null || entry instanceof Refusal) return null;
  const { author, statement } = entry;
  const { evidence = [], times, target } = statement.predicate;
  if (!Array.isArray(evidence) || evidence.length > 4096 || !evidence.every(isResource)) return null;
  if (statement.type === RULES) {
    const isCount = (typeof times === "number" || typeof times === "bigint") && !isFloat(statement.predicate, "times");
    return isCount && times >= 1 ? { author, id: statement.id, follows: true } : null;
  }
  const id = isMap(target) && isMap(target.digest) && target.digest.glasslogStatementV1;
  const withdraws = statement.type === WITHDRAWAL && id instanceof Uint8Array && isWithdrawal(statement.predicate);
  return withdraws ? { author, id, follows: false } : null;
}

function isWithdrawal({ target, reason, since, supersededBy, description }: ValueMap): boolean {
  const day = typeof since === "string" && /^\d{4}-\d\d-\d\d$/.test(since) ? new Date(since).toJSON() : null;
  return (
    isResource(target) &&
    REASONS.some((known) => known === reason) &&
    day?.slice(0, 10) === String(typeof since === "string" && since) &&
    (supersededBy === undefined || isResource(supersededBy)) &&
    mayBeText(description, 2000)
  );
}

function isResource(value: Value | undefined): boolean {
  if (!isMap(value)) return false;
  const { name, uri, digest, mediaType, downloadLocation, annotations } = value;
  return (
    [name, uri, digest].some((value) => value !== undefined) &&
    [name, mediaType].every((value) => mayBeText(value, 255)) &&
    [uri, downloadLocation].every((value) => mayBeText(value, 2000, /^[A-Za-z][A-Za-z0-9+.-]*:[!-~]+$/)) &&
    (digest === undefined || (isMap(digest) && areDigests(Object.entries(digest)))) &&
    (annotations === undefined || isMap(annotations))
  );
}

function mayBeText(value: Value | undefined, limit: number, form = /./s): boolean {
  return value === undefined || (typeof value === "string" && [...value].length <= limit && form.test(value));
}

/** Return the leaves of the declarations that remain in force after all these votes, in log order. */
export function activeDeclarations(
  votes: readonly (LocatedLeaf & Vote)[],
  validators: readonly string[],
): LocatedLeaf[] {
  const changes = new Map(validators.map((name) => [name, 0]));
  const stands = new Map<string, LocatedLeaf & Vote>();
  for (const vote of votes) {
    const [count, last] = [changes.get(vote.author) ?? CHANGES_MAX, stands.get(vote.author)];
    if (count === CHANGES_MAX || (last !== undefined && equal(last.id, vote.id)) === vote.follows) continue;
    changes.set(vote.author, count + 1);
    stands.delete(vote.author);
    if (vote.follows && count + 1 < CHANGES_MAX) stands.set(vote.author, vote);
  }
  return [...stands.values()];
}
