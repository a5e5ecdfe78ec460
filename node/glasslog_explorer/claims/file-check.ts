/**
 * Find the release that local files are meant to be, and compare them with it file by file.
 *
 * The author is chosen first: by the reader, by the proof, or as the first who attested the weights (Q6, PB11). Only
 * that author's releases are compared, so nobody can have altered files accepted by attesting them too.
 */

import { compareFiles, digestManifest, type FileComparison, type LocalFiles } from "../files/compare.ts";
import type { FileDigest } from "../files/types.ts";
import type { Finder } from "../search/types.ts";
import { equal } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import { attempt, Refusal } from "../verifier/refusal.ts";
import { readValidators, verifyNote } from "../verifier/validators.ts";
import { addressOf, artifactOf, asLogged, toArtifactRef } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { findRequested } from "./attribution.ts";
import { type Claim, digestOf, filterKinds, flatMapAsync, idsOf, inLogOrder, readClaim, STATEMENT } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { checkAge } from "./copy-age.ts";
import { compareDigests, findBinding } from "./file-listing.ts";
import { identify } from "./identify.ts";
import { listEarlierOfVersion, listReleasesOf } from "./logged-releases.ts";
import type { Objection } from "./objections.ts";
import { toAuthor, toTrustedAs } from "./publishers.ts";
import { listObstacles, readRefusals } from "./release-status.ts";
import type { Contents } from "./weights-identity.ts";

type Work = Claim<"model:v1">;
type Release = Claim<"release:v1">;

/** Limits: one author's attestations of the same weights that are compared, and the models in a folder that are sought. */
const [WORKS_MAX, ROOTS_MAX] = [8, 4];

/** One author's claim on a model: `digest` is its address (`addressOf`). */
export interface Target {
  digest: Uint8Array;
  author?: string | undefined;
}

/** specs/reference/explorer.md lists what `glasslog verify` does for each verdict. */
export type Verdict =
  "same" | "differs" | "partial" | "weights" | "withdrawn" | "conflict" | "key" | "refused" | "unreleased" | "unsure";

export interface FileCheck extends FileComparison {
  verdict: Verdict;
  thing: ArtifactRef;
  work: Work;
  release: Release | null;
  /** The entries that cause the release's refusals. */
  objections: number[];
  /** The proof has a signed checkpoint of more entries than this copy, which could so hide a withdrawal. */
  isBehind: boolean;
  isCut: boolean;
}

interface Candidate extends FileComparison {
  work: Work;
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

/**
 * Return the first claim on the largest file or the manifest, which identify a model without its content root.
 * A small file does not, because unrelated models share tokenizers and licences.
 */
export async function findByFiles(finder: Finder, local: LocalFiles): Promise<Target | null> {
  const manifest = local.files.length > 1 ? digestManifest(local.files) : null;
  const digests = [...listSought(local).slice(0, 1).flatMap(digestsOf), ...(manifest ? [manifest] : [])];
  return toTarget((await identify(finder, digests)).things[0]);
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

/** Compare the files with the closest release of a claim; null if the log has no such claim. */
export async function checkFiles(
  finder: Finder,
  log: Log,
  local: LocalFiles,
  target: Target,
): Promise<FileCheck | null> {
  const claims = new Claims(finder);
  await claims.cover();
  const isCited = (release: Release | null) =>
    !!release && idsOf(release).some((id) => local.proof && equal(id, local.proof.release));
  const works = await listWorks(claims, { ...target, author: await toAuthor(finder, target.author) });
  const candidates: Candidate[] = [];
  for (const work of claims.bound(works.toReversed(), WORKS_MAX)) {
    const comparison = await compareFiles(work.predicate, local, !isImported(work));
    const judged = await judgeReleases(claims, log, work, local, toTrustedAs(target.author, work.author));
    candidates.push(...judged.map((one) => ({ ...one, ...comparison })));
  }
  const [best] = candidates.sort(
    (one, other) =>
      countDifferences(one) - countDifferences(other) ||
      Number(!one.release) - Number(!other.release) ||
      one.refusals.length - other.refusals.length ||
      Number(isCited(other.release)) - Number(isCited(one.release)),
  );
  if (!best) return null;
  const isBehind = isOlderThanProof(log, local);
  let verdict = judge(best, local.isFolder);
  let { refusals } = best;
  if (verdict === "same" && best.release) {
    ({ verdict, refusals } = await judgeMatch(claims, log, best.release, toTrustedAs(target.author, best.work.author)));
  }
  return {
    ...best,
    verdict: verdict === "same" && isBehind ? "unsure" : weighWithheld(claims, verdict),
    thing: toArtifactRef(artifactOf(best.work)),
    objections: [...new Set(refusals.flatMap(({ indices }) => indices))],
    isBehind,
    isCut: claims.isCut,
  };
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

function judge(candidate: Candidate, isFolder: boolean): Verdict {
  const verdict = judgeFiles(candidate, candidate.refusals, isFolder);
  return verdict === "same" && !candidate.release ? "unreleased" : verdict;
}

/** Return the verdict on a comparison with a release or pin that has these refusals. */
export function judgeFiles(
  { rows, weights, isOtherList }: FileComparison,
  refusals: readonly Objection[],
  isFolder: boolean,
): Verdict {
  const has = (...states: string[]) => rows?.some(({ state }) => states.includes(state));
  if (has("changed", "extra") || weights?.isSame === false) return "differs";
  if (isFolder && (has("missing") || isOtherList)) return "differs";
  if (!rows) return weights ? "weights" : "unsure";
  if (has("unreadable")) return "unsure";
  if (has("missing")) return has("same") ? "partial" : "unsure";
  const codes = refusals.map(({ code }) => code).filter((code) => code !== "unreadable-withdrawal");
  if (codes.includes("withdrawn")) return "withdrawn";
  if (codes.length) return codes.every((code) => code === "version-conflict") ? "conflict" : "key";
  return refusals.length ? "unsure" : "same";
}

/**
 * Return the verdict on a release or pin that has the local files, and no obstacle of its own.
 * This reads its lineage, which costs many requests, so it is not done for every candidate.
 */
export async function judgeMatch(
  claims: Claims,
  log: Log,
  work: Claim,
  trustedAs?: string,
): Promise<{ verdict: Verdict; refusals: Objection[] }> {
  const { refusals, isComplete } = await readRefusals(claims, log, work, trustedAs);
  if (refusals.length) return { verdict: "refused", refusals };
  const isCertain = isComplete && !claims.isCut && !checkAge(log);
  return { verdict: isCertain ? "same" : "unsure", refusals };
}

/** Return a verdict as far as it holds whatever the withheld entries say: one of them may lift a refusal (WH5). */
export function weighWithheld(claims: Claims, verdict: Verdict): Verdict {
  const isRefusal = ["withdrawn", "conflict", "key", "refused"].includes(verdict);
  return isRefusal && claims.mayLiftFlags ? "unsure" : verdict;
}

/** A forged checkpoint, or one of another epoch, is ignored. */
function isOlderThanProof(log: Log, { proof }: LocalFiles): boolean {
  const head = proof && attempt(() => verifyNote(proof.checkpoint, readValidators(log.policy), true));
  return !!head && !(head instanceof Refusal) && head.size > log.size;
}
