/** Describe the sources, licences and grants of a dataset, each with its author (Q6, Q12). */

import { say } from "../sentences.ts";
import { type Artifact, authorOf, findAttestationsAbout, findRootless, toArtifactRef } from "./artifact.ts";
import { ALGORITHMS, type Claim, distinct, filterKinds, hasDigest, inLogOrder } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Organisation } from "./declarations.ts";
import { displayName, truncate } from "./formatting.ts";
import type { CitedSentence } from "./types.ts";

/** `isOwn`: the term is attested by the author whose claim is followed. */
type Term = CitedSentence & { isOwn: boolean };

/** Describe each licence that a dataset's author attests, once. A missing one is reported only if all was read. */
export function describeLicences(claims: Claims, part: Artifact): CitedSentence[] {
  const works = filterKinds(part.stated ?? [], "dataset:v1");
  const [first] = works;
  if (!first) return [];
  const values = { name: truncate(first.predicate.name), author: first.author };
  const licensed = works.filter(({ predicate }) => predicate.license !== undefined);
  if (licensed.length === 0 && !claims.isCut)
    return [{ sentence: say("model.right.unstated", values), indices: [first.index] }];
  return distinct(licensed, ({ predicate }) => predicate.license).map(({ index, predicate }) => ({
    sentence: say("model.right.licence", { ...values, licence: predicate.license ?? "" }),
    indices: [index],
  }));
}

export function describeSource(part: Artifact): CitedSentence[] {
  const [first] = filterKinds(part.stated ?? [], "dataset:v1");
  if (!first?.predicate.sourceCategory.length) return [];
  const list = [...new Set(first.predicate.sourceCategory)].map((category) => say(`model.source.${category}`));
  const sentence = say("model.right.source", {
    name: truncate(first.predicate.name),
    author: first.author,
    sources: { list },
  });
  return [{ sentence, indices: [first.index] }];
}

/** Return the terms that are attested for an artifact, in log order. */
export async function listRights(claims: Claims, part: Artifact): Promise<Claim<"rights:v1">[]> {
  const [of, naming] = await Promise.all([
    findAttestationsAbout(claims, part, "rights:v1"),
    claims.mentioning("rights:v1", part.digest, authorOf(part)),
  ]);
  const algorithm = findRootless(part) ? null : ALGORITHMS[part.kind];
  const named = naming.filter((grant) =>
    grant.predicate.target.some((resource) => hasDigest(resource, algorithm, part.digest)),
  );
  return claims.effective(inLogOrder([...of, ...named]));
}

export function describeGrant(part: Artifact, grant: Claim<"rights:v1">): Term {
  const { author, index, predicate, subjects } = grant;
  const assigner = truncate(predicate.assigner.name === author ? author : partyName(predicate.assigner));
  const by = assigner === author ? assigner : say("model.right.as-stated", { by: assigner, author });
  const to = predicate.assignee ? truncate(partyName(predicate.assignee)) : say("model.right.everybody");
  const isOwn = author === authorOf(part);
  const called = subjects.find((subject) => hasDigest(subject, null, part.digest))?.name;
  const name = isOwn ? truncate(toArtifactRef(part).name) : displayName(called, part.digest);
  return {
    sentence: say("model.right.grant", { name, by, to }),
    indices: [index],
    isOwn,
  };
}

function partyName({ domain, name }: Organisation): string {
  return domain ?? name;
}
