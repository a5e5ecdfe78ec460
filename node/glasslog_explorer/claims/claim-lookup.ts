/** Look up claims by ID, subject or reference, with caching and a limit per look-up (specs/protocol/claims.md, Q6). */

import pLimit, { type LimitFunction } from "p-limit";
import type {
  CreditedEntry,
  Finder,
  Paging,
  Query,
  SearchResult,
  WithheldEntry,
  WithheldHit,
} from "../search/types.ts";
import { isDescription } from "../search/withheld.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import { Cache } from "../verifier/cache.ts";
import { isMap } from "../verifier/cbor.ts";
import type { Log } from "../verifier/log.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import {
  type Claim,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  HEAD,
  hasDigest,
  identitiesOf,
  idsOf,
  inLogOrder,
  isAbout,
  isDisowned,
  isRestated,
  prioritize,
  RECORDS,
  readClaim,
  STATEMENT,
  TENSORS,
} from "./claim.ts";
import { listWeightFiles } from "./files-digest.ts";
import { type Kind, TYPE_PREFIX } from "./predicate-parser.ts";

/** The most entries that one look-up reads. Each may cost an entry bundle. */
export const HITS_MAX = 32;
/** The same limit for one author on whom an answer relies. */
const RELIED_HITS_MAX = 256;
/** The types by which a validator can flag another author's work. */
const OF_VALIDATORS: readonly Kind[] = [
  "replay:v1",
  "finding:v1",
  "finding:v2",
  "weight-watermark-finding:v1",
  "compromise-notice:v1",
];
/** The most searches of one page that run at a time. A large mixture needs tens of thousands. */
const SEARCHES_AT_ONCE = 256;
const RESULT_BYTES_KEPT = 2 ** 27;
/** An estimate of the memory that a search result takes besides its entries. */
const RESULT_BYTES = 512;
/** If a digest is the subject of at most this many entries, one look-up serves all types. */
const FEW = 16;
const WITHDRAWAL_PREFIX = `${TYPE_PREFIX}withdrawal:`;
/** The versions of the withdrawal that are searched one by one, if a digest is the subject of many entries. */
const LATER_VERSIONS = [2, 3, 4, 5, 6, 7, 8, 9];
/** The content by which an attestation can be withdrawn, besides its id (Q14). */
const CONTENT: Partial<Record<Kind, string>> = {
  "model:v1": TENSORS,
  "release:v1": TENSORS,
  "pin:v1": TENSORS,
  "dataset:v1": RECORDS,
  "training-run:v1": HEAD,
  "training-segment:v1": HEAD,
};

export type Role = "subject" | "mention";
type Key = [algorithm: string, digest: Uint8Array];

/** A result with the view in which it was computed, which tells whether a limit applied. */
interface Computed {
  value: unknown;
  view: Claims;
}

/** The results of each finder's searches. The parts of a page read the same lineage, each with its own `Claims`. */
const SEARCHED = new WeakMap<Finder, Cache<string, SearchResult>>();

/** What all views of one page's look-ups have in common. */
interface Shared {
  /** The results of `once`, by their subject and key. */
  computed: Map<object, Map<string, Promise<Computed>>>;
  /** For each files digest that was seen, in hexadecimal, one of the files by which its attestations can be found. */
  files: Map<string, Uint8Array>;
  isUncovered: boolean;
  /** The stubs that may match a look-up. Unlike a limit, they count in every view, so that no caller overlooks one. */
  withheld: Map<number, WithheldEntry>;
  searches: LimitFunction;
}

function startShared(): Shared {
  return {
    computed: new Map(),
    files: new Map(),
    isUncovered: false,
    withheld: new Map(),
    searches: pLimit(SEARCHES_AT_ONCE),
  };
}

/** The cached look-ups for one page. They omit publishers' claims, unless that publisher or envelope is asked for (PB11). */
export class Claims {
  readonly #finder: Finder;
  readonly #shared: Shared;
  readonly #searched: Cache<string, SearchResult>;
  readonly #cache = new Map<string, Promise<unknown>>();
  #parent: Claims | null = null;
  #isCut = false;
  #mayHideFlags = false;
  #countsRetracted = false;
  /** The publishers whose attestations count like members', each below a log index. */
  #weighed: ReadonlyMap<string, number> = new Map();
  /** Whether an explained stub that may match a query is of no interest to this view's caller. */
  #skips: (hit: WithheldHit) => boolean = () => false;

