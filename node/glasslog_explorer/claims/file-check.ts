/**
 * Find the release that local files are meant to be, and compare them with it file by file.
 *
 * The author is chosen first: by the reader, by the proof, or as the first who attested the weights (Q6, PB11). Only
 * that author's releases are compared, so nobody can have altered files accepted by attesting them too.
 */

import { compareFiles, digestManifest, type FileComparison, type FileRow, type LocalFiles } from "../files/compare.ts";
import type { FileDigest } from "../files/types.ts";
import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import { attempt, Refusal } from "../verifier/refusal.ts";
import { readValidators, verifyNote } from "../verifier/validators.ts";
import { addressOf, artifactOf, asLogged, toArtifactRef } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { findRequested } from "./attribution.ts";
import {
  type Claim,
  digestOf,
  filterKinds,
  flatMapAsync,
  idsOf,
  inLogOrder,
  readClaim,
  STATEMENT,
  weightsOf,
} from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { checkAge } from "./copy-age.ts";
import { nameEntry } from "./declared-bases.ts";
import { isInSequence } from "./envelope-sequence.ts";
import { compareDigests, findBinding } from "./file-listing.ts";
import { identify } from "./identify.ts";
import { listEarlierOfVersion, listReleasesOf } from "./logged-releases.ts";
import { toFlags, toNotes } from "./objection-text.ts";
import { isFinal, type Objection } from "./objections.ts";
import { toAuthor, toTrustedAs } from "./publishers.ts";
import { listObstacles, readRefusals, releaseStatus } from "./release-status.ts";
import { describeOtherLinks, flagResults } from "./result-flags.ts";
import { weighResults } from "./result-weighing.ts";
import { selectCertain } from "./status.ts";
import { summarizeClaim } from "./summaries.ts";
import type { Remark, Status } from "./types.ts";
import { type Contents, hasVariant } from "./weights-identity.ts";

type Work = Claim<"model:v1">;
type Release = Claim<"release:v1">;

/** Limits: one author's attestations of the same files that are judged, and the models in a folder that are sought. */
const WORKS_MAX = 8;
const ROOTS_MAX = 4;
/** The most files that are sought by their digests. Each digest costs a separate search. */
export const SOUGHT_MAX = 16;

/** One author's claim on a model: `digest` is its address (`addressOf`). */
export interface Target {
  digest: Uint8Array;
  author?: string | undefined;
}

/** The three results of `glasslog verify`, for its exit statuses 0, 1 and 2. */
export type Word = "verified" | "refused" | "undetermined";

/** Each verdict, with the word that `glasslog verify` has for it. */
export const WORDS = {
  same: "verified",
  differs: "refused",
  withdrawn: "refused",
  conflict: "refused",
  key: "refused",
  refused: "refused",
  unreleased: "refused",
  partial: "undetermined",
  weights: "undetermined",
  unsure: "undetermined",
} as const satisfies Record<string, Word>;
export type Verdict = keyof typeof WORDS;

export interface Judgement {
  verdict: Verdict;
  /** Why there is no verdict, although no file was found to differ. */
  doubts: Sentence[];
}

export interface FileCheck extends FileComparison, Judgement {
  thing: ArtifactRef;
  work: Work;
  release: Release | null;
  /** As for `releaseStatus`. */
  trustedAs: string | undefined;
}

/** The warnings and notes of a verdict. */
export type Remarks = Pick<Status, "warnings" | "notes" | "isCut">;

interface ComparedWork extends FileComparison {
  work: Work;
}

interface Candidate extends ComparedWork {
  release: Release | null;
  refusals: Objection[];
}

/** Return the release with this ID. If several authors logged the same attestation, it is the first one's. */
export async function findRelease(finder: Finder, id: Uint8Array): Promise<Release | null> {
  const claims = new Claims(finder);
  const found = await Promise.all([
    claims.read("release:v1", { by: "digest", digest: id, as: ["id"] }),
    claims.read("release:v1", { by: "digest", digest: id, as: ["mention"], from: "publishers" }),
  ]);
  return inLogOrder(found.flat()).find((release) => idsOf(release).some((other) => equal(other, id))) ?? null;
}

