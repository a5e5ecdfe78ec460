/** Decide which findings and replays count for or against a model (DS1 to DS4), as `result_weighing.py` does. */

import { equal, toHex } from "../verifier/bytes.ts";
import { artifactKey } from "./artifact.ts";
import {
  ALGORITHMS,
  type Claim,
  digestOf,
  distinct,
  flatMapAsync,
  hasDigest,
  inLogOrder,
  onlyPublisher,
  prioritize,
  RECORDS,
  STATEMENT,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import {
  type AttestedWork,
  includesWork,
  isDeclaredRelation,
  isRelated,
  type LoggedWork,
  listAttesting,
  listCommonBases,
  toWork,
} from "./declared-bases.ts";
import { listReplays, worstOutcome } from "./examiner-checks.ts";
import { type Examination, examine } from "./findings.ts";
import { resourceName } from "./formatting.ts";
import { GRADED, type Grade } from "./grading.ts";
import { followReferences, listParts } from "./lineage-parts.ts";
import { listStanding } from "./withdrawals.ts";

const FINDINGS = [...GRADED, "finding:v1"] as const;
type AnyFinding = Claim<(typeof FINDINGS)[number]>;

/** A finding about the model or one of its sources. */
export interface WeighedFinding {
  claim: AnyFinding;
  /** Null if the finding has no grade. */
  test: Examination | null;
  grade: Grade;
  suspect: AttestedWork;
  /** As first logged. Its digest is empty if the finding names no root. */
  reference: LoggedWork;
  /** An attestation by each author whose work the reference is. */
  owners: Claim[];
  commonBases: LoggedWork[];
  /** The suspect is the model itself, or a dataset of its author. */
  isOwn: boolean;
  /** Whether it counts, or else the first reason why it does not. */
  weight: "itself" | "declared" | "replaced" | "party" | "common-base" | "counts";
  replacedBy: number | undefined;
}

/** A replay of a run in the lineage. Unless it `counts`, it is only a party's claim. */
export interface WeighedReplay {
  claim: Claim<"replay:v1">;
  run: AttestedWork;
  counts: boolean;
}

export interface WeighedResults {
  findings: WeighedFinding[];
  replays: WeighedReplay[];
}

interface Context {
  claims: Claims;
  model: AttestedWork;
}

/** Return the log indices of the results that neither flag the model nor count as an independent check of it. */
export function listDiscounted({ findings, replays }: WeighedResults): number[] {
  const results = [...findings.filter(({ weight }) => weight !== "counts"), ...replays.filter(({ counts }) => !counts)];
  return inLogOrder(results.map(({ claim }) => claim)).map(({ index }) => index);
}

/** Return whether a finding asks if the author's own work derives from an undeclared one, and does not answer no. */
export function isAccusation(finding: WeighedFinding): boolean {
  const isRaised = !["not-linked", "pending"].includes(finding.claim.predicate.outcome);
  return finding.isOwn && isRaised && hasReference(finding) && !["itself", "declared"].includes(finding.weight);
}

/** Return false for the result of a search of the whole log, which is about no particular model. */
export function hasReference({ reference, test, grade }: WeighedFinding): boolean {
  return reference.digest.length > 0 || !test || grade !== "nothing";
}

/** Return whether a finding is the result of a fingerprint comparison that ran. */
export function isFingerprint(claim: AnyFinding): boolean {
  return nameTest(claim) === "imprint" && claim.predicate.outcome !== "unable";
}

function nameTest(finding: AnyFinding): string | null {
  return finding.kind === "finding:v1" ? null : finding.predicate.test;
}

/** Weigh the members' and the author's own results about a model and its sources. */
export async function weighResults(claims: Claims, model: AttestedWork): Promise<WeighedResults> {
  const { entry, digest } = model;
  const [declared, retracted] = await Promise.all([
    listParts(claims, entry, { kind: "model", digest }),
    // An author cannot escape a result by withdrawing the tested run or model as an error (Q14).
    listParts(claims.logged(), entry, { kind: "model", digest }),
  ]);
  const sources = prioritize([...declared, ...retracted], ({ isCited }) => isCited).flatMap(
    ({ kind, digest, attestations: [first] }) => (first ? [{ kind, ...toWork(digest, first) }] : []),
  );
  const works = distinct([{ kind: "model" as const, ...model }, ...sources], artifactKey);
  const byIndex = (one: { claim: Claim }, other: { claim: Claim }) => one.claim.index - other.claim.index;
  const findings = await flatMapAsync(works, async (work) => {
    const isOwn = work === works[0] || (work.kind === "dataset" && work.entry.author === entry.author);
    return work.kind === "run" ? [] : weighFindings({ claims, model }, work, ALGORITHMS[work.kind], isOwn);
  });

  // The author's own findings make nobody its rival, or it could disqualify any examiner who has logged a model.
  const accusations = findings.filter((each) => isAccusation(each) && !isRelated(each.claim, [entry]));
  const rivals = accusations.flatMap(({ owners }) => owners);
  const replays = await flatMapAsync(
    works.filter(({ kind }) => kind === "run"),
    async (run) =>
      (await listReplays(claims, run.digest, entry.author)).map((claim) => {
        const isByAccused = isRelated(claim, [entry, run.entry]); // a party can speak against itself
        return {
          claim,
          run,
          counts: isByAccused ? worstOutcome(claim.predicate) === "diverged" : !isRelated(claim, rivals),
        };
      }),
  );
  return { findings: findings.sort(byIndex), replays: replays.sort(byIndex) };
}

async function weighFindings(
  context: Context,
  suspect: AttestedWork,
  algorithm: string,
  isOwn: boolean,
): Promise<WeighedFinding[]> {
  const { claims, model } = context;
  // An examiner names a model without a content root by its file.
  const found: AnyFinding[] = await flatMapAsync(algorithm === TENSORS ? [algorithm, "sha256"] : [algorithm], (each) =>
    flatMapAsync(FINDINGS, (kind) => claims.of(kind, each, suspect.digest, onlyPublisher(model.entry.author))),
  );
  const standing = await listStanding(claims, inLogOrder(found));
  const latest = new Map(standing.filter(canReplace).map((claim) => [identifyTest(claim), claim.index]));
  return flatMapAsync(standing, async (claim) => {
    const read = await readFinding(claims, claim, suspect);
    const later = latest.get(identifyTest(claim)) ?? 0;
    const finding = { ...read, isOwn, replacedBy: read.grade === "lead" && later > claim.index ? later : undefined };
    return [{ ...finding, weight: await weigh(context, finding) }];
  });
}

/** Look up a finding's reference. Others' later entries are ignored, so that none can change whose work it is. */
async function readFinding(claims: Claims, claim: AnyFinding, suspect: AttestedWork) {
  const sought = claim.predicate.reference;
  const [test, cited] = await Promise.all([
    claim.kind === "finding:v1" ? null : examine(claims, claim, undefined, true),
    claims.byId(digestOf(sought, STATEMENT), claim.author),
  ]);
  const ofKey = cited && test?.reference.digest; // a watermark's key stands for its model
  const digest = digestOf(sought, TENSORS) ?? digestOf(sought, RECORDS) ?? ofKey ?? new Uint8Array();
  const attesting = await listAttesting(claims, digest, Infinity);
  const first = attesting.find(({ index }) => index < claim.index);
  const owners = [
    first,
    cited,
    ...attesting.filter(({ author, kind }) => author === claim.author && kind !== "imprint:v1"),
  ].flatMap((each) => each ?? []);
  const reference = toWork(digest, first, resourceName(sought));
  const commonBases = await listCommonBases(claims, suspect, reference);
  return { claim, test, grade: test?.grade ?? "nothing", suspect, reference, owners, commonBases };
}

type Unweighed = Omit<WeighedFinding, "weight">;

async function weigh(context: Context, finding: Unweighed): Promise<WeighedFinding["weight"]> {
  const { claim, suspect, reference, grade } = finding;
  const accused = [context.model.entry, suspect.entry];
  const isByAccused = ({ author }: Claim) => accused.some((entry) => entry.author === author);
  const isSame = equal(suspect.digest, reference.digest);
  if (isSame && (!reference.entry || isByAccused(reference.entry))) return "itself";
  if (!isSame && (await isDeclared(context, finding))) return "declared";
  if (finding.replacedBy !== undefined) return "replaced";
  const isRival = isRelated(claim, finding.owners);
  // A party can give evidence against itself.
  if (grade === "evidence" ? isRival && !isByAccused(claim) : isRival || isRelated(claim, accused)) return "party";
  if (grade !== "lead" || nameTest(claim) !== "imprint") return "counts";
  const excluded = await Promise.all(finding.commonBases.map((base) => wasExcluded(context.claims, base, finding)));
  return excluded.every(Boolean) ? "counts" : "common-base";
}

/** Only a declared base explains similar weights. Any declared source explains a link through data. */
async function isDeclared({ claims, model }: Context, { claim, suspect, reference }: Unweighed): Promise<boolean> {
  const isOfWeights = nameTest(claim) === "imprint" || nameTest(claim) === "weight-watermark";
  const before = claim.index; // a lab cannot end a finding by declaring the source after it was found
  const { parts } = await followReferences(claims, model.entry, { kind: "model", digest: model.digest }, { before });
  return (!isOfWeights && includesWork(parts, reference)) || isDeclaredRelation(claims, suspect, reference, before);
}

/** Return whether a test left out a base's matrices: it says so, or the base is an older model by rule F7. */
async function wasExcluded(claims: Claims, base: LoggedWork, { claim, reference }: Unweighed): Promise<boolean> {
  if (claim.predicate.evidence.some((each) => hasDigest(each, TENSORS, base.digest))) return true;
  const older = await listAttesting(claims, base.digest, reference.entry?.index ?? 0);
  return older.some(
    ({ kind, predicate, author, entry }) =>
      kind === "imprint:v1" && predicate.of === "trained" && !entry.relayed && author !== reference.entry?.author,
  );
}

/** Return what is equal for repetitions of one test. A test for another watermark key or copy is another test. */
function identifyTest(claim: AnyFinding): string {
  const { digest = {}, name } = claim.predicate.reference;
  const root = nameTest(claim) === "imprint" && digestOf({ digest }, TENSORS);
  const digests = Object.entries(root ? { root } : digest).map(([key, value]) => [
    key,
    typeof value === "string" ? value : toHex(value),
  ]);
  const copy = claim.kind === "weight-watermark-finding:v1" ? claim.predicate.copy?.announced : undefined;
  return JSON.stringify([claim.author, nameTest(claim), digests.length ? digests.sort() : name, String(copy)]);
}

/** Return whether a test reached a result. Measuring that other models explain a resemblance is a result too. */
function canReplace({ kind, predicate }: AnyFinding): boolean {
  if (kind === "finding:v2" && predicate.test === "imprint" && predicate.outcome === "inconclusive")
    return (
      predicate.evidence.length > 0 && predicate.rules.some(({ rule, state }) => rule === "F7" && state === "held")
    );
  return predicate.outcome === "linked" || predicate.outcome === "not-linked";
}