  constructor(finder: Finder, shared = startShared()) {
    this.#finder = finder;
    this.#shared = shared;
    this.#searched = SEARCHED.get(finder) ?? new Cache(RESULT_BYTES_KEPT, estimateBytes);
    SEARCHED.set(finder, this.#searched);
  }

  get log(): Log {
    return this.#finder.log;
  }

  /** Compute a value once in this view. Other views do not share it, because each must learn of a truncation. */
  cached<T>(key: string, compute: () => Promise<T>): Promise<T> {
    if (!this.#cache.has(key)) this.#cache.set(key, compute());
    return this.#cache.get(key) as Promise<T>;
  }

  /** Like `cached`, but shared by all views in which the same attestations count. Each learns of a truncation. */
  async once<T>(subject: object, name: string, compute: (view: Claims) => Promise<T>): Promise<T> {
    const key = `${name} ${this.#countsRetracted} ${[...this.#weighed]}`;
    const known = this.#shared.computed.get(subject) ?? new Map<string, Promise<Computed>>();
    this.#shared.computed.set(subject, known);
    let computing = known.get(key);
    if (!computing) {
      const view = this.apart();
      computing = compute(view).then((value) => ({ value, view }));
      known.set(key, computing);
    }
    const { value, view } = await computing;
    if (view.#isCut) this.cut({ mayHideFlags: view.#mayHideFlags });
    return value as T;
  }

  /** Whether a limit left entries unread. If so, the page must not claim that the log has no more. */
  get isCut(): boolean {
    return this.#isCut || this.#hasGap;
  }

  /** Like `isCut`, but false if all that is unread is other authors' entries, which cannot flag an author's work. */
  get mayHideFlags(): boolean {
    return this.#mayHideFlags || this.#hasGap;
  }

  /** Like `isCut`, but a stub counts only if it may be of this kind. So no other stub removes a flag (WH5). */
  mayLack(kind: Kind): boolean {
    const mayBeOfKind = ({ type }: WithheldEntry) => type === null || (TYPE_PREFIX + kind).startsWith(type);
    return this.#isCut || this.#shared.isUncovered || this.withheld.some(mayBeOfKind);
  }

  /** Whether a withheld entry may be what lifts a flag, such as a suspended publisher's new admission (WH5). */
  get mayLiftFlags(): boolean {
    return !this.withheld.every(isDescription);
  }

  get #hasGap(): boolean {
    return this.#shared.isUncovered || this.withheld.length > 0;
  }

  /** The withheld entries on which the results so far may depend, in log order (WH4). */
  get withheld(): WithheldEntry[] {
    const all = [...this.#shared.withheld.values(), ...this.#finder.withheld.obstacles];
    return distinct(all, ({ index }) => index).sort((one, other) => one.index - other.index);
  }

  cut({ mayHideFlags = true } = {}): void {
    this.#isCut = true;
    this.#mayHideFlags ||= mayHideFlags;
    this.#parent?.cut({ mayHideFlags });
  }

  /** Return a view that shares this cache, but tracks separately whether its results were truncated. */
  apart(): Claims {
    const view = new Claims(this.#finder, this.#shared);
    view.#countsRetracted = this.#countsRetracted;
    view.#weighed = this.#weighed;
    view.#skips = this.#skips;
    return view;
  }

  /** Like `apart`, but truncation of the view also marks this object as truncated. */
  within(): Claims {
    const part = this.apart();
    part.#parent = this;
    return part;
  }

  /** Like `within`, for a caller that keeps only this author's attestations, and so misses no other's stub. */
  onlyBy(author: string): Claims {
    const view = this.within();
    view.#skips = ({ entry }) =>
      sponsorOf(author) ? !entry.stub.envelope : !!entry.stub.envelope || entry.author.name !== author;
    return view;
  }

  /** Like `within`, for a list of relatives. A withheld one truncates that list, and can flag nothing else. */
  ofRelatives(): Claims {
    const view = this.within();
    view.#skips = ({ isRelative }) => {
      if (isRelative) this.cut({ mayHideFlags: false });
      return isRelative;
    };
    return view;
  }

  /** Like `within`, but `effective` keeps the attestations that were withdrawn as errors or disowned. */
  logged(): Claims {
    const view = this.within();
    view.#countsRetracted = true;
    return view;
  }

  /** Like `within`, but `of` and `entriesOf` also find what this author, if a publisher, logged before an index. */
  weighing(author: string, before: number): Claims {
    if (!sponsorOf(author) || this.#weighed.has(author)) return this;
    const view = this.within();
    view.#weighed = new Map([...this.#weighed, [author, before]]);
    return view;
  }

  /**
   * Make a files digest searchable. It is never logged, so the index has it only if it is one file's own digest.
   * Every attestation with that files digest lists the same weight files, and the largest is the least likely to be
   * shared with other models.
   */
  rememberFiles(claim: Claim): void {
    if (claim.filesDigest === null) return;
    const key = toHex(claim.filesDigest);
    const files = claim.kind === "model:v1" ? claim.predicate.files : [];
    if (this.#shared.files.has(key) && !files.length) return;
    const weightFiles = listWeightFiles(claim.subjects);
    const isWeightFile = new Set(weightFiles.map(toHex));
    const largest = files
      .toSorted((file, other) => Number(other.bytes) - Number(file.bytes))
      .map((file) => digestOf(file, "sha256"))
      .find((digest) => digest && isWeightFile.has(toHex(digest)));
    this.#shared.files.set(key, largest ?? weightFiles[0] ?? claim.filesDigest);
  }

  /**
   * Remember the files behind a files digest that an author has withdrawn. No search finds such a digest of several
   * files (VD1), so this reads the author's latest models, but only if a withdrawal names the digest.
   */
  async findWithdrawnFiles(author: string, digest: Uint8Array): Promise<void> {
    const claims = this.apart();
    const withdrawals = await claims.byAuthor("withdrawal:v1", author, digest, ["subject"]);
    if (withdrawals.length === 0) return;
    const latest = { most: RELIED_HITS_MAX, newestFirst: true };
    for (const model of await claims.read("model:v1", { by: "author", author }, latest)) this.rememberFiles(model);
  }

  /** Return the attestation at a log index; null if it is another kind of entry. */
  async at(index: number): Promise<Claim | null> {
    const entry = await this.#finder.entry(index);
    return entry && readClaim(entry);
  }

  /** Mark all results as truncated if the index leaves a range of the log unsearched. */
  async cover(): Promise<void> {
    const { indexed, read } = await this.#finder.coverage();
    this.#shared.isUncovered = indexed < read;
  }

  /** Return the raw hits. The caller must check `hasMore`. */
  async find(query: Query, paging: Paging): Promise<SearchResult> {
    const key = JSON.stringify([query.by === "digest" ? { ...query, digest: toHex(query.digest) } : query, paging]);
    const found = await this.#searched.get(key, () => this.#shared.searches(() => this.#finder.find(query, paging)));
    const { withheld = [] } = found;
    this.#finder.withheld.remember(withheld);
    for (const hit of withheld) if (!this.#skips(hit)) this.#shared.withheld.set(hit.entry.index, hit.entry);
    return found;
  }

  /** Return the readable attestations of one kind that match a query. */
  async read<K extends Kind>(kind: K, query: Query, paging: Paging = { most: HITS_MAX }): Promise<Claim<K>[]> {
    const found = await this.find({ ...query, type: TYPE_PREFIX + kind }, paging);
    if (isIncomplete(found)) this.cut();
    return filterKinds(readAll(found), kind);
  }

  /** Like `read`, for one author's attestations. Other authors can neither hide them nor truncate the result. */
  async readOwn<K extends Kind>(kind: K, author: string, query: Query, paging?: Paging): Promise<Claim<K>[]> {
    if (sponsorOf(author)) return this.read(kind, { ...query, from: author }, paging);
    // A search by member costs further index shards, so it is made only if there are many hits.
    const everybody = this.apart().onlyBy(author);
    const found = await everybody.read(kind, query, paging);
    if (everybody.#isCut) return this.read(kind, { ...query, member: author }, paging);
    return found.filter((claim) => claim.author === author);
  }

  /**
   * Return the first attestations of each member and weighed publisher, so that none can hide another's.
   * Only a validator, such a publisher or the member `reliedOn` can truncate the result. The caller checks the field.
   */
  async fromEach<K extends Kind>(kind: K, digest: Uint8Array, as: Role[], reliedOn?: string): Promise<Claim<K>[]> {
    const query: Query = { by: "digest", digest: this.#toSearchable(kind, digest), as };
    const others = this.apart();
    const first = await others.read(kind, query);
    const members = others.#isCut ? await this.log.membersOfAllEpochs() : [];
    const further = await flatMapAsync([...Map.groupBy(members, ({ name }) => name)], ([member, roles]) =>
      member === reliedOn || roles.some(({ role }) => role === "validator")
        ? this.read(kind, { ...query, member }, { most: RELIED_HITS_MAX })
        : others.read(kind, { ...query, member }),
    );
    return inLogOrder([...first, ...further, ...(await this.#findWeighed(kind, digest, as))]);
  }

  #findWeighed<K extends Kind>(kind: K, digest: Uint8Array, as: Role[]): Promise<Claim<K>[]> {
    return flatMapAsync([...this.#weighed], async ([publisher, before]) =>
      (await this.byAuthor(kind, publisher, digest, as)).filter(({ index }) => index < before),
    );
  }

  /** Return one author's attestations of one kind that have a digest in these roles. The caller checks the field. */
  byAuthor<K extends Kind>(kind: K, author: string, digest: Uint8Array, as: Role[]): Promise<Claim<K>[]> {
    return this.readOwn(kind, author, { by: "digest", digest: this.#toSearchable(kind, digest), as });
  }

  /** Return one author's attestations of a content root or a files digest. */
  async ofWeights<K extends Kind>(kind: K, author: string, weights: Uint8Array): Promise<Claim<K>[]> {
    const found = await this.byAuthor(kind, author, weights, ["subject"]);
    return found.filter((claim) => isAbout(claim, TENSORS, weights));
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
    const sought = this.#toSearchable(kind, digest);
    const few = sponsorOf(author) ? null : await this.#findLimited(sought);
    const found =
      few && !few.hasMore ? filterKinds(readAll(few), kind) : await this.#findAny(kind, sought, ["subject"], author);
    const weighed = await this.#findWeighed(kind, digest, ["subject"]);
    return inLogOrder([...found, ...weighed]).filter((claim) => isAbout(claim, algorithm, digest));
  }

  /** Return the first attestations of a digest by any publisher. Whoever has no member's attestation may need them. */
  async ofPublishers<K extends Kind>(kind: K, algorithm: string, digest: Uint8Array): Promise<Claim<K>[]> {
    return (await this.fromPublishers(kind, digest, ["subject"])).filter((claim) => isAbout(claim, algorithm, digest));
  }

  fromPublishers<K extends Kind>(kind: K, digest: Uint8Array, as: Role[]): Promise<Claim<K>[]> {
    return this.read(kind, { by: "digest", digest: this.#toSearchable(kind, digest), as, from: "publishers" });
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
    return (await this.#findEntries(id, citing, most)).filter(counts);
  }

  /** Return an author's entries of a withdrawal, by its ID. Unlike all other look-ups, this includes disowned ones. */
  async withdrawalsById(id: Uint8Array | null, author: string): Promise<Claim<"withdrawal:v1">[]> {
    const entries = await this.#findEntries(id, author, FEW);
    return filterKinds(entries, "withdrawal:v1").filter((withdrawal) => withdrawal.author === author);
  }

  async #findEntries(id: Uint8Array | null, citing: string, most: number): Promise<Claim[]> {
    if (id === null) return [];
    const publishers = sponsorOf(citing) ? new Map([...this.#weighed, [citing, Infinity]]) : this.#weighed;
    const [found, relayed] = await Promise.all([
      this.find({ by: "digest", digest: id, as: ["id"] }, { most }),
      flatMapAsync([...publishers], async ([from, before]) => {
        const mentioning = await this.find({ by: "digest", digest: id, as: ["mention"], from }, { most: HITS_MAX });
        if (isIncomplete(mentioning)) this.cut();
        return readLogged(mentioning).filter(({ index }) => index < before);
      }),
    ]);
    // A caller that asks for one entry wants only the first.
    const further = isIncomplete(found) && most > 1 ? await this.#findCopiesOfEach(id, citing, found) : [];
    const all = prioritize(
      [...relayed, ...inLogOrder([...readLogged(found), ...further])],
      ({ author }) => author === citing && !!sponsorOf(citing),
    );
    const entries = distinct(all, ({ index }) => index).filter((claim) =>
      idsOf(claim).some((other) => equal(other, id)),
    );
    for (const claim of entries) this.rememberFiles(claim);
    return entries;
  }

  /** Return each member's first entries of an attestation, so that one member's many copies hide no other's. */
  async #findCopiesOfEach(id: Uint8Array, citing: string, first: SearchResult): Promise<Claim[]> {
    this.cut({ mayHideFlags: hasUnchecked(first) });
    const members = distinct(await this.log.membersOfAllEpochs(), ({ name }) => name);
    return flatMapAsync(members, async ({ name: member }) => {
      const found = await this.find({ by: "digest", digest: id, as: ["id"], member }, { most: FEW });
      if (hasUnchecked(found) || (found.hasMore && member === citing)) this.cut();
      return readLogged(found);
    });
  }

  /** Return the withdrawals that name an attestation (Q14), in log order. `listWithdrawals` adds those of VD2. */
  withdrawing(claim: Claim): Promise<readonly Claim<"withdrawal:v1">[]> {
    return this.once(claim, "withdrawing", (view) => view.#findWithdrawing(claim));
  }

  async #findWithdrawing(claim: Claim): Promise<Claim<"withdrawal:v1">[]> {
    const naming = await flatMapAsync(this.bound(listKeys(claim), FEW), async (key) => {
      const found = await this.byAuthor("withdrawal:v1", claim.author, key[1], ["subject", "mention"]);
      return found.filter((withdrawal) => isTarget(withdrawal, key));
    });
    return inLogOrder(naming).filter(({ predicate, index }) => predicate.reason !== "error" || claim.index < index);
  }

  /** Return an author's withdrawals that name a digest and cannot be read, unless they are disowned (VD10). */
  async unreadable(author: string, digest: Uint8Array): Promise<CreditedEntry[]> {
    const isPublisher = !!sponsorOf(author);
    const ofVersion = async (version: number, as: Role[]) => {
      const query: Query = { by: "digest", digest, as, ...(isPublisher && { from: author }) };
      const type = `${WITHDRAWAL_PREFIX}v${version}`;
      let found = await this.find({ ...query, type }, { most: HITS_MAX });
      if (isIncomplete(found) && !isPublisher)
        found = await this.find({ ...query, member: author, type }, { most: HITS_MAX });
      if (isIncomplete(found)) this.cut();
      return found.entries;
    };
    const [first, few] = await Promise.all([
      ofVersion(1, ["subject", "mention"]),
      this.find({ by: "digest", digest, as: ["subject"], from: isPublisher ? author : "members" }, { most: FEW }),
    ]);
    const later = few.hasMore ? await flatMapAsync(LATER_VERSIONS, (version) => ofVersion(version, ["subject"])) : [];
    return [...first, ...few.entries, ...later].filter(
      (entry) =>
        entry.author.name === author &&
        (entry.relayed?.disownedAt ?? null) === null &&
        listUnreadablyNamed(entry).includes(toHex(digest)),
    );
  }

  /** Return the author of the entry at a log index, which need not be readable. */
  async authorAt(index: number): Promise<string | undefined> {
    return (await this.#finder.entry(index))?.author.name;
  }

  /** Return the attestations that count in the log before an index: those not withdrawn as errors or disowned (Q14, PB7). */
  effective<T extends Claim>(claims: readonly T[], before = Infinity): Promise<T[]> {
    return flatMapAsync(claims, async (claim) => {
      if (claim.index >= before) return [];
      if (this.#countsRetracted) return [claim];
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

  #toSearchable(kind: Kind, digest: Uint8Array): Uint8Array {
    const hasFilesDigest = kind === "model:v1" || kind === "release:v1";
    return (hasFilesDigest && this.#shared.files.get(toHex(digest))) || digest;
  }

  #findLimited(digest: Uint8Array): Promise<SearchResult> {
    return this.find({ by: "digest", digest, as: ["subject"], from: "members" }, { most: FEW });
  }

  async #findAny<K extends Kind>(kind: K, digest: Uint8Array, as: Role[], author?: string | null) {
    const view = this.apart();
    const first = await view.read(kind, { by: "digest", digest, as });
    const isOfValidators = OF_VALIDATORS.includes(kind);
    // The look-ups below read what the author and the validators logged, and report their own limits.
    if (view.#isCut) this.cut({ mayHideFlags: !author && !isOfValidators });
    const found = view.#isCut && isOfValidators ? await this.fromEach(kind, digest, as) : first;
    if (author && sponsorOf(author)) {
      return inLogOrder([...found, ...(await this.read(kind, { by: "digest", digest, as, from: author }))]);
    }
    if (!view.#isCut) return found;
    const own = author ? await this.read(kind, { by: "digest", digest, as, member: author }) : [];
    return inLogOrder([...found, ...own]);
  }
}

/** Return the hexadecimal digests that an unreadable withdrawal names; none for any other entry. */
export function listUnreadablyNamed(entry: CreditedEntry): string[] {
  const { statement } = entry;
  if (!statement?.type.startsWith(WITHDRAWAL_PREFIX) || readClaim(entry)) return [];
  // The fields of another version mean nothing to us: one of them may name the replacement.
  const { target } = statement.type === `${WITHDRAWAL_PREFIX}v1` ? statement.predicate : { target: undefined };
  const { digest } = isMap(target) ? target : { digest: undefined };
  const sets = [...statement.subjects.map((subject) => subject.digest), isMap(digest) ? digest : {}];
  return sets
    .flatMap((set) => Object.values(set))
    .flatMap((value) => {
      if (value instanceof Uint8Array) return [toHex(value)];
      return typeof value === "string" ? [value.toLowerCase()] : [];
    });
}

/** Return the digests by which a withdrawal can name an attestation. */
function listKeys(claim: Claim): Key[] {
  const algorithm = CONTENT[claim.kind];
  const keys = idsOf(claim).map((id): Key => [STATEMENT, id]);
  if (algorithm) keys.push(...identitiesOf(claim, algorithm).map((digest): Key => [algorithm, digest]));
  if (claim.filesDigest) keys.push(["sha256", claim.filesDigest]);
  return keys;
}

/** A withdrawal with ids names only those. Without any it names content digests, and without those, files (Q14). */
function isTarget({ predicate, subjects }: Claim<"withdrawal:v1">, [algorithm, digest]: Key): boolean {
  const named = algorithm === "sha256" ? subjects : [predicate.target, ...subjects];
  const decisive = [[STATEMENT], [TENSORS, RECORDS, HEAD], ["sha256"]].find((algorithms) =>
    algorithms.some((each) => [predicate.target, ...subjects].some((what) => digestOf(what, each))),
  );
  return !!decisive?.includes(algorithm) && named.some((what) => hasDigest(what, algorithm, digest));
}

function estimateBytes({ entries }: SearchResult): number {
  return entries.reduce((sum, { leaf }) => sum + leaf.length, RESULT_BYTES);
}

function readAll(found: SearchResult): Claim[] {
  return readLogged(found).filter(counts);
}

function readLogged(found: SearchResult): Claim[] {
  return found.entries.flatMap((entry) => readClaim(entry) ?? []).filter((claim) => !isRestated(claim));
}

/** A disowned withdrawal does not count (PB7). */
function counts(claim: Claim): boolean {
  return claim.kind !== "withdrawal:v1" || !isDisowned(claim);
}

function isIncomplete(found: SearchResult): boolean {
  return found.hasMore || hasUnchecked(found);
}

/** Return whether a limit kept one of the envelopes from being checked. */
function hasUnchecked({ entries }: SearchResult): boolean {
  return entries.some(({ rejection }) => rejection?.reason === "limit");
}
