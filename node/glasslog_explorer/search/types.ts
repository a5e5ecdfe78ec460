/** Types for search queries and their results. */

import type { Entry } from "../verifier/types.ts";

/** `type` restricts a query to one predicate type. */
export type Query =
  /** A digest of any algorithm: of a subject, anywhere in a predicate, or as an id. A sealed entry's is its commitment. */
  | { by: "digest"; digest: Uint8Array; as: readonly ("subject" | "mention" | "id")[]; type?: string }
  /** Attestations whose names contain every word of this text. */
  | { by: "name"; text: string; type?: string }
  | { by: "author"; author: string; type?: string }
  | { by: "type"; type: string };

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
  entries: Entry[];
  /** There are further hits; or the page is short, since a limit ended the search before its end. */
  hasMore: boolean;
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

export interface Finder {
  find(query: Query, paging: Paging): Promise<SearchResult>;
  /** Return how many entries the index has for an author or a type, without reading them. */
  count(query: Query & { by: "author" | "type" }): Promise<{ statements: number; sealed: number }>;
  coverage(): Promise<Coverage>;
}
