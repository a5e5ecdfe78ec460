/** Decide a model's headline, which says what was measured about its origin (DS7), as Python does. */

import { type Sentence, say } from "../sentences.ts";
import { artifactOf } from "./artifact.ts";
import { type Claim, flatMapAsync, prioritize } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { isSameRoot, type LoggedWork } from "./declared-bases.ts";
import { isQuoted } from "./examiners.ts";
import { nameSide } from "./finding-text.ts";
import { isAdverse, isLink, type WeighedFinding } from "./finding-weighing.ts";
import { joinSentences, truncate } from "./formatting.ts";
import { isClaim, isExplained, PointList, type ReplayedRun } from "./headline-points.ts";
import { readRole } from "./lineage.ts";
import { findShortfall, findUnlinked, listGaps, listRecordedRuns, type RecordedRun } from "./replay-coverage.ts";
import { listHeads, matches, type WeighedReplay } from "./replay-weighing.ts";
import { explainWeight, joinNames, markFormer, namePair, nameRun, nameWorks } from "./result-sentences.ts";
import { flags, listDiscounted, type WeighedResults } from "./result-weighing.ts";
import type { Headline } from "./types.ts";

type Decision = Pick<Headline, "kind" | "sentence" | "examiner">;

const NO_HEADLINE: Decision = { kind: "none", sentence: null, examiner: null };
const NO_DERIVATIVES = /(^| AND )CC-BY(-NC)?-ND-[1-4]\.[05](-[A-Z]{2,3})?\+?( |$)/;

/** The runs that a model's author names, and their matching replays that count. */
export interface Recorded {
  runs: RecordedRun[];
  replayed: ReplayedRun[];
}

/** Read the runs for the results of `weighForHeadline`. `claims` are the look-ups that found those. */
export async function readRecorded(claims: Claims, results: WeighedResults): Promise<Recorded> {
  const { work: model, findings, replays } = results;
  const isExamined = replays.length > 0 || findings.some(({ work, later }) => work === model || work === later);
  const runs = await listRecordedRuns(claims, model, isExamined);
  return { runs, replayed: await matchReplays(claims, results, runs) };
}

/** Return the headline for the results of `weighForHeadline`. `claims` are the look-ups that found them. */
export async function writeHeadline(
  claims: Claims,
  results: WeighedResults,
  { runs, replayed }: Recorded,
): Promise<Headline> {
  const { work: model, replays } = results;
  const writer = new Writer(claims, results);
  const adverse = writer.stateAdverse();
  // An entry that a limit left unread could outrank any conclusion but an adverse one.
  const decision = adverse ?? (claims.isCut ? NO_HEADLINE : await writer.stateUndecided(runs, replayed));
  const isDisputed = !!adverse || writer.disputes.length > 0 || replays.some(questions);
  const unclaimed = !model.author && say("headline.unclaimed", { model: nameSide(model) });
  const sentence = decision.sentence && joinSentences(decision.sentence, unclaimed);

  const points = new PointList(claims, results);
  points.addRuns(runs, replayed, isDisputed);
  await points.addFindings(writer.shown);
  return { ...decision, sentence, isDisputed, points: points.select(), discounted: listDiscounted(results) };
}

/** Return the matching replays that count, of the author's runs. Those that account for the weights come first. */
async function matchReplays(claims: Claims, { work, findings, replays }: WeighedResults, runs: readonly RecordedRun[]) {
  // An author can cite a base under any name, so a tested model keeps the name under which it was logged.
  const tested = findings.filter((each) => each.owner && !isQuoted(each)).map(({ earlier }) => earlier);
  const replayed = await flatMapAsync(replays, async (weighed): Promise<ReplayedRun[]> => {
    const run = runs.find((each) => isSameRoot(each, artifactOf(weighed.run)));
    if (!run || !matches(weighed) || weighed.weight !== "counts") return [];
    const base = tested.findLast((each) => run.base && isSameRoot(each, run.base)) ?? run.base;
    return [{ weighed, run: { ...run, base }, shortfall: await findShortfall(claims, work, run, weighed) }];
  });
  return prioritize(replayed, ({ shortfall }) => !shortfall);
}

