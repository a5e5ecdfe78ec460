/**
 * Parse in-toto statements as stored in the log (specs/log.md, L4), under both rules versions (specs/epochs.md, Y17).
 */

import { sha256 } from "./bytes.ts";
import { DEPTH_MAX, decode, isMap } from "./cbor.ts";
import { Refusal } from "./refusal.ts";
import type { Statement, Subject, Value } from "./types.ts";

export const STATEMENT_BYTES_MAX = 60_000;
const SUBJECTS_MAX = 64;
const TYPE = "https://in-toto.io/Statement/v1";
const MEMBERS = ["_type", "subject", "predicateType", "predicate"];

/** Return the statement that these bytes are, by a version of the rules. Version 2 takes all that version 1 takes. */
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
  return { id: sha256(data), type, subjects: subject.map((one) => readSubject(one, version)), predicate, value };
}

function readSubject(subject: Value, version: number): Subject {
  if (!isMap(subject)) refuse("a subject is not a map");
  const { name = "", digest } = subject;
  if (typeof name !== "string" || (version === 1 && !name)) refuse("a subject has no name");
  const digests = isMap(digest) ? Object.entries(digest) : [];
  const isDigest = (one: Value) => (typeof one === "string" || one instanceof Uint8Array) && one.length > 0;
  if (!digests.length || !digests.every(([algorithm, one]) => algorithm && isDigest(one))) {
    refuse("a subject has no digest");
  }
  return { name, digest: digest as Subject["digest"] };
}

/** Bytes stand exactly where JSON has hexadecimal in a map named `digest`. */
function checkStrings(value: Value, isDigest: boolean): void {
  if (value instanceof Uint8Array) refuse("it has bytes outside a digest");
  if (Array.isArray(value)) for (const one of value) checkStrings(one, false);
  if (!isMap(value)) return;
  for (const [name, one] of Object.entries(value)) {
    if (isDigest && one instanceof Uint8Array && one.length) continue;
    if (isDigest && typeof one === "string" && /^([0-9a-f]{2})+$/.test(one)) refuse("a digest is text, not bytes");
    checkStrings(one, name === "digest");
  }
}

function refuse(fault: string): never {
  throw new Refusal("unreadable", `not a statement: ${fault}`);
}
