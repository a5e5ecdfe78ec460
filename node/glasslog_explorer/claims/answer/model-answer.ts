/** Assemble the answer about a model (AN2), as in `model_answer.py`, and the short one about a pin or dataset. */

import type { WithheldEntry } from "../../search/types.ts";
import { type Sentence, say } from "../../sentences.ts";
import type { Claims } from "../claim-lookup.ts";
import { checkAge } from "../copy-age.ts";
import { toWork } from "../declared-bases.ts";
import type { WeighedResults } from "../result-weighing.ts";
import type { TrainingSummary } from "../training-summary.ts";
import { describeWithheld } from "../withheld-text.ts";
import type { ExaminedClaim, ExaminedPin } from "../work-state.ts";
import { describeEvaluation, type Evaluation } from "./evaluation-row.ts";
import { listOtherClaims } from "./other-claims.ts";
import { describeRemainingRelease, type Flag, flagContest, listReasons } from "./reason-rows.ts";
import type { Recorded } from "./recorded-runs.ts";
import { listTestedWorks, ResultRows } from "./result-rows.ts";
import { type AnswerItem, type ModelAnswer, makeItem, makeRow, type Room, type RowKey, type State } from "./rows.ts";
import { type DataSummary, DeclaredSources, describeDataSummary, listUnstated } from "./source-rows.ts";
import { TrainingRow } from "./training-row.ts";
import { WorkNames } from "./work-names.ts";

/** The most withheld entries that an answer names. */
const WITHHELD_MAX = 2;

/** What an answer says about a model beside its state and its flags. */
export interface AnswerFacts {
  training: TrainingSummary;
  results: WeighedResults;
  recorded: Recorded;
  evaluation: Evaluation | null;
  summary: DataSummary | null;
}

/** Return the answer about a model that the log has attestations or findings about. `claims` found the facts. */
export async function writeModelAnswer(
  claims: Claims,
  examined: ExaminedClaim,
  facts: AnswerFacts,
  room: Room,
): Promise<ModelAnswer> {
  const { lineage, competing } = examined;
  const model = facts.results.work;
  const sources = new DeclaredSources(lineage, facts.training);
  const names = new WorkNames(model, [...sources.listWorks(), ...listTestedWorks(facts.results)]);
  const results = new ResultRows(facts.results, names, room);
  const training = new TrainingRow(lineage, facts.results, facts.recorded, room);
  const flags = listFlags(examined);
  // A replay or an evaluation may be unread although nothing that could flag the model is.
  const isAllRead = !examined.isPartlyRead && !claims.mayHideFlags;

  const flagging = new Set(flags.flatMap(({ indices }) => indices));
  // What a limit hides of another author's claim decides nothing about this one.
  const otherClaims = await listOtherClaims(claims.apart(), model, competing, flagging, room);
  const ofSameWeights = new Set(otherClaims.flatMap(({ indices }) => indices));
  const reasons = await listReasons(claims, flags, room, { results, ofSameWeights });
  if (isAllRead) reasons.push(...(await describeRemainingRelease(claims, model, flags)));

  const madeFrom = sources.describe(names, room);
  if (facts.summary && sources.data.length === 0) madeFrom.push(describeDataSummary(facts.summary, room));
  const evaluation = facts.evaluation && describeEvaluation(facts.evaluation, lineage, examined.all.flags);
  let unstated: AnswerItem[] = [];
  if (isAllRead && !examined.isUnclaimed) {
    const stated = { hasRun: training.hasRun, hasSummary: facts.summary !== null, hasResult: evaluation !== null };
    unstated = await listUnstated(claims, lineage, sources, facts.training, stated);
  }
  // Any of the look-ups above may have met a stub, and then no absence is known (WH5).
  if (claims.withheld.length > 0) unstated = [];

  return assemble(examined.state, nameClaim(examined), [
    ["why", [...reasons, ...listDoubts(claims, examined, say("answer.why.unclaimed"))]],
    ["other-claims", otherClaims],
    ["made-from", madeFrom],
    ["training", training.describe({ isAllRead })],
    ["tests", results.listTests()],
    ["evaluation", evaluation ? [evaluation] : []],
    ["statements", results.listStatements()],
    ["not-stated", unstated],
  ]);
}

