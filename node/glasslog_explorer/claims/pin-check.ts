/** Compare local files with the pins that they may be a download of (pins.md). */

import { compareFiles, type FileComparison, type LocalFiles } from "../files/compare.ts";
import type { Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import { filterKinds, hasDigest } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import {
  correctDigests,
  countDifferences,
  digestsOf,
  type Judgement,
  judge,
  listIdentifyingDigests,
  listRoots,
  listSought,
  SOUGHT_MAX,
} from "./file-check.ts";
import { findPins, type LoggedPin, listObservations } from "./logged-pins.ts";
import { listObstacles } from "./release-status.ts";
import { describePinStatus } from "./status.ts";
import type { Status } from "./types.ts";

/** The most pins that are judged. */
const PINS_MAX = 16;

export interface PinCheck extends FileComparison, Judgement {
  pin: LoggedPin;
  status: Status;
  /** The other pins that were compared, and whether any of them is refused or differs more from the files. */
  others: LoggedPin[];
  hasRivals: boolean;
}

/** Return the pin at a log index; null if that is another entry. */
export async function findPin(finder: Finder, index: number): Promise<LoggedPin | null> {
  const claim = index < finder.log.size ? await new Claims(finder).at(index) : null;
  return filterKinds(claim ? [claim] : [], "pin:v1")[0] ?? null;
}

/** Compare the files with the closest pin of their weights, largest file or manifest; null if there is none. */
export async function checkPinsOfWeights(finder: Finder, local: LocalFiles): Promise<PinCheck | null> {
  const claims = new Claims(finder);
  const matches = await findPins(claims, [...listRoots(local), ...listIdentifyingDigests(local)]);
  const pins = matches.map(({ pin }) => pin);
  return checkPins(finder, local, pins, { mayLackMatch: claims.isCut });
}

/**
 * Return the pins that these files may be with damaged weights, the closest first. Unrelated models share some small
 * files, so a pin must have the name of the largest file, and at least half of its files must be here.
 */
export async function findPinsOfOtherFiles(finder: Finder, local: LocalFiles): Promise<LoggedPin[]> {
  const [largest, ...others] = listSought(local).slice(0, SOUGHT_MAX);
  const matches = await findPins(new Claims(finder), others.flatMap(digestsOf));
  const digests = new Map(local.files.map((file) => [file.name, digestsOf(file)]));
  const measureShare = ({ predicate: { files } }: LoggedPin) => {
    const same = files.filter((file) => digests.get(file.name)?.some((digest) => hasDigest(file, null, digest)));
    return same.length / files.length;
  };
  return matches
    .map(({ pin }) => pin)
    .filter((pin) => pin.predicate.files.some(({ name }) => name === largest?.name) && measureShare(pin) >= 0.5)
    .sort((pin, other) => measureShare(other) - measureShare(pin));
}

/** Compare the files with the closest of these pins; null if there is none. */
export async function checkPins(
  finder: Finder,
  local: LocalFiles,
  pins: readonly LoggedPin[],
  { mayLackMatch = false } = {},
): Promise<PinCheck | null> {
  const claims = new Claims(finder);
  await claims.cover();
  const comparisons = [];
  for (const pin of pins) comparisons.push({ ...(await compareFiles(pin.predicate, local)), pin });
  comparisons.sort((one, other) => countDifferences(one) - countDifferences(other));
  const candidates = [];
  for (const comparison of comparisons.slice(0, PINS_MAX)) {
    const { pin } = comparison;
    const refusals = await listObstacles(claims, finder.log, pin, correctDigests(pin, local));
    candidates.push({ ...comparison, refusals });
  }
  const [best, ...rest] = candidates.sort(
    (one, other) => countDifferences(one) - countDifferences(other) || one.refusals.length - other.refusals.length,
  );
  if (!best) return null;
  const status = await describePinStatus(claims, finder.log, best.pin);
  const judgement: Judgement = (await hasFilesOfSeveralPins(claims, best.pin, best))
    ? { verdict: "unsure", doubts: [say("site.check.doubt.several-pins")] }
    : await judge(claims, local, { ...best, contents: best.pin, approval: best.pin, mayLackMatch });
  return {
    ...best,
    ...judgement,
    status,
    others: rest.map(({ pin }) => pin),
    hasRivals: rest.some((other) => other.refusals.length > 0 || countDifferences(other) > countDifferences(best)),
  };
}

/** Return whether the only differences are files that the pinner pinned separately. The command verifies each part. */
async function hasFilesOfSeveralPins(claims: Claims, pin: LoggedPin, { rows }: FileComparison): Promise<boolean> {
  const differences = rows?.filter(({ state }) => state !== "same") ?? [];
  if (!differences.length || differences.some(({ state }) => state !== "extra")) return false;
  const own = (await listObservations(claims.apart(), pin)).filter(({ author }) => author === pin.author);
  const pinned = new Set(own.flatMap(({ predicate }) => predicate.files.map(({ name }) => name)));
  return differences.every(({ name }) => pinned.has(name));
}
