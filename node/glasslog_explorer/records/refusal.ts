/** The error for a text that cannot be looked up, or an answer that proves nothing. */

import { type Sentence, say } from "../sentences.ts";

/** The size limit for a text, a file or an answer. Check a file's size before reading it. */
export const BYTES_MAX = 16 << 20;

/** `sentence` gives the cause and the next step. The state is "contradicts" if undamaged proofs fail to verify. */
export class TextRefusal extends Error {
  readonly state: "unable" | "contradicts";
  readonly sentence: Sentence;

  constructor(sentence: Sentence, state: "unable" | "contradicts" = "unable") {
    super(sentence.name);
    this.name = "TextRefusal";
    this.state = state;
    this.sentence = sentence;
  }
}

/** Throw if the bytes, or a file that is not yet read, exceed the size limit. */
export function requireSize(of: Uint8Array | { size: number }): void {
  if ((of instanceof Uint8Array ? of.length : of.size) > BYTES_MAX) {
    throw new TextRefusal(say("site.text.bad.large", { count: BYTES_MAX >> 20 }));
  }
}
