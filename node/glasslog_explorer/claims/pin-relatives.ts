/**
 * Find the relatives that pins give a model: those that model cards declare, and those whose weights a pinner found
 * similar (pins.md, PN1). A drawing shows any member's pin with its pinner's name, though a verdict follows fewer (PN5).
 */

import { readHubRepository } from "../search/matching.ts";
import { say } from "../sentences.ts";
import { equal, fromHex, toHex } from "../verifier/bytes.ts";
import { artifactKey, asShown, toArtifactRef } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { findArtifact } from "./attribution.ts";
import { digestOf, distinct, flatMapAsync, hasDigest, inLogOrder, prioritize, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Pin, Resource } from "./declarations.ts";
import type { Link, Relative } from "./family-tree.ts";
import { resourceName, truncate } from "./formatting.ts";
import {
  keepNewest,
  type LoggedPin,
  listBaseKeys,
  listNameKeys,
  listPinsOfBase,
  listPinsOfCommit,
  listPinsOfWeights,
  rootOf,
  sourceKey,
  toPinRef,
} from "./logged-pins.ts";
import { listStanding } from "./withdrawals.ts";

/** Limits: the bases that model cards add to one family, and the similar models that are shown. */
const BASES_MAX = 32;
const SIMILAR_MAX = 12;

/** The bases that a model card declares, and the entry that quotes the card. */
interface QuotedCard {
  bases: readonly Resource[];
  relation?: Pin["cardBaseModelRelation"];
  index: number;
}

function toLeaf(thing: ArtifactRef): Relative {
  return { thing, relation: null, index: null, note: null, branches: [], links: [], isRepeated: false };
}

export function toPinRelative(pin: LoggedPin): Relative {
  const licence = pin.predicate.cardLicense;
  return { ...toLeaf(toPinRef(pin)), card: licence ? [say("site.pin.licence", { licence: truncate(licence) })] : [] };
}

export function quoteCard({ predicate, index }: LoggedPin): QuotedCard {
  return { bases: predicate.cardBaseModels, relation: predicate.cardBaseModelRelation, index };
}

export function toCardLink({ relation, index }: QuotedCard): Link {
  return { relation: relation ?? "base", index, isFromCard: true };
}

/** Return the pin that stands for several: the newest of `author`, or else of anybody. Retracted pins never do. */
async function choosePin(claims: Claims, pins: readonly LoggedPin[], author: string | null) {
  const newestFirst = inLogOrder(await claims.effective(pins)).reverse();
  return prioritize(newestFirst, (pin) => pin.author === author)[0];
}

/** Adds the ancestors that model cards declare to one family, and follows each source once. */
export class CardAncestors {
  readonly #claims: Claims;
  readonly #author: string | null;
  readonly #followed = new Set<string>();
  #left = BASES_MAX;

  /** The pins of `author` are preferred. */
  constructor(claims: Claims, author: string | null) {
    this.#claims = claims;
    this.#author = author;
  }

