/** The parts of an answer, and the selection of the few items that a row has room for (AN2), as in `rows.py`. */

import { type Sentence, type SentenceValue, say } from "../../sentences.ts";
import { distinct } from "../claim.ts";
import { listFirstNames, sentenceKey } from "../formatting.ts";

export type State = "withdrawn" | "flagged" | "unknown" | "not-flagged";
/** The explorer runs no custody rules, so it has no row `rules` (AN8). Only it answers about a `pin`. */
export type RowKey =
  "why" | "pin" | "other-claims" | "made-from" | "training" | "tests" | "evaluation" | "statements" | "not-stated";

/** Limits: the characters of an author's own words, the log indices of one item, and the names in one list. */
export const QUOTED_MAX = 200;
const INDICES_MAX = 4;
const NAMES_MAX = 3;

/** One fact, with the log indices that support it. */
export interface AnswerItem {
  text: Sentence;
  indices: number[];
}

export interface AnswerRow {
  key: RowKey;
  label: Sentence;
  items: AnswerItem[];
}

/** What the log has about one model. No row is empty. */
export interface ModelAnswer {
  state: State;
  heading: Sentence;
  rows: AnswerRow[];
  caveat: Sentence;
}

/** An answer within the limits of its rows. If those omit anything, `writeFull` gives it without them. */
export interface LimitedAnswer {
  answer: ModelAnswer;
  writeFull: (() => Promise<ModelAnswer>) | null;
}

/** An item that competes for a place in a row, with the author on whose word it rests. */
export interface Candidate {
  author: string;
  item: AnswerItem;
}

/** Return an item that consists of these sentences. */
export function makeItem(sentences: readonly Sentence[], indices: readonly number[] = []): AnswerItem {
  const text = say("site.claims.text", { text: { sentences } });
  return { text, indices: [...new Set(indices)].slice(0, INDICES_MAX) };
}

export function makeRow(key: RowKey, items: AnswerItem[]): AnswerRow {
  return { key, label: say(`answer.row.${key}`), items };
}

/** Applies the limits of an answer's rows, unless the reader has lifted them. */
export class Room {
  readonly #isLimited: boolean;
  #hasOmitted = false;

  constructor({ isLimited }: { isLimited: boolean }) {
    this.#isLimited = isLimited;
  }

  get hasOmitted(): boolean {
    return this.#hasOmitted;
  }

  /** Return the first items. */
  take<T>(items: readonly T[], most: number): readonly T[] {
    if (!this.#isLimited || items.length <= most) return items;
    this.#hasOmitted = true;
    return items.slice(0, most);
  }

  /** Join the first names, and count the others. */
  joinNames(names: readonly SentenceValue[]): Sentence {
    return listFirstNames(names, this.take(names, NAMES_MAX).length);
  }

  /**
   * Return at most `most` different items in their given order, and the number of the others.
   *
   * The candidates come strongest first. Every author gets one place before any gets a second, so that nobody can
   * displace another's item by logging many.
   */
  select(candidates: readonly Candidate[], most: number): { items: AnswerItem[]; others: number } {
    const ranked = distinct(candidates, ({ item }) => sentenceKey(item.text));

    const earlierItems = new Map<string, number>();
    const turns = ranked.map(({ author, item }, place) => {
      const turn = earlierItems.get(author) ?? 0;
      earlierItems.set(author, turn + 1);
      return { turn, place, item };
    });

    turns.sort((one, other) => one.turn - other.turn);
    const chosen = this.take(turns, most).toSorted((one, other) => one.place - other.place);
    return { items: chosen.map(({ item }) => item), others: ranked.length - chosen.length };
  }
}

export async function writeWithinLimits(write: (room: Room) => Promise<ModelAnswer>): Promise<LimitedAnswer> {
  const room = new Room({ isLimited: true });
  const answer = await write(room);
  if (!room.hasOmitted) return { answer, writeFull: null };
  return { answer, writeFull: () => write(new Room({ isLimited: false })) };
}

/** Return the item that counts what a row has no room for; none if it has room for all. */
export function countOthers(count: number): AnswerItem[] {
  if (count === 0) return [];
  return [makeItem([say("answer.more", { count })])];
}

export function sortIndices(indices: readonly number[]): number[] {
  return indices.toSorted((index, other) => index - other);
}
