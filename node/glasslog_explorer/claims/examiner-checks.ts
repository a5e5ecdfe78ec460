/** Find the replays and graded findings that count for an author's work (specs/protocol/verdict.md, VD4). */

import type { Artifact } from "./artifact.ts";
import { ALGORITHMS, type Claim, flatMapAsync, HEAD, hasDigest, inLogOrder, onlyPublisher } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Replay } from "./declarations.ts";
import { GRADED } from "./grading.ts";
import { listStanding } from "./withdrawals.ts";

const WORST_FIRST = ["diverged", "unable", "within-tolerance", "exact"] as const;

/** Return the outcome that readers use. It is never better than a segment's, even if `outcome` says otherwise. */
export function worstOutcome(replay: Replay): Replay["outcome"] {
  const outcomes = [replay, ...replay.sampled].map(({ outcome }) => outcome);
  return WORST_FIRST.find((worst) => outcomes.includes(worst)) ?? replay.outcome;
}

/** Return the replays of a run by members or by `author` that are not withdrawn, in log order. */
export async function listReplays(claims: Claims, head: Uint8Array, author: string | null) {
  const [about, mentioning] = await Promise.all([
    claims.of("replay:v1", HEAD, head, onlyPublisher(author)),
    claims.mentioning("replay:v1", head, onlyPublisher(author)),
  ]);
  const naming = mentioning.filter(({ predicate }) => hasDigest(predicate.run, HEAD, head));
  return listStanding(claims, inLogOrder([...about, ...naming]));
}

/** Return the findings by members or by `author` that link a model or dataset to something else, and are not withdrawn. */
export async function listLinkingFindings(
  claims: Claims,
  { kind, digest }: Pick<Artifact, "kind" | "digest">,
  author: string,
) {
  // An examiner names a model without a content root by its file.
  const algorithms = kind === "model" ? [ALGORITHMS.model, "sha256"] : [ALGORITHMS[kind]];
  const found: Claim<(typeof GRADED)[number]>[] = await flatMapAsync(algorithms, (algorithm) =>
    flatMapAsync(GRADED, (type) => claims.of(type, algorithm, digest, onlyPublisher(author))),
  );
  const linking = inLogOrder(found).filter(({ predicate }) => predicate.outcome === "linked");
  return listStanding(claims, linking);
}
