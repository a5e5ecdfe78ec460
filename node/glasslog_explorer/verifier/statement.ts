/**
 * Parse in-toto statements as stored in the log (L4), under both rules versions (Y17).
 */

import { sha256 } from "./bytes.ts";
import { DEPTH_MAX, decode, isMap } from "./cbor.ts";
import { Refusal } from "./refusal.ts";
import type { Statement, Subject, Value } from "./types.ts";

export const STATEMENT_BYTES_MAX = 60_000;
const SUBJECTS_MAX = 64;
const TYPE = "https://in-toto.io/Statement/v1";
const MEMBERS = ["_type", "subject", "predicateType", "predicate"];

/** Parse a statement under a version of the rules. Version 2 accepts everything that version 1 accepts. */
export function readStatement(data: Uint8Array, version = 2): Statement {
  if (data.length > STATEMENT_BYTES_MAX) refuse(`it has more than ${STATEMENT_BYTES_MAX} bytes`);
  const value = decode(data, { depth: DEPTH_MAX - 1 });
  if (!isMap(value) || value._type !== TYPE) refuse(`its _type is not ${TYPE}`);
  const { subject, predicateType: type, predicate = Object.create(null) } = value;
  if (version === 1 && Object.keys(value).some((name) => !MEMBERS.includes(name))) refuse("it has an unknown field");
  if (typeof type !== "string" || !/^[A-Za-z][A-Za-z0-9+.-]*:[!-~]+$/.test(type))
    refuse("its predicateType is not a URI");
  if (!isMap(predicate)) refuse("its predicate is not a map");
  if (!Array.isArray(subject) || !subject.length || subject.length > SUBJECTS_MAX) {
    refuse(`it does not have 1 to ${SUBJECTS_MAX} subjects`);
  }
  checkStrings(value, false);
  return { id: sha256(data), type, subjects: subject.map((value) => readSubject(value, version)), predicate, value };
}

/** Return whether these are the fields of a valid digest set: at least one, with no empty name or value. */
export function areDigests(digests: readonly [string, Value][]): boolean {
  const isDigest = (value: Value) => (typeof value === "string" || value instanceof Uint8Array) && value.length > 0;
  return digests.length > 0 && digests.every(([algorithm, value]) => algorithm !== "" && isDigest(value));
}

function readSubject(subject: Value, version: number): Subject {
  if (!isMap(subject)) refuse("a subject is not a map");
  const { name = "", digest } = subject;
  if (typeof name !== "string" || (version === 1 && !name)) refuse("a subject has no name");
  const digests = isMap(digest) ? Object.entries(digest) : [];
  if (!areDigests(digests)) refuse("a subject has no digest");
  return { name, digest: digest as Subject["digest"] };
}

/** Byte strings are allowed exactly where JSON has hexadecimal in a map named `digest`. */
function checkStrings(value: Value, isDigest: boolean): void {
  if (value instanceof Uint8Array) refuse("it has bytes outside a digest");
  if (Array.isArray(value)) for (const candidate of value) checkStrings(candidate, false);
  if (!isMap(value)) return;
  for (const [name, candidate] of Object.entries(value)) {
    if (isDigest && candidate instanceof Uint8Array && candidate.length) continue;
    if (isDigest && typeof candidate === "string" && /^([0-9a-f]{2})+$/.test(candidate))
      refuse("a digest is text, not bytes");
    checkStrings(candidate, name === "digest");
  }
}

function refuse(fault: string): never {
  throw new Refusal("unreadable", `not a statement: ${fault}`);
}
