/** Look up claims by ID, subject or reference, with caching and a limit per look-up (specs/claims.md, Q6). */

import type { Finder, Found, Paging, Query } from "../search/types.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import {
  type Claim,
  digestOf,
  firstThose,
  gather,
  HEAD,
  has,
  inOrder,
  only,
  RECORDS,
  readClaim,
  STATEMENT,
  subjectOf,
  TENSORS,
} from "./claim.ts";
import { type Kind, TYPE_PREFIX } from "./predicate-parser.ts";

/** The most entries that one look-up reads. Each may cost an entry bundle. */
const HITS_MAX = 32;
/** If a digest is the subject of at most this many entries, one look-up serves all types. */
const FEW = 16;
/** The content by which an attestation can be withdrawn, besides its id (Q14). */
const CONTENT: Partial<Record<Kind, string>> = {
  "model:v1": TENSORS,
  "release:v1": TENSORS,
  "dataset:v1": RECORDS,
  "training-run:v1": HEAD,
  "training-segment:v1": HEAD,
};

/** The cached look-ups for one page. */
export class Claims {
  readonly #finder: Finder;
  readonly #shared: { asked: Map<string, Promise<Found>>; isUncovered: boolean };
  #whole: Claims | null = null;
  #isCut = false;

  constructor(finder: Finder, shared = { asked: new Map<string, Promise<Found>>(), isUncovered: false }) {
    this.#finder = finder;
    this.#shared = shared;
  }

  /** Whether a limit left entries unread. If so, the page must not claim that the log has no more. */
  get isCut(): boolean {
    return this.#isCut || this.#shared.isUncovered;
  }

  cut(): void {
    this.#isCut = true;
    this.#whole?.cut();
  }

  /** Return a view that shares this cache, but tracks separately whether its results were truncated. */
  apart(): Claims {
    return new Claims(this.#finder, this.#shared);
  }

  /** Like `apart`, but truncation of the view also marks this object as truncated. */
  within(): Claims {
    const part = this.apart();
    part.#whole = this;
    return part;
  }

  /** Mark all results as truncated if the index leaves a range of the log unsearched. */
  async cover(): Promise<void> {
    const { indexed, read } = await this.#finder.coverage();
    this.#shared.isUncovered = indexed < read;
  }

  /** Return the raw hits. The caller must check `hasMore`. */
  find(query: Query, paging: Paging): Promise<Found> {
    const key = JSON.stringify([query.by === "digest" ? { ...query, digest: toHex(query.digest) } : query, paging]);
    const found = this.#shared.asked.get(key) ?? this.#finder.find(query, paging);
    this.#shared.asked.set(key, found);
    return found;
  }

  /** Return the readable statements of one kind that a query finds. */
  async read<K extends Kind>(kind: K, query: Query, paging: Paging = { most: HITS_MAX }): Promise<Claim<K>[]> {
    const found = await this.find({ ...query, type: TYPE_PREFIX + kind }, paging);
    if (found.hasMore) this.cut();
    return only(readAll(found), kind);
  }

  /** Return the first attestations of any type with this digest as a subject. Later ones are silently omitted. */
  async earliest(algorithm: string, digest: Uint8Array): Promise<Claim[]> {
    return readAll(await this.#few(digest)).filter((one) => isAbout(one, algorithm, digest));
  }

  /**
   * Return the statements of one kind that have a subject of this digest, in the order of the log.
   * Where there are too many, those of `author` are looked for apart, so that others' cannot hide them.
   */
  async of<K extends Kind>(kind: K, algorithm: string, digest: Uint8Array | null, author?: string | null) {
    if (digest === null) return [];
    const few = await this.#few(digest);
    const found = few.hasMore ? await this.#widely(kind, digest, ["subject"], author) : only(readAll(few), kind);
    return found.filter((one) => isAbout(one, algorithm, digest));
  }

  /** Like `of`, for attestations with the digest anywhere in their predicate. The caller checks the field. */
  async mentioning<K extends Kind>(kind: K, digest: Uint8Array | null, author?: string | null): Promise<Claim<K>[]> {
    return digest === null ? [] : this.#widely(kind, digest, ["mention"], author);
  }

  /** Return the first entry of a statement of ours, by its id. */
  async byId(id: Uint8Array | null): Promise<Claim | null> {
    return (await this.apart().entriesOf(id, 1))[0] ?? null;
  }

  /** Return the entries of a statement, by its id: any author can enter a statement again. */
  async entriesOf(id: Uint8Array | null, most = FEW): Promise<Claim[]> {
    if (id === null) return [];
    const found = await this.find({ by: "digest", digest: id, as: ["id"] }, { most });
    if (found.hasMore) this.cut();
    return readAll(found).filter((one) => equal(one.id, id));
  }

  /** Return the withdrawals that apply to an attestation (Q14), in the order of the log. */
  async withdrawing(claim: Claim): Promise<Claim<"withdrawal:v1">[]> {
    const { id, author, index } = claim;
    const algorithm = CONTENT[claim.kind];
    const [byId, byContent] = await Promise.all([
      this.#widely("withdrawal:v1", id, ["subject", "mention"], author),
      algorithm ? this.of("withdrawal:v1", algorithm, subjectOf(claim, algorithm), author) : [],
    ]);
    const found = inOrder([
      ...byId.filter((each) => isAbout(each, STATEMENT, id) || has(each.said.target, STATEMENT, id)),
      ...byContent.filter((each) => !subjectOf(each, STATEMENT) && !digestOf(each.said.target, STATEMENT)),
    ]);
    return found.filter((each) => each.author === author && (each.said.reason !== "error" || index < each.index));
  }

  /** Return the attestations that count in the log before an index: those not withdrawn as errors (Q14). */
  effective<T extends Claim>(claims: readonly T[], before = Infinity): Promise<T[]> {
    return gather(claims, async (claim) => {
      if (claim.index >= before) return [];
      const isContract = claim.kind === "rights:v1" && claim.said.kind === "agreement";
      const withdrawals = isContract ? [] : await this.withdrawing(claim);
      return withdrawals.some(({ said, index }) => said.reason === "error" && index < before) ? [] : [claim];
    });
  }

  /** Truncate a list, keeping its order. Items that satisfy `isNeeded` are dropped last. */
  bound<T>(items: readonly T[], most: number, isNeeded: (item: T) => boolean = () => true): T[] {
    if (items.length > most) this.cut();
    const kept = new Set(firstThose(items, isNeeded).slice(0, most));
    return items.filter((item) => kept.has(item));
  }

  #few(digest: Uint8Array): Promise<Found> {
    return this.find({ by: "digest", digest, as: ["subject"] }, { most: FEW });
  }

  async #widely<K extends Kind>(kind: K, digest: Uint8Array, as: ("subject" | "mention")[], author?: string | null) {
    const mine = this.within();
    const found = await mine.read(kind, { by: "digest", digest, as });
    if (!mine.#isCut) return found;
    const own = await gather(author ? [author] : [], (name) =>
      this.read(kind, { by: "author", author: name }, { most: HITS_MAX, newestFirst: true }),
    );
    return inOrder([...found, ...own]);
  }
}

function readAll(found: Found): Claim[] {
  return found.entries.flatMap((entry) => readClaim(entry) ?? []);
}

function isAbout(claim: { subjects: Claim["subjects"] }, algorithm: string, digest: Uint8Array): boolean {
  return claim.subjects.some((one) => has(one, algorithm, digest));
}