/** Return the claim that a release is about. As for `glasslog verify`, its author's claim on the local weights wins. */
export async function targetOfRelease(finder: Finder, release: Release, local: LocalFiles): Promise<Target | null> {
  const [claims, { author }] = [new Claims(finder), release];
  const found = await claims.entriesOf(digestOf(release.predicate.model, STATEMENT), author);
  const cited = filterKinds(found, "model:v1").find((work) => work.author === author);
  const own = local.model && { digest: local.model.root, author };
  if (own && (await listWorks(claims, own)).length) return own;
  return cited ? { digest: addressOf(toArtifactRef(artifactOf(cited))), author } : null;
}

/** Return the first claim on the local weights. */
export async function findByWeights(finder: Finder, local: LocalFiles): Promise<Target | null> {
  const { things } = await identify(finder, listRoots(local));
  return toTarget(things.find(({ by, digest }) => equal(by, digest)));
}

/** Return the first claim on the largest file or the manifest. */
export async function findByFiles(finder: Finder, local: LocalFiles): Promise<Target | null> {
  return toTarget((await identify(finder, listIdentifyingDigests(local))).things[0]);
}

/**
 * Return the digests of the largest file and the manifest, which identify a model without its content root.
 * A small file does not, because unrelated models share tokenizers and licences.
 */
export function listIdentifyingDigests(local: LocalFiles): Uint8Array[] {
  const manifest = local.files.length > 1 ? digestManifest(local.files) : null;
  return [...listSought(local).slice(0, 1).flatMap(digestsOf), ...(manifest ? [manifest] : [])];
}

function toTarget(thing: ArtifactRef | undefined): Target | null {
  return thing?.kind === "model" ? { digest: addressOf(thing), author: thing.author ?? undefined } : null;
}

export function listRoots({ model, models }: LocalFiles): Uint8Array[] {
  return (model ? [model] : models.slice(0, ROOTS_MAX)).map(({ root }) => root);
}

/** Return the files that can be searched for, largest first. A pointer stands for its target. */
export function listSought({ files }: LocalFiles): FileDigest[] {
  const size = (file: FileDigest) => file.pointed?.bytes ?? file.bytes;
  return files.filter((file) => file.bytes && file.blake3).sort((file, other) => size(other) - size(file));
}

export function digestsOf({ pointed, blake3, sha256 }: FileDigest): Uint8Array[] {
  return [pointed?.sha256, blake3, sha256].filter((digest) => !!digest);
}

async function listWorks(claims: Claims, { digest, author }: Target): Promise<Work[]> {
  const { stated } = asLogged(await findRequested(claims, "model", digest, author));
  return filterKinds(stated ?? [], "model:v1").filter((work) => author === undefined || work.author === author);
}

/** Compare the files with each attestation. The closest come first, and of those the newest. */
async function compareWorks(works: readonly Work[], local: LocalFiles): Promise<ComparedWork[]> {
  const compared: ComparedWork[] = [];
  for (const work of works.toReversed()) {
    compared.push({ ...(await compareFiles(work.predicate, local, !isImported(work))), work });
  }
  return compared.sort((one, other) => countDifferences(one) - countDifferences(other));
}

/** Return the attestations that the files match, or else the closest ones. */
async function listClosest(claims: Claims, works: readonly Work[], local: LocalFiles, isRequested: boolean) {
  const mayMatch = (comparison: FileComparison) => judgeFiles(comparison, [], local) !== "differs";
  let compared = await compareWorks(works, local);
  const author = works[0]?.author;
  if (author !== undefined && !isRequested && !compared.some(mayMatch)) {
    // Versions without a content root are separate claims, and a proof may be left over from another model.
    const listing = await flatMapAsync(listIdentifyingDigests(local), (digest) =>
      claims.byAuthor("model:v1", author, digest, ["subject", "mention"]),
    );
    for (const work of listing) claims.rememberFiles(work);
    compared = await compareWorks(inLogOrder([...works, ...listing]), local);
  }
  const matching = compared.filter(mayMatch);
  return matching.length > 0 ? claims.bound(matching, WORKS_MAX) : compared.slice(0, WORKS_MAX);
}

