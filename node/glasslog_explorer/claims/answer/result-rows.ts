/** Word the findings and replays about a model: reasons, other tests and statements (AN4), as in `result_rows.py`. */

import { type Sentence, say } from "../../sentences.ts";
import { type Claim, distinct, prioritize } from "../claim.ts";
import { isSameRoot, type LoggedWork } from "../declared-bases.ts";
import { isExaminer, marksRecords } from "../examiner-checks.ts";
import { isQuoted } from "../examiners.ts";
import { describeFigure, nameTest } from "../finding-text.ts";
import { isAdverse, isLink, type WeighedFinding } from "../finding-weighing.ts";
import { truncate } from "../formatting.ts";
import { gradeLogged } from "../grading.ts";
import { matches, type WeighedReplay } from "../replay-weighing.ts";
import { explainWeight } from "../result-sentences.ts";
import { flags, type WeighedResult, type WeighedResults } from "../result-weighing.ts";
import { type AnswerItem, type Candidate, countOthers, makeItem, QUOTED_MAX, type Room } from "./rows.ts";
import { formatTitle, type WorkNames } from "./work-names.ts";

const TESTS_MAX = 3;
const STATEMENTS_MAX = 3;

/** Return the works that the sentences about these results may name. */
export function listTestedWorks(results: WeighedResults): LoggedWork[] {
  return listShownFindings(results).flatMap((finding) => {
    const bases = isExplained(finding) ? finding.commonBases : [];
    return [finding.later, finding.earlier, ...bases];
  });
}

/** Words the weighed results about one model. Each result appears in one row only. */
export class ResultRows {
  readonly #model: LoggedWork;
  readonly #results: WeighedResults;
  readonly #names: WorkNames;
  readonly #room: Room;
  readonly #findings: WeighedFinding[];

  constructor(results: WeighedResults, names: WorkNames, room: Room) {
    this.#room = room;
    this.#model = results.work;
    this.#results = results;
    this.#names = names;
    this.#findings = listShownFindings(results);
  }

  // --- the results that flag the model ---

