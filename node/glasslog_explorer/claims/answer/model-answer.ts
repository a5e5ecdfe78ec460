/** Decide a model's state, and assemble the rows of its answer (AN1, AN2), as in `model_answer.py`. */

import type { WithheldEntry } from "../../search/types.ts";
import { type Sentence, say } from "../../sentences.ts";
import type { Claims } from "../claim-lookup.ts";
import { type LoggedWork, toWork } from "../declared-bases.ts";
import type { Recorded } from "../headline.ts";
import type { Lineage } from "../lineage.ts";
import type { WeighedResults } from "../result-weighing.ts";
import type { TrainingSummary } from "../training-summary.ts";
import type { Card, CompetingClaims, Warning } from "../types.ts";
import { describeWithheld } from "../withheld-text.ts";
import { listOtherClaims } from "./other-claims.ts";
import { describeRemainingRelease, type Flag, flagContest, listReasons } from "./reason-rows.ts";
import { listTestedWorks, ResultRows } from "./result-rows.ts";
import { type AnswerItem, type ModelAnswer, makeItem, makeRow, type RowKey, type State } from "./rows.ts";
import { type Cards, DeclaredSources, describeDataSummary, describeEvaluation, listUnstated } from "./source-rows.ts";
import { TrainingRow } from "./training-row.ts";
import { formatTitle, WorkNames } from "./work-names.ts";

/** The most withheld entries that an answer names. */
const WITHHELD_MAX = 2;

/** What a page found about a model, which is `results.work`. */
export interface AnswerFacts {
  lineage: Lineage;
  training: TrainingSummary;
  results: WeighedResults;
  recorded: Recorded;
  cards: readonly Card[];
  competing: CompetingClaims;
  /** All its flags besides `contested` (Q17). */
  flags: readonly Warning[];
  /** A limit left something unread that could flag the model. */
  isPartlyRead: boolean;
  /** Why the copy of the log is not known to be recent enough; null if it is. */
  tooOld: Sentence | null;
}

/** Return the answer about a model that the log has attestations or findings about. `claims` found the facts. */
export async function writeAnswer(claims: Claims, facts: AnswerFacts): Promise<ModelAnswer> {
  const model = facts.results.work;
  const sources = new DeclaredSources(facts.lineage, facts.training);
  const names = new WorkNames(model, [...sources.listWorks(), ...listTestedWorks(facts.results)]);
  const results = new ResultRows(facts.results, names);
  const training = new TrainingRow(facts.lineage, facts.results, facts.recorded);
  const cards = Object.fromEntries(facts.cards.map((card) => [card.key, card])) as Cards;
  const flags = [...flagContest(facts.competing), ...facts.flags];
  // A replay or an evaluation may be unread although nothing that could flag the model is.
  const isAllRead = !facts.isPartlyRead && !claims.mayHideFlags;

  const flagging = new Set(flags.flatMap(({ indices }) => indices));
  // What a limit hides of another author's claim decides nothing about this one.
  const otherClaims = await listOtherClaims(claims.apart(), model, facts.competing, flagging);
  const ofSameWeights = new Set(otherClaims.flatMap(({ indices }) => indices));
  const reasons = await listReasons(claims, flags, results, ofSameWeights);
  if (isAllRead) reasons.push(...(await describeRemainingRelease(claims, model, flags)));
  let unstated: AnswerItem[] = [];
  if (isAllRead && model.author !== undefined)
    unstated = await listUnstated(claims, facts.lineage, sources, cards, facts.training, training);
  // Any of the look-ups above may have met a stub (WH5).
  const withheld = listWithheld(claims.withheld);
  if (withheld.length) {
    unstated = [];
    reasons.push(...withheld);
  } else if (facts.isPartlyRead) reasons.push(makeItem([say("answer.why.unread")]));
  else if (model.author === undefined) reasons.push(makeItem([say("answer.why.unclaimed")]));
  const isPartlyRead = facts.isPartlyRead || withheld.length > 0;
  const state = claims.mayLiftFlags ? "unknown" : decideState(flags, { ...facts, isPartlyRead });
  if (state === "unknown" && facts.tooOld) reasons.push(makeItem([facts.tooOld]));

  const rows: [RowKey, AnswerItem[]][] = [
    ["why", reasons],
    ["other-claims", otherClaims],
    ["made-from", [...sources.describe(names), ...(await describeDataSummary(claims, sources, cards.data))]],
    ["training", training.describe({ isAllRead })],
    ["tests", results.listTests()],
    ["evaluation", await describeEvaluation(claims, cards.result)],
    ["statements", results.listStatements()],
    ["not-stated", unstated],
  ];
  return {
    state,
    heading: writeHeading(state, model),
    rows: rows.filter(([, items]) => items.length > 0).map(([key, items]) => makeRow(key, items)),
    caveat: say("answer.caveat"),
  };
}

/** Return the answer if nothing was found about some weights. `isSearched`: the whole log was searched. */
export function writeUnknown(
  root: Uint8Array,
  { isSearched, withheld = [] }: { isSearched: boolean; withheld?: readonly WithheldEntry[] },
): ModelAnswer {
  const reason = makeItem([say(isSearched ? "answer.why.nothing" : "answer.unknown.partial")]);
  const heading = say("answer.heading", { state: say("answer.state.unknown"), name: toWork(root, undefined).name });
  const reasons = withheld.length ? listWithheld(withheld) : [reason];
  return { state: "unknown", heading, rows: [makeRow("why", reasons)], caveat: say("answer.caveat") };
}

function listWithheld(entries: readonly WithheldEntry[]): AnswerItem[] {
  return entries.slice(0, WITHHELD_MAX).map((entry) => makeItem([describeWithheld(entry)], [entry.index]));
}

function decideState(flags: readonly Flag[], { results, isPartlyRead, tooOld }: AnswerFacts): State {
  if (flags.some(({ kind }) => kind === "withdrawn")) return "withdrawn";
  if (flags.length > 0) return "flagged";
  // Nobody has declared a lineage for an unclaimed model, so nothing of it was checked.
  if (isPartlyRead || tooOld || results.work.author === undefined) return "unknown";
  return "not-flagged";
}

function writeHeading(state: State, { name, version, author }: LoggedWork): Sentence {
  let title = formatTitle(name, version);
  if (author !== undefined) title = say("finding.with-author", { name: title, author });
  return say("answer.heading", { state: say(`answer.state.${state}`), name: title });
}