/**
 * Compare the files with the closest release of a claim; null if the log has no such claim.
 * Unless the reader requested that claim, its author's other models count too, as for `glasslog verify`.
 */
export async function checkFiles(
  finder: Finder,
  log: Log,
  local: LocalFiles,
  target: Target,
  { isRequested = false } = {},
): Promise<FileCheck | null> {
  const claims = new Claims(finder);
  await claims.cover();
  const isCited = (release: Release | null) =>
    !!release && idsOf(release).some((id) => local.proof && equal(id, local.proof.release));
  const works = await listWorks(claims, { ...target, author: await toAuthor(finder, target.author) });
  const candidates: Candidate[] = [];
  const comparisons = await listClosest(claims, works, local, isRequested);
  const mayLackMatch = claims.isCut;
  for (const comparison of comparisons) {
    const { work } = comparison;
    const judged = await judgeReleases(claims, log, work, local, toTrustedAs(target.author, work.author));
    candidates.push(...judged.map((one) => ({ ...one, ...comparison })));
  }
  const countFinal = ({ refusals }: Candidate) => refusals.filter(isFinal).length;
  candidates.sort(
    (one, other) =>
      countDifferences(one) - countDifferences(other) ||
      Number(!one.release) - Number(!other.release) ||
      countFinal(one) - countFinal(other) ||
      one.refusals.length - other.refusals.length ||
      Number(isCited(other.release)) - Number(isCited(one.release)) ||
      (other.release?.index ?? 0) - (one.release?.index ?? 0),
  );

  // Releases of the same files can differ in their lineage, so a later one is judged if the first is refused for that.
  let closest: FileCheck | null = null;
  for (const candidate of candidates) {
    const { work, release, refusals } = candidate;
    if (closest && (!release || judgeFiles(candidate, refusals, local) !== "same")) break;
    const trustedAs = toTrustedAs(target.author, work.author);
    const judgement = await judge(
      claims,
      local,
      { ...candidate, contents: work, approval: release, mayLackMatch },
      trustedAs,
    );
    const check = { ...candidate, ...judgement, thing: toArtifactRef(artifactOf(work)), trustedAs };
    if (check.verdict !== "refused") return check;
    closest ??= check;
  }
  return closest;
}

/** Return the warnings and notes that `glasslog verify` has for one release, whatever other versions have. */
export async function describeRemarks(
  finder: Finder,
  { work, release, trustedAs }: Pick<FileCheck, "work" | "release" | "trustedAs">,
): Promise<Remarks> {
  const claims = new Claims(finder);
  await claims.cover();
  const objections = await releaseStatus(claims, finder.log, release ?? work, trustedAs);
  const weights = weightsOf(work);
  const results = weights && (await weighResults(claims, await nameEntry(claims, weights, work)));
  const [flags, tested, notes, links] = await Promise.all([
    flatMapAsync(objections, (objection) => toFlags(claims, objection, trustedAs)),
    results ? flagResults(claims, results) : [],
    flatMapAsync(objections, (objection) => toNotes(claims, objection)),
    results ? describeOtherLinks(claims, results) : [],
  ]);
  const worded = new Set([...tested, ...links].flatMap(({ indices }) => indices));
  const ofResults = objections.filter(({ code }) => code === "lead" || code === "related-result");
  const unworded = ofResults.flatMap(({ indices }) => indices).filter((index) => !worded.has(index));
  const quoted = await flatMapAsync(unworded, (index) => quoteResult(claims, index));
  return { ...selectCertain(claims, [...flags, ...tested], [...notes, ...links, ...quoted]), isCut: claims.isCut };
}

/** Quote a test of a source, or a replay, that flags nothing and is only a note of the verdict. */
async function quoteResult(claims: Claims, index: number): Promise<Remark[]> {
  const result = await claims.at(index);
  const sentence = result && summarizeClaim(result);
  if (!result || !sentence) return [];
  const quotation = say("site.entry.says", { author: result.author, sentence });
  return [{ sentence: quotation, meaning: say("site.check.only-note"), indices: [index] }];
}

