/**
 * The API of "Is my text in it?": write a question for a dataset's owner, and verify the answer (datasets.md,
 * D23).
 */

import { describeWithheld } from "../claims/withheld-text.ts";
import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import { DATASET, type Dataset, isSameDigest, type QueryableDataset, readDataset } from "./dataset.ts";
import { interpret, listDigests, readLookup } from "./passages.ts";
import { type QuestionFile, readAnswer, writeQuestion } from "./question-files.ts";
import { TextRefusal } from "./refusal.ts";
import { type Decision, describeTruncation, undecided } from "./verdict.ts";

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
  /** The verdict in a few words, which claim no more than `says`. */
  headline: Sentence;
  /** The decoded text, to which `marks` refer. */
  text: string;
}

/** Return null if the entry is not a dataset attestation. */
export function describeDataset(entry: Entry): QueryableDataset | null {
  return readDataset(entry)?.askable ?? null;
}

/** Return one file for the owners of all these datasets; with none, any may answer. Throws a `TextRefusal`. */
export function makeQuestion(text: string | Uint8Array, datasets: Entry[], url = ""): Question {
  const lookup = readLookup(text, url);
  const named = datasets
    .map(describeDataset)
    .flatMap((dataset) => (dataset?.root ? [{ ...dataset, root: dataset.root }] : []));
  const digests = new Set([null, ...named.map(({ ngrams }) => ngrams)].flatMap((index) => listDigests(lookup, index)));
  const binary = lookup.text.isText ? [] : [say("site.text.binary")];
  const notes = [...binary, ...describeTruncation(lookup.text), say("site.text.keep")];
  return { ...writeQuestion(digests, named), notes };
}

/**
 * Return a verdict for each attestation of the answer's dataset, earliest first. Without the text all are undecided.
 * Throws a `TextRefusal`, or the finder's `Refusal`.
 */
export async function checkAnswer(
  answer: Uint8Array,
  text: string | Uint8Array | null,
  finder: Finder,
  url = "",
): Promise<Verdict[]> {
  const read = readAnswer(answer);
  const lookup = text === null && !url ? null : readLookup(text ?? "", url);
  const { datasets, unread } = await findAttestations(finder, read.root);
  const isAnswered = (index: QueryableDataset["ngrams"]) =>
    lookup && listDigests(lookup, index).some((digest) => read.proofs.has(digest));
  const indexed = datasets.filter(({ askable }) => isSameDigest(read.ngramRoot, askable.ngrams?.root ?? null));
  if (lookup && read.proofs.size && !isAnswered(null) && !indexed.some(({ askable }) => isAnswered(askable.ngrams))) {
    throw new TextRefusal(say("site.text.bad.text"));
  }
  if (!datasets.length) throw new TextRefusal(unread[0] ?? say("site.text.bad.unknown"));
  // An author's latest attestation of the answer's n-gram index stands for its others.
  const latest = new Map(indexed.map((dataset) => [dataset.askable.author, dataset]));
  return datasets
    .filter((dataset) => (latest.get(dataset.askable.author) ?? dataset) === dataset)
    .map((dataset) => {
      const decision = checkRepeatedRoot(interpret(read, lookup, dataset), dataset, datasets);
      const headline = say(`site.text.title.${decision.title ?? decision.outcome}`);
      const more = [...decision.more, ...unread];
      return { ...decision, headline, more, dataset: dataset.askable, text: lookup?.text.body ?? "" };
    });
}

/** Return the author's latest answerable attestation of an entry's dataset, which may be later than the entry. */
export async function findAnswerable(finder: Finder, entry: Entry): Promise<Entry> {
  const { root, ngrams } = describeDataset(entry) ?? {};
  if (!root || ngrams) return entry;
  const { datasets } = await findAttestations(finder, root);
  const found = datasets.findLast(({ askable }) => askable.ngrams && askable.author === entry.author.name);
  return (found && (await finder.entry(found.askable.index))) ?? entry;
}

async function findAttestations(finder: Finder, root: Uint8Array) {
  const query = { by: "digest", digest: root, as: ["subject"], type: DATASET } as const;
  const ofMembers = await finder.find(query, { most: STATEMENTS_MAX });
  // A publisher stands for a dataset only if no member attested it (PB11).
  const {
    entries,
    hasMore,
    withheld = [],
  } = ofMembers.entries.length
    ? ofMembers
    : await finder.find({ ...query, from: "publishers" }, { most: STATEMENTS_MAX });
  const datasets = entries
    .flatMap((entry) => readDataset(entry) ?? [])
    .filter((dataset) => isSameDigest(dataset.askable.root, root));
  const hidden = (ofMembers.withheld?.[0] ?? withheld[0])?.entry;
  const unread = hasMore ? [say("site.text.more", { count: entries.length })] : [];
  return { datasets, unread: hidden ? [describeWithheld(hidden), ...unread] : unread };
}

/**
 * Anybody can attest a root again, with another description or other normal forms. Such attestations decide nothing.
 */
function checkRepeatedRoot(evaluated: Decision, dataset: Dataset, all: Dataset[]): Decision {
  const { author, index } = (all[0] ?? dataset).askable;
  if (dataset.askable.author === author) return evaluated;
  const describe = ({ reach, normalRoot, askable }: Dataset) => JSON.stringify([reach, normalRoot, askable.ngrams]);
  const agrees = all.some(
    (candidate) => candidate.askable.author === author && describe(candidate) === describe(dataset),
  );
  if (agrees || evaluated.outcome === "undecided") {
    return { ...evaluated, more: [say("site.text.earlier", { author, index }), ...evaluated.more] };
  }
  return undecided(say("site.text.open.disputed", { author, index }), [evaluated.says, ...evaluated.more]);
}
