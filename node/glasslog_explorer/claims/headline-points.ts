/** Word the facts below a model's headline (DS8), in the sentences of `headline_points.py`. */

import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import { describeReplay } from "./answers.ts";
import { type Claim, digestOf, distinct, flatMapAsync, prioritize, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Seam } from "./declarations.ts";
import { type AttestedWork, includesWork, type LoggedWork, listAttesting, toWork } from "./declared-bases.ts";
import { worstOutcome } from "./examiner-checks.ts";
import { nameWithAuthor, summarizeLink } from "./finding-text.ts";
import { joinSentences, sentenceKey, truncate } from "./formatting.ts";
import { gradeLogged } from "./grading.ts";
import {
  countReproduced,
  findUnlinked,
  listGaps,
  type RecordedRun,
  reliesOnConversion,
  type Shortfall,
} from "./replay-coverage.ts";
import {
  hasReference,
  isAccusation,
  isFingerprint,
  type WeighedFinding,
  type WeighedReplay,
} from "./result-weighing.ts";
import { type Point, SECTIONS } from "./types.ts";

/** Limits: the points of one section, the names in one sentence, and the characters of an author's own words. */
const POINTS_MAX = 4;
const NAMES_MAX = 8;
const QUOTED_MAX = 300;
/** The recorder's reason names the first tensor that changed, and counts the others. */
const CHANGED_TENSORS = /^changed by something other than a recorded step: \S+(?: and ([0-9][0-9,]{0,10}) more)?/;

/** A replay of one of the author's runs, and what it lacks to account for the model's weights. */
export interface ReplayedRun {
  weighed: WeighedReplay;
  run: RecordedRun;
  shortfall: Shortfall | undefined;
}

export function accounts({ weighed, shortfall }: ReplayedRun): boolean {
  return weighed.counts && !shortfall;
}

/** Return a work's logged name with its author. */
export function nameWork({ name, entry }: LoggedWork): Sentence {
  return nameWithAuthor(say("site.claims.quoted", { name }), entry?.author);
}

export function namePair({ suspect, reference }: WeighedFinding) {
  return { suspect: nameWork(suspect), reference: nameWork(reference) };
}

export function nameBases({ commonBases }: WeighedFinding): SentenceValue {
  return join(commonBases.map(nameWork));
}

function join(all: readonly Sentence[]): SentenceValue {
  const names = { list: all.slice(0, NAMES_MAX) };
  return all.length > NAMES_MAX ? say("model.card.and", { names, count: all.length - NAMES_MAX }) : names;
}

/** Return whether a fingerprint test left a resemblance that a common base would explain. */
export function isExplained(finding: WeighedFinding): boolean {
  return isFingerprint(finding.claim) && isAccusation(finding) && finding.commonBases.length > 0 && !isLink(finding);
}

function isLink({ weight, grade }: WeighedFinding): boolean {
  return weight === "counts" && grade !== "nothing";
}

/** Collects the points about one model. Runs come first, so that no number of findings can displace them. */
export class PointList {
  readonly #claims: Claims;
  readonly #model: AttestedWork;
  readonly #log: Log;
  readonly #points: Point[] = [];

  constructor(claims: Claims, model: AttestedWork, log: Log) {
    this.#claims = claims;
    this.#model = model;
    this.#log = log;
  }

  /** Return the first points of each section, and count the others. */
  select(): Point[] {
    return SECTIONS.flatMap((section) => {
      const points = distinct(
        this.#points.filter((point) => point.section === section),
        ({ sentence }) => sentenceKey(sentence),
      );
      const more = { section, sentence: say("model.more", { count: points.length - POINTS_MAX }), indices: [] };
      return points.length > POINTS_MAX ? [...points.slice(0, POINTS_MAX), more] : points;
    });
  }

