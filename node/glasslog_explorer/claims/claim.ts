/** A claim: one parsed glasslog attestation with its log index and author (specs/protocol/claims.md, Q4). */

import type { CreditedEntry } from "../search/types.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import { isMap } from "../verifier/cbor.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import type { Entry, Subject } from "../verifier/types.ts";
import type { ArtifactRef, CardClaims, HubReference } from "./artifact-ref.ts";
import type { Digests, Predicates, Resource } from "./declarations.ts";
import { digestFiles } from "./files-digest.ts";
import { type Kind, kindOf, readPredicate } from "./predicate-parser.ts";

export const TENSORS = "glasslogTensorsV1";
export const RECORDS = "glasslogRecordsV1";
export const HEAD = "glasslogHeadV1";
export const STATEMENT = "glasslogStatementV1";

/** The digest algorithm that identifies each kind of artifact (specs/protocol/attestations.md, V5). */
export const ALGORITHMS = { model: TENSORS, run: HEAD, dataset: RECORDS } satisfies Record<ArtifactRef["kind"], string>;

export type Claim<K extends Kind = Kind> = {
  [Each in K]: {
    kind: Each;
    predicate: Predicates[Each];
    index: number;
    author: string;
    id: Uint8Array;
    subjects: Subject[];
    entry: CreditedEntry;
    /** For a model or release without a root of reading version 2, the digest of its weights files (VD1, K23). */
    filesDigest: Uint8Array | null;
  };
}[K];

/** Anything that identifies content by digests: a subject, a resource, a commitment or a file. */
export type HasDigests = { digest?: Digests } | undefined;

type HasSubjects = Pick<Claim, "subjects" | "filesDigest">;

const HUB_PACKAGE = /^pkg:huggingface\/((?:[\w.-]{1,96}\/)?[\w.-]{1,96})@([0-9a-f]{40})$/;
const READ = new WeakMap<Entry, Claim | null>();

/** Return an entry's claim, or null if it is not a readable glasslog attestation. */
export function readClaim(entry: Entry): Claim | null {
  if (!READ.has(entry)) {
    const { statement, index } = entry;
    const kind = statement && kindOf(statement);
    const predicate = kind && readPredicate(kind, statement.predicate);
    const claim = predicate && { kind, predicate, index, author: entry.author.name, id: statement.id, entry };
    const subjects = statement?.subjects ?? [];
    const filesDigest = claim && hasFilesDigest(claim as Claim, subjects) ? digestFiles(subjects) : null;
    READ.set(entry, claim && ({ ...claim, subjects, filesDigest } as Claim));
  }
  return READ.get(entry) ?? null;
}

/** A model with a `reading` and only its own root had no root under version 2, so it keeps that identity too (K23). */
function hasFilesDigest({ kind, predicate }: Claim, subjects: readonly Subject[]): boolean {
  if (kind !== "model:v1" && kind !== "release:v1") return false;
  const hasLaterRoot = kind === "model:v1" && predicate.reading !== undefined && predicate.contentRoot !== undefined;
  return subjects.filter(({ digest }) => TENSORS in digest).length <= (hasLaterRoot ? 1 : 0);
}

/** Return the IDs by which a claim can be cited: its own, and for a publisher's also its envelope's (PB10). */
export function idsOf({ id, entry: { relayed } }: Claim): Uint8Array[] {
  return relayed ? [id, relayed.envelope.id] : [id];
}

/** Return whether a reference or subject has one of a claim's IDs. */
export function cites(what: HasDigests, claim: Claim): boolean {
  return idsOf(claim).some((id) => hasDigest(what, STATEMENT, id));
}

/** Return whether a publisher denies having signed a claim (PB7). */
export function isDisowned({ entry }: Claim): boolean {
  return (entry.relayed?.disownedAt ?? null) !== null;
}

/** Return an author if it is a publisher, whose claims a look-up omits unless it is named. */
export function onlyPublisher(author: string | null): string | null {
  return sponsorOf(author) ? author : null;
}

/** Return whether an attestation only repeats a lineage for verifiers that know no publishers, and is ignored (PB10). */
export function isRestated({ kind, predicate }: Claim): boolean {
  return kind === "model:v1" && predicate.format === "restated";
}

export function filterKinds<K extends Kind>(claims: readonly Claim[], ...kinds: K[]): Claim<K>[] {
  return claims.filter((claim) => kinds.includes(claim.kind as K)) as Claim<K>[];
}

export function digestOf(what: HasDigests, algorithm: string): Uint8Array | null {
  const digest = what?.digest?.[algorithm];
  return digest instanceof Uint8Array ? digest : null;
}

/** Return a digest in hexadecimal; empty if there is none. */
export function hexOf(what: HasDigests, algorithm: string): string {
  return toHex(digestOf(what, algorithm) ?? new Uint8Array());
}

/** Return the repository and commit that a Hub reference cites (Q13). It needs a content root, and the same commit in its URI and digests. */
export function readHubReference(what: Resource, { author, index }: Claim): HubReference | undefined {
  const [, repository, commit] = HUB_PACKAGE.exec(what.uri ?? "") ?? [];
  const digest = digestOf(what, "gitCommit");
  const isComplete = repository && digest && toHex(digest) === commit && digestOf(what, TENSORS);
  if (!isComplete) return undefined;
  const card = readCard(what);
  return { repository, commit, author, index, ...((card.licence || card.bases.length > 0) && { card }) };
}

