/** Compare local files with the pins of their weights or of their largest file (pins.md). */

import { compareFiles, digestManifest, type FileComparison, type LocalFiles } from "../files/compare.ts";
import type { Finder } from "../search/types.ts";
import type { Log } from "../verifier/log.ts";
import { filterKinds } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import {
  correctDigests,
  countDifferences,
  digestsOf,
  judgeFiles,
  judgeMatch,
  listRoots,
  listSought,
  type Verdict,
  weighWithheld,
} from "./file-check.ts";
import { findPins, type LoggedPin } from "./logged-pins.ts";
import { listObstacles } from "./release-status.ts";
import { describePinStatus } from "./status.ts";
import type { Status } from "./types.ts";

/** The most pins that are compared. */
const PINS_MAX = 16;

export interface PinCheck extends FileComparison {
  verdict: Verdict;
  pin: LoggedPin;
  status: Status;
  /** The other pins that were compared, and whether any of them is refused or differs more from the files. */
  others: LoggedPin[];
  hasRivals: boolean;
}

/** Return the pins of the local weights, largest file or manifest. Unrelated models share their small files. */
async function listPinsOfFiles(claims: Claims, local: LocalFiles): Promise<LoggedPin[]> {
  const manifest = local.files.length > 1 ? digestManifest(local.files) : null;
  const largest = listSought(local).slice(0, 1).flatMap(digestsOf);
  const matches = await findPins(claims, [...listRoots(local), ...largest, ...(manifest ? [manifest] : [])]);
  return matches.map(({ pin }) => pin);
}

/** Compare the files with the pin at `index`, or else with the closest pin of them; null if there is none. */
export async function checkPins(finder: Finder, log: Log, local: LocalFiles, index?: number): Promise<PinCheck | null> {
  const claims = new Claims(finder);
  await claims.cover();
  const requested = index !== undefined && index < log.size ? await claims.at(index) : null;
  const pins =
    index === undefined
      ? await listPinsOfFiles(claims.apart(), local)
      : filterKinds(requested ? [requested] : [], "pin:v1");
  const candidates = [];
  for (const pin of pins.slice(0, PINS_MAX)) {
    const comparison = await compareFiles(pin.predicate, local);
    const refusals = await listObstacles(claims, log, pin, correctDigests(pin, local));
    candidates.push({ ...comparison, pin, refusals });
  }
  const [best, ...rest] = candidates.sort(
    (one, other) => countDifferences(one) - countDifferences(other) || one.refusals.length - other.refusals.length,
  );
  if (!best) return null;
  const status = await describePinStatus(claims, log, best.pin);
  const verdict = judgeFiles(best, best.refusals, local.isFolder);
  return {
    ...best,
    verdict: weighWithheld(claims, verdict === "same" ? (await judgeMatch(claims, log, best.pin)).verdict : verdict),
    status,
    others: rest.map(({ pin }) => pin),
    hasRivals: rest.some((other) => other.refusals.length > 0 || countDifferences(other) > countDifferences(best)),
  };
}
