/** Decide whether the member's key that signed an entry counts as compromised (specs/protocol/verdict.md, VD3). */

import { sha256 } from "../verifier/bytes.ts";
import { readLeafOf } from "../verifier/leaves.ts";
import type { Log } from "../verifier/log.ts";
import { quorumOf } from "../verifier/validators.ts";
import { type Claim, distinct, flatMapAsync, hasDigest } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";

type Notice = Claim<"compromise-notice:v1">;

/** Return the compromise notices that discredit a member's entry; none unless they are enough to be believed. */
export async function listCompromises(claims: Claims, log: Log, signed: Claim): Promise<Notice[]> {
  const key = await log.authorKey(signed.entry);
  if (key === null) return [];
  const fingerprint = sha256(key);
  const found = await claims.mentioning("compromise-notice:v1", fingerprint, signed.author);
  const ofKey = found.filter(
    ({ predicate }) => predicate.use === "blocks" && hasDigest(predicate.key, "sha256", fingerprint),
  );
  const covering = await flatMapAsync(ofKey, async (notice) => ((await covers(log, notice, signed)) ? [notice] : []));
  const own = covering.find(({ author }) => author === signed.author);
  return own ? [own] : findEnoughValidators(log, covering);
}

async function covers(log: Log, { predicate: { lastTrustedEntry, since } }: Notice, { entry }: Claim) {
  if (lastTrustedEntry !== undefined) return readLeafOf("statement", entry.leaf).number > lastTrustedEntry;
  return (await log.date(entry.index)).time >= Date.parse(since);
}

/**
 * Return the first attestations of f + 1 validators of one epoch, of whom at least one is honest (T1).
 *
 * Other members are not counted, because nothing limits how many of them are dishonest. The epoch is that of the last
 * one, so the result does not lapse when validators leave, and dishonest ones of different epochs do not add up.
 */
export async function findEnoughValidators<T extends Claim>(log: Log, notices: readonly T[]): Promise<T[]> {
  for (const [place, last] of notices.entries()) {
    const validators = await log.validatorsAt(last.entry);
    const faults = validators.length - quorumOf(validators.length);
    const firstByAuthor = distinct(notices.slice(0, place + 1), ({ author }) => author);
    const reports = firstByAuthor.filter(({ author }) => validators.some(({ name }) => name === author));
    if (reports.length > faults) return reports;
  }
  return [];
}
