/**
 * Find the training runs that produced a model, and summarise their segments. A segment counts only for its own
 * author's run (Q5, Q6).
 */

import { type Said, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { about, authorOf, type Part } from "./artifact.ts";
import { type Claim, digestOf, distinct, gather, HEAD, has, only, subjectOf, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { RecordedState } from "./declarations.ts";
import { cut, inRow } from "./formatting.ts";
import type { Told } from "./types.ts";

export type Run = Claim<"training-run:v1">;
type Segment = Claim<"training-segment:v1">;

/** The most runs that are looked up as producers of one model. */
const RUNS_MAX = 8;
/** Of a run with more segments, the first so many and the last few are read. */
const SEGMENTS_MAX = 24;
const LAST_SEGMENTS = 4;

/**
 * Return the runs that a model's author says gave it, each with what says so: a segment, a release, or the model's own
 * attestation. Only a release can name another author's run, and only if one author had entered that run before.
 */
export async function findMakers(claims: Claims, model: Part): Promise<{ run: Run; by: Claim }[]> {
  const author = authorOf(model);
  const found = await gather(
    ["training-segment:v1", "release:v1"] as const,
    (kind): Promise<Claim[]> => about(claims, model, kind),
  );
  const own = await claims.effective(
    found.filter((claim) => claim.author === author),
    model.before,
  );
  const [segments, releases] = [only(own, "training-segment:v1"), only(own, "release:v1")];
  const named: { by: Claim; head: Uint8Array | null; state?: RecordedState }[] = [
    ...segments.map((by) => ({ by, head: digestOf(by.said.run, HEAD) })),
    ...releases.flatMap((by) => by.said.runs.map((one) => ({ by, head: digestOf(one, HEAD) }))),
    ...only(model.stated ?? [], "model:v1").flatMap((by) =>
      by.said.recorded.map((state) => ({ by, head: digestOf(state.run, HEAD), state })),
    ),
  ];
  const sought = distinct(named, ({ by, head, state }) => state ?? `${by.kind} ${head && toHex(head)}`);
  const pairs = await gather(claims.bound(sought, RUNS_MAX), async ({ by, head, state }) => {
    const runs = await (state ? claims.of("training-run:v1", HEAD, head, author) : findRuns(claims, head));
    const [ownRun] = await claims.effective(
      runs.filter((run) => run.author === author),
      model.before,
    );
    const others = ownRun || by.kind !== "release:v1" ? [] : await claims.effective(runs, by.index);
    const run = ownRun ?? (others.every((other) => other.author === others[0]?.author) ? others[0] : undefined);
    return run ? [{ run, by, state }] : [];
  });
  const known = new Set(pairs.filter(({ state }) => !state).map(({ run }) => run.index));
  const borne = await gather(pairs, async ({ run, by, state }) =>
    !state || (!known.has(run.index) && (await cameTo(claims, run, state))) ? [{ run, by }] : [],
  );
  return distinct(borne, ({ run }) => run.index);
}

/** Return the last segments that name a run, newest first, as far as they are its own. */
export async function listLastSegments(claims: Claims, run: Run): Promise<Segment[]> {
  return readSegments(claims.apart(), run, { most: LAST_SEGMENTS, newestFirst: true });
}

/** Describe how far a run is recorded, and whether segments are missing. Null if none was found. */
export async function describeSteps(claims: Claims, run: Run): Promise<Told | null> {
  const { segments, isWhole } = await listSegments(claims, run);
  const last = segments.at(-1);
  if (last === undefined) return null;
  const { number, lastStep, closed } = last.said;
  const numbers = new Set(segments.map((one) => BigInt(one.said.number)).filter((one) => one > 0n));
  const count = BigInt(number) - BigInt(numbers.size);
  const gaps: Said = count > 0n ? say("site.claims.run.gaps", { count }) : say("site.claims.run.whole");
  const said = inRow(
    say("site.claims.run.steps", { author: run.author, name: cut(run.said.name), step: lastStep, count: number }),
    isWhole ? gaps : say("site.claims.run.unread"),
    segments.some((one) => one.said.seams.some((seam) => seam.kind === "gap")) && say("site.claims.run.lost"),
    closed === "finished" || closed === "aborted"
      ? say(`site.claims.run.${closed}`)
      : isWhole && say("site.claims.run.open"),
  );
  return { said, indices: segments.map((one) => one.index) };
}

/** Return the runs that a head names: a run by its own, or by the head of one of its segments. */
async function findRuns(claims: Claims, head: Uint8Array | null): Promise<Run[]> {
  const [runs, segments] = await Promise.all([
    claims.of("training-run:v1", HEAD, head),
    claims.of("training-segment:v1", HEAD, head),
  ]);
  const owners = await gather(claims.bound(segments, 2), async (segment) => {
    const found = await claims.of("training-run:v1", HEAD, digestOf(segment.said.run, HEAD));
    return found.filter((run) => run.author === segment.author);
  });
  return distinct([...runs, ...owners], (run) => run.index);
}

/** Return whether a run came to a state: a segment has its root, or goes over its step. */
async function cameTo(claims: Claims, run: Run, { step, paramsRoot }: RecordedState): Promise<boolean> {
  const root = digestOf(paramsRoot, TENSORS);
  if (!step || root === null) return false;
  const hasRoot = ({ said, subjects }: Segment) =>
    [said.paramsRoot, said.checkpoint, ...subjects].some((one) => has(one, TENSORS, root));
  const naming = await claims.mentioning("training-segment:v1", root);
  if ((await claims.effective(naming.filter((one) => isOf(one, run) && hasRoot(one)))).length) return true;
  const { segments, isWhole } = await listSegments(claims, run);
  if (segments.some((one) => hasRoot(one) || (one.said.firstStep <= step && step < one.said.lastStep))) return true;
  if (!isWhole) claims.cut();
  return false;
}

/** Return a run's segments by number. A partly read run does not mark the page as truncated: its sentence says so. */
async function listSegments(claims: Claims, run: Run): Promise<{ segments: Segment[]; isWhole: boolean }> {
  const mine = claims.apart();
  const first = await readSegments(mine, run, { most: SEGMENTS_MAX });
  const all = distinct([...first, ...(mine.isCut ? await listLastSegments(claims, run) : [])], (one) => toHex(one.id));
  const segments = all.sort(
    (one, other) => Number(one.said.number) - Number(other.said.number) || one.index - other.index,
  );
  return { segments, isWhole: !mine.isCut };
}

async function readSegments(claims: Claims, run: Run, paging: { most: number; newestFirst?: boolean }) {
  const digest = subjectOf(run, HEAD);
  const found = digest
    ? await claims.read("training-segment:v1", { by: "digest", digest, as: ["mention"] }, paging)
    : [];
  return claims.effective(found.filter((one) => isOf(one, run)));
}

function isOf(segment: Segment, run: Run): boolean {
  const head = subjectOf(run, HEAD);
  return segment.author === run.author && head !== null && has(segment.said.run, HEAD, head);
}
