/**
 * Decide whether a release, a model, a pin or a source is withdrawn (verdict.md, VD2). Every page asks here.
 *
 * `Claims.withdrawing` finds the withdrawals that name one attestation (Q14). This module adds those that reach it from
 * other attestations, so that withdrawn weights do not stay valid under a second name.
 */

import { equal } from "../verifier/bytes.ts";
import { type Claim, flatMapAsync, inLogOrder, isDisowned } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { type LoggedPin, listPinsOfSameWeights } from "./logged-pins.ts";
import {
  haveSameFiles,
  type LoggedRelease,
  listReleasesOf,
  listSameWeights,
  type Model,
  pairRelease,
} from "./logged-releases.ts";

export type Withdrawal = Claim<"withdrawal:v1">;

/** Return whether a withdrawal objects to the weights or data, and not only to one attestation of them. */
export function isForCause({ predicate: { reason } }: Withdrawal): boolean {
  return reason !== "error" && reason !== "superseded";
}

/** Return the test results or pins that their authors still stand by. A withdrawal for any reason ends that (VD4). */
export function listStanding<T extends Claim>(claims: Claims, results: readonly T[]): Promise<T[]> {
  return flatMapAsync(results, async (result) =>
    isDisowned(result) || (await claims.withdrawing(result)).length ? [] : [result],
  );
}

/** Return the withdrawals that end the author's endorsement of an attestation, in log order. */
export async function listWithdrawals(claims: Claims, work: Claim): Promise<Withdrawal[]> {
  const released = work.kind === "release:v1" ? await pairRelease(claims, work) : null;
  const found = await Promise.all([
    claims.withdrawing(work),
    work.kind === "model:v1" ? listForWeights(claims, work) : [],
    released ? listWithdrawals(claims, released.model) : [],
    released ? listForFiles(claims, released) : [],
    work.kind === "pin:v1" ? listLaterForPins(claims, work) : [],
  ]);
  return inLogOrder(found.flat());
}

/** Return the pinner's withdrawals for cause of a pin's weights, unless it has pinned them again since (PN4). */
export async function listLastingWithdrawals(claims: Claims, pin: LoggedPin): Promise<Withdrawal[]> {
  const same = await listPinsOfSameWeights(claims, pin);
  const [withdrawals, standing] = await Promise.all([listForPins(claims, same), listStanding(claims, same)]);
  const acceptedAt = standing.at(-1)?.index ?? -1;
  return withdrawals.filter(({ index }) => index > acceptedAt);
}

/** A pin after a withdrawal is the pinner's decision to accept the weights again. */
async function listLaterForPins(claims: Claims, pin: LoggedPin): Promise<Withdrawal[]> {
  const withdrawals = await listForPins(claims, await listPinsOfSameWeights(claims, pin));
  return withdrawals.filter(({ index }) => index > pin.index);
}

async function listForPins(claims: Claims, pins: readonly LoggedPin[]): Promise<Withdrawal[]> {
  const withdrawals = await flatMapAsync(pins, async (pin) => (isDisowned(pin) ? [] : claims.withdrawing(pin)));
  return inLogOrder(withdrawals.filter(isForCause));
}

/** Return the withdrawals of the attestations that a lineage cites for one source, and of their releases. */
export async function listSourceWithdrawals(claims: Claims, cited: readonly Claim[]): Promise<Withdrawal[]> {
  const found = await flatMapAsync(cited, async (source) => [
    ...(await listWithdrawals(claims, source)),
    ...(source.kind === "model:v1" ? await listForSourceReleases(claims, source) : []),
  ]);
  return inLogOrder(found);
}

/** Return the withdrawals for cause that name any of the author's releases of a model's weights. */
export async function listRelatedWithdrawals(claims: Claims, model: Model): Promise<Withdrawal[]> {
  const releases = await flatMapAsync(await listSameWeights(claims, model), (other) => listReleasesOf(claims, other));
  const owned = releases.filter(({ release }) => !isDisowned(release));
  const withdrawals = await flatMapAsync(owned, ({ release }) => claims.withdrawing(release));
  return inLogOrder(withdrawals.filter(isForCause));
}

/** Return the withdrawals for cause of the same weights under any name, whenever they were logged. */
async function listForWeights(claims: Claims, model: Model): Promise<Withdrawal[]> {
  const owned = (await listSameWeights(claims, model)).filter((other) => !isDisowned(other));
  const withdrawals = await flatMapAsync(owned, (other) => claims.withdrawing(other));
  return withdrawals.filter(isForCause);
}

/** Return the withdrawals of other releases of the same files that also apply to this release. */
async function listForFiles(claims: Claims, { release, model }: LoggedRelease): Promise<Withdrawal[]> {
  const sameFiles = (await listSameWeights(claims, model)).filter((other) => haveSameFiles(other, model));
  const others = await flatMapAsync(sameFiles, (other) => listReleasesOf(claims, other));
  return flatMapAsync(others, async (other) => {
    if (isDisowned(other.release)) return [];
    // Adding an evaluation logs a version's release again. Withdrawing either entry retires the version.
    const isSameVersion =
      equal(other.model.id, model.id) && other.release.predicate.version === release.predicate.version;
    return (await claims.withdrawing(other.release)).filter((withdrawal) => {
      const retiresVersion = isSameVersion && withdrawal.predicate.reason !== "error";
      // A release after the withdrawal is the author's decision to endorse the files again.
      const condemnsFiles = isForCause(withdrawal) && release.index < withdrawal.index;
      return retiresVersion || condemnsFiles;
    });
  });
}

/** Return the withdrawals of a cited model attestation's releases, and of its author's others of these weights. */
async function listForSourceReleases(claims: Claims, model: Model): Promise<Withdrawal[]> {
  const citing = (await listReleasesOf(claims, model)).filter(({ release }) => !isDisowned(release));
  const ofCiting = await flatMapAsync(citing, ({ release }) => listWithdrawals(claims, release));
  // A derived model inherits the weights, whichever release they came in. Only a later release endorses them again.
  const endorsedAt = Math.max(-1, ...citing.map(({ release }) => release.index));
  const related = await listRelatedWithdrawals(claims, model);
  return [...ofCiting, ...related.filter(({ index }) => index > endorsedAt)];
}
