/** The error for a text that cannot be looked up, or an answer that proves nothing. */

import { type Said, say } from "../sentences.ts";

/** The longest text or file that can be asked for, and the longest answer. Look at a file's size before reading it. */
export const BYTES_MAX = 16 << 20;

/** `said` has the cause and the next step. It "contradicts" where proofs that arrived whole do not hold. */
export class TextRefusal extends Error {
  readonly state: "unable" | "contradicts";
  readonly said: Said;

  constructor(said: Said, state: "unable" | "contradicts" = "unable") {
    super(said.name);
    this.name = "TextRefusal";
    this.state = state;
    this.said = said;
  }
}

/** Throw where bytes, or a file that is not read yet, are too many. */
export function requireSize(of: Uint8Array | { size: number }): void {
  if ((of instanceof Uint8Array ? of.length : of.size) > BYTES_MAX) {
    throw new TextRefusal(say("site.text.bad.large", { count: BYTES_MAX >> 20 }));
  }
}
