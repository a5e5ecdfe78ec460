/** Decide whether a finding counts, and which of its two works it can flag (DS1 to DS4), as `finding_weighing.py` does. */

import { toHex } from "../verifier/bytes.ts";
import { artifactKey, findAddress } from "./artifact.ts";
import {
  type Claim,
  digestOf,
  distinct,
  flatMapAsync,
  hasDigest,
  RECORDS,
  STATEMENT,
  subjectOf,
  TENSORS,
  weightsOf,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import {
  findWork,
  includesWork,
  isSameRoot,
  type LoggedWork,
  listDeclared,
  listTeachers,
  toBase,
} from "./declared-bases.ts";
import {
  type AnyFinding,
  findCited,
  findKey,
  findSuspect,
  isExaminer,
  isKeyed,
  isSuspect,
  listFindings,
  marksRecords,
  testOf,
} from "./examiner-checks.ts";
import { claimsWork, contests, isOnSideOf, type Weight } from "./examiners.ts";
import { resourceName } from "./formatting.ts";
import { type Grade, gradeLogged } from "./grading.ts";
import { excludesSource, listPublicSources } from "./public-sources.ts";
import { listCommitments } from "./root-commitments.ts";
import { findProducingRuns } from "./runs.ts";

/** A finding that is not withdrawn, with its two works. `work` is the one whose reader asks, and `other` the other. */
interface Pair {
  claim: AnyFinding;
  test: ReturnType<typeof testOf>;
  outcome: AnyFinding["predicate"]["outcome"];
  grade: Grade;
  /** The watermark key or plan that the finding cites, which gives it a direction. */
  key: Claim | undefined;
  work: LoggedWork;
  other: LoggedWork;
  suspect: LoggedWork;
  /** Its digest is empty if the finding names no work. */
  reference: LoggedWork;
  /** The work with the watermark, or else the work that was committed to first. */
  earlier: LoggedWork;
  /** The only work that the finding can flag. */
  later: LoggedWork;
  /** The key, or the first commitment to the earlier work if its author made that before the finding. */
  owner: Claim | undefined;
}

interface DatedPair extends Pair {
  /** The log index of the first measurement or counted result for this pair. Later declarations excuse nothing. */
  deadline: number;
}

export interface WeighedFinding extends DatedPair {
  /** The later work had the earlier one among its sources in time. */
  declaresEarlier: boolean;
  /** Either work had the other among its sources in time. */
  isDeclared: boolean;
  /** The nearest sources that both works declared, as the earlier work's author cites them. */
  commonBases: LoggedWork[];
  /** The later work's nearest sources that may be older than the earlier work or have its watermark. */
  explaining: LoggedWork[];
  /** For a link, those of these sources that the examiner has not ruled out. */
  unexamined: LoggedWork[];
  /** An older work by the later work's author, from which the earlier work may itself come. */
  original: LoggedWork | undefined;
  /** The log index of the examiner's later result that replaces this lead. */
  replacedBy: number | undefined;
  weight: Weight;
}

/** Return whether a finding reports evidence or a lead. */
export function isLink({ grade }: Pair): boolean {
  return grade !== "nothing";
}

/** Return whether a finding is a link that would flag its `work` if it counted. */
export function isAdverse(finding: Pair): boolean {
  return isLink(finding) && finding.later === finding.work;
}

export async function weighFinding(claims: Claims, claim: AnyFinding, work: LoggedWork): Promise<WeighedFinding> {
  const undated = await readPair(claims, claim, work);
  const pair = { ...undated, deadline: await findDeadline(claims, undated) };
  const { earlier, later, key } = pair;
  const declaresEarlier = await isSourceOf(claims, pair, later);
  const declaresLater =
    !!pair.owner && !marksRecords(key) && includesWork(await listSources(claims, pair, earlier), later);
  const { commonBases, explaining } = await findExplanations(claims, pair);
  const unexamined = await flatMapAsync(pair.outcome === "linked" ? explaining : [], async (base) =>
    (await explainsNothing(claims, pair, base)) ? [] : [base],
  );
  const finding = {
    ...pair,
    commonBases,
    explaining,
    unexamined,
    original: !key && pair.outcome === "linked" ? await findOriginal(claims, pair) : undefined,
    declaresEarlier,
    isDeclared: !isSameRoot(earlier, later) && (declaresEarlier || declaresLater),
    replacedBy: pair.grade === "lead" ? await findReplacement(claims, pair) : undefined,
  };
  return { ...finding, weight: await weigh(claims, finding) };
}

async function weigh(claims: Claims, finding: Omit<WeighedFinding, "weight">): Promise<Weight> {
  const byAuthor = await weighAuthor(claims, finding);
  if (byAuthor !== "counts" || finding.outcome !== "linked") return byAuthor;
  if (finding.isDeclared) return "declared";
  if (finding.replacedBy !== undefined) return "replaced";
  const { key, later, unexamined } = finding;
  if (key) {
    if (later.author === key.author && (await mayBeMarked(claims, finding, later))) return "itself";
    return key.index < (await ageOf(claims, finding, later)) && !unexamined.length ? "counts" : "unordered";
  }
  if (unexamined.length)
    return unexamined.some((base) => includesWork(finding.commonBases, base)) ? "common-base" : "unordered";
  if (finding.original) return "unordered";
  return (await findStart(claims, finding)) > (await ageOf(claims, finding, finding.earlier)) ? "counts" : "unordered";
}

// --- its two works (DS1) ---

type Sides = Pick<Pair, "claim" | "suspect" | "reference">;

async function readPair(claims: Claims, claim: AnyFinding, work: LoggedWork): Promise<Pair> {
  const key = await findKey(claims, claim);
  const other = await findOther(claims, claim, work, key);
  const [suspect, reference] = isSuspect(claim, work.digest) ? [work, other] : [other, work];
  const sides = { claim, suspect, reference };
  const lead = (await ageOf(claims, sides, reference)) - (await ageOf(claims, sides, suspect));
  const isSuspectOlder = lead > 0 || (lead === 0 && artifactKey(suspect) < artifactKey(reference));
  const [earlier, later] = !key && isSuspectOlder ? [suspect, reference] : [reference, suspect];
  const first = await findFirst(claims, sides, earlier);
  const isOwned = first && first.author === earlier.author && first.index < claim.index;
  const grade = claim.kind === "finding:v1" ? "nothing" : gradeLogged(claim).grade;
  const result = { test: testOf(claim), outcome: claim.predicate.outcome, grade };
  return { ...sides, ...result, key, work, other, earlier, later, owner: key ?? (isOwned ? first : undefined) };
}

async function findOther(claims: Claims, claim: AnyFinding, work: LoggedWork, key?: Claim): Promise<LoggedWork> {
  if (!isSuspect(claim, work.digest)) {
    const { digest, called } = findSuspect(claim);
    return findWork(claims, digest, called);
  }
  const digest = (await findReference(claims, claim)) ?? new Uint8Array();
  const called = resourceName(claim.predicate.reference);
  if (key) {
    // A lab may serve a model that only its test plan names.
    const citesPlan = key.kind === "coins:v1" || key.kind === "weight-watermark:v1";
    const plan = (citesPlan && (await findCited(claims, claim, key.predicate.plan, key))) || key;
    return findWork(claims, digest, plan.subjects[0]?.name || called, key.author);
  }
  if (!isSameRoot({ digest }, work) || !work.author) return findWork(claims, digest, called);
  const rival = (await listCommitments(claims, digest)).find(({ author }) => author !== work.author);
  return findWork(claims, digest, called, (rival ?? work).author);
}

/** Return the digest of what a finding looked for; for a watermark key, of its model. */
async function findReference(claims: Claims, claim: AnyFinding): Promise<Uint8Array | null> {
  const { reference, outcome } = claim.predicate;
  const root = digestOf(reference, TENSORS) ?? digestOf(reference, RECORDS);
  if (root) return root;
  let cited = await findCited(claims, claim, reference);
  if (cited?.kind === "coins:v1" || cited?.kind === "weight-watermark:v1")
    cited = await findCited(claims, claim, cited.predicate.plan, cited);
  if (cited) return weightsOf(cited) ?? subjectOf(cited, RECORDS);
  // In a result without a link, this digest stands for a search of the whole log.
  return outcome === "linked" ? digestOf(reference, "sha256") : null;
}

/** Return the earliest commitment to a work's root, or its own author's if both works have the same root. */
async function findFirst(claims: Claims, { suspect, reference }: Sides, work: LoggedWork) {
  const commitments = await listCommitments(claims, work.digest);
  const firsts = distinct(commitments, ({ author }) => author);
  // No search finds the files digest of several files, so another author's attestation of it does not count (VD1).
  return firsts.find(
    (first) => first.author === work.author || (!isSameRoot(suspect, reference) && !findAddress(first)),
  );
}

/** Return the log index by which a work existed. The finding itself shows that, so no later entry changes it. */
async function ageOf(claims: Claims, sides: Sides, work: LoggedWork): Promise<number> {
  return Math.min(
    (await findFirst(claims, sides, work))?.index ?? Infinity,
    work.entry?.index ?? Infinity,
    sides.claim.index,
  );
}

// --- its author (DS4) ---

/** Return whether a watermark test measured another tokenizer or configuration than the suspect's own (B24). */
export function hasOtherFiles(claim: AnyFinding): boolean {
  return (
    claim.kind !== "finding:v1" && claim.predicate.rules.some(({ rule, state }) => rule === "B24" && state === "broken")
  );
}

/** Return whether a finding counts, as far as that depends on its author and on nothing that the works declare. */
async function weighAuthor(claims: Claims, pair: Pair): Promise<Weight> {
  const { claim, earlier, later, key, owner } = pair;
  const hasTwoAuthors = earlier.author && later.author && earlier.author !== later.author;
  if ((isSameRoot(earlier, later) && !hasTwoAuthors) || (!key && owner && owner.author === later.author))
    return "itself";
  if (pair.outcome === "linked" && claim.author === later.entry?.author) return "counts";
  if (await isByParty(claims, pair)) return "party";
  if (!isExaminer(claim)) return "untrusted";
  if (hasOtherFiles(claim)) return "faulty";
  const { reference } = claim.predicate;
  const citesKey = isKeyed(claim) && digestOf(reference, STATEMENT);
  return citesKey && !(await findCited(claims, claim, reference)) ? "faulty" : "counts";
}

async function isByParty(claims: Claims, { claim, outcome, earlier, later, owner }: Pair): Promise<boolean> {
  if (isOnSideOf(claim, owner) || (await claimsWork(claims, claim.author, earlier.digest))) return true;
  if (outcome === "not-linked" && later.author && isOnSideOf(claim, later.entry)) return true;
  return claim.author === later.author || contests(claims, claim.author, later.digest, later.entry?.index ?? -1);
}

// --- what the two works declare (DS1, DS2) ---

/** Return all findings about a work, and the examiners' with their pairs. Each finding about it needs them. */
function readTests(claims: Claims, work: LoggedWork) {
  return claims.cached(`tests ${artifactKey(work)} ${work.entry?.index}`, async () => {
    const findings = await listFindings(claims, work.digest);
    const pairs = await Promise.all(findings.filter(isExaminer).map((claim) => readPair(claims, claim, work)));
    return { findings, pairs };
  });
}

async function findDeadline(claims: Claims, { claim, earlier, later }: Pair): Promise<number> {
  const { findings, pairs } = await readTests(claims, later);
  const measurementOf = ({ kind, predicate }: AnyFinding) =>
    kind === "finding:v1" ? undefined : predicate.measurement;
  const file = digestOf(measurementOf(claim), "sha256");
  const measured = findings.find((each) => file && hasDigest(measurementOf(each), "sha256", file));
  const latest = Math.min(claim.index, (measured ?? claim).index);
  for (const pair of pairs.filter((each) => each.claim.index < latest && isSameRoot(each.other, earlier))) {
    if (pair.test && pair.outcome !== "unable" && (await weighAuthor(claims, pair)) === "counts")
      return pair.claim.index;
  }
  return latest;
}

/** Return whether a work declared the earlier one in time. The log does not say which dataset a key marked. */
export async function isSourceOf(claims: Claims, pair: DatedPair, work: LoggedWork): Promise<boolean> {
  const sources = await listMaintained(claims, pair, work);
  if (!marksRecords(pair.key)) return includesWork(sources, pair.earlier);
  const firsts = await Promise.all(sources.map((source) => findFirst(claims, pair, source)));
  return firsts.some((first) => first?.kind === "dataset:v1" && first.author === pair.owner?.author);
}

/** Only a base explains similar weights. A teacher explains only its text watermark, and no other link. */
async function listSources(claims: Claims, pair: DatedPair, work: LoggedWork, stopAt: LoggedWork[] = []) {
  const { test, deadline, key, reference } = pair;
  const onlyWeights = test === "imprint" || test === "weight-watermark";
  const parts = await listDeclared(claims, work, { before: deadline, stopAt, onlyWeights });
  const sources = parts.filter(({ kind }) => (onlyWeights ? kind === "model" : kind !== "run"));
  if (test === "coins" && !marksRecords(key)) {
    const teachers = await listTeachers(claims, work, deadline);
    sources.push(...teachers.filter((teacher) => isSameRoot(teacher, reference)));
  }
  return distinct(sources, artifactKey).map(toBase);
}

/** Return the sources that a work declared in time, without those that it has since retracted. */
async function listMaintained(claims: Claims, pair: DatedPair, work: LoggedWork) {
  const sources = await listSources(claims, pair, work);
  if (!sources.length || (await isRetracted(claims, work))) return sources;
  const current = await listSources(claims, { ...pair, deadline: Infinity }, work);
  const kept = new Set(current.map(artifactKey));
  return sources.filter((source) => kept.has(artifactKey(source)));
}

/** Return whether an author has retracted the whole work. It then hides nothing, so its declarations stay. */
async function isRetracted(claims: Claims, work: LoggedWork): Promise<boolean> {
  const own = await listCommitments(claims, work.digest, work.author);
  const attested = await claims.effective(own.filter(({ kind }) => kind === `${work.kind}:v1`));
  return !attested.length;
}

/** Return the URLs and files that both datasets of an overlap test declared, apart from those of a `common` dataset. */
async function listCommonPublicSources(claims: Claims, pair: DatedPair, common: readonly LoggedWork[]) {
  const { test, earlier, later, deadline } = pair;
  if (test !== "overlap" || isSameRoot(earlier, later)) return [];
  const ofLater = await listPublicSources(claims, later, deadline, common);
  const ofEarlier = ofLater.length ? await listPublicSources(claims, earlier, deadline, common) : [];
  const shared = ofEarlier.filter((source) => includesWork(ofLater, source));
  if (!shared.length || (await isRetracted(claims, later))) return shared;
  const current = await listPublicSources(claims, later, Infinity, common);
  return shared.filter((source) => includesWork(current, source));
}

/** Return whether the owner of a weight watermark has released a model. The log hides which copy that is. */
async function mayBeMarked(claims: Claims, { test, key }: Pair, model: LoggedWork): Promise<boolean> {
  if (test !== "weight-watermark" || !key) return false;
  // Withdrawing the release must not flag those who built on it.
  return (await claims.ofWeights("release:v1", key.author, model.digest)).length > 0;
}

async function findExplanations(claims: Claims, pair: DatedPair) {
  const { earlier, later } = pair;
  const listNearest = async (work: LoggedWork, among: LoggedWork[]) =>
    among.length ? (await listSources(claims, pair, work, among)).filter((base) => includesWork(among, base)) : [];
  const sources = isSameRoot(earlier, later) ? [] : await listSources(claims, pair, later);
  const commonBases = await listNearest(earlier, sources);
  if (pair.key) {
    const marked = await flatMapAsync(sources.length ? await listMaintained(claims, pair, later) : [], async (base) =>
      (await mayBeMarked(claims, pair, base)) ? [base] : [],
    );
    return { commonBases, explaining: await listNearest(later, marked) };
  }
  const age = await ageOf(claims, pair, earlier);
  const older = await flatMapAsync(sources, async (base) => {
    if (base.kind !== later.kind) return [];
    return base.isOnHub || includesWork(commonBases, base) || (await ageOf(claims, pair, base)) < age ? [base] : [];
  });
  const shared = await listCommonPublicSources(claims, pair, commonBases);
  return { commonBases: [...commonBases, ...shared], explaining: [...(await listNearest(later, older)), ...shared] };
}

/** Return whether the examiner excluded a base from the test, found it unrelated, or could not obtain it. */
async function explainsNothing(claims: Claims, pair: Pair, base: LoggedWork): Promise<boolean> {
  const { claim, earlier, later, key } = pair;
  if (pair.test === "overlap" && excludesSource(claim, base)) return true;
  if (base.url) return false; // no other finding can name it
  if (!key && claim.predicate.evidence.some((each) => hasDigest(each, TENSORS, base.digest))) return true;
  const { pairs } = await readTests(claims, base);
  const compared = pairs.filter((each) => each.claim.author === claim.author && isSameRoot(each.other, earlier));
  // The owner can prevent a test of its release, which may also have only another copy's watermark.
  if (key) return compared.some((each) => each.outcome === "not-linked" && (each.key ?? key).index === key.index);
  const isDismissed = compared.some(
    ({ test, outcome }) => outcome === "not-linked" || outcome === (test ? "unable" : "inconclusive"),
  );
  if (isDismissed || pair.test !== "imprint") return isDismissed;
  // The test excludes the older models that other members have fingerprinted (F7).
  const age = await ageOf(claims, pair, earlier);
  return (await listCommitments(claims, base.digest))
    .filter(({ author, entry }) => author !== earlier.author && author !== later.author && !entry.relayed)
    .some(({ kind, predicate, index }) => kind === "imprint:v1" && predicate.of === "trained" && index < age);
}

async function findOriginal(claims: Claims, { test, earlier, later }: Pair): Promise<LoggedWork | undefined> {
  if (!later.author) return undefined;
  for (const pair of (await readTests(claims, earlier)).pairs.filter(isAdverse)) {
    const isSameAuthor = pair.owner?.author === later.author;
    if (isSameAuthor && pair.test === test && (await weighAuthor(claims, pair)) === "counts") return pair.earlier;
  }
  return undefined;
}

/** Return when the later work's training began in the log. Its weights may have been taken from then on. */
async function findStart(claims: Claims, pair: DatedPair): Promise<number> {
  const { digest, entry, author } = pair.later;
  const age = await ageOf(claims, pair, pair.later);
  if (!author) return age;
  const stated = await claims.effective(await claims.ofWeights("model:v1", author, digest), pair.deadline);
  const runs = await findProducingRuns(claims, { kind: "model", digest, stated, entry, before: pair.deadline });
  return Math.min(age, ...runs.filter(({ run }) => run.author === author).map(({ run }) => run.index));
}

// --- repeated tests (DS3) ---

async function findReplacement(claims: Claims, { claim, suspect }: Pair): Promise<number | undefined> {
  const { findings } = await readTests(claims, suspect);
  const later = findings.filter((each) => each.index > claim.index);
  return later.findLast((each) => canReplace(each) && identifyTest(each, suspect) === identifyTest(claim, suspect))
    ?.index;
}

/** Return what is equal for repetitions of one test of a work. Another watermark key or copy is another test. */
function identifyTest(claim: AnyFinding, work: LoggedWork): string {
  const { digest = {}, name } = claim.predicate.reference;
  const [test, isTested] = [testOf(claim), isSuspect(claim, work.digest)];
  const root = digestOf({ digest }, TENSORS) ?? digestOf({ digest }, RECORDS);
  const hasNoDirection = test === "imprint" || test === "overlap";
  if (root && hasNoDirection)
    return JSON.stringify([claim.author, test, toHex(isTested ? root : findSuspect(claim).digest)]);
  const digests = Object.entries(digest).map(([key, value]) => [key, typeof value === "string" ? value : toHex(value)]);
  const copy = claim.kind === "weight-watermark-finding:v1" ? claim.predicate.copy?.announced : undefined;
  return JSON.stringify([claim.author, test, isTested, digests.length ? digests.sort() : name, String(copy)]);
}

/** Return whether a test reached a result. Measuring that other models explain a resemblance is a result too. */
function canReplace({ kind, predicate }: AnyFinding): boolean {
  if (kind === "finding:v2" && predicate.test === "imprint" && predicate.outcome === "inconclusive")
    return (
      predicate.evidence.length > 0 && predicate.rules.some(({ rule, state }) => rule === "F7" && state === "held")
    );
  return predicate.outcome === "linked" || predicate.outcome === "not-linked";
}
