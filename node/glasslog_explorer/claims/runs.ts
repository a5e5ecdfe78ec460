/**
 * Find the training runs that produced a model, and read their segments. A segment counts only for its own
 * author's run (Q5, Q6).
 */

import type { Paging } from "../search/types.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import { type Artifact, artifactOf, authorOf, findAttestationsAbout } from "./artifact.ts";
import { listEffective } from "./bulk.ts";
import {
  type Claim,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  type HasDigests,
  HEAD,
  hasDigest,
  hexOf,
  inLogOrder,
  isAbout,
  STATEMENT,
  selectCited,
  subjectOf,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { RecordedState, Resource } from "./declarations.ts";

export type Run = Claim<"training-run:v1">;
export type Segment = Claim<"training-segment:v1">;

/** Segments of one run by number. Unless `isWhole`, the log may have others. */
export interface Segments {
  segments: Segment[];
  isWhole: boolean;
}

/** A run that produced a model, according to the attestation `by`. `copies` are all that the reference resolves to. */
export interface ProducingRun {
  run: Run;
  by: Claim;
  basis: "id" | "own" | "digest";
  binds: boolean;
  copies: Run[];
}

/** The most runs that are looked up as producers of one model. */
const RUNS_MAX = 64;
/** For a run with more segments, only this many from the start and the last few are read. */
export const SEGMENTS_MAX = 24;
const LAST_SEGMENTS = 4;
/** The most segments that one search by bisection reads. */
const BISECTIONS_MAX = 24;

/** Return the runs that produced a model according to its author, each with the attestation that says so. */
export async function findProducingRuns(claims: Claims, model: Artifact): Promise<ProducingRun[]> {
  const references = await listRunReferences(claims, model);
  const found = await Promise.all(references.map(({ by, what }) => resolveRun(claims, by, what, model.before)));
  const resolved = found.filter((maker) => maker !== null);
  return distinct(resolved, ({ run }) => toHex(artifactOf(run).digest));
}

/** Return the author's references to a model's runs: by a segment, a release, or a recorded state that the run reached. */
export async function listRunReferences(claims: Claims, model: Artifact): Promise<{ by: Claim; what: Resource }[]> {
  const author = authorOf(model);
  const listOwn = <T extends Claim>(found: readonly T[]) =>
    claims.effective(
      found.filter((claim) => claim.author === author),
      model.before,
    );
  const own = await listOwn(
    await flatMapAsync(
      ["training-segment:v1", "release:v1"] as const,
      (kind): Promise<Claim[]> => findAttestationsAbout(claims, model, kind),
    ),
  );
  const releases = filterKinds(own, "release:v1");
  // A run that saves its initial weights before it trains did not produce them.
  const trained = await flatMapAsync(filterKinds(own, "training-segment:v1"), async (segment) => {
    if (isOfLaterRun(segment, releases)) return [];
    const [run] = await listOwn(
      await claims.of("training-run:v1", HEAD, digestOf(segment.predicate.run, HEAD), author),
    );
    return hasDigest(run?.predicate.initialWeights, TENSORS, model.digest) ? [] : [segment];
  });
  const named: { by: Claim; what: Resource }[] = [
    ...trained.map((by) => ({ by, what: by.predicate.run })),
    ...releases.flatMap((by) => by.predicate.runs.map((what) => ({ by, what }))),
  ];
  const recorded = filterKinds(model.stated ?? [], "model:v1").flatMap((by) =>
    by.predicate.recorded.map((state) => ({ by, state })),
  );
  const reached = await flatMapAsync(claims.bound(recorded, RUNS_MAX), async ({ by, state }) => {
    const head = digestOf(state.run, HEAD);
    // Checking a state can cost many segments, and adds nothing if the same run is named by its head anyway.
    const isNamed = named.some(({ what }) => head && hasDigest(what, HEAD, head) && !digestOf(what, STATEMENT));
    const [run] = isNamed ? [] : await listOwn(await claims.of("training-run:v1", HEAD, head, author));
    return run && (await reachedState(claims, run, state, model.before)) ? [{ by, what: state.run }] : [];
  });
  const keyOf = (what: Resource) => [HEAD, STATEMENT].map((name) => toHex(digestOf(what, name) ?? new Uint8Array()));
  const all = [...named, ...reached];
  const runs = claims.bound([...new Set(all.map(({ what }) => `${keyOf(what)}`))], RUNS_MAX);
  return all.filter(({ what }) => runs.includes(`${keyOf(what)}`));
}

/** Return whether a segment reached some weights only after a release had said that other runs made them. */
function isOfLaterRun(segment: Segment, releases: readonly Claim<"release:v1">[]): boolean {
  const naming = releases.filter(({ predicate }) => predicate.runs.length);
  const heads = naming.flatMap(({ predicate }) => predicate.runs.map((run) => hexOf(run, HEAD)));
  return naming.some(({ index }) => index < segment.index) && !heads.includes(hexOf(segment.predicate.run, HEAD));
}

/** Resolve a reference to a run (Q6); null if it is ambiguous or unknown. Only a release can name another author's run. */
export async function resolveRun(
  claims: Claims,
  by: Claim,
  what: Resource,
  horizon = Infinity,
): Promise<ProducingRun | null> {
  const { basis, runs } = await listCandidates(claims, by, what, horizon);
  const [run] = runs;
  if (!run || (run.author !== by.author && by.kind !== "release:v1")) return null;
  const copies = runs.filter(({ author }) => author === run.author);
  const isOfOneAuthor = copies.length === runs.length;
  if (basis === "digest" && !isOfOneAuthor) return null;
  return { run, by, basis, binds: basis !== "digest" && isOfOneAuthor, copies };
}

/** Return the runs that a reference may mean: by id, else the citing author's, else other authors' earlier ones. */
async function listCandidates(claims: Claims, by: Claim, what: Resource, horizon: number) {
  const isOwn = ({ author }: Run) => author === by.author;
  const limitOf = (run: Run) => (isOwn(run) ? horizon : by.index);
  const listCounted = (runs: readonly Run[]) =>
    flatMapAsync(inLogOrder(runs), (run) => claims.effective([run], limitOf(run)));
  const preferOwn = (runs: readonly Run[]) => (runs.some(isOwn) ? runs.filter(isOwn) : runs);

  const withId = filterKinds(await claims.entriesOf(digestOf(what, STATEMENT), by.author), "training-run:v1");
  const entries = selectCited(withId, by, what, horizon);
  const head = digestOf(what, HEAD) ?? (entries[0] ? subjectOf(entries[0], HEAD) : null);
  const cited = entries.filter((run) => head && isAbout(run, HEAD, head));
  const byId = await flatMapAsync([...new Set(cited.map(({ author }) => author))], async (author) => {
    const isOfAuthor = (run: Run) => run.author === author;
    const counted = await listCounted(cited.filter(isOfAuthor));
    if (counted.length) return counted;
    // The correction of a run that was withdrawn as an error takes its place.
    return listCounted((await claims.of("training-run:v1", HEAD, head, author)).filter(isOfAuthor));
  });
  if (byId.length) return { basis: "id", runs: inLogOrder(byId) } as const;
  const runs = preferOwn(await listCounted(await findRuns(claims, head, by.author)));
  return { basis: runs.some(isOwn) ? "own" : "digest", runs } as const;
}

/** Return a run's last segments before a log index, newest first, ignoring other authors' segments. */
export async function listLastSegments(claims: Claims, run: Run, before?: number): Promise<Segment[]> {
  const paging = { most: LAST_SEGMENTS, newestFirst: true };
  return readSegments(claims.apart(), run, before === undefined ? paging : { ...paging, after: before });
}

/**
 * Search a long run for a segment that was logged before an index, by bisection, starting with the newest.
 * This assumes that the run was logged in order, so a branch can hide the segment.
 */
export async function searchSegments(
  claims: Claims,
  run: Run,
  before: number,
  locate: (segment: Segment) => "earlier" | "found" | "later",
): Promise<Segment | undefined> {
  let [low, high, next] = [0, before, before];
  for (let count = 0; count < BISECTIONS_MAX && low < high; count++) {
    const [segment] = await readSegments(claims.apart(), run, { most: 1, newestFirst: true, after: next });
    const place = segment ? locate(segment) : "later";
    if (place === "found") return segment;
    if (segment && place === "earlier") high = segment.index;
    else low = next;
    next = Math.ceil((low + high) / 2);
  }
  return undefined;
}

/** Search a long run for a segment that has a step before its end. */
export function searchStep(claims: Claims, run: Run, step: number | bigint, before: number) {
  return searchSegments(claims, run, before, ({ predicate: { firstStep, lastStep } }) =>
    step < firstStep ? "earlier" : step >= lastStep ? "later" : "found",
  );
}

/** Return the runs that a head digest identifies: a run's own head, or the head of one of its segments. */
async function findRuns(claims: Claims, head: Uint8Array | null, citing: string): Promise<Run[]> {
  const [runs, segments] = await Promise.all([
    claims.of("training-run:v1", HEAD, head, citing),
    claims.of("training-segment:v1", HEAD, head, citing),
  ]);
  // Another author's run that only matches by its head cannot flag the citing author's work (Q6).
  const isOwn = ({ author }: Segment) => author === citing;
  const kept = claims.apart().bound(segments, 2, isOwn);
  const dropped = segments.filter((segment) => !kept.includes(segment));
  if (dropped.length) claims.cut({ mayHideFlags: dropped.some(isOwn) });
  const owners = await flatMapAsync(kept, async (segment) => {
    const found = await claims.of("training-run:v1", HEAD, digestOf(segment.predicate.run, HEAD), citing);
    return found.filter((run) => run.author === segment.author);
  });
  return distinct([...runs, ...owners], (run) => run.index);
}

/** Return whether a run reached a state: a segment has its root, or spans its step. */
async function reachedState(
  claims: Claims,
  run: Run,
  { step, paramsRoot }: RecordedState,
  before = Infinity,
): Promise<boolean> {
  const root = digestOf(paramsRoot, TENSORS);
  if (!step || root === null) return false;
  const hasRoot = (segment: Segment) => listCommitted(segment).includes(toHex(root));
  const naming = await claims.mentioning("training-segment:v1", root, run.author);
  if (
    (
      await claims.effective(
        naming.filter((segment) => belongsToRun(segment, run) && hasRoot(segment)),
        before,
      )
    ).length
  )
    return true;
  const { segments, isWhole } = await listSegments(claims, run);
  const commits = (segment: Segment) => segment.index < before && (hasRoot(segment) || mayCommit(segment, step));
  if (segments.some(commits)) return true;
  const found = !isWhole && (await searchStep(claims, run, step, Math.min(before, claims.log.size)));
  if (found && commits(found)) return true;
  if (!isWhole) claims.cut();
  return false;
}

/** Return a run's segments by number. A partly read run does not mark the page as truncated: its sentence says so. */
export async function listSegments(claims: Claims, run: Run, most = SEGMENTS_MAX): Promise<Segments> {
  const view = claims.apart();
  const first = await readSegments(view, run, { most });
  const last = view.isCut ? await listLastSegments(claims, run) : [];
  return { segments: byNumber([...first, ...last]), isWhole: !view.isCut };
}

/** Deduplicate segments, keeping the first entry of each, and sort them by number. */
export function byNumber(segments: readonly Segment[]): Segment[] {
  return distinct(inLogOrder(segments), (segment) => toHex(segment.id)).sort((segment, other) =>
    Number(numberOf(segment) - numberOf(other)),
  );
}

export async function readSegments(claims: Claims, run: Run, paging: Paging): Promise<Segment[]> {
  const digest = subjectOf(run, HEAD);
  const found = digest
    ? await claims.readOwn("training-segment:v1", run.author, { by: "digest", digest, as: ["mention"] }, paging)
    : [];
  return listEffective(
    claims,
    found.filter((segment) => belongsToRun(segment, run)),
  );
}

export function hexOfHead({ predicate }: Segment): string {
  return hexOf(predicate.head, HEAD);
}

export function numberOf({ predicate }: Segment): bigint {
  return BigInt(predicate.number);
}

/** Return whether a segment ends its branch of the run. */
export function isClosed({ predicate: { closed } }: Segment): boolean {
  return closed === "finished" || closed === "aborted";
}

/** Return whether a segment has an update, so that a replay can draw it. A checkpoint or close is a record too. */
export function hasSteps({ predicate: { coverage, records, skipped, seams, closed } }: Segment): boolean {
  if (coverage) return !!coverage.steps;
  return records > Number(skipped ?? 0) + seams.length + Number(closed !== "continues");
}

/** Return the hexadecimal content roots of the weights that a segment commits to at its end. */
export function listCommitted({ predicate, subjects }: Segment): string[] {
  return [predicate.paramsRoot, predicate.checkpoint, ...subjects].flatMap((state) => hexOf(state, TENSORS) || []);
}

/** Return whether a step is inside a segment, before its end, and may have a weight commitment. */
export function mayCommit({ predicate }: Segment, step: number | bigint): boolean {
  const { firstStep, lastStep, coverage, paramsRoot, seams } = predicate;
  const atEnd = paramsRoot && !seams.length ? 1 : 0;
  return firstStep <= step && step < lastStep && (!coverage || (coverage.committed ?? 0) > atEnd);
}

export function belongsToRun(segment: Segment, run: Run): boolean {
  const head = subjectOf(run, HEAD);
  return segment.author === run.author && head !== null && hasDigest(segment.predicate.run, HEAD, head);
}

/** Return the head of a replayed segment. A publisher's is cited by its envelope's ID (PB10), which stays if unknown. */
export function findCitedHead(cited: HasDigests, segments: readonly Segment[]): Uint8Array {
  const digest = digestOf(cited, HEAD) ?? digestOf(cited, STATEMENT) ?? new Uint8Array();
  const relayed = segments.find(({ entry }) => entry.relayed && equal(entry.relayed.envelope.id, digest));
  return (relayed && digestOf(relayed.predicate.head, HEAD)) ?? digest;
}
