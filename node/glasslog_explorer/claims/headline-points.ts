/** Word the facts below a model's headline (DS8), in the sentences of `headline_points.py`. */

import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import { artifactOf } from "./artifact.ts";
import { type Claim, digestOf, flatMapAsync, prioritize, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Seam } from "./declarations.ts";
import { findWork, includesWork, isSameRoot, type LoggedWork } from "./declared-bases.ts";
import { isQuoted } from "./examiners.ts";
import { nameSide } from "./finding-text.ts";
import { findFirst, isLink, type WeighedFinding } from "./finding-weighing.ts";
import { formatEntryDate, joinSentences, sentenceKey, truncate } from "./formatting.ts";
import { nameCopy } from "./public-sources.ts";
import { findUnlinked, listGaps, type RecordedRun, reliesOnConversion, type Shortfall } from "./replay-coverage.ts";
import { listHeads, matches, type WeighedReplay } from "./replay-weighing.ts";
import {
  describeLink,
  describeWeighedReplay,
  explainWeight,
  joinNames,
  markFormer,
  namePair,
  nameRun,
  nameWorks,
  summarizeWeighed,
} from "./result-sentences.ts";
import { flags, type WeighedResult, type WeighedResults } from "./result-weighing.ts";
import { type Point, SECTIONS } from "./types.ts";

/** Limits: one author's points in one section, the entries of one point, and the characters of an author's words. */
const POINTS_MAX = 4;
const INDICES_MAX = 8;
const QUOTED_MAX = 300;
/** The recorder's reason names the first tensor that changed, and counts the others. */
const CHANGED_TENSORS = /^changed by something other than a recorded step: \S+(?: and ([0-9][0-9,]{0,10}) more)?/;

/** A matching replay that counts, of one of the author's runs, and what it lacks to account for the weights. */
export interface ReplayedRun {
  weighed: WeighedReplay;
  run: RecordedRun;
  shortfall: Shortfall | undefined;
}

/** Return whether an examiner's test left a resemblance that a common base would explain. */
export function isExplained(finding: WeighedFinding): boolean {
  const { test, outcome, weight, isDeclared, commonBases } = finding;
  if (isLink(finding)) return weight === "common-base";
  const isCompared = test === "imprint" && outcome === "inconclusive" && weight === "counts";
  return isCompared && !isDeclared && commonBases.length > 0;
}

/** Collects the points about one model. */
export class PointList {
  readonly #claims: Claims;
  readonly #results: WeighedResults;
  readonly #model: LoggedWork;
  readonly #points = new Map<string, Point & { author: string }>();

  constructor(claims: Claims, results: WeighedResults) {
    this.#claims = claims;
    this.#results = results;
    this.#model = results.work;
  }

