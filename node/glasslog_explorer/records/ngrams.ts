/** Choose the n-grams and the URL by which a text is looked up, identically to Python (H1, H2, D32, D33). */

import { blake2b } from "@noble/hashes/blake2.js";
import { sha256, toHex, uint64, utf8 } from "../verifier/bytes.ts";
import { type LevelDigest, NEWER } from "./text.ts";

const WORDS = 8;
const NGRAMS_MAX = 512;
const TRIES_MAX = 1 << 16;
/** A word's share of the text. In a script without spaces, a word starts at every character. */
const WIDTH = 6;
const STRIDE = 4 * WIDTH;
const LARGEST = (1n << 64n) - 1n;
const URL_CHARACTERS_MAX = 4096;

const EAST = "\u3005-\u3007\u3040-\u30ff\u31f0-\u31ff\u3400-\u4dbf\u4e00-\u9fff\uf900-\ufaff\u{20000}-\u{3ffff}";
const SOUTH = "\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\ua9e0-\ua9ff\uaa60-\uaa7f";
const PIECES = new RegExp(`([${EAST}]+)|([${SOUTH}]+)|[^${EAST}${SOUTH}]+`, "gu");
const NEWER_IDEOGRAPHS =
  /[\u{2a6e0}-\u{2a6ff}\u{2b739}-\u{2b73f}\u{2b81e}\u{2b81f}\u{2cea2}-\u{2ceaf}\u{2ebe1}-\u{2f7ff}\u{3134b}-\u{3ffff}]/gu;
const ALL_NEWER = new RegExp(NEWER, "gu");
/** No word and no Unicode composition spans two chunks, so a chunk locates its words in the text. */
const CHUNKS = /[^ \t\r\n。、]+[。、]*/g;
const URL_PARTS = /^https?:\/\/([^\0- /?#@]+)(\/[^\0- ?#]*)?(?:\?([^\0- #]*))?(#[^\0- ]*)?$/i;

interface Word {
  text: string;
  width: number;
  start: number;
  end: number;
}

/** An n-gram's digest, and the offsets of its words in the text. */
export interface Ngram {
  digest: LevelDigest;
  start: number;
  end: number;
}

/** Split a text into words that do not depend on case, punctuation or typography (H1). */
export function splitWords(text: string): Word[] {
  const words: Word[] = [];
  for (const { 0: chunk, index: start } of text.matchAll(CHUNKS)) {
    const end = start + chunk.length;
    const visible = fold(chunk).replace(/[\p{Cf}\p{Me}\p{Variation_Selector}]/gu, "");
    for (const [run] of visible.matchAll(/[\p{L}\p{N}\p{Mn}\p{Mc}]+/gu)) {
      for (const [piece, east, south] of run.matchAll(PIECES)) {
        const characters = [...piece];
        const [length, width] = east ? [6, 3] : south ? [24, 1] : [characters.length, WIDTH];
        for (let at = 0; at === 0 || at + length <= characters.length; at++) {
          words.push({ text: characters.slice(at, at + length).join(""), width, start, end });
        }
      }
    }
  }
  return words;
}

/** Apply NFKC and case folding. JavaScript has no case folding, but its case mappings give the same. */
function fold(text: string): string {
  return text
    .replace(ALL_NEWER, " ")
    .replace(NEWER_IDEOGRAPHS, " ")
    .normalize("NFKC")
    .replace(/[^\u0131\P{Cased}]/gu, (letter) => {
      const upper = letter.toLowerCase().toUpperCase();
      return /\p{Script=Cherokee}/u.test(letter) ? upper : [...upper].map((part) => part.toLowerCase()).join("");
    });
}

/** Choose distinct n-grams that an index would keep, evenly spaced. `isSparse` if words between them were skipped. */
export function sampleText(text: string, epoch: Uint8Array, oneIn: number): { ngrams: Ngram[]; isSparse: boolean } {
  const words = splitWords(text);
  const stride = Math.max(STRIDE, Math.ceil(words.reduce((sum, { width }) => sum + width, 0) / NGRAMS_MAX));
  const hashes = new Map<string, bigint>();
  const hashOf = ({ text }: Word) => {
    const hash = hashes.get(text) ?? BigInt(`0x${toHex(blake2b(utf8(text), { dkLen: 8, key: epoch }))}`);
    hashes.set(text, hash);
    return hash;
  };
  const chosen = new Map<bigint, Ngram>();
  let [passed, tries] = [stride, 0];
  for (const [at, { width, start }] of words.entries()) {
    const last = words[at + WORDS - 1];
    if (last && passed >= stride && tries < TRIES_MAX) {
      tries++;
      const hash = combine(words.slice(at, at + WORDS).map(hashOf));
      if (hash <= LARGEST / BigInt(oneIn) && !chosen.has(hash)) {
        chosen.set(hash, { digest: digestKey("sequence", epoch, uint64(hash)), start, end: last.end });
        passed = 0;
      }
    }
    passed += width;
  }
  return { ngrams: [...chosen.values()], isSparse: stride > 2 * STRIDE || tries === TRIES_MAX };
}

/** Combine word hashes pairwise, with SplitMix64's finalizer (H2). */
function combine(hashes: bigint[]): bigint {
  const half = hashes.length / 2;
  if (half < 1) return hashes[0] ?? 0n;
  let mixed = (0x9e3779b97f4a7c15n * combine(hashes.slice(0, half)) + combine(hashes.slice(half))) & LARGEST;
  mixed = ((mixed ^ (mixed >> 30n)) * 0xbf58476d1ce4e5b9n) & LARGEST;
  mixed = ((mixed ^ (mixed >> 27n)) * 0x94d049bb133111ebn) & LARGEST;
  return mixed ^ (mixed >> 31n);
}

/** Return what all usual spellings of a URL share (D32); null if the text is not one HTTP(S) URL. */
export function normaliseUrl(text: string): Uint8Array | null {
  const isShort = text.length <= 2 * URL_CHARACTERS_MAX && [...text].length <= URL_CHARACTERS_MAX;
  const [, host, path = "", query = "", fragment = ""] = (isShort && URL_PARTS.exec(trimSpaces(text))) || [];
  if (!host) return null;
  const site = host.replace(/[A-Z]/g, (letter) => letter.toLowerCase()).replace(/^www\.|:(?:80|443)$/g, "");
  const kept = query.split("&").filter((part) => part && !/^(?:utm_|fbclid=|gclid=)/.test(part));
  const rest = path.replace(/\/+$/, "") + (kept.length ? `?${kept.join("&")}` : "");
  const parts = (rest + (/^#[/!]/.test(fragment) ? fragment : "")).split(/%([0-9a-f]{2})/i);
  const bytes = parts.flatMap((part, place) => (place % 2 ? Number.parseInt(part, 16) : [...utf8(part)]));
  return Uint8Array.from([...utf8(site), ...bytes]);
}

export function trimSpaces(text: string): string {
  return text.replace(/^[ \t\r\n]+|[ \t\r\n]+$/g, "");
}

/** Return the digest of an n-gram's hash or a normalised URL in an index (H4, D32). */
export function digestKey(kind: "sequence" | "url", epoch: Uint8Array, content: Uint8Array): LevelDigest {
  return `ngram ${toHex(sha256(utf8(`glasslog/overlap-${kind}/v1\0`), epoch, content))}`;
}
