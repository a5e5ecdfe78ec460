/** Assemble the content of a model's page: warnings, answers, timeline and lineage (specs/claims.md, Q5, Q6, Q12). */

import type { Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { answerAll, answerSame, type Case, describeCheck, describeReplay, listTerms } from "./answers.ts";
import { about, asLogged, asShown, authorOf, keyOfPart, type Part, toThing } from "./artifact.ts";
import { findAsked } from "./attribution.ts";
import { type Claim, digestOf, gather, HEAD, inOrder, only, STATEMENT, TENSORS } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims, listTold } from "./competing.ts";
import { growDown, growUp, listIndices } from "./family.ts";
import { byWorth, describeWhole, type Examination, listExaminations } from "./findings.ts";
import { cut, inRow } from "./formatting.ts";
import { type Lineage, trace } from "./lineage.ts";
import { describeSteps } from "./runs.ts";
import { sayClaim, sayKind } from "./summaries.ts";
import type { ModelStory, Moment, Told, Unclaimed } from "./types.ts";
import {
  describeWithdrawn,
  listCitedWithdrawn,
  listWithdrawals,
  warnOfErrors,
  warnOfKeys,
  warnWithdrawn,
} from "./warnings.ts";

/** The attestation types besides `model` that the page reads about the weights. */
const KINDS = [
  "release:v1",
  "training-segment:v1",
  "evaluation:v1",
  "finding:v1",
  "audit-report:v1",
  "imprint:v1",
] as const;
/**
 * Limits: results whose thresholds and withdrawals are looked up, runs whose segments are read, findings shown on top.
 */
const CHECKS_MAX = 24;
const RUNS_MAX = 3;
const WARNINGS_MAX = 4;

/**
 * Describe the claim of `publisher`, by default of the first author to enter the weights; null if nothing is about them.
 * `log` tells which key signed an entry, and when.
 */
export async function describeModel(
  finder: Finder,
  digest: Uint8Array,
  log: Log,
  publisher?: string,
): Promise<ModelStory | Unclaimed | null> {
  const claims = new Claims(finder);
  const [root] = await Promise.all([findAsked(claims, "model", digest, publisher), claims.cover()]);
  const competing = await describeClaims(claims, root, authorOf(root) ?? undefined);
  if (publisher !== undefined && authorOf(root) !== publisher) {
    const isEntered = competing.claims.length > 0 || (await findAsked(claims, "model", digest)).entry;
    return isEntered ? { publisher, competing, isCut: claims.isCut } : describeModel(finder, digest, log);
  }
  const first =
    root.stated?.[0] ??
    root.withdrawn?.[0] ??
    root.entry ??
    (await claims.earliest(TENSORS, root.digest))[0] ??
    (await listStated(claims, root))[0];
  if (first === undefined) return null;
  const others = competing.claims.flatMap(({ thing }) => thing.author ?? []).filter((name) => name !== first.author);
  const [known, down] = await Promise.all([gatherCase(claims.within(), root, first, others), growDown(claims, root)]);
  const [warnings, timeline] = await Promise.all([listWarnings(claims, log, known), listMoments(claims, known)]);
  const [same, answers, up] = [answerSame(known), answerAll(known), growUp(known.lineage)];
  const releases = known.releases.map((one) => ({
    said: say("site.claims.quoting", { author: one.author, text: sayClaim(one) }),
    indices: [one.index],
  }));
  const told = [same, ...answers, ...warnings, ...releases, ...timeline, ...known.rights, ...listTold(competing)];
  const withdrawn = [
    ...known.examinations.flatMap((one) => one.withdrawnAt ?? []),
    ...[...known.retracted.values()].map((one) => one.index),
  ];
  const indices = new Set([
    ...told.flatMap((one) => one.indices),
    ...withdrawn,
    ...listIndices(up),
    ...listIndices(down),
  ]);
  const called = first.subjects.find((one) => digestOf(one, TENSORS))?.name;
  return {
    thing: {
      ...toThing({ ...asShown(root), called }),
      author: first.author,
      index: first.index,
    },
    competing,
    releases,
    warnings,
    same,
    answers,
    timeline: timeline.map(({ kind, said, index }) => ({ kind, said, index })),
    up,
    down,
    missing: known.lineage.missing,
    indices: [...indices].sort((one, other) => one - other),
    isCut: claims.isCut,
  };
}

/** Return the findings that link any of these parts with something, evidence first. */
export function warnOfLinks(parts: readonly Part[], examinations: readonly Examination[]): Told[] {
  const suspects = new Set(parts.map(keyOfPart));
  const links = examinations.filter((one) => one.grade !== "nothing" && suspects.has(keyOfPart(one.suspect)));
  return byWorth(links).slice(0, WARNINGS_MAX).map(describeWhole);
}

