/** Look up claims by ID, subject or reference, with caching and a limit per look-up (specs/protocol/claims.md, Q6). */

import type { Finder, Paging, Query, SearchResult } from "../search/types.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import {
  type Claim,
  cites,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  HEAD,
  hasDigest,
  idsOf,
  inLogOrder,
  isRestated,
  prioritize,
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

/** The cached look-ups for one page. They omit publishers' claims, unless that publisher or envelope is asked for (PB11). */
export class Claims {
  readonly #finder: Finder;
  readonly #shared: { asked: Map<string, Promise<SearchResult>>; isUncovered: boolean };
  #parent: Claims | null = null;
  #isCut = false;

  constructor(finder: Finder, shared = { asked: new Map<string, Promise<SearchResult>>(), isUncovered: false }) {
    this.#finder = finder;
    this.#shared = shared;
  }

  /** Whether a limit left entries unread. If so, the page must not claim that the log has no more. */
  get isCut(): boolean {
    return this.#isCut || this.#shared.isUncovered;
  }

  cut(): void {
    this.#isCut = true;
    this.#parent?.cut();
  }

  /** Return a view that shares this cache, but tracks separately whether its results were truncated. */
  apart(): Claims {
    return new Claims(this.#finder, this.#shared);
  }

  /** Like `apart`, but truncation of the view also marks this object as truncated. */
  within(): Claims {
    const part = this.apart();
    part.#parent = this;
    return part;
  }

  /** Mark all results as truncated if the index leaves a range of the log unsearched. */
  async cover(): Promise<void> {
    const { indexed, read } = await this.#finder.coverage();
    this.#shared.isUncovered = indexed < read;
  }

  /** Return the raw hits. The caller must check `hasMore`. */
  find(query: Query, paging: Paging): Promise<SearchResult> {
    const key = JSON.stringify([query.by === "digest" ? { ...query, digest: toHex(query.digest) } : query, paging]);
    const found = this.#shared.asked.get(key) ?? this.#finder.find(query, paging);
    this.#shared.asked.set(key, found);
    return found;
  }

  /** Return the readable attestations of one kind that match a query. */
  async read<K extends Kind>(kind: K, query: Query, paging: Paging = { most: HITS_MAX }): Promise<Claim<K>[]> {
    const found = await this.find({ ...query, type: TYPE_PREFIX + kind }, paging);
    if (isIncomplete(found)) this.cut();
    return filterKinds(readAll(found), kind);
  }

  /** Return the first attestations of any type with this digest as a subject. Later ones are silently omitted. */
  async earliest(algorithm: string, digest: Uint8Array): Promise<Claim[]> {
    return readAll(await this.#findLimited(digest)).filter((claim) => isAbout(claim, algorithm, digest));
  }

  /**
   * Return the attestations of one kind that have a subject with this digest, in log order.
   * If there are too many, those of `author` are queried separately, so that others' cannot hide them.
   */
  async of<K extends Kind>(kind: K, algorithm: string, digest: Uint8Array | null, author?: string | null) {
    if (digest === null) return [];
    const few = sponsorOf(author) ? null : await this.#findLimited(digest);
    const found =
      few && !few.hasMore ? filterKinds(readAll(few), kind) : await this.#findAny(kind, digest, ["subject"], author);
    return found.filter((claim) => isAbout(claim, algorithm, digest));
  }

  /** Return the first attestations of a digest by any publisher. Whoever has no member's attestation may need them. */
  async ofPublishers<K extends Kind>(kind: K, algorithm: string, digest: Uint8Array): Promise<Claim<K>[]> {
    const found = await this.read(kind, { by: "digest", digest, as: ["subject"], from: "publishers" });
    return found.filter((claim) => isAbout(claim, algorithm, digest));
  }

  /** Like `of`, for attestations with the digest anywhere in their predicate. The caller checks the field. */
  async mentioning<K extends Kind>(kind: K, digest: Uint8Array | null, author?: string | null): Promise<Claim<K>[]> {
    return digest === null ? [] : this.#findAny(kind, digest, ["mention"], author);
  }

  /** Return the first entry of a glasslog attestation, by its ID. */
  async byId(id: Uint8Array | null, citing: string): Promise<Claim | null> {
    return (await this.apart().entriesOf(id, citing, 1))[0] ?? null;
  }

  /**
   * Return all entries of an attestation, by its ID: any author can submit the same attestation again.
   * A publisher's is found by its envelope's ID, and by its own ID only if that publisher is `citing` it (PB10).
   */
  async entriesOf(id: Uint8Array | null, citing: string, most = FEW): Promise<Claim[]> {
    if (id === null) return [];
    const [found, own] = await Promise.all([
      this.find({ by: "digest", digest: id, as: ["id"] }, { most }),
      sponsorOf(citing) ? this.find({ by: "digest", digest: id, as: ["mention"], from: citing }, { most: FEW }) : null,
    ]);
    if (isIncomplete(found)) this.cut();
    const all = [...(own ? readAll(own) : []), ...readAll(found)];
    return distinct(all, ({ index }) => index).filter((claim) => idsOf(claim).some((other) => equal(other, id)));
  }

  /** Return the withdrawals that apply to an attestation (Q14), in log order. */
  async withdrawing(claim: Claim): Promise<Claim<"withdrawal:v1">[]> {
    const { author, index } = claim;
    const algorithm = CONTENT[claim.kind];
    const [byId, byContent] = await Promise.all([
      flatMapAsync(idsOf(claim), (id) => this.#findAny("withdrawal:v1", id, ["subject", "mention"], author)),
      algorithm ? this.of("withdrawal:v1", algorithm, subjectOf(claim, algorithm), author) : [],
    ]);
    const found = inLogOrder([
      ...byId.filter((withdrawal) =>
        [...withdrawal.subjects, withdrawal.predicate.target].some((what) => cites(what, claim)),
      ),
      ...byContent.filter(
        (withdrawal) => !subjectOf(withdrawal, STATEMENT) && !digestOf(withdrawal.predicate.target, STATEMENT),
      ),
    ]);
    return found.filter(
      (withdrawal) =>
        withdrawal.author === author && (withdrawal.predicate.reason !== "error" || index < withdrawal.index),
    );
  }

  /** Return the attestations that count in the log before an index: those not withdrawn as errors or disowned (Q14, PB7). */
  effective<T extends Claim>(claims: readonly T[], before = Infinity): Promise<T[]> {
    return flatMapAsync(claims, async (claim) => {
      if (claim.index >= before) return [];
      const isContract = claim.kind === "rights:v1" && claim.predicate.kind === "agreement";
      if (!isContract && (claim.entry.relayed?.disownedAt ?? Infinity) < before) return [];
      const withdrawals = isContract ? [] : await this.withdrawing(claim);
      return withdrawals.some(({ predicate, index }) => predicate.reason === "error" && index < before) ? [] : [claim];
    });
  }

  /** Truncate a list, keeping its order. Items that satisfy `isNeeded` are dropped last. */
  bound<T>(items: readonly T[], limit: number, isNeeded: (item: T) => boolean = () => true): T[] {
    if (items.length > limit) this.cut();
    const kept = new Set(prioritize(items, isNeeded).slice(0, limit));
    return items.filter((item) => kept.has(item));
  }

  #findLimited(digest: Uint8Array): Promise<SearchResult> {
    return this.find({ by: "digest", digest, as: ["subject"], from: "members" }, { most: FEW });
  }

  async #findAny<K extends Kind>(kind: K, digest: Uint8Array, as: ("subject" | "mention")[], author?: string | null) {
    const view = this.within();
    const found = await view.read(kind, { by: "digest", digest, as });
    if (author && sponsorOf(author)) {
      return inLogOrder([...found, ...(await this.read(kind, { by: "digest", digest, as, from: author }))]);
    }
    if (!view.#isCut) return found;
    const own = await flatMapAsync(author ? [author] : [], (name) =>
      this.read(kind, { by: "author", author: name }, { most: HITS_MAX, newestFirst: true }),
    );
    return inLogOrder([...found, ...own]);
  }
}

/** A disowned withdrawal does not count (PB7). */
function readAll(found: SearchResult): Claim[] {
  const claims = found.entries.flatMap((entry) => readClaim(entry) ?? []).filter((claim) => !isRestated(claim));
  return claims.filter(({ kind, entry }) => kind !== "withdrawal:v1" || (entry.relayed?.disownedAt ?? null) === null);
}

function isIncomplete({ entries, hasMore }: SearchResult): boolean {
  return hasMore || entries.some(({ rejection }) => rejection?.reason === "limit");
}

function isAbout(claim: { subjects: Claim["subjects"] }, algorithm: string, digest: Uint8Array): boolean {
  return claim.subjects.some((subject) => hasDigest(subject, algorithm, digest));
}
