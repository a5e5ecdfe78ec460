/**
 * Parse JSON strictly, for headers and shard indexes: no duplicate keys, exact integers (K16).
 *
 * No library is used, because the result must equal that of the commands. lossless-json 4.3.4 accepts a duplicate key
 * if both values are equal, as in `{"dtype":"U8","dtype":"U8"}`, and does not call `onDuplicateKey` for it. The page
 * would then give a content root to a file that the commands refuse.
 */

import { FileError, requireValid } from "./file-reader.ts";

/** Integers are parsed as `bigint`, and other numbers as `number`. */
export type Json = null | boolean | number | bigint | string | Json[] | Map<string, Json>;

const DEPTH_MAX = 500;
const SPACE = /[ \t\n\r]*/y;
const WORD = /true|false|null|NaN|-?Infinity|-?(?:0|[1-9]\d{0,4299})(\.\d+)?([eE][-+]?\d+)?/y;
const WORDS: Record<string, Json> = { true: true, false: false, null: null };

/** Parse a JSON text, limiting the number of opening brackets, including those in strings. */
export function parseJson(text: string, limit: number): Json {
  let brackets = 0;
  for (const _ of text.matchAll(/[[{]/g)) requireValid(++brackets <= limit, "beyond");
  const parser = new Parser(text);
  const value = parser.value(0);
  requireValid(parser.peek() === undefined);
  return value;
}

class Parser {
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
  }

  peek(): string | undefined {
    this.#match(SPACE);
    return this.#text[this.#at];
  }

  value(depth: number): Json {
    requireValid(depth <= DEPTH_MAX, "beyond");
    if (this.peek() === '"') return this.#string();
    if (this.#take("[")) {
      const list: Json[] = [];
      this.#items("]", () => list.push(this.value(depth + 1)));
      return list;
    }
    if (this.#take("{")) {
      const map = new Map<string, Json>();
      this.#items("}", () => {
        const key = this.#string();
        requireValid(this.#take(":") && !map.has(key));
        map.set(key, this.value(depth + 1));
      });
      return map;
    }
    const word = this.#match(WORD);
    requireValid(word !== "");
    if (word in WORDS) return WORDS[word] ?? null;
    return /^-?\d+$/.test(word) ? BigInt(word) : Number(word);
  }

  #items(end: string, read: () => void): void {
    if (this.#take(end)) return;
    do read();
    while (this.#take(","));
    requireValid(this.#take(end));
  }

  #string(): string {
    requireValid(this.#take('"'));
    const [text, begin] = [this.#text, this.#at - 1];
    while (this.#at < text.length && text[this.#at] !== '"') this.#at += text[this.#at] === "\\" ? 2 : 1;
    try {
      return JSON.parse(text.slice(begin, ++this.#at));
    } catch {
      throw new FileError("damaged");
    }
  }

  #take(sign: string): boolean {
    if (this.peek() !== sign) return false;
    this.#at++;
    return true;
  }

  #match(pattern: RegExp): string {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text)?.[0] ?? "";
    this.#at += found.length;
    return found;
  }
}
