/** Render sentences from the message catalogue that reports and commands also use (specs/report.md, G11). */

/** What fills a place in a sentence. A string is somebody's text, and stays as it is in every language. */
export type Filling =
  | string
  | number
  | bigint
  | Said
  /** Joined by commas, or with `and` as the language joins them. */
  | { list: readonly Filling[]; and?: boolean }
  /** Sentences that follow one another. */
  | { sentences: readonly Said[] }
  /** Milliseconds since 1970, told as a day in UTC, or with `clock` to the second. */
  | { time: number; clock?: boolean }
  /** A jurisdiction's code. */
  | { place: string };

/** A sentence name with its values, not yet rendered in any language. */
export interface Said {
  name: string;
  values: Readonly<Record<string, Filling>>;
}

export function say(name: string, values: Said["values"] = {}): Said {
  return { name, values };
}

export type Catalogue = Readonly<Record<string, string | Readonly<Record<string, string>>>>;

/** A piece of a sentence. `isForeign` marks untrusted text, which a page isolates from its surroundings. */
export interface Piece {
  text: string;
  isForeign: boolean;
}

const COMMAS: Readonly<Record<string, string>> = { ar: "، ", ja: "、" };

/** Renders sentences in one language, falling back to English. */
export class Language {
  readonly tag: string;
  readonly #catalogue: Catalogue;
  readonly #english: Catalogue;

  constructor(tag: string, catalogue: Catalogue, english: Catalogue = catalogue) {
    this.tag = tag;
    this.#catalogue = catalogue;
    this.#english = english;
  }

  text(filling: Filling): string {
    return this.pieces(filling)
      .map((piece) => piece.text)
      .join("");
  }

  pieces(filling: Filling): Piece[] {
    if (typeof filling === "string") return [{ text: filling, isForeign: true }];
    if (typeof filling !== "object") return ours(new Intl.NumberFormat(this.tag).format(filling));
    if ("time" in filling) return ours(this.#time(filling.time, filling.clock));
    if ("place" in filling) return ours(this.#place(filling.place));
    if ("list" in filling) return this.#list(filling.list, filling.and);
    if ("sentences" in filling) {
      return filling.sentences.flatMap((one, place) => [...ours(place ? " " : ""), ...this.pieces(one)]);
    }
    return this.#form(filling)
      .split(/\{(\w+)\}/)
      .flatMap((part, place) => (place % 2 ? this.pieces(filling.values[part] ?? "") : ours(part)));
  }

  #form({ name, values }: Said): string {
    const sentence = this.#catalogue[name] ?? this.#english[name];
    if (sentence === undefined) throw new Error(`the catalogue has no sentence ${name}`);
    if (typeof sentence === "string") return sentence;
    const rules = new Intl.PluralRules(name in this.#catalogue ? this.tag : "en");
    return sentence[rules.select(Number(values[sentence.by ?? ""]))] ?? sentence.other ?? "";
  }

  #list(items: readonly Filling[], and = false): Piece[] {
    const places = items.map((_, place) => String(place));
    const comma = COMMAS[this.tag.slice(0, 2)] ?? ", ";
    if (!and) return items.flatMap((one, place) => [...ours(place ? comma : ""), ...this.pieces(one)]);
    return new Intl.ListFormat(this.tag)
      .formatToParts(places)
      .flatMap(({ type, value }) => (type === "literal" ? ours(value) : this.pieces(items[Number(value)] ?? "")));
  }

  #time(time: number, clock = false): string {
    if (Number.isNaN(new Date(time).getTime())) return String(time);
    const style = { dateStyle: "long", timeStyle: clock ? "long" : undefined, timeZone: "UTC" } as const;
    return new Intl.DateTimeFormat(this.tag, style).format(time);
  }

  #place(code: string): string {
    return (/^[A-Z]{2}$/.test(code) && new Intl.DisplayNames(this.tag, { type: "region" }).of(code)) || code;
  }
}

function ours(text: string): Piece[] {
  return text ? [{ text, isForeign: false }] : [];
}
