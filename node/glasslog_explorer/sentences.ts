/** Render sentences from the message catalogue that reports and commands also use (specs/protocol/report.md, G11). */

/** The value of a placeholder. A string is untrusted text, and is never translated. */
export type SentenceValue =
  | string
  | number
  | bigint
  | Sentence
  /** Joined by commas, or with `and` as the language joins them. */
  | { list: readonly SentenceValue[]; and?: boolean }
  /** Sentences that follow one another. */
  | { sentences: readonly Sentence[] }
  /** Milliseconds since 1970, rendered as a UTC date, or with `clock` to the second. */
  | { time: number; clock?: boolean }
  /** A jurisdiction's code. */
  | { place: string };

/** A sentence name with its values, not yet rendered in any language. */
export interface Sentence {
  name: string;
  values: Readonly<Record<string, SentenceValue>>;
  /** What the sentence names, so that a page can link it. */
  about?: object;
}

export function say(name: string, values: Sentence["values"] = {}): Sentence {
  return { name, values };
}

export type Catalogue = Readonly<Record<string, string | Readonly<Record<string, string>>>>;

/** A piece of a sentence. `isForeign` marks untrusted text, which a page isolates from its surroundings. */
export interface Piece {
  text: string;
  isForeign: boolean;
  /** The `about` of the sentence that the piece belongs to. */
  about?: object;
}

/** The jurisdiction of a single operator that declares none (L17). */
const UNDECLARED = "ZZ";
const ARABIC_LETTER_AT_END = /[\u0621-\u064a]$/;
const COMMAS: Readonly<Record<string, string>> = { ar: "، ", ja: "、" };

/** Renders sentences in one language, falling back to English. */
export class Language {
  readonly tag: string;
  readonly #catalogue: Catalogue;
  readonly #english: Catalogue;

  constructor(tag: string, catalogue: Catalogue, english: Catalogue = catalogue) {
    // Log indices, versions and digests have Latin digits, and one line should not mix two systems.
    this.tag = new Intl.Locale(tag, { numberingSystem: "latn" }).toString();
    this.#catalogue = catalogue;
    this.#english = english;
  }

  text(input: SentenceValue): string {
    return this.pieces(input)
      .map((piece) => piece.text)
      .join("");
  }

  pieces(input: SentenceValue): Piece[] {
    if (typeof input === "string") return [{ text: input, isForeign: true }];
    if (typeof input !== "object") return trustedText(new Intl.NumberFormat(this.tag).format(input));
    if ("time" in input) return trustedText(this.#time(input.time, input.clock));
    if ("place" in input) return trustedText(this.#place(input.place));
    if ("list" in input) return this.#list(input.list, input.and);
    if ("sentences" in input) {
      return input.sentences.flatMap((sentence, place) => [...trustedText(place ? " " : ""), ...this.pieces(sentence)]);
    }
    const pieces = this.#template(input)
      .split(/\{(\w+)\}/)
      .flatMap((part, place) => (place % 2 ? this.pieces(input.values[part] ?? "") : trustedText(part)))
      .map(detachPrefix);
    const { about } = input;
    return about ? pieces.map((piece) => ({ ...piece, about })) : pieces;
  }

  #template({ name, values }: Sentence): string {
    const sentence = this.#catalogue[name] ?? this.#english[name];
    if (sentence === undefined) throw new Error(`the catalogue has no sentence ${name}`);
    if (typeof sentence === "string") return sentence;
    const rules = new Intl.PluralRules(name in this.#catalogue ? this.tag : "en");
    return sentence[rules.select(Number(values[sentence.by ?? ""]))] ?? sentence.other ?? "";
  }

  #list(items: readonly SentenceValue[], and = false): Piece[] {
    const places = items.map((_, place) => String(place));
    const comma = COMMAS[this.tag.slice(0, 2)] ?? ", ";
    if (!and) return items.flatMap((item, place) => [...trustedText(place ? comma : ""), ...this.pieces(item)]);
    return new Intl.ListFormat(this.tag)
      .formatToParts(places)
      .flatMap(({ type, value }) =>
        type === "literal" ? trustedText(value) : this.pieces(items[Number(value)] ?? ""),
      );
  }

  #time(time: number, clock = false): string {
    if (Number.isNaN(new Date(time).getTime())) return String(time);
    const style = { dateStyle: "long", timeStyle: clock ? "long" : undefined, timeZone: "UTC" } as const;
    return new Intl.DateTimeFormat(this.tag, style).format(time);
  }

  #place(code: string): string {
    if (code === UNDECLARED) return this.text(say("site.place.undeclared"));
    return (/^[A-Z]{2}$/.test(code) && new Intl.DisplayNames(this.tag, { type: "region" }).of(code)) || code;
  }
}

/** Arabic attaches "and" and some prepositions to the next word. They cannot join a name that is isolated from them. */
function detachPrefix(piece: Piece, place: number, pieces: readonly Piece[]): Piece {
  const isAttached = !piece.isForeign && ARABIC_LETTER_AT_END.test(piece.text) && pieces[place + 1]?.isForeign;
  return isAttached ? { ...piece, text: `${piece.text}\u00a0` } : piece;
}

function trustedText(text: string): Piece[] {
  return text ? [{ text, isForeign: false }] : [];
}
