/** List the events in a model's history, each with a short label and a full sentence. */

import { type Sentence, say } from "../sentences.ts";
import { describeCheck, findDependent, isOfOwnRun, listOwnRuns, type ModelFacts } from "./answers.ts";
import { type Artifact, artifactKey, artifactOf, asShown } from "./artifact.ts";
import { type Claim, filterKinds, inLogOrder } from "./claim.ts";
import { joinSentences, truncate } from "./formatting.ts";
import { matches } from "./replay-weighing.ts";
import type { Stage } from "./stage.ts";
import { describeSteps } from "./stage-text.ts";
import { describeKind, summarizeClaim } from "./summaries.ts";
import type { CitedSentence, TimelineEvent, Warning } from "./types.ts";

type Moment = TimelineEvent & CitedSentence;

/** Return the timeline in log order. The segments of a run that led to the model form one event, at the last of them. */
export function buildTimeline(known: ModelFacts, warnings: readonly Warning[]): Moment[] {
  const { lineage, first, stated, bars, replays, withdrawals, examinations, retracted } = known;
  const [dependent, flagged] = [findDependent(known), new Set(warnings.map(({ indices }) => indices[0]))];
  const [root, runs] = [artifactKey(lineage.root), listOwnRuns(lineage)];
  const made = new Set([root, ...runs]);
  const inputs = lineage.edges.filter(({ target }) => made.has(artifactKey(target)));
  const near = new Set([root, ...inputs.map(({ source }) => artifactKey(source))]);
  const at = (claim: Claim, sentence?: Sentence, isOwn = true, tone: Moment["tone"] = "stated"): Moment => ({
    kind: describeKind(claim.kind),
    title: truncate(nameEvent(claim)),
    sentence: sentence ?? say("site.claims.quoting", { author: claim.author, text: summarizeClaim(claim) }),
    tone: flagged.has(claim.index) ? "flagged" : tone,
    isOwn,
    index: claim.index,
    indices: [claim.index],
  });
  const toneOf = (check: Claim) => {
    const replay = known.weighed.find(({ claim }) => claim.index === check.index);
    const isConfirming = replay?.weight === "counts" && matches(replay);
    return dependent.includes(check) ? "stated" : isConfirming && !retracted.has(check.index) ? "checked" : "plain";
  };
  const releases = filterKinds(stated, "release:v1").filter(({ author }) => author === first.author);
  return inLogOrder([
    ...lineage.parts.flatMap((part) => {
      const work = (part === lineage.root ? asShown(part) : part).stated?.[0];
      return work ? at(work, describeAttestation(work), near.has(artifactKey(part))) : [];
    }),
    ...[...bars.values(), ...releases, ...withdrawals].map((claim) => at(claim)),
    ...filterKinds(stated, "evaluation:v1", "finding:v1", "audit-report:v1").map((check) =>
      at(check, describeCheck(check, known), true, toneOf(check)),
    ),
    ...replays.map((replay) => at(replay, describeCheck(replay, known), isOfOwnRun(lineage, replay), toneOf(replay))),
    ...examinations.map(({ claim, brief, facts, suspect, isTestedLater }) =>
      at(claim, joinSentences(brief, ...facts), artifactKey(suspect) === root && !isTestedLater, "plain"),
    ),
    ...listSteps(known.training.runs, runs),
  ]);
}

function nameEvent({ kind, predicate, author }: Claim): string {
  if (kind === "model:v1" || kind === "dataset:v1" || kind === "training-run:v1") return predicate.name;
  if (kind === "evaluation:v1") return `${predicate.metric} ${predicate.value}`;
  if (kind === "evaluation-bar:v1") return predicate.threshold ?? "";
  return kind === "release:v1" ? predicate.version : author;
}

function describeAttestation({ author, kind, predicate }: NonNullable<Artifact["stated"]>[number]) {
  const values = { author, name: truncate(predicate.name) };
  if (kind === "training-run:v1") return say("site.claims.stated.run", values);
  return say(kind === "model:v1" ? "site.claims.stated.model" : "site.claims.stated.dataset", values);
}

function listSteps(stages: readonly Stage[], own: ReadonlySet<string>): Moment[] {
  return stages.flatMap((stage) => {
    const sentence = describeSteps(stage);
    if (sentence === null) return [];
    const isOwn = own.has(artifactKey(artifactOf(stage.run)));
    const event = { kind: say("site.claims.kind.steps"), title: "", isOwn };
    return [{ ...sentence, ...event, tone: "stated" as const, index: Math.max(...sentence.indices) }];
  });
}
