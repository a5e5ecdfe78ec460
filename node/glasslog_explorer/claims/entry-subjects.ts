/** Find what an entry is about: the works that it names, and the entries that it withdraws or continues (Q5, Q6). */

import type { Finder } from "../search/types.ts";
import type { Entry } from "../verifier/types.ts";
import { artifactKey } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { type Claim, digestOf, distinct, flatMapAsync, HEAD, readClaim, STATEMENT } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { listAbout } from "./competing.ts";
import { listLastSegments } from "./runs.ts";

export interface EntrySubjects {
  /** Models, pins and datasets. The first is the one that the entry defines or withdraws, or that its run made. */
  works: ArtifactRef[];
  /** The attestation that a withdrawal names, or the run of a segment or a replay. */
  cited: Entry | null;
}

export async function findSubjects(finder: Finder, entry: Entry): Promise<EntrySubjects> {
  const claims = new Claims(finder);
  const claim = readClaim(entry);
  const cited = claim && (await findCited(claims, claim));
  // A withdrawal's own subject has any name that its author chose, by default "withdrawn".
  const naming = cited && claim.kind === "withdrawal:v1" ? cited : claim;
  const run = cited ?? claim;
  const [named, produced] = await Promise.all([
    listAbout(finder, naming?.entry ?? entry),
    run?.kind === "training-run:v1" ? listProduced(finder, claims, run) : [],
  ]);
  const works = [...produced, ...named].filter(({ kind }) => kind !== "run");
  return { works: distinct(works, artifactKey), cited: cited?.entry ?? null };
}

async function findCited(claims: Claims, claim: Claim): Promise<Claim | null> {
  if (claim.kind === "withdrawal:v1") return claims.byId(digestOf(claim.predicate.target, STATEMENT), claim.author);
  if (claim.kind !== "training-segment:v1" && claim.kind !== "replay:v1") return null;
  const runs = await claims.of("training-run:v1", HEAD, digestOf(claim.predicate.run, HEAD), claim.author);
  // Anybody can attest a run with the same head, but only its own author continues it.
  if (claim.kind === "training-segment:v1") return runs.find(({ author }) => author === claim.author) ?? null;
  // A replay has only the head, so it does not say which of several authors it is about.
  const authors = new Set(runs.map(({ author }) => author));
  if (authors.size > 1) return null;
  return runs[0] ?? null;
}

/** Return the models that a run's author released from it, or with which its last segments end. */
async function listProduced(finder: Finder, claims: Claims, run: Claim<"training-run:v1">): Promise<ArtifactRef[]> {
  const head = digestOf(run.subjects[0], HEAD);
  const [segments, releases] = await Promise.all([
    listLastSegments(claims, run),
    head ? claims.byAuthor("release:v1", run.author, head, ["mention"]) : [],
  ]);
  const naming = [...releases, ...segments];
  const models = await flatMapAsync(naming, ({ entry }) => listAbout(finder, entry));
  return models.map((model) => ({ ...model, author: run.author }));
}
