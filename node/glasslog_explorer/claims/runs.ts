/**
 * Find the training runs that produced a model, and summarise their segments. A segment counts only for its own
 * author's run (Q5, Q6).
 */

import type { Paging } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { type Artifact, authorOf, findAttestationsAbout } from "./artifact.ts";
import { listEffective } from "./bulk.ts";
import {
  type Claim,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  HEAD,
  hasDigest,
  onlyPublisher,
  subjectOf,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { describeCoverage } from "./coverage.ts";
import type { RecordedState } from "./declarations.ts";
import { joinSentences, truncate } from "./formatting.ts";
import type { CitedSentence } from "./types.ts";

export type Run = Claim<"training-run:v1">;
export type Segment = Claim<"training-segment:v1">;

/** Segments of one run by number. Unless `isWhole`, the log may have others. */
export interface Segments {
  segments: Segment[];
  isWhole: boolean;
}

/** The most runs that are looked up as producers of one model. */
const RUNS_MAX = 8;
/** For a run with more segments, only this many from the start and the last few are read. */
export const SEGMENTS_MAX = 24;
const LAST_SEGMENTS = 4;

/**
 * Return the runs that produced a model according to its author, each with the attestation that says so: a segment, a
 * release or the model's own. Only a release can name another author's run, if exactly one author attested it earlier.
 */
export async function findProducingRuns(claims: Claims, model: Artifact): Promise<{ run: Run; by: Claim }[]> {
  const author = authorOf(model);
  const found = await flatMapAsync(
    ["training-segment:v1", "release:v1"] as const,
    (kind): Promise<Claim[]> => findAttestationsAbout(claims, model, kind),
  );
  const own = await claims.effective(
    found.filter((claim) => claim.author === author),
    model.before,
  );
  const [segments, releases] = [filterKinds(own, "training-segment:v1"), filterKinds(own, "release:v1")];
  const named: { by: Claim; head: Uint8Array | null; state?: RecordedState }[] = [
    ...segments.map((by) => ({ by, head: digestOf(by.predicate.run, HEAD) })),
    ...releases.flatMap((by) => by.predicate.runs.map((resource) => ({ by, head: digestOf(resource, HEAD) }))),
    ...filterKinds(model.stated ?? [], "model:v1").flatMap((by) =>
      by.predicate.recorded.map((state) => ({ by, head: digestOf(state.run, HEAD), state })),
    ),
  ];
  const sought = distinct(named, ({ by, head, state }) => state ?? `${by.kind} ${head && toHex(head)}`);
  const pairs = await flatMapAsync(claims.bound(sought, RUNS_MAX), async ({ by, head, state }) => {
    const runs = await (state
      ? claims.of("training-run:v1", HEAD, head, author)
      : findRuns(claims, head, onlyPublisher(author)));
    const [ownRun] = await claims.effective(
      runs.filter((run) => run.author === author),
      model.before,
    );
    const others = ownRun || by.kind !== "release:v1" ? [] : await claims.effective(runs, by.index);
    const run = ownRun ?? (others.every((other) => other.author === others[0]?.author) ? others[0] : undefined);
    return run ? [{ run, by, state }] : [];
  });
  const known = new Set(pairs.filter(({ state }) => !state).map(({ run }) => run.index));
  const supported = await flatMapAsync(pairs, async ({ run, by, state }) =>
    !state || (!known.has(run.index) && (await reachedState(claims, run, state))) ? [{ run, by }] : [],
  );
  return distinct(supported, ({ run }) => run.index);
}

/** Return a run's last segments, newest first, ignoring other authors' segments. */
export async function listLastSegments(claims: Claims, run: Run): Promise<Segment[]> {
  return readSegments(claims.apart(), run, { most: LAST_SEGMENTS, newestFirst: true });
}

/** Describe how far a run is recorded, and whether segments are missing. Null if none was found. */
export async function describeSteps(claims: Claims, run: Run): Promise<CitedSentence | null> {
  return summarizeSegments(run, await listSegments(claims, run));
}

export function summarizeSegments(run: Run, { segments, isWhole }: Segments): CitedSentence | null {
  const last = segments.at(-1);
  if (last === undefined) return null;
  const { number, lastStep, closed } = last.predicate;
  const numbers = new Set(segments.map((segment) => BigInt(segment.predicate.number)).filter((number) => number > 0n));
  const count = BigInt(number) - BigInt(numbers.size);
  const gaps: Sentence = count > 0n ? say("site.claims.run.gaps", { count }) : say("site.claims.run.whole");
  const sentence = joinSentences(
    say("site.claims.run.steps", {
      author: run.author,
      name: truncate(run.predicate.name),
      step: lastStep,
      count: number,
    }),
    isWhole ? gaps : say("site.claims.run.unread"),
    segments.some((segment) => segment.predicate.seams.some((seam) => seam.kind === "gap")) &&
      say("site.claims.run.lost"),
    closed === "finished" || closed === "aborted"
      ? say(`site.claims.run.${closed}`)
      : isWhole && say("site.claims.run.open"),
  );
  return { sentence, indices: segments.map((segment) => segment.index) };
}

/** Describe how often a run hashed its weights, in one sentence; none if no segment states it (C6). */
export async function describeRunCoverage(claims: Claims, run: Run): Promise<Sentence[]> {
  const { segments, isWhole } = await listSegments(claims, run);
  const stated = new Map(
    segments.flatMap(({ predicate: { number, coverage, seams } }) => {
      const gaps = seams.filter((seam) => seam.kind === "gap").length;
      return coverage ? [[number, gaps > (coverage.gaps ?? 0) ? { ...coverage, gaps } : coverage] as const] : [];
    }),
  );
  const last = segments.at(-1)?.predicate;
  if (last === undefined || !stated.size) return [];
  const isClosed = last.closed === "finished" || last.closed === "aborted";
  const isPartial = !isWhole || !isClosed || stated.size < segments.length || stated.size < last.number;
  const coverage = describeCoverage([...stated.values()], isPartial);
  return [say("coverage.run", { author: run.author, name: truncate(run.predicate.name), coverage })];
}

/** Return the runs that a head digest identifies: a run's own head, or the head of one of its segments. */
async function findRuns(claims: Claims, head: Uint8Array | null, publisher: string | null): Promise<Run[]> {
  const [runs, segments] = await Promise.all([
    claims.of("training-run:v1", HEAD, head, publisher),
    claims.of("training-segment:v1", HEAD, head, publisher),
  ]);
  const owners = await flatMapAsync(claims.bound(segments, 2), async (segment) => {
    const found = await claims.of("training-run:v1", HEAD, digestOf(segment.predicate.run, HEAD), publisher);
    return found.filter((run) => run.author === segment.author);
  });
  return distinct([...runs, ...owners], (run) => run.index);
}

/** Return whether a run reached a state: a segment has its root, or spans its step. */
async function reachedState(claims: Claims, run: Run, { step, paramsRoot }: RecordedState): Promise<boolean> {
  const root = digestOf(paramsRoot, TENSORS);
  if (!step || root === null) return false;
  const hasRoot = ({ predicate, subjects }: Segment) =>
    [predicate.paramsRoot, predicate.checkpoint, ...subjects].some((resource) => hasDigest(resource, TENSORS, root));
  const naming = await claims.mentioning("training-segment:v1", root, onlyPublisher(run.author));
  if ((await claims.effective(naming.filter((segment) => belongsToRun(segment, run) && hasRoot(segment)))).length)
    return true;
  const { segments, isWhole } = await listSegments(claims, run);
  const mayCommit = ({ predicate: { firstStep, lastStep, coverage, paramsRoot, seams } }: Segment) =>
    firstStep <= step &&
    step < lastStep &&
    (!coverage || (coverage.committed ?? 0) > (paramsRoot && !seams.length ? 1 : 0));
  if (segments.some((segment) => hasRoot(segment) || mayCommit(segment))) return true;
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

/** Deduplicate segments, and sort them by number. */
export function byNumber(segments: readonly Segment[]): Segment[] {
  return distinct(segments, (segment) => toHex(segment.id)).sort(
    (segment, other) =>
      Number(segment.predicate.number) - Number(other.predicate.number) || segment.index - other.index,
  );
}

export async function readSegments(claims: Claims, run: Run, paging: Paging): Promise<Segment[]> {
  const digest = subjectOf(run, HEAD);
  const found = digest
    ? await claims.read(
        "training-segment:v1",
        { by: "digest", digest, as: ["mention"], from: onlyPublisher(run.author) ?? undefined },
        paging,
      )
    : [];
  return listEffective(
    claims,
    found.filter((segment) => belongsToRun(segment, run)),
  );
}

export function belongsToRun(segment: Segment, run: Run): boolean {
  const head = subjectOf(run, HEAD);
  return segment.author === run.author && head !== null && hasDigest(segment.predicate.run, HEAD, head);
}
