/** Why a text cannot be asked for, or an answer shows nothing. */

import type { Said } from "../sentences.ts";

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
