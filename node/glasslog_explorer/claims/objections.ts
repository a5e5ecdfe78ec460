/** The objections that the log can have to a model, and their levels (specs/protocol/verdict.md, VD5). */

import type { Claim } from "./claim.ts";

/** In order of weight. `glasslog verify` refuses a model for a warning only with `--strict`, and never for a note. */
export const LEVELS = ["refusal", "warning", "note"] as const;
export type Level = (typeof LEVELS)[number];

const LEVEL_OF = {
  withdrawn: "refusal",
  disowned: "refusal",
  "key-compromised": "refusal",
  "name-compromised": "refusal",
  "not-credited": "refusal",
  "version-conflict": "refusal",
  "source-withdrawn": "refusal",
  "source-compromised": "refusal",
  suspended: "refusal",
  "unreadable-withdrawal": "refusal",

  // These become refusals if they are corroborated.
  "replay-diverged": "warning",
  evidence: "warning",
  "pins-disagree": "warning",

  "source-replaced": "note",
  "uncited-withdrawal": "note",
  "other-release-withdrawn": "note",
  "other-license": "note",
  successor: "note",
  "former-name": "note",
  lead: "note",
  "related-result": "note",
  "competing-claim": "note",
} as const satisfies Record<string, Level>;

export type Code = keyof typeof LEVEL_OF;

/** The refusals which show that an entry itself is withdrawn, or is not what its author stands for. */
const FINAL: readonly Code[] = [
  "withdrawn",
  "disowned",
  "key-compromised",
  "name-compromised",
  "not-credited",
  "version-conflict",
];

/** Something that the log has against a model. `objection-text.ts` words it. */
export interface Objection {
  code: Code;
  level: Level;
  /** The attestation that it concerns: the release, or a part of its lineage. */
  about: Claim;
  /** The log indices of the entries that cause it, such as a withdrawal. */
  indices: number[];
}

export function objection(code: Code, about: Claim, causes: readonly { index: number }[]): Objection {
  return { code, level: LEVEL_OF[code], about, indices: causes.map(({ index }) => index) };
}

export function isRefusal({ level }: Objection): boolean {
  return level === "refusal";
}

export function isFinal({ code }: Objection): boolean {
  return FINAL.includes(code);
}
