/** List a model's runs in order, and the weights that tell how far each led to it (claims.md, Q22). */

import { toHex } from "../verifier/bytes.ts";
import { artifactKey } from "./artifact.ts";
import { type Claim, flatMapAsync } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { passesOnContents } from "./lineage.ts";
import { followReferences, type Part, type ReferredPart } from "./lineage-parts.ts";
import { findPredecessor } from "./predecessors.ts";
import type { Run } from "./runs.ts";
import { addSources, findStage, type Roots } from "./stage.ts";

type Work = Pick<Part, "kind" | "digest">;

/** Return the content roots in the lineage of an author's claim: its models, and those at which a run continues another. */
export async function listLineageWeights(claims: Claims, entry: Claim, work: Work): Promise<Roots> {
  const { parts } = await followReferences(claims, entry, work);
  const listWeights = (isCited: boolean) =>
    flatMapAsync(parts, async ({ kind, digest, isTargetCited, attestations: [first] }) => {
      if (isTargetCited !== isCited) return [];
      if (kind === "model") return [toHex(digest)];
      const found = first?.kind === "training-run:v1" && (await findPredecessor(claims, first));
      return found ? [toHex(found.weights)] : [];
    });
  const withSources = async (roots: string[]) => (await addSources(claims, entry.author, new Set(roots))).roots;
  const cited = await withSources([toHex(work.digest), ...(await listWeights(true))]);
  const matched = await withSources((await listWeights(false)).filter((root) => !cited.has(root)));
  // Anybody can attest a source that is named only by digest. What that leads to must not extend a cited run's stage.
  const ends = await flatMapAsync(matched.size ? parts : [], async ({ isCited, attestations: [first] }) =>
    isCited && first?.kind === "training-run:v1" ? [...(await findStage(claims, first, matched)).ends] : [],
  );
  return ends.length ? cited : new Set([...cited, ...matched]);
}

/** Like `listLineageWeights`, with what was withdrawn as an error, because that erases no replay (Q14). */
export function listConcerningWeights(claims: Claims, entry: Claim, work: Work): Promise<Roots> {
  return claims.cached(`weights ${entry.author} ${work.kind} ${artifactKey(work)}`, async () => {
    const views = [claims, claims.logged()];
    return new Set(await flatMapAsync(views, async (view) => [...(await listLineageWeights(view, entry, work))]));
  });
}

/**
 * Return the runs that led to a model, each after all that it builds on.
 * A teacher or generator passes on no weights, so its runs are not among them.
 */
export async function orderRuns(claims: Claims, entry: Claim, model: Work): Promise<Run[]> {
  const passesOnWeights = (part: ReferredPart) => part.kind !== "dataset" && passesOnContents(part);
  const { parts } = await followReferences(claims, entry, model, { follows: passesOnWeights });
  // Base models come before runs, because a run need not name the base that its model declares.
  const rank = ({ kind }: ReferredPart) => Number(kind === "run");
  const indexOf = ({ attestations }: ReferredPart) => attestations[0]?.index ?? 0;
  const sources = parts
    .filter((part) => passesOnWeights(part) && part.attestations.length)
    .sort((one, other) => rank(one) - rank(other) || indexOf(one) - indexOf(other));
  const inputs = Map.groupBy(sources, ({ target }) => toHex(target));
  const [visited, runs] = [new Set([artifactKey(model)]), [] as Run[]];
  const visit = (key: string) => {
    for (const source of inputs.get(key) ?? []) {
      if (visited.has(artifactKey(source))) continue;
      visited.add(artifactKey(source));
      visit(artifactKey(source));
      const [first] = source.attestations;
      if (first?.kind === "training-run:v1") runs.push(first);
    }
  };
  visit(artifactKey(model));
  return runs;
}
