/** An artifact in a lineage (a model, run or dataset), with the attestations that define it (Q5). */

import { equal, toHex } from "../verifier/bytes.ts";
import type { Entry } from "../verifier/types.ts";
import type { ArtifactRef, HubReference } from "./artifact-ref.ts";
import {
  ALGORITHMS,
  type Claim,
  digestOf,
  flatMapAsync,
  hasDigest,
  identitiesOf,
  inLogOrder,
  isRestated,
  readClaim,
  STATEMENT,
  subjectOf,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Model } from "./declarations.ts";
import { displayName } from "./formatting.ts";
import { type Kind, readPredicate } from "./predicate-parser.ts";

/** An attestation that defines a model or a dataset. */
export type ArtifactClaim = Claim<"model:v1" | "dataset:v1">;

export interface Artifact {
  kind: ArtifactRef["kind"];
  /** The content root, files digest, records root or head. An attestation that has none is known by its ID. */
  digest: Uint8Array;
  /** One author's attestations of it that count. Null if they were not looked for. */
  stated: (ArtifactClaim | Claim<"training-run:v1">)[] | null;
  /** The attestation in `stated` that a reference resolved to; the first if there is no reference. */
  work?: ArtifactClaim | undefined;
  /** The attestations that a reference resolved to (Q6). `stated` may have more, which a lineage also follows. */
  resolvedTo?: Claim[] | undefined;
  /** The release or segment that introduced the artifact, if its author has no other attestation of it. */
  entry?: Claim | undefined;
  /** The log index of the reference. Only the author's earlier attestations are considered. */
  before?: number | undefined;
  /** The attestations that were withdrawn as errors, and are not in `stated` (Q14). */
  withdrawn?: ArtifactClaim[] | undefined;
  pin?: HubReference | undefined;
  /** The artifact's name in the referring attestation. */
  called?: string | undefined;
}

export function artifactKey({ digest }: { digest: Uint8Array }): string {
  return toHex(digest);
}

export function authorOf(part: Artifact): string | null {
  return (part.stated?.[0] ?? part.entry)?.author ?? null;
}

export function toArtifactRef({ kind, digest, stated, work, entry, called, pin }: Artifact): ArtifactRef {
  const named = work ?? stated?.[0];
  const first = named ?? entry;
  const name =
    named?.predicate.name || entry?.subjects[0]?.name || pin?.repository || called || displayName("", digest);
  const address = first && findAddress(first);
  const [author, index] = [first?.author ?? null, first?.index ?? null];
  return { kind, digest, name, author, index, ...(pin && { pin }), ...(address && { address }) };
}

/** Return the model attestation's ID if the search index lacks the files digest, because it covers several files. */
export function findAddress(claim: Claim): Uint8Array | null {
  const { filesDigest, subjects } = claim;
  if (!filesDigest || subjectOf(claim, TENSORS)) return null;
  if (subjects.some((subject) => hasDigest(subject, "sha256", filesDigest))) return null;
  return claim.kind === "release:v1" ? digestOf(claim.predicate.model, STATEMENT) : claim.id;
}

/** Return the digest by which a page finds an artifact. */
export function addressOf({ address, digest }: ArtifactRef): Uint8Array {
  return address ?? digest;
}

/** Return the attestation of a model or dataset, if it has no content root or records root. */
export function findRootless(part: Artifact): ArtifactClaim | undefined {
  const [work] = asShown(part).stated ?? [];
  return work && work.kind !== "training-run:v1" && !subjectOf(work, ALGORITHMS[part.kind]) ? work : undefined;
}

/** Return whether an artifact has neither a root nor a files digest, as an imported model signature has not. */
export function isKnownById(part: Artifact): boolean {
  const work = findRootless(part);
  return !!work && equal(work.id, part.digest);
}

/** Return an artifact with all its attestations, withdrawn or not. */
export function asLogged(part: Artifact): Artifact {
  return part.withdrawn?.length ? { ...part, stated: inLogOrder([...(part.stated ?? []), ...part.withdrawn]) } : part;
}

/** Return an artifact for display. It keeps its name even if all its attestations were withdrawn as errors. */
export function asShown(part: Artifact): Artifact {
  return part.stated?.length ? part : asLogged(part);
}

