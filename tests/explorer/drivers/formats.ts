/** Print the verifier's result or refusal for each input, as `explorer/python_verifier.py` does in Python. */

import { json } from "node:stream/consumers";
import { readBundle } from "../../../node/glasslog_explorer/verifier/bundle.ts";
import { equal, fromHex, sha256 } from "../../../node/glasslog_explorer/verifier/bytes.ts";
import { decode, decodeItem, decodeLoose, encode } from "../../../node/glasslog_explorer/verifier/cbor.ts";
import { type Header, readEntry, readHeader, verifyHeader } from "../../../node/glasslog_explorer/verifier/header.ts";
import * as library from "../../../node/glasslog_explorer/verifier/index.ts";
import { readLeafOf, readSigned } from "../../../node/glasslog_explorer/verifier/leaves.ts";
import { readFounders, validatorsOf } from "../../../node/glasslog_explorer/verifier/members.ts";
import * as merkle from "../../../node/glasslog_explorer/verifier/merkle.ts";
import { readCheckpoint, readKey, readNote } from "../../../node/glasslog_explorer/verifier/signed-note.ts";
import { combine, readOpenings } from "../../../node/glasslog_explorer/verifier/openings.ts";
import { readPolicy, satisfy } from "../../../node/glasslog_explorer/verifier/policy.ts";
import { readReceiptKeys } from "../../../node/glasslog_explorer/verifier/receipt-keys.ts";
import { readReceipt, readTransparent } from "../../../node/glasslog_explorer/verifier/receipts.ts";
import { verifyEd25519, verifyMlDsa44 } from "../../../node/glasslog_explorer/verifier/signatures.ts";
import { readStatement } from "../../../node/glasslog_explorer/verifier/statement.ts";
import { readTlogProof } from "../../../node/glasslog_explorer/verifier/tlog-proof.ts";
import { splitEntries, tilePath } from "../../../node/glasslog_explorer/verifier/tree.ts";
import { verifyNote, readValidators } from "../../../node/glasslog_explorer/verifier/validators.ts";
import { readVote } from "../../../node/glasslog_explorer/verifier/clock-rule.ts";
import { plain, settle } from "./plain.ts";

type Bytes = Uint8Array;

function isValid<T>(found: T | null | false): T {
  if (!found) throw new library.Refusal("altered", "verification failed");
  return found;
}

function block(leaf: Bytes, entries: Bytes, founding: Bytes[]) {
  const header = readHeader(leaf);
  const [genesis = leaf, ...members] = founding;
  const admitted = members.map((bytes) => readLeafOf("membership", bytes));
  verifyHeader(header, sha256(genesis), isValid(admitted.find(({ member }) => member.name === header.author) ?? null));
  const leaves = isValid(splitEntries(entries, Infinity));
  isValid(leaves.length === header.count && equal(merkle.root(leaves.map(merkle.leafHash)), header.root));
  return leaves.map((leaf, position) => readEntry(leaf, header, position)).length;
}

const FORMATS: Record<string, (...given: never[]) => unknown> = {
  item: (data: Bytes) => [decodeItem(data, { tag: 18 }), encode(decodeItem(data, { tag: 18 }))],
  value: (data: Bytes) => [decode(data), Array.isArray(decode(data)) && encode(decode(data))],
  loose: decodeLoose,
  statement: (data: Bytes, version: number) => [readStatement(data, version), encode(readStatement(data).value)],
  leaf: library.readLeaf,
  entry: (data: Bytes, author: string, first: number, version: number) =>
    readEntry(data, { author, first, version } as Header, 0).kind,
  vote: readVote,
  signed: readSigned,
  header: readHeader,
  block,
  entries: (data: Bytes) => isValid(splitEntries(data, Infinity)),
  "tile-path": tilePath,
  founding: ([first = new Uint8Array(), ...members]: Bytes[]) => {
    const genesis = readLeafOf("genesis", first);
    return validatorsOf(genesis, readFounders(genesis, members)).policy;
  },
  inclusion: (...given: Parameters<typeof merkle.isIncluded>) => isValid(merkle.isIncluded(...given)),
  consistency: (size: number, newer: number, root: Bytes, proof: Bytes[], top: Bytes) =>
    isValid(merkle.isConsistent({ size, root }, { size: newer, root: top }, proof)),
  ed25519: (...given: [Bytes, Bytes, Bytes]) => isValid(verifyEd25519(...given)),
  mldsa44: (...given: [Bytes, Bytes, Bytes]) => isValid(verifyMlDsa44(...given)),
  key: readKey,
  note: readNote,
  checkpoint: (data: Bytes) => readCheckpoint(readNote(data).text),
  policy: readPolicy,
  validators: (text: string) => readValidators(text).policy,
  satisfied: (data: Bytes, policy: string) => satisfy(readNote(data), readPolicy(policy)),
  finalized: (data: Bytes, policy: string) => verifyNote(data, readValidators(policy)),
  "hand-over": library.followHandOver,
  "tlog-proof-form": readTlogProof,
  "tlog-proof": library.verifyTlogProof,
  "bundle-form": (data: Bytes) => {
    const { entry, members, date, opening, note } = readBundle(data);
    return [entry, members, date, opening !== null, note];
  },
  bundle: (data: Bytes, policy: string, openings: Bytes | null) =>
    library.verifyBundle(data, { policy }, openings ?? undefined),
  "publisher-entry": (data: Bytes, genesis: Bytes) => {
    const entry = library.verifyPublisherEntry(readStatement(data), genesis);
    return entry && [entry.publisher, entry.kind === "envelope" ? entry.statement.id : null];
  },
  openings: (data: Bytes) => combine(readOpenings(data)),
  "receipt-keys": (text: string) => [...readReceiptKeys(text)].map(([kid, { owner }]) => `${owner} ${kid}`).sort(),
  "receipt-form": readReceipt,
  receipt: (data: Bytes, of: Bytes | string, keys: string) =>
    library.verifyReceipt(data, typeof of === "string" ? readCheckpoint(of) : of, keys),
  "transparent-form": readTransparent,
  transparent: (data: Bytes, policy: string, keys: string) => library.verifyTransparent(data, { policy, keys }),
};

/** Bytes and texts are stored once, in `table`. An argument refers to one as `{at}`. */
const { table, cases } = (await json(process.stdin)) as {
  table: ({ bytes: string } | string)[];
  cases: [format: string, ...given: unknown[]][];
};
const kept = table.map((argument) => (typeof argument === "string" ? argument : fromHex(argument.bytes)));
const take = (given: unknown): unknown =>
  Array.isArray(given) ? given.map(take) : given instanceof Object && "at" in given ? kept[Number(given.at)] : given;

const answers = [];
for (const [format, ...given] of cases) {
  const read = FORMATS[format];
  if (read === undefined) throw new Error(`no format ${format}`);
  answers.push(plain(await settle(() => ({ read: read(...(take(given) as never[])) }))));
}
console.log(JSON.stringify(answers));
