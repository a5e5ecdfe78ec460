/** Read the runs that a model's author names, and the matching replays of them that count (DS5, DS6). */

import { artifactOf } from "../artifact.ts";
import { flatMapAsync, prioritize } from "../claim.ts";
import type { Claims } from "../claim-lookup.ts";
import { isSameRoot } from "../declared-bases.ts";
import { findShortfall, listRecordedRuns, type RecordedRun, type Shortfall } from "../replay-coverage.ts";
import { matches, type WeighedReplay } from "../replay-weighing.ts";
import type { WeighedResults } from "../result-weighing.ts";

/** A matching replay that counts, of one of the author's runs, and what it lacks to account for the weights. */
export interface ReplayedRun {
  weighed: WeighedReplay;
  run: RecordedRun;
  shortfall: Shortfall | undefined;
}

/** The runs that a model's author names, and their matching replays that count. */
export interface Recorded {
  runs: RecordedRun[];
  replayed: ReplayedRun[];
}

/** Read the runs for the results of `weighAllResults`. `claims` are the look-ups that found those. */
export async function readRecorded(claims: Claims, results: WeighedResults): Promise<Recorded> {
  const { work: model, findings, replays } = results;
  const isExamined = replays.length > 0 || findings.some(({ work, later }) => work === model || work === later);
  const runs = await listRecordedRuns(claims, model, isExamined);
  return { runs, replayed: await matchReplays(claims, results, runs) };
}

/** Return the matching replays that count, of the author's runs. Those that account for the weights come first. */
async function matchReplays(claims: Claims, { work, replays }: WeighedResults, runs: readonly RecordedRun[]) {
  const replayed = await flatMapAsync(replays, async (weighed): Promise<ReplayedRun[]> => {
    const run = runs.find((each) => isSameRoot(each, artifactOf(weighed.run)));
    if (!run || !matches(weighed) || weighed.weight !== "counts") return [];
    return [{ weighed, run, shortfall: await findShortfall(claims, work, run, weighed) }];
  });
  return prioritize(replayed, ({ shortfall }) => !shortfall);
}