/** Return each release of a model attestation, newest first, with its refusals; without any, the attestation's own. */
async function judgeReleases(claims: Claims, log: Log, work: Work, local: LocalFiles, trustedAs?: string) {
  const newestFirst = (await listReleasesOf(claims, work)).map(({ release }) => release).toReversed();
  const releases = newestFirst.length ? claims.bound(newestFirst, WORKS_MAX) : [null];
  // The SHA-256 digests of this attestation may be copied, so they are checked if an earlier release has only those.
  const earlier = await flatMapAsync(releases, async (release) =>
    release ? listEarlierOfVersion(claims, { release, model: work }) : [],
  );
  if (earlier.some(({ model }) => findBinding(model.predicate.files) === "sha256")) await local.addSha256(local.files);
  const measured = correctDigests(work, local);
  return Promise.all(
    releases.map(async (release) => {
      const refusals = await listObstacles(claims, log, release ?? work, measured, trustedAs);
      return { work, release, refusals };
    }),
  );
}

/** Return an attestation with the digests that were computed from local files, beside or instead of unchecked ones. */
export function correctDigests<T extends Contents>(work: T, local: LocalFiles): T {
  const measured = new Map(
    local.files.map(({ name, sha256, blake3 }) => [
      name,
      { digest: { ...(sha256 && { sha256 }), ...(blake3 && { blake3 }) } },
    ]),
  );
  const files = work.predicate.files.map((file) => {
    // The name decides if it can, because a false digest may be that of another file. A single file may be renamed.
    const candidates = measured.has(file.name) ? [measured.get(file.name)] : [...measured.values()];
    const same = candidates.find((each) => compareDigests(each, file).includes(true));
    return { ...file, digest: { ...file.digest, ...same?.digest } };
  });
  return { ...work, predicate: { ...work.predicate, files } };
}

function isImported({ entry }: Work): boolean {
  return readClaim(entry)?.kind !== "model:v1";
}

/** An attestation without a list of files ranks behind one whose files match, and before one whose files differ. */
export function countDifferences({ rows, weights, isOtherList }: FileComparison): number {
  const files = rows ? rows.filter(({ state }) => state !== "same").length : isOtherList ? 1 : 0.5;
  return files + Number(weights?.isSame === false);
}

/** A comparison with a pin, or with a model attestation and its release. */
interface Compared extends FileComparison {
  contents: Contents;
  /** The release or the pin; null if the model has no release. */
  approval: Claim | null;
  /** As from `listObstacles`. */
  refusals: readonly Objection[];
  /** A limit left releases or pins unread, and the files may match one of those. */
  mayLackMatch: boolean;
}

/** Return the verdict on a comparison. For matching files this reads the lineage, which costs many requests. */
export async function judge(
  claims: Claims,
  local: LocalFiles,
  compared: Compared,
  trustedAs?: string,
): Promise<Judgement> {
  if (isOlderThanProof(claims.log, local)) return { verdict: "unsure", doubts: [say("site.check.behind")] };
  const verdict = judgeFiles(compared, compared.refusals, local);
  if (verdict === "differs" && compared.mayLackMatch) return { verdict: "unsure", doubts: [say("site.cut")] };
  if (verdict !== "same") return { verdict: weighWithheld(claims, verdict), doubts: [] };
  if (!compared.approval) {
    const doubts = listLogDoubts(claims);
    return { verdict: doubts.length ? "unsure" : "unreleased", doubts };
  }
  return judgeApproval(claims, compared.approval, listFileDoubts(compared, local), trustedAs);
}

/** Return the verdict as far as the files and the refusals of the release or pin itself decide it. */
function judgeFiles(
  { rows, weights, isOtherList }: FileComparison,
  refusals: readonly Objection[],
  local: LocalFiles,
): Verdict {
  const has = (...states: string[]) => rows?.some(({ state }) => states.includes(state));
  if (has("changed", "extra") || weights?.isSame === false) return "differs";
  if (local.isFolder && (has("missing") || isOtherList)) return "differs";
  if (!rows) return weights ? "weights" : "unsure";
  if (has("unreadable")) return "unsure";
  const verdict = judgeRefusals(refusals);
  if (!has("missing") || isSelfContained(rows, local)) return verdict;
  if (!has("same")) return "unsure";
  return verdict === "same" ? "partial" : verdict;
}

