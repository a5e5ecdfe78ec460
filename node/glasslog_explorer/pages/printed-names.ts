/** Read a name or a digest that a reader copied from a page or from a command's output. */

import { type Language, say } from "../sentences.ts";
import { isPublisherName } from "../verifier/fields.ts";
import { ENGLISH_LANGUAGE, language } from "./languages.ts";
import type { Visit } from "./session.ts";

/** Drawings and titles isolate names with these invisible characters. */
const ISOLATES = /[\u2066-\u2069]/g;
/** Commands and pages print at least 8 digits. From 32 on, a digest without an ellipsis is taken as complete. */
const ABBREVIATED = [/^(?:\w+[: ])?([0-9a-f]{8,31})$/i, /^(?:\w+[: ])?([0-9a-f]{8,127})(?:…|\.\.\.)$/i];

/** Return the hexadecimal digits with which a digest begins; null for any other text. */
export function readAbbreviatedDigest(text: string): string | null {
  const digits = ABBREVIATED.map((form) => form.exec(text)?.[1]).find(Boolean);
  return digits?.toLowerCase() ?? null;
}

/** Return what to search for: the name in "lab.example's corpus", and the digest in "corpus (digest 1f2e…)". */
export async function readPrintedName({ log }: Visit, typed: string): Promise<string> {
  const text = typed.replace(ISOLATES, "").trim();
  const members = (await log.members()).map(({ name }) => name);
  // Commands print English.
  for (const printedIn of [language, ENGLISH_LANGUAGE]) {
    const { digest = "" } = match(printedIn, "answer.name.digest", text);
    if (readAbbreviatedDigest(digest)) return digest;
    for (const sentence of ["answer.name.pin", "answer.name.author", "finding.with-author"]) {
      const { name, author = "" } = match(printedIn, sentence, text);
      if (name && (members.includes(author) || isPublisherName(author))) return name;
    }
  }
  return text;
}

/** Return the values with which a sentence gives this text; none if it cannot. */
function match(printedIn: Language, sentence: string, text: string): Record<string, string | undefined> {
  const groups = { name: "(?<name>.+)", author: "(?<author>[\\w.@-]+)", digest: "(?<digest>\\w+)" };
  const pieces = printedIn.pieces(say(sentence, groups));
  const pattern = pieces.map((piece) => (piece.isForeign ? piece.text : escapeSymbols(piece.text)));
  return new RegExp(`^${pattern.join("")}$`).exec(text)?.groups ?? {};
}

function escapeSymbols(text: string): string {
  return text.replace(/[()[\]{}.*+?^$|\\]/g, "\\$&");
}