  /** Return each author's first points in each section, and count the others. */
  select(): Point[] {
    return SECTIONS.flatMap((section) => {
      const all = [...this.#points.values()].filter((point) => point.section === section);
      const beyond = [...Map.groupBy(all, ({ author }) => author).values()].flatMap((own) => own.slice(POINTS_MAX));
      const points = all.filter((point) => !beyond.includes(point)).map(({ author, ...point }) => point);
      const count = beyond.length + (section === "parties" ? this.#results.unread.size : 0);
      return count ? [...points, { section, sentence: say("model.more", { count }), indices: [] }] : points;
    });
  }

  /** Add a point. One that repeats another only adds its log indices, up to a limit. */
  #add(section: Point["section"], sentence: Sentence, indices: number[] = [], author = ""): void {
    const key = `${section} ${sentenceKey(sentence)}`;
    const known = this.#points.get(key) ?? { section, sentence, indices: [], author };
    this.#points.set(key, { ...known, indices: [...new Set([...known.indices, ...indices])].slice(0, INDICES_MAX) });
  }

  async #dateOf({ index }: Claim): Promise<SentenceValue> {
    return formatEntryDate(await this.#claims.log.date(index));
  }

  /** Add the breaks in the chain of custody, and the replays. */
  addRuns(runs: readonly RecordedRun[], replayed: readonly ReplayedRun[], isDisputed: boolean): void {
    for (const run of runs) this.#addBreaks(run);
    for (const each of replayed) this.#addMatching(each);
    const { replays } = this.#results;
    const own = replays.filter(({ run }) => includesWork(runs, artifactOf(run)));
    for (const replay of prioritize(replays, ({ outcome }) => outcome === "diverged")) {
      const [isOwn, isAdded] = [own.includes(replay), matches(replay) && replay.weight === "counts"];
      if (replay.outcome === "diverged" || (isOwn && !isAdded)) this.#addReplay(replay, isOwn);
    }
    if (isDisputed && this.#model.author && own.every(({ weight }) => weight !== "counts") && !this.#claims.isCut)
      this.#add("unchecked", say(runs.length ? "headline.no-replay" : "headline.no-run"));
  }

  #addBreaks(recorded: RecordedRun): void {
    const run = nameRun(recorded.claim);
    if (!recorded.stage.tree.isWhole) this.#add("unchecked", say("site.claims.run.unread"));
    const unlinked = findUnlinked(recorded);
    if (unlinked)
      this.#add("unchecked", say("headline.break.segment", { run, number: unlinked.predicate.number }), [
        unlinked.index,
      ]);
    // The largest change is shown, so that small ones cannot hide it.
    const [gap, ...others] = listGaps(recorded).sort((one, other) => countChanged(other.seam) - countChanged(one.seam));
    if (!gap) return;
    const { step, lost, reason } = gap.seam;
    const changed = countChanged(gap.seam);
    const total = this.#model.entry?.kind === "model:v1" ? this.#model.entry.predicate.tensors : undefined;
    const cause = changed ? "changed" : "unknown"; // the recorder also declares a gap if it fails to hash the weights
    const sentence = joinSentences(
      say(`headline.break.${lost ? "lost" : cause}`, { run, step, count: lost }),
      changed > 0 && !!total && say("headline.break.tensors", { count: changed, total }),
      quoteReason(reason),
      others.length > 0 && say("headline.break.others", { count: others.length }),
      say("headline.break.meaning"),
    );
    this.#add("unchecked", sentence, [gap.segment.index]);
  }

  #addMatching({ weighed, run, shortfall }: ReplayedRun): void {
    const [count, segments] = [listHeads(weighed).length, weighed.total];
    const lack = shortfall === "unread" ? "site.claims.run.unread" : `headline.shortfall.${shortfall}`;
    const sentence = joinSentences(
      describeWeighedReplay(weighed),
      run.base && say("headline.replay.start", { base: nameSide(run.base) }),
      count < segments && say("headline.replay.chance", { count, segments }),
      say(shortfall ? lack : "headline.replay.accounts"),
    );
    this.#add("for", sentence, [weighed.claim.index], weighed.claim.author);
    if (!shortfall && reliesOnConversion(this.#model, run))
      this.#add("unchecked", say("headline.replay.conversion", { author: this.#model.author ?? "" }));
  }

  /** Add a replay that diverged, could not run or does not count. */
  #addReplay(replay: WeighedReplay, isOwn: boolean): void {
    const { claim, run } = replay;
    const told = describeWeighedReplay(replay);
    const sentence = joinSentences(
      isOwn
        ? told
        : say("model.checked.run", { name: truncate(run.predicate.name), author: run.author, sentence: told }),
      replay.outcome === "unable" && quoteReason(claim.predicate.sampled.find(({ reason }) => reason)?.reason),
      markFormer(this.#results, replay),
      explainWeight(replay),
    );
    this.#add(chooseSection(replay), sentence, [claim.index], claim.author);
  }

  /** Add the examiners' results, strongest first, and then what others claim. */
  async addFindings(findings: readonly WeighedFinding[]): Promise<void> {
    for (const finding of rank(findings)) {
      const { claim, test, weight, replacedBy } = finding;
      if (finding.outcome !== "not-linked") await this.#addOrder(finding);
      this.#addDecidingTest(finding);
      if (isExplained(finding)) {
        const { suspect, reference } = namePair(finding);
        this.#add(
          "indecisive",
          say("headline.both-declare", { base: nameWorks(finding.commonBases), suspect, reference }),
        );
      }
      const told = await this.#describeFinding(finding);
      const sentence = joinSentences(told, markFormer(this.#results, finding), test && explainWeight(finding));
      const indices = weight === "replaced" && replacedBy ? [claim.index, replacedBy] : [claim.index];
      this.#add(chooseSection(finding), sentence, indices, claim.author);
    }
  }

  /** Say which work was logged first and, if only a date outside the log can decide, which date that is. */
  async #addOrder(finding: WeighedFinding): Promise<void> {
    const logged = await flatMapAsync([finding.earlier, finding.later], async (work) => {
      const entry = await findFirst(this.#claims, finding, work);
      return entry ? [{ index: entry.index, name: nameSide(work), date: await this.#dateOf(entry) }] : [];
    });
    const [older, newer] = logged.sort((one, other) => one.index - other.index);
    if (!older || !newer) return;
    const add = (sentence: Sentence, indices?: number[]) => this.#add("order", sentence, indices, finding.claim.author);
    const [first, second, date] = [older.name, newer.name, older.date];
    add(say("headline.order", { first, second, date, later: newer.date }), [older.index, newer.index]);
    if (finding.key || finding.isDeclared || (isLink(finding) && finding.weight === "counts")) return;
    const bases = finding.explaining.filter((base) => !includesWork(finding.commonBases, base));
    const onHub = bases.filter(({ isOnHub }) => isOnHub);
    if (onHub.length) add(say("headline.ask.hub", { first, second, date, base: nameWorks(onHub) }));
    else if (finding.weight !== "unordered") return;
    else if (finding.original) add(say("headline.original", { first, second, base: nameWorks([finding.original]) }));
    else if (bases.length) add(say("headline.ask.source", { first, second, base: nameWorks(bases) }));
    else add(say("headline.ask.run", { second, date }));
  }

  /** Say which test would decide a link that the owner's release or a common public source may explain. */
  #addDecidingTest(finding: WeighedFinding): void {
    const { claim, key, test, weight, unexamined } = finding;
    if (!isLink(finding) || (weight !== "unordered" && weight !== "common-base")) return;
    const values = { base: nameWorks(unexamined), ...namePair(finding) };
    if (unexamined.length && key) {
      this.#add("order", say("headline.ask.release", { owner: key.author, ...values }), [], claim.author);
    } else if (test === "overlap" && weight === "common-base") {
      const names = joinNames(unexamined.map((source) => truncate(nameCopy(source))));
      this.#add("order", say("headline.ask.public", { names, ...values }), [], claim.author);
    }
  }

  async #describeFinding(finding: WeighedFinding): Promise<Sentence> {
    const { claim, outcome } = finding;
    if (claim.kind === "finding:v1") {
      const quotation = { date: await this.#dateOf(claim), text: truncate(claim.predicate.limitations, QUOTED_MAX) };
      return joinSentences(say(`headline.ungraded.${outcome}`, namePair(finding)), say("headline.quotes", quotation));
    }
    const excluded = await this.#describeExcluded(finding);
    if (isLink(finding)) return joinSentences(describeLink(finding), summarizeWeighed(finding) && excluded);
    const result = outcome === "not-linked" || outcome === "unable" ? outcome : "inconclusive";
    return joinSentences(say(`headline.result.${result}`, namePair(finding)), excluded);
  }

  /** Name the models whose matrices an examiner's fingerprint test left out, with the authors who logged them. */
  async #describeExcluded(finding: WeighedFinding): Promise<Sentence | null> {
    if (finding.test !== "imprint" || finding.outcome === "unable" || isQuoted(finding)) return null;
    const names = await flatMapAsync(finding.claim.predicate.evidence, async (model) => {
      const digest = digestOf(model, TENSORS);
      if (!digest) return [];
      const { name } = finding.commonBases.find((base) => isSameRoot(base, { digest })) ?? model;
      const work = await findWork(this.#claims, digest, name);
      return [work.author ? nameSide(work) : say("headline.unlogged", { name: nameSide(work) })];
    });
    return names.length ? say("headline.excluded", { names: joinNames(names) }) : null;
  }
}

/** An author's result about its own later work counts against that work. For the earlier one it is only a claim. */
export function isClaim(result: WeighedResult): boolean {
  if (isQuoted(result)) return true;
  return "later" in result && result.later !== result.work && result.claim.author === result.later.author;
}

function rank(findings: readonly WeighedFinding[]): WeighedFinding[] {
  return prioritize(
    findings,
    (finding) => !isClaim(finding),
    flags,
    ({ weight, outcome }) => weight !== "declared" && outcome !== "not-linked",
    ({ test }) => !test,
    ({ grade }) => grade === "evidence",
  );
}

function chooseSection(result: WeighedResult): Point["section"] {
  if (isClaim(result)) return "parties";
  if (flags(result)) return "against";
  if (result.outcome === "not-linked") return "for";
  const isRefusal = result.claim.kind === "finding:v1" && result.outcome === "inconclusive";
  return result.outcome === "unable" || isRefusal ? "unchecked" : "indecisive";
}

function quoteReason(reason: string | undefined): Sentence | null {
  return reason ? say("headline.break.reason", { reason: truncate(reason, QUOTED_MAX) }) : null;
}

/** Return how many tensors changed in a gap; 0 if its reason does not say. */
export function countChanged({ reason = "" }: Seam): number {
  const found = CHANGED_TENSORS.exec(reason);
  return found ? 1 + Number((found[1] ?? "0").replaceAll(",", "")) : 0;
}
