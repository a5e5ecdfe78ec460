/** Look up a text's passages and URL in an answerable n-gram index, identically to Python (D33, D34). */

import { type Sentence, say } from "../sentences.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import { type AnswerableIndex, countShortest, type Dataset, isSameDigest } from "./dataset.ts";
import { digestKey, type Ngram, normaliseUrl, sampleText, trimSpaces } from "./ngrams.ts";
import type { Answer } from "./question-files.ts";
import { TextRefusal } from "./refusal.ts";
import { digestText, type LevelDigest, type TextDigests } from "./text.ts";
import { type Decision, decide, undecided } from "./verdict.ts";

/** N-grams, which span at least 20 words; and consecutive ones, which span at least 44. */
const MATCHES_MIN = 4;
const RUN_MIN = 10;
/** Far more than the shortest passage that the sparsest index finds. */
const SHORT_CHARACTERS_MAX = 8_000;

type Sampling = Pick<AnswerableIndex, "epoch" | "oneIn">;
/** An index that keeps every n-gram, whatever its epoch. */
const DENSEST: Sampling = { epoch: new Uint8Array(16), oneIn: 1 };

/** What somebody asks about: a text and its normalised URL. `isUrl` if the text is only that URL. */
export interface Lookup {
  text: TextDigests;
  url: Uint8Array | null;
  isUrl: boolean;
  /** The samples of the text so far, by epoch and sampling rate. */
  samples: Map<string, ReturnType<typeof sampleText>>;
}

/** Throws a `TextRefusal` if both are blank, or `address` is not a URL. */
export function readLookup(content: string | Uint8Array, address: string): Lookup {
  const typed = trimSpaces(address).replace(/^(?=[^/:]+\.)/, "https://");
  const given = normaliseUrl(typed);
  if (typed && !given) throw new TextRefusal(say("site.text.bad.url"));
  let text: TextDigests;
  try {
    text = digestText(content);
  } catch (error) {
    if (!(error instanceof TextRefusal) || error.sentence.name !== "site.text.bad.blank") throw error;
    text = digestText(typed);
  }
  const own = normaliseUrl(text.body);
  return { text, url: given ?? own, isUrl: own !== null && equal(own, given ?? own), samples: new Map() };
}

/** Return all digests of a question to a dataset with this index, or with none. */
export function listDigests(lookup: Lookup, index: AnswerableIndex | null): LevelDigest[] {
  return [...lookup.text.digests, ...(index ? listKeys(lookup, index).asked : [])];
}

function listKeys({ text, url, isUrl, samples }: Lookup, { epoch, oneIn, hasUrls }: AnswerableIndex) {
  const name = `${toHex(epoch)} ${oneIn}`;
  const sample = samples.get(name) ?? sampleText(isUrl ? "" : text.body, epoch, oneIn);
  samples.set(name, sample);
  const address = url && hasUrls ? digestKey("url", epoch, url) : null;
  return { ...sample, address, asked: [...sample.ngrams.map(({ digest }) => digest), ...(address ? [address] : [])] };
}

/**
 * Say if a text is too short to be found as a passage in one of these indexes, or without any, in every index.
 * A long text is not read, so that this can follow each keystroke.
 */
export function warnIfShort(text: string, indexes: readonly (AnswerableIndex | null)[]): Sentence | null {
  if (text.length > SHORT_CHARACTERS_MAX || !text.trim() || normaliseUrl(text)) return null;
  const known = indexes.filter((index) => index !== null);
  const isShort = ({ epoch, oneIn }: Sampling) => sampleText(text, epoch, oneIn).ngrams.length < MATCHES_MIN;
  const missed = (known.length ? known : [DENSEST]).filter(isShort);
  if (!missed.length) return null;
  return say("site.text.phrases.short", { count: Math.max(...missed.map(countShortest)) });
}

