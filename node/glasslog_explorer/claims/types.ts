/** Types for page content: sentences, each with the log indices of the entries that support it. */

import type { Sentence } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import type { ModelAnswer } from "./answer/rows.ts";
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

export const SECTIONS = ["order", "against", "for", "unchecked", "indecisive", "parties"] as const;

/** One fact below a headline (DS8). */
export interface Point extends CitedSentence {
  section: (typeof SECTIONS)[number];
}

/** What the log shows about a model's origin (DS7). `discounted` are the indices of the results that do not count. */
export interface Headline {
  kind: "evidence" | "diverged" | "lead" | "accounted" | "gap" | "common-base" | "open" | "declared" | "none";
  sentence: Sentence | null;
  examiner: string | null;
  isDisputed: boolean;
  points: Point[];
  discounted: number[];
}

/** A link as one sentence and one number, with what must be shown beside them (Z10). */
export interface LinkSummary {
  headline: Sentence;
  figure: Sentence | null;
  caveats: Sentence[];
}

/** One value that answers a question (Q16). `tag` says whose word it is, and is null for a gap. */
export interface Card {
  key: "data" | "rights" | "result" | "checked";
  value: Sentence;
  detail: Sentence[];
  tag: Sentence | null;
  tone: "plain" | "stated" | "checked" | "flagged" | "missing";
  indices: number[];
  /** The dataset that the value names. */
  thing?: ArtifactRef;
  /** A result and its threshold, if both are between 0 and 1. */
  gauge?: { value: number; threshold: number };
}

/** What a model's author states about the model and about itself. */
export interface ModelDescription {
  description: string | undefined;
  version: string | undefined;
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

/** A question, its one-sentence answer, and further details. */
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
  /** Doubts about the match itself. `describeStatus` has what the log has against a thing. */
  warnings: CitedSentence[];
  /** The other entries that have one of the digests. */
  others: Entry[];
  /** There are more such entries. */
  hasMore: boolean;
  /** A limit left model or dataset attestations unread. */
  isCut: boolean;
}

export interface TimelineEvent {
  kind: Sentence;
  /** A name or value that tells the event from others of its kind; may be empty. */
  title: string;
  sentence: Sentence;
  tone: Card["tone"];
  /** The event concerns the model itself, its runs or their sources, and not an earlier model's history. */
  isOwn: boolean;
  index: number;
}

/** The result for a requested publisher who has not attested the digest. */
export interface MissingClaim {
  publisher: string;
  competing: CompetingClaims;
  isCut: boolean;
}

/** Everything but `competing` is about the claim of `thing.author`, which is null if nobody claims the model. */
export interface ModelPage {
  thing: ArtifactRef;
  competing: CompetingClaims;
  answer: ModelAnswer;
  releases: CitedSentence[];
  headline: Headline;
  /** The first flags of each kind, and the objections that are no flags. */
  warnings: Warning[];
  notes: Remark[];
  /** The findings that link other models with this one. They are nothing against it. */
  found: Warning[];
  cards: Card[];
  about: ModelDescription;
  same: Answer;
  answers: Answer[];
  timeline: TimelineEvent[];
  up: Branch;
  missing: CitedSentence[];
  /** Every entry that supports the page's content. */
  indices: number[];
  /** A limit left entries unread. */
  isCut: boolean;
  /**
   * A limit, or a gap in the search index, left something unread that could flag the model. It implies `isCut`.
   * A file that cannot be fetched fails the whole page instead.
   */
  isPartlyRead: boolean;
}

export interface DatasetPage {
  thing: ArtifactRef;
  competing: CompetingClaims;
  warnings: Warning[];
  notes: Remark[];
  answers: Answer[];
  up: Branch;
  indices: number[];
  isCut: boolean;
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
