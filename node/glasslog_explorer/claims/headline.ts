/** Decide whether the log points at a model, speaks for it, or leaves its origin open (DS7), as Python does. */

import { say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import type { Artifact } from "./artifact.ts";
import { flatMapAsync, prioritize } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { type AttestedWork, toModel } from "./declared-bases.ts";
import { worstOutcome } from "./examiner-checks.ts";
import {
  accounts,
  isExplained,
  nameBases,
  namePair,
  nameWork,
  PointList,
  type ReplayedRun,
} from "./headline-points.ts";
import { findShortfall, findUnlinked, listGaps, listRecordedRuns, type RecordedRun } from "./replay-coverage.ts";
import {
  isAccusation,
  listDiscounted,
  type WeighedFinding,
  type WeighedReplay,
  type WeighedResults,
  weighResults,
} from "./result-weighing.ts";
import { listOwn } from "./status.ts";
import type { Headline } from "./types.ts";

type Decision = Pick<Headline, "kind" | "sentence" | "examiner">;

/** Return the headline of one author's claim on some weights; null if no author claims them. */
export async function decideHeadline(page: Claims, log: Log, root: Artifact): Promise<Headline | null> {
  const claims = page.within();
  const model = toModel(root.digest, await listOwn(claims, root));
  if (!model) return null;
  const results = await weighResults(claims, model);
  const runs = await listRecordedRuns(claims, model, results.findings.length + results.replays.length > 0);
  const replayed = await matchReplays(claims, model, results, runs);

  const adverse = findAdverse(model, results);
  const isDisputed =
    !!adverse || results.findings.some(isAccusation) || replayed.some(({ weighed }) => hasDiverged(weighed));
  // An entry that a limit left unread could outrank any conclusion but an adverse one.
  const other = claims.isCut
    ? null
    : (findAccount(model, replayed) ?? leaveOpen(model, results.findings, runs, isDisputed));
  const decision = adverse ?? other ?? { kind: "none", sentence: null, examiner: null };

  const points = new PointList(claims, model, log);
  points.addRuns(runs, replayed, isDisputed);
  await points.addFindings(results.findings);
  return { ...decision, isDisputed, points: points.select(), discounted: listDiscounted(results) };
}

function hasDiverged({ claim }: WeighedReplay): boolean {
  return worstOutcome(claim.predicate) === "diverged";
}

/** Pair the replays of the author's runs with those runs, and with what each lacks to account for the weights. */
function matchReplays(
  claims: Claims,
  model: AttestedWork,
  { findings, replays }: WeighedResults,
  runs: readonly RecordedRun[],
): Promise<ReplayedRun[]> {
  const isOfOthers = ({ claim, owners }: WeighedFinding) =>
    [claim, ...owners].every(({ author }) => author !== model.entry.author);
  const accusations = findings.filter((each) => isAccusation(each) && isOfOthers(each));
  // An author can cite a base under any name, so a tested model keeps the name under which it was logged.
  const tested = findings.map(({ reference }) => reference).filter(({ entry }) => entry);
  return flatMapAsync(replays, async (weighed) => {
    const run = runs.find(({ digest }) => equal(digest, weighed.run.digest));
    if (!run) return [];
    const shortfall = await findShortfall(claims, model, run, weighed.claim, accusations);
    const base = tested.find(({ digest }) => run.base && equal(digest, run.base.digest)) ?? run.base;
    return [{ weighed, run: { ...run, base }, shortfall }];
  });
}

/** Return the strongest result that counts against the model. No successful replay outranks it. */
function findAdverse(model: AttestedWork, { findings, replays }: WeighedResults): Decision | null {
  const isOfModel = ({ suspect }: WeighedFinding) => equal(suspect.digest, model.digest);
  const counted = prioritize(
    findings.filter(({ weight }) => weight === "counts"),
    isOfModel,
  );
  const pointAt = (kind: "evidence" | "lead"): Decision | null => {
    const finding = counted.find(({ grade }) => grade === kind);
    if (!finding) return null;
    const { suspect: source, reference } = namePair(finding);
    const target = isOfModel(finding) ? source : say("headline.source", { source, model: nameWork(model) });
    const examiner = finding.claim.author;
    return { kind, sentence: say(`headline.link.${kind}`, { target, examiner, reference }), examiner };
  };
  const evidence = pointAt("evidence");
  const diverged = replays.find((replay) => replay.counts && hasDiverged(replay));
  if (evidence || !diverged) return evidence ?? pointAt("lead");
  const examiner = diverged.claim.author;
  const sentence = say("headline.diverged", { model: nameWork(model), examiner, run: nameWork(diverged.run) });
  return { kind: "diverged", sentence, examiner };
}

function findAccount(model: AttestedWork, replayed: readonly ReplayedRun[]): Decision | null {
  const found = replayed.find(accounts);
  if (!found?.run.base) return null;
  const examiner = found.weighed.claim.author;
  const sentence = say("headline.accounted", { examiner, model: nameWork(model), base: nameWork(found.run.base) });
  return { kind: "accounted", sentence, examiner };
}

/** Return the headline of a model that no independent result decides. */
function leaveOpen(
  work: AttestedWork,
  findings: readonly WeighedFinding[],
  runs: readonly RecordedRun[],
  isDisputed: boolean,
): Decision | null {
  const model = nameWork(work);
  if (runs.some((run) => listGaps(run).length > 0 || findUnlinked(run)))
    return { kind: "gap", sentence: say("headline.gap", { model }), examiner: null };
  const explained = findings.find(isExplained);
  if (explained) {
    const names = { model, reference: nameWork(explained.reference), base: nameBases(explained) };
    return { kind: "common-base", sentence: say("headline.common-base", names), examiner: null };
  }
  if (isDisputed) return { kind: "open", sentence: say("headline.open", { model }), examiner: null };
  const declared = findings.find(({ isOwn, weight, grade }) => isOwn && weight === "declared" && grade !== "nothing");
  if (!declared) return null;
  const examiner = declared.claim.author;
  return { kind: "declared", sentence: say("headline.declared", { examiner, ...namePair(declared) }), examiner };
}
