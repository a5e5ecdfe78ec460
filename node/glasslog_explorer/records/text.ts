/** Compute the digests by which a text is looked up, identically to Python (D2, D15, D19). */

import STEPS from "../../../protocol/glasslog/records/unicode-14.json" with { type: "json" };
import { say } from "../sentences.ts";
import { fromUtf8, sha256, toHex, utf8 } from "../verifier/bytes.ts";
import { requireSize, TextRefusal } from "./refusal.ts";

export const LINES_MAX = 256;
/** A file of twice as many has no normal form, and another copy may have more white space. */
const LONG_BYTES = 1 << 19;

/** A hexadecimal digest, prefixed with its level. */
export type LevelDigest = `${"exact" | "normal" | "ngram"} ${string}`;

export interface TextDigests {
  /** The decoded text; empty for any other file. */
  body: string;
  /** The digests of the whole text. */
  whole: LevelDigest[];
  /** The digests of each distinct line, by the number of its first occurrence. */
  lines: Map<number, LevelDigest[]>;
  /** All digests that a question includes. */
  digests: Set<LevelDigest>;
  isText: boolean;
  /** The text has more lines than a question includes. */
  isCut: boolean;
  /** The text looks like a JSON object. */
  isRow: boolean;
  /** The reason why a missing normal form may prove nothing. */
  doubt: "number" | "newer" | "long" | null;
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: D15 counts these as white space
const SPACE = /[\t-\r\x1c- \x85\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000]+/g;
const JSON_NUMBER = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;
const ANY_NUMBER = /^[-+., ]*\d[-+., \deE]*$/;
/**
 * Characters unassigned in Unicode 14, except later emoji and ideographs. `STEPS` are the lengths between range edges.
 */
export const NEWER = (() => {
  let edge = 0;
  const runs = STEPS.map((step, place) => {
    edge += step;
    return place % 2 ? `-\\u{${(edge - 1).toString(16)}}` : `\\u{${edge.toString(16)}}`;
  });
  return new RegExp(`([${runs.join("")}])`, "u");
})();

/** Return the digests of a text or any other file. Throws a `TextRefusal` where it is blank or too large. */
export function digestText(given: string | Uint8Array): TextDigests {
  if (typeof given === "string" && /\p{Cs}/u.test(given)) throw new TextRefusal(say("site.text.bad.half"));
  const data = typeof given === "string" ? utf8(given) : given;
  requireSize(data);
  const text = decode(data);
  if (text === null) return collectDigests([exactDigest(data)], new Map(), { isText: false });
  const body = trimTrailingNewlines(text.replace(/^\ufeff/, "").replace(/\r\n?/g, "\n"));
  const words = collapseWhitespace(body);
  if (!words) throw new TextRefusal(say("site.text.bad.blank"));
  const saved = ["\n", "\r\n"].flatMap((end) => [body, `${body}\n`].map((variant) => variant.replaceAll("\n", end)));
  const whole = [exactDigest(data), ...[...new Set(saved)].map((variant) => exactDigest(utf8(variant)))];
  const isNumber = ANY_NUMBER.test(words);
  if (!isNumber) whole.push(normalDigest(body));
  const doubt = isNumber ? "number" : NEWER.test(body) ? "newer" : utf8(body).length > LONG_BYTES ? "long" : null;
  const found = body.includes("\n") ? listLines(body) : [];
  const lines = new Map(
    found.slice(0, LINES_MAX).map(([line, number]) => [number, [exactDigest(utf8(line)), normalDigest(line)]]),
  );
  const isRow = /^\{ ?"/.test(words) && words.endsWith("}");
  return collectDigests(whole, lines, { body, isCut: found.length > LINES_MAX, isRow, doubt });
}

/** Normalise a text by Unicode 14, even if the browser implements a later version. */
export function normalise(text: string): string {
  const parts = text.replaceAll("\ufeff", "").split(NEWER);
  const words = collapseWhitespace(parts.map((part, place) => (place % 2 ? part : part.normalize("NFC"))).join(""));
  if (/^(?:true|false)$/i.test(words)) return words.toLowerCase();
  if (words.length > 40 || !JSON_NUMBER.test(words)) return words;
  if (words.length <= 20 && words !== "-0" && /^-?\d+$/.test(words)) return words;
  return Number.isFinite(Number(words)) ? String(Number(words)) : words;
}

function collectDigests(whole: LevelDigest[], lines: TextDigests["lines"], facts: Partial<TextDigests>): TextDigests {
  const digests = new Set([...whole, ...[...lines.values()].flat()]);
  return { body: "", whole, lines, digests, isText: true, isCut: false, isRow: false, doubt: null, ...facts };
}

function exactDigest(data: Uint8Array): LevelDigest {
  return `exact ${digestRecord("bytes", data)}`;
}

function normalDigest(text: string): LevelDigest {
  return `normal ${digestRecord("normal", utf8(JSON.stringify(normalise(text))))}`;
}

function digestRecord(kind: string, content: Uint8Array): string {
  return toHex(sha256(utf8(`glasslog/record/v1\0${kind}\0`), content));
}

function collapseWhitespace(text: string): string {
  return text.replaceAll("\ufeff", "").replace(SPACE, " ").replace(/^ | $/g, "");
}

function trimTrailingNewlines(text: string): string {
  let end = text.length;
  while (text[end - 1] === "\n") end--;
  return text.slice(0, end);
}

function decode(data: Uint8Array): string | null {
  const encoding = { fffe: "utf-16le", feff: "utf-16be" }[toHex(data.subarray(0, 2))];
  try {
    const text = encoding ? new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(data) : fromUtf8(data);
    return text?.includes("\0") ? null : text;
  } catch {
    return null;
  }
}

/** Return the distinct non-blank lines with their first line numbers, up to one more than a question includes. */
function listLines(body: string): [string, number][] {
  const found = new Map<string, number>();
  for (const [place, line] of body.split("\n").entries()) {
    if (found.size > LINES_MAX) break;
    if (line && !found.has(line) && collapseWhitespace(line)) found.set(line, place + 1);
  }
  return [...found];
}
