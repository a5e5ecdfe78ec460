/** Name the models and datasets of a lineage in their authors' words, as `source_names.py` does (Q12). */

import { type Sentence, say } from "../sentences.ts";
import { type Artifact, artifactKey, authorOf, toArtifactRef } from "./artifact.ts";
import type { Claim } from "./claim.ts";
import { addVersion, displayName, formatHubReference, truncate } from "./formatting.ts";
import type { Edge, Lineage, Reference } from "./lineage.ts";

/** A reference to a source, whether it leads to a digest or gives only a name. */
export type Source = Edge | Reference;

export function isEdge(source: Source): source is Edge {
  return "source" in source;
}

export function findHubReference({ pin, basis, source }: Edge) {
  return pin ?? (basis === "pin" ? source.pin : undefined);
}

/** Return the cited attestation. Another author's that only has the same digest does not count (Q5). */
export function findDataset(source: Source | undefined): Claim<"dataset:v1"> | undefined {
  const work = source && isEdge(source) && source.basis !== "digest" ? source.source.work : undefined;
  return work?.kind === "dataset:v1" ? work : undefined;
}

/** Return the name of a part of a lineage, with its version if it is a model. */
function nameWithVersion({ versions }: Pick<Lineage, "versions">, part: Artifact): string {
  const { name, index } = toArtifactRef(part);
  return addVersion(truncate(name), index === null ? undefined : versions.get(index));
}

/** Return an edge's source as the lineage followed it; nothing unless the edge cites an attestation. */
export function findCitedPart(lineage: Lineage, { source, basis }: Edge): Artifact | undefined {
  if (basis !== "id" && basis !== "own") return undefined;
  const followed = lineage.partsByDigest.get(artifactKey(source))?.find((part) => authorOf(part) === authorOf(source));
  return followed ?? source;
}

/**
 * Return the citing author's name for a source: its Hub reference, else its name, else the start of its digest.
 * A model that is cited under its logged name has its version.
 */
export function nameSource(lineage: Lineage, reference: Source): string | Sentence {
  const { called } = reference;
  if (!isEdge(reference)) return called ? truncate(called) : say("lineage.unnamed");
  const [{ source }, pin] = [reference, findHubReference(reference)];
  if (pin) return formatHubReference(pin);
  const part = findCitedPart(lineage, reference);
  return part && toArtifactRef(part).name === called
    ? nameWithVersion(lineage, part)
    : displayName(called, source.digest);
}
