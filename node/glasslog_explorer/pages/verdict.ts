/** Render a verdict in the words of `glasslog verify`, with the time of the checkpoint that it rests on. */

import { signedAt } from "../claims/copy-age.ts";
import type { Word } from "../claims/file-check.ts";
import { type Sentence, say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { aside, notice, type Tone } from "./components.ts";
import type { Child } from "./dom.ts";

const TONES: Record<Word, Tone> = { verified: "checked", refused: "flagged", undetermined: "missing" };

export interface Heading {
  word: Word;
  says: Sentence;
  /** A warning or another author's claim stands beside VERIFIED, which then must not look like an all-clear. */
  isQualified?: boolean;
}

export function showVerdict(log: Log, { word, says, isQualified }: Heading, ...content: Child[]): HTMLElement {
  const tone = word === "verified" && isQualified ? "plain" : TONES[word];
  const asOf = aside(say("site.check.as-of", { time: { time: signedAt(log), clock: true } }));
  const box = notice(tone, say(`site.check.word.${word}`, { says }), content, asOf);
  box.dataset.word = word;
  return box;
}
