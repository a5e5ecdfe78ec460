/** Encode and decode proof bundle files (specs/protocol/log.md, L11 and L13). */

import { equal, join } from "./bytes.ts";
import { encode } from "./cbor.ts";
import { Fields } from "./fields.ts";
import { HEADER_BYTES_MAX, LEAF_BYTES_MAX } from "./leaves.ts";
import { MEMBERS_MAX, VALIDATORS_MAX } from "./members.ts";
import { type Opening, readOpening } from "./openings.ts";
import { Refusal } from "./refusal.ts";
import { NOTE_BYTES_MAX } from "./signed-note.ts";

const BUNDLE_BYTES_MAX = NOTE_BYTES_MAX + (8 + VALIDATORS_MAX) * LEAF_BYTES_MAX;
const PUBLISHER_DOMAIN = "glasslog/publisher-bundle/v1";
const PUBLISHER_HEAD = join([Uint8Array.of(0x84), encode(PUBLISHER_DOMAIN)]);

/** A leaf, and its path to the checkpoint's root. */
export interface ProvedLeaf {
  index: number;
  leaf: Uint8Array;
  path: Uint8Array[];
}

/** The height-end leaves around the entry's block, and the validators' clock rule declarations. */
export interface DateProof {
  ending: ProvedLeaf;
  before: ProvedLeaf | null;
  rules: ProvedLeaf[];
}

export interface Bundle {
  genesis: Omit<ProvedLeaf, "index">;
  /** The membership leaves of the entry's epoch, if it has the waiver, or has ended and bounds the date. */
  members: Uint8Array[];
  author: ProvedLeaf;
  /** `position` is the entry's index in its block, and `inBlock` its path to the root that the header signs. */
  entry: ProvedLeaf & { position: number; inBlock: Uint8Array[] };
  header: Omit<ProvedLeaf, "index">;
  /** Version 1 has none. */
  date: DateProof | null;
  opening: Opening | null;
  note: Uint8Array;
}

/** Parse a proof bundle without verifying it. */
export function readBundle(data: Uint8Array): Bundle {
  return Fields.of(data, "a bundle", BUNDLE_BYTES_MAX).all((fields) => {
    const label = fields.text("first field", 64, /^glasslog\/bundle\/v[1-9]\d*$/);
    if (!/v[12]$/.test(label)) throw new Refusal("limit", `this software does not know the format ${label}`);
    const isDated = label.endsWith("2");
    const genesis = fields.array("genesis", readGenesis);
    const members = fields.list("members", MEMBERS_MAX, readLeafBytes);
    if (members.length && !isDated) throw new Refusal("limit", "the bundle has members and no date");
    return {
      genesis,
      members,
      author: readProvedLeaf(fields),
      entry: fields.array("entry", readProvedEntry),
      header: fields.array("header", readProvedHeader),
      date: isDated ? fields.array("date", readDate) : null,
      opening: fields.optional(() => fields.array("opening", readOpening)),
      note: fields.bytes("checkpoint", NOTE_BYTES_MAX),
    };
  });
}

/** Return the bundles of the envelope, key set and admission in a publisher bundle (PB12); null for any other file. */
export function readPublisherBundle(data: Uint8Array): [Bundle, Bundle, Bundle] | null {
  if (!equal(data.subarray(0, PUBLISHER_HEAD.length), PUBLISHER_HEAD)) return null;
  return Fields.of(data, "a publisher bundle", BUNDLE_BYTES_MAX, PUBLISHER_DOMAIN).all((fields) => {
    const part = (name: string) => readBundle(fields.bytes(name, BUNDLE_BYTES_MAX));
    return [part("envelope"), part("key set"), part("admission")];
  });
}

export function writePublisherBundle(parts: readonly Uint8Array[]): Uint8Array {
  return encode([PUBLISHER_DOMAIN, ...parts]);
}

/** Parse the decompressed bundles of a proof file of version 2, which are grouped by author and block (VF3). */
export function readPackedBundles(data: Uint8Array): Bundle[] {
  const groups = Fields.of(data, "packed bundles", data.length);
  return Array.from({ length: groups.left }, () => groups.array("group", readGroup)).flat();
}

function readGroup(group: Fields): Bundle[] {
  const genesis = group.array("genesis", readGenesis);
  const members = group.list("members", MEMBERS_MAX, readLeafBytes);
  const author = readProvedLeaf(group);
  const rules = group.optional(() => group.list("rules", VALIDATORS_MAX, readProvedLeaf));
  if (members.length && !rules) throw new Refusal("unreadable", "some bundles have members and no date");
  const readBlock = (block: Fields) => {
    const header = block.array("header", readProvedHeader);
    const date = rules && { ending: readProvedLeaf(block), before: block.optional(() => readProvedLeaf(block)), rules };
    const readOne = (fields: Fields): Bundle => {
      const entry = readProvedEntry(fields);
      const opening = fields.optional(() => fields.array("opening", readOpening));
      return { genesis, members, author, entry, header, date, opening, note: new Uint8Array() };
    };
    return block.list("entries", Infinity, (entries) => entries.array("entry", readOne));
  };
  return group.list("blocks", Infinity, (blocks) => blocks.array("block", readBlock)).flat();
}

function readGenesis(fields: Fields): Bundle["genesis"] {
  return { leaf: readLeafBytes(fields), path: fields.path() };
}

function readProvedEntry(fields: Fields): Bundle["entry"] {
  return {
    index: fields.uint("index"),
    position: fields.uint("position"),
    leaf: readLeafBytes(fields),
    inBlock: fields.path(),
    path: fields.path(),
  };
}

function readProvedHeader(fields: Fields): Bundle["header"] {
  return { leaf: fields.bytes("leaf", HEADER_BYTES_MAX), path: fields.path() };
}

function readLeafBytes(fields: Fields): Uint8Array {
  return fields.bytes("leaf", LEAF_BYTES_MAX);
}

function readProvedLeaf(fields: Fields): ProvedLeaf {
  return fields.array("placed leaf", (fields) => ({
    index: fields.uint("index"),
    leaf: readLeafBytes(fields),
    path: fields.path(),
  }));
}

function readDate(fields: Fields): DateProof {
  return {
    ending: readProvedLeaf(fields),
    before: fields.optional(() => readProvedLeaf(fields)),
    rules: fields.list("rules", VALIDATORS_MAX, readProvedLeaf),
  };
}

/** Return the bytes of a bundle of version 2, without an opening. */
export function writeBundle(bundle: Omit<Bundle, "opening"> & { date: DateProof }): Uint8Array {
  const { genesis, members, author, entry, header, date, note } = bundle;
  const placed = ({ index, leaf, path }: ProvedLeaf) => [index, leaf, join(path)];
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
