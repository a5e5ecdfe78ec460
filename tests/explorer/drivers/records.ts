/** Write questions and verify answers as the page does, and print the results in English. */

import { readFileSync } from "node:fs";
import { describeDataset, findAttestations } from "../../../node/glasslog_explorer/records/index.ts";
import { readAnswer } from "../../../node/glasslog_explorer/records/question-files.ts";
import { judgeAnswer, makeQuestions, type Question } from "../../../node/glasslog_explorer/records/questions.ts";
import { TextRefusal } from "../../../node/glasslog_explorer/records/refusal.ts";
import { normaliseUrl, splitWords } from "../../../node/glasslog_explorer/records/ngrams.ts";
import { digestText, normalise } from "../../../node/glasslog_explorer/records/text.ts";
import { openFinder } from "../../../node/glasslog_explorer/search/index.ts";
import type { Finder } from "../../../node/glasslog_explorer/search/types.ts";
import { Language } from "../../../node/glasslog_explorer/sentences.ts";
import { equal, fromHex, sha256, toHex, utf8 } from "../../../node/glasslog_explorer/verifier/bytes.ts";
import { Log } from "../../../node/glasslog_explorer/verifier/log.ts";
import { readStatement } from "../../../node/glasslog_explorer/verifier/statement.ts";
import type { Entry } from "../../../node/glasslog_explorer/verifier/types.ts";
import ENGLISH from "../../../protocol/glasslog/text/sentences/en.json" with { type: "json" };
import { folderSource } from "./folder.ts";

/** Typed, or the bytes of a file. */
type Text = string | { hex: string };
/** Authors, each with a statement in hexadecimal. */
type Attestation = [string, string][];
type TestCase =
  | { do: "digest"; text: Text }
  | { do: "points"; around: string[] }
  | { do: "words"; text: string }
  | { do: "url"; text: string }
  | { do: "ask"; text: Text; url?: string; stated: Attestation }
  | {
      do: "check" | "change";
      text: Text | null;
      url?: string;
      stated: Attestation;
      answer: string;
      mirror?: { folder: string; policy: string };
    };

const english = new Language("en", ENGLISH);

function readText(text: Text): string | Uint8Array {
  return typeof text === "string" ? text : fromHex(text.hex);
}

function readEntries(stated: Attestation): Entry[] {
  return stated.map(([name, hex], index) => {
    const author = { name, role: "author", jurisdiction: "DE" } as const;
    const content = { statement: readStatement(fromHex(hex)), leaf: fromHex(hex) };
    return { index, author, kind: "statement", ...content, independence: { kind: "consortium", validators: [] }, hasWaiver: false };
  });
}

/** Finds among a few entries by their subjects, where a case has no mirror. */
function findAmong(entries: Entry[]): Finder {
  const unasked = () => Promise.reject(new Error("not needed for an answer"));
  const find: Finder["find"] = async (query, { most }) => {
    const isAsked = (digest: unknown) =>
      query.by === "digest" && digest instanceof Uint8Array && equal(digest, query.digest);
    const found = entries.filter(({ statement }) =>
      statement?.subjects.some((subject) => Object.values(subject.digest).some(isAsked)),
    );
    return { entries: found.slice(0, most), hasMore: found.length > most };
  };
  return { find, entry: unasked, publisher: unasked, count: unasked, coverage: unasked, completeDigest: unasked, searchMentions: unasked, log: undefined as never, withheld: undefined as never, searchNames: unasked as never };
}

async function check(data: Uint8Array, text: Text | null, finder: Finder, url = ""): Promise<unknown> {
  const answer = readAnswer(data);
  const attestations = await findAttestations(finder, answer.root);
  const verdicts = judgeAnswer({ answer, text: text === null ? null : readText(text), url, ...attestations });
  return verdicts.map(({ dataset, outcome, headline, says, more }) => ({
    index: dataset.index,
    verdict: outcome,
    headline: english.text(headline),
    name: says.name,
    says: english.text(says),
    more: more.map((sentence) => english.text(sentence)),
  }));
}

/** Count each outcome over all single-byte mutations: some bit flips, and the byte deleted. */
async function change(answer: Uint8Array, text: Text | null, finder: Finder): Promise<unknown> {
  const counts: Record<string, number> = {};
  for (const [at, byte] of answer.entries()) {
    for (const put of [[byte ^ 1], [byte ^ (2 << (at % 7))], []]) {
      const changed = Buffer.concat([answer.subarray(0, at), Uint8Array.from(put), answer.subarray(at + 1)]);
      const outcome = JSON.stringify(await check(changed, text, finder).catch(describeRefusal));
      counts[outcome] = (counts[outcome] ?? 0) + 1;
    }
  }
  return counts;
}

/** Return, for each 4,096 code points, a digest of the normal forms that each has in the place of `?`. */
function digestPoints(around: string[]): string[] {
  return Array.from({ length: 0x110 }, (_, block) => {
    const points = Array.from({ length: 4096 }, (_, at) => block * 4096 + at).filter((point) => point >> 11 !== 27);
    const texts = points.flatMap((point) => around.map((context) => context.split("?").join(String.fromCodePoint(point))));
    return toHex(sha256(utf8(texts.map((text) => JSON.stringify(normalise(text))).join(""))));
  });
}

async function answer(testCase: TestCase): Promise<unknown> {
  if (testCase.do === "points") return digestPoints(testCase.around);
  if (testCase.do === "words") return splitWords(testCase.text).map((word) => word.text);
  if (testCase.do === "url") return toHex(normaliseUrl(testCase.text) ?? new Uint8Array());
  if (testCase.do === "digest") {
    const { whole, lines, isText, isCut, isRow, doubt } = digestText(readText(testCase.text));
    return [[...new Set(whole)].sort(), [...lines], isText, isCut, isRow, doubt];
  }
  const entries = readEntries(testCase.stated);
  if (testCase.do !== "ask") {
    const log = testCase.mirror && (await Log.open(folderSource(testCase.mirror.folder), { policy: testCase.mirror.policy }));
    return { check, change }[testCase.do](fromHex(testCase.answer), testCase.text, log ? await openFinder(log) : findAmong(entries), testCase.url);
  }
  const recipients = [entries.flatMap((entry) => describeDataset(entry) ?? [])];
  const [question] = makeQuestions({ text: readText(testCase.text), url: testCase.url ?? "", recipients });
  const { name, bytes, command, notes } = question as Question;
  const datasets = entries.map(describeDataset).map((it) => it && [it.canAnswer, it.note.name]);
  return { name, command, file: new TextDecoder().decode(bytes), notes: notes.map((note) => note.name), datasets };
}

function describeRefusal(error: unknown): unknown {
  if (!(error instanceof TextRefusal)) throw error;
  return { state: error.state, name: error.sentence.name, says: english.text(error.sentence) };
}

const answers = [];
for (const testCase of JSON.parse(readFileSync(0, "utf8"))) answers.push(await answer(testCase).catch(describeRefusal));
console.log(JSON.stringify(answers));
