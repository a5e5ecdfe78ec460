/** Collect what the log has against one author's claim on a model or dataset (specs/protocol/claims.md, Q6 and Q17). */

import type { Finder } from "../search/types.ts";
import type { Sentence } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { describeContamination, describeReplay, isTrainedOn } from "./answers.ts";
import { type Artifact, artifactOf, asLogged, asShown, authorOf, findAttestationsAbout } from "./artifact.ts";
import { findRequested } from "./attribution.ts";
import {
  type Claim,
  cites,
  digestOf,
  distinct,
  flatMapAsync,
  HEAD,
  inLogOrder,
  onlyPublisher,
  RECORDS,
} from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims } from "./competing.ts";
import { listExaminations, warnOfLinks } from "./findings.ts";
import { sentenceKey } from "./formatting.ts";
import { type Lineage, trace } from "./lineage.ts";
import { toAuthor } from "./publishers.ts";
import { findProducingRuns } from "./runs.ts";
import type { Status, Warning } from "./types.ts";
import { WARNINGS_MAX, warnOfKeys, warnWithdrawn } from "./warnings.ts";

/**
 * Return the status of the claim of `requested`, by default the first author's; null if there is no such claim.
 * To stay cheap enough for a list row, it omits warnings about the artifact's sources, which `describeModel` adds.
 */
export async function describeStatus(
  finder: Finder,
  log: Log,
  digest: Uint8Array,
  requested?: string,
  kinds: readonly ("model" | "dataset")[] = ["model", "dataset"],
): Promise<Status | null> {
  const [claims, publisher] = [new Claims(finder), await toAuthor(finder, requested)];
  await claims.cover();
  for (const kind of kinds) {
    const root = await findRequested(claims, kind, digest, publisher);
    const author = authorOf(asShown(root));
    if (author === null || (publisher !== undefined && author !== publisher)) continue;
    const [competing, warnings] = await Promise.all([
      describeClaims(claims, root, author),
      listOwnWarnings(claims, log, root, author),
    ]);
    return { competing, warnings, isCut: claims.isCut };
  }
  return null;
}

async function listOwnWarnings(claims: Claims, log: Log, root: Artifact, author: string): Promise<Warning[]> {
  const isModel = root.kind === "model";
  const [releases, makers] = await Promise.all([
    isModel ? findAttestationsAbout(claims, root, "release:v1") : [],
    isModel ? findProducingRuns(claims, root) : [],
  ]);
  const stated = inLogOrder<Claim>([...(asLogged(root).stated ?? []), ...releases]).filter(
    (claim) => claim.author === author,
  );
  const own = stated.length || !root.entry ? stated : [root.entry];
  const runs = makers.map(({ run }) => artifactOf(run));
  const found = await Promise.all([
    warnWithdrawn(claims, asShown(root), own),
    warnOfKeys(claims, log, own),
    listExaminations(claims, [root], false).then((examinations) => warnOfLinks([root], examinations)),
    warnOfReplays(claims, runs, author),
    isModel ? warnOfContamination(claims, root, author) : [],
  ]);
  return found.flat();
}

/** Describe the replays of these runs that diverged and were not withdrawn. */
export async function warnOfReplays(claims: Claims, runs: readonly Artifact[], author: string): Promise<Warning[]> {
  const replays = await flatMapAsync(runs, (run) => claims.of("replay:v1", HEAD, run.digest, onlyPublisher(author)));
  const diverged = replays.filter(({ predicate }) => predicate.outcome === "diverged");
  return warnOfStanding(claims, "diverged", diverged, describeReplay);
}

/**
 * Describe the results that were measured on the model's training data, as the rule `contamination` does. Another
 * author's result counts only if a release cites it (Q6). The lineage is traced only if there is a result.
 */
export async function warnOfContamination(claims: Claims, root: Artifact, author: string, traced?: Lineage) {
  const [results, releases] = await Promise.all([
    findAttestationsAbout(claims, root, "evaluation:v1", author),
    findAttestationsAbout(claims, root, "release:v1", author),
  ]);
  const own = await claims.effective(releases.filter((release) => release.author === author));
  const cited = own.flatMap(({ predicate }) => predicate.evaluations);
  const counted = results
    .filter((result) => result.author === author || cited.some((what) => cites(what, result)))
    .filter(({ predicate }) => digestOf(predicate.dataset, RECORDS));
  if (!counted.length) return [];
  const lineage = traced ?? (await trace(claims, root));
  const contaminated = counted.filter((result) => isTrainedOn(lineage, result));
  return warnOfStanding(claims, "contaminated", contaminated, describeContamination);
}

/** Describe the first few attestations that their authors have not withdrawn, each sentence once. */
async function warnOfStanding<T extends Claim>(
  claims: Claims,
  kind: Warning["kind"],
  all: readonly T[],
  describe: (claim: T) => Sentence,
): Promise<Warning[]> {
  const standing = await flatMapAsync(all, async (claim) =>
    (await claims.withdrawing(claim)).length ? [] : [{ kind, sentence: describe(claim), indices: [claim.index] }],
  );
  return distinct(standing, ({ sentence }) => sentenceKey(sentence)).slice(0, WARNINGS_MAX);
}