  /** Return a pin with its ancestors. */
  async grow(pin: LoggedPin): Promise<Relative> {
    const relative = toPinRelative(pin);
    if (this.#followed.has(sourceKey(pin))) return { ...relative, isRepeated: pin.predicate.cardBaseModels.length > 0 };
    this.#followed.add(sourceKey(pin));
    return { ...relative, branches: await this.#listBases(quoteCard(pin)) };
  }

  /** Add the pins and model cards of the base models in a tree that no author attests. */
  async addToBases({ branches }: Relative): Promise<void> {
    for (const base of branches) {
      const { kind, author } = base.thing;
      const isUnclaimed = author === null && base.note?.name !== "site.family.ambiguous";
      if (kind === "model" && isUnclaimed && !base.links[0]?.finding) await this.#addPin(base);
      else await this.addToBases(base);
    }
  }

  async #addPin(base: Relative): Promise<void> {
    const [claims, pinners] = [this.#claims, { also: this.#author }];
    const { digest, pin: cited } = base.thing;
    const [ofCommit, ofWeights] = await Promise.all([
      listPinsOfCommit(claims, cited?.commit, pinners),
      listPinsOfWeights(claims, digest, pinners),
    ]);
    const pin = (await choosePin(claims, ofCommit, this.#author)) ?? (await choosePin(claims, ofWeights, this.#author));
    if (pin) {
      const { thing, card, branches, isRepeated } = await this.grow(pin);
      const note = base.note?.name === "site.family.unstated" ? null : base.note;
      // Any member can pin these weights under any name, so the repository that the reference cites keeps its own.
      const name = cited?.repository ?? thing.name;
      Object.assign(base, { thing: { ...thing, name }, card, branches, isRepeated, note });
    } else if (cited?.card) {
      base.branches = await this.#listBases({ bases: cited.card.bases, index: cited.index });
    }
    const licence = cited?.card?.licence;
    if (cited && licence && licence !== pin?.predicate.cardLicense) {
      base.card = [...(base.card ?? []), say("site.pin.quoted", { author: cited.author, licence: truncate(licence) })];
    }
  }

  async #listBases(card: QuotedCard): Promise<Relative[]> {
    const bases = this.#claims.bound(card.bases, this.#left);
    this.#left -= bases.length;
    const relatives: Relative[] = [];
    for (const base of bases) {
      const pins = await listPinsOfBase(this.#claims, base, { also: this.#author });
      const pin = await choosePin(this.#claims, pins, this.#author);
      relatives.push({
        ...(pin ? await this.grow(pin) : toUnpinned(base)),
        index: card.index,
        links: [toCardLink(card)],
      });
    }
    return relatives;
  }
}

function toUnpinned(base: Resource): Relative {
  const name = readHubRepository(base.uri ?? "") ?? resourceName(base);
  const thing = { kind: "model", digest: new Uint8Array(), name, author: null, index: null } as const;
  return { ...toLeaf(thing), note: say("site.family.unpinned") };
}

/** Return one pin of each other source whose model card declares this pin's source as a base. */
export async function listCardChildren(claims: Claims, parent: LoggedPin): Promise<LoggedPin[]> {
  const names = listNameKeys(parent);
  const isParent = (base: Resource) => listBaseKeys(base).some((key) => names.includes(key));
  const mentioning = await flatMapAsync(names, (key) => claims.mentioning("pin:v1", fromHex(key), parent.author));
  const naming = inLogOrder(mentioning).filter(
    (pin) => pin.predicate.cardBaseModels.some(isParent) && sourceKey(pin) !== sourceKey(parent),
  );
  const newest = keepNewest(await claims.effective(naming), (pin) => `${sourceKey(pin)} ${pin.author}`);
  const ownFirst = prioritize(newest, ({ author }) => author === parent.author);
  return inLogOrder(distinct(ownFirst, sourceKey));
}

/**
 * Return the models whose fingerprints a pinner found to match these weights, whichever of the two pins reports it.
 * They are sorted by name, because the order of pins says nothing about the models.
 */
export async function listSimilar(claims: Claims, root: Uint8Array, author: string | null): Promise<Relative[]> {
  const [own, mentioning] = await Promise.all([
    listPinsOfWeights(claims, root, { also: author }),
    claims.mentioning("pin:v1", root, author),
  ]);
  const reporting = inLogOrder([...own, ...mentioning]).filter(({ predicate }) => predicate.similar.length);
  const reports = (await listStanding(claims, reporting)).flatMap((by) => {
    const isOwn = hasDigest(by.predicate.contentRoot, TENSORS, root);
    return by.predicate.similar.flatMap((match) => {
      if (!isOwn && !hasDigest(match.contentRoot, TENSORS, root)) return [];
      const digest = isOwn ? digestOf(match.contentRoot, TENSORS) : rootOf(by);
      return digest && !equal(digest, root) ? [{ by, match, digest, isOwn }] : [];
    });
  });
  const shown = claims.bound(distinct(reports, artifactKey), SIMILAR_MAX);
  const relatives = await flatMapAsync(shown, async ({ by, match, digest, isOwn }) => {
    const finding = say("site.family.reported", {
      author: by.author,
      matching: match.matching,
      compared: match.compared,
    });
    const link: Link = { relation: "resembles", index: by.index, finding };
    const relative = await findModel(claims, digest, by.author, isOwn ? match.name : toHex(digest));
    return [{ ...relative, index: by.index, links: [link] }];
  });
  return relatives.sort(({ thing }, { thing: other }) => thing.name.localeCompare(other.name, "en"));
}

/** Return the model with a content root: an author's claim if there is one, or else a pin. */
async function findModel(claims: Claims, digest: Uint8Array, pinner: string, called: string): Promise<Relative> {
  const attested = toArtifactRef({ ...asShown(await findArtifact(claims, "model", digest)), called: truncate(called) });
  if (attested.author !== null) return toLeaf(attested);
  const pin = await choosePin(claims, await listPinsOfWeights(claims, digest, { also: pinner }), pinner);
  return pin ? toPinRelative(pin) : toLeaf(attested);
}