/** Return what the model card of a base declared, according to the author of the reference. */
export function readCard({ annotations = {} }: Resource): CardClaims {
  const { cardLicense: licence, cardBaseModels: listed, cardBaseModelFormerSources: former } = annotations;
  const names = Array.isArray(listed) ? listed.filter((name) => typeof name === "string") : [];
  const bases = names.map((name, position): Resource => {
    if (!name.includes("://")) return { name };
    const formerSources = readSources(Array.isArray(former) ? former[position] : undefined);
    return formerSources.length ? { uri: name, annotations: { formerSources } } : { uri: name };
  });
  return { licence: typeof licence === "string" ? licence : undefined, bases };
}

/** Return a card's bases, and then the ancestors that their quoted cards lead to (pins.md, PN7). */
export function listWithAncestors(bases: readonly Resource[]): Resource[] {
  return bases.flatMap((base) => {
    const { ancestorCards } = base.annotations ?? {};
    const cards = new Map(Object.entries(isMap(ancestorCards) ? ancestorCards : {}));
    const found = [base, ...readCard(base).bases];
    // The loop also visits what it appends. Each card is used only once, because cards can form a cycle.
    for (let at = 1; at < found.length; at++) {
      const source = found[at]?.uri ?? "";
      const card = cards.get(source);
      cards.delete(source);
      if (isMap(card)) found.push(...readCard({ annotations: card }).bases);
    }
    return found;
  });
}

const FORMER_NAMES_MAX = 16;
const CARD_SPELLING = /^(?:https:\/\/huggingface\.co\/|hf:\/\/)?([A-Za-z0-9][\w.-]*(?:\/[A-Za-z0-9][\w.-]*)?)\/*$/;

/** Return the Hub sources in an annotation, which may hold any JSON value. */
export function readSources(value: unknown): string[] {
  const texts = Array.isArray(value) ? value.filter((each) => typeof each === "string") : [];
  return texts.filter((each) => each.startsWith("hf://")).slice(0, FORMER_NAMES_MAX);
}

/** Return every source under which a model card's base may be pinned, its present name first (PN5). */
export function listBaseSources({ uri, name = "", annotations = {} }: Resource): string[] {
  if (uri === undefined) return [];
  if (!/^hf:\/\//i.test(uri)) return [uri];
  const written = CARD_SPELLING.exec(name)?.[1];
  const { formerSources } = annotations;
  return [uri, ...(written ? [`hf://${written}`] : []), ...readSources(formerSources)];
}

/** Return the first subject digest of this algorithm. */
export function subjectOf(claim: { subjects: Subject[] }, algorithm: string): Uint8Array | null {
  return claim.subjects.map((subject) => digestOf(subject, algorithm)).find((found) => found !== null) ?? null;
}

/** Return a claim's subject digests of this algorithm, followed by its files digest if it has one. */
export function identitiesOf({ subjects, filesDigest }: HasSubjects, algorithm: string): Uint8Array[] {
  const digests = subjects.flatMap((subject) => digestOf(subject, algorithm) ?? []);
  return algorithm === TENSORS && filesDigest ? [...digests, filesDigest] : digests;
}

export function isAbout(claim: HasSubjects, algorithm: string, digest: Uint8Array): boolean {
  return identitiesOf(claim, algorithm).some((identity) => equal(identity, digest));
}

/** Return the digest that identifies the weights of a model or release: the content root, or else the files digest. */
export function weightsOf(claim: Claim): Uint8Array | null {
  return identitiesOf(claim, TENSORS)[0] ?? null;
}

/** Return whether an object has this digest under this algorithm, or under any algorithm if that is null. */
export function hasDigest(what: HasDigests, algorithm: string | null, digest: Uint8Array): boolean {
  const digests = algorithm === null ? Object.values(what?.digest ?? {}) : [what?.digest?.[algorithm]];
  return digests.some((candidate) => candidate instanceof Uint8Array && equal(candidate, digest));
}

/** Deduplicate items by key, keeping the first of each. */
export function distinct<T>(items: readonly T[], key: (item: T) => unknown): T[] {
  const seen = new Set<unknown>();
  return items.filter((item) => !seen.has(key(item)) && seen.add(key(item)));
}

/** Deduplicate entries, and sort them in log order. */
export function inLogOrder<T extends { index: number }>(items: readonly T[]): T[] {
  return distinct(items, (item) => item.index).sort((item, other) => item.index - other.index);
}

/** Stable-sort the items so that those that pass a test come first. Each further test breaks the ties that remain. */
export function prioritize<T>(items: readonly T[], ...tests: ((item: T) => boolean)[]): T[] {
  const sort = (sorted: T[], isFirst: (item: T) => boolean) => [
    ...sorted.filter(isFirst),
    ...sorted.filter((item) => !isFirst(item)),
  ];
  return tests.reduceRight(sort, [...items]);
}

/** Query all items concurrently, and return the concatenated results. */
export async function flatMapAsync<T, R>(items: readonly T[], ask: (item: T) => Promise<readonly R[]>): Promise<R[]> {
  return (await Promise.all(items.map(ask))).flat();
}

/** Select the entries of an ID that a reference can mean (Q6). A later copy never displaces an earlier entry. */
export function selectCited<T extends Claim>(entries: readonly T[], by: Claim, what: Resource, horizon: number): T[] {
  const own = entries.filter(({ author, index }) => author === by.author && index < horizon);
  const earlier = entries.filter(({ author, index }) => author !== by.author && index < by.index);
  if (!earlier.length || own.some(({ index }) => index < by.index)) return own;
  const { author: meant } = what.annotations ?? {};
  const named = earlier.filter(({ author }) => author === meant);
  return named.length ? named : earlier;
}
