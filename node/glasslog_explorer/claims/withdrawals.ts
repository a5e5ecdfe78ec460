/**
 * Decide whether a release, a model, a pin or a source is withdrawn (verdict.md, VD2). Every page asks here.
 *
 * `Claims.withdrawing` finds the withdrawals that name one attestation (Q14). This module adds those that reach it from
 * other attestations, so that withdrawn weights do not stay valid under a second name or in a second form.
 */

import { equal } from "../verifier/bytes.ts";
import {
  type Claim,
  digestOf,
  filterKinds,
  flatMapAsync,
  identitiesOf,
  inLogOrder,
  isAbout,
  isDisowned,
  RECORDS,
  STATEMENT,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { type LoggedRelease, listReleasesOf, type Model, mayHaveSameFiles, pairRelease } from "./logged-releases.ts";
import { accepts, type Contents, identifyWeights, type Weights } from "./weights-identity.ts";
import { type Authors, listAttestations, listSharing } from "./weights-search.ts";

export type Withdrawal = Claim<"withdrawal:v1">;

/** A withdrawal for cause that reaches some weights. */
export interface Cause {
  withdrawal: Withdrawal;
  /** The pin, model attestation or release that it names. */
  work: Claim;
  /** Its author has since overridden it with a pin of these weights (VD8). */
  isLifted: boolean;
}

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

/** Return every withdrawal for cause by these authors that reaches some weights. */
export async function listCauses(claims: Claims, weights: Weights, by: Authors): Promise<Cause[]> {
  return flatMapAsync(await listAttestations(claims, weights, by), async (work) =>
    flatMapAsync((await claims.withdrawing(work)).filter(isForCause), async (withdrawal) => [
      { withdrawal, work, isLifted: await isLifted(claims, withdrawal, work, weights) },
    ]),
  );
}

/** Return these authors' withdrawals for cause that reach some weights, and that they have not overridden. */
export async function listLastingCauses(claims: Claims, weights: Weights, by: Authors): Promise<Cause[]> {
  return (await listCauses(claims, weights, by)).filter((cause) => !cause.isLifted);
}

/**
 * Return whether a pin of these weights overrides a withdrawal of `work`.
 *
 * A later pin is not enough: it may have been prepared before the withdrawal was logged. `overrides` names only one
 * withdrawal, so it also stands for the earlier ones, which the pinner must have seen with that one.
 */
async function isLifted(claims: Claims, withdrawal: Withdrawal, work: Claim, weights: Weights): Promise<boolean> {
  const { author } = work;
  for (const pin of filterKinds(await listSharing(claims, weights, author), "pin:v1")) {
    const named = await claims.withdrawalsById(digestOf(pin.predicate.overrides, STATEMENT), author);
    const overrides = named.some((each) => withdrawal.index <= each.index && each.index < pin.index);
    if (!overrides || (await isRetracted(claims, pin))) continue;
    // One withdrawal can name pins of different weights, and an override accepts only those that it pins.
    const pinned = identifyWeights(pin);
    if (!accepts(pinned, weights, await identifyWork(claims, work))) continue;
    if ((await listAttestations(claims, pinned, author)).some(({ index }) => index === work.index)) return true;
  }
  return false;
}

/** A release has the weights of its model attestation. */
export async function identifyWork(claims: Claims, work: Claim): Promise<Weights | null> {
  const contents = work.kind === "release:v1" ? (await pairRelease(claims, work))?.model : work;
  return contents?.kind === "model:v1" || contents?.kind === "pin:v1" ? identifyWeights(contents) : null;
}

/** Unlike `Claims.effective`, this gives the same answer in every view. */
async function isRetracted(claims: Claims, work: Claim): Promise<boolean> {
  return isDisowned(work) || (await claims.withdrawing(work)).some(({ predicate }) => predicate.reason === "error");
}

/** Return the withdrawals that end the author's endorsement of an attestation, in log order. */
export async function listWithdrawals(claims: Claims, work: Claim): Promise<Withdrawal[]> {
  const released = work.kind === "release:v1" ? await pairRelease(claims, work) : null;
  const found = await Promise.all([
    claims.withdrawing(work),
    work.kind === "model:v1" || work.kind === "pin:v1" ? listForWeights(claims, work) : [],
    work.kind === "dataset:v1" ? listForRecords(claims, work) : [],
    released ? listWithdrawals(claims, released.model) : [],
    released ? listForFiles(claims, released) : [],
  ]);
  return inLogOrder(found.flat());
}

/** Return the author's withdrawals for cause of any of its attestations of a dataset's records root. */
function listForRecords(claims: Claims, work: Claim): Promise<Withdrawal[]> {
  return flatMapAsync(identitiesOf(work, RECORDS), async (root) => {
    const own = await claims.byAuthor("dataset:v1", work.author, root, ["subject"]);
    const same = own.filter((dataset) => isAbout(dataset, RECORDS, root) && !isDisowned(dataset));
    return (await flatMapAsync(same, (dataset) => claims.withdrawing(dataset))).filter(isForCause);
  });
}

/** Return the withdrawals that reach a pin or a model attestation from others of the same weights. */
export async function listForWeights(claims: Claims, work: Contents): Promise<Withdrawal[]> {
  const causes = await listCauses(claims, identifyWeights(work), work.author);
  return causes.filter((cause) => ends(cause, work)).map(({ withdrawal }) => withdrawal);
}

/** Return whether a withdrawal of the same weights ends one of its author's pins or model attestations. */
function ends({ withdrawal, work: withdrawn, isLifted }: Cause, work: Contents): boolean {
  // An override is a new pin. The pins that the withdrawal of a pin ended stay withdrawn.
  if (work.kind === "pin:v1") return !isLifted || (withdrawn.kind === "pin:v1" && work.index < withdrawal.index);
  // The withdrawal of a model attestation is final for releases. That of a release concerns only its files.
  return withdrawn.kind === "model:v1" || (withdrawn.kind === "pin:v1" && !isLifted);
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
  const withdrawals = await flatMapAsync(await listReleases(claims, model), ({ release }) =>
    claims.withdrawing(release),
  );
  return inLogOrder(withdrawals.filter(isForCause));
}

/** Return the author's releases of a model's weights, under any name, except disowned ones. */
async function listReleases(claims: Claims, model: Model): Promise<LoggedRelease[]> {
  const releases = filterKinds(await listAttestations(claims, identifyWeights(model), model.author), "release:v1");
  return flatMapAsync(releases, async (release) => [(await pairRelease(claims, release)) ?? []].flat());
}

/** Return the withdrawals of other releases of the same files that also apply to this release. */
async function listForFiles(claims: Claims, { release, model }: LoggedRelease): Promise<Withdrawal[]> {
  const others = (await listReleases(claims, model)).filter((other) => mayHaveSameFiles(other.model, model));
  return flatMapAsync(others, async (other) => {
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
