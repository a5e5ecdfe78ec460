/** Find the breaks in a model's runs, and whether a replay accounts for it (DS5, DS6), as `replay_coverage.py` does. */

import { toHex } from "../verifier/bytes.ts";
import { artifactKey } from "./artifact.ts";
import { type Claim, digestOf, distinct, flatMapAsync, type HasDigests, HEAD, RECORDS, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Model, Replay } from "./declarations.ts";
import {
  type AttestedWork,
  includesWork,
  isRelated,
  type LoggedWork,
  listWeightSources,
  toBase,
} from "./declared-bases.ts";
import { worstOutcome } from "./examiner-checks.ts";
import { isFingerprint, type WeighedFinding } from "./result-weighing.ts";
import { findCitedHead, listSegments, type Run, SEGMENTS_MAX, type Segment, type Segments } from "./runs.ts";
import { RUNS_MAX } from "./timeline.ts";

/** The most segments that are read of a run, if somebody has tested or replayed the model. */
const EXAMINED_SEGMENTS_MAX = 256;

export type Shortfall = "unread" | "gap" | "partial" | "inexact" | "start" | "end" | "data" | "base";

/** A run that led to the model, with its segments by number and the base that it declares. */
export interface RecordedRun extends Segments {
  digest: Uint8Array;
  claim: Run;
  /** Also the segments that were withdrawn as errors, because a withdrawal must not hide a gap. */
  logged: Segment[];
  base: LoggedWork | undefined;
}

/** Return the runs that an author names for a model and for its own earlier models in the lineage, nearest first. */
export async function listRecordedRuns(
  claims: Claims,
  model: AttestedWork,
  isExamined: boolean,
): Promise<RecordedRun[]> {
  const sources = await flatMapAsync([claims, claims.logged()], (view) => listWeightSources(view, model));
  const runs = distinct(
    sources.filter(({ kind, by }) => kind === "run" && by.author === model.entry.author),
    artifactKey,
  );
  return flatMapAsync(isExamined ? runs : runs.slice(0, RUNS_MAX), async ({ digest, attestations: [claim] }) => {
    if (claim?.kind !== "training-run:v1") return [];
    const parent = sources.find(({ kind, by }) => kind === "model" && by.index === claim.index);
    const most = isExamined ? EXAMINED_SEGMENTS_MAX : SEGMENTS_MAX;
    const [segments, logged] = await Promise.all([
      listSegments(claims, claim, most),
      listSegments(claims.logged(), claim, most),
    ]);
    return [{ digest, claim, base: parent && toBase(parent), ...segments, logged: logged.segments }];
  });
}

/** Return the gaps that the recorder declared. */
export function listGaps({ logged }: RecordedRun) {
  return logged.flatMap((segment) =>
    segment.predicate.seams.filter(({ kind }) => kind === "gap").map((seam) => ({ segment, seam })),
  );
}

/** Return the first segment that does not continue the one before it; none if some segments were not read. */
export function findUnlinked({ digest, segments, isWhole }: RecordedRun): Segment | undefined {
  const heads = [toHex(digest), ...segments.map(({ predicate }) => hexOf(predicate.head, HEAD))];
  const isUnlinked = ({ predicate }: Segment, at: number) =>
    Number(predicate.number) !== at + 1 || hexOf(predicate.previousHead, HEAD) !== heads[at];
  return isWhole ? segments.find(isUnlinked) : undefined;
}

/** Return the number of distinct segments that a replay ran to their end. */
export function countReproduced({ segments }: RecordedRun, { sampled }: Replay): number {
  const reproduced = sampled.filter(({ outcome }) => outcome !== "unable");
  return new Set(reproduced.map(({ segment }) => toHex(findCitedHead(segment, segments)))).size;
}