/** Leave out measurements, searches that found nothing, and what does not count against another's source. */
export function listShownFindings({ work: model, findings }: WeighedResults): WeighedFinding[] {
  return findings.filter((finding) => {
    const { outcome, reference, test, work, weight } = finding;
    if (outcome === "pending" || !(reference.digest.length || isLink(finding) || !test)) return false;
    if (work.author !== model.author) return isAdverse(finding) && (weight === "counts" || weight === "uncited");
    return !test || (weight !== "itself" && (isLink(finding) || !finding.isDeclared));
  });
}

/** Return other examiners' results that count, and found no link by the same test of the same two works (DS4). */
export function listOpposed({ findings }: WeighedResults, { claim, test, earlier, later }: WeighedFinding): Claim[] {
  return findings
    .filter((each) => each.test === test && isSameRoot(each.earlier, earlier) && isSameRoot(each.later, later))
    .filter((each) => each.claim.author !== claim.author && each.outcome === "not-linked" && each.weight === "counts")
    .map((each) => each.claim);
}

/** Words the headline. `shown` are the findings on the page, and `disputes` those that question the model. */
class Writer {
  readonly shown: WeighedFinding[];
  readonly disputes: WeighedFinding[];
  readonly #claims: Claims;
  readonly #results: WeighedResults;
  readonly #model: LoggedWork;

