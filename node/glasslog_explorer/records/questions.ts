/** Write the questions about a text, and judge an answer (datasets.md, D23). A text may be long, so these run in a worker. */

import { type Sentence, say } from "../sentences.ts";
import { type Dataset, isSameDigest, type QueryableDataset } from "./dataset.ts";
import { interpret, listDigests, readLookup, warnIfShort } from "./passages.ts";
import { type Answer, type QuestionFile, writeQuestion } from "./question-files.ts";
import { TextRefusal } from "./refusal.ts";
import { type Decision, describeTruncation, undecided } from "./verdict.ts";

export interface Question extends QuestionFile {
  /** Says that the text is too short to be found as a passage. */
  caution: Sentence | null;
  /** Further things to know before the question is sent. */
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

export interface Asked {
  text: string | Uint8Array;
  url: string;
  /** The datasets of each recipient. If one has none, any owner may answer. */
  recipients: QueryableDataset[][];
}

export interface Answered {
  answer: Answer;
  text: string | Uint8Array | null;
  url: string;
  /** The attestations of the answer's dataset, and what kept further ones from being read. */
  datasets: Dataset[];
  unread: Sentence[];
}

/** Return one file for each recipient. Throws a `TextRefusal`. */
export function makeQuestions({ text, url, recipients }: Asked): Question[] {
  const lookup = readLookup(text, url);
  const binary = lookup.text.isText ? [] : [say("site.text.binary")];
  const notes = [...binary, ...describeTruncation(lookup.text), say("site.text.keep")];
  return recipients.map((datasets) => {
    const named = datasets.flatMap((dataset) => (dataset.root ? [{ ...dataset, root: dataset.root }] : []));
    const indexes = named.map(({ ngrams }) => ngrams);
    const digests = new Set([null, ...indexes].flatMap((index) => listDigests(lookup, index)));
    const caution = lookup.text.isText ? warnIfShort(lookup.text.body, indexes) : null;
    return { ...writeQuestion(digests, named), caution, notes };
  });
}

/**
 * Return a verdict for each attestation of the answer's dataset, earliest first. Without the text all are undecided.
 * Throws a `TextRefusal`.
 */
export function judgeAnswer({ answer, text, url, datasets, unread }: Answered): Verdict[] {
  const lookup = text === null && !url ? null : readLookup(text ?? "", url);
  const isAnswered = (index: QueryableDataset["ngrams"]) =>
    lookup && listDigests(lookup, index).some((digest) => answer.proofs.has(digest));
  const indexed = datasets.filter(({ askable }) => isSameDigest(answer.ngramRoot, askable.ngrams?.root ?? null));
  if (lookup && answer.proofs.size && !isAnswered(null) && !indexed.some(({ askable }) => isAnswered(askable.ngrams))) {
    throw new TextRefusal(say("site.text.bad.text"));
  }
  if (!datasets.length) throw new TextRefusal(unread[0] ?? say("site.text.bad.unknown"));
  // An author's latest attestation of the answer's n-gram index stands for its others.
  const latest = new Map(indexed.map((dataset) => [dataset.askable.author, dataset]));
  return datasets
    .filter((dataset) => (latest.get(dataset.askable.author) ?? dataset) === dataset)
    .map((dataset) => {
      const decision = checkRepeatedRoot(interpret(answer, lookup, dataset), dataset, datasets);
      const headline = say(`site.text.title.${decision.title ?? decision.outcome}`);
      const more = [...decision.more, ...unread];
      return { ...decision, headline, more, dataset: dataset.askable, text: lookup?.text.body ?? "" };
    });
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
