/** Describe the sources, licences and grants of a model or dataset, each with its author (Q6, Q12). */

import { say } from "../sentences.ts";
import {
  type Artifact,
  artifactKey,
  authorOf,
  findAttestationsAbout,
  findRootless,
  toArtifactRef,
} from "./artifact.ts";
import type { HubReference } from "./artifact-ref.ts";
import {
  ALGORITHMS,
  type Claim,
  distinct,
  filterKinds,
  flatMapAsync,
  hasDigest,
  inLogOrder,
  prioritize,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Organisation } from "./declarations.ts";
import { addVersion, displayName, formatHubReference, formatSource, truncate } from "./formatting.ts";
import type { Lineage } from "./lineage.ts";
import { listPinsOfCommit, listPinsOfWeights } from "./logged-pins.ts";
import { nameWithVersion } from "./source-names.ts";
import type { CitedSentence } from "./types.ts";
import { listWithdrawals } from "./withdrawals.ts";

/** The most pins of one base model whose cards are quoted. */
const PINS_MAX = 10;

/** `isOwn`: the term is attested by the author whose claim is followed. */
export type Term = CitedSentence & { isOwn: boolean };

type Versions = Pick<Lineage, "versions">;
/** A dataset's page names no model. */
const NO_VERSIONS: Versions = { versions: new Map() };

/**
 * Describe each licence that an artifact's author attests, once, then those of the `others` through whom the same
 * digest was followed. A missing licence is reported only if all attestations were read.
 */
export async function describeLicences(
  whole: Claims,
  part: Artifact,
  others: readonly Artifact[] = [],
  lineage = NO_VERSIONS,
): Promise<Term[]> {
  const claims = whole.within();
  const parts = [part, ...others];
  const releases = await flatMapAsync(parts, async (artifact) => {
    const found = artifact.kind === "model" ? await findAttestationsAbout(claims, artifact, "release:v1") : [];
    return claims.effective(
      found.filter(({ author }) => author === authorOf(artifact)),
      artifact.before,
    );
  });
  const works = [...parts.flatMap(({ stated }) => filterKinds(stated ?? [], "model:v1", "dataset:v1")), ...releases];
  const { author, index } = toArtifactRef(part);
  const named = prioritize(works, (work) => work.author === author).filter(
    ({ predicate }) => predicate.license !== undefined,
  );
  if (!named.length && !claims.isCut && index !== null) {
    return [
      {
        sentence: say("model.right.unstated", { name: nameWithVersion(lineage, part), author: author ?? "" }),
        indices: [index],
        isOwn: true,
      },
    ];
  }
  return distinct(named, ({ predicate }) => predicate.license).map((work) => {
    const own = filterKinds(works, "model:v1", "dataset:v1").find((other) => other.author === work.author);
    const name = displayName(own?.predicate.name ?? work.subjects[0]?.name, part.digest);
    const values = { name: addVersion(name, own && lineage.versions.get(own.index)), author: work.author };
    const sentence = say("model.right.licence", { ...values, licence: work.predicate.license ?? "" });
    return { sentence, indices: [work.index], isOwn: work.author === author };
  });
}

/** Quote a base model's card from the Hub references to it, and then from its pins that are not withdrawn. */
export async function describeCardLicences(
  claims: Claims,
  { root, edges }: Lineage,
  base: Artifact,
  cited: HubReference,
): Promise<Term[]> {
  const quote = (name: string, licence: string | undefined, { author, index }: { author: string; index: number }) =>
    licence === undefined
      ? []
      : [{ sentence: say("model.right.card", { name, licence: truncate(licence), author }), indices: [index] }];
  const ofReferences = edges.flatMap(({ source, pin }) =>
    pin && artifactKey(source) === artifactKey(base)
      ? quote(`hf://${formatHubReference(pin)}`, pin.card?.licence, pin)
      : [],
  );
  // Many members may pin one base. Missing some of their quotations leaves nothing unknown about the model itself.
  const [view, pinners] = [claims.apart(), { also: authorOf(root) }];
  const pins = await Promise.all([
    listPinsOfCommit(view, cited.commit, pinners),
    listPinsOfWeights(view, base.digest, pinners),
  ]);
  const ofPins = await flatMapAsync(inLogOrder(pins.flat()).slice(0, PINS_MAX), async (pin) =>
    (await listWithdrawals(view, pin)).length ? [] : quote(formatSource(pin.predicate), pin.predicate.cardLicense, pin),
  );
  const unknown = { sentence: say("model.right.pinned", { name: formatHubReference(cited) }), indices: [cited.index] };
  const [first = unknown, ...others] = [...ofReferences, ...ofPins];
  return [{ ...first, isOwn: true }, ...others.map((term) => ({ ...term, isOwn: false }))];
}

export function describeSource(part: Artifact): Term[] {
  const [first] = filterKinds(part.stated ?? [], "dataset:v1");
  if (!first?.predicate.sourceCategory.length) return [];
  const list = [...new Set(first.predicate.sourceCategory)].map((category) => say(`model.source.${category}`));
  const sentence = say("model.right.source", {
    name: truncate(first.predicate.name),
    author: first.author,
    sources: { list },
  });
  return [{ sentence, indices: [first.index], isOwn: true }];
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

export function describeGrant(part: Artifact, grant: Claim<"rights:v1">, lineage = NO_VERSIONS): Term {
  const { author, index, predicate, subjects } = grant;
  const assigner = truncate(predicate.assigner.name === author ? author : partyName(predicate.assigner));
  const by = assigner === author ? assigner : say("model.right.as-stated", { by: assigner, author });
  const to = predicate.assignee ? truncate(partyName(predicate.assignee)) : say("model.right.everybody");
  const isOwn = author === authorOf(part);
  const called = subjects.find((subject) => hasDigest(subject, null, part.digest))?.name;
  const name = isOwn ? nameWithVersion(lineage, part) : displayName(called, part.digest);
  return {
    sentence: say("model.right.grant", { name, by, to }),
    indices: [index],
    isOwn,
  };
}

function partyName({ domain, name }: Organisation): string {
  return domain ?? name;
}
