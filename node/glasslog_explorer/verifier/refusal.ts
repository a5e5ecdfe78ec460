/** The verifier's error type: the data either cannot be checked, or contradicts its signatures. */

/** The reason for a refusal. The page has a sentence and a next step for each. */
const STATES = {
  /** The copy does not answer, or answers with an error. */
  unreachable: "unable",
  /** The copy reports that it has no such file. */
  missing: "unable",
  /** The file is cut short, too long, or of another kind, so that it contradicts nothing. */
  unreadable: "unable",
  /** Too few of the policy's validators signed. */
  quorum: "unable",
  /** The policy requires witnesses, and the copy has no checkpoint that enough of them cosigned. */
  unwitnessed: "unable",
  /** The copy or the proof is of another network than the policy. */
  "other-network": "unable",
  /** The copy is of another epoch than the policy, and no transition proof leads there. */
  epoch: "unable",
  /** The copy is older than a checkpoint that was seen before. */
  older: "unable",
  /** More would have to be read than a stated limit allows, or a bundle has a later format. */
  limit: "unable",
  /** The copy has only a stub of this entry. */
  withheld: "unable",
  /** A publisher's entry is signed, but the admission or key set does not allow it. */
  unauthorised: "unable",
  /** Bytes do not lead to the root or digest that was signed. */
  altered: "contradicts",
  /** A signature by a known key is invalid. */
  signature: "contradicts",
  /** Quorums signed two inconsistent checkpoints. */
  fork: "contradicts",
  /** A search index file differs from its list, or from an institute's attestation. */
  index: "contradicts",
} as const;

export type Reason = keyof typeof STATES;

/** The library's only error. `message` gives the cause in English; `file` is the affected path in the copy. */
export class Refusal extends Error {
  readonly reason: Reason;
  readonly file: string | undefined;
  /**
   * For "fork" and "older": the known signed checkpoint and the other one. `glasslog log compare` takes both as files.
   */
  readonly notes: Uint8Array[] | undefined;
  /** For a fault in a publisher's entry: the `glasslog` command's error code, or only its family if that is "PRED". */
  declare readonly code?: string;

  constructor(reason: Reason, fact: string, file?: string, notes?: Uint8Array[]) {
    super(fact);
    this.name = "Refusal";
    this.reason = reason;
    this.file = file;
    this.notes = notes;
  }

  get state(): "unable" | "contradicts" {
    return STATES[this.reason];
  }
}

/** Convert a size or counter to a number, refusing any that is inexact. No log comes near 2^53. */
export function exact(count: number): number {
  if (!Number.isSafeInteger(count)) throw new Refusal("limit", "a size or a counter of 2^53 or more");
  return count;
}

/** Return the result of `work`, or the refusal that it throws. */
export function attempt<T>(work: () => T): T | Refusal {
  try {
    return work();
  } catch (error) {
    return asRefusal(error);
  }
}

/** For `catch` blocks: return a `Refusal`, and rethrow any other error. */
export function asRefusal(error: unknown): Refusal {
  if (error instanceof Refusal) return error;
  throw error;
}

/** Return the result of `work`, adding the file's path to any refusal. */
export function about<T>(file: string, work: () => T): T {
  const found = attempt(work);
  if (found instanceof Refusal) throw new Refusal(found.reason, found.message, file, found.notes);
  return found;
}
