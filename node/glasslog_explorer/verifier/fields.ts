/** Read the arrays of specs/protocol/wire.cddl, field by field. */

import { utf8 } from "./bytes.ts";
import { decodeItem, type Item } from "./cbor.ts";
import { HASH_BYTES, PATH_HASHES_MAX, splitHashes } from "./merkle.ts";
import { Refusal } from "./refusal.ts";

/** Return whether a text can be the name of a member or a network. */
export function isName(text: string): boolean {
  return /^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$/.test(text);
}

/** Return whether a text can be the name of a publisher: `label@sponsor`. */
export function isPublisherName(text: string): boolean {
  const parts = text.split("@");
  return parts.length === 2 && parts.every(isName);
}

/** Each method takes the next field, and refuses one that is missing or of another type. */
export class Fields {
  readonly #items: readonly Item[];
  readonly #what: string;
  #at = 0;

  constructor(item: Item, what: string) {
    if (!Array.isArray(item)) throw new Refusal("unreadable", `${what} is not an array`);
    this.#items = item;
    this.#what = what;
  }

  /** Decode an array whose first field must be the given label. */
  static of(data: Uint8Array, what: string, limit: number, domain?: string): Fields {
    if (data.length > limit) throw new Refusal("unreadable", `${what} has more than ${limit} bytes`);
    const fields = new Fields(decodeItem(data, { items: 1024 + Math.floor(data.length / 8) }), what);
    if (domain !== undefined && fields.item("first field") !== domain) fields.#refuse("first field", domain);
    return fields;
  }

  get left(): number {
    return this.#items.length - this.#at;
  }

  item(name: string): Item {
    const item = this.#items[this.#at++];
    if (item === undefined) throw new Refusal("unreadable", `${this.#what} ends before its ${name}`);
    return item;
  }

  big(name: string): bigint {
    const item = this.item(name);
    const holds = (typeof item === "number" || typeof item === "bigint") && item >= 0;
    return holds ? BigInt(item) : this.#refuse(name, "an unsigned integer");
  }

  /** Inexact from 2^53 on: pass the result through `exact` before relying on it. */
  uint(name: string): number {
    return Number(this.big(name));
  }

  bytes(name: string, limit: number, least = 0): Uint8Array {
    const item = this.item(name);
    const holds = item instanceof Uint8Array && least <= item.length && item.length <= limit;
    return holds ? item : this.#refuse(name, `${least === limit ? "" : "at most "}${limit} bytes`);
  }

  hash(name: string): Uint8Array {
    return this.bytes(name, HASH_BYTES, HASH_BYTES);
  }

  path(): Uint8Array[] {
    const bytes = this.bytes("path", PATH_HASHES_MAX * HASH_BYTES);
    return bytes.length % HASH_BYTES ? this.#refuse("path", "whole hashes") : splitHashes(bytes);
  }

  text(name: string, limit: number, form?: RegExp): string {
    const item = this.item(name);
    const holds = typeof item === "string" && utf8(item).length <= limit && (form?.test(item) ?? true);
    return holds ? item : this.#refuse(name, "a valid text");
  }

  name(name: string): string {
    const item = this.item(name);
    return typeof item === "string" && isName(item) ? item : this.#refuse(name, "a name");
  }

  /** Parse the array in the next field with `read`, which must consume all of it. */
  array<T>(name: string, read: (fields: Fields) => T): T {
    return new Fields(this.item(name), name).all(read);
  }

  /** Parse each element of the array in the next field with `read`. */
  list<T>(name: string, limit: number, read: (fields: Fields) => T): T[] {
    return this.array(name, (list) =>
      list.left > limit
        ? this.#refuse(name, `at most ${limit} items`)
        : Array.from({ length: list.left }, () => read(list)),
    );
  }

  /** Parse the next field with `read`, unless it is null. */
  optional<T>(read: () => T): T | null {
    if (this.#items[this.#at] !== null) return read();
    this.#at += 1;
    return null;
  }

  /** Parse the remaining fields with `read`, which must consume all of them. */
  all<T>(read: (fields: Fields) => T): T {
    const found = read(this);
    if (this.left) throw new Refusal("unreadable", `${this.#what} has ${this.left} fields too many`);
    return found;
  }

  #refuse(name: string, expected: string): never {
    throw new Refusal("unreadable", `the ${name} of ${this.#what} is not ${expected}`);
  }
}
