/** Assemble the content of a model's page: warnings, answers, timeline and lineage (Q5, Q6, Q12). */

import type { Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { writeAnswer } from "./answer/model-answer.ts";
import { answerAll, answerSame, answerUnclaimed, listTerms, type ModelFacts } from "./answers.ts";
import {
  type Artifact,
  artifactKey,
  artifactOf,
  asLogged,
  asShown,
  authorOf,
  findAttestationsAbout,
  isKnownById,
  toArtifactRef,
} from "./artifact.ts";
import { findRequested } from "./attribution.ts";
import { listCards } from "./cards.ts";
import {
  type Claim,
  digestOf,
  filterKinds,
  flatMapAsync,
  HEAD,
  hasDigest,
  inLogOrder,
  onlyPublisher,
  STATEMENT,
  TENSORS,
} from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims, listClaimIndices, mayHideEarlierClaim } from "./competing.ts";
import { checkAge } from "./copy-age.ts";
import { isExaminer } from "./examiner-checks.ts";
import { buildAncestorTree, listIndices } from "./family.ts";
import { listExaminations } from "./findings.ts";
import { formatDate, truncate } from "./formatting.ts";
import { readRecorded, writeHeadline } from "./headline.ts";
import { type Lineage, listGaps, trace } from "./lineage.ts";
import { listCitedSources, listParts } from "./lineage-parts.ts";
import { listPinsOfWeights } from "./logged-pins.ts";
import { findVersion } from "./logged-releases.ts";
import { toAuthor, toTrustedAs } from "./publishers.ts";
import { weighReplay } from "./replay-weighing.ts";
import { describeOtherLinks, weighExaminations } from "./result-flags.ts";
import { findShownWork, weighForHeadline } from "./result-weighing.ts";
import { listClaiming } from "./root-commitments.ts";
import { findUnclaimed, listAllObjections, selectCertain, selectShown } from "./status.ts";
import { summarizeClaim } from "./summaries.ts";
import { buildTimeline } from "./timeline.ts";
import { listConcerningWeights } from "./training-stages.ts";
import { readTraining } from "./training-summary.ts";
import type { MissingClaim, ModelDescription, ModelPage } from "./types.ts";
import { listSourceWithdrawals, listWithdrawals } from "./withdrawals.ts";

/** The attestation types besides `model` that the page reads about the weights. */
const KINDS = [
  "release:v1",
  "training-segment:v1",
  "evaluation:v1",
  "finding:v1",
  "audit-report:v1",
  "imprint:v1",
] as const;
/** The most results whose thresholds and withdrawals are looked up. */
const CHECKS_MAX = 24;

/**
 * Describe the claim of `publisher`, by default the first author to attest the weights; null if nothing is attested.
 * `log` provides each entry's signing key and date.
 */
export async function describeModel(
  finder: Finder,
  digest: Uint8Array,
  log: Log,
  requested?: string,
): Promise<ModelPage | MissingClaim | null> {
  const [claims, publisher] = [new Claims(finder), await toAuthor(finder, requested)];
  const [root] = await Promise.all([findRequested(claims, "model", digest, publisher), claims.cover()]);
  const competing = await describeClaims(claims, root, authorOf(root) ?? undefined);
  if (publisher !== undefined && authorOf(root) !== publisher) {
    const isAttested = competing.claims.length > 0 || (await findRequested(claims, "model", digest)).entry;
    return isAttested ? { publisher, competing, isCut: claims.isCut } : describeModel(finder, digest, log);
  }
  const mayBeContested = claims.isCut && (await mayHideEarlierClaim(claims, root));
  const finding = await findUnclaimed(claims, root);
  const first =
    root.stated?.[0] ?? root.withdrawn?.[0] ?? root.entry ?? finding ?? (await findFirstMention(claims, root));
  if (first === undefined) return null;
  const others = competing.claims.flatMap(({ thing }) => thing.author ?? []).filter((name) => name !== first.author);
  const known = await loadModelFacts(claims.within(), root, first, others);
  const trustedAs = toTrustedAs(requested, first.author);
  const { indices, facts, ...content } = await describeFacts(claims, log, known, trustedAs);
  const isPartlyRead = content.isPartlyRead || mayBeContested;
  const answer = await writeAnswer(claims, { ...facts, competing, isPartlyRead, tooOld: checkAge(log) });
  const cited = [...listClaimIndices(competing), ...answer.rows.flatMap(({ items }) => items)];
  const all = new Set([...indices, ...cited.flatMap((each) => each.indices)]);
  const { name: called } = finding
    ? await findShownWork(claims, root)
    : (first.subjects.find((subject) => digestOf(subject, TENSORS)) ?? {});
  const thing = toArtifactRef({ ...asShown(root), called });
  return {
    thing: known.isUnclaimed ? thing : { ...thing, author: first.author, index: first.index },
    competing,
    answer,
    ...content,
    indices: [...all].sort((index, other) => index - other),
    isCut: claims.isCut,
    isPartlyRead,
  };
}

