/** Sanitize untrusted text: characters that move, hide or reorder text are shown as code points (G9). */

const UNSEEN = /[\p{C}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}\u2800]|(?<=[\p{Mn}\p{Me}]{4})[\p{Mn}\p{Me}]/gu;
const scripts = (names: string) => names.split(" ").map((name) => new RegExp(`^\\p{scx=${name}}{2}$`, "u"));
const JOINING = scripts("Arab Syrc Nkoo Mong Adlm Deva Beng Guru Gujr Orya Taml Telu Knda Mlym Sinh Tibt Mymr Khmr");
const UNSPACED = scripts("Thai Laoo Khmr Mymr Tibt Bali Java");

/** Return whether a zero-width character is legitimate between these two letters in their script. */
function isLegitimateJoiner(character: string, before: string, after: string): boolean {
  if (/\p{Variation_Selector}/u.test(character)) return /[\p{sc=Han}\p{So}]/u.test(before);
  const written = character === "\u200b" ? UNSPACED : /\p{Join_Control}/u.test(character) ? JOINING : [];
  return written.some((script) => script.test(before + after));
}

function toCodePoint(character: string): string {
  return `⟨U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}⟩`;
}

function sanitize(text: string): string {
  return text.replace(UNSEEN, (character: string, at: number) => {
    const before = [...text.slice(Math.max(0, at - 2), at)].at(-1) ?? "";
    const after = [...text.slice(at + character.length, at + character.length + 2)][0] ?? "";
    return isLegitimateJoiner(character, before, after) ? character : toCodePoint(character);
  });
}

const LINE_MAX = 1000;
/** The page's own tick means that a signature was verified, so no author's text may show one. */
const TICKS = /[\u2611\u2705\u2713\u2714\u{1f5f8}\u{1f5f9}]/gu;
const APPROVAL = /\b(approved|certified|checked|trusted|verified)\b/i;

/** Return whether a name could be read as the log's verdict on a model. */
export function suggestsApproval(name: string): boolean {
  return name.search(TICKS) >= 0 || APPROVAL.test(name);
}

/** Sanitize and truncate text for one line. The entry's own page shows the full text. */
export function sanitizeLine(text: string): string {
  const letters = [...text];
  return (
    sanitize(letters.slice(0, LINE_MAX).join("")).replace(TICKS, toCodePoint) + (letters.length > LINE_MAX ? "…" : "")
  );
}

/** Sanitize multi-line text without truncating it. */
export function sanitizeLines(text: string): string {
  return text.split("\n").map(sanitize).join("\n");
}