  #add(section: Point["section"], sentence: Sentence, ...indices: number[]): void {
    this.#points.push({ section, sentence, indices });
  }

  async #dateOf({ index }: Claim): Promise<SentenceValue> {
    const { time, isBounded, isOperators } = await this.#log.date(index);
    const day = { time: time - (time % 1000), clock: true };
    return isBounded ? day : say(isOperators ? "site.date.operator" : "site.date.claimed", { day });
  }

  /** Add the breaks in the chain of custody, and the replays. */
  addRuns(runs: readonly RecordedRun[], replayed: readonly ReplayedRun[], isDisputed: boolean): void {
    for (const run of runs) this.#addBreaks(run);
    for (const each of prioritize(replayed, accounts)) this.#addReplay(each);
    if (isDisputed && !replayed.some(({ weighed }) => weighed.counts) && !this.#claims.isCut)
      this.#add("unchecked", say(runs.length ? "headline.no-replay" : "headline.no-run"));
  }

  #addBreaks(recorded: RecordedRun): void {
    const run = nameWork(toWork(recorded.digest, recorded.claim));
    if (!recorded.isWhole) this.#add("unchecked", say("site.claims.run.unread"));
    const unlinked = findUnlinked(recorded);
    if (unlinked)
      this.#add("unchecked", say("headline.break.segment", { run, number: unlinked.predicate.number }), unlinked.index);
    // The largest change is shown, so that small ones cannot hide it.
    const [gap, ...others] = listGaps(recorded).sort((one, other) => countChanged(other.seam) - countChanged(one.seam));
    if (!gap) return;
    const { step, lost, reason } = gap.seam;
    const changed = countChanged(gap.seam);
    const total = this.#model.entry.kind === "model:v1" ? this.#model.entry.predicate.tensors : undefined;
    const cause = changed ? "changed" : "unknown"; // the recorder also declares a gap if it fails to hash the weights
    const sentence = joinSentences(
      say(`headline.break.${lost ? "lost" : cause}`, { run, step, count: lost }),
      changed > 0 && !!total && say("headline.break.tensors", { count: changed, total }),
      quoteReason(reason),
      others.length > 0 && say("headline.break.others", { count: others.length }),
      say("headline.break.meaning"),
    );
    this.#add("unchecked", sentence, gap.segment.index);
  }

  #addReplay({ weighed: { claim, counts }, run, shortfall }: ReplayedRun): void {
    const { predicate, index } = claim;
    const outcome = worstOutcome(predicate);
    const told = joinSentences(
      describeReplay(claim),
      outcome === "unable"
        ? quoteReason(predicate.sampled.find(({ reason }) => reason)?.reason)
        : run.base && say("headline.replay.start", { base: nameWork(run.base) }),
    );
    if (!counts) this.#add("parties", told, index);
    else if (outcome === "diverged") this.#add("against", told, index);
    else if (outcome === "unable") this.#add("unchecked", told, index);
    else if (shortfall) {
      const [count, segments] = [countReproduced(run, predicate), predicate.eligible || predicate.segments];
      const chance = count < segments && say("headline.replay.chance", { count, segments });
      const lack = say(shortfall === "unread" ? "site.claims.run.unread" : `headline.shortfall.${shortfall}`);
      this.#add("for", joinSentences(told, chance, lack), index);
    } else {
      this.#add("for", joinSentences(told, say("headline.replay.accounts")), index);
      if (reliesOnConversion(this.#model, run))
        this.#add("unchecked", say("headline.replay.conversion", { author: this.#model.entry.author }));
    }
  }

  /** Add the links that count, strongest first, and then the other results about the author's own work. */
  async addFindings(findings: readonly WeighedFinding[]): Promise<void> {
    const links = findings.filter(isLink);
    for (const finding of prioritize(links, ({ grade }) => grade === "evidence")) {
      await this.#addOrder(finding);
      this.#add("against", await this.#describeFinding(finding), finding.claim.index);
    }
    const linked = links.map(({ reference }) => reference);
    const others = prioritize(
      findings.filter((each) => !isLink(each)),
      ({ test }) => !test,
    );
    for (const finding of prioritize(others, ({ weight }) => weight !== "party")) {
      const section = chooseSection(finding);
      if (!section) continue;
      if (finding.claim.predicate.outcome !== "not-linked") await this.#addOrder(finding);
      if (isExplained(finding) && !includesWork(linked, finding.reference))
        this.#add("indecisive", say("headline.both-declare", { base: nameBases(finding), ...namePair(finding) }));
      const replacement = finding.replacedBy === undefined ? [] : [finding.replacedBy];
      this.#add(section, await this.#describeFinding(finding), finding.claim.index, ...replacement);
    }
  }

  async #addOrder({ suspect, reference }: WeighedFinding): Promise<void> {
    if (!reference.entry) return;
    const logged = { ...reference, entry: reference.entry };
    const [first, second] = logged.entry.index < suspect.entry.index ? [logged, suspect] : [suspect, logged];
    const [date, later] = await Promise.all([this.#dateOf(first.entry), this.#dateOf(second.entry)]);
    const sentence = say("headline.order", { first: nameWork(first), second: nameWork(second), date, later });
    this.#add("order", sentence, first.entry.index, second.entry.index);
  }

  async #describeFinding(finding: WeighedFinding): Promise<Sentence> {
    const { claim, test, weight } = finding;
    const { outcome } = claim.predicate;
    const names = { author: claim.author, ...namePair(finding) };
    if (claim.kind === "finding:v1") {
      const quotation = { date: await this.#dateOf(claim), text: truncate(claim.predicate.limitations, QUOTED_MAX) };
      return joinSentences(say(`headline.ungraded.${outcome}`, names), say("headline.quotes", quotation));
    }
    const values = { ...names, test: say(`finding.test.${claim.predicate.test}`) };
    if (!test?.link) {
      const result = outcome === "not-linked" || outcome === "unable" ? outcome : "inconclusive";
      return joinSentences(say(`headline.result.${result}`, values), await this.#describeExcluded(finding));
    }
    const toSide = ({ name, entry }: LoggedWork) => ({ name, ...(entry && { author: entry.author }) });
    const sides = [toSide(finding.suspect), toSide(finding.reference)] as const;
    const { headline, figure, caveats } = summarizeLink(claim.predicate, claim.author, gradeLogged(claim), ...sides);
    if (weight === "counts")
      return joinSentences(
        headline,
        figure && say("finding.figure", { figure }),
        ...caveats,
        await this.#describeExcluded(finding),
      );
    const caveat = claim.predicate.test === "weight-watermark" && say("finding.weights.caveats");
    return joinSentences(say("headline.result.linked", values), say(`headline.discounted.${weight}`), caveat);
  }

  /** Name the models whose matrices a fingerprint test left out, with the authors who logged them. */
  async #describeExcluded({ claim, commonBases }: WeighedFinding): Promise<Sentence | null> {
    const names = await flatMapAsync(isFingerprint(claim) ? claim.predicate.evidence : [], async (model) => {
      const root = digestOf(model, TENSORS);
      if (!root) return [];
      const [first] = await listAttesting(this.#claims, root, claim.index);
      const name = nameWork(toWork(root, first, (commonBases.find(({ digest }) => equal(digest, root)) ?? model).name));
      return [first ? name : say("headline.unlogged", { name })];
    });
    return names.length ? say("headline.excluded", { names: join(names) }) : null;
  }
}

/** Return the section of a finding that is no link against the model; null if it is not shown. */
function chooseSection(finding: WeighedFinding): Point["section"] | null {
  const { claim, weight, grade, isOwn, test } = finding;
  const { outcome } = claim.predicate;
  if (!isOwn || !hasReference(finding) || outcome === "pending" || weight === "itself") return null;
  if (weight === "declared") return grade === "nothing" ? null : "indecisive";
  if (weight === "party") return "parties";
  if (outcome === "not-linked") return "for";
  return outcome === "unable" || (!test && outcome === "inconclusive") ? "unchecked" : "indecisive";
}

function quoteReason(reason: string | undefined): Sentence | null {
  return reason ? say("headline.break.reason", { reason: truncate(reason, QUOTED_MAX) }) : null;
}

/** Return how many tensors changed in a gap; 0 if its reason does not say. */
function countChanged({ reason = "" }: Seam): number {
  const found = CHANGED_TENSORS.exec(reason);
  return found ? 1 + Number((found[1] ?? "0").replaceAll(",", "")) : 0;
}
