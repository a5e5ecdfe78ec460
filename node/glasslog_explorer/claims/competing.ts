/** Collect the competing claims of several authors on one digest (specs/protocol/claims.md, Q6). */

import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import { type Artifact, asShown, authorOf, toArtifactRef } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { type Claimant, listClaimants, resolve, selectResolved } from "./attribution.ts";
import {
  ALGORITHMS,
  type Claim,
  digestOf,
  filterKinds,
  flatMapAsync,
  hasDigest,
  identitiesOf,
  inLogOrder,
  isRestated,
  readClaim,
  STATEMENT,
  TENSORS,
} from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeEntry, listNamedResources } from "./entry.ts";
import { describeOrigin, resourceName, truncate, withdrawalValues } from "./formatting.ts";
import { assertsAuthorship, listCommitments } from "./root-commitments.ts";
import { findProducingRuns } from "./runs.ts";
import type { AuthorClaim, CitedSentence, CompetingClaims } from "./types.ts";
import { listWithdrawals } from "./withdrawals.ts";

/** The limit on claims shown side by side, and on the attestations and base models read per claim. */
const CLAIMS_MAX = 12;
const LISTED = 8;

/** Return the claims on an artifact in log order, and why they are contested. `author`'s is always included. */
export async function describeClaims(
  claims: Claims,
  part: Pick<Artifact, "kind" | "digest">,
  author?: string,
): Promise<CompetingClaims> {
  const { kind, digest } = part;
  const all = kind === "run" ? [] : await listClaimants(claims, kind, digest, author);
  const shown = claims.bound(all, CLAIMS_MAX, (claimant) => claimant.author === author);
  const authorClaims = await Promise.all(shown.map((claimant) => describeClaim(claims, { kind, digest }, claimant)));
  const contested = kind === "model" ? listConflicts(authorClaims) : [];
  // A later claim is only its author's word (DS4).
  const place = shown.findIndex((claimant) => claimant.author === author);
  const contesting = place < 0 ? authorClaims : authorClaims.slice(0, place + 1);
  return {
    kind,
    claims: authorClaims,
    contested,
    isContested: kind === "model" && listConflicts(contesting).length > 0,
  };
}

/**
 * Return whether a limit on the claims may have hidden an earlier one, which could contest an artifact's claim.
 * Later claims contest nothing, however many they are.
 */
export async function mayHideEarlierClaim(claims: Claims, part: Artifact): Promise<boolean> {
  const commitments = await listCommitments(claims, part.digest);
  const author = authorOf(asShown(part));
  const first = commitments.find((each) => assertsAuthorship(each) && (!each.entry.relayed || each.author === author));
  return first?.author !== author;
}

function listConflicts(claims: readonly AuthorClaim[]): Sentence[] {
  const licences = claims.flatMap((claim) =>
    claim.licences.length ? [JSON.stringify(claim.licences.toSorted())] : [],
  );
  const counts = { licence: new Set(licences).size, run: claims.filter((claim) => claim.hasRun).length };
  const reasons = (["licence", "run"] as const).filter((reason) => counts[reason] > 1);
  return reasons.map((reason) => say(`model.claims.contested.${reason}`));
}

async function describeClaim(
  claims: Claims,
  of: Pick<Artifact, "kind" | "digest">,
  claimant: Claimant,
): Promise<AuthorClaim> {
  const { author, attested } = claimant;
  const part: Artifact = { ...of, stated: filterKinds(attested, "model:v1", "dataset:v1"), entry: attested[0] };
  const [makers, withdrawals] = await Promise.all([
    of.kind === "model" ? findProducingRuns(claims, part) : [],
    flatMapAsync(claims.bound(attested, LISTED), (claim) => listWithdrawals(claims, claim)),
  ]);
  const runs = makers.map(({ run }) => run).filter((run) => run.author === author);
  const bases = filterKinds(attested, "model:v1").flatMap(({ index, predicate }) =>
    predicate.baseModel.map((base) => {
      const isByName = !digestOf(base, TENSORS) && !digestOf(base, STATEMENT);
      return {
        sentence: describeOrigin(predicate.baseModelRelation ?? "base", resourceName(base), isByName),
        indices: [index],
      };
    }),
  );
  return {
    thing: { ...toArtifactRef(part), index: claimant.firstIndex },
    licences: [...new Set(attested.flatMap(({ predicate }) => predicate.license ?? []))],
    hasRun: runs.length > 0,
    origins: [
      ...runs.map((run) => ({
        sentence: say("model.origin.run", { name: truncate(run.predicate.name) }),
        indices: [run.index],
      })),
      ...claims.bound(bases, LISTED),
    ],
    withdrawals: inLogOrder(withdrawals).map(({ index, predicate }) => ({
      sentence: say("model.claims.withdrawn", withdrawalValues(predicate)),
      indices: [index],
    })),
  };
}

/** Return the claims on the artifact that an entry attests or releases; null if no other author attested it. */
export async function describeCompeting(finder: Finder, entry: Entry): Promise<CompetingClaims | null> {
  const claim = readClaim(entry);
  const [entered] = filterKinds(claim && !isRestated(claim) ? [claim] : [], "model:v1", "release:v1", "dataset:v1");
  const kind = entered?.kind === "dataset:v1" ? "dataset" : "model";
  const digest = entered && identitiesOf(entered, ALGORITHMS[kind])[0];
  if (!digest) return null;
  const claims = new Claims(finder);
  claims.rememberFiles(entered);
  // Most digests have one author. These look-ups then load no entry but the author's own attestations.
  const types = kind === "model" ? (["model:v1", "release:v1"] as const) : (["dataset:v1"] as const);
  const found = await flatMapAsync(
    types,
    (type): Promise<Claim[]> => claims.read(type, { by: "digest", digest, as: ["subject"] }),
  );
  if (!entered.filesDigest && found.every(({ author }) => author === entered.author)) return null;
  const competing = await describeClaims(claims, { kind, digest }, entered.author);
  return competing.claims.some(({ thing }) => thing.author !== entered.author) ? competing : null;
}

/** Return an entry's subjects under its author's names, each linked to the claim that it resolves to. */
export async function listAbout(finder: Finder, entry: Entry): Promise<ArtifactRef[]> {
  const [claims, claim] = [new Claims(finder), readClaim(entry)];
  const references = claim ? [...listNamedResources(claim), ...claim.subjects] : [];
  const artifacts = describeEntry(entry).things.map(async (artifact) => {
    if (!claim || artifact.kind === "run" || artifact.author !== null || artifact.pinned) return artifact;
    const what = references.find((subject) => hasDigest(subject, ALGORITHMS[artifact.kind], artifact.digest));
    const resolved = what && (await resolve(claims, claim, artifact.kind, what));
    return resolved ? { ...toArtifactRef(selectResolved(resolved)), name: artifact.name } : artifact;
  });
  return Promise.all(artifacts);
}

/** Return the log indices of the entries that support these claims. */
export function listClaimIndices({ claims }: CompetingClaims): Pick<CitedSentence, "indices">[] {
  return claims.flatMap(({ thing, origins, withdrawals }) => [
    { indices: thing.index === null ? [] : [thing.index] },
    ...origins,
    ...withdrawals,
  ]);
}
