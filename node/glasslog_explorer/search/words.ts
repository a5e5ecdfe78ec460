/** Tokenize names and queries (J4). Characters are classified by code point, so all browsers agree. */

/** The ASCII folding of U+00C0 to U+017F. */
const LATIN =
  "aaaaaaæceeeeiiiiðnooooo ouuuuyþßaaaaaaæceeeeiiiiðnooooo ouuuuyþyaaaaaaccccccccddddeeeeeeeeeegggg" +
  "gggghhhhiiiiiiiiiiĳĳjjkkĸllllllllllnnnnnnŉŋŋooooooœœrrrrrrssssssssttttttuuuuuuuuuuuuwwyyyzzzzzzs";
const SHIFTED = [
  [0x41, 0x5a, 0x20],
  [0x391, 0x3a9, 0x20],
  [0x400, 0x40f, 0x50],
  [0x410, 0x42f, 0x20],
] as const;
const MARKED =
  "\u0386\u03ac\u0388\u03ad\u0389\u03ae\u038a\u03af\u038c\u03cc\u038e\u03cd\u038f\u03ce\u03c2\u0401\u0451\u0419\u0439";
const PLAIN =
  "\u03b1\u03b1\u03b5\u03b5\u03b7\u03b7\u03b9\u03b9\u03bf\u03bf\u03c5\u03c5\u03c9\u03c9\u03c3\u0435\u0435\u0438\u0438";

const DROPPED =
  /[\u0300-\u036f]|[\u064b-\u0652]|[\ufe00-\ufe0f]|[\u00ad\u061c\u0640\u200c-\u200f\u202a-\u202e\u2060-\u2069\ufeff]/g;
const SEPARATORS =
  "\0-/:-@\\[-`{-\u00bf\u060c\u061b\u061f\u06d4\u0964\u0965\u2000-\u2bff" +
  "\u3000-\u3004\u3008-\u303f\u30fb\uff5f-\uff65\u{1f000}-\u{1faff}";
const UNSPACED =
  "\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u3005-\u3007\u3040-\u30fa\u30fc-\u30ff\u3400-\u9fff\uac00-\ud7af" +
  "\uf900-\ufaff\uff66-\uff9f\u{20000}-\u{3ffff}";
const RUN = new RegExp(`([${UNSPACED}]+)|[0-9]+|[^0-9${SEPARATORS}${UNSPACED}]+`, "gu");

/** Return the words by which a name is found. */
export function wordsOfName(name: string): string[] {
  const plain = narrow(name);
  return splitWords(`${plain} ${plain.replace(/([a-z])(?=[A-Z])/g, "$1 ")}`, (letters) => [
    ...letters,
    ...pairs(letters),
  ]);
}

/** Return the words that a name must contain to match this text. */
export function wordsOfQuery(text: string): string[] {
  return splitWords(narrow(text), (letters) => (letters.length > 1 ? pairs(letters) : letters));
}

function narrow(text: string): string {
  return text
    .replace(DROPPED, "")
    .replace(/[\uff01-\uff5e]/g, (character) => String.fromCharCode(character.charCodeAt(0) - 0xfee0));
}

function splitWords(text: string, cutUnspaced: (letters: string[]) => string[]): string[] {
  const runs = text.replace(/[A-Z\u00c0-\u017f\u0386-\u0451]/g, fold).matchAll(RUN);
  return [...new Set([...runs].flatMap(([run, unspaced]) => (unspaced ? cutUnspaced([...unspaced]) : [run])))];
}

function fold(letter: string): string {
  const code = letter.charCodeAt(0);
  const shift = SHIFTED.find(([first, last]) => first <= code && code <= last)?.[2] ?? 0;
  return PLAIN[MARKED.indexOf(letter)] ?? LATIN[code - 0xc0] ?? String.fromCharCode(code + shift);
}

function pairs(letters: readonly string[]): string[] {
  return letters.slice(1).map((letter, at) => letters[at] + letter);
}
