/** Sanitize untrusted text: characters that move, hide or reorder text are shown as code points (G9). */

const UNSEEN = /[\p{C}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}\u2800]|(?<=[\p{Mn}\p{Me}]{4})[\p{Mn}\p{Me}]/gu;
const scripts = (names: string) => names.split(" ").map((name) => new RegExp(`^\\p{scx=${name}}{2}$`, "u"));
const JOINING = scripts("Arab Syrc Nkoo Mong Adlm Deva Beng Guru Gujr Orya Taml Telu Knda Mlym Sinh Tibt Mymr Khmr");
const UNSPACED = scripts("Thai Laoo Khmr Mymr Tibt Bali Java");

/** Return whether a zero-width character is legitimate between these two letters in their script. */
function belongs(character: string, before: string, after: string): boolean {
  if (/\p{Variation_Selector}/u.test(character)) return /[\p{sc=Han}\p{So}]/u.test(before);
  const written = character === "\u200b" ? UNSPACED : /\p{Join_Control}/u.test(character) ? JOINING : [];
  return written.some((script) => script.test(before + after));
}

function show(text: string): string {
  return text.replace(UNSEEN, (character: string, at: number) => {
    const before = [...text.slice(Math.max(0, at - 2), at)].at(-1) ?? "";
    const after = [...text.slice(at + character.length, at + character.length + 2)][0] ?? "";
    const number = (character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0");
    return belongs(character, before, after) ? character : `⟨U+${number}⟩`;
  });
}

const LINE_MAX = 1000;

/** Return text for one line of a page, cut where it is long. An entry's own page has all of it. */
export function showLine(text: string): string {
  const letters = [...text];
  return show(letters.slice(0, LINE_MAX).join("")) + (letters.length > LINE_MAX ? "…" : "");
}

/** Return text of several lines, none of it cut. */
export function showLines(text: string): string {
  return text.split("\n").map(show).join("\n");
}
