/** Types for page content: sentences, each with the log indices of the entries that support it. */

import type { Said } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";

export interface Told {
  said: Said;
  indices: number[];
}

/** One question, its answer in one sentence, and what else belongs to it. */
export interface Answer {
  question: Said;
  says: Said;
  more: Said[];
  indices: number[];
  isAnswered: boolean;
}

/** `author` cites a base model by its Hugging Face repository and commit. It says nothing of its maker (Q13). */
export interface Pin {
  repository: string;
  commit: string;
  author: string;
  /** The entry that has the pin. */
  index: number;
}

/** A model, a run or a dataset. `author` and `index` are null if no entry states it. */
export interface Thing {
  kind: "model" | "run" | "dataset";
  /** What `describeModel` or `describeDataset` finds it by; empty if only a name is given. A run has no page. */
  digest: Uint8Array;
  /** Its author's text, or the first digits of its digest. */
  name: string;
  author: string | null;
  index: number | null;
  pin?: Pin;
}

/** One author's claim on a model or dataset, in its own words. `thing.index` is its first entry. */
export interface AuthorClaim {
  thing: Thing;
  licences: string[];
  /** It says that a run of its own produced the weights. */
  hasRun: boolean;
  origins: Told[];
  withdrawals: Told[];
}

/** The claims on one digest in log order, and why they are contested, if they are. */
export interface Competing {
  kind: Thing["kind"];
  claims: AuthorClaim[];
  contested: Said[];
}

/** A family tree. `relation` and `index` say how, and by which entry, it hangs on the branch above. */
export interface Branch {
  thing: Thing;
  relation: Said | null;
  index: number | null;
  /** How the reference was resolved, where it cites no attestation of the author in question. */
  note: Said | null;
  branches: Branch[];
  /** Its branches stand at an earlier place of the tree. */
  isRepeated: boolean;
}

/** The first answer for a file or a digest. */
export interface Identified {
  /** In log order. `by` is the digest that was found; `isPart`: it is one file of several, not the whole. */
  things: (Thing & { by: Uint8Array; isPart: boolean })[];
  /** The claims on the first thing. */
  competing: Competing | null;
  warnings: Told[];
  /** The other entries that have one of the digests. */
  others: Entry[];
  /** There are more such entries. */
  hasMore: boolean;
  /** A limit was met, so that statements of models or datasets, or withdrawals, were left unread. */
  isCut: boolean;
}

export interface Moment {
  kind: Said;
  said: Said;
  index: number;
}

/** The answer to a request for a publisher who has not entered the digest. */
export interface Unclaimed {
  publisher: string;
  competing: Competing;
  isCut: boolean;
}

/** Everything but `competing` is about the claim of `thing.author`. */
export interface ModelStory {
  thing: Thing;
  competing: Competing;
  releases: Told[];
  /** The warnings at the top of the page: withdrawals, key compromise notices and findings. */
  warnings: Told[];
  same: Answer;
  answers: Answer[];
  timeline: Moment[];
  up: Branch;
  down: Branch;
  missing: Told[];
  /** Every entry that supports the page's content. */
  indices: number[];
  /** A limit was met, so that entries were left unread. */
  isCut: boolean;
}

export interface DatasetStory {
  thing: Thing;
  competing: Competing;
  warnings: Told[];
  answers: Answer[];
  /** The runs that name it, each with its models. */
  trainedBy: Branch;
  up: Branch;
  down: Branch;
  indices: number[];
  isCut: boolean;
}

export interface LabStory {
  /** What it says of itself, newest first. */
  about: Told[];
  /** Notices about its keys, by itself and by others. */
  notices: Told[];
  /** What others state as evidence that it signed two histories. */
  evidence: Told[];
  isCut: boolean;
}

export interface EntryStory {
  kind: Said;
  /** Its author's name for what it is about. Empty where it gives none. */
  title: string;
  said: Said | null;
  /** The models and datasets that it is about. */
  things: Thing[];
  /** Its predicate is of one of our types, and not of that type's form. */
  isUnreadable: boolean;
}
