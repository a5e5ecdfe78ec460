/** Pair releases with the model attestations that they cite, and compare their files (specs/protocol/verdict.md, VD1). */

import { wordsOfQuery } from "../search/words.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import { asRefusal } from "../verifier/refusal.ts";
import {
  type Claim,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  hasDigest,
  idsOf,
  inLogOrder,
  STATEMENT,
  weightsOf,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { agrees, isListed, matches, readListing } from "./file-listing.ts";

export type Model = Claim<"model:v1">;
export type Release = Claim<"release:v1">;
type WithFiles = Claim<"model:v1" | "pin:v1">;

/** A release attestation, and the model attestation of the same author that it cites. */
export interface LoggedRelease {
  release: Release;
  model: Model;
}

/** The most earlier releases of one author that are read, if its models cannot be found by their name. */
const RELEASES_MAX = 256;
const RECENT_MODELS_MAX = 32;

/** Return a release with its model attestation; null if its author has not logged the one that it cites. */
export async function pairRelease(claims: Claims, release: Release): Promise<LoggedRelease | null> {
  const copies = await listCopies(claims, digestOf(release.predicate.model, STATEMENT), release.author);
  // An author can log the same attestation again after retracting it.
  const [counted] = copies.length > 1 ? await claims.effective(copies) : [];
  const model = counted ?? copies.at(-1);
  return model ? { release, model } : null;
}

async function listCopies(claims: Claims, id: Uint8Array | null, author: string): Promise<Model[]> {
  const entries = filterKinds(await claims.entriesOf(id, author), "model:v1");
  return inLogOrder(entries.filter((model) => model.author === author));
}

async function pairAll(claims: Claims, releases: readonly Release[]): Promise<LoggedRelease[]> {
  const paired = await Promise.all(inLogOrder(releases).map((release) => pairRelease(claims, release)));
  return paired.filter((released) => released !== null);
}

/** Return a model's version: that of its attestation, else that of the first release before an index that cites it. */
export async function findVersion(claims: Claims, model: Claim, before = Infinity): Promise<string | undefined> {
  if (model.kind !== "model:v1") return undefined;
  const weights = weightsOf(model);
  if (model.predicate.version || !weights) return model.predicate.version;
  const releases = await claims.ofWeights("release:v1", model.author, weights);
  const citing = releases.filter(({ predicate }) => hasDigest(predicate.model, STATEMENT, model.id));
  return (await claims.effective(citing, before))[0]?.predicate.version;
}

/** Return the author's releases that cite a model attestation, including retracted ones, in log order. */
export async function listReleasesOf(claims: Claims, model: Model): Promise<LoggedRelease[]> {
  // Each copy of a publisher's attestation has its own envelope, by whose ID a release may cite it.
  const copies = model.entry.relayed ? await listCopies(claims, model.id, model.author) : [];
  const ids = distinct([model, ...copies].flatMap(idsOf), toHex);
  const mentioning = await flatMapAsync(ids, (id) => claims.byAuthor("release:v1", model.author, id, ["mention"]));
  return (await pairAll(claims, mentioning)).filter((released) => equal(released.model.id, model.id));
}

/** Return the author's earlier releases with the same name and version, including retracted ones, in log order. */
export async function listEarlierOfVersion(claims: Claims, { release, model }: LoggedRelease) {
  const found = await listCandidatesOfVersion(claims, release, model.predicate.name);
  const earlier = found.filter(
    ({ index, predicate }) => index < release.index && predicate.version === release.predicate.version,
  );
  return (await pairAll(claims, earlier)).filter((other) => other.model.predicate.name === model.predicate.name);
}

/** Return the author's earlier model attestations with the same name, in log order. Of very many, only recent ones. */
export async function listEarlierOfName(claims: Claims, { author, index, predicate }: Model): Promise<Model[]> {
  const recent = { most: RECENT_MODELS_MAX, newestFirst: true, after: index };
  const models =
    (await searchByName(claims.apart(), author, predicate.name)) ??
    (await claims.apart().read("model:v1", { by: "author", author }, recent));
  return inLogOrder(models).filter((model) => model.index < index && model.predicate.name === predicate.name);
}

/** The search index has the words of names, but no versions. */
async function listCandidatesOfVersion(claims: Claims, { author, index }: Release, name: string): Promise<Release[]> {
  const models = await searchByName(claims.apart(), author, name);
  if (models) {
    const named = models.filter(({ predicate }) => predicate.name === name);
    const released = await flatMapAsync(named, (model) => listReleasesOf(claims, model));
    return released.map(({ release }) => release);
  }
  // A nightly build has too many attestations under one name to look up the releases of each.
  return claims.read("release:v1", { by: "author", author }, { most: RELEASES_MAX, newestFirst: true, after: index });
}

/** Return an author's model attestations whose names have the words of this one; null if they cannot all be found. */
async function searchByName(claims: Claims, author: string, name: string): Promise<Model[] | null> {
  // The index has no name from inside a publisher's envelope, only those of its subjects, which may be files.
  if (sponsorOf(author) || !wordsOfQuery(name).length) return null;
  try {
    const models = await claims.readOwn("model:v1", author, { by: "name", text: name });
    return claims.isCut ? null : models;
  } catch (error) {
    // Common words can lead to more entry bundles than a search reads, and that must not fail the page.
    if (asRefusal(error).reason !== "limit") throw error;
    return null;
  }
}

/** Return the licence of a release, or the one that a pin's model card declares. */
export function findLicence(work: Claim): string | undefined {
  if (work.kind === "pin:v1") return work.predicate.cardLicense;
  return work.kind === "release:v1" ? work.predicate.license : undefined;
}

/** Return whether two attestations list the same files by all digests that they share, or else the same weights. */
export function haveSameFiles(model: WithFiles, other: WithFiles): boolean {
  const [ours, theirs] = [readListing(model.predicate), readListing(other.predicate)];
  const isSame = isListed(ours) && isListed(theirs) ? agrees(ours, theirs) : null;
  const [weights, otherWeights] = [weightsOf(model), weightsOf(other)];
  return isSame ?? (weights && otherWeights ? equal(weights, otherWeights) : weights === otherWeights);
}

/** Return whether two attestations list the same files by any digest. That is enough for a withdrawal. */
export function mayHaveSameFiles(model: WithFiles, other: WithFiles): boolean {
  return matches(readListing(model.predicate), readListing(other.predicate)) || haveSameFiles(model, other);
}
