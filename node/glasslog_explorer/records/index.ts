/** "Is my text in it?": a question for a data set's owner, and what the answer proves (specs/datasets.md). */

import type { Finder } from "../search/types.ts";
import type { Said } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";

export { TextRefusal } from "./refusal.ts";

/** The longest text or file that can be asked for, and the longest answer. Look at a file's size before reading it. */
export const BYTES_MAX = 16 << 20;

/** A data set's statement, and whether its owner can answer for a text. */
export interface Askable {
  index: number;
  name: string;
  /** The name of the member who stated it. */
  author: string;
  /** Its records root; null where it states none. */
  root: Uint8Array | null;
  canAnswer: boolean;
  /** Why it cannot, or how far an answer would go. */
  note: Said | null;
}

export interface Question {
  /** A name for the file. */
  name: string;
  bytes: Uint8Array<ArrayBuffer>;
  /** What an owner runs. The file says so too. */
  command: string;
  /** What the asker should know before sending it. */
  notes: Said[];
}

/** What an answer shows of one statement. `says` has the level at which it holds: never show `outcome` without it. */
export interface Verdict {
  dataset: Askable;
  outcome: "in" | "not-in" | "undecided";
  says: Said;
  more: Said[];
}

/** Return null where the entry is no statement of a data set. */
export declare function describeDataset(entry: Entry): Askable | null;

/** Return one file for the owners of all these data sets. Throws a `TextRefusal`, as for a blank text. */
export declare function makeQuestion(text: string | Uint8Array, datasets: Entry[]): Question;

/**
 * Return a verdict for each statement of the answer's data set, the earliest first. Without the text all are undecided.
 * Throws a `TextRefusal`, or the finder's `Refusal`.
 */
export declare function checkAnswer(
  answer: Uint8Array,
  text: string | Uint8Array | null,
  finder: Finder,
): Promise<Verdict[]>;
