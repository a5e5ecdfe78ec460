/** Find the breaks in a model's runs, and whether a replay accounts for it (DS5, DS6), as `replay_coverage.py` does. */

import { toHex } from "../verifier/bytes.ts";
import { artifactKey } from "./artifact.ts";
import { digestOf, distinct, flatMapAsync, hexOf, RECORDS, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Model } from "./declarations.ts";
import { type LoggedWork, listDeclared, toBase } from "./declared-bases.ts";
import { EXAMINED_SEGMENTS_MAX, listHeads, type WeighedReplay } from "./replay-weighing.ts";
import { hasSteps, hexOfHead, type Run, SEGMENTS_MAX, type Segment } from "./runs.ts";
import { findStage, type Stage } from "./stage.ts";
import { listConcerningWeights } from "./training-stages.ts";

export type Shortfall = "unread" | "gap" | "partial" | "inexact" | "start" | "end" | "data";

/** A run, as far as it led to the model, with the base and data that it declares. */
export interface RecordedRun {
  digest: Uint8Array;
  claim: Run;
  stage: Stage;
  /** With the segments that were withdrawn as errors, because a withdrawal must not hide a gap. */
  logged: Stage;
  base: LoggedWork | undefined;
  datasets: LoggedWork[];
}

/** Return the runs that an author names for a model and for its own earlier models in the lineage, nearest first. */
export async function listRecordedRuns(claims: Claims, model: LoggedWork, isExamined: boolean): Promise<RecordedRun[]> {
  const sources = await flatMapAsync([claims, claims.logged()], (view) =>
    listDeclared(view, model, { onlyWeights: true }),
  );
  const runs = distinct(
    sources.filter(({ kind, by }) => kind === "run" && by.author === model.author),
    artifactKey,
  );
  if (!model.entry || !runs.length) return [];
  const weights = await listConcerningWeights(claims, model.entry, model);
  return flatMapAsync(runs, async ({ digest, attestations: [claim] }) => {
    if (claim?.kind !== "training-run:v1") return [];
    const parent = sources.find(
      ({ kind, relation, by }) => kind === "model" && relation === "continued-from" && by.index === claim.index,
    );
    const most = isExamined ? EXAMINED_SEGMENTS_MAX : SEGMENTS_MAX;
    const [stage, logged] = await Promise.all([
      findStage(claims, claim, weights, most),
      findStage(claims.logged(), claim, weights, most),
    ]);
    const data = sources.filter(({ kind, by }) => kind === "dataset" && by.index === claim.index);
    const datasets = distinct(data, artifactKey).map(toBase);
    return [{ digest, claim, base: parent && toBase(parent), datasets, stage, logged }];
  });
}

/** Return the gaps that the recorder declared in the steps that led to the model. */
export function listGaps({ logged, stage }: RecordedRun) {
  const declared = [...logged.segments, ...stage.segments].flatMap((segment) =>
    segment.predicate.seams.filter(({ kind }) => kind === "gap").map((seam) => ({ segment, seam })),
  );
  return distinct([...declared, ...logged.lateGaps, ...stage.lateGaps], ({ segment, seam }) =>
    JSON.stringify([segment.index, `${seam.step} ${seam.lost}`, seam.reason]),
  );
}

/** Return the first segment that another contradicts, or that does not continue the one before it, as far as is known. */
export function findUnlinked({ stage: { tree, segments } }: RecordedRun): Segment | undefined {
  return segments.find((segment) => (tree.isWhole && !tree.isLinked(segment)) || tree.isContradicted(segment));
}

/** Return the first reason why a successful replay does not account for the weights; undefined if it does. */
export async function findShortfall(
  claims: Claims,
  model: LoggedWork,
  run: RecordedRun,
  weighed: WeighedReplay,
): Promise<Shortfall | undefined> {
  const { claim } = weighed;
  const replay = claim.predicate;
  const { stage } = run;
  const used = replay.dataRoots.map((each) => hexOf(each, RECORDS));
  const declared = run.claim.predicate.datasets.map((each) => hexOf(each, RECORDS)).filter(Boolean);
  // The examiner compared the journal with the log as it was then, and not with a later correction.
  const wasLogged = [run.claim, ...stage.segments].every(({ index }) => index < claim.index);
  if (!stage.tree.isWhole) return "unread";
  if (!stage.hasEnded || listGaps(run).length || findUnlinked(run)) return "gap";
  const isCovered = stage.ends.every(({ segment }) => weighed.drawnFrom.has(hexOfHead(segment)));
  if (!wasLogged || !isCovered || !isComplete(run, weighed)) return "partial";
  if (weighed.outcome !== "exact") return "inexact";
  if (!(await startsAtBase(claims, run))) return "start";
  if (!listOutputs(run).includes(artifactKey(model)) && !(await isConvertedOutput(claims, model, run))) return "end";
  if (!replay.batches || !used.length || !used.every((root) => declared.includes(root))) return "data";
  if (run.claim.predicate.unnamedModels) return "data";
  return undefined;
}

/** Return whether the run's first or last state is tied to a model only by the author's own attestation. */
export function reliesOnConversion(model: LoggedWork, run: RecordedRun): boolean {
  const initial = hexOf(run.claim.predicate.initialWeights, TENSORS);
  return !listOutputs(run).includes(artifactKey(model)) || !run.base || initial !== artifactKey(run.base);
}

/** Return the content roots at the ends of the segments, which a replay reproduces. */
function listOutputs({ stage: { segments } }: RecordedRun): string[] {
  return segments.map(({ predicate }) => hexOf(predicate.paramsRoot, TENSORS)).filter(Boolean);
}

function isComplete({ stage: { segments } }: RecordedRun, replay: WeighedReplay): boolean {
  const reproduced = new Set(listHeads(replay));
  return reproduced.size >= replay.total && segments.filter(hasSteps).every((each) => reproduced.has(hexOfHead(each)));
}

async function listModels(claims: Claims, author: string, root: Uint8Array): Promise<Model[]> {
  return (await claims.effective(await claims.ofWeights("model:v1", author, root))).map(({ predicate }) => predicate);
}

function listCheckedSources({ derivation }: Model): string[] {
  return !derivation || derivation.checked === "no" ? [] : derivation.sources.map((source) => hexOf(source, TENSORS));
}

async function startsAtBase(claims: Claims, { claim, base }: RecordedRun): Promise<boolean> {
  const initial = digestOf(claim.predicate.initialWeights, TENSORS);
  if (!base || !initial) return false;
  if (toHex(initial) === artifactKey(base)) return true;
  // A run may add an adapter or a head, but most of its initial weights must come from the base (Q15).
  return (await listModels(claims, claim.author, initial)).some((state) => {
    const sources = listCheckedSources(state);
    const isMostlyBase = 2 * Number(state.derivation?.newParameters) <= (state.parameters ?? 0);
    return sources.length > 0 && sources.every((source) => source === artifactKey(base)) && isMostlyBase;
  });
}

async function isConvertedOutput(
  claims: Claims,
  { author = "", digest }: LoggedWork,
  run: RecordedRun,
): Promise<boolean> {
  const outputs = listOutputs(run);
  const allowed = run.base ? [...outputs, artifactKey(run.base)] : outputs; // an adapter is merged into its base
  return (await listModels(claims, author, digest)).some((model) => {
    const sources = listCheckedSources(model);
    const isOfRun = sources.some((source) => outputs.includes(source));
    return isOfRun && sources.every((source) => allowed.includes(source)) && !model.derivation?.newParameters;
  });
}