/** Return the first reason why a successful replay does not account for the weights; undefined if it does. */
export async function findShortfall(
  claims: Claims,
  model: AttestedWork,
  run: RecordedRun,
  claim: Claim<"replay:v1">,
  accusations: readonly WeighedFinding[],
): Promise<Shortfall | undefined> {
  const replay = claim.predicate;
  const closed = run.segments.at(-1)?.predicate.closed;
  const used = replay.dataRoots.map((each) => hexOf(each, RECORDS));
  const declared = run.claim.predicate.datasets.map((each) => hexOf(each, RECORDS)).filter(Boolean);
  // The examiner compared the journal with the log as it was then, and not with a later correction.
  const wasLogged = [run.claim, ...run.segments].every(({ index }) => index < claim.index);
  if (!run.isWhole) return "unread";
  if ((closed !== "finished" && closed !== "aborted") || listGaps(run).length || findUnlinked(run)) return "gap";
  if (!wasLogged || !isComplete(run, replay)) return "partial";
  if (worstOutcome(replay) !== "exact") return "inexact";
  if (!(await startsAtBase(claims, run))) return "start";
  if (!listOutputs(run).includes(artifactKey(model)) && !(await isConvertedOutput(claims, model, run))) return "end";
  if (!replay.batches || !used.length || !used.every((root) => declared.includes(root))) return "data";
  return hasOutsideBase(model, run, accusations) ? undefined : "base";
}

/** Return whether the run's first or last state is tied to a model only by the author's own attestation. */
export function reliesOnConversion(model: LoggedWork, run: RecordedRun): boolean {
  const initial = hexOf(run.claim.predicate.initialWeights, TENSORS);
  return !listOutputs(run).includes(artifactKey(model)) || !run.base || initial !== artifactKey(run.base);
}

function hexOf(what: HasDigests, algorithm: string): string {
  return toHex(digestOf(what, algorithm) ?? new Uint8Array());
}

/** Return the content roots at the ends of the segments, which a replay reproduces. */
function listOutputs({ segments }: RecordedRun): string[] {
  return segments.map(({ predicate }) => hexOf(predicate.paramsRoot, TENSORS)).filter(Boolean);
}

function isComplete({ segments }: RecordedRun, replay: Replay): boolean {
  const logged = new Set(segments.map(({ predicate }) => hexOf(predicate.head, HEAD)));
  const sampled = new Set(replay.sampled.map(({ segment }) => toHex(findCitedHead(segment, segments))));
  const isSameRun = Number(replay.segments) === segments.length && [...sampled].every((head) => logged.has(head));
  return isSameRun && sampled.size >= (replay.eligible || replay.segments);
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

async function isConvertedOutput(claims: Claims, { entry, digest }: AttestedWork, run: RecordedRun): Promise<boolean> {
  const outputs = listOutputs(run);
  const allowed = run.base ? [...outputs, artifactKey(run.base)] : outputs; // an adapter is merged into its base
  return (await listModels(claims, entry.author, digest)).some((model) => {
    const sources = listCheckedSources(model);
    const isOfRun = sources.some((source) => outputs.includes(source));
    return isOfRun && sources.every((source) => allowed.includes(source)) && !model.derivation?.newParameters;
  });
}

/** Return whether the base rests on more than the author's word. One step from copied weights replays exactly. */
function hasOutsideBase(model: AttestedWork, { base }: RecordedRun, accusations: readonly WeighedFinding[]): boolean {
  if (!base) return false;
  const common = accusations.flatMap(({ commonBases }) => commonBases);
  if (common.length) return includesWork(common, base);
  // Anybody can upload a copy to the Hub. So once an examiner has seen a resemblance, it must have measured the base.
  const compared = accusations.filter(({ claim, weight }) => isFingerprint(claim) && weight !== "party");
  const measured = compared.flatMap(({ claim }) => claim.predicate.evidence.map((each) => hexOf(each, TENSORS)));
  if (compared.length && !measured.includes(artifactKey(base))) return false;
  return !!base.isOnHub || (!!base.entry && !base.entry.entry.relayed && !isRelated(base.entry, [model.entry]));
}