/** Return the artifact that one attestation defines. */
export function artifactOf(claim: ArtifactClaim | Claim<"training-run:v1">): Artifact {
  const kind = claim.kind === "model:v1" ? "model" : claim.kind === "dataset:v1" ? "dataset" : "run";
  const [identity] = identitiesOf(claim, ALGORITHMS[kind]);
  return { kind, digest: identity ?? claim.id, stated: [claim] };
}

/** Return the model or dataset that an entry attests. The record of an imported model signature attests a model. */
export function readArtifactClaim(entry: Entry): ArtifactClaim | null {
  const claim = readClaim(entry);
  if (claim?.kind === "model:v1" || claim?.kind === "dataset:v1") return isRestated(claim) ? null : claim;
  if (claim?.kind !== "import-record:v1" || claim.predicate.format !== "oms") return null;
  const name = claim.predicate.evidence[0]?.name ?? displayName("", claim.id);
  const files = claim.subjects.map((subject) => ({ ...subject, bytes: 0 }));
  const bare = readPredicate("model:v1", { name, format: "files" }) as Model;
  return { ...claim, kind: "model:v1", predicate: { ...bare, files } };
}

/** Return whether a digest identifies the whole attested artifact, a part of it, or neither. */
export function classifyDigest(work: ArtifactClaim, digest: Uint8Array): "whole" | "part" | null {
  const { files, manifest } = work.predicate;
  const root = ALGORITHMS[artifactOf(work).kind];
  if (work.subjects.some((subject) => hasDigest(subject, root, digest))) return "whole";
  const isFile = files.some((file) => hasDigest(file, null, digest));
  const place = work.subjects.findIndex((subject) => hasDigest(subject, null, digest));
  if (!isFile && place < 0) return null;
  if (manifest !== undefined) return "part";
  const isOnly =
    files.length === 1 && work.subjects.every((subject) => hasDigest(subject, null, digest) || root in subject.digest);
  const isAll =
    place === 0 && (work.subjects.length === 1 || files.length > 0 || root in (work.subjects[0]?.digest ?? {}));
  return (isFile ? isOnly : isAll) ? "whole" : "part";
}

/** Return the attestations of one kind about an artifact. Other authors' cannot crowd out those of `author`. */
export async function findAttestationsAbout<K extends Kind>(
  claims: Claims,
  part: Artifact,
  kind: K,
  author = authorOf(part),
) {
  const work = findRootless(part);
  const byDigest = () => claims.of(kind, ALGORITHMS[part.kind], part.digest, author);
  // Models and releases have a files digest of their own. Other attestations name such a model by its ID or its files.
  if (!work || (work.filesDigest && (kind === "model:v1" || kind === "release:v1"))) return byDigest();
  const byFiles = async ([algorithm, digest]: [string, Uint8Array | string]) => {
    if (typeof digest === "string") return [];
    const found = await claims.of(kind, algorithm, digest, author);
    const isWhole = equal(digest, part.digest) || classifyDigest(work, digest) === "whole";
    if (isWhole || hasDigest(work.predicate.manifest, null, digest)) return found;
    // A file may belong to many models, so an attestation that names only the file cannot be attributed.
    if (found.some((claim) => claim.subjects.length === 1)) claims.cut();
    return found.filter((claim) =>
      work.subjects.every((file) => claim.subjects.some((subject) => sharesDigest(subject, file))),
    );
  };
  const first = Object.entries(work.subjects[0]?.digest ?? {}).slice(0, 2);
  const found = await Promise.all([
    claims.of(kind, STATEMENT, work.id, author),
    flatMapAsync(first, byFiles),
    work.filesDigest ? byDigest() : [],
    claims.of(kind, "sha256", work.filesDigest, author),
  ]);
  return inLogOrder(found.flat());
}

function sharesDigest(subject: ArtifactClaim["subjects"][number], other: ArtifactClaim["subjects"][number]): boolean {
  return Object.entries(other.digest).some(
    ([name, digest]) => typeof digest !== "string" && hasDigest(subject, name, digest),
  );
}
