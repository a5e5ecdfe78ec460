/**
 * Attribute models and datasets to their authors, and resolve references to attestations (Q5 and Q6).
 * This mirrors the Python implementation; tests/explorer/attribution_vectors.json keeps the two in step.
 */

import { equal } from "../verifier/bytes.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import {
  type Artifact,
  type ArtifactClaim,
  artifactOf,
  findAddress,
  isKnownById,
  readArtifactClaim,
} from "./artifact.ts";
import type { HubReference } from "./artifact-ref.ts";
import {
  ALGORITHMS,
  type Claim,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  hasDigest,
  identitiesOf,
  inLogOrder,
  isAbout,
  isDisowned,
  readHubReference,
  STATEMENT,
  selectCited,
  TENSORS,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { listClaiming, listCommitments } from "./root-commitments.ts";

type ArtifactKind = "model" | "dataset";

/** One author's claim: its attestations of a digest that count, in log order. */
export interface Claimant {
  author: string;
  attested: [Attestation, ...Attestation[]];
  /** The log index of its earliest attestation, even if that was withdrawn as an error: a correction keeps its place. */
  firstIndex: number;
}

type Attestation = ArtifactClaim | Claim<"release:v1">;

/** How a reference was resolved, in the order in which the ways are tried. Only `id` and `own` are citations. */
export type Basis = "id" | "own" | "pin" | "digest" | "ambiguous" | "none";

export interface ResolvedReference {
  basis: Basis;
  /** The digest, with no author's attestations. */
  bare: Artifact;
  /** The attestations of each author who could be meant, in log order. */
  candidates: Artifact[];
  pin?: HubReference | undefined;
}

/** Return every attestation that claims a digest, withdrawn or not. Others' cannot crowd out those of `author`. */
async function listAttestations(claims: Claims, kind: ArtifactKind, digest: Uint8Array, author?: string) {
  const kinds = kind === "model" ? (["model:v1", "release:v1"] as const) : (["dataset:v1"] as const);
  const read = (wanted?: string) =>
    flatMapAsync(kinds, (type): Promise<Attestation[]> => claims.of(type, ALGORITHMS[kind], digest, wanted));
  return listClaiming(claims, inLogOrder(await read(author ?? inLogOrder(await read())[0]?.author)), digest);
}

/** Return each author's claim on a digest, in the order in which the authors committed to it. */
export async function listClaimants(claims: Claims, kind: ArtifactKind, digest: Uint8Array, author?: string) {
  const logged = await listAttestations(claims, kind, digest, author);
  const counted = await claims.effective(logged);
  const releasers = filterKinds(counted, "release:v1").map((release) => release.author);
  const attestations = await flatMapAsync(logged, async (claim) =>
    !releasers.includes(claim.author) && (await isFirstState(claims, claim, digest)) ? [] : [claim],
  );
  const claimants = distinct(attestations, (claim) => claim.author).flatMap(({ author, index }): Claimant[] => {
    const [first, ...rest] = attestations.filter((claim) => claim.author === author && counted.includes(claim));
    return first ? [{ author, attested: [first, ...rest], firstIndex: index }] : [];
  });
  if (kind !== "model" || claimants.length < 2) return claimants;
  // A segment publishes the root, so a rival can attest it before its author does.
  const segments = filterKinds(await listCommitments(claims, digest), "training-segment:v1");
  const priorityOf = ({ author, firstIndex }: Claimant) =>
    Math.min(firstIndex, segments.find((each) => each.author === author && !isDisowned(each))?.index ?? Infinity);
  return claimants.sort((one, other) => priorityOf(one) - priorityOf(other));
}

/** Return whether an attestation only links a run of its author to the run's parent, and publishes no model (Q15). */
async function isFirstState(claims: Claims, claim: Attestation, root: Uint8Array): Promise<boolean> {
  if (claim.kind !== "model:v1" || !claim.predicate.derivation || claim.predicate.recorded.some(({ step }) => step))
    return false;
  return (await claims.onlyBy(claim.author).mentioning("training-run:v1", root, claim.author)).some(
    ({ author, predicate }) =>
      author === claim.author &&
      hasDigest(predicate.initialWeights, TENSORS, root) &&
      !hasDigest(predicate.parent, TENSORS, root),
  );
}

/** Return one author's attestations of a digest: those of `publisher`, else of the first claimant, else of whoever has any. */
export async function findArtifact(
  claims: Claims,
  kind: ArtifactKind,
  digest: Uint8Array,
  publisher?: string,
): Promise<Artifact> {
  const [attested, segments] = await Promise.all([
    listAttestations(claims, kind, digest, publisher),
    kind === "model" ? claims.of("training-segment:v1", TENSORS, digest, publisher) : [],
  ]);
  const attestations = inLogOrder<Claim>([...attested, ...segments]);
  const author = publisher ?? ((await listClaimants(claims, kind, digest))[0] ?? attestations[0])?.author;
  const relaying = author === undefined && (await findFirstPublisher(claims, kind, digest));
  if (relaying) return findArtifact(claims, kind, digest, relaying);
  const own = attestations.filter((claim) => claim.author === author);
  const logged = filterKinds(own, "model:v1", "dataset:v1");
  const stated = await claims.effective(logged);
  return {
    kind,
    digest,
    stated,
    withdrawn: logged.filter((work) => !stated.includes(work)),
    entry: own.find((claim) => claim.kind === "release:v1") ?? own[0],
  };
}

/** Return the publisher that stands for a digest that no member attested: the first whose attestation counts (PB11). */
async function findFirstPublisher(claims: Claims, kind: ArtifactKind, digest: Uint8Array): Promise<string | undefined> {
  const types =
    kind === "model" ? (["model:v1", "release:v1", "training-segment:v1"] as const) : (["dataset:v1"] as const);
  const logged = inLogOrder(
    await flatMapAsync(types, (type): Promise<Claim[]> => claims.apart().ofPublishers(type, ALGORITHMS[kind], digest)),
  );
  for (const { author } of distinct(logged, (claim) => claim.author)) {
    if ((await listClaimants(claims.apart(), kind, digest, author)).length) return author;
  }
  return logged[0]?.author;
}

/** Like `findArtifact`, for a reader's query, which may also be an attestation ID that selects its author. */
export async function findRequested(claims: Claims, kind: ArtifactKind, digest: Uint8Array, publisher?: string) {
  const part = await findArtifact(claims, kind, digest, publisher);
  if (part.entry) return part;
  const [entry] = (await claims.find({ by: "digest", digest, as: ["id"] }, { most: 1 })).entries;
  const relayed = entry
    ? []
    : (
        await claims.find(
          { by: "digest", digest, as: ["mention"], from: sponsorOf(publisher) ? publisher : "publishers" },
          { most: 4 },
        )
      ).entries;
  const found = entry ?? relayed.find(({ statement }) => statement && equal(statement.id, digest));
  const work = found && readArtifactClaim(found);
  if (work?.kind !== `${kind}:v1`) return part;
  const named = artifactOf(work);
  claims.rememberFiles(work);
  return isKnownById(named) ? named : findArtifact(claims, kind, named.digest, publisher ?? work.author);
}

/**
 * Resolve a reference that the attestation `by` makes, in the log before `horizon`; null if it leads to no digest.
 * Another author is seen as it stood when `by` was logged, so nothing that it logs later changes the result.
 */
export function resolve(
  claims: Claims,
  by: Claim,
  kind: ArtifactKind,
  what: Resource,
  horizon = Infinity,
): Promise<ResolvedReference | null> {
  const compute = (view: Claims) => resolveInView(view, by, kind, what, horizon);
  // Every walk of a lineage meets the same datasets. A model's result may change as its files become known.
  return kind === "dataset" ? claims.once(what, `resolve ${by.index} ${horizon}`, compute) : compute(claims.within());
}

/** `claims` is a view that no other look-up has truncated. */
async function resolveInView(
  claims: Claims,
  by: Claim,
  kind: ArtifactKind,
  what: Resource,
  horizon: number,
): Promise<ResolvedReference | null> {
  const pin = kind === "model" ? readHubReference(what, by) : undefined;
  const cited = await findCited(claims, by, kind, what, horizon);
  const digest = cited?.digest ?? digestOf(what, ALGORITHMS[kind]);
  if (digest === null) return null;
  // No search finds the files digest of several files, so a reference to such a model needs its id (VD1).
  const logged = (await claims.of(`${kind}:v1`, ALGORITHMS[kind], digest, by.author)).filter(
    (work) => !findAddress(work),
  );
  const bare: Artifact = { kind, digest, stated: [], called: what.name || what.uri };
  const found = (basis: Basis, works: readonly ArtifactClaim[], withdrawn?: ArtifactClaim[]): ResolvedReference => {
    const candidates = distinct(works, (work) => work.author).map((work) => {
      const before = work.author === by.author ? horizon : by.index;
      const stated = basis === "id" ? (cited?.counted ?? []) : works;
      const isOfAuthor = ({ author }: Claim) => author === work.author;
      return { ...bare, stated: stated.filter(isOfAuthor), resolvedTo: works.filter(isOfAuthor), work, before };
    });
    return { basis, bare: { ...bare, withdrawn }, candidates, pin };
  };
  if (cited?.works.length) return found("id", cited.works);
  const ownLogged = logged.filter((work) => work.author === by.author && work.index !== by.index);
  const own = await claims.effective(ownLogged, horizon);
  if (own.length) return found("own", own);
  const pinned = pin ?? (kind === "model" ? await findHubReference(claims, by.author, digest, horizon) : undefined);
  if (pinned) return { basis: "pin", bare: { ...bare, pin: pinned }, candidates: [], pin };
  const works = await claims.effective(
    logged.filter((work) => work.author !== by.author),
    by.index,
  );
  const count = new Set(works.map((work) => work.author)).size;
  // "The only author" can be said only if the search got past the reference.
  const isSure =
    !claims.mayLack(`${kind}:v1`) || logged.some((work) => work.author !== by.author && work.index > by.index);
  if (count > 1) return found("ambiguous", works);
  if (!isSure) claims.cut(); // the source may be among the other authors' unread attestations
  return count && isSure ? found("digest", works) : found("none", [], cited?.entries ?? ownLogged);
}

/** Return the attestations whose id a reference carries, or their corrections if they were withdrawn as errors. */
async function findCited(claims: Claims, by: Claim, kind: ArtifactKind, what: Resource, horizon: number) {
  const withId = filterKinds(await claims.entriesOf(digestOf(what, STATEMENT), by.author), `${kind}:v1`);
  const entries = selectCited(withId, by, what, horizon);
  const digest = digestOf(what, ALGORITHMS[kind]) ?? (entries[0] && identitiesOf(entries[0], ALGORITHMS[kind])[0]);
  if (!digest || !entries[0] || !isAbout(entries[0], ALGORITHMS[kind], digest)) return null;
  const logged = inLogOrder([
    ...entries,
    ...(await flatMapAsync(
      distinct(entries, ({ author }) => author),
      ({ author }) => claims.of(`${kind}:v1`, ALGORITHMS[kind], digest, author),
    )),
  ]);
  const theirs = logged.filter((work) => entries.some(({ author }) => author === work.author));
  const counted = await claims.effective(theirs, entries[0].author === by.author ? horizon : by.index);
  const named = counted.filter((work) => entries.includes(work));
  const works = counted.filter((work) => named.includes(work) || !named.some(({ author }) => author === work.author));
  // If the citing author retracted its own entry, another author's copy does not take its place.
  return { digest, entries, works, counted };
}

/** Return the first Hub reference to a content root in any model or run of an author (Q13). */
async function findHubReference(
  claims: Claims,
  author: string,
  root: Uint8Array,
  horizon: number,
): Promise<HubReference | undefined> {
  const naming = await flatMapAsync(["model:v1", "training-run:v1"] as const, (type) =>
    claims.apart().onlyBy(author).mentioning(type, root, author),
  );
  const pins = await flatMapAsync(inLogOrder(naming.filter((claim) => claim.author === author)), async (claim) => {
    const bases =
      claim.kind === "model:v1" ? claim.predicate.baseModel : claim.predicate.parent ? [claim.predicate.parent] : [];
    const found = bases.flatMap((base) => (hasDigest(base, TENSORS, root) && readHubReference(base, claim)) || []);
    return found.length && (await claims.effective([claim], horizon)).length ? found : [];
  });
  return pins[0];
}

/** Return the artifact that a reference resolves to, or the bare digest if no single author is meant. */
export function selectResolved({ bare, candidates }: ResolvedReference): Artifact {
  return (candidates.length === 1 && candidates[0]) || bare;
}
