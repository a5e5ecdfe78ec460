/**
 * Decide what the log has against a release or a pin (specs/protocol/verdict.md, VD5), as `release_status.py` does.
 *
 * The steps are those of the specification, in its order:
 *
 * 1. Did the author withdraw the release, its files, or its weights in any form?
 * 2. Is the signature in doubt: disowned, made with a compromised key, or under a compromised or suspended name?
 * 3. Did the name and version already stand for other files?
 * 4. Did the author of a cited source withdraw it, or is that source's signature in doubt?
 * 5. Did an examiner's replay diverge, or does an examiner's test link the model or a source to something else?
 * 6. What else should a user know: other withdrawals of the sources, and other claims on the weights?
 *
 * A pin has steps 1 and 2, and then those of PN6 in specs/protocol/pins.md.
 *
 * No step reads a publisher that is neither the author nor cited, because anybody can become one (PB11). If a limit
 * leaves an entry unread, `claims` is marked as cut, and the caller must not present the absence of an objection as a
 * result.
 */

import { equal, toHex } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import { type LoggedAdmission, sponsorOf } from "../verifier/publishers.ts";
import { artifactKey, artifactOf, findAddress } from "./artifact.ts";
import { listClaimants } from "./attribution.ts";
import {
  ALGORITHMS,
  type Claim,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  inLogOrder,
  isDisowned,
  STATEMENT,
  weightsOf,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { listCompromises } from "./compromised-keys.ts";
import { corroborate } from "./corroboration.ts";
import { nameEntry, toWork } from "./declared-bases.ts";
import { isExaminer } from "./examiner-checks.ts";
import { isAdverse } from "./finding-weighing.ts";
import { type BaseLink, type CitedSource, followReferences, listCitedSources, type Part } from "./lineage-parts.ts";
import { comparePins, type LoggedPin, listObservations, rootOf } from "./logged-pins.ts";
import {
  findLicence,
  haveSameFiles,
  type LoggedRelease,
  listEarlierOfVersion,
  pairRelease,
} from "./logged-releases.ts";
import { isFinal, isRefusal, LEVELS, type Level, type Objection, objection } from "./objections.ts";
import { listDeclaredBases, listPinnedSources, listReleasedModels, type PinnedSource } from "./pinned-sources.ts";
import { flags, type WeighedResults, weighResults } from "./result-weighing.ts";
import { listLastingUnreadable, listOwnUnreadable } from "./unreadable-withdrawals.ts";
import { type Contents, identifyBase, identifyRoot, identifyWeights, type Weights } from "./weights-identity.ts";
import { listAttestations, MEMBERS } from "./weights-search.ts";
import {
  identifyWork,
  isForCause,
  listForWeights,
  listLastingCauses,
  listRelatedWithdrawals,
  listSourceWithdrawals,
  listStanding,
  listWithdrawals,
  type Withdrawal,
} from "./withdrawals.ts";

type Relayed = NonNullable<Claim["entry"]["relayed"]>;

const OF_WEIGHTS = ["model:v1", "release:v1", "pin:v1"] as const;

/**
 * Return the objections to a release, a pin, or a model or dataset attestation: refusals, warnings, then notes.
 *
 * `trustedAs` is the name or hexadecimal ID by which the reader identifies a sponsored publisher. The default is the
 * name that it signed under.
 */
export async function releaseStatus(claims: Claims, log: Log, work: Claim, trustedAs?: string): Promise<Objection[]> {
  const released = work.kind === "release:v1" ? await pairRelease(claims, work) : null;
  const found = await Promise.all([
    checkRelease(claims, log, work, trustedAs),
    checkOwnUnreadable(claims, work),
    work.kind === "pin:v1" ? checkPin(claims, log, work) : checkLineage(claims, log, released?.model ?? work),
    listOtherLicences(claims, work, released?.model ?? work),
  ]);
  const weighed = await corroborate(claims, log, work, found.flat());
  return [...arrange(weighed), ...(released ? await listOtherReleases(claims, released) : [])];
}

/** Return only the final refusals of `releaseStatus`. They need no lineage, which costs many requests in a long log. */
export async function listFinalRefusals(
  claims: Claims,
  log: Log,
  work: Claim,
  trustedAs?: string,
): Promise<Objection[]> {
  return arrange(await checkRelease(claims, log, work, trustedAs)).filter(isFinal);
}

/**
 * Return the refusals of a release or pin whose files match, including those in its lineage, and whether a limit may
 * have hidden one.
 */
export async function readRefusals(claims: Claims, log: Log, work: Claim, trustedAs?: string) {
  const view = claims.apart();
  const objections = await releaseStatus(view, log, work, trustedAs);
  return { refusals: objections.filter(isRefusal), isComplete: !view.mayHideFlags };
}

/**
 * Return what keeps local files from matching a release or a pin: its final refusals and unreadable withdrawals.
 * `measured` is its model attestation or the pin itself, with the digests that were computed from the files.
 */
export async function listObstacles(claims: Claims, log: Log, work: Claim, measured: Contents, trustedAs?: string) {
  const found = await Promise.all([
    listFinalRefusals(claims, log, work, trustedAs),
    checkOwnUnreadable(claims, work),
    listForWeights(claims, measured).then((all) => all.map((withdrawal) => objection("withdrawn", work, [withdrawal]))),
    work.kind === "release:v1" && measured.kind === "model:v1"
      ? checkVersion(claims, { release: work, model: measured })
      : [],
  ]);
  return arrange(found.flat());
}

/** One cause can reach several parts of a lineage. It is reported once, for the part nearest to the release. */
function arrange(found: readonly Objection[]): Objection[] {
  const isUncited = ({ code }: Objection) => code === "uncited-withdrawal";
  const reported = new Set(found.flatMap((each) => (isUncited(each) ? [] : each.indices)));
  const further = found.filter((each) => !isUncited(each) || !each.indices.some((index) => reported.has(index)));
  const once = distinct(further, ({ code, indices }) => `${code} ${indices}`);
  return LEVELS.flatMap((level) => once.filter((each) => each.level === level));
}

/** Steps 1 to 3. */
async function checkRelease(claims: Claims, log: Log, work: Claim, trustedAs?: string): Promise<Objection[]> {
  const released = work.kind === "release:v1" ? await pairRelease(claims, work) : null;
  const found = await Promise.all([
    checkWithdrawals(claims, work),
    checkSigner(claims, log, work, trustedAs),
    released ? checkDisowned(released.model) : [],
    released ? checkVersion(claims, released) : [],
  ]);
  return found.flat();
}

// --- step 1: withdrawals (VD2) ---

async function checkWithdrawals(claims: Claims, work: Claim): Promise<Objection[]> {
  return flatMapAsync(await listWithdrawals(claims, work), async (withdrawal) => [
    objection("withdrawn", work, [withdrawal]),
    ...(await nameSuccessor(claims, work, withdrawal)),
  ]);
}

async function checkOwnUnreadable(claims: Claims, work: Claim): Promise<Objection[]> {
  return toUnreadable(work, await listOwnUnreadable(claims, work));
}

function toUnreadable(work: Claim, withdrawals: readonly { index: number }[]): Objection[] {
  return withdrawals.map((withdrawal) => objection("unreadable-withdrawal", work, [withdrawal]));
}

/** Note what the author has withdrawn of the same weights, so that releasing them again does not hide it. */
async function listOtherReleases(claims: Claims, { release, model }: LoggedRelease): Promise<Objection[]> {
  const applying = new Set((await listWithdrawals(claims, release)).map(({ index }) => index));
  const others = (await listRelatedWithdrawals(claims, model)).filter(({ index }) => !applying.has(index));
  return others.map((withdrawal) => objection("other-release-withdrawn", release, [withdrawal]));
}

/** Note the author's first standing pin or release of these weights under each other licence. */
async function listOtherLicences(claims: Claims, work: Claim, contents: Claim): Promise<Objection[]> {
  if (work.kind === "model:v1" || (contents.kind !== "model:v1" && contents.kind !== "pin:v1")) return [];
  const same = await listAttestations(claims, identifyWeights(contents), work.author);
  const others = same.filter((other) => ![undefined, findLicence(work)].includes(findLicence(other)));
  return distinct(await listStanding(claims, others), findLicence).map((other) =>
    objection("other-license", other, [other]),
  );
}

async function nameSuccessor(claims: Claims, work: Claim, { author, predicate }: Withdrawal): Promise<Objection[]> {
  const entries = await claims.entriesOf(digestOf(predicate.supersededBy, STATEMENT), author);
  const replacement = inLogOrder(entries).find((entry) => entry.author === author);
  return replacement ? [objection("successor", work, [replacement])] : [];
}

// --- step 2: the signer (VD3) ---

async function checkSigner(claims: Claims, log: Log, signed: Claim, trustedAs?: string): Promise<Objection[]> {
  const { relayed } = signed.entry;
  if (!relayed) {
    const notices = await listCompromises(claims, log, signed);
    return notices.length ? [objection("key-compromised", signed, notices)] : [];
  }
  const name = trustedAs ?? relayed.credit.name;
  // An ID is the digest of the publisher's own key, so it does not rest on the sponsor's signature.
  const ofAdmission = sponsorOf(name) ? await checkAdmission(claims, log, signed, relayed, name) : [];

  // A thief of the root key can sign key sets, even with the highest serial, so only the sponsor can speak against it.
  const marks = listAdmissions(relayed, relayed.credit.name, name).filter(
    ({ compromisedFrom, index }) =>
      compromisedFrom !== undefined && compromisedFrom <= signed.index && signed.index < index,
  );
  return [
    ...checkDisowned(signed),
    ...ofAdmission,
    ...marks.map((admission) => objection("name-compromised", signed, [admission])),
    ...checkSuspension(signed, relayed),
  ];
}

function checkDisowned(signed: Claim): Objection[] {
  const keySetIndex = signed.entry.relayed?.disownedAt ?? null;
  return keySetIndex === null ? [] : [objection("disowned", signed, [{ index: keySetIndex }])];
}

/** Return the admissions of an entry's publisher under these names, in log order. */
function listAdmissions({ publisher }: Relayed, ...names: string[]): LoggedAdmission[] {
  return publisher.admissions.filter(({ name }) => names.includes(name));
}

/** Check the admission that ties a name to the entry: the one in force when it was logged, or else the latest. */
async function checkAdmission(claims: Claims, log: Log, signed: Claim, relayed: Relayed, name: string) {
  const admissions = listAdmissions(relayed, name);
  const inForce = admissions.findLast(({ index }) => index < signed.index);
  const active = [inForce, admissions.at(-1)].find((admission) => admission?.isActive);
  if (!active) return name === relayed.credit.name ? [] : [objection("not-credited", signed, [])];
  const admission = await claims.at(active.index);
  const notices = admission ? await listCompromises(claims, log, admission) : [];
  return notices.length ? [objection("key-compromised", signed, notices)] : [];
}

/** Report a suspension, unless the publisher has merely moved to another sponsor. */
function checkSuspension(signed: Claim, relayed: Relayed): Objection[] {
  const latest = (name: string) => listAdmissions(relayed, name).at(-1);
  const hasActiveName = relayed.publisher.currentNames.some((name) => latest(name)?.isActive);
  const [signedAs, firstName] = [relayed.credit.name, signed.author];
  return [...new Set([signedAs, firstName])].flatMap((name) => {
    const admission = latest(name);
    if (!admission || admission.isActive) return [];
    // A thief can find another sponsor too, so a move does not clear a name that is marked as compromised.
    if (admission.compromisedFrom !== undefined) return [objection("suspended", signed, [admission])];
    if (name !== signedAs) return [];
    return [objection(hasActiveName ? "former-name" : "suspended", signed, [admission])];
  });
}

// --- step 3: one version, one set of files ---

/** Refuse the later of two releases with one name and version. Two machines can publish them at the same time. */
async function checkVersion(claims: Claims, released: LoggedRelease): Promise<Objection[]> {
  for (const { release, model } of await listEarlierOfVersion(claims, released)) {
    if (haveSameFiles(model, released.model)) continue;
    const isNeitherRetracted = (await claims.effective([release, model])).length === 2;
    if (isNeitherRetracted) return [objection("version-conflict", released.release, [release])];
  }
  return [];
}

// --- steps 4 to 6: the lineage ---

async function checkLineage(claims: Claims, log: Log, work: Claim): Promise<Objection[]> {
  const kind = work.kind === "dataset:v1" ? "dataset" : "model";
  const digest = work.kind === "dataset:v1" ? artifactOf(work).digest : weightsOf(work);
  if (digest === null) return [];
  claims.rememberFiles(work);
  const itself: Part = { kind, digest, attestations: [work], isCited: true };
  const { parts, links } = await followReferences(claims, work, itself);
  const others = parts.filter((part) => !equal(part.digest, digest));
  const named = await nameEntry(claims, digest, work);
  const pinned = await listPinnedSources(claims, links, [], work.author);
  const noting = claims.apart(); // step 6 gives only notes
  const found = await Promise.all([
    flatMapAsync(listCitedSources(parts), (source) => checkSource(claims, log, source)),
    flatMapAsync(listCitedSources(parts), (source) => checkUnreadableSource(claims, work, source)),
    checkPinnedBases(claims, pinned, work),
    checkCitedBases(claims, links, work),
    weighResults(claims, named).then((results) => checkTests(work, results)),
    listUncitedWithdrawals(noting, work.author, others),
    listCompetingClaims(noting, work.author, itself),
  ]);
  if (noting.isCut) claims.cut({ mayHideFlags: false });
  return found.flat();
}

/** Step 4. A match by digest is not checked, because anybody could attest and withdraw any weights. */
async function checkSource(claims: Claims, log: Log, { attestations }: CitedSource): Promise<Objection[]> {
  const [source] = attestations;
  const [withdrawals, doubts] = await Promise.all([
    listSourceWithdrawals(claims, attestations),
    Promise.all(attestations.map((attestation) => findDoubt(claims, log, attestation))),
  ]);
  const found = await flatMapAsync(withdrawals, async (withdrawal) => [
    objection(isForCause(withdrawal) ? "source-withdrawn" : "source-replaced", source, [withdrawal]),
    ...(await nameSuccessor(claims, source, withdrawal)),
  ]);
  // One sound attestation is enough, or a thief could taint a source by attesting it again.
  const [doubt] = doubts;
  if (!doubt || !doubts.every(Boolean)) return found;
  const causes = doubt.indices.map((index) => ({ index }));
  return [...found, objection("source-compromised", source, causes)];
}

function checkUnreadableSource(claims: Claims, work: Claim, { attestations }: CitedSource): Promise<Objection[]> {
  return flatMapAsync(attestations, async (source) => {
    const weights = source.kind === "model:v1" ? await identifyWork(claims, source) : null;
    const authors = [...new Set([source.author, work.author])];
    return toUnreadable(
      work,
      await flatMapAsync(authors, (by) => listLastingUnreadable(claims, [source], weights, by)),
    );
  });
}

/**
 * Check the weights of the pinned bases against all that the work's author or their pinner withdrew.
 * Only a withdrawal for cause objects to a base. Any other just ends a pin.
 */
function checkPinnedBases(claims: Claims, sources: readonly PinnedSource[], work: Claim): Promise<Objection[]> {
  const cited = sources.flatMap(({ pins, ofCommit, isCited }) =>
    isCited ? pins.map((pin) => ({ pin, ofCommit })) : [],
  );
  return flatMapAsync(cited, ({ pin, ofCommit }) =>
    flatMapAsync([...new Set([pin.author, work.author])], (by) =>
      checkBase(claims, work, [pin], identifyBase(pin, ofCommit), by),
    ),
  );
}

/** A base that nobody pinned is known by its cited attestation, or only by its content root. */
async function checkCitedBases(claims: Claims, links: readonly BaseLink[], work: Claim): Promise<Objection[]> {
  const unresolved = links.flatMap(({ attestations, digest }) => (digest && !attestations.length ? [digest] : []));
  await Promise.all(unresolved.map((digest) => claims.findWithdrawnFiles(work.author, digest)));
  const bases = links.flatMap(({ attestations, digest, isCited }) => {
    const models = filterKinds(attestations, "model:v1");
    // `checkSource` decides on the cited author's own withdrawals, which that author can end by a new release.
    if (!isCited || digest === null || models.some((model) => model.author === work.author)) return [];
    return models.length ? models.map(identifyWeights) : [identifyRoot(digest)];
  });
  return flatMapAsync(bases, (weights) => checkBase(claims, work, [], weights, work.author));
}

async function checkBase(claims: Claims, derived: Claim, pins: Claim[], weights: Weights, author: string) {
  const [causes, unreadable] = await Promise.all([
    listLastingCauses(claims, weights, author),
    listLastingUnreadable(claims, pins, weights, author),
  ]);
  const withdrawn = causes.map(({ work, withdrawal }) => objection("source-withdrawn", work, [withdrawal]));
  return [...withdrawn, ...toUnreadable(derived, unreadable)];
}

/** Return why VD3 discredits a cited attestation. A citation names one envelope, and so does not rest on a name. */
async function findDoubt(claims: Claims, log: Log, source: Claim): Promise<Objection | undefined> {
  const publisher = source.entry.relayed?.publisher;
  return (await checkSigner(claims, log, source, publisher && toHex(publisher.id))).find(isFinal);
}

/** Step 5: report the diverged replays, and the links against the work or a source. Only those that count can warn. */
function checkTests(work: Claim, { findings, replays }: WeighedResults): Objection[] {
  const diverged = replays.map((each) =>
    objection(flags(each) ? "replay-diverged" : "related-result", each.run, [each.claim]),
  );
  const adverse = findings.filter((each) => isAdverse(each) && each.weight !== "itself");
  const linked = adverse.map((each) => {
    const ofEvidence = flags(each) ? "evidence" : "related-result";
    return objection(each.grade === "lead" ? "lead" : ofEvidence, each.work.entry ?? work, [each.claim]);
  });
  return [...diverged, ...linked];
}

/** Step 6: list the withdrawals for cause of any attestation of a source, by members, `author` and cited publishers. */
function listUncitedWithdrawals(claims: Claims, author: string, parts: readonly Part[]): Promise<Objection[]> {
  const sources = Map.groupBy(listCitedSources(parts), artifactKey);
  const resolved = new Set(parts.filter(({ attestations }) => attestations.length).map(artifactKey));
  return flatMapAsync(distinct(parts, artifactKey), async ({ kind, digest }) => {
    if (kind === "run") return [];
    const citedAuthors = (sources.get(toHex(digest)) ?? []).map((source) => source.author);
    const types = kind === "model" ? OF_WEIGHTS : (["dataset:v1"] as const);
    const works = await flatMapAsync([author, ...citedAuthors], (weighed) =>
      flatMapAsync(types, (type): Promise<Claim[]> => claims.of(type, ALGORITHMS[kind], digest, weighed)),
    );
    const isResolved = resolved.has(toHex(digest));
    const named = works.filter((work) => isResolved || !findAddress(work));
    return flatMapAsync(inLogOrder(named), async (work) =>
      (await listObjecting(claims, work)).map((withdrawal) => objection("uncited-withdrawal", work, [withdrawal])),
    );
  });
}

/** Return the withdrawals by which an attestation's author objects to its weights or data. */
async function listObjecting(claims: Claims, work: Claim): Promise<Withdrawal[]> {
  if (isDisowned(work)) return [];
  if (work.kind !== "pin:v1") return (await claims.withdrawing(work)).filter(isForCause);
  const causes = await listLastingCauses(claims, identifyBase(work), work.author);
  return causes.filter((cause) => cause.work.kind === "pin:v1").map(({ withdrawal }) => withdrawal);
}

async function listCompetingClaims(claims: Claims, author: string, { kind, digest }: Part): Promise<Objection[]> {
  const claimants = kind === "model" ? await listClaimants(claims, kind, digest, author) : [];
  const others = claimants.filter((claimant) => claimant.author !== author);
  return others.map(({ attested, firstIndex }) => objection("competing-claim", attested[0], [{ index: firstIndex }]));
}

// --- steps 3 to 6 for a pin (PN6) ---

async function listCardBases(claims: Claims, pin: LoggedPin): Promise<PinnedSource[]> {
  return listPinnedSources(claims, [], await listDeclaredBases(claims, pin), pin.author);
}

/** Weigh the findings about a pin's weights. There are none unless it has a content root. */
export async function weighPin(claims: Claims, pin: LoggedPin): Promise<WeighedResults> {
  const bases = (await listCardBases(claims, pin)).flatMap(({ pins }) => pins.flatMap((base) => rootOf(base) ?? []));
  return weighResults(claims, toWork(rootOf(pin) ?? new Uint8Array(), pin), bases);
}

async function checkPin(claims: Claims, log: Log, pin: LoggedPin): Promise<Objection[]> {
  const [observations, bases] = await Promise.all([listObservations(claims, pin), listCardBases(claims, pin)]);
  const found = await Promise.all([
    flatMapAsync(observations, async (other) => {
      const disagrees = !!comparePins(pin.predicate, other.predicate)?.length;
      const isStanding = disagrees && !(await listFinalRefusals(claims, log, other)).length;
      const level: Level = other.author === pin.author || isExaminer(other) ? "warning" : "note";
      return isStanding ? [{ ...objection("pins-disagree", pin, [other]), level }] : [];
    }),
    checkPinnedBases(claims, bases, pin),
    checkReleasedSources(claims, log, pin),
    weighPin(claims, pin).then((results) => checkTests(pin, results)),
    listOtherWithdrawals(claims, pin),
  ]);
  return found.flat();
}

/** Report the withdrawn sources of the pinner's releases of a pin's weights (PN5). */
async function checkReleasedSources(claims: Claims, log: Log, pin: LoggedPin): Promise<Objection[]> {
  const found = await flatMapAsync(await listReleasedModels(claims, pin), (model) => checkLineage(claims, log, model));
  return found.filter(({ code }) => code === "source-withdrawn" || code === "unreadable-withdrawal");
}

/** Note other members' lasting withdrawals of a pin's weights. */
async function listOtherWithdrawals(claims: Claims, pin: LoggedPin): Promise<Objection[]> {
  const causes = await listLastingCauses(claims, identifyWeights(pin), MEMBERS);
  const others = causes.filter(({ work }) => work.author !== pin.author);
  return others.map(({ work, withdrawal }) => objection("uncited-withdrawal", work, [withdrawal]));
}

// --- readers that start from weights, not from one release (VD6) ---

/**
 * Return the objections to each `NAME@VERSION` under which an author released some weights, or else to its model or
 * dataset attestations. `own` are that author's attestations of the weights or records, in log order.
 */
export async function listObjections(claims: Claims, log: Log, own: readonly Claim[], trustedAs?: string) {
  // A release without a model attestation of its author has no name, and `glasslog verify` never accepts it.
  const named = await flatMapAsync(filterKinds(own, "release:v1"), async (release) =>
    (await pairRelease(claims, release)) ? [release] : [],
  );
  const others = own.filter(({ kind }) => kind !== "release:v1");
  const logged = [named, others].find((works) => works.length) ?? own;
  const counted = await claims.effective(logged);
  const judged = await Promise.all(
    (counted.length ? counted : logged).map(async (work) => {
      const [title, refusals] = await Promise.all([
        titleOf(claims, work),
        listFinalRefusals(claims, log, work, trustedAs),
      ]);
      return { work, title, refusals: refusals.length };
    }),
  );
  // A version that was logged several times is represented by the entry that `glasslog verify` would accept.
  // That is the latest one with the fewest final refusals and, among those, with the fewest refusals of any kind.
  return flatMapAsync([...Map.groupBy(judged, ({ title }) => title).values()], async (entries) => {
    const soundest = keepFewest(entries, ({ refusals }) => refusals);
    const statuses = await Promise.all(soundest.map(({ work }) => releaseStatus(claims, log, work, trustedAs)));
    return keepFewest(statuses, (objections) => objections.filter(isRefusal).length).at(-1) ?? [];
  });
}

function keepFewest<T>(items: readonly T[], count: (item: T) => number): T[] {
  const fewest = Math.min(...items.map(count));
  return items.filter((item) => count(item) === fewest);
}

async function titleOf(claims: Claims, work: Claim): Promise<string> {
  const released = work.kind === "release:v1" ? await pairRelease(claims, work) : null;
  if (work.kind === "release:v1" && !released) return work.predicate.purl;
  const { predicate } = released?.model ?? work;
  const name = "name" in predicate ? predicate.name : work.subjects[0]?.name;
  return JSON.stringify([name, "version" in work.predicate ? work.predicate.version : null]);
}
