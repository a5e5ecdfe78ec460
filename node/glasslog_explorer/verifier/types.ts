/** The public types of the verifier. */

/** An item of CBOR. Maps have no prototype; integers are `bigint` only where `number` cannot hold them. */
export type Value = null | boolean | number | bigint | string | Uint8Array | Value[] | ValueMap;
export interface ValueMap {
  [name: string]: Value;
}

export interface Subject {
  /** Empty where the statement names none. */
  name: string;
  digest: Record<string, Uint8Array | string>;
}

/** An in-toto statement (specs/protocol/log.md, L4). `value` is all of it, and `id` the SHA-256 of its bytes (V6). */
export interface Statement {
  id: Uint8Array;
  type: string;
  subjects: Subject[];
  predicate: ValueMap;
  value: ValueMap;
}

export interface Member {
  name: string;
  /** A publisher is no member of the network, and its `jurisdiction` is empty. */
  role: "validator" | "author" | "observer" | "publisher";
  jurisdiction: string;
}

/** How independent an epoch's validators are (L17). "waived" is either of the first two kinds. */
export interface Independence {
  kind: "single-operator" | "concentrated" | "waived" | "consortium";
  /** Empty if a proof bundle does not name them. */
  validators: { name: string; jurisdiction: string }[];
}

/** The label of one epoch's leaves. `last` is null for the newest epoch. */
export interface EpochLabel {
  first: number;
  last: number | null;
  independence: Independence;
}

/** An entry that is verified against a quorum's root and its author's signature. */
export interface Entry {
  index: number;
  author: Member;
  kind: "statement" | "sealed" | "signed";
  /** Null unless `kind` is "statement". */
  statement: Statement | null;
  leaf: Uint8Array;
  /** The label of the epoch that logged it, and whether its log began with the waiver (L17). */
  independence: Independence;
  hasWaiver: boolean;
}

/** What remains of a withheld entry (WH1). A `type` is null if it is a third party's, and `terms` if there are too many. */
export interface Stub {
  leafHash: Uint8Array;
  length: number;
  id: Uint8Array;
  type: string | null;
  /** The digest that a restatement must match (WH6); null if there can be none. */
  structure: Uint8Array | null;
  digests: [algorithm: string, digest: Uint8Array][];
  terms: Uint8Array | null;
  /** For a publisher's envelope: what the acceptance rule needs, and the ID and type of the attestation in it. */
  envelope: {
    publisher: Uint8Array;
    key: Uint8Array;
    seq: number;
    nameHash: Uint8Array;
    id: Uint8Array;
    type: string | null;
  } | null;
}

/** A stub in the place of an entry that `author` signed. Nothing in `stub` but its leaf hash is proven (WH1). */
export interface WithheldLeaf {
  index: number;
  author: Member;
  /** The entry's number among its author's, and the label of the epoch that logged it. */
  number: number;
  independence: Independence;
  leaf: Uint8Array;
  stub: Stub;
}

/** The reason to credit an envelope to its publisher: the log indices of the admission and key set that allow it. */
export interface Credit {
  /** The name in this envelope, `label@sponsor`. */
  name: string;
  publisher: Uint8Array;
  /** The signing key in base64, and the envelope's number among that key's. */
  key: string;
  seq: number | bigint;
  admissionIndex: number;
  keySetIndex: number;
}

/** The date of an entry in milliseconds since 1970 (O4), and whether it has a lower bound (O5). */
export interface EntryDate {
  time: number;
  isBounded: boolean;
  /** Whether only a single operator's clock vouches for it. It then has no lower bound. */
  isOperators: boolean;
}

/** A validator whose two cosignatures are valid; `time` is in milliseconds since 1970. */
export interface Cosigner extends Member {
  time: number;
}

/** The trust anchor (U1): the text of a trust policy, and the network's genesis hash. */
export interface Trust {
  policy: string;
  genesis?: Uint8Array;
}

/** The source of a copy's files. Nothing that it returns is trusted. */
export interface Source {
  /** The copy's URL, or another name that the reader recognises. */
  readonly name: string;
  /**
   * Return a file of at most `limit` bytes, or null if the copy reports it missing; otherwise throw a `Refusal`.
   * `bypassCache` bypasses all caches, for use after a cached file failed verification.
   */
  read(path: string, limit: number, bypassCache?: boolean): Promise<Uint8Array | null>;
  /** Like `read`, for a file of any size: return what `condense` keeps of it. A retry calls `condense` again. */
  stream?(path: string, condense: Condense): Promise<Uint8Array | null>;
}

export type Condense = (parts: AsyncIterable<Uint8Array>) => Promise<Uint8Array>;

/** Hints for finding the leaves that end a block or a height. The leaves found are always verified. */
export interface Signposts {
  /** Return the nearest entry bundle after (step 1) or before (-1) this one that may have such a leaf. */
  nearest(kind: "header" | "ending", bundle: number, step: 1 | -1): Promise<number>;
  /** Return log indices at which members declare the clock rule, to tell whether `dates/list` lacks one. */
  listDeclarations?(): Promise<number[]>;
}
