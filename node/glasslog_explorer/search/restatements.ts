/** Recognise the restatement of a withheld entry, and make its stand-in (specs/protocol/withholding.md, WH6). */

import { FORMS, RECORD_OF } from "../claims/declarations.ts";
import { kindOf, readPredicate } from "../claims/predicate-parser.ts";
import { base64, equal, sha256, utf8 } from "../verifier/bytes.ts";
import { decodeItem, encode, type Item, type Key } from "../verifier/cbor.ts";
import {
  ADMISSION_TYPE,
  ENVELOPE_TYPE,
  KEY_SET_TYPE,
  type VerifiedEnvelope,
  verifyPublisherEntry,
} from "../verifier/publishers.ts";
import { attempt, Refusal } from "../verifier/refusal.ts";
import type { Entry, Statement, Stub, WithheldLeaf } from "../verifier/types.ts";
import type { CreditedEntry } from "./types.ts";

const FREE_TEXT_FIELDS = new Set<Key>([
  "characteristics",
  "contact",
  "description",
  "generationMethod",
  "illegalContentMeasures",
  "intendedUse",
  "limitations",
  "note",
  "other",
  "question",
  "reservationMeasures",
  "scope",
]);

/** Return the digest of all that readers interpret in an attestation but its free text, as `digest_structure` does. */
export function digestStructure(statement: Statement): Uint8Array | null {
  const { type, subjects, predicate } = statement;
  const kind = kindOf(statement);
  if (!kind || !readPredicate(kind, predicate)) return null;
  if ([ADMISSION_TYPE, KEY_SET_TYPE, ENVELOPE_TYPE].includes(type)) return null;
  // A copy as CBOR items, since copying a `ValueMap` would turn a float such as 1.0 into an integer.
  const declared = keepDeclared(RECORD_OF[kind], decodeItem(encode(predicate)));
  return sha256(encode([type, subjects.map(({ name, digest }) => ({ name, digest })), dropFreeText(declared)]));
}

/** Return a well-formed value of a form as `dump_record` writes it. */
function keepDeclared(name: string, item: Item): Item {
  if (Array.isArray(item)) return item.map((each) => keepDeclared(name, each));
  const forms = FORMS[name];
  if (!forms || !(item instanceof Map)) return item;
  const kept = new Map<Key, Item>();
  for (const [member, form] of Object.entries(forms)) {
    // Only the counters of `Coverage` have a default value.
    const value = item.get(member) ?? (name === "Coverage" ? 0 : null);
    const isOmitted = value === null || (form[0] === "?" && Array.isArray(value) && !value.length);
    if (!isOmitted) kept.set(member, keepDeclared(form.replace(/^[!?]\*?/, ""), value));
  }
  return kept;
}

function dropFreeText(item: Item): Item {
  if (Array.isArray(item)) return item.map(dropFreeText);
  if (!(item instanceof Map)) return item;
  const kept = [...item].filter(([name, value]) => !(FREE_TEXT_FIELDS.has(name) && typeof value === "string"));
  return new Map(kept.map(([name, value]) => [name, dropFreeText(value)]));
}

/** Return whether a statement of the stub's type differs from the withheld one in free text alone. */
export function isRestatement(stub: Stub, statement: Statement, genesis: Uint8Array): boolean {
  const attestation = stub.envelope ? openEnvelope(stub.envelope, statement, genesis)?.statement : statement;
  const structure = attestation && digestStructure(attestation);
  return !!structure && !!stub.structure && equal(structure, stub.structure);
}

/** Return an envelope if it has the publisher and the name of a withheld one. A stub has only the name's hash. */
function openEnvelope(withheld: NonNullable<Stub["envelope"]>, statement: Statement, genesis: Uint8Array) {
  const envelope = attempt(() => verifyPublisherEntry(statement, genesis));
  if (envelope instanceof Refusal || envelope?.kind !== "envelope") return null;
  const isSame = equal(envelope.publisher, withheld.publisher) && equal(sha256(utf8(envelope.name)), withheld.nameHash);
  return isSame ? envelope : null;
}

/** Return a restatement as the entry at its stub's index, under the withheld IDs. */
export function makeStandIn(withheld: WithheldLeaf, restatement: Entry, genesis: Uint8Array): CreditedEntry {
  const { index, author, number, independence, stub } = withheld;
  const statement = { ...(restatement.statement as Statement), id: stub.id };
  const leaf = encode([0, author.name, number, statement.value]);
  const standIn = { ...restatement, index, author, independence, statement, leaf, restatedAt: restatement.index };
  if (!stub.envelope) return standIn;
  // The acceptance rule judges the withheld envelope's key and number, whose signature the validators have confirmed.
  const { id, seq } = stub.envelope;
  const key = base64(stub.envelope.key);
  const opened = openEnvelope(stub.envelope, statement, genesis) as VerifiedEnvelope;
  const predicate = { ...statement.predicate, key, seq, statement: { digest: { glasslogStatementV1: id } } };
  const withheldEnvelope = { ...opened, key, seq, statement: { ...opened.statement, id } };
  return { ...standIn, statement: { ...statement, predicate }, withheldEnvelope };
}