async function gatherCase(claims: Claims, root: Part, first: Claim, others: string[]): Promise<Case> {
  const [lineage, models, found] = await Promise.all([
    trace(claims, root),
    root.isRootless ? [] : about(claims, root, "model:v1"),
    listStated(claims, root, first.author),
  ]);
  const stated = inOrder([first, ...(asLogged(root).stated ?? []), ...models, ...found]);
  const own = listOwn(stated, first.author);
  const runs = lineage.parts.filter((part) => part.kind === "run");
  const [withdrawals, citedWithdrawn, replays, bars, examinations, rights, releases] = await Promise.all([
    listWithdrawals(claims, own),
    listCitedWithdrawn(claims, lineage),
    gather(runs, (run) => claims.of("replay:v1", HEAD, run.digest)),
    findBars(claims, stated, first.author),
    listExaminations(claims, lineage.parts),
    listTerms(claims, lineage),
    claims.effective(only(own, "release:v1")),
  ]);
  const checks = [...only(stated, "evaluation:v1", "finding:v1", "audit-report:v1"), ...replays];
  const gone = await gather(
    claims.bound(checks, CHECKS_MAX, (one) => one.author === first.author),
    async (check) => (await claims.withdrawing(check)).slice(0, 1).map((one) => [check.index, one] as const),
  );
  return {
    lineage,
    first,
    stated,
    releases,
    others,
    withdrawals,
    citedWithdrawn,
    replays,
    bars,
    retracted: new Map(gone),
    examinations,
    rights,
    isCut: claims.isCut,
  };
}

async function listStated(claims: Claims, root: Part, author?: string): Promise<Claim[]> {
  return inOrder(await gather(KINDS, (kind): Promise<Claim[]> => about(claims, root, kind, author)));
}

/** Return the statements by which one author says what something is, or releases it. */
function listOwn(stated: readonly Claim[], author: string | null): Claim[] {
  return only(stated, "model:v1", "dataset:v1", "release:v1").filter((one) => one.author === author);
}

async function findBars(claims: Claims, stated: readonly Claim[], author: string): Promise<Case["bars"]> {
  const answering = only(stated, "evaluation:v1").filter((one) => digestOf(one.said.bar, STATEMENT));
  const kept = claims.bound(answering, CHECKS_MAX, (one) => one.author === author);
  const found = await gather(kept, async ({ index, said }) => {
    const bar = await claims.byId(digestOf(said.bar, STATEMENT));
    return bar?.kind === "evaluation-bar:v1" ? [[index, bar] as const] : [];
  });
  return new Map(found);
}

async function listWarnings(claims: Claims, log: Log, known: Case): Promise<Told[]> {
  const { lineage, first, stated, replays, examinations } = known;
  const own = stated.filter((one) => one.author === first.author);
  const relied = [
    ...own,
    ...[...lineage.cited].flatMap((part) => part.work ?? part.stated?.slice(0, 1) ?? []),
    ...lineage.edges.filter(({ target }) => lineage.cited.has(target)).map((edge) => edge.by),
  ];
  const releasedOrStated = listOwn(stated, first.author);
  const found = await Promise.all([
    warnWithdrawn(claims, asShown(lineage.root), releasedOrStated.length ? releasedOrStated : [first]),
    known.citedWithdrawn.map(({ part, withdrawal }) => describeWithdrawn(part, withdrawal)),
    warnOfErrors(claims, lineage),
    warnOfKeys(claims, log, relied),
  ]);
  const diverged = replays
    .filter((one) => one.said.outcome === "diverged" && !known.retracted.has(one.index))
    .slice(0, WARNINGS_MAX);
  return [
    ...found.flat(),
    ...warnOfLinks(lineage.parts, examinations),
    ...diverged.map((one) => ({ said: describeReplay(one), indices: [one.index] })),
  ];
}

/** Return what happened, in the order of the log. A run's segments are one moment, at the last of them. */
async function listMoments(claims: Claims, known: Case): Promise<(Moment & Told)[]> {
  const { lineage, first, stated, bars, replays, withdrawals, examinations } = known;
  const at = (claim: Claim, said = say("site.claims.quoting", { author: claim.author, text: sayClaim(claim) })) => ({
    kind: sayKind(claim.kind),
    said,
    index: claim.index,
    indices: [claim.index],
  });
  const checks = [...only(stated, "evaluation:v1", "finding:v1", "audit-report:v1"), ...replays];
  const isOwn = (one: Claim) => one.author === first.author;
  const moments = [
    ...lineage.parts.flatMap((part) => part.stated?.slice(0, 1) ?? []).map((one) => at(one, describeStated(one))),
    ...[...bars.values(), ...only(stated, "release:v1").filter(isOwn), ...withdrawals].map((one) => at(one)),
    ...checks.map((one) => at(one, describeCheck(one, known))),
    ...examinations.map(({ claim, brief, facts }) => at(claim, inRow(brief, ...facts))),
    ...(await listSteps(claims, lineage)),
  ];
  return inOrder(moments);
}

function describeStated({ author, kind, said }: NonNullable<Part["stated"]>[number]) {
  const values = { author, name: cut(said.name) };
  if (kind === "training-run:v1") return say("site.claims.stated.run", values);
  return say(kind === "model:v1" ? "site.claims.stated.model" : "site.claims.stated.dataset", values);
}

async function listSteps(claims: Claims, { parts }: Lineage): Promise<(Moment & Told)[]> {
  const runs = only(
    parts.flatMap((part) => part.stated ?? []),
    "training-run:v1",
  );
  return gather(runs.slice(0, RUNS_MAX), async (run) => {
    const told = await describeSteps(claims, run);
    if (told === null) return [];
    return [{ ...told, kind: say("site.claims.kind.steps"), index: Math.max(...told.indices) }];
  });
}
