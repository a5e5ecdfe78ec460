/** The reasons why a result may not count, and whether its author is a party (DS4), as in `examiners.py`. */

import { sponsorOf } from "../verifier/publishers.ts";
import { type Claim, digestOf, isAbout, RECORDS, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { listSponsors } from "./publishers.ts";
import { assertsAuthorship, listCommitments } from "./root-commitments.ts";

/** Whether a result counts, or else the first reason why it does not. */
export type Weight =
  | "itself"
  | "faulty"
  | "party"
  | "untrusted"
  | "declared"
  | "replaced"
  | "outvoted"
  | "common-base"
  | "unordered"
  | "elsewhere"
  | "uncited"
  | "counts";

/** Return whether a result is only its author's claim. */
export function isQuoted({ weight }: { weight: Weight }): boolean {
  return weight === "faulty" || weight === "party" || weight === "untrusted";
}

/** Return whether a result is by a work's author, by its sponsor or by its publisher. */
export function isOnSideOf({ author, entry }: Claim, work: Claim | undefined): boolean {
  // Any member can admit a publisher's ID, so an examiner's only sponsor is the one under whose name it signed.
  const sponsor = sponsorOf(entry.relayed?.credit.name);
  return !!work && ([author, sponsor].includes(work.author) || listSponsors(work).includes(author));
}

/** Return whether an examiner has attested a model or dataset as its own, and had not logged it by `since`. */
export async function claimsWork(claims: Claims, examiner: string, digest: Uint8Array, since = -1): Promise<boolean> {
  const entries = await listCommitments(claims, digest, examiner);
  return entries.some(assertsAuthorship) && entries.every(({ index }) => index > since);
}

/** Return whether an examiner has, after a log index, claimed a work or accused it of deriving from its own. */
export async function contests(claims: Claims, examiner: string, digest: Uint8Array, since: number): Promise<boolean> {
  if (!digest.length) return false;
  for (const accusation of await claims.byAuthor("finding:v1", examiner, digest, ["subject"])) {
    const { reference, outcome } = accusation.predicate;
    const cited = digestOf(reference, TENSORS) ?? digestOf(reference, RECORDS);
    const isOfWork = isAbout(accusation, TENSORS, digest) || isAbout(accusation, RECORDS, digest);
    const isRaised = isOfWork && accusation.index > since && outcome !== "not-linked";
    if (isRaised && cited && (await claimsWork(claims, examiner, cited))) return true;
  }
  return claimsWork(claims, examiner, digest, since);
}
