/** Word a weighed finding or replay, as `result_sentences.py` does. A link reads the same on both works' pages. */

import { type Sentence, say } from "../sentences.ts";
import { artifactKey } from "./artifact.ts";
import type { Claim } from "./claim.ts";
import { marksRecords, worstOutcome } from "./examiner-checks.ts";
import { isQuoted } from "./examiners.ts";
import { nameSide, nameTest, summarizeLink } from "./finding-text.ts";
import { hasOtherFiles, type WeighedFinding } from "./finding-weighing.ts";
import { joinSentences } from "./formatting.ts";
import { gradeLogged } from "./grading.ts";
import { listHeads, matches, type WeighedReplay } from "./replay-weighing.ts";
import type { WeighedResult, WeighedResults } from "./result-weighing.ts";
import type { LinkSummary } from "./types.ts";

/** Return the placeholders of a sentence about a finding. They do not depend on which work the examiner tested. */
export function namePair({ claim, test, key, earlier, later }: WeighedFinding) {
  const work = { ...earlier, author: earlier.author ?? key?.author };
  const reference = key && marksRecords(key) ? say("finding.records", { owner: key.author }) : nameSide(work);
  return {
    author: claim.author,
    suspect: nameSide(later),
    reference,
    test: test ? nameTest(test, marksRecords(key)) : "",
  };
}

/** Return a link's grade, figure and caveats; null if it is only a claim, is replaced, or has a common base. */
export function summarizeWeighed(finding: WeighedFinding): LinkSummary | null {
  const { claim, test, key, weight } = finding;
  if (claim.kind === "finding:v1" || isQuoted(finding) || weight === "replaced" || weight === "common-base")
    return null;
  const measuresBoth = test === "imprint" || test === "overlap";
  const [tested, sought] = measuresBoth ? [finding.later, finding.earlier] : [finding.suspect, finding.reference];
  const reference = { ...sought, author: (key ?? sought).author, marksRecords: marksRecords(key) };
  return summarizeLink(claim.predicate, claim.author, gradeLogged(claim), tested, reference);
}

export function describeLink(finding: WeighedFinding): Sentence {
  const link = summarizeWeighed(finding);
  if (link)
    return joinSentences(link.headline, link.figure && say("finding.figure", { figure: link.figure }), ...link.caveats);
  const caveat = finding.test === "weight-watermark" && say("finding.weights.caveats");
  return joinSentences(say("weighed.result.linked", namePair(finding)), caveat);
}

/** Return what a replay's author says. An examiner's numbers are those of the segments in the log. */
export function describeWeighedReplay(replay: WeighedReplay): Sentence {
  const isChecked = replay.outcome !== "diverged" && !isQuoted(replay);
  const reproduced = isChecked ? listHeads(replay, "exact", "within-tolerance").length : undefined;
  return describeSample(replay.claim, replay.total, reproduced);
}

/**
 * Describe the outcome of a replay of a run with this many `segments`. Skipped segments are counted apart.
 * `reproduced` is the number of logged segments that it reproduced, unless the page only quotes the replay.
 */
function describeSample(claim: Claim<"replay:v1">, segments: number, reproduced?: number): Sentence {
  const { author, predicate } = claim;
  const [outcome, outcomes] = [worstOutcome(predicate), predicate.sampled.map((each) => each.outcome)];
  const skipped = outcomes.filter((each) => each === "unable").length;
  const count = reproduced ?? outcomes.length - skipped;
  if (!skipped || !count)
    return say(`model.replay.${outcome}`, { author, count: matches({ outcome }) ? count : outcomes.length, segments });
  const ran = (["diverged", "within-tolerance"] as const).find((worst) => [outcome, ...outcomes].includes(worst));
  const left = segments - count - skipped;
  return joinSentences(
    say(`model.replay.${ran ?? "exact"}`, { author, count, segments }),
    say("model.sample.skipped", { count: skipped }),
    left > 0 && say("model.sample.others", { count: left }),
  );
}

/** Describe a replay in its author's own numbers. */
export function describeReplay(claim: Claim<"replay:v1">): Sentence {
  return describeSample(claim, Number(claim.predicate.eligible || claim.predicate.segments));
}

/** Like `describeWeighedReplay`, with the reason why it does not count. A page labels a party's checks itself. */
export function explainReplay(replay: WeighedReplay): Sentence {
  return joinSentences(describeWeighedReplay(replay), replay.weight !== "party" && explainWeight(replay));
}

/** Return the sentence that marks a result as being about earlier weights of the model's name, if it is. */
export function markFormer(results: WeighedResults, { claim }: WeighedResult): Sentence | undefined {
  const former = results.former.get(claim.index);
  return former && say("weighed.former", { model: nameSide(former), digest: artifactKey(former).slice(0, 16) });
}

function nameFault({ claim }: WeighedFinding): string {
  return hasOtherFiles(claim) ? "files" : "key";
}

/** Return why a result does not count; nothing if it does. */
export function explainWeight(result: WeighedResult): Sentence | undefined {
  if (result.weight === "counts") return undefined;
  const fault = "run" in result ? result.fault : nameFault(result);
  const reason = result.weight === "faulty" ? ["faulty", fault].join(".") : result.weight;
  return say(`weighed.discounted.${reason}`, { author: result.claim.author });
}
