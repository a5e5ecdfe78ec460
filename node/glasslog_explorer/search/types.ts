/** Types for search queries and their results. */

import type { Withholding } from "../claims/declarations.ts";
import type { Log } from "../verifier/log.ts";
import type { LoggedAdmission, NameRecord, VerifiedEnvelope } from "../verifier/publishers.ts";
import type { Refusal } from "../verifier/refusal.ts";
import type { Credit, Entry, Statement, WithheldLeaf } from "../verifier/types.ts";
import type { NameQuery } from "./matching.ts";

/** `type` restricts a query to one predicate type. */
export type Query = Authors &
  /** A digest of any algorithm: of a subject, anywhere in a predicate, or as an id. A sealed entry's is its commitment. */
  (
    | { by: "digest"; digest: Uint8Array; as: readonly ("subject" | "mention" | "id")[]; type?: string }
    /** Attestations whose names contain every word of this text. */
    | { by: "name"; text: string; type?: string }
    | { by: "author"; author: string; type?: string }
    | { by: "type"; type: string }
  );

/** Identities are cheap, so publishers' entries are searched apart from members', and cannot crowd them out (PB11). */
interface Authors {
  /**
   * "members" omits envelopes and key sets. "publishers", or one publisher's name, finds only envelopes, and `type` is
   * then their inner type. By default, a query matches the entries as members logged them.
   */
  from?: string | undefined;
  /** Match only the entries that this member logged. */
  member?: string | undefined;
  /** With "publishers": omit the envelopes of this one. */
  except?: string | null | undefined;
}

export interface Publisher {
  id: Uint8Array;
  /** The name in its first credited envelope, which stays the same after a change of sponsor (PB8). */
  author: string;
  /** The names that a sponsor admitted and a key set listed, oldest first. */
  names: NameRecord[];
  /** Every admission of these names, in log order. */
  admissions: LoggedAdmission[];
  /** The names in its newest key set. */
  currentNames: string[];
}

/** With `relayed`, `author` and `statement` are the publisher's. `leaf` is what a member logged, or a stand-in for it. */
export interface CreditedEntry extends Entry {
  /** `disownedAt` is the log index of the key set that disowns the entry. Sequence numbers are not checked. */
  relayed?: { credit: Credit; publisher: Publisher; envelope: Statement; disownedAt: number | null };
  /** Why an envelope is not credited. If the reason is "limit", it could not be checked. */
  rejection?: Refusal;
  /** For the stand-in of a withheld entry, the log index of its restatement (WH6). A stand-in has no proof. */
  restatedAt?: number;
  /** For the stand-in of an envelope, what verifying the withheld one would give. */
  withheldEnvelope?: VerifiedEnvelope;
}

export interface Paging {
  /** The most entries to return. */
  most: number;
  /** Sort newest first instead of in log order. */
  newestFirst?: boolean;
  /** Continue after the entry with this log index. */
  after?: number;
}

export interface SearchResult {
  /** Each entry is verified, and was checked against the query. */
  entries: CreditedEntry[];
  /** There are further hits; or the page is short, since a limit ended the search before its end. */
  hasMore: boolean;
  /** The stubs that may hide further hits. */
  withheld?: WithheldHit[];
}

export interface WithholdingNotice {
  index: number;
  author: string;
  says: Withholding;
  describesStub: boolean;
}

/** A stub with its notices. Unless f + 1 validators confirm it, and it so `isExplained`, it may hide anything (WH3). */
export interface WithheldEntry extends WithheldLeaf {
  notices: WithholdingNotice[];
  isExplained: boolean;
  /** The confirmed type, which for an envelope is the inner one. Null if it is unconfirmed or a third party's. */
  type: string | null;
  /** The entry that counts in its place, if its author has restated it (WH6). */
  standIn: CreditedEntry | null;
}

export interface WithheldHit {
  entry: WithheldEntry;
  /** It is known to describe another work, such as a fine-tune, and only to mention what was sought. */
  isRelative: boolean;
}

/** The stubs that a finder's searches have met. */
export interface MetStubs {
  /** Those that may be part of every answer, once any search has met them. */
  readonly obstacles: WithheldEntry[];
  /** The obstacles, and the other stubs that may match a search since `forget`, in log order. */
  readonly met: WithheldEntry[];
  /** Record the stubs of a search result that was cached. */
  remember(hits: readonly WithheldHit[]): void;
  forget(): void;
  /** Return the stub at a log index with its notices; null for any other leaf. */
  at(index: number): Promise<WithheldEntry | null>;
}

/** The part of the log for which "not found" is reliable. */
export interface Coverage {
  /** Leaves below `stated` are searched by an index that more than f validators attested, each in the entry at `index`. */
  stated: number;
  statedBy: { author: string; index: number }[];
  /** Validators who attested another index. This index is still used, since more than f validators attested it. */
  disputedBy?: { author: string; index: number }[];
  /** Leaves from `stated` to `indexed` are searched by an index that at most f validators attested. */
  indexed: number;
  /** Leaves from `indexed` to `read` are not searched; those from `read` to `size` are scanned directly. */
  read: number;
  size: number;
  /** Entries that cannot be searched: sealed ones, and third parties' signed statements. */
  sealed: number;
  signed: number;
}

export interface NameOptions {
  from: "members" | "publishers";
  /** Read every bundle with a name, instead of relying on the server's name lists. */
  withoutLists?: boolean;
}

/** A verified entry whose names match, with its `GRADE`. */
export interface NameHit {
  entry: CreditedEntry;
  grade: number;
}

export interface NameSearch {
  /** Return the next hits, best first. There may be none although `hasMore` is true: one step reads only so much. */
  next(): Promise<NameHit[]>;
  readonly hasMore: boolean;
  /** The number of leaves in which all but whole words of names were sought through name lists, which nobody signs. */
  readonly listed: number;
}

/** The digests that begin with some digits, in hexadecimal. `isComplete`: the log has no others. */
export interface CompletedDigests {
  digests: string[];
  isComplete: boolean;
}

export interface Finder {
  /** The log that it searches. A later checkpoint of the same size may take its place. */
  log: Log;
  readonly withheld: MetStubs;
  searchNames(query: NameQuery, options: NameOptions): NameSearch;
  /** Return the newest entries of each type that mention exactly this name. Withheld entries are not searched. */
  searchMentions(query: NameQuery): Promise<SearchResult>;
  find(query: Query, paging: Paging): Promise<SearchResult>;
  completeDigest(start: string): Promise<CompletedDigests>;
  /** Like `Log.entry`, but credits an envelope, and returns the stand-in of a restated entry. */
  entry(index: number): Promise<CreditedEntry | null>;
  publisher(nameOrId: string | Uint8Array): Promise<Publisher | null>;
  /** Return how many entries the index has for an author or a type, without reading them. */
  count(query: Query & { by: "author" | "type" }): Promise<{ statements: number; sealed: number }>;
  coverage(): Promise<Coverage>;
}
