/** Extend a lineage with the pins of its base models, and with the bases that their model cards declare (PN5). */

import { toHex } from "../verifier/bytes.ts";
import {
  type Claim,
  distinct,
  filterKinds,
  flatMapAsync,
  inLogOrder,
  listWithAncestors,
  readCard,
  readHubReference,
  weightsOf,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { type BaseLink, listParts } from "./lineage-parts.ts";
import {
  type LoggedPin,
  listBaseKeys,
  listNameKeys,
  listPinsOfBase,
  listPinsOfCommit,
  listPinsOfWeights,
} from "./logged-pins.ts";
import { pairRelease } from "./logged-releases.ts";
import { identifyWeights } from "./weights-identity.ts";
import { listAttestations } from "./weights-search.ts";

/** The most repositories that model cards may lead to. */
const SOURCES_MAX = 64;

/** A base model, with the pins of it that count. They include withdrawn and retracted ones. */
export interface PinnedSource {
  pins: LoggedPin[];
  /** The pins of the commit that the reference names; none if it names no commit. */
  ofCommit: LoggedPin[];
  /** Binding references (Q6) and model cards lead here all the way from the start. */
  isCited: boolean;
  /** The bases that its model card declares. */
  bases: Resource[];
}

/**
 * Return the bases in a pin's model card, and in the cards of its author's other pins of the same weights.
 * Editing or omitting a card does not change what the weights were made from.
 */
export async function listDeclaredBases(claims: Claims, pin: LoggedPin): Promise<Resource[]> {
  const same = filterKinds(await listAttestations(claims, identifyWeights(pin), pin.author), "pin:v1");
  const others = same.filter(({ index }) => index !== pin.index);
  // A copy of a repository often names the original as its base, which does not make that its own base.
  const isOther = (base: Resource) => !listBaseKeys(base).some((key) => listNameKeys(pin).includes(key));
  return [...pin.predicate.cardBaseModels, ...(await listCardBases(claims, others)).filter(isOther)];
}

/**
 * Return the model attestations with which a pinner released the weights of its pin.
 * A pin has no lineage of its own, but pinning a fine-tune does not change what it was made from.
 */
export async function listReleasedModels(claims: Claims, pin: LoggedPin): Promise<Claim[]> {
  const weights = identifyWeights(pin);
  const releases = filterKinds(await listAttestations(claims, weights, pin.author), "release:v1");
  const models = await flatMapAsync(releases, async (release): Promise<Claim[]> => {
    const model = (await pairRelease(claims, release))?.model;
    const digest = model && weightsOf(model);
    if (!model || !digest || (await claims.effective([release, model])).length < 2) return [];
    claims.rememberFiles(model);
    // A release may contain its own base. What else it was made from says nothing about that base.
    const parts = await listParts(claims, model, { kind: "model", digest });
    return parts.some((part) => weights.roots.has(toHex(part.digest))) ? [] : [model];
  });
  return inLogOrder(models);
}

/**
 * Return every base model that references and model cards lead to, nearest first.
 * Anybody can pin anything with any card, so only the pins of `pinner` and of a reference's own author count.
 */
export async function listPinnedSources(
  claims: Claims,
  links: readonly BaseLink[],
  cardBases: readonly Resource[],
  pinner: string,
): Promise<PinnedSource[]> {
  const found = await Promise.all(links.map((link) => followLink(claims, link, pinner)));
  const followed = new Set<string>();
  let level: PinnedSource[] = [{ pins: [], ofCommit: [], isCited: true, bases: [...cardBases] }, ...found];
  while (level.length) {
    const named = level.flatMap(({ bases, isCited }) =>
      listWithAncestors(bases).flatMap((base) =>
        base.uri ? [{ base, isCited, key: `${listBaseKeys(base).join()} ${isCited}` }] : [],
      ),
    );
    const unvisited = distinct(named, ({ key }) => key).filter(({ key }) => !followed.has(key));
    const visits = claims.bound(unvisited, SOURCES_MAX - followed.size, ({ isCited }) => isCited);
    for (const { key } of visits) followed.add(key);
    level = await flatMapAsync(visits, async ({ base, isCited }) => {
      const pins = await listPinsOfBase(claims, base, { only: [pinner] });
      return [{ pins, ofCommit: [], isCited, bases: await listCardBases(claims, pins) }];
    });
    found.push(...level);
  }
  return found;
}

async function followLink(claims: Claims, { by, what, digest, isCited }: BaseLink, pinner: string) {
  const [pinners, commit] = [{ only: [pinner, by.author] }, readHubReference(what, by)?.commit];
  const [ofWeights, ofCommit] = await Promise.all([
    listPinsOfWeights(claims, digest, pinners),
    listPinsOfCommit(claims, commit, pinners),
  ]);
  const pins = inLogOrder([...ofWeights, ...ofCommit]);
  // A copy of the weights in another repository may have another card.
  const describing = pins.filter(({ predicate }) => commit !== undefined && predicate.commit === commit);
  const bases = await listCardBases(claims, describing.length ? describing : pins);
  return { pins, ofCommit: describing, isCited, bases: [...bases, ...readCard(what).bases] };
}

async function listCardBases(claims: Claims, pins: readonly LoggedPin[]): Promise<Resource[]> {
  return (await claims.effective(pins)).flatMap(({ predicate }) => predicate.cardBaseModels);
}
