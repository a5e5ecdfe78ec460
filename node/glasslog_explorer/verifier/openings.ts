/** Verify the reveal of a sealed entry, complete or field by field (L5; X4 to X6). */

import { equal, sha256, uint64 } from "./bytes.ts";
import { DEPTH_MAX, encode, type Item, type Key, toValue } from "./cbor.ts";
import { Fields } from "./fields.ts";
import type { LeafOf } from "./leaves.ts";
import { HASH_BYTES, isIncluded, leafHash } from "./merkle.ts";
import { attempt, exact, Refusal } from "./refusal.ts";
import { readStatement, STATEMENT_BYTES_MAX } from "./statement.ts";
import type { Statement, Value } from "./types.ts";

const OPENINGS_BYTES_MAX = 8 << 20;
const FIELDS_MAX = 4096;
const FIELD_NAME_BYTES_MAX = 1024;

export interface FieldOpening {
  salt: Uint8Array;
  count: number;
  root: Uint8Array;
  place: number;
  field: Uint8Array;
  path: Uint8Array[];
}

export type Opening = { salt: Uint8Array; statement: Uint8Array } | FieldOpening;

/** The revealed content of a sealed entry. */
export interface Opened {
  /**
   * The fields by JSON pointer; empty if the statement was sealed whole. An `Item` only where JSON has no such value.
   */
  fields: Map<string, Value | Item>;
  /** Every field is revealed. Until then, a hidden field may have the name of a revealed one (X5). */
  isComplete: boolean;
  /** Null unless all fields are revealed and form a statement. */
  statement: Statement | null;
}

export function readOpening(fields: Fields): Opening {
  const [kind, salt] = [fields.uint("kind"), fields.hash("salt")];
  if (kind === 0) return { salt, statement: fields.bytes("statement", STATEMENT_BYTES_MAX) };
  if (kind !== 1) throw new Refusal("unreadable", `an opening of unknown kind ${kind}`);
  const [count, root, place] = [fields.uint("count"), fields.hash("root"), fields.uint("place")];
  return { salt, count, root, place, field: fields.bytes("field", STATEMENT_BYTES_MAX), path: fields.path() };
}

/** Return the openings in a file. */
export function readOpenings(data: Uint8Array): Opening[] {
  const file = Fields.of(data, "a file of openings", OPENINGS_BYTES_MAX, "glasslog/openings/v1");
  return Array.from({ length: file.left }, () => file.array("opening", readOpening));
}

/** Verify openings against the commitment of this entry in this network, and return the revealed content. */
export function open(openings: readonly Opening[], entry: LeafOf<"sealed">, genesis: Uint8Array): Opened {
  const { salt, content, opened } = combine(openings);
  const committed = sha256(encode(["glasslog/seal/v1", genesis, entry.author, exact(entry.number), salt, content]));
  if (!equal(committed, entry.commitment)) throw new Refusal("altered", "the entry commits to other content");
  return opened;
}

/** Return the commitment in a publisher's `sealed` attestation (PB9); null for any other statement. */
export function readCommitment({ type, subjects }: Statement): Uint8Array | null {
  const digest =
    type === "urn:glasslog:predicate:sealed:v1" && subjects.length === 1 && subjects[0]?.digest.glasslogSealedV1;
  return digest instanceof Uint8Array && digest.length === HASH_BYTES ? digest : null;
}

/** Like `open`, for a publisher's commitment, which binds its ID. */
export function openAsPublisher(
  openings: readonly Opening[],
  commitment: Uint8Array,
  publisher: Uint8Array,
  genesis: Uint8Array,
): Opened {
  const { salt, content, opened } = combine(openings);
  const committed = sha256(encode(["glasslog/publisher-seal/v1", genesis, publisher, salt, content]));
  if (!equal(committed, commitment)) throw new Refusal("altered", "the entry commits to other content");
  return opened;
}

/** Combine the openings of one entry, and return the salt and content root that its commitment must cover. */
export function combine(openings: readonly Opening[]): { salt: Uint8Array; content: Uint8Array; opened: Opened } {
  const [first] = openings;
  if (first === undefined) throw new Refusal("unreadable", "there is no opening");
  const { salt } = first;
  if ("statement" in first) {
    if (openings.length > 1) refuseMixed();
    const opened = { fields: new Map(), isComplete: true, statement: readStatement(first.statement) };
    return { salt, content: leafHash(first.statement), opened };
  }
  const items = new Map<string, Item>();
  const places = new Set<number>();
  for (const opening of openings) {
    if (
      "statement" in opening ||
      !equal(opening.salt, salt) ||
      opening.count !== first.count ||
      !equal(opening.root, first.root)
    ) {
      refuseMixed();
    }
    const [name, item] = openField(opening);
    if (items.has(name) || places.has(opening.place)) throw new Refusal("unreadable", "a field is opened twice");
    places.add(opening.place);
    if (!name.startsWith("padding:") || item !== null) items.set(name, item);
  }
  const isComplete = places.size === first.count;
  const fields = new Map([...items].map(([name, item]) => [name, otherwise(() => toValue(item), item)]));
  const statement = isComplete ? otherwise(() => joinFields(items), null) : null;
  const content = sha256(Uint8Array.of(2), uint64(first.count), first.root);
  return { salt, content, opened: { fields, isComplete, statement } };
}

function otherwise<T, U>(work: () => T, instead: U): T | U {
  const found = attempt(work);
  return found instanceof Refusal ? instead : found;
}

function refuseMixed(): never {
  throw new Refusal("unreadable", "the openings are not of one entry");
}

function openField({ field, place, count, path, root }: FieldOpening): [name: string, value: Item] {
  const opened = Fields.of(field, "a field", STATEMENT_BYTES_MAX).all((fields): [string, Item] => {
    fields.hash("salt");
    return [fields.text("name", FIELD_NAME_BYTES_MAX), fields.item("value")];
  });
  if (count > FIELDS_MAX || !isIncluded(place, count, leafHash(field), path, root)) {
    throw new Refusal("altered", "an opened field does not lead to the root of the fields");
  }
  return opened;
}

/** Return the statement that has exactly these fields. */
function joinFields(fields: ReadonlyMap<string, Item>): Statement {
  const refuse = (): never => {
    throw new Refusal("unreadable", "the fields are not those of one statement");
  };
  const build = (pairs: [string[], Item][]): Item => {
    const [path, item] = pairs[0] ?? refuse();
    if (pairs.length === 1 && !path.length) {
      return (Array.isArray(item) && item.length) || (item instanceof Map && item.size) ? refuse() : item;
    }
    const below = new Map<string, [string[], Item][]>();
    for (const [[name = refuse(), ...rest], item] of pairs) {
      below.get(name)?.push([rest, item]) ?? below.set(name, [[rest, item]]);
    }
    const listed = Array.from({ length: below.size }, (_, place) => below.get(String(place)));
    if (listed.every((field) => field !== undefined)) return listed.map(build);
    return new Map<Key, Item>([...below].map(([name, field]) => [name, build(field)]));
  };
  const pairs = [...fields].map(([pointer, item]): [string[], Item] => {
    const [before, ...names] = pointer.split("/");
    if (before || names.length > DEPTH_MAX || /~(?![01])/.test(pointer)) refuse();
    return [names.map((name) => name.replaceAll("~1", "/").replaceAll("~0", "~")), item];
  });
  return readStatement(encode(build(pairs)));
}