/** Return the verdict on the results of `listObstacles`. */
export function judgeRefusals(refusals: readonly Objection[]): Verdict {
  const codes = refusals.map(({ code }) => code).filter((code) => code !== "unreadable-withdrawal");
  if (codes.includes("withdrawn")) return "withdrawn";
  if (codes.length) return codes.every((code) => code === "version-conflict") ? "conflict" : "key";
  return refusals.length ? "unsure" : "same";
}

/** Return whether the reader chose one weights file that is a model by itself, such as one GGUF quantization. */
function isSelfContained(rows: readonly FileRow[], { files, model, isFolder }: LocalFiles): boolean {
  const own = rows.find(({ state }) => state === "same");
  if (!own || !model || isFolder || files.length > 1) return false;
  const isShard = /-\d+-of-\d+|consolidated\.\d\d/.test(own.name);
  const hasCompanion = rows.some(({ name }) => name === `${own.name}.safetensors`);
  return !isShard && !hasCompanion && /\.(?:safetensors|gguf)$/.test(own.name);
}

/** Return the verdict on a release or pin that has no obstacle of its own. A refusal counts despite any `doubts`. */
export async function judgeApproval(
  claims: Claims,
  approval: Claim,
  doubts: Sentence[],
  trustedAs?: string,
): Promise<Judgement> {
  const { refusals, isComplete } = await readRefusals(claims, claims.log, approval, trustedAs);
  if (refusals.length) return { verdict: weighWithheld(claims, "refused"), doubts: [] };
  const all = [...doubts, ...listLogDoubts(claims, !isComplete)];
  if (!(await isInSequence(claims, approval))) all.push(say("site.check.doubt.sequence"));
  return { verdict: all.length ? "unsure" : "same", doubts: all };
}

/** Return what `glasslog verify` checks of matching files, and this page cannot. */
function listFileDoubts({ contents, rows, weights }: Compared, local: LocalFiles): Sentence[] {
  const { contentRoot, reading } = contents.predicate;
  const isPart = !!rows?.some(({ state }) => state === "missing");
  const isVariant = isPart && !!local.model && hasVariant(contents, local.model.root);
  // The lineage and the withdrawals are about the content root, so it must be that of these files.
  const isRootKnown = reading === undefined && (contentRoot === undefined || !!weights || isVariant);
  const respelled = rows?.find(({ isRespelled }) => isRespelled);
  const doubts = [...local.doubts];
  if (!isRootKnown) doubts.push(say("site.check.no-root"));
  if (respelled) doubts.push(say("site.check.doubt.spelling", { name: respelled.name }));
  return doubts;
}

/** Return why this copy of the log cannot show that an entry is absent, such as a withdrawal or a release. */
export function listLogDoubts({ log, isCut }: Pick<Claims, "log" | "isCut">, isIncomplete = false): Sentence[] {
  // The page does not read the entries that no witness has cosigned, and `glasslog verify` may refuse for one (N10).
  const count = log.witnessed?.unread ?? 0;
  const doubts = [
    checkAge(log),
    count > 0 && say("site.coverage.unwitnessed", { count }),
    (isCut || isIncomplete) && say("site.cut"),
  ];
  return doubts.filter((doubt) => !!doubt);
}

/** Return a verdict as far as it holds whatever the withheld entries say: one of them may lift a refusal (WH5). */
export function weighWithheld(claims: Claims, verdict: Verdict): Verdict {
  const isRefusal = ["withdrawn", "conflict", "key", "refused"].includes(verdict);
  return isRefusal && claims.mayLiftFlags ? "unsure" : verdict;
}

/** Return whether this copy could hide a withdrawal. A forged checkpoint, or one of another epoch, is ignored. */
export function isOlderThanProof(log: Log, { proof }: LocalFiles): boolean {
  const head = proof && attempt(() => verifyNote(proof.checkpoint, readValidators(log.policy), true));
  return !!head && !(head instanceof Refusal) && head.size > log.size;
}
