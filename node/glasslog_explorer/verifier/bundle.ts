/** Encode and decode proof bundle files (specs/log.md, L11 and L13). */

import { join } from "./bytes.ts";
import { encode } from "./cbor.ts";
import { Fields } from "./fields.ts";
import { HEADER_BYTES_MAX, LEAF_BYTES_MAX } from "./leaves.ts";
import { MEMBERS_MAX, VALIDATORS_MAX } from "./members.ts";
import { type Opening, readOpening } from "./openings.ts";
import { Refusal } from "./refusal.ts";
import { NOTE_BYTES_MAX } from "./signed-note.ts";

const BUNDLE_BYTES_MAX = NOTE_BYTES_MAX + (8 + VALIDATORS_MAX) * LEAF_BYTES_MAX;

/** A leaf, and its path to the checkpoint's root. */
export interface Proved {
  index: number;
  leaf: Uint8Array;
  path: Uint8Array[];
}

/** The ends on either side of the entry's block, and what validators had said of their votes. */
export interface DateProof {
  ending: Proved;
  before: Proved | null;
  rules: Proved[];
}

export interface Bundle {
  genesis: Omit<Proved, "index">;
  /** The membership leaves of the entry's epoch, where that is past and a lower bound of the date rests on them. */
  members: Uint8Array[];
  author: Proved;
  /** `position` is its place in its block, and `inBlock` its path to the root that the header signs. */
  entry: Proved & { position: number; inBlock: Uint8Array[] };
  header: Omit<Proved, "index">;
  /** Version 1 has none. */
  date: DateProof | null;
  opening: Opening | null;
  note: Uint8Array;
}

/** Return what a bundle holds. Only its form is judged. */
export function readBundle(data: Uint8Array): Bundle {
  return Fields.of(data, "a bundle", BUNDLE_BYTES_MAX).all((fields) => {
    const isDated = fields.text("first field", 64, /^glasslog\/bundle\/v[12]$/).endsWith("2");
    const genesis = fields.array("genesis", (one) => ({ leaf: readLeafBytes(one), path: one.path() }));
    const members = fields.list("members", MEMBERS_MAX, readLeafBytes);
    if (members.length && !isDated) throw new Refusal("unreadable", "the bundle has members and no date");
    return {
      genesis,
      members,
      author: readProved(fields),
      entry: fields.array("entry", (one) => ({
        index: one.uint("index"),
        position: one.uint("position"),
        leaf: readLeafBytes(one),
        inBlock: one.path(),
        path: one.path(),
      })),
      header: fields.array("header", (one) => ({ leaf: one.bytes("leaf", HEADER_BYTES_MAX), path: one.path() })),
      date: isDated ? fields.array("date", readDate) : null,
      opening: fields.optional(() => fields.array("opening", readOpening)),
      note: fields.bytes("checkpoint", NOTE_BYTES_MAX),
    };
  });
}

function readLeafBytes(fields: Fields): Uint8Array {
  return fields.bytes("leaf", LEAF_BYTES_MAX);
}

function readProved(fields: Fields): Proved {
  return fields.array("placed leaf", (one) => ({
    index: one.uint("index"),
    leaf: readLeafBytes(one),
    path: one.path(),
  }));
}

function readDate(fields: Fields): DateProof {
  return {
    ending: readProved(fields),
    before: fields.optional(() => readProved(fields)),
    rules: fields.list("rules", VALIDATORS_MAX, readProved),
  };
}

/** Return the bytes of a bundle of version 2, without an opening. */
export function writeBundle(bundle: Omit<Bundle, "opening"> & { date: DateProof }): Uint8Array {
  const { genesis, members, author, entry, header, date, note } = bundle;
  const placed = ({ index, leaf, path }: Proved) => [index, leaf, join(path)];
  return encode([
    "glasslog/bundle/v2",
    [genesis.leaf, join(genesis.path)],
    members,
    placed(author),
    [entry.index, entry.position, entry.leaf, join(entry.inBlock), join(entry.path)],
    [header.leaf, join(header.path)],
    [placed(date.ending), date.before && placed(date.before), date.rules.map(placed)],
    null,
    note,
  ]);
}
