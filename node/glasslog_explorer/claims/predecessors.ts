/** Follow the weights from one run of an author to the next, as `run_history.py` does (claims.md, Q21). */

import { equal, fromHex } from "../verifier/bytes.ts";
import { artifactKey, artifactOf, authorOf } from "./artifact.ts";
import { resolve } from "./attribution.ts";
import {
  digestOf,
  distinct,
  flatMapAsync,
  type HasDigests,
  HEAD,
  hasDigest,
  hexOf,
  inLogOrder,
  isAbout,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { findProducingRuns, listCommitted, listSegments, type Run, type Segment } from "./runs.ts";
import { findStage } from "./stage.ts";

/** A longer cycle of runs keeps its last link, and every traversal still visits each run once. */
const CYCLE_MAX = 16;
/** The most runs that are read because a model places some initial weights inside one of their segments. */
const RECORDING_RUNS_MAX = 8;

/** The run whose segment commits to the `weights` from which another run starts. The log shows that since `loggedAt`. */
export interface Predecessor {
  run: Run;
  segment: Segment;
  weights: Uint8Array;
  loggedAt: number;
}

/**
 * Return the author's earlier run that trained a run's initial weights, in the log before an index.
 *
 * The first that the log shows counts, even if it is withdrawn as an error, so that no later entry changes the answer.
 * Of links that form a cycle, the one that was logged last does not count.
 */
export async function findPredecessor(claims: Claims, run: Run, before = Infinity): Promise<Predecessor | undefined> {
  const found = await findProducer(claims, run, before);
  if (!found) return undefined;
  const loggedAt = Math.max(run.index, found.loggedAt);
  let later = run;
  let link: Predecessor | undefined = found;
  for (let count = 0; count < CYCLE_MAX && link && Math.max(later.index, link.loggedAt) <= loggedAt; count++) {
    if (isSameRun(link.run, run)) return undefined;
    later = link.run;
    link = await findProducer(claims, later, before);
  }
  return found;
}

async function findProducer(claims: Claims, { author, predicate }: Run, before: number) {
  const weights = digestOf(predicate.initialWeights, TENSORS);
  if (!weights) return undefined;
  const view = claims.apart();
  const naming = await view.byAuthor("training-segment:v1", author, weights, ["subject", "mention"]);
  const root = artifactKey({ digest: weights });
  const findTrainingRun = async (reference: HasDigests) => {
    const head = digestOf(reference, HEAD);
    const runs = head ? await claims.byAuthor("training-run:v1", author, head, ["subject"]) : [];
    const run = runs.find((each) => head && isAbout(each, HEAD, head));
    return run && !hasDigest(run.predicate.initialWeights, TENSORS, weights) ? [run] : [];
  };
  const toPredecessor = (run: Run, segment: Segment, loggedAt: number): Predecessor => ({
    run,
    segment,
    weights,
    loggedAt: Math.max(run.index, loggedAt),
  });
  const committing = naming.filter((segment) => listCommitted(segment).includes(root));
  const atEnds = await flatMapAsync(committing, async (segment) =>
    (await findTrainingRun(segment.predicate.run)).map((run) => toPredecessor(run, segment, segment.index)),
  );
  // The weights may also be those of a step inside a segment, which their model attestation names.
  const models = (await claims.ofWeights("model:v1", author, weights)).filter(({ index }) => index < before);
  const states = models.flatMap((model) => model.predicate.recorded);
  const own = states.filter(({ paramsRoot }) => hasDigest(paramsRoot, TENSORS, weights));
  const named = distinct(own, ({ run }) => hexOf(run, HEAD));
  const recording = await flatMapAsync(claims.bound(named, RECORDING_RUNS_MAX), ({ run }) => findTrainingRun(run));
  const inside = await flatMapAsync(recording, async (run) => {
    // No model that is logged after the segment can show the weights earlier.
    const isShown = (found: Predecessor) => isSameRun(found.run, run) && found.segment.index < (models[0]?.index ?? 0);
    const { ends = [] } = atEnds.some(isShown) ? {} : await findStage(claims.logged(), run, new Set([root]));
    const end = ends.findLast((each) => each.root === root);
    return end ? [toPredecessor(run, end.segment, end.loggedAt)] : [];
  });
  const producers = [...atEnds, ...inside];
  const [first] = producers
    .filter(({ loggedAt }) => loggedAt < before)
    .sort((one, other) => one.loggedAt - other.loggedAt || one.segment.index - other.segment.index);
  // An unread segment was logged after all that were read, so it matters only if none of those is as early.
  if (view.isCut && (first?.loggedAt ?? before) > (naming.at(-1)?.index ?? 0)) claims.cut();
  return first;
}

/** Return a run's predecessor, unless the parent model that the run declares already leads there. */
export async function findContinuedRun(claims: Claims, run: Run, before = Infinity): Promise<Predecessor | undefined> {
  const found = await findPredecessor(claims, run, before);
  const parent = found && run.predicate.parent && (await resolve(claims, run, "model", run.predicate.parent, before));
  if (!found || !parent) return found;
  const [model, other] = parent.candidates;
  const binds = (parent.basis === "id" || parent.basis === "own") && !other;
  if (!model || !binds || !equal(model.digest, found.weights) || authorOf(model) !== run.author) return found;
  const producing = await findProducingRuns(claims, model);
  return producing.some((each) => isSameRun(each.run, found.run)) ? undefined : found;
}

/** Return the runs that continue a run. A long run has too many roots to look up, so its author's runs are read. */
export async function listContinuingRuns(claims: Claims, run: Run): Promise<Run[]> {
  const { author } = run;
  const { segments, isWhole } = await listSegments(claims.logged(), run);
  const models = await claims.apart().byAuthor("model:v1", author, artifactOf(run).digest, ["mention"]);
  const states = models.flatMap(({ predicate }) =>
    predicate.recorded.map(({ paramsRoot }) => hexOf(paramsRoot, TENSORS)),
  );
  const roots = new Set([...segments.flatMap(listCommitted), ...states.filter(Boolean)]);
  const candidates = isWhole
    ? await flatMapAsync([...roots], (root) => claims.byAuthor("training-run:v1", author, fromHex(root), ["mention"]))
    : await claims.read("training-run:v1", { by: "author", author });
  const continuing = await flatMapAsync(await claims.effective(inLogOrder(candidates)), async (later) => {
    const found = await findContinuedRun(claims, later);
    return found && later.author === author && isSameRun(found.run, run) ? [later] : [];
  });
  return distinct(continuing, (later) => artifactKey(artifactOf(later)));
}

function isSameRun(one: Run, other: Run): boolean {
  return equal(artifactOf(one).digest, artifactOf(other).digest);
}
