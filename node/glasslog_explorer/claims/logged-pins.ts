/** Find pins by source, commit, weights or file, and compare what two pinners received (pins.md, PN2 and PN3). */

import { readHubRepository } from "../search/matching.ts";
import { equal, fromHex, sha256, toHex, utf8 } from "../verifier/bytes.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import {
  type Claim,
  digestOf,
  distinct,
  flatMapAsync,
  hasDigest,
  idsOf,
  inLogOrder,
  isAbout,
  listBaseSources,
  readSources,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Pin, Resource } from "./declarations.ts";
import { compareDigests, confirms, readListing } from "./file-listing.ts";
import { truncate } from "./formatting.ts";
import { digestVariant, hasVariant } from "./weights-identity.ts";

export type LoggedPin = Claim<"pin:v1">;

/** A pin that has a digest. `isPart`: the digest is that of one file or variant among several. */
export interface PinMatch {
  pin: LoggedPin;
  isPart: boolean;
}

const SOURCE = "glasslogSourceV1";
const COMMIT = "gitCommit";
const SOURCE_DOMAIN = "glasslog/pin-source/v1\0";
const NAME_MAX = 255;

/** Return the digest by which the pins of a source are found. The Hub ignores the case of names (PN2). */
export function digestSource(source: string): Uint8Array {
  const plain = source.replace(/\/+$/, "");
  return sha256(utf8(SOURCE_DOMAIN + (/^hf:\/\//i.test(plain) ? plain.toLowerCase() : plain)));
}

/** Return a key that is equal for all pins of one source. */
export function sourceKey({ predicate }: LoggedPin): string {
  return toHex(digestSource(predicate.source));
}

export function rootOf({ predicate }: LoggedPin): Uint8Array | null {
  return digestOf(predicate.contentRoot, TENSORS);
}

/** Return a pinned model's name. For a Hub repository it is that of the source, which other pinners can confirm. */
export function namePin({ predicate: { source, name } }: LoggedPin): string {
  return readHubRepository(source) ?? truncate(name, NAME_MAX);
}

/** Return the reference to a pin's page. It has no author, so that no page can credit the pinner with the model. */
export function toPinRef(pin: LoggedPin): ArtifactRef {
  const { index, author, id } = pin;
  const pinned = { index, by: author };
  return { kind: "model", digest: rootOf(pin) ?? id, name: namePin(pin), author: null, index, pinned };
}

/** Whose pins a search finds: `only` those of some authors, or members' and `also` those of one publisher. */
export type Pinners = { only: readonly string[] } | { also: string | null };

async function search(claims: Claims, algorithm: string, digest: Uint8Array, pinners: Pinners): Promise<LoggedPin[]> {
  if ("also" in pinners) return claims.of("pin:v1", algorithm, digest, pinners.also);
  const found = await flatMapAsync(distinct(pinners.only, String), (author) =>
    claims.byAuthor("pin:v1", author, digest, ["subject"]),
  );
  return inLogOrder(found).filter((pin) => isAbout(pin, algorithm, digest));
}

// A pinner chooses its subjects, so each search below also compares the predicate's own field.

/** Return the pins of a source at any commit, in log order. */
export async function listPinsOfSource(claims: Claims, source: string, pinners: Pinners): Promise<LoggedPin[]> {
  const key = digestSource(source);
  return (await search(claims, SOURCE, key, pinners)).filter((pin) => sourceKey(pin) === toHex(key));
}

/** Return the digests of a pin's source and of the former names that the pin records, in hexadecimal (PN5). */
export function listNameKeys({ predicate: { source, evidence } }: LoggedPin): string[] {
  const former = readSources(evidence.filter(({ name }) => name === "former name").map(({ uri }) => uri));
  return [source, ...former].map((each) => toHex(digestSource(each)));
}

/** Return the digests of all names of a model card's base, in hexadecimal (PN5). */
export function listBaseKeys(base: Resource): string[] {
  return [...new Set(listBaseSources(base).map((each) => toHex(digestSource(each))))].sort();
}

/** Return the pins of a model card's base under any of its names, in log order. */
export async function listPinsOfBase(claims: Claims, base: Resource, pinners: Pinners): Promise<LoggedPin[]> {
  const keys = listBaseKeys(base);
  const found = await flatMapAsync(keys, (key) => search(claims, SOURCE, fromHex(key), pinners));
  return inLogOrder(found).filter((pin) => listNameKeys(pin).some((key) => keys.includes(key)));
}

/** Return the pins of a commit, in log order. A renamed or duplicated repository keeps its commits. */
export async function listPinsOfCommit(claims: Claims, commit: string | undefined, pinners: Pinners) {
  const found = commit === undefined ? [] : await search(claims, COMMIT, fromHex(commit), pinners);
  return found.filter(({ predicate }) => predicate.commit === commit);
}

/** Return the pins with a content root, in log order. A pin with a `reading` also has version 2's root (K23). */
export async function listPinsOfWeights(claims: Claims, root: Uint8Array | null, pinners: Pinners) {
  if (!root?.length) return [];
  const found = await search(claims, TENSORS, root, pinners);
  return found.filter(
    ({ predicate }) => hasDigest(predicate.contentRoot, TENSORS, root) || predicate.reading !== undefined,
  );
}

/** Return members' and the pinner's other pins of the same repository and commit; none if there is no commit. */
export async function listObservations(claims: Claims, pin: LoggedPin): Promise<LoggedPin[]> {
  const found = await listPinsOfCommit(claims, pin.predicate.commit, { also: pin.author });
  return found.filter((other) => other.index !== pin.index && sourceKey(other) === sourceKey(pin));
}

/** Return the newest pin of each key, newest first. */
export function keepNewest(pins: readonly LoggedPin[], key: (pin: LoggedPin) => string): LoggedPin[] {
  return distinct(inLogOrder(pins).reverse(), key);
}

/** Return the members' pins that have any of these digests or, if there are none, publishers' (PB11). */
export async function findPins(claims: Claims, digests: readonly Uint8Array[]): Promise<PinMatch[]> {
  for (const from of [undefined, "publishers"]) {
    const sought = distinct([...digests, ...digests.map(digestVariant)], toHex);
    const found = await flatMapAsync(sought, (digest) =>
      claims.read("pin:v1", { by: "digest", digest, as: ["subject", "mention", "id"], from }),
    );
    const matches = inLogOrder(found).flatMap((pin) => matchPin(pin, digests));
    if (matches.length) return matches;
  }
  return [];
}

function matchPin(pin: LoggedPin, digests: readonly Uint8Array[]): PinMatch[] {
  const { contentRoot, commit, manifest, files } = pin.predicate;
  const isWhole = (digest: Uint8Array) =>
    hasDigest(contentRoot, TENSORS, digest) ||
    hasDigest(manifest, null, digest) ||
    toHex(digest) === commit ||
    idsOf(pin).some((id) => equal(id, digest));
  if (digests.some(isWhole)) return [{ pin, isPart: false }];
  if (digests.some((digest) => hasVariant(pin, digest))) return [{ pin, isPart: true }];
  const isListed = files.some((file) => digests.some((digest) => hasDigest(file, null, digest)));
  return isListed ? [{ pin, isPart: files.length > 1 }] : [];
}

/**
 * Return the sorted names of the files in which two pins differ; null if they have nothing that can be compared.
 * A file that only one pin lists is a difference only if the other covers the whole repository, or the same patterns.
 */
export function comparePins(one: Pin, other: Pin): string[] | null {
  const hasSamePatterns = JSON.stringify(one.include) === JSON.stringify(other.include);
  const hashOf = (file: Parameters<typeof digestOf>[0]) => toHex(digestOf(file, "sha256") ?? new Uint8Array());
  if (one.manifest || other.manifest) {
    if (!one.manifest || !other.manifest || !hasSamePatterns) return null;
    return hashOf(one.manifest) === hashOf(other.manifest) ? [] : [one.manifest.name ?? "manifest"];
  }
  const [ours, theirs] = [readListing(one).files, readListing(other).files];
  const compared = new Set([
    ...[...ours.keys()].filter((name) => theirs.has(name) || !other.include.length || hasSamePatterns),
    ...(!one.include.length || hasSamePatterns ? theirs.keys() : []),
  ]);
  const differs = (name: string) =>
    !ours.has(name) || !theirs.has(name) || compareDigests(ours.get(name), theirs.get(name)).includes(false);
  return compared.size ? [...compared].filter(differs).sort() : null;
}

/** Return whether another pin lists all of a pin's files by the digest that binds it, and does not disagree (PN3). */
export function hasAllFiles(other: Pin, pin: Pin): boolean {
  return confirms(readListing(other), readListing(pin)) && comparePins(pin, other)?.length === 0;
}
