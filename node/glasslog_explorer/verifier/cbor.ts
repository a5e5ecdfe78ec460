/** Deterministic CBOR (L2), and well-formed CBOR in third parties' headers (E3). */

import { compare, fromUtf8, join, toBigInt, toHex, uint64, utf8 } from "./bytes.ts";
import { Refusal } from "./refusal.ts";
import type { Value, ValueMap } from "./types.ts";

export const DEPTH_MAX = 16;
const LOOSE_ITEMS_MAX = 4096;
const SHORTEST = [24, 2 ** 8, 2 ** 16, 2 ** 32];

/** A float. In an `Item`, a `number` is always an integer. */
class Float {
  readonly value: number;

  constructor(value: number) {
    this.value = value;
  }
}

export class Tagged {
  readonly tag: number | bigint;
  readonly item: Item;

  constructor(tag: number | bigint, item: Item) {
    this.tag = tag;
    this.item = item;
  }
}

export type Key = number | bigint | string | Uint8Array;
/** Any supported CBOR item. `Value` is the subset that JSON can represent. */
export type Item = null | boolean | Key | Float | Tagged | Item[] | Map<Key, Item>;
export type Encodable = Value | Item | readonly Encodable[] | Map<Key, Encodable>;

export interface Limits {
  /** The nesting limit for arrays, maps and tags. */
  depth?: number;
  /** The limit on all contained items, including keys. */
  items?: number;
  /** The one tag that may occur. */
  tag?: number;
}

/** Decode deterministic CBOR whose maps have text keys, and which has no tags. */
export function decode(data: Uint8Array, limits: Limits = {}): Value {
  return toValue(decodeItem(data, limits));
}

/** Like `decode`, for formats with other keys or a tag. */
export function decodeItem(data: Uint8Array, limits: Limits = {}): Item {
  return new Reader(data, limits, true).whole();
}

/** Decode third-party CBOR leniently: keys in any order, numbers of any length, any tag. */
export function decodeLoose(data: Uint8Array): Item {
  return new Reader(data, { items: LOOSE_ITEMS_MAX }, false).whole();
}

/** Return the item that begins at `at`, and where it ends. */
export function readItem(data: Uint8Array, at: number, isLoose = false): [Item, number] {
  const reader = new Reader(data, isLoose ? { items: LOOSE_ITEMS_MAX } : {}, !isLoose, at);
  return [reader.read(0), reader.at];
}

const WHOLE_FLOATS = new WeakMap<object, Set<string | number>>();

/** Return whether an element of a decoded map or array was encoded as a float: JavaScript has 1.0 === 1. */
export function isFloat(holder: ValueMap | readonly Value[], key: string | number): boolean {
  const value = (holder as Record<string | number, Value>)[key];
  return typeof value === "number" && (!Number.isSafeInteger(value) || (WHOLE_FLOATS.get(holder)?.has(key) ?? false));
}

export function isMap(value: Value | undefined): value is ValueMap {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Uint8Array);
}

export function toValue(item: Item): Value {
  if (item instanceof Float) return item.value;
  if (item instanceof Tagged) throw new Refusal("unreadable", "a tag where none is allowed");
  if (!Array.isArray(item) && !(item instanceof Map)) return item;
  const holder = Array.isArray(item) ? [] : Object.create(null);
  for (const [key, member] of item.entries()) {
    if (item instanceof Map && typeof key !== "string") throw new Refusal("unreadable", "a map's key is not text");
    holder[key as string] = toValue(member);
    if (member instanceof Float && Number.isSafeInteger(member.value)) {
      WHOLE_FLOATS.set(holder, (WHOLE_FLOATS.get(holder) ?? new Set<string | number>()).add(key as string));
    }
  }
  return holder;
}

class Reader {
  at: number;
  readonly #data: Uint8Array;
  readonly #limits: Limits;
  readonly #isStrict: boolean;
  #itemsLeft: number;

  constructor(data: Uint8Array, limits: Limits, isStrict: boolean, at = 0) {
    this.at = at;
    this.#data = data;
    this.#limits = limits;
    this.#isStrict = isStrict;
    this.#itemsLeft = limits.items ?? data.length;
  }

