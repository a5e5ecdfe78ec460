/** Verify admissions, key sets and envelopes, and credit publishers (specs/protocol/publishers.md, PB2 to PB8). */

import type { Digests, Predicates } from "../claims/declarations.ts";
import { type Kind, kindOf, readPredicate, TYPE_PREFIX } from "../claims/predicate-parser.ts";
import { equal, fromBase64, sha256, toHex } from "./bytes.ts";
import { decodeItem, encode, type Item, type Key } from "./cbor.ts";
import { isPublisherName } from "./fields.ts";
import { HASH_BYTES } from "./merkle.ts";
import { Refusal } from "./refusal.ts";
import { verifyEd25519 } from "./signatures.ts";
import { readStatement } from "./statement.ts";
import type { Credit, Member, Statement } from "./types.ts";

export const PUBLISHER = "glasslogPublisherV1";
export const ADMISSION_TYPE = `${TYPE_PREFIX}publisher:v1`;
export const KEY_SET_TYPE = `${TYPE_PREFIX}publisher-keys:v1`;
export const ENVELOPE_TYPE = `${TYPE_PREFIX}relayed:v1`;
const INNER_BYTES_MAX = 59_000;
const NOT_RELAYED =
  /^urn:glasslog:predicate:(beacon|compromise-notice|validator-rules|search-index|receipt-key|publisher|publisher-keys|relayed):v\d+$/;

export interface ParsedAdmission {
  kind: "admission";
  name: string;
  publisher: Uint8Array;
  isActive: boolean;
  /** The first log index at which somebody else may have controlled the name. */
  compromisedFrom?: number | bigint;
}

export interface LoggedAdmission extends ParsedAdmission {
  index: number;
}

/** A key set whose root signature is valid. Keys are in base64. */
export interface VerifiedKeySet
  extends Pick<Predicates["publisher-keys:v1"], "serial" | "names" | "keys" | "disowned"> {
  kind: "key-set";
  publisher: Uint8Array;
}

/** An envelope whose signature is valid. Only a `Registry` can say whether the key and name were authorised. */
export interface VerifiedEnvelope extends Pick<Credit, "name" | "publisher" | "key" | "seq"> {
  kind: "envelope";
  /** The publisher's attestation. */
  statement: Statement;
}

export type PublisherEntry = ParsedAdmission | VerifiedKeySet | VerifiedEnvelope;

/** Return the sponsor in a publisher's name; null for a member's name. */
export function sponsorOf(author: string | null | undefined): string | null {
  return author?.split("@")[1] || null;
}

/** Return a publisher as the author of an entry. The log records no jurisdiction for it. */
export function asAuthor(name: string): Member {
  return { name, role: "publisher", jurisdiction: "" };
}

/** Parse an admission, key set or envelope and verify its signature; null for a statement of another type. */
export function verifyPublisherEntry(statement: Statement, genesis: Uint8Array): PublisherEntry | null {
  const kind = kindOf(statement);
  if (kind === "relayed:v1") return verifyEnvelope(statement, parse(kind, statement), genesis);
  if (kind === "publisher-keys:v1") return verifyKeySet(statement, parse(kind, statement), genesis);
  if (kind !== "publisher:v1") return null;
  const { status, compromisedFrom } = parse(kind, statement);
  const mark = compromisedFrom === undefined ? {} : { compromisedFrom };
  return { kind: "admission", ...readSubject(statement), isActive: status === "active", ...mark };
}

/** Refuse a statement of a type that only members may attest (PB5). */
export function checkPublisherType({ type }: Statement): void {
  const [, reserved] = NOT_RELAYED.exec(type) ?? [];
  if (reserved) reject("ENVELOPE-02", `only a member can attest the type ${reserved}`);
}

/** The state of a name, with the log indices of its first and latest admissions. */
export interface NameRecord extends ParsedAdmission {
  firstIndex: number;
  latestIndex: number;
}

/** Conditions 1 to 3 of the acceptance rule (PB6). Sequence numbers are not checked: that needs every envelope. */
export class Registry {
  readonly names = new Map<string, NameRecord>();
  /** The admissions that count, in log order. */
  readonly admissions: LoggedAdmission[] = [];
  /** The key sets that count, in log order, by publisher ID in hexadecimal. */
  readonly keySets = new Map<string, (VerifiedKeySet & { index: number })[]>();

  /** Apply the entry that the member `author` logged at `index`, in log order, and return an envelope's credit. */
  apply(index: number, author: string, entry: PublisherEntry): Credit | null {
    if (entry.kind === "envelope") return this.accept(author, entry);
    if (entry.kind === "admission") {
      const firstIndex = this.#checkName(author, entry)?.firstIndex ?? index;
      this.names.set(entry.name, { ...entry, firstIndex, latestIndex: index });
      this.admissions.push({ ...entry, index });
      return null;
    }
    const earlier = this.keySets.get(toHex(entry.publisher)) ?? [];
    const serial = earlier.at(-1)?.serial ?? -1;
    if (entry.serial <= serial) {
      reject("ENVELOPE-08", `the key set has serial ${entry.serial}, but the publisher's current one has ${serial}`);
    }
    this.keySets.set(toHex(entry.publisher), [...earlier, { ...entry, index }]);
    return null;
  }

