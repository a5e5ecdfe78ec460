/** Collect graded findings, with the log's records of each suspect and reference (specs/findings.md, Z3 to Z5). */

import { type Said, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { about, keyOfPart, type Part, toThing, type Work } from "./artifact.ts";
import { ALGORITHMS, type Claim, digestOf, distinct, gather, has, STATEMENT, subjectOf, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { describeFinding, describeWorth } from "./finding-text.ts";
import { call, callResource, cut, inRow, sinceAndWhy } from "./formatting.ts";
import { type Grade, WORTH, workOut } from "./grading.ts";
import type { Told } from "./types.ts";

type Graded = Claim<"finding:v2">;

/** Limits: the findings shown on one page, and the watermark secrets per model whose findings are searched for. */
const FINDINGS_MAX = 24;
const SECRETS_MAX = 8;
const SUSPECTS = ["model", "dataset"] as const;
/** Other names for one side of a finding. */
const ENTERED_MAX = 4;

/** One side of a finding: the examiner's name for it, and each author's first attestation of it. */
interface Side {
  digest: Uint8Array;
  name: string;
  entered: Work[];
}

/**
 * `grade` is recomputed from the finding's numbers, and is "nothing" if it was withdrawn. `facts` explain the grade.
 */
export interface Examination {
  claim: Graded;
  grade: Grade;
  suspect: Side;
  reference: Side;
  brief: Said;
  facts: Said[];
  isTestedLater: boolean;
  withdrawnAt: number | undefined;
}

/** Return the findings about these parts, and those that looked for the first in others, by examiner and suspect. */
export async function listExaminations(claims: Claims, parts: readonly Part[]): Promise<Examination[]> {
  const suspects = parts.filter((part) => part.kind !== "run" && part.stated !== null);
  const found = await Promise.all([
    gather(suspects, (part) => about(claims, part, "finding:v2", null)),
    gather(suspects.slice(0, 1), (part) => listLookingFor(claims, part)),
  ]);
  const all = distinct(found.flat(), (one) => one.index);
  const kept = claims.bound(all, FINDINGS_MAX, (one) => workOut(one.said).grade !== "nothing");
  const told = await Promise.all(kept.map((one) => examine(claims, one, findTest(one, all))));
  const groupOf = ({ suspect, claim }: Examination) =>
    JSON.stringify([keyOfPart(suspect), suspect.name, claim.author, claim.said.examiner.name]);
  const groups = told.map(groupOf);
  const place = (one: Examination) => groups.indexOf(groupOf(one));
  return told.sort((one, other) => place(one) - place(other) || one.claim.index - other.claim.index);
}

/** Sort findings by strength, strongest first. */
export function byWorth(examinations: readonly Examination[]): Examination[] {
  return examinations.toSorted((one, other) => WORTH[other.grade] - WORTH[one.grade]);
}

/** Describe a finding with the basis of its grade, and the limits of any link. */
export function describeWhole({ brief, facts, claim }: Examination): Told {
  return { said: inRow(brief, ...facts, say("site.claims.no-verdict")), indices: [claim.index] };
}

/** `test` is the log index of the finding that tests what this one measured. */
export async function examine(claims: Claims, claim: Graded, test?: number): Promise<Examination> {
  const { said, author } = claim;
  const [suspect, reference, named, [withdrawal]] = await Promise.all([
    findSide(claims, author, { ...said.suspect, name: said.suspect.name ?? claim.subjects[0]?.name }),
    findSide(claims, author, said.reference),
    claims.byId(digestOf(said.reference, STATEMENT)),
    claims.withdrawing(claim),
  ]);
  const borne = workOut(said);
  const measured = { author, test: say(`finding.test.${said.test}`), suspect: suspect.name };
  const isOwn = (entry: Claim | null) => entry?.author === author;
  const told = inRow(
    test === undefined
      ? describeFinding(said, author, borne, suspect.name, reference.name)
      : say("finding.measured", { ...measured, index: String(test) }),
    [named, ...reference.entered].some(isOwn) && say("finding.interest.reference", { author }),
    suspect.entered.some(isOwn) && say("finding.interest.suspect", { author }),
  );
  return {
    claim,
    grade: withdrawal ? "nothing" : borne.grade,
    suspect,
    reference,
    brief: withdrawal ? say("finding.withdrawn", { author, told, ...sinceAndWhy(withdrawal.said) }) : told,
    facts: [...describeWorth(said, borne), ...describeEntered(suspect), ...describeEntered(reference)],
    isTestedLater: test !== undefined,
    withdrawnAt: withdrawal?.index,
  };
}

/** Return the model or dataset that is meant; for a watermark key, the model whose outputs carry it. */
async function findSide(claims: Claims, examiner: string, what: Resource): Promise<Side> {
  let named = await claims.byId(digestOf(what, STATEMENT));
  if (named?.kind === "coins:v1") {
    const plan = await claims.byId(digestOf(named.said.plan, STATEMENT));
    named = plan?.kind === "coins-plan:v1" ? plan : null;
  }
  const digests = [
    ...SUSPECTS.map((kind) => [kind, digestOf(what, ALGORITHMS[kind])] as const),
    ...SUSPECTS.map((kind) => [kind, named && subjectOf(named, ALGORITHMS[kind])] as const),
  ];
  for (const [kind, digest] of digests) {
    if (!digest) continue;
    const author = named?.author ?? examiner;
    const entered = distinct(await claims.of(`${kind}:v1`, ALGORITHMS[kind], digest, author), (work) => work.author);
    const own = digestOf(what, ALGORITHMS[kind]) && what.name; // else it is the name of a key or a plan
    const name =
      own || entered.find((work) => work.author === author)?.said.name || named?.subjects[0]?.name || what.name;
    return { digest, name: call(name, digest), entered };
  }
  return { digest: new Uint8Array(), name: callResource(what), entered: [] };
}

/** Describe who entered one side under another name than the examiner's. */
function describeEntered({ name: called, entered }: Side): Said[] {
  return entered
    .slice(0, ENTERED_MAX)
    .filter(({ said }) => cut(said.name) !== called)
    .map(({ author, said }) => say("finding.entered", { called, author, name: cut(said.name) }));
}

/** Return the findings of tests that looked for this artifact, or for a model's watermark, in other models. */
async function listLookingFor(claims: Claims, part: Part): Promise<Graded[]> {
  const { author } = toThing(part);
  const isOwn = (one: Claim) => one.author === author;
  const [naming, plans] = await Promise.all([
    claims.mentioning("finding:v2", part.digest),
    claims.of("coins-plan:v1", TENSORS, part.digest, author),
  ]);
  const secrets = await gather(claims.bound(plans, SECRETS_MAX, isOwn), (plan) =>
    claims.mentioning("coins:v1", plan.id),
  );
  const byWatermark = await gather(claims.bound(secrets, SECRETS_MAX, isOwn), (one) =>
    claims.mentioning("finding:v2", one.id),
  );
  return [...naming.filter((one) => has(one.said.reference, ALGORITHMS[part.kind], part.digest)), ...byWatermark];
}

/** Map each pending measurement to the finding that tests it: the next on the same file by the same author. */
function findTest(pending: Graded, all: readonly Graded[]): number | undefined {
  if (pending.said.outcome !== "pending" || pending.said.measurement === undefined) return undefined;
  const fileOf = ({ author, said }: Graded) =>
    JSON.stringify([author, said.measurement?.digest], (_, one) => (one instanceof Uint8Array ? [toHex(one)] : one));
  const later = all.filter((one) => one.index > pending.index && one.said.outcome !== "pending");
  const tests = later.filter((one) => fileOf(one) === fileOf(pending)).map((one) => one.index);
  return tests.length ? Math.min(...tests) : undefined;
}