  /** Return the links of one grade that flag the model, those about the model itself first. */
  listLinks(grade: "evidence" | "lead"): Candidate[] {
    const links = this.#findings.filter((each) => flags(each) && each.grade === grade);
    const ranked = prioritize(links, ({ work }) => work === this.#model);
    return ranked.map((link) => ({ author: link.claim.author, item: this.#describeFlaggingLink(link) }));
  }

  /** Return the diverged replays that flag the model. */
  listDivergences(): Candidate[] {
    return this.#results.replays.filter(flags).map((replay) => {
      const { claim, run, opposed } = replay;
      const values = { author: claim.author, run: formatTitle(run.predicate.name), owner: run.author };
      const sentences = [say("answer.replay.diverged", values), ...this.#markFormer(replay)];
      if (opposed.length > 0) sentences.push(say("answer.disagree.replay", { names: this.#joinAuthors(opposed) }));
      const indices = [claim.index, ...opposed.map(({ index }) => index)];
      return { author: claim.author, item: makeItem(sentences, indices) };
    });
  }

  #describeFlaggingLink(link: WeighedFinding): AnswerItem {
    const model = this.#results.former.get(link.claim.index) ?? this.#model;
    const sentences = this.#describeLink(link, { isOfSource: !isSameRoot(link.work, model) });
    // Only a watermark has a direction of its own.
    if (!link.key) sentences.push(say("answer.link.first", { name: this.#names.name(link.earlier) }));
    const opposed = listOpposed(this.#results, link);
    if (opposed.length > 0) sentences.push(say("answer.disagree.link", { names: this.#joinAuthors(opposed) }));
    sentences.push(...this.#markFormer(link), ...listCaveats(link));
    return makeItem(sentences, [link.claim.index, ...opposed.map(({ index }) => index)]);
  }

  // --- examiners' other results ---

  /** Return the examiners' tests that flag nothing. Links come first, because they leave a question open. */
  listTests(): AnswerItem[] {
    const opposed = this.#findings.filter(flags).flatMap((link) => listOpposed(this.#results, link));
    const told = new Set(opposed.map(({ index }) => index));
    const tests = prioritize(
      this.#findings.filter((each) => each.test && !flags(each) && !isClaim(each) && !told.has(each.claim.index)),
      ({ weight }) => weight !== "declared" && weight !== "replaced",
      ({ grade }) => grade === "evidence",
      isLink,
    );
    const replays = this.#listOtherReplays().filter((replay) => !isClaim(replay));
    const candidates = [
      ...replays.map((replay) => this.#describeReplay(replay)),
      ...tests.map((test) => ({ author: test.claim.author, item: this.#describeTest(test) })),
    ];
    const { items, others } = this.#room.select(candidates, TESTS_MAX);
    return [...items, ...countOthers(others)];
  }

  #describeTest(test: WeighedFinding): AnswerItem {
    const values = this.#namePair(test);
    let sentences: Sentence[];
    if (isExplained(test)) {
      const { author, suspect, reference } = values;
      const base = this.#room.joinNames(test.commonBases.map((work) => this.#names.name(work)));
      sentences = [say("answer.test.common-base", { author, suspect, reference, base })];
    } else if (isLink(test)) {
      // A link that counts is in this row only if it flags the other work.
      const reason = explainWeight(test) ?? say("answer.test.flags-other", { name: this.#names.name(test.later) });
      sentences = [...this.#describeLink(test), reason];
    } else if (test.outcome === "not-linked" || test.outcome === "unable") {
      sentences = [say(`weighed.result.${test.outcome}`, values)];
    } else {
      sentences = [say("weighed.result.inconclusive", values)];
    }
    return makeItem([...sentences, ...this.#markFormer(test), ...listCaveats(test)], [test.claim.index]);
  }

  // --- what is only somebody's word ---

  /** Return accusations, refusals and the results that do not count. Examiners' and adverse ones come first. */
  listStatements(): AnswerItem[] {
    const statements: WeighedResult[] = [
      ...this.#findings.filter((each) => !flags(each) && (!each.test || isClaim(each))),
      ...this.#listOtherReplays().filter(isClaim),
    ];
    statements.sort((one, other) => one.claim.index - other.claim.index);
    const ranked = prioritize(
      statements,
      ({ claim }) => isExaminer(claim),
      (statement) => statement.outcome !== "not-linked" && !matches(statement),
    );

    const candidates = ranked.map((statement) => {
      if ("run" in statement) return this.#describeReplay(statement);
      return { author: statement.claim.author, item: this.#describeStatement(statement) };
    });
    const { items, others } = this.#room.select(candidates, STATEMENTS_MAX);
    // A reply reads best after what it replies to.
    items.sort((one, other) => (one.indices[0] ?? 0) - (other.indices[0] ?? 0));
    return [...items, ...countOthers(others + this.#results.unread.size)];
  }

  #describeStatement(finding: WeighedFinding): AnswerItem {
    const { claim, outcome, suspect } = finding;
    const values = this.#namePair(finding);
    let sentences: Sentence[];
    if (claim.kind !== "finding:v1") {
      const result = ["linked", "not-linked", "unable"].includes(outcome) ? outcome : "inconclusive";
      const reason = explainWeight(finding) ?? say("weighed.discounted.party");
      sentences = [say(`weighed.result.${result}`, values), reason, ...listCaveats(finding)];
    } else if (outcome !== "inconclusive") {
      sentences = [say(`weighed.ungraded.${outcome}`, values)];
    } else {
      // An accusation or a refusal has its words in the limitations.
      const quotation = { author: claim.author, text: truncate(claim.predicate.limitations, QUOTED_MAX) };
      if (suspect === this.#model) sentences = [say("answer.statement", quotation)];
      else sentences = [say("answer.statement.about", { name: this.#names.name(suspect), ...quotation })];
    }
    return makeItem([...sentences, ...this.#markFormer(finding)], [claim.index]);
  }

  // --- sentences that several rows share ---

  #namePair({ claim, test, key, owner, earlier, later }: WeighedFinding) {
    const isOfRecords = marksRecords(key);
    let reference = this.#names.name(earlier);
    if (isOfRecords) {
      reference = say("finding.records", { owner: owner?.author ?? "" });
    } else if (owner && earlier.author === undefined) {
      // Only a watermark's plan names the model.
      reference = say("answer.name.author", { name: reference, author: owner.author });
    }
    const suspect = this.#names.name(later);
    return { author: claim.author, suspect, reference, test: test ? nameTest(test, isOfRecords) : "" };
  }

  /** Return who reports which link, with its grade and its figure. */
  #describeLink(link: WeighedFinding, { isOfSource = false } = {}): Sentence[] {
    const { claim } = link;
    if (claim.kind === "finding:v1") return []; // it has no grade, and so is never a link
    const graded = claim.predicate;
    let { suspect, reference } = this.#namePair(link);
    if (isOfSource) suspect = say("answer.link.source", { name: suspect, model: this.#names.name(this.#model) });
    if (link.test !== "imprint" && link.test !== "overlap" && link.suspect !== link.later) {
      // The other tests measure only their suspect, even if it is the earlier work.
      [suspect, reference] = [reference, suspect];
    }
    if (graded.test === "weight-watermark" && graded.copy) {
      reference = say("answer.link.copy", { number: String(graded.copy.number), name: reference });
    }

    const test = marksRecords(link.key) ? "dataset-watermark" : link.test;
    const reported = say(`answer.link.claim.${test}`, { suspect, reference });
    const sentences = [say(`answer.link.${link.grade}`, { author: claim.author, claim: reported })];

    const { found, asked } = graded.share ?? {};
    const figure = describeFigure(graded, gradeLogged(claim));
    if (link.test === "overlap" && found !== undefined && asked !== undefined) {
      sentences.push(say("answer.link.passages", { found, asked }));
    } else if (figure) {
      sentences.push(say("finding.figure", { figure }));
    }
    return sentences;
  }

  /** Return the replays that do not count. The rows on reasons and on training have the others. */
  #listOtherReplays(): WeighedReplay[] {
    return this.#results.replays.filter(({ weight }) => weight !== "counts");
  }

  #describeReplay(replay: WeighedReplay): Candidate {
    const { author, index } = replay.claim;
    const run = formatTitle(replay.run.predicate.name);
    const outcome = matches(replay) ? "matched" : replay.outcome;
    const sentences = [say(`answer.replay.claimed.${outcome}`, { author, run }), ...this.#markFormer(replay)];
    const reason = explainWeight(replay);
    if (reason) sentences.push(reason);
    return { author, item: makeItem(sentences, [index]) };
  }

  #joinAuthors(results: readonly Claim[]): Sentence {
    return this.#room.joinNames([...new Set(results.map(({ author }) => author))]);
  }

  #markFormer({ claim }: WeighedResult): Sentence[] {
    return this.#results.former.has(claim.index) ? [say("answer.former")] : [];
  }
}

/** Return what must accompany a link of this test wherever it is mentioned (Z7, Z10). */
function listCaveats({ claim, outcome }: WeighedFinding): Sentence[] {
  if (outcome !== "linked" || claim.kind === "finding:v1") return [];
  const graded = claim.predicate;
  if (graded.test === "weight-watermark") return [say("finding.weights.caveats")];
  const isOfOutputs = graded.test === "coins" || graded.test === "draws";
  if (isOfOutputs && graded.access !== "weights") return [say("answer.link.outputs", { author: claim.author })];
  return [];
}

/** Return the findings that the answer shows, each once, in log order. */
function listShownFindings({ work: model, findings }: WeighedResults): WeighedFinding[] {
  const shown = findings.filter((finding) => isShown(model, finding));
  // A finding about two works of the lineage was weighed for each of them. The weighing that says most is kept.
  const ranked = prioritize(
    shown,
    flags,
    ({ work }) => work === model,
    ({ work, later }) => later === work,
  );
  return distinct(ranked, ({ claim }) => claim.index).sort((one, other) => one.claim.index - other.claim.index);
}

/** Leave out measurements, searches that found nothing, and what does not count against another's source. */
function isShown(model: LoggedWork, finding: WeighedFinding): boolean {
  const { outcome, reference, test, work, weight } = finding;
  if (outcome === "pending" || !(reference.digest.length || isLink(finding) || !test)) return false;
  if (work.author !== model.author) return isAdverse(finding) && (weight === "counts" || weight === "uncited");
  return !test || (weight !== "itself" && (isLink(finding) || !finding.isDeclared));
}

/** Return other examiners' results that count, and found no link by the same test of the same two works (DS4). */
function listOpposed({ findings }: WeighedResults, { claim, test, earlier, later }: WeighedFinding): Claim[] {
  return findings
    .filter((each) => each.test === test && isSameRoot(each.earlier, earlier) && isSameRoot(each.later, later))
    .filter((each) => each.claim.author !== claim.author && each.outcome === "not-linked" && each.weight === "counts")
    .map((each) => each.claim);
}

/** Return whether an examiner's test left a resemblance that a common base would explain. */
function isExplained(finding: WeighedFinding): boolean {
  const { test, outcome, weight, isDeclared, commonBases } = finding;
  if (isLink(finding)) return weight === "common-base";
  const isCompared = test === "imprint" && outcome === "inconclusive" && weight === "counts";
  return isCompared && !isDeclared && commonBases.length > 0;
}

/** An author's result about its own later work counts against that work. For the earlier one it is only a claim. */
function isClaim(result: WeighedResult): boolean {
  if (isQuoted(result)) return true;
  return "later" in result && result.later !== result.work && result.claim.author === result.later.author;
}