/** Return what an answer proves under this attestation, whose records root equals the answer's. */
export function interpret(answer: Answer, lookup: Lookup | null, dataset: Dataset): Decision {
  const [records, index] = [decide(answer, lookup?.text ?? null, dataset), dataset.askable.ngrams];
  if (!lookup || records.basis === "count") return records;
  if (!index) return adding(records, lookup.url ? [say("site.text.url.none")] : []);
  const isAnswered = isSameDigest(answer.ngramRoot, index.root) || !listKeys(lookup, index).asked.length;
  if (isAnswered) return interpretIndex(answer, lookup, index, records);
  return adding(records, records.outcome === "in" ? [] : [say("site.text.phrases.unanswered")]);
}

/** Combine the proofs from the n-gram index with the verdict on complete `records`. */
function interpretIndex({ proofs }: Answer, lookup: Lookup, index: AnswerableIndex, records: Decision): Decision {
  const { ngrams, isSparse, address, asked } = listKeys(lookup, index);
  const hits = ngrams.map(({ digest }) => proofs.get(digest)?.isIn ?? false);
  const counts = { found: hits.filter(Boolean).length, count: hits.length };
  const missing = asked.filter((digest) => !proofs.has(digest)).length;
  const listed = address && proofs.get(address);
  const url = say(`site.text.url.${listed ? (listed.isIn ? "in" : "out") : "none"}`);
  const urls = lookup.url && listed !== undefined ? [url] : [];
  if (records.outcome === "in") return adding(records, urls);
  const match = findMatch(hits);
  const unanswered = missing ? [say("site.text.open.unanswered", { missing, count: asked.length })] : [];
  if (match) {
    const marks = joinPassages(ngrams.filter((_, place) => hits[place]));
    const more = [...unanswered, ...urls, say("site.text.phrases.means")];
    return {
      outcome: match === "part" ? "partly" : "in",
      says: say(`site.text.phrases.${match}`, counts),
      more,
      marks,
    };
  }
  const notes = lookup.isUrl || !lookup.text.isText || missing ? [] : describeMiss(counts, isSparse, index);
  if (listed?.isIn) {
    const more = [...unanswered, ...notes, say("site.text.url.means")];
    return { outcome: lookup.isUrl ? "in" : "partly", says: url, more, title: "url-in" };
  }
  if (unanswered[0]) return undecided(unanswered[0]);
  const means = say("site.text.index.means");
  if (lookup.isUrl) return listed ? { outcome: "not-in", says: url, more: [means], title: "url-out" } : undecided(url);
  const [says, ...rest] = notes;
  if (!says || records.basis === "lines") return adding(records, [...notes, ...urls]);
  const more = [...rest, ...urls, means, ...(records.basis === "rows" ? [] : [records.says, ...records.more])];
  const isNoMatch = records.outcome === "undecided" && hits.length >= MATCHES_MIN;
  return { outcome: records.outcome, says, more, ...(isNoMatch && { title: "no-match" }) };
}

/** Return how much of a text its found n-grams show to be there; null for what unrelated texts can share. */
function findMatch(hits: boolean[]): "all" | "most" | "part" | null {
  const found = hits.filter(Boolean).length;
  if (found < MATCHES_MIN) return null;
  if (5 * found >= 4 * hits.length) return found === hits.length ? "all" : "most";
  return 2 * found >= hits.length || hits.map(Number).join("").includes("1".repeat(RUN_MIN)) ? "part" : null;
}

function describeMiss(counts: { found: number; count: number }, isSparse: boolean, index: AnswerableIndex): Sentence[] {
  if (counts.count < MATCHES_MIN) return [say("site.text.phrases.short", { count: countShortest(index) })];
  const says = say(`site.text.phrases.${counts.found ? "few" : "none"}`, counts);
  return isSparse ? [says, say("site.text.phrases.sparse")] : [says];
}

/** Join n-grams that overlap or are neighbours in the text. */
function joinPassages(ngrams: Ngram[]): [number, number][] {
  const marks: [number, number][] = [];
  for (const { start, end } of ngrams) {
    const last = marks.at(-1);
    if (last && start <= last[1] + 1) last[1] = end;
    else marks.push([start, end]);
  }
  return marks;
}

function adding(decision: Decision, notes: Sentence[]): Decision {
  return { ...decision, more: [...notes, ...decision.more] };
}