/** Return the first attestation about weights that nobody claims. Pinned weights have the page of their pin instead. */
async function findFirstMention(claims: Claims, root: Artifact): Promise<Claim | undefined> {
  if ((await listPinsOfWeights(claims, root.digest, { also: null })).length) return undefined;
  const earliest = (await claims.earliest(TENSORS, root.digest)).find(({ kind }) => kind !== "pin:v1");
  return earliest ?? (await listAttestations(claims, root))[0];
}

async function describeFacts(claims: Claims, log: Log, read: ModelFacts, trustedAs?: string) {
  const { lineage, examinations, retracted } = read;
  const weighing = claims.within();
  const flagging = claims.within();
  const [objections, about, results] = await Promise.all([
    listAllObjections(flagging, log, lineage, trustedAs),
    describeAbout(claims, read),
    findShownWork(weighing, lineage.root).then((model) => weighForHeadline(weighing, model)),
  ]);
  const { warnings, notes } = selectShown(objections.flags, objections.notes);
  const recorded = await readRecorded(weighing, results);
  const known = { ...read, examinations: await weighExaminations(claims, lineage.parts, examinations, results) };
  const timeline = buildTimeline(known, warnings);
  const [headline, found, cards] = await Promise.all([
    writeHeadline(weighing, results, recorded),
    describeOtherLinks(claims, results),
    listCards(claims.within(), known, warnings, results),
  ]);
  const same = known.isUnclaimed ? await answerUnclaimed(log, known) : answerSame(known);
  const [answers, up] = [answerAll(known), buildAncestorTree(lineage)];
  const releases = known.releases.map((release) => ({
    sentence: say("site.claims.quoting", { author: release.author, text: summarizeClaim(release) }),
    indices: [release.index],
  }));
  const cited = [same, ...answers, ...warnings, ...notes, ...cards, ...releases, ...timeline, ...known.rights];
  return {
    facts: { lineage, training: read.training, results, recorded, cards, flags: objections.flags },
    releases,
    headline,
    ...selectCertain(claims, objections.flags, objections.notes),
    found,
    cards,
    about,
    same,
    answers,
    timeline: timeline.map(({ indices, ...event }) => event),
    up,
    missing: listGaps(lineage),
    isPartlyRead: lineage.mayHideFlags || flagging.mayHideFlags,
    indices: [
      ...cited.flatMap(({ indices }) => indices),
      ...examinations.flatMap(({ withdrawnAt }) => withdrawnAt ?? []),
      ...[...retracted.values()].map(({ index }) => index),
      ...[...headline.points, ...found].flatMap(({ indices }) => indices),
      ...listIndices(up),
    ],
  };
}

