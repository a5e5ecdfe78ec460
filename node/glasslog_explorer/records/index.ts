/**
 * The API of "Is my text in it?": write a question for a dataset's owner, and verify the answer (datasets.md,
 * D23).
 */

import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { Entry } from "../verifier/types.ts";
import { DATASET, type Dataset, isSameDigest, type QueryableDataset, readDataset } from "./dataset.ts";
import { type QuestionFile, readAnswer, writeQuestion } from "./question-files.ts";
import { TextRefusal } from "./refusal.ts";
import { digestText } from "./text.ts";
import { type Decision, decide, describeTruncation, undecided } from "./verdict.ts";

export { DATASET, type QueryableDataset } from "./dataset.ts";
export { BYTES_MAX, requireSize, TextRefusal } from "./refusal.ts";

const STATEMENTS_MAX = 50;

export interface Question extends QuestionFile {
  /** Cautions to show before the question is sent. */
  notes: Sentence[];
}

/** The verdict of an answer for one attestation. */
export interface Verdict extends Decision {
  dataset: QueryableDataset;
}

/** Return null if the entry is not a dataset attestation. */
export function describeDataset(entry: Entry): QueryableDataset | null {
  return readDataset(entry)?.askable ?? null;
}

/** Return one file for the owners of all these datasets; with none, any may answer. Throws a `TextRefusal`. */
export function makeQuestion(text: string | Uint8Array, datasets: Entry[]): Question {
  const textDigests = digestText(text);
  const named = datasets
    .map(describeDataset)
    .flatMap((dataset) => (dataset?.root ? [{ ...dataset, root: dataset.root }] : []));
  const binary = textDigests.isText ? [] : [say("site.text.binary")];
  const notes = [...binary, ...describeTruncation(textDigests), say("site.text.tells"), say("site.text.keep")];
  return { ...writeQuestion(textDigests.digests, named), notes };
}

/**
 * Return a verdict for each attestation of the answer's dataset, earliest first. Without the text all are undecided.
 * Throws a `TextRefusal`, or the finder's `Refusal`.
 */
export async function checkAnswer(
  answer: Uint8Array,
  text: string | Uint8Array | null,
  finder: Finder,
): Promise<Verdict[]> {
  const read = readAnswer(answer);
  const textDigests = text === null ? null : digestText(text);
  if (textDigests && read.proofs.size && ![...textDigests.digests].some((digest) => read.proofs.has(digest))) {
    throw new TextRefusal(say("site.text.bad.text"));
  }
  const query = { by: "digest", digest: read.root, as: ["subject"], type: DATASET } as const;
  const ofMembers = await finder.find(query, { most: STATEMENTS_MAX });
  // A publisher stands for a dataset only if no member attested it (PB11).
  const { entries, hasMore } = ofMembers.entries.length
    ? ofMembers
    : await finder.find({ ...query, from: "publishers" }, { most: STATEMENTS_MAX });
  const datasets = entries
    .flatMap((entry) => readDataset(entry) ?? [])
    .filter((dataset) => isSameDigest(dataset.askable.root, read.root));
  const unread = hasMore ? [say("site.text.more", { count: entries.length })] : [];
  if (!datasets.length) throw new TextRefusal(unread[0] ?? say("site.text.bad.unknown"));
  return datasets.map((dataset) => {
    const evaluated = checkRepeatedRoot(decide(read, textDigests, dataset), dataset, datasets);
    return { ...evaluated, more: [...evaluated.more, ...unread], dataset: dataset.askable };
  });
}

/**
 * Anybody can attest a root again, with another description or other normal forms. Such attestations decide nothing.
 */
function checkRepeatedRoot(evaluated: Decision, dataset: Dataset, all: Dataset[]): Decision {
  const { author, index } = (all[0] ?? dataset).askable;
  if (dataset.askable.author === author) return evaluated;
  const describe = ({ reach, normalRoot }: Dataset) => JSON.stringify([reach, normalRoot && toHex(normalRoot)]);
  const agrees = all.some(
    (candidate) => candidate.askable.author === author && describe(candidate) === describe(dataset),
  );
  if (agrees || evaluated.outcome === "undecided") {
    return { ...evaluated, more: [say("site.text.earlier", { author, index }), ...evaluated.more] };
  }
  return undecided(say("site.text.open.disputed", { author, index }), [evaluated.says, ...evaluated.more]);
}
