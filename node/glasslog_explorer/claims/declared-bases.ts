/** Find who first logged a model or dataset, and which base models two authors both declare (disputes.md, DS1). */

import { equal } from "../verifier/bytes.ts";
import { artifactKey } from "./artifact.ts";
import {
  type Claim,
  distinct,
  filterKinds,
  flatMapAsync,
  hasDigest,
  inLogOrder,
  RECORDS,
  readHubReference,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { displayName, truncate } from "./formatting.ts";
import { followReferences, type Part, type ReferredPart } from "./lineage-parts.ts";
import { listSponsors } from "./publishers.ts";

/** A model or dataset with its display name. `entry` is the attestation that names it, if there is one. */
export interface LoggedWork {
  digest: Uint8Array;
  name: string;
  entry?: Claim | undefined;
  isOnHub?: boolean;
}

export type AttestedWork = LoggedWork & { entry: Claim };

const ATTESTING = [
  ["model:v1", TENSORS],
  ["imprint:v1", TENSORS],
  ["dataset:v1", RECORDS],
] as const;

/** Return a work under its logged name. `called` is somebody else's name, for a work that is not logged. */
export function toWork<Entry extends Claim | undefined>(digest: Uint8Array, entry: Entry, called?: string) {
  const name = entry ? ("name" in entry.predicate && entry.predicate.name) || entry.subjects[0]?.name : called;
  return { digest, name: displayName(name, digest), entry };
}

/** Return a model as one author's attestations name it; null if none of them claims it. */
export function toModel(digest: Uint8Array, own: readonly Claim[]): AttestedWork | null {
  const [entry] = [...filterKinds(own, "model:v1"), ...filterKinds(own, "release:v1", "training-segment:v1")];
  return entry ? toWork(digest, entry) : null;
}

/** Return the base model that a reference in a lineage names. */
export function toBase({ digest, by, what, attestations }: ReferredPart): LoggedWork {
  const hub = readHubReference(what, by);
  return hub ? { digest, name: truncate(hub.repository), isOnHub: true } : toWork(digest, attestations[0], what.name);
}

/** Return the first model, fingerprint and dataset attestations of a root by any author, retracted or not. */
export async function listAttesting(claims: Claims, digest: Uint8Array, before: number): Promise<Claim[]> {
  if (!digest.length) return [];
  const view = claims.apart(); // only the first entries matter, so more of them do not truncate the page
  const found = await flatMapAsync(ATTESTING, async ([kind, algorithm]): Promise<Claim[]> => {
    const all = await Promise.all([view.of(kind, algorithm, digest), view.ofPublishers(kind, algorithm, digest)]);
    return all.flat().filter(({ subjects }) => subjects.some((subject) => hasDigest(subject, algorithm, digest)));
  });
  return inLogOrder(found).filter(({ index }) => index < before);
}

/** Return whether the author of an entry is the author of any other, or one has ever sponsored the other (PB11). */
export function isRelated(one: Claim, others: readonly Claim[]): boolean {
  return others.some(
    (other) =>
      one.author === other.author ||
      listSponsors(other).includes(one.author) ||
      listSponsors(one).includes(other.author),
  );
}

export function includesWork(
  works: readonly Pick<LoggedWork, "digest">[],
  { digest }: Pick<LoggedWork, "digest">,
): boolean {
  return works.some((work) => equal(work.digest, digest));
}

/**
 * Return the runs and base models from which an author says that its weights descend, nearest first.
 * A model that only generated training data is not among them, because it passes on no weights.
 */
export async function listWeightSources(
  claims: Claims,
  { digest, entry }: LoggedWork,
  before = Infinity,
  stopAt: readonly LoggedWork[] = [],
): Promise<ReferredPart[]> {
  if (!entry) return [];
  const follows = (part: Part) => part.kind !== "dataset" && !includesWork(stopAt, part);
  const { parts } = await followReferences(claims, entry, { kind: "model", digest }, { before, follows });
  return parts.filter((part) => !equal(part.digest, digest));
}

async function listBases(...scope: Parameters<typeof listWeightSources>): Promise<LoggedWork[]> {
  const models = (await listWeightSources(...scope)).filter(({ kind }) => kind === "model");
  return distinct(models, artifactKey).map(toBase);
}

/**
 * Return the nearest bases that both lineages name, as the reference's author cites them.
 * A reference that is older than the suspect must have declared them before the suspect was logged.
 */
export async function listCommonBases(
  claims: Claims,
  suspect: AttestedWork,
  reference: LoggedWork,
): Promise<LoggedWork[]> {
  if (!reference.entry || equal(suspect.digest, reference.digest)) return [];
  const ofSuspect = await listBases(claims, suspect);
  const deadline = reference.entry.index < suspect.entry.index ? suspect.entry.index : Infinity;
  return (await listBases(claims, reference, deadline, ofSuspect)).filter((base) => includesWork(ofSuspect, base));
}

/** Return whether either model has the other among its bases, the suspect as declared before a log index. */
export async function isDeclaredRelation(
  claims: Claims,
  suspect: LoggedWork,
  reference: LoggedWork,
  before: number,
): Promise<boolean> {
  return (
    includesWork(await listBases(claims, suspect, before), reference) ||
    includesWork(await listBases(claims, reference), suspect)
  );
}
