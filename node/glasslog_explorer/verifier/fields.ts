/** Read the arrays of specs/wire.cddl, field by field. */

import { utf8 } from "./bytes.ts";
import { decodeItem, type Item } from "./cbor.ts";
import { HASH_BYTES, PATH_HASHES_MAX, splitHashes } from "./merkle.ts";
import { Refusal } from "./refusal.ts";

/** Return whether a text can be the name of a member or a network. */
export function isName(text: string): boolean {
  return /^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$/.test(text);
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

  /** Read the array that the bytes are, behind the text that it has to begin with. */
  static of(data: Uint8Array, what: string, most: number, domain?: string): Fields {
    if (data.length > most) throw new Refusal("unreadable", `${what} has more than ${most} bytes`);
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

  /** From 2^53 on this is only the nearest number: pass it through `exact` before counting on it. */
  uint(name: string): number {
    return Number(this.big(name));
  }

  bytes(name: string, most: number, least = 0): Uint8Array {
    const item = this.item(name);
    const holds = item instanceof Uint8Array && least <= item.length && item.length <= most;
    return holds ? item : this.#refuse(name, `${least === most ? "" : "at most "}${most} bytes`);
  }

  hash(name: string): Uint8Array {
    return this.bytes(name, HASH_BYTES, HASH_BYTES);
  }

  path(): Uint8Array[] {
    const bytes = this.bytes("path", PATH_HASHES_MAX * HASH_BYTES);
    return bytes.length % HASH_BYTES ? this.#refuse("path", "whole hashes") : splitHashes(bytes);
  }

  text(name: string, most: number, form?: RegExp): string {
    const item = this.item(name);
    const holds = typeof item === "string" && utf8(item).length <= most && (form?.test(item) ?? true);
    return holds ? item : this.#refuse(name, "a valid text");
  }

  name(name: string): string {
    const item = this.item(name);
    return typeof item === "string" && isName(item) ? item : this.#refuse(name, "a name");
  }

  /** Return what `read` makes of the array in the next field, which it has to read to its end. */
  array<T>(name: string, read: (fields: Fields) => T): T {
    return new Fields(this.item(name), name).all(read);
  }

  /** Return the members of the array in the next field: `read` takes one each time. */
  list<T>(name: string, most: number, read: (fields: Fields) => T): T[] {
    return this.array(name, (list) =>
      list.left > most
        ? this.#refuse(name, `at most ${most} items`)
        : Array.from({ length: list.left }, () => read(list)),
    );
  }

  /** Return null for a null, else what `read` takes. */
  optional<T>(read: () => T): T | null {
    if (this.#items[this.#at] !== null) return read();
    this.#at += 1;
    return null;
  }

  /** Return what `read` makes of the fields that are left. It may leave none. */
  all<T>(read: (fields: Fields) => T): T {
    const found = read(this);
    if (this.left) throw new Refusal("unreadable", `${this.#what} has ${this.left} fields too many`);
    return found;
  }

  #refuse(name: string, wanted: string): never {
    throw new Refusal("unreadable", `the ${name} of ${this.#what} is not ${wanted}`);
  }
}
