/**
 * The API of "Is my text in it?": write a question for a dataset's owner, and verify the answer (specs/datasets.md,
 * D23).
 */

import type { Finder } from "../search/types.ts";
import { type Said, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { Entry } from "../verifier/types.ts";
import { type Askable, DATASET, type Dataset, isSame, readDataset } from "./dataset.ts";
import { type QuestionFile, readAnswer, writeQuestion } from "./question-files.ts";
import { TextRefusal } from "./refusal.ts";
import { digestText } from "./text.ts";
import { describeCut, type Judged, judge, undecided } from "./verdict.ts";

export { type Askable, DATASET } from "./dataset.ts";
export { BYTES_MAX, requireSize, TextRefusal } from "./refusal.ts";

const STATEMENTS_MAX = 50;

export interface Question extends QuestionFile {
  /** What the asker should know before sending it. */
  notes: Said[];
}

/** What an answer shows of one statement. */
export interface Verdict extends Judged {
  dataset: Askable;
}

/** Return null if the entry is no statement of a dataset. */
export function describeDataset(entry: Entry): Askable | null {
  return readDataset(entry)?.askable ?? null;
}

/** Return one file for the owners of all these datasets; with none, any may answer. Throws a `TextRefusal`. */
export function makeQuestion(text: string | Uint8Array, datasets: Entry[]): Question {
  const asked = digestText(text);
  const named = datasets.map(describeDataset).flatMap((one) => (one?.root ? [{ ...one, root: one.root }] : []));
  const binary = asked.isText ? [] : [say("site.text.binary")];
  const notes = [...binary, ...describeCut(asked), say("site.text.tells"), say("site.text.keep")];
  return { ...writeQuestion(asked.digests, named), notes };
}

/**
 * Return a verdict for each statement of the answer's dataset, the earliest first. Without the text all are undecided.
 * Throws a `TextRefusal`, or the finder's `Refusal`.
 */
export async function checkAnswer(
  answer: Uint8Array,
  text: string | Uint8Array | null,
  finder: Finder,
): Promise<Verdict[]> {
  const read = readAnswer(answer);
  const asked = text === null ? null : digestText(text);
  if (asked && read.proofs.size && ![...asked.digests].some((digest) => read.proofs.has(digest))) {
    throw new TextRefusal(say("site.text.bad.text"));
  }
  const query = { by: "digest", digest: read.root, as: ["subject"], type: DATASET } as const;
  const { entries, hasMore } = await finder.find(query, { most: STATEMENTS_MAX });
  const datasets = entries
    .flatMap((entry) => readDataset(entry) ?? [])
    .filter((one) => isSame(one.askable.root, read.root));
  const unread = hasMore ? [say("site.text.more", { count: entries.length })] : [];
  if (!datasets.length) throw new TextRefusal(unread[0] ?? say("site.text.bad.unknown"));
  return datasets.map((dataset) => {
    const judged = weighRepeat(judge(read, asked, dataset), dataset, datasets);
    return { ...judged, more: [...judged.more, ...unread], dataset: dataset.askable };
  });
}

/**
 * Anybody can attest a root again, with another description or other normal forms. Such attestations decide nothing.
 */
function weighRepeat(judged: Judged, dataset: Dataset, all: Dataset[]): Judged {
  const { author, index } = (all[0] ?? dataset).askable;
  if (dataset.askable.author === author) return judged;
  const describe = ({ reach, normalRoot }: Dataset) => JSON.stringify([reach, normalRoot && toHex(normalRoot)]);
  const agrees = all.some((one) => one.askable.author === author && describe(one) === describe(dataset));
  if (agrees || judged.outcome === "undecided") {
    return { ...judged, more: [say("site.text.earlier", { author, index }), ...judged.more] };
  }
  return undecided(say("site.text.open.disputed", { author, index }), [judged.says, ...judged.more]);
}
