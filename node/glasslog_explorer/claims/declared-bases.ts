/** Find the author and name of a model or dataset, and the sources that it declares (disputes.md, DS1 and DS2). */

import { equal } from "../verifier/bytes.ts";
import { findAddress } from "./artifact.ts";
import { type Claim, distinct, isAbout, RECORDS, readHubReference } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { displayName, truncate } from "./formatting.ts";
import { passesOnContents } from "./lineage.ts";
import { followReferences, type ReferredPart } from "./lineage-parts.ts";
import { listCommitments, onlyDates } from "./root-commitments.ts";

/** A model or dataset with its display name. */
export interface LoggedWork {
  kind: "model" | "dataset";
  digest: Uint8Array;
  name: string;
  /** The attestation that names it, if there is one. */
  entry?: Claim | undefined;
  /** Absent unless that attestation claims it. */
  author?: string | undefined;
  version?: string | undefined;
  isOnHub?: boolean;
  /** That of a source which is known by nothing else. `digest` is then the hash of this URL. */
  url?: string;
}

type HasDigest = Pick<LoggedWork, "digest">;

/** Return a work under its logged name. `called` is somebody else's name, for a work that is not logged. */
export function toWork(digest: Uint8Array, entry: Claim | undefined, called?: string): LoggedWork {
  const name = entry ? ("name" in entry.predicate && entry.predicate.name) || entry.subjects[0]?.name : called;
  const kind = entry?.kind === "dataset:v1" ? "dataset" : "model";
  const work: LoggedWork = { kind, digest, name: displayName(name, digest), entry };
  if (!entry || entry.kind === "pin:v1") return work;
  return { ...work, author: entry.author, version: "version" in entry.predicate ? entry.predicate.version : undefined };
}

/** Return the base model or dataset that a reference in a lineage names. */
export function toBase({ kind, digest, by, what, attestations }: ReferredPart): LoggedWork {
  const hub = readHubReference(what, by);
  if (hub) return { kind: "model", digest, name: truncate(hub.repository), isOnHub: true };
  return { ...toWork(digest, attestations[0], what.name), kind: kind === "dataset" ? kind : "model" };
}

/** Return the work of an attestation's author, as that author first attested and released it. */
export async function nameEntry(page: Claims, digest: Uint8Array, entry: Claim): Promise<LoggedWork> {
  const claims = page.apart(); // only the first entries matter
  if (entry.kind === "pin:v1") return toWork(digest, entry);
  if (entry.kind === "dataset:v1") {
    const own = await claims.byAuthor(entry.kind, entry.author, digest, ["subject"]);
    return toWork(digest, own.find((each) => isAbout(each, RECORDS, digest)) ?? entry);
  }
  const work = toWork(digest, (await claims.ofWeights("model:v1", entry.author, digest))[0] ?? entry);
  if (await onlyDates(page, entry, digest)) return { ...work, author: undefined };
  const [release] = work.version ? [] : await claims.ofWeights("release:v1", entry.author, digest);
  return release ? { ...work, version: release.predicate.version } : work;
}

/** Return the work with a root, as this author logged it, or else the first author who claims it. */
export async function findWork(claims: Claims, digest: Uint8Array, called?: string, author?: string) {
  const commitments = await listCommitments(claims, digest, author);
  let unclaimed: LoggedWork | undefined;
  for (const first of distinct(commitments, (each) => each.author)) {
    if (!author && findAddress(first)) continue; // no search finds the files digest of several files (VD1)
    // An author can attest a dataset with the root of its model, which must not hide that model's runs.
    const own = commitments.filter((each) => each.author === first.author);
    const entry = own.find(({ kind }) => kind !== "pin:v1" && kind !== "dataset:v1") ?? first;
    const work = await nameEntry(claims, digest, entry);
    if (work.author) return work;
    unclaimed ??= work;
  }
  return unclaimed ?? toWork(digest, undefined, called);
}

export function isSameRoot(work: HasDigest, other: HasDigest): boolean {
  return equal(work.digest, other.digest);
}

export function includesWork(works: readonly HasDigest[], work: HasDigest): boolean {
  return works.some((other) => isSameRoot(work, other));
}

/** With `onlyWeights`, nothing behind a dataset is a source. */
interface SourceScope {
  before?: number;
  stopAt?: readonly LoggedWork[];
  onlyWeights?: boolean;
}

/**
 * Return the runs, models and datasets from which a work's author says that it descends, nearest first.
 * Teachers, generators and their lineage are not among them, or a copier could name its victim as a teacher.
 */
export async function listDeclared(
  claims: Claims,
  work: LoggedWork,
  { before = Infinity, stopAt = [], onlyWeights }: SourceScope = {},
): Promise<ReferredPart[]> {
  if (!work.entry || !work.author) return [];
  const follows = (part: ReferredPart) =>
    passesOnContents(part) && !(onlyWeights && part.kind === "dataset") && !includesWork(stopAt, part);
  const start = { kind: onlyWeights ? "model" : work.kind, digest: work.digest };
  const { parts } = await followReferences(claims, work.entry, start, { before, follows });
  return parts.filter((part) => passesOnContents(part) && !isSameRoot(part, work));
}

/** Return the teachers and generators anywhere in the lineage that a work's author had declared before an index. */
export async function listTeachers(claims: Claims, work: LoggedWork, before: number): Promise<ReferredPart[]> {
  if (!work.entry || !work.author) return [];
  const { parts } = await followReferences(claims, work.entry, work, { before });
  return parts.filter((part) => !passesOnContents(part) && !isSameRoot(part, work));
}
