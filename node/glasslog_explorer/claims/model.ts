/** Assemble the content of a model's page: its answer, its lineage, and what its author states about it (Q5, Q6). */

import type { Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import { findEvaluation } from "./answer/evaluation-row.ts";
import { type AnswerFacts, writeModelAnswer } from "./answer/model-answer.ts";
import { readRecorded } from "./answer/recorded-runs.ts";
import { writeWithinLimits } from "./answer/rows.ts";
import { findDataSummary } from "./answer/source-rows.ts";
import { type Artifact, asShown, authorOf, findAttestationsAbout } from "./artifact.ts";
import { findRequested } from "./attribution.ts";
import { type Claim, digestOf, filterKinds, flatMapAsync, inLogOrder, TENSORS } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims, listClaimIndices } from "./competing.ts";
import { buildAncestorTree, listIndices } from "./family.ts";
import { formatDate, truncate } from "./formatting.ts";
import { type Lineage, listGaps } from "./lineage.ts";
import { listPinsOfWeights } from "./logged-pins.ts";
import type { Release } from "./logged-releases.ts";
import { toAuthor } from "./publishers.ts";
import { findUnclaimed } from "./status.ts";
import { readTraining } from "./training-summary.ts";
import type { MissingClaim, ModelDescription, ModelPage } from "./types.ts";
import { type ExaminedClaim, examineClaim, weighModel } from "./work-state.ts";

/** The attestation types besides `model` that give weights a page. */
const KINDS = [
  "release:v1",
  "training-segment:v1",
  "evaluation:v1",
  "finding:v1",
  "audit-report:v1",
  "imprint:v1",
] as const;

/** Describe the claim of `requested`, by default the first author to attest the weights; null if nothing is attested. */
export async function describeModel(
  finder: Finder,
  digest: Uint8Array,
  requested?: string,
): Promise<ModelPage | MissingClaim | null> {
  const claims = new Claims(finder);
  const publisher = await toAuthor(finder, requested);
  const [root] = await Promise.all([findRequested(claims, "model", digest, publisher), claims.cover()]);
  if (publisher !== undefined && authorOf(root) !== publisher) {
    const competing = await describeClaims(claims, root, authorOf(root) ?? undefined);
    const isAttested = competing.claims.length > 0 || (await findRequested(claims, "model", digest)).entry;
    return isAttested ? { publisher, competing, isCut: claims.isCut } : describeModel(finder, digest);
  }
  const first = await findFirstEntry(claims, root);
  if (first === undefined) return null;

  const called = first.subjects.find((subject) => digestOf(subject, TENSORS))?.name;
  const found = await examineClaim(claims, { ...root, called }, requested);
  const { lineage } = found;
  const releases = await listReleases(claims, root, first.author);
  const [facts, about] = await Promise.all([
    readFacts(claims, lineage, first.author, releases),
    describeAbout(claims, root, first.author, releases),
  ]);
  const examined = doubtObstacles(finder, found);
  const { answer, writeFull } = await writeWithinLimits((room) => writeModelAnswer(claims, examined, facts, room));

  const { thing, state, name, competing, warnings, all, isUnclaimed, isPartlyRead } = examined;
  const up = buildAncestorTree(lineage);
  const remarks = [
    ...listClaimIndices(competing),
    ...answer.rows.flatMap(({ items }) => items),
    ...all.flags,
    ...all.notes,
  ];
  const indices = new Set([
    ...remarks.flatMap((remark) => remark.indices),
    ...[first, ...releases, ...listSupporting(facts)].map(({ index }) => index),
    ...listIndices(up),
  ]);
  return {
    thing: isUnclaimed ? thing : { ...thing, index: first.index },
    state,
    name,
    competing,
    warnings,
    notes: all.notes,
    answer,
    writeFull,
    about,
    up,
    missing: listGaps(lineage),
    indices: [...indices].sort((index, other) => index - other),
    isCut: claims.isCut,
    isPartlyRead,
  };
}

/** Return the first attestation about some weights. Pinned weights that nobody claims have the page of their pin instead. */
async function findFirstEntry(claims: Claims, root: Artifact): Promise<Claim | undefined> {
  const first = root.stated?.[0] ?? root.withdrawn?.[0] ?? root.entry ?? (await findUnclaimed(claims, root));
  if (first) return first;
  if ((await listPinsOfWeights(claims, root.digest, { also: null })).length) return undefined;
  const earliest = (await claims.earliest(TENSORS, root.digest)).find(({ kind }) => kind !== "pin:v1");
  if (earliest) return earliest;
  const mentions = await flatMapAsync(KINDS, (kind): Promise<Claim[]> => findAttestationsAbout(claims, root, kind));
  return inLogOrder(mentions)[0];
}

/** Return an author's releases that count (Q14). */
async function listReleases(claims: Claims, root: Artifact, author: string): Promise<Release[]> {
  const releases = await findAttestationsAbout(claims, root, "release:v1", author);
  return claims.effective(releases.filter((release) => release.author === author));
}

async function readFacts(claims: Claims, lineage: Lineage, author: string, releases: Release[]): Promise<AnswerFacts> {
  const weighing = weighModel(claims, lineage.root);
  const [training, results, recorded, evaluation, summary] = await Promise.all([
    readTraining(claims, lineage),
    weighing,
    weighing.then((weighed) => readRecorded(claims, weighed)),
    findEvaluation(claims, lineage, author, releases),
    findDataSummary(claims, lineage, author),
  ]);
  return { training, results, recorded, evaluation, summary };
}

/** An unexplained stub counts for every state from the moment at which any look-up meets it, even a later one. */
function doubtObstacles({ withheld: { obstacles } }: Finder, examined: ExaminedClaim): ExaminedClaim {
  if (obstacles.length === 0) return examined;
  return { ...examined, state: "unknown", withheld: inLogOrder([...examined.withheld, ...obstacles]) };
}

/** Return the entries on which the answer rests, although its items have no room to cite them all. */
function listSupporting({ training, results, evaluation }: AnswerFacts): Claim[] {
  return [
    ...[...results.findings, ...results.replays].map(({ claim }) => claim),
    ...training.runs.flatMap(({ segments }) => segments),
    ...(evaluation?.bar ? [evaluation.bar] : []),
  ];
}

async function describeAbout(
  claims: Claims,
  root: Artifact,
  author: string,
  releases: readonly Release[],
): Promise<ModelDescription> {
  const models = filterKinds(asShown(root).stated ?? [], "model:v1").map(({ predicate }) => predicate);
  const model = models[0];
  const release = releases.at(-1)?.predicate;
  const newest = { most: 1, newestFirst: true };
  const [profile] = await claims.effective(await claims.apart().read("author:v1", { by: "author", author }, newest));
  const organisation = profile?.predicate.organisation.name;
  const short = (text: string | undefined) => text && truncate(text);
  const licences = [...models, ...releases.map(({ predicate }) => predicate)].flatMap(
    ({ license }) => short(license) || [],
  );
  return {
    description: models.findLast(({ description }) => description)?.description,
    releases: releases.map(({ index, predicate }) => ({ index, version: truncate(predicate.version) })),
    licences: [...new Set(licences)],
    format: short(model?.format),
    architecture: short(model?.architecture),
    parameters: model?.parameters,
    tensors: model?.tensors,
    files: (model?.files ?? []).map(({ name, bytes }) => ({ name: truncate(name), bytes: Number(bytes) })),
    purl: release?.purl,
    placed: release && say("site.claims.text", { text: formatDate(release.placed) }),
    organisation: organisation === author ? undefined : short(organisation),
  };
}
