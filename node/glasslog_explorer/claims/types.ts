/** Types for page content: sentences, each with the log indices of the entries that support it. */

import type { Sentence } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import type { LimitedAnswer, State } from "./answer/rows.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import type { Level } from "./objections.ts";

export interface CitedSentence {
  sentence: Sentence;
  indices: number[];
}

/** The kinds of flag besides `contested` (Q17), in the order in which pages and reports show them. */
export const FLAGS = [
  "withdrawn",
  "pin-withdrawn",
  "weights-withdrawn",
  "pins-disagree",
  "version-conflict",
  "source-withdrawn",
  "unreadable-withdrawal",
  "key",
  "suspended",
  "evidence",
  "lead",
  "diverged",
  "prohibited",
  "contaminated",
] as const;

/** An objection in words. */
export interface Remark extends CitedSentence {
  /** The source or successor that the sentence names. */
  thing?: ArtifactRef;
  /** A withdrawal's explanation, in its author's own words. */
  explanation?: string;
  /** What a withdrawal's reason means, if its one word does not say so. */
  meaning?: Sentence;
}

/** A flag on a claim. A finding is `evidence` or a `lead`, by its recomputed grade (Z5). */
export interface Warning extends Remark {
  kind: (typeof FLAGS)[number];
  level: Level;
  /** A finding's short form, the basis of its grade, the other sides' pages, and which was logged first. */
  link?: LinkSummary & { facts: Sentence[]; others: ArtifactRef[]; order: Sentence | null };
}

/** A link as one sentence and one number, with what must be shown beside them (Z10). */
export interface LinkSummary {
  headline: Sentence;
  figure: Sentence | null;
  caveats: Sentence[];
}

/** What a model's author states about the model and about itself. */
export interface ModelDescription {
  description: string | undefined;
  releases: { index: number; version: string }[];
  licences: string[];
  format: string | undefined;
  architecture: string | undefined;
  parameters: number | bigint | undefined;
  tensors: number | bigint | undefined;
  files: { name: string; bytes: number }[];
  /** The newest release's package URL and date. */
  purl: string | undefined;
  placed: Sentence | undefined;
  organisation: string | undefined;
}

/** The flags of one author's claim on a model or dataset. Both kinds of page are also a status. */
export interface Status {
  competing: CompetingClaims;
  warnings: Warning[];
  /** The objections that are no flags, such as a successor or a superseded source. */
  notes: Remark[];
  /** Nobody claims the model, so its flags are against no author. */
  isUnclaimed?: boolean;
  /** A limit left entries unread, so there may be more flags. */
  isCut: boolean;
}

/** A work's state and name, which are the same wherever a page names it. */
export interface WorkState extends Status {
  /** The page of the claim or pin that the state is about. */
  thing: ArtifactRef;
  state: State;
  /** `NAME@VERSION`. A work that the log does not name has the name by which it was sought, or the start of its digest. */
  name: Sentence;
  /** The version in that name. */
  version?: string | undefined;
}

/** A question about a dataset, its one-sentence answer, and further details. */
export interface Answer {
  question: Sentence;
  says: Sentence;
  more: Sentence[];
  indices: number[];
  isAnswered: boolean;
}

/** One author's claim on a model or dataset, in its own words. `thing.index` is its first entry. */
export interface AuthorClaim {
  thing: ArtifactRef;
  licences: string[];
  /** The author attests that its own run produced the weights. */
  hasRun: boolean;
  origins: CitedSentence[];
  withdrawals: CitedSentence[];
}

/** The claims on one digest in log order, and how they conflict, if they do. */
export interface CompetingClaims {
  kind: ArtifactRef["kind"];
  claims: AuthorClaim[];
  contested: Sentence[];
  /** The claim that is shown conflicts with an earlier one. Only that is a flag. */
  isContested: boolean;
}

/** A lineage tree. `relation` and `index` give the relation to the parent branch and the entry that attests it. */
export interface Branch {
  thing: ArtifactRef;
  relation: Sentence | null;
  index: number | null;
  /** How the reference was resolved, where it cites no attestation of the author in question. */
  note: Sentence | null;
  branches: Branch[];
  /** The branch's children are already shown earlier in the tree. */
  isRepeated: boolean;
}

/** The first answer for a file or a digest. */
export interface Identification {
  /** In log order. `by` is the digest that was found; `isPart`: it is one file of several, not the whole. */
  things: (ArtifactRef & { by: Uint8Array; isPart: boolean })[];
  /** The claims on the first artifact. */
  competing: CompetingClaims | null;
  /** Doubts about the match itself. `describeState` has what the log has against a thing. */
  warnings: CitedSentence[];
  /** The other entries that have one of the digests. */
  others: Entry[];
  /** There are more such entries. */
  hasMore: boolean;
  /** A limit left model or dataset attestations unread. */
  isCut: boolean;
}

/** The result for a requested publisher who has not attested the digest. */
export interface MissingClaim {
  publisher: string;
  competing: CompetingClaims;
  isCut: boolean;
}

/** Everything but `competing` is about the claim of `thing.author`, which is null if nobody claims the model. */
export interface ModelPage extends WorkState, LimitedAnswer {
  about: ModelDescription;
  up: Branch;
  /** The gaps in the lineage. */
  missing: CitedSentence[];
  /** Every entry that supports the page's content. */
  indices: number[];
  /**
   * A limit, or a gap in the search index, left something unread that could flag the model. It implies `isCut`.
   * A file that cannot be fetched fails the whole page instead.
   */
  isPartlyRead: boolean;
}

export interface DatasetPage extends WorkState, LimitedAnswer {
  answers: Answer[];
  up: Branch;
  indices: number[];
}

export interface LabPage {
  /** The member's own profile, newest first. */
  about: CitedSentence[];
  /** Notices about its keys, by itself and by others. */
  notices: CitedSentence[];
  /** Other members' evidence that this member signed conflicting messages. */
  evidence: CitedSentence[];
  isCut: boolean;
}

export interface EntryPage {
  kind: Sentence;
  /** The author's name for the entry's subject; empty if there is none. */
  title: string;
  sentence: Sentence | null;
  /** The models and datasets that the entry is about. */
  things: ArtifactRef[];
  /** The predicate has a glasslog type, but does not match that type's schema. */
  isUnreadable: boolean;
}