  /** Return the credit of an envelope that the member `author` logs next. */
  accept(author: string, envelope: VerifiedEnvelope): Credit {
    const { name, publisher, key, seq } = envelope;
    const admitted = this.#checkName(author, envelope);
    if (!admitted?.isActive) reject("ENVELOPE-06", `${name} is ${admitted ? "suspended" : "not admitted"}`);
    const keySet = this.keySets.get(toHex(publisher))?.at(-1);
    if (!keySet) reject("ENVELOPE-07", `the publisher ${name} has no key set`);
    if (!keySet.names.includes(name) || !keySet.keys.includes(key)) {
      const missing = keySet.names.includes(name) ? `key ${key}` : `name ${name}`;
      reject("ENVELOPE-07", `the publisher's key set ${keySet.serial} does not list the ${missing}`);
    }
    return { name, publisher, key, seq, admissionIndex: admitted.latestIndex, keySetIndex: keySet.index };
  }

  /** Return the log index of the key set that disowns a key's envelope at `index`; null if none does (PB7). */
  disownedAt({ publisher, key }: Credit, index: number): number | null {
    const later = this.keySets.get(toHex(publisher))?.filter((keySet) => index < keySet.index);
    return (
      later?.find(({ disowned }) => disowned.some((item) => item.key === key && item.fromIndex <= index))?.index ?? null
    );
  }

  #checkName(author: string, { name, publisher }: ParsedAdmission | VerifiedEnvelope): NameRecord | undefined {
    if (sponsorOf(name) !== author) reject("ENVELOPE-04", `${author} is not the sponsor of ${name}`);
    const record = this.names.get(name);
    if (record && !equal(record.publisher, publisher)) {
      reject("ENVELOPE-05", `${name} already belongs to the publisher ${toHex(record.publisher)}`);
    }
    return record;
  }
}

function verifyEnvelope(
  { value: { _type = null, subject = null } }: Statement,
  envelope: Predicates["relayed:v1"],
  genesis: Uint8Array,
): VerifiedEnvelope {
  const { name, key, seq, predicateType, predicate } = envelope;
  const data = encode({ _type, subject, predicateType, ...(predicate && { predicate }) });
  const statement = readStatement(data);
  if (data.length > INNER_BYTES_MAX) reject("ENVELOPE-01", `the attestation has more than ${INNER_BYTES_MAX} bytes`);
  checkPublisherType(statement);
  const publisher = readId(envelope.publisher.digest);
  const signed = envelope.statement.digest.glasslogStatementV1;
  if (!(signed instanceof Uint8Array && equal(signed, statement.id))) {
    reject("ENVELOPE-03", "the attestation in the envelope differs from the one that was signed");
  }
  if (!isSigned(key, ["glasslog/relayed/v1", genesis, name, publisher, seq, statement.id], envelope.signature)) {
    reject("ENVELOPE-03", "the envelope's signature is invalid, or was made for another network");
  }
  return { kind: "envelope", name, publisher, key, seq, statement };
}

function verifyKeySet(statement: Statement, keySet: Predicates["publisher-keys:v1"], genesis: Uint8Array) {
  const { root, serial, names, keys, disowned, signature } = keySet;
  const { publisher } = readSubject(statement);
  if (!equal(publisher, sha256(fromBase64(root) ?? new Uint8Array()))) {
    reject("ENVELOPE-03", "the key set's root key does not match its publisher ID");
  }
  // A copy as CBOR items, since copying a `ValueMap` would turn a float such as 1.0 into an integer.
  const unsigned = decodeItem(encode(statement.value)) as Map<Key, Map<Key, Item>>;
  unsigned.get("predicate")?.delete("signature");
  if (!isSigned(root, ["glasslog/publisher-keys/v1", genesis, sha256(encode(unsigned))], signature)) {
    reject("ENVELOPE-03", "the key set's signature is invalid, or was made for another network");
  }
  return { kind: "key-set", publisher, serial, names, keys, disowned } as const;
}

function isSigned(key: string, message: Item[], signature: string): boolean {
  const [keyBytes, signatureBytes] = [fromBase64(key), fromBase64(signature)];
  return !!keyBytes && !!signatureBytes && verifyEd25519(keyBytes, encode(message), signatureBytes);
}

function parse<K extends Kind>(kind: K, { predicate }: Statement): Predicates[K] {
  return readPredicate(kind, predicate) ?? reject("PRED", `the predicate does not match the schema of ${kind}`);
}

function readSubject({ subjects: [subject, ...more] }: Statement): { name: string; publisher: Uint8Array } {
  if (!subject || more.length || Object.keys(subject.digest).length > 1 || !isPublisherName(subject.name)) {
    reject("ENVELOPE-01", "the statement must have one subject, named label@sponsor, with one digest");
  }
  return { name: subject.name, publisher: readId(subject.digest) };
}

function readId({ [PUBLISHER]: id }: Digests): Uint8Array {
  if (id instanceof Uint8Array && id.length === HASH_BYTES) return id;
  reject("ENVELOPE-01", `the publisher ID (${PUBLISHER}) is missing or not ${HASH_BYTES} bytes`);
}

/** Throw the refusal for one of the `glasslog` command's error codes. */
export function reject(code: string, fact: string): never {
  const reason =
    code === "ENVELOPE-03"
      ? "signature"
      : ["PRED", "BUNDLE-11", "ENVELOPE-01"].includes(code)
        ? "unreadable"
        : "unauthorised";
  throw Object.assign(new Refusal(reason, fact), { code });
}
