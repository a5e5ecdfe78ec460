/** Collect the flags and notes on one author's claim on a model or dataset (specs/protocol/claims.md, Q17). */

import type { Finder } from "../search/types.ts";
import type { Log } from "../verifier/log.ts";
import { asRefusal } from "../verifier/refusal.ts";
import {
  type Artifact,
  artifactKey,
  asLogged,
  asShown,
  authorOf,
  findAttestationsAbout,
  toArtifactRef,
} from "./artifact.ts";
import { findRequested } from "./attribution.ts";
import { type Claim, distinct, flatMapAsync, hasDigest, inLogOrder, RECORDS } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { flagContaminated } from "./contamination.ts";
import { type AnyFinding, findSuspect, isExaminer, listFindings } from "./examiner-checks.ts";
import { sentenceKey } from "./formatting.ts";
import type { Lineage } from "./lineage.ts";
import { type LoggedPin, listPinsOfWeights } from "./logged-pins.ts";
import { flagOtherWithdrawal, toFlags, toNotes } from "./objection-text.ts";
import { flagProhibitedUses } from "./prohibitions.ts";
import { listObjections, releaseStatus, weighPin } from "./release-status.ts";
import { describeOtherLinks, flagResults } from "./result-flags.ts";
import { findShownWork, weighResults } from "./result-weighing.ts";
import { FLAGS, type Remark, type Status, type Warning } from "./types.ts";

/** Limits: the flags of one kind, and the notes, that are shown. */
const FLAGS_MAX = 4;
const NOTES_MAX = 8;
/** The most findings that a search by name reads. */
const SUSPECTS_MAX = 16;
const NO_CLAIMS: Status["competing"] = { kind: "model", claims: [], contested: [], isContested: false };

/** Return the first finding about a model that nobody claims. A pin's page replaces it unless an examiner has a result. */
export async function findUnclaimed(claims: Claims, root: Artifact): Promise<AnyFinding | undefined> {
  if (authorOf(asShown(root)) !== null) return undefined;
  const namesDataset = ({ subjects, predicate }: AnyFinding) =>
    [...subjects, predicate.reference].some((what) => hasDigest(what, RECORDS, root.digest));
  const findings = (await listFindings(claims, root.digest)).filter((finding) => !namesDataset(finding));
  if (!findings.length || findings.some(isExaminer)) return findings[0];
  return (await listPinsOfWeights(claims, root.digest, { also: null })).length ? undefined : findings[0];
}

/** Search examiners' findings for models that nobody claims. No attestation of such a model need have its name. */
export async function searchUnclaimed(finder: Finder, text: string) {
  const claims = new Claims(finder);
  const findings = await claims.read("finding:v2", { by: "name", text }, { most: SUSPECTS_MAX }).catch((error) => {
    if (asRefusal(error).reason !== "limit") throw error;
    return [];
  });
  const suspects = findings.filter(isExaminer).map((finding) => ({ entry: finding.entry, ...findSuspect(finding) }));
  return flatMapAsync(distinct(suspects, artifactKey), async ({ entry, digest, called }) => {
    const root = digest.length > 0 && (await findRequested(claims, "model", digest));
    return root && (await findUnclaimed(claims, root)) ? [{ entry, suspect: toArtifactRef({ ...root, called }) }] : [];
  });
}

/** Return the flags and notes on a pin. It competes with no claim (PN1). */
export async function describePinStatus(claims: Claims, log: Log, pin: LoggedPin): Promise<Status> {
  const [objections, results] = await Promise.all([releaseStatus(claims, log, pin), weighPin(claims, pin)]);
  const ofOthers = objections.filter(({ code }) => code === "uncited-withdrawal");
  const rest = objections.filter((objection) => !ofOthers.includes(objection));
  const [tested, links, flags, withdrawn, notes] = await Promise.all([
    flagResults(claims, results),
    describeOtherLinks(claims, results),
    flatMapAsync(rest, (objection) => toFlags(claims, objection)),
    flatMapAsync(ofOthers, (objection) => flagOtherWithdrawal(claims, objection)),
    flatMapAsync(rest, (objection) => toNotes(claims, objection)),
  ]);
  return {
    competing: NO_CLAIMS,
    ...selectCertain(claims, [...flags, ...tested, ...withdrawn], [...notes, ...links]),
    isCut: claims.isCut,
  };
}

/** Return all flags and notes on the claim at the root of a lineage. `trustedAs` is as for `releaseStatus`. */
export async function listAllObjections(
  claims: Claims,
  log: Log,
  lineage: Lineage,
  trustedAs?: string,
): Promise<{ flags: Warning[]; notes: Remark[] }> {
  const { root } = lineage;
  const entry = asShown(root).stated?.[0] ?? root.entry;
  const [prohibited, objections, results] = await Promise.all([
    entry && root.kind === "model" ? flagProhibitedUses(claims, entry, root.digest) : [],
    listOwn(claims, root).then((own) => listObjections(claims, log, own, trustedAs)),
    findShownWork(claims, root).then((work) => weighResults(claims, work)),
  ]);
  const [tested, links, flags, contaminated, notes] = await Promise.all([
    flagResults(claims, results),
    root.kind === "dataset" ? describeOtherLinks(claims, results) : [], // a model's answer has a row for them
    flatMapAsync(objections, (objection) => toFlags(claims, objection, trustedAs)),
    flagContaminated(claims, lineage),
    flatMapAsync(objections, (objection) => toNotes(claims, objection)),
  ]);
  const all = [...flags, ...tested, ...prohibited, ...contaminated];
  const byKind = FLAGS.flatMap((kind) => withoutRepeats(all.filter((flag) => flag.kind === kind)));
  return { flags: byKind, notes: withoutRepeats([...notes, ...links]) };
}

/** Like `selectShown`, but a flag that a withheld entry may lift is only a note (WH5). */
export function selectCertain(claims: Claims, flags: readonly Warning[], notes: readonly Remark[]) {
  return claims.mayLiftFlags ? selectShown([], [...flags, ...notes]) : selectShown(flags, notes);
}

/** Return the first flags of each kind, and the first notes. */
function selectShown(all: readonly Warning[], notes: readonly Remark[]): Pick<Status, "warnings" | "notes"> {
  const warnings = FLAGS.flatMap((kind) =>
    withoutRepeats(all.filter((flag) => flag.kind === kind)).slice(0, FLAGS_MAX),
  );
  return { warnings, notes: withoutRepeats(notes).slice(0, NOTES_MAX) };
}

/** Several releases of the same weights usually have the same objections. */
function withoutRepeats<T extends Remark>(remarks: readonly T[]): T[] {
  return distinct(remarks, ({ sentence }) => sentenceKey(sentence));
}

/** Return the attestations of the claim's author, retracted or not. Weights may also be known only from a segment. */
async function listOwn(claims: Claims, root: Artifact): Promise<Claim[]> {
  const author = authorOf(asShown(root));
  const releases = root.kind === "model" ? await findAttestationsAbout(claims, root, "release:v1", author) : [];
  const own = inLogOrder<Claim>([...(asLogged(root).stated ?? []), ...releases]).filter(
    (claim) => claim.author === author,
  );
  return own.length || !root.entry ? own : [root.entry];
}
