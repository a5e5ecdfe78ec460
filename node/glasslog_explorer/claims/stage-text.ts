/** Say how far a run is recorded, and how often it hashed its weights, for the part that led to a model. */

import { type Sentence, say } from "../sentences.ts";
import { describeCoverage } from "./coverage.ts";
import type { Coverage } from "./declarations.ts";
import { joinSentences, truncate } from "./formatting.ts";
import { isClosed, type Segment } from "./runs.ts";
import type { Stage } from "./stage.ts";
import type { CitedSentence } from "./types.ts";

/** Describe a stage's steps and segments, and whether any is missing. Null if no segment was found. */
export function describeSteps(stage: Stage): CitedSentence | null {
  const { run, segments, missing, isPathRead } = stage;
  const last = segments.at(-1);
  if (!last) return null;
  const gaps = missing > 0n ? say("site.claims.run.gaps", { count: missing }) : say("site.claims.run.whole");
  const hasGap = segments.some(({ predicate }) => predicate.seams.some(({ kind }) => kind === "gap"));
  const values = { author: run.author, name: truncate(run.predicate.name), step: stage.steps };
  const sentence = joinSentences(
    say("site.claims.run.steps", { ...values, count: BigInt(segments.length) + missing }),
    isPathRead ? gaps : say("site.claims.run.unread"),
    (hasGap || stage.lateGaps.length > 0) && say("site.claims.run.lost"),
    describeEnd(stage, last),
  );
  return { sentence, indices: segments.map(({ index }) => index) };
}

/** Say how the run ended. The segment that closes it may have no steps, and then follows the last leading one. */
function describeEnd(stage: Stage, last: Segment): Sentence | false {
  if (hasLaterSteps(stage, last)) return say("site.claims.run.later");
  const { tree } = stage;
  const following = tree.segments.filter((segment) => tree.leadsTo(last, segment));
  const closing = [last, ...following].findLast(isClosed);
  if (!closing) return tree.isWhole && say("site.claims.run.open");
  return say(closing.predicate.closed === "finished" ? "site.claims.run.finished" : "site.claims.run.aborted");
}

/** Return whether the run has steps that come after the model's, on any branch that may continue it. */
function hasLaterSteps({ tree, steps }: Stage, last: Segment): boolean {
  return tree.leaves.some((leaf) => leaf.predicate.lastStep > steps && tree.leadsTo(last, leaf) !== false);
}

/** Add up the coverage of the leading segments (C6); undefined if none of them states it. */
export function describeStageCoverage(stage: Stage): { sentence: Sentence; steps: bigint } | undefined {
  const { run, segments } = stage;
  const stated = segments.flatMap(({ predicate: { coverage, seams } }): Coverage[] => {
    const gaps = seams.filter(({ kind }) => kind === "gap").length;
    return coverage ? [gaps > (coverage.gaps ?? 0) ? { ...coverage, gaps } : coverage] : [];
  });
  if (!stated.length) return undefined;
  const isWhole = stage.isPathRead && stage.hasEnded && stated.length === segments.length && !stage.missing;
  const coverage = describeCoverage([{ gaps: stage.lateGaps.length }, ...stated], !isWhole);
  return {
    sentence: say("coverage.run", { author: run.author, name: truncate(run.predicate.name), coverage }),
    steps: stated.reduce((sum, { steps = 0 }) => sum + BigInt(steps), 0n),
  };
}