  constructor(claims: Claims, results: WeighedResults) {
    this.#claims = claims;
    this.#results = results;
    this.#model = results.work;
    this.shown = listShownFindings(results);
    this.disputes = rankDisputes(this.shown.filter((finding) => this.#isDispute(finding)));
  }

  #isDispute({ claim, outcome, key, later, work, test, isDeclared, weight }: WeighedFinding): boolean {
    if (outcome === "not-linked") return false;
    // Neither a test for its watermark nor its author's accusation of a younger work puts a work in question.
    if (later !== work && (key || claim.author === this.#model.author)) return false;
    return !test || !(isDeclared || weight === "declared");
  }

  /** State the strongest result that flags the model. No successful replay outranks it. */
  stateAdverse(): Decision | undefined {
    const links = prioritize(this.shown.filter(flags), ({ work }) => work === this.#model);
    const stateGrade = (kind: "evidence" | "lead") => {
      const link = links.find(({ grade }) => grade === kind);
      return link && { kind, sentence: this.#stateLink(link), examiner: link.claim.author };
    };
    return stateGrade("evidence") ?? this.#stateDiverged() ?? stateGrade("lead");
  }

  #stateDiverged(): Decision | undefined {
    const replay = this.#results.replays.find(flags);
    if (!replay) return undefined;
    const examiner = replay.claim.author;
    const model = nameSide(this.#results.former.get(replay.claim.index) ?? this.#model);
    const sentence = joinSentences(
      say("headline.diverged", { model, examiner, run: nameRun(replay.run) }),
      stateDisagreement("replay", replay.opposed),
      markFormer(this.#results, replay),
    );
    return { kind: "diverged", sentence, examiner };
  }

  /** State the gap, the dispute and the replay of a model that nothing flags. A replay ends no dispute. */
  async stateUndecided(runs: readonly RecordedRun[], [best]: readonly ReplayedRun[]): Promise<Decision> {
    const [dispute] = this.disputes;
    const reproduced = best ? this.#stateReplay(best) : null;
    if (!dispute && best && !best.shortfall)
      return { kind: "accounted", sentence: reproduced, examiner: best.weighed.claim.author };
    const disputed = dispute ? await this.#stateFinding(dispute) : this.#stateClaimedDivergence();
    if (runs.some((run) => listGaps(run).length > 0 || findUnlinked(run))) {
      const sentence = joinSentences(say("headline.gap", { model: nameSide(this.#model) }), disputed);
      return { kind: "gap", sentence, examiner: null };
    }
    if (disputed) {
      const kind = dispute && isExplained(dispute) ? "common-base" : "open";
      return { kind, sentence: joinSentences(disputed, reproduced), examiner: null };
    }
    // What remains are declared relations, and what this model's author found or suspects in other models.
    for (const finding of rankDisputes(this.shown)) {
      if (finding.weight === "declared" && isLink(finding))
        return {
          kind: "declared",
          sentence: say("headline.declared", namePair(finding)),
          examiner: finding.claim.author,
        };
      if (finding.outcome !== "not-linked" && (!finding.test || !finding.isDeclared))
        return { kind: "open", sentence: joinSentences(await this.#stateFinding(finding), reproduced), examiner: null };
    }
    return NO_HEADLINE;
  }

  #stateLink(finding: WeighedFinding): Sentence {
    const { claim, work } = finding;
    const model = this.#results.former.get(claim.index) ?? this.#model;
    const opposed = listOpposed(this.#results, finding);
    return joinSentences(
      say(`headline.link.${finding.grade}`, namePair(finding)),
      !finding.key && finding.weight === "counts" && say("headline.link.first", namePair(finding)),
      !isSameRoot(work, model) && say("headline.source", { source: nameSide(work), model: nameSide(model) }),
      stateDisagreement("link", opposed),
      markFormer(this.#results, finding),
      explainWeight(finding),
    );
  }

  async #stateFinding(finding: WeighedFinding): Promise<Sentence> {
    if (isExaminersLink(finding)) return this.#stateLink(finding);
    const [values, former] = [namePair(finding), markFormer(this.#results, finding)];
    if (isExplained(finding))
      return joinSentences(say("headline.common-base", { ...values, base: nameWorks(finding.commonBases) }), former);
    if (finding.test || !finding.declaresEarlier) return joinSentences(say("headline.open", values), former);
    const isOwners = finding.claim.author === finding.owner?.author;
    return joinSentences(
      say("headline.objected.source", values),
      await this.#stateLicence(finding.earlier),
      say(isOwners ? "headline.objected.owner" : "headline.objected.other", values),
      former,
    );
  }

  async #stateLicence({ entry, author, digest }: LoggedWork): Promise<Sentence | null> {
    const claims = this.#claims.apart();
    const [release] = author ? await claims.effective(await claims.ofWeights("release:v1", author, digest)) : [];
    const licence = (entry && "license" in entry.predicate && entry.predicate.license) || release?.predicate.license;
    if (!licence) return null;
    const isForbidden = !/[()]/.test(licence) && licence.split(" OR ").every((choice) => NO_DERIVATIVES.test(choice));
    return say(isForbidden ? "headline.objected.forbidden" : "headline.objected.licence", {
      licence: truncate(licence),
    });
  }

  /** State the first diverged replay, which does not count. */
  #stateClaimedDivergence(): Sentence | null {
    const replay = this.#results.replays.find(questions);
    if (!replay) return null;
    const claimed = say("headline.diverged.claimed", { author: replay.claim.author, run: nameRun(replay.run) });
    return joinSentences(claimed, markFormer(this.#results, replay), explainWeight(replay));
  }

  #stateReplay({ weighed, run, shortfall }: ReplayedRun): Sentence {
    const values = { examiner: weighed.claim.author, count: listHeads(weighed).length, segments: weighed.total };
    if (shortfall || !run.base) return say("headline.reproduced", { ...values, run: nameRun(run.claim) });
    const names = { model: nameSide(this.#model), base: nameSide(run.base), data: nameWorks(run.datasets) };
    const count = run.claim.predicate.otherModels.filter((model) => readRole(model) !== "evaluator").length;
    const accounted = say("headline.accounted", { ...values, ...names });
    return count ? joinSentences(accounted, say("headline.other-models", { count })) : accounted;
  }
}

/** Return whether a replay reports a divergence that may concern the model, whether or not it counts. */
function questions({ outcome, weight }: WeighedReplay): boolean {
  return outcome === "diverged" && weight !== "elsewhere";
}

function stateDisagreement(about: "replay" | "link", opposed: readonly Claim[]): Sentence | null {
  const authors = [...new Set(opposed.map(({ author }) => author))];
  return authors.length ? say(`headline.disagree.${about}`, { names: joinNames(authors) }) : null;
}

function isExaminersLink(finding: WeighedFinding): boolean {
  return isLink(finding) && ["counts", "unordered", "uncited"].includes(finding.weight) && !isClaim(finding);
}

/** Put what an examiner measured before what anybody says. */
function rankDisputes(findings: readonly WeighedFinding[]): WeighedFinding[] {
  const isEvidence = (finding: WeighedFinding) => isExaminersLink(finding) && finding.grade === "evidence";
  return prioritize(findings, isEvidence, isExaminersLink, isExplained, ({ weight }) => weight !== "declared");
}
