/** An artifact in a lineage (a model, run or dataset), with the attestations that define it (specs/claims.md, Q5). */

import { toHex } from "../verifier/bytes.ts";
import type { Entry } from "../verifier/types.ts";
import { ALGORITHMS, type Claim, gather, has, inOrder, readClaim, STATEMENT, subjectOf } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Model } from "./declarations.ts";
import { call } from "./formatting.ts";
import { type Kind, readPredicate } from "./predicate-parser.ts";
import type { Pin, Thing } from "./types.ts";

/** An attestation that defines a model or a dataset. */
export type Work = Claim<"model:v1" | "dataset:v1">;

export interface Part {
  kind: Thing["kind"];
  digest: Uint8Array;
  /** One author's attestations of it that count. Null if they were not looked for. */
  stated: (Work | Claim<"training-run:v1">)[] | null;
  /** The one of `stated` that a reference resolved to; the first if there is no reference. */
  work?: Work | undefined;
  /** The attestation by which its author entered it, for an author who has only a release or a segment. */
  entry?: Claim | undefined;
  /** Its author is seen as it stood before this log index: that of the reference to it. */
  before?: number | undefined;
  /** The attestations that were withdrawn as errors, and are not in `stated` (Q14). */
  withdrawn?: Work[] | undefined;
  pin?: Pin | undefined;
  /** What the statement that led here calls it. */
  called?: string | undefined;
  /** It is stated without a root, and `digest` is the id of that statement. */
  isRootless?: boolean;
}

export function keyOfPart({ digest }: { digest: Uint8Array }): string {
  return toHex(digest);
}

export function authorOf(part: Part): string | null {
  return (part.stated?.[0] ?? part.entry)?.author ?? null;
}

export function toThing({ kind, digest, stated, work, entry, called, pin }: Part): Thing {
  const named = work ?? stated?.[0];
  const first = named ?? entry;
  const name = named?.said.name || entry?.subjects[0]?.name || pin?.repository || called || call("", digest);
  return { kind, digest, name, author: first?.author ?? null, index: first?.index ?? null, ...(pin && { pin }) };
}

/** Return a part with all its attestations, withdrawn or not. */
export function asLogged(part: Part): Part {
  return part.withdrawn?.length ? { ...part, stated: inOrder([...(part.stated ?? []), ...part.withdrawn]) } : part;
}

/** Return a part as its page shows it: one whose attestations were all withdrawn as errors keeps its name. */
export function asShown(part: Part): Part {
  return part.stated?.length ? part : asLogged(part);
}

/** Return the artifact that one attestation defines. */
export function partOf(claim: Work | Claim<"training-run:v1">): Part {
  const kind = claim.kind === "model:v1" ? "model" : claim.kind === "dataset:v1" ? "dataset" : "run";
  const root = subjectOf(claim, ALGORITHMS[kind]);
  return { kind, digest: root ?? claim.id, stated: [claim], isRootless: root === null };
}

/** Return the model or dataset that an entry states. The record of an imported model signature states a model. */
export function readWork(entry: Entry): Work | null {
  const claim = readClaim(entry);
  if (claim?.kind === "model:v1" || claim?.kind === "dataset:v1") return claim;
  if (claim?.kind !== "import-record:v1" || claim.said.format !== "oms") return null;
  const name = claim.said.evidence[0]?.name ?? call("", claim.id);
  const files = claim.subjects.map((one) => ({ ...one, bytes: 0 }));
  const bare = readPredicate("model:v1", { name, format: "files" }) as Model;
  return { ...claim, kind: "model:v1", said: { ...bare, files } };
}

/** Return whether a digest is that of all that is stated, of a part of it, or of neither. */
export function weigh(work: Work, digest: Uint8Array): "whole" | "part" | null {
  const { files, manifest } = work.said;
  const root = ALGORITHMS[partOf(work).kind];
  if (work.subjects.some((one) => has(one, root, digest))) return "whole";
  const isFile = files.some((one) => has(one, null, digest));
  const place = work.subjects.findIndex((one) => has(one, null, digest));
  if (!isFile && place < 0) return null;
  if (manifest !== undefined) return "part";
  const isOnly = files.length === 1 && work.subjects.every((one) => has(one, null, digest) || root in one.digest);
  const isAll =
    place === 0 && (work.subjects.length === 1 || files.length > 0 || root in (work.subjects[0]?.digest ?? {}));
  return (isFile ? isOnly : isAll) ? "whole" : "part";
}

/** Return the statements of one kind that are about a part. Those of `author` are not hidden by many of others. */
export async function about<K extends Kind>(claims: Claims, part: Part, kind: K, author = authorOf(part)) {
  const work = part.isRootless ? part.stated?.[0] : undefined;
  if (work === undefined || work.kind === "training-run:v1") {
    return claims.of(kind, ALGORITHMS[part.kind], part.digest, author);
  }
  const byFiles = async ([algorithm, digest]: [string, Uint8Array | string]) => {
    if (typeof digest === "string") return [];
    const found = await claims.of(kind, algorithm, digest, author);
    if (weigh(work, digest) === "whole" || has(work.said.manifest, null, digest)) return found;
    // One file may be of many models: what names that alone cannot be placed.
    if (found.some((one) => one.subjects.length === 1)) claims.cut();
    return found.filter((one) => work.subjects.every((file) => one.subjects.some((each) => isSame(each, file))));
  };
  const first = Object.entries(work.subjects[0]?.digest ?? {}).slice(0, 2);
  return inOrder((await Promise.all([claims.of(kind, STATEMENT, work.id, author), gather(first, byFiles)])).flat());
}

function isSame(one: Work["subjects"][number], other: Work["subjects"][number]): boolean {
  return Object.entries(other.digest).some(([name, digest]) => typeof digest !== "string" && has(one, name, digest));
}