async function loadModelFacts(claims: Claims, root: Artifact, first: Claim, others: string[]): Promise<ModelFacts> {
  const [lineage, models, found] = await Promise.all([
    trace(claims, root),
    isKnownById(root) ? [] : findAttestationsAbout(claims, root, "model:v1"),
    listAttestations(claims, root, first.author),
  ]);
  const stated = inLogOrder([first, ...(asLogged(root).stated ?? []), ...models, ...found]);
  const own = listOwn(stated, first.author);
  const runs = lineage.parts.filter((part) => part.kind === "run");
  const [withdrawals, citedWithdrawn, replays, bars, examinations, rights, releases, training] = await Promise.all([
    flatMapAsync(own, (work) => listWithdrawals(claims, work)).then(inLogOrder),
    listCitedWithdrawn(claims, lineage, first),
    flatMapAsync(runs, (run) => claims.of("replay:v1", HEAD, run.digest, onlyPublisher(first.author))),
    findThresholds(claims, stated, first.author),
    listExaminations(claims, lineage.parts),
    listTerms(claims, lineage),
    claims.effective(filterKinds(own, "release:v1")),
    readTraining(claims, lineage),
  ]);
  const checks = [...filterKinds(stated, "evaluation:v1", "finding:v1", "audit-report:v1"), ...replays];
  const gone = await flatMapAsync(
    claims.bound(checks, CHECKS_MAX, (check) => check.author === first.author || isExaminer(check)),
    async (check) =>
      (await claims.withdrawing(check)).slice(0, 1).map((withdrawal) => [check.index, withdrawal] as const),
  );
  const attested = runs.flatMap((part) => filterKinds(part.stated ?? [], "training-run:v1").slice(0, 1));
  const weighed = await flatMapAsync(replays, async (replay) => {
    const run = attested.find((each) => hasDigest(replay.predicate.run, HEAD, artifactOf(each).digest));
    return run ? [await weighReplay(claims, replay, run, await listConcerningWeights(claims, first, root))] : [];
  });
  return {
    lineage,
    first,
    stated,
    claiming: await listClaiming(claims, filterKinds(stated, "model:v1", "release:v1"), root.digest),
    isUnclaimed: authorOf(asShown(root)) === null && (examinations.length > 0 || !!(await findUnclaimed(claims, root))),
    weighed,
    training,
    version: await findVersion(claims.apart(), first),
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

/** Return the first withdrawal of each cited source that the lineage follows. */
async function listCitedWithdrawn(
  claims: Claims,
  lineage: Lineage,
  work: Claim,
): Promise<ModelFacts["citedWithdrawn"]> {
  const sources = Map.groupBy(listCitedSources(await listParts(claims, work, lineage.root)), artifactKey);
  return flatMapAsync(
    lineage.parts.filter((part) => lineage.cited.has(part)),
    async (part) => {
      const source = sources.get(artifactKey(part))?.find(({ author }) => author === authorOf(part));
      const [withdrawal] = source ? await listSourceWithdrawals(claims, source.attestations) : [];
      return withdrawal ? [{ part, withdrawal }] : [];
    },
  );
}

async function describeAbout(claims: Claims, { lineage, first, releases }: ModelFacts): Promise<ModelDescription> {
  const models = filterKinds(asShown(lineage.root).stated ?? [], "model:v1").map(({ predicate }) => predicate);
  const [model, release] = [models[0], releases.at(-1)?.predicate];
  const newest = { most: 1, newestFirst: true };
  const [profile] = await claims.effective(
    await claims.apart().read("author:v1", { by: "author", author: first.author }, newest),
  );
  const organisation = profile?.predicate.organisation.name;
  const short = (text: string | undefined) => text && truncate(text);
  const licences = [...models, ...releases.map(({ predicate }) => predicate)].flatMap(
    ({ license }) => short(license) || [],
  );
  return {
    description: models.findLast(({ description }) => description)?.description,
    version: short(release?.version ?? model?.version),
    licences: [...new Set(licences)],
    format: short(model?.format),
    architecture: short(model?.architecture),
    parameters: model?.parameters,
    tensors: model?.tensors,
    files: (model?.files ?? []).map(({ name, bytes }) => ({ name: truncate(name), bytes: Number(bytes) })),
    purl: release?.purl,
    placed: release && say("site.claims.text", { text: formatDate(release.placed) }),
    organisation: organisation === first.author ? undefined : short(organisation),
  };
}

async function listAttestations(claims: Claims, root: Artifact, author?: string): Promise<Claim[]> {
  return inLogOrder(
    await flatMapAsync(KINDS, (kind): Promise<Claim[]> => findAttestationsAbout(claims, root, kind, author)),
  );
}

/** Return one author's attestations that define or release an artifact. */
function listOwn(stated: readonly Claim[], author: string | null): Claim[] {
  return filterKinds(stated, "model:v1", "dataset:v1", "release:v1").filter((claim) => claim.author === author);
}

async function findThresholds(claims: Claims, stated: readonly Claim[], author: string): Promise<ModelFacts["bars"]> {
  const answering = filterKinds(stated, "evaluation:v1").filter((evaluation) =>
    digestOf(evaluation.predicate.bar, STATEMENT),
  );
  const kept = claims.bound(answering, CHECKS_MAX, (evaluation) => evaluation.author === author);
  const found = await flatMapAsync(kept, async ({ index, predicate, author: citing }) => {
    const threshold = await claims.byId(digestOf(predicate.bar, STATEMENT), citing);
    return threshold?.kind === "evaluation-bar:v1" ? [[index, threshold] as const] : [];
  });
  return new Map(found);
}