  whole(): Item {
    const item = this.read(0);
    if (this.at !== this.#data.length) this.#refuse("trailing bytes");
    return item;
  }

  read(depth: number): Item {
    const initial = this.#data[this.at] ?? this.#refuse("the data ends inside an item");
    const [major, info] = [initial >> 5, initial & 31];
    if (info > 27) this.#refuse("an indefinite length or a reserved byte");
    this.at += 1;
    if (major === 7) return this.#simple(info);
    const argument = info < 24 ? info : this.#argument(info - 24);
    if (major === 0) return argument;
    if (major === 1) {
      if (this.#isStrict && argument >= 2n ** 63n) this.#refuse("an integer below -2^63");
      return narrow(-1n - BigInt(argument));
    }
    const count = Number(argument);
    if (major === 2) return this.#take(count);
    if (major === 3) return fromUtf8(this.#take(count)) ?? this.#refuse("text that is not UTF-8");
    if (depth >= (this.#limits.depth ?? DEPTH_MAX)) this.#refuse("nested too deep");
    this.#itemsLeft -= major === 6 ? 1 : count * (major - 3);
    if (this.#itemsLeft < 0) this.#refuse("too many items");
    if (major === 4) return Array.from({ length: count }, () => this.read(depth + 1));
    if (major === 5) return this.#map(count, depth);
    if (this.#isStrict && argument !== this.#limits.tag) this.#refuse(`tag ${argument} is not allowed here`);
    return new Tagged(argument, this.read(depth + 1));
  }

  #take(length: number): Uint8Array {
    if (length > this.#data.length - this.at) this.#refuse("the data ends inside an item");
    this.at += length;
    return this.#data.subarray(this.at - length, this.at);
  }

  #argument(size: number): number | bigint {
    const bytes = this.#take(1 << size);
    const argument = size < 3 ? bytes.reduce((sum, byte) => sum * 256 + byte, 0) : narrow(toBigInt(bytes));
    if (this.#isStrict && argument < (SHORTEST[size] ?? 0)) this.#refuse("a number that is not in its shortest form");
    return argument;
  }

  #map(count: number, depth: number): Map<Key, Item> {
    const members = new Map<Key, Item>();
    const seen = this.#isStrict ? null : new Set<string>();
    let last: Uint8Array | null = null;
    for (let left = count; left > 0; left--) {
      const start = this.at;
      const key = this.read(depth + 1);
      if (!isKey(key)) this.#refuse("a map's key is not an integer, text or bytes");
      const written = this.#data.subarray(start, this.at);
      if (seen === null && last !== null && compare(written, last) <= 0) this.#refuse("a map's keys are out of order");
      if (seen !== null && seen.add(toHex(encode(key))).size === members.size)
        this.#refuse("a map has a duplicate key");
      last = written;
      members.set(key, this.read(depth + 1));
    }
    return members;
  }

  #simple(info: number): Item {
    if (info === 20 || info === 21) return info === 21;
    if (info === 22 || (info === 23 && !this.#isStrict)) return null;
    if (info < 25) this.#refuse("a simple value other than false, true and null");
    const bytes = this.#take(1 << (info - 24));
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const value = info === 25 ? fromHalf(view.getUint16(0)) : info === 26 ? view.getFloat32(0) : view.getFloat64(0);
    if (this.#isStrict && !Number.isFinite(value)) this.#refuse("NaN or infinity");
    if (this.#isStrict && encodeFloat(value).length <= bytes.length) this.#refuse("a float that could be shorter");
    return new Float(value);
  }

  #refuse(fault: string): never {
    throw new Refusal("unreadable", `invalid CBOR: ${fault}, at byte ${this.at}`);
  }
}

function isKey(item: Item): item is Key {
  return item instanceof Uint8Array || (typeof item !== "object" && typeof item !== "boolean");
}

function narrow(integer: bigint): number | bigint {
  return Number.isSafeInteger(Number(integer)) ? Number(integer) : integer;
}

/** Encode deterministically. A safe integer is encoded as an integer, unless `decode` read it as a float. */
export function encode(value: Encodable): Uint8Array {
  if (value === null) return Uint8Array.of(0xf6);
  if (typeof value === "boolean") return Uint8Array.of(value ? 0xf5 : 0xf4);
  if (typeof value === "number" && (!Number.isSafeInteger(value) || Object.is(value, -0))) return encodeFloat(value);
  if (typeof value === "number" || typeof value === "bigint") {
    return value < 0 ? head(1, -1n - BigInt(value)) : head(0, value);
  }
  if (value instanceof Float) return encodeFloat(value.value);
  if (value instanceof Tagged) return join([head(6, value.tag), encode(value.item)]);
  if (typeof value === "string" || value instanceof Uint8Array) {
    const bytes = typeof value === "string" ? utf8(value) : value;
    return join([head(typeof value === "string" ? 3 : 2, bytes.length), bytes]);
  }
  const floats = WHOLE_FLOATS.get(value);
  const member = (item: Encodable, key: Key) =>
    typeof item === "number" && floats?.has(key as string) ? encodeFloat(item) : encode(item);
  if (Array.isArray(value)) return join([head(4, value.length), ...value.map(member)]);
  const pairs: [Key, Encodable][] = value instanceof Map ? [...value] : Object.entries(value);
  const written = pairs.map(([key, item]) => [encode(key), member(item, key)] as const);
  return join([head(5, pairs.length), ...written.sort((pair, other) => compare(pair[0], other[0])).flat()]);
}

function head(major: number, argument: number | bigint): Uint8Array {
  if (argument >= 2n ** 64n) throw new RangeError("an integer of more than 64 bits");
  const size = SHORTEST.findLastIndex((least) => argument >= least);
  if (size < 0) return Uint8Array.of((major << 5) | Number(argument));
  return Uint8Array.of((major << 5) | (24 + size), ...uint64(argument).subarray(8 - (1 << size)));
}

function encodeFloat(value: number): Uint8Array {
  if (!Number.isFinite(value)) throw new RangeError("NaN and infinity have no encoding");
  const half = toHalf(value);
  if (half !== null) return Uint8Array.of(0xf9, half >> 8, half & 255);
  const isSingle = Math.fround(value) === value;
  const bytes = new Uint8Array(isSingle ? 5 : 9).fill(isSingle ? 0xfa : 0xfb);
  new DataView(bytes.buffer)[isSingle ? "setFloat32" : "setFloat64"](1, value);
  return bytes;
}

function fromHalf(bits: number): number {
  const [exponent, fraction] = [(bits >> 10) & 31, bits & 1023];
  if (exponent === 31 && fraction) return Number.NaN;
  const size = exponent === 31 ? Infinity : exponent ? (1024 + fraction) * (1 << (exponent - 1)) : fraction;
  return (bits >> 15 ? -size : size) / (1 << 24);
}

/** Return the half-precision bits that represent this value exactly; null if there are none. */
function toHalf(value: number): number | null {
  let [steps, exponent] = [Math.abs(value) * (1 << 24), 0];
  for (; steps >= 2048 && exponent < 30; exponent++) steps /= 2;
  if (!Number.isInteger(steps) || exponent === 30) return null;
  return (value < 0 || Object.is(value, -0) ? 0x8000 : 0) + exponent * 1024 + steps;
}
