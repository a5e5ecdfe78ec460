/** Find who committed to a content root or records root, and when (DS1), as `root_commitments.py` does. */

import { type Claim, flatMapAsync, hasDigest, inLogOrder, isAbout, RECORDS, TENSORS } from "./claim.ts";
import type { Claims, Role } from "./claim-lookup.ts";
import { isExaminer } from "./examiner-checks.ts";
import { GRADED } from "./grading.ts";

const COMMITTING = ["dataset:v1", "model:v1", "release:v1", "imprint:v1", "pin:v1", "training-segment:v1"] as const;

/** Return the attestations that commit to a root, retracted or not, in log order: all, or only one author's. */
export async function listCommitments(claims: Claims, digest: Uint8Array, author?: string): Promise<Claim[]> {
  if (!digest.length) return [];
  const view = claims.apart(); // only each author's first entries matter, so more of them do not truncate the page
  const found = await flatMapAsync(COMMITTING, async (kind): Promise<Claim[]> => {
    const as: Role[] = kind === "training-segment:v1" ? ["subject", "mention"] : ["subject"];
    if (author) return view.byAuthor(kind, author, digest, as);
    return (await Promise.all([view.fromEach(kind, digest, as), view.fromPublishers(kind, digest, as)])).flat();
  });
  return inLogOrder(found).filter((entry) => commitsTo(entry, digest));
}

function commitsTo(entry: Claim, digest: Uint8Array): boolean {
  if (isAbout(entry, entry.kind === "dataset:v1" ? RECORDS : TENSORS, digest)) return true;
  if (entry.kind !== "training-segment:v1") return false;
  return [entry.predicate.paramsRoot, entry.predicate.checkpoint].some((state) => hasDigest(state, TENSORS, digest));
}

/** Return false for a pin, and for weights that one of several validators logs without a licence or an origin. */
export function assertsAuthorship(claim: Claim): boolean {
  const { kind, predicate, entry } = claim;
  if (kind === "pin:v1") return false;
  if (entry.independence.validators.length === 1 || !isExaminer(claim)) return true;
  if (kind !== "model:v1") return kind !== "imprint:v1";
  return !!predicate.license || predicate.baseModel.length > 0 || predicate.recorded.length > 0;
}

/** Return whether an attestation's author logged the suspect of a test only to date it, and does not claim it. */
export async function onlyDates(claims: Claims, entry: Claim, root: Uint8Array): Promise<boolean> {
  if (assertsAuthorship(entry)) return false;
  const tests = await flatMapAsync(GRADED, (kind): Promise<Claim[]> => claims.fromEach(kind, root, ["subject"]));
  const isSuspect = tests.some((test) => isExaminer(test) && isAbout(test, TENSORS, root));
  return isSuspect && !(await listCommitments(claims, root, entry.author)).some(assertsAuthorship);
}

/** Omit the attestations that only date a root. */
export function listClaiming<T extends Claim>(claims: Claims, entries: readonly T[], root: Uint8Array): Promise<T[]> {
  return flatMapAsync(entries, async (entry) => ((await onlyDates(claims, entry, root)) ? [] : [entry]));
}