/** Return the answer about a dataset that an author attests. */
export async function writeDatasetAnswer(claims: Claims, examined: ExaminedClaim, room: Room): Promise<ModelAnswer> {
  const reasons = await listReasons(claims, listFlags(examined), room);
  return assemble(examined.state, nameClaim(examined), [["why", [...reasons, ...listDoubts(claims, examined)]]]);
}

/** Return the answer about a pin: what the log has against it, and against the first claim on its weights. */
export async function writePinAnswer(claims: Claims, examined: ExaminedPin, room: Room): Promise<ModelAnswer> {
  const { state, name, thing, warnings, weights } = examined;
  const told = new Set(warnings.flatMap(({ indices }) => indices));
  const ofWeights = (weights ? listFlags(weights) : []).filter(({ indices }) => !told.has(indices[0] ?? -1));
  const reasons = await listReasons(claims, [...warnings, ...ofWeights], room);

  const isUnclaimed = weights?.isUnclaimed ?? true;
  const unclaimed = state === "unknown" && isUnclaimed ? say("answer.unknown.pinned") : undefined;
  const doubts = listDoubts(claims, { ...examined, isUnclaimed }, unclaimed);
  const isSound = warnings.length === 0 && !examined.isCut && checkAge(claims.log) === null;
  return assemble(state, say("answer.name.pin", { name, author: thing.pinned?.by ?? "" }), [
    ["why", [...reasons, ...doubts]],
    ["pin", isSound ? [makeItem([say("answer.pin.sound")])] : []],
  ]);
}

/** Return the answer if nothing was found about some weights. `isSearched`: the whole log was searched. */
export function writeUnknown(
  root: Uint8Array,
  { isSearched, withheld = [] }: { isSearched: boolean; withheld?: readonly WithheldEntry[] },
): ModelAnswer {
  const reason = makeItem([say(isSearched ? "answer.why.nothing" : "answer.unknown.partial")]);
  const reasons = withheld.length ? listWithheld(withheld) : [reason];
  return assemble("unknown", toWork(root, undefined).name, [["why", reasons]]);
}

function assemble(state: State, name: Sentence | string, rows: [RowKey, AnswerItem[]][]): ModelAnswer {
  return {
    state,
    heading: say("answer.heading", { state: say(`answer.state.${state}`), name }),
    rows: rows.filter(([, items]) => items.length > 0).map(([key, items]) => makeRow(key, items)),
    caveat: say("answer.caveat"),
  };
}

function listFlags({ competing, all }: ExaminedClaim): Flag[] {
  return [...flagContest(competing), ...all.flags];
}

function nameClaim({ name, work: { author } }: ExaminedClaim): Sentence {
  if (author === undefined) return name;
  return say("finding.with-author", { name, author });
}

type Doubted = Pick<ExaminedClaim, "state" | "withheld" | "isPartlyRead" | "isUnclaimed">;

/** Return why the log may have more against a work than its flags. `unclaimed` says that no author claims it. */
function listDoubts(claims: Claims, work: Doubted, unclaimed?: Sentence): AnswerItem[] {
  const doubts: AnswerItem[] = [];
  if (work.withheld.length > 0) doubts.push(...listWithheld(work.withheld));
  else if (work.isPartlyRead) doubts.push(makeItem([say("answer.why.unread")]));
  else if (work.isUnclaimed && unclaimed) doubts.push(makeItem([unclaimed]));

  const tooOld = checkAge(claims.log);
  if (work.state === "unknown" && tooOld) doubts.push(makeItem([tooOld]));
  return doubts;
}

function listWithheld(entries: readonly WithheldEntry[]): AnswerItem[] {
  return entries.slice(0, WITHHELD_MAX).map((entry) => makeItem([describeWithheld(entry)], [entry.index]));
}
