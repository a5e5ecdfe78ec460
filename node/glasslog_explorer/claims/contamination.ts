/** Find the results that were measured on a model's own training data (the rule `contamination`). */

import { type Sentence, say } from "../sentences.ts";
import { artifactKey, asShown, authorOf, findAttestationsAbout } from "./artifact.ts";
import { type Claim, cites, hasDigest, RECORDS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { displayName, truncate } from "./formatting.ts";
import { type Edge, type Lineage, listContents } from "./lineage.ts";
import type { Warning } from "./types.ts";
import { listStanding } from "./withdrawals.ts";

/**
 * Flag the results that were measured on the model's training data, as the rule `contamination` does. Another author's
 * result counts only if a release cites it (Q6).
 */
export async function flagContaminated(claims: Claims, lineage: Lineage): Promise<Warning[]> {
  const { root } = lineage;
  if (root.kind !== "model") return [];
  const author = authorOf(asShown(root));
  const view = claims.within();
  const [results, releases] = await Promise.all([
    findAttestationsAbout(view, root, "evaluation:v1", author),
    findAttestationsAbout(claims, root, "release:v1", author),
  ]);
  const own = await claims.effective(releases.filter((release) => release.author === author));
  const cited = own.flatMap(({ predicate }) => predicate.evaluations);
  const isRead = (what: Resource) => results.some((result) => cites(what, result));
  if (view.isCut && !cited.every(isRead)) claims.cut();
  const contaminated = results
    .filter((result) => result.author === author || cited.some((what) => cites(what, result)))
    .filter((result) => isTrainedOn(lineage, result));
  return (await listStanding(claims, contaminated)).map((result) => ({
    kind: "contaminated",
    level: "warning",
    sentence: describeContamination(result),
    indices: [result.index],
  }));
}

/** Return whether a result was measured on a dataset that the model's lineage cites (the rule `contamination`). */
export function isTrainedOn(lineage: Lineage, { predicate }: Claim<"evaluation:v1">): boolean {
  const { parts, edges, cited } = lineage;
  const contents = listContents(lineage);
  const isSource = ({ source, target }: Edge) =>
    hasDigest(predicate.dataset, RECORDS, source.digest) && cited.has(target) && contents.has(artifactKey(target));
  return parts.some(({ kind }) => kind === "run") && edges.some(isSource);
}

export function describeContamination({ author, predicate }: Claim<"evaluation:v1">): Sentence {
  const values = { author, metric: truncate(predicate.metric), data: formatNamedSource(predicate.dataset) };
  return say("model.quality.contaminated", values);
}

export function formatNamedSource({ name, digest = {} }: Claim<"evaluation:v1">["predicate"]["dataset"]): string {
  return displayName(name, Object.values(digest)[0]);
}
