/** The parts of an answer, and the selection of the few items that a row has room for (AN2), as in `rows.py`. */

import { type Sentence, say } from "../../sentences.ts";
import { distinct } from "../claim.ts";
import { sentenceKey } from "../formatting.ts";

export type State = "withdrawn" | "flagged" | "unknown" | "not-flagged";
/** The explorer runs no custody rules, so it has no row `rules` (AN8). */
export type RowKey =
  "why" | "other-claims" | "made-from" | "training" | "tests" | "evaluation" | "statements" | "not-stated";

/** Limits: the characters of an author's own words, and the log indices of one item. */
export const QUOTED_MAX = 200;
const INDICES_MAX = 4;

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

/**
 * Return at most `most` different items in their given order, and the number of the others.
 *
 * The candidates come strongest first. Every author gets one place before any gets a second, so that nobody can
 * displace another's item by logging many.
 */
export function select(candidates: readonly Candidate[], most: number): { items: AnswerItem[]; others: number } {
  const ranked = distinct(candidates, ({ item }) => sentenceKey(item.text));

  const earlierItems = new Map<string, number>();
  const turns = ranked.map(({ author, item }, place) => {
    const turn = earlierItems.get(author) ?? 0;
    earlierItems.set(author, turn + 1);
    return { turn, place, item };
  });

  const chosen = turns.sort((one, other) => one.turn - other.turn).slice(0, most);
  chosen.sort((one, other) => one.place - other.place);
  return { items: chosen.map(({ item }) => item), others: ranked.length - chosen.length };
}

/** Return the item that counts what a row has no room for; none if it has room for all. */
export function countOthers(count: number): AnswerItem[] {
  if (count === 0) return [];
  return [makeItem([say("answer.more", { count })])];
}

export function sortIndices(indices: readonly number[]): number[] {
  return indices.toSorted((index, other) => index - other);
}
