/** Collect the relatives of a model or dataset: those that authors declare, and those that tests found (Q5, Q6). */

import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { fromHex, toHex } from "../verifier/bytes.ts";
import {
  type Artifact,
  type ArtifactClaim,
  addressOf,
  artifactKey,
  artifactOf,
  asLogged,
  asShown,
  authorOf,
  findRootless,
  isKnownById,
  toArtifactRef,
} from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { findArtifact, findRequested } from "./attribution.ts";
import { listEffective } from "./bulk.ts";
import {
  ALGORITHMS,
  type Claim,
  cites,
  distinct,
  filterKinds,
  flatMapAsync,
  HEAD,
  hasDigest,
  idsOf,
  inLogOrder,
  onlyPublisher,
  prioritize,
  subjectOf,
  TENSORS,
} from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { isSameRoot } from "./declared-bases.ts";
import type { Generation, Link, Relative } from "./family-tree.ts";
import { isLink, type WeighedFinding } from "./finding-weighing.ts";
import { listEntered } from "./findings.ts";
import { displayName, formatHubReference, truncate } from "./formatting.ts";
import { type Edge, type Lineage, listReferences, type Reference, type Relation, trace } from "./lineage.ts";
import { type LoggedPin, rootOf } from "./logged-pins.ts";
import { CardAncestors, listCardChildren, listSimilar, quoteCard, toCardLink, toPinRelative } from "./pin-relatives.ts";
import { listContinuingRuns } from "./predecessors.ts";
import { namePair } from "./result-sentences.ts";
import { findShownWork, weighOwnFindings } from "./result-weighing.ts";
import { listLastSegments, type Run } from "./runs.ts";
import type { Branch } from "./types.ts";

/** The most runs of one generation whose models are looked up with it. */
const RUNS_FOLLOWED = 4;
/** The further attestations of each type that one request for more descendants reads. */
const MORE = 1_000;
/** The most attestations of each type by other publishers that one generation reads. */
const PUBLISHERS_MAX = 8;
const DERIVED = ["model:v1", "training-run:v1", "dataset:v1"] as const;

/**
 * Return the ancestors of a claim or pin as the branches of `root`. Descendants are read on demand, one generation at a
 * time. `similar` are the further models that pinners report as leads, which are neither ancestors nor descendants.
 */
export async function describeFamily(finder: Finder, thing: ArtifactRef) {
  const claims = new Claims(finder);
  const [pin] = await Promise.all([thing.pinned && claims.at(thing.pinned.index), claims.cover()]);
  const [root, leads] = await Promise.all([
    pin?.kind === "pin:v1" ? growPin(claims, pin) : growClaim(claims, thing),
    thing.kind === "model" ? listSimilar(claims, thing.digest, thing.pinned?.by ?? thing.author) : [],
  ]);
  const declared = leads.length ? [...root.branches, ...(await root.descend()).relatives] : [];
  const similar: Relative[] = [];
  for (const lead of leads) {
    const known = declared.find(
      (relative) => !relative.isUnweighed && artifactKey(relative.thing) === artifactKey(lead.thing),
    );
    if (!known) similar.push(lead);
    else if (!known.links.some(({ finding }) => finding)) known.links.push(...lead.links);
  }
  return { root, similar, isCut: claims.isCut };
}

async function growPin(claims: Claims, pin: LoggedPin) {
  return { ...(await new CardAncestors(claims, pin.author).grow(pin)), descend: toPinDescent(claims, pin) };
}

async function growClaim(claims: Claims, thing: ArtifactRef) {
  const { kind, author } = thing;
  const part = await findRequested(claims, kind === "dataset" ? kind : "model", addressOf(thing), author ?? undefined);
  const lineage = await trace(claims, part);
  const root = buildAncestorTree(lineage, await flatMapAsync(lineage.parts, (each) => listFoundLinks(claims, each)));
  mergeAncestors(root);
  await new CardAncestors(claims, author).addToBases(root);
  return { ...root, descend: toDescent(claims, asShown(part)) };
}

/** Each branch has the name that the citing author gives it, and links to the claim that the reference resolved to. */
export function buildAncestorTree(lineage: Lineage, found: readonly FoundLink[] = []): Relative {
  const { root, edges, named } = lineage;
  const untrained = new Set(lineage.untrained.map(artifactKey));
  const top = { ...toRelative(root), lacksOrigin: untrained.has(artifactKey(root)) };
  const keyOf = (part: Artifact) => `${artifactKey(part)} ${authorOf(part)}`;
  const grown = new Map<string, Relative>([[keyOf(root), top]]);
  const targets = new Set([...edges, ...named].map(({ target }) => keyOf(target)));
  const hang = ({ target, relation, by }: Reference, relative: Relative) =>
    (grown.get(keyOf(target)) ?? top).branches.push(Object.assign(relative, declare(relation, by)));
  for (const edge of edges) {
    const { source, called, pin } = edge;
    const artifact = toArtifactRef({ ...source, pin: pin ?? source.pin });
    const name = pin?.repository ?? (source.kind === "run" ? artifact.name : displayName(called, source.digest));
    const relative = {
      ...toRelative(source),
      thing: { ...artifact, name },
      isUncited: edge.basis !== "id" && edge.basis !== "own",
      note: describeBasis(edge, artifact),
      isRepeated: grown.has(keyOf(source)) && targets.has(keyOf(source)),
      lacksOrigin: artifact.author !== null && untrained.has(artifactKey(source)),
    };
    hang(edge, relative);
    if (!grown.has(keyOf(source))) grown.set(keyOf(source), relative);
  }
  for (const reference of named) {
    const { kind, called } = reference;
    const relative = toRelative({ kind, digest: new Uint8Array(), stated: [], called });
    hang(reference, { ...relative, note: say("site.family.by-name") });
  }
  for (const { thing, branches } of grown.values()) addFound(branches, thing, found, "later");
  return top;
}

function describeBasis({ basis, source, authors, called }: Edge, { author, pin, name }: ArtifactRef): Sentence | null {
  if (basis === "ambiguous") return say("site.family.ambiguous", { names: { list: authors } });
  if (basis === "digest") return say("site.family.matched", { name: truncate(toArtifactRef(source).name) });
  if (pin) return say("site.family.hub-reference", { author: pin.author, repository: formatHubReference(pin) });
  if (author === null) return say("site.family.unstated");
  // The box has the name under which the source was logged.
  return called && called !== name && source.kind !== "run"
    ? say("site.family.called", { name: truncate(called) })
    : null;
}

function toRelative(part: Artifact): Relative {
  const [work] = filterKinds(part.work ? [part.work] : (part.stated ?? []), "model:v1", "dataset:v1");
  const bare = { relation: null, index: null, note: null, branches: [], links: [], isRepeated: false };
  return { ...bare, thing: toArtifactRef(part), licence: work?.predicate.license };
}

function declare(relation: Relation, { index }: Claim) {
  return { relation: say(`lineage.relation.${relation}`), index, links: [{ relation, index }] };
}

/** A link, with each author's first attestation of the other work. */
type FoundLink = WeighedFinding & { entered: ArtifactClaim[] };

/** Return an artifact's links that count or are declared. A tree would give any other link a direction that it lacks. */
async function listFoundLinks(claims: Claims, part: Artifact): Promise<FoundLink[]> {
  const findings = part.kind === "run" ? [] : await weighOwnFindings(claims, await findShownWork(claims, part));
  const links = findings.filter((each) => isLink(each) && (each.weight === "counts" || each.weight === "declared"));
  const found = prioritize(links, ({ grade }) => grade === "evidence").map(async (link) => {
    const { kind, digest, author } = link.other;
    return { ...link, entered: await listEntered(claims, kind, digest, author) };
  });
  return Promise.all(found);
}

/**
 * Add the other side of each finding that links `thing`, on the given side, to something. A box among `others`
 * stands for that side only if no other author attests those weights.
 */
function addFound(
  relatives: Relative[],
  thing: ArtifactRef,
  found: readonly FoundLink[],
  side: "later" | "earlier",
  others: readonly Relative[] = [],
): void {
  for (const weighed of found) {
    const { claim, grade, test, entered } = weighed;
    const { digest, name } = weighed.other;
    const key = artifactKey({ digest });
    if (weighed[side] !== weighed.work || !isSameRoot(weighed.work, thing) || key === artifactKey(thing)) continue;
    const isOverlap = test === "overlap";
    const finding = say(`site.family.${grade}`, namePair(weighed));
    const link: Link = { relation: isOverlap ? "overlaps" : "resembles", index: claim.index, finding };
    link.caveat = test === "weight-watermark" && say("finding.weights.caveats");
    const isOtherSide = (other: Relative) => artifactKey(other.thing) === key && (key || other.thing.name === name);
    const declared = others.filter(isOtherSide);
    const authors = new Set([...entered, ...declared.map((other) => other.thing)].map(({ author }) => author));
    const known = relatives.find(isOtherSide) ?? (authors.size === 1 ? declared[0] : undefined);
    if (known) {
      if (!known.links.some((other) => other.finding)) known.links.push(link);
      continue;
    }
    // A finding is about content, so it leads to a claim only if a single author attested that content.
    const kind = entered[0] ? artifactOf(entered[0]).kind : isOverlap ? "dataset" : "model";
    const box = toRelative({ kind, digest, stated: entered.length === 1 ? entered : [] });
    const names = { list: entered.map(({ author }) => author) };
    const note = entered.length > 1 ? say("site.family.shared", { names }) : null;
    relatives.push({ ...box, thing: { ...box.thing, name }, note, index: claim.index, links: [link] });
  }
}

function isSame({ thing }: Relative, { thing: other }: Relative): boolean {
  return thing.digest.length > 0 && artifactKey(thing) === artifactKey(other) && thing.author === other.author;
}

/** Show a base model once, before the run that continued it, if both references resolve in the same way. */
function mergeAncestors(model: Relative): void {
  for (const { branches } of model.branches.filter(({ thing }) => thing.kind === "run")) {
    for (const [place, parent] of branches.entries()) {
      if (parent.thing.kind !== "model" || model.thing.kind !== "model") continue;
      if (parent.links[0]?.relation !== "continued-from") continue; // a teacher or part keeps its role
      const base = model.branches.find((other) => isSame(other, parent) && other.note?.name === parent.note?.name);
      if (!base || base.links[0]?.finding) continue;
      model.branches = model.branches.filter((other) => other !== base);
      const { branches: above, isRepeated } = base.isRepeated ? parent : base;
      branches[place] = { ...base, branches: above, isRepeated };
    }
  }
  model.branches.forEach(mergeAncestors);
}

function listFollowedRuns(relatives: readonly Relative[]): Relative[] {
  const runs = relatives.filter(({ thing }) => thing.kind === "run");
  return runs.length > RUNS_FOLLOWED ? [] : runs;
}

/** Return the models that are shown after these runs. They are copies, because a finding is no link to a run. */
function copyOutputs(relatives: readonly Relative[]): Promise<Relative[]> {
  return flatMapAsync(listFollowedRuns(relatives), async (run) => {
    const outputs = (await run.descend?.())?.relatives ?? [];
    return outputs.map((output) => ({ ...output, links: [] }));
  });
}

/** Show a fine-tune once, after the run that produced it, if both references resolve in the same way. */
async function mergeDescendants(relatives: Relative[]): Promise<Relative[]> {
  const merged = await flatMapAsync(listFollowedRuns(relatives), async (run) => {
    const outputs = (await run.descend?.())?.relatives ?? [];
    const models = relatives.filter(
      (model) =>
        model.thing.kind === "model" &&
        !model.links.some(({ finding }) => finding) &&
        model.note?.name === run.note?.name &&
        outputs.some((output) => isSame(output, model)),
    );
    if (models[0]?.links[0]?.relation !== "base") run.links = models[0]?.links ?? run.links;
    return models;
  });
  return relatives.filter((relative) => !merged.includes(relative));
}

function toPinDescent(claims: Claims, pin: LoggedPin): () => Promise<Generation> {
  return toDescent(claims, { kind: "model", digest: rootOf(pin) ?? pin.id, stated: [] }, pin);
}

/**
 * Return a cached look-up of an artifact's direct descendants. Its limits do not mark `claims` as truncated.
 * With `pin`, they include those that name the pin's commit, and the pins whose model cards name its source.
 */
function toDescent(claims: Claims, part: Artifact, pin?: LoggedPin): () => Promise<Generation> {
  const read = async (most?: number): Promise<Generation> => {
    const view = claims.apart();
    const [{ relatives, next }, found, pinned, unweighed] = await Promise.all([
      findChildren(view, part, most, pin?.predicate.commit),
      listFoundLinks(view, part),
      pin ? listCardChildren(view, pin) : [],
      findUnweighedChildren(claims, part, pin?.predicate.commit),
    ]);
    for (const child of pinned) {
      const links = [toCardLink(quoteCard(child))];
      relatives.push({ ...toPinRelative(child), index: child.index, links, descend: toPinDescent(claims, child) });
    }
    const trained = found.length ? await flatMapAsync([relatives, unweighed.relatives], copyOutputs) : [];
    addFound(relatives, toArtifactRef(part), found, "earlier", [...unweighed.relatives, ...trained]);
    // Publishers' come last and are merged apart, so that they neither displace a member's box nor take its finding.
    const merged = await Promise.all([relatives, unweighed.relatives].map(mergeDescendants));
    const generation = { relatives: merged.flat(), isCut: view.isCut, hasMoreUnweighed: unweighed.hasMore };
    return next ? { ...generation, isCut: true, readMore: () => read(next) } : generation;
  };
  let first: Promise<Generation> | undefined;
  return () => {
    first ??= read();
    return first;
  };
}

/** Return the log indices of the entries that support a tree. */
export function listIndices({ thing, index, branches }: Branch): number[] {
  return [thing.index, index, ...branches.flatMap(listIndices)].filter((index) => index !== null);
}

/**
 * Return the declared descendants, those of the artifact's own author first. Each has the name and author of the
 * attestation that declares the descent. If attestations are left unread, `next` is the `most` of a longer look-up.
 */
async function findChildren(claims: Claims, parent: Artifact, most?: number, commit?: string) {
  const [run] = filterKinds(parent.stated ?? [], "training-run:v1");
  if (run) {
    const [outputs, later] = await Promise.all([findOutputs(claims, run), listContinuingRuns(claims, run)]);
    const continuing = later.map((each) => toChild(claims, artifactOf(each), "continued-from", each));
    return { relatives: [...outputs, ...continuing], next: null };
  }
  const author = authorOf(parent);
  const { relatives, hasMore } = await collectChildren(claims, parent, commit, (type, digest) =>
    findMentions(claims, type, digest, author, most),
  );
  return { relatives, next: hasMore ? (most ?? 0) + MORE : null };
}

/** Return the first descendants by other publishers. Their number does not mark `claims` as truncated. */
async function findUnweighedChildren(claims: Claims, parent: Artifact, commit?: string) {
  if (parent.kind === "run") return { relatives: [], hasMore: false };
  const { relatives, hasMore } = await collectChildren(claims.apart(), parent, commit, async (type, digest) => {
    const view = claims.apart();
    const query = { by: "digest", digest, as: ["mention"], from: "publishers", except: authorOf(parent) } as const;
    const found = await view.ofRelatives().read(type, query, { most: PUBLISHERS_MAX });
    return { found, hasMore: view.isCut };
  });
  return { relatives: relatives.map((relative): Relative => ({ ...relative, isUnweighed: true })), hasMore };
}

/** Return the descendants among the attestations that `search` finds for each type and each of the parent's digests. */
async function collectChildren(
  claims: Claims,
  parent: Artifact,
  commit: string | undefined,
  search: (type: (typeof DERIVED)[number], digest: Uint8Array) => ReturnType<typeof findMentions>,
) {
  const { kind, digest } = parent;
  const author = authorOf(parent);
  const types = DERIVED.filter((type) => kind === "model" || type !== "model:v1");
  // A model without a content root is cited by its attestation's ID (VD1).
  const rootless = findRootless(parent);
  const commits = commit ? [fromHex(commit)] : [];
  const sought = distinct([digest, ...commits, ...(rootless ? idsOf(rootless) : [])], toHex);
  const isParent = (what: Resource) =>
    hasDigest(what, ALGORITHMS[kind], digest) ||
    commits.some((each) => hasDigest(what, "gitCommit", each)) ||
    (!!rootless && cites(what, rootless));
  const searches = await Promise.all(types.flatMap((type) => sought.map((each) => search(type, each))));
  const children = inLogOrder(searches.flatMap(({ found }) => found)).flatMap((by) => {
    const source = listReferences(by).find((one) => one.kind === kind && isParent(one.what));
    return source ? [{ by, ...source }] : [];
  });
  const counted = new Set(
    await listEffective(
      claims,
      children.map(({ by }) => by),
    ),
  );
  const standing = distinct(
    children.filter(({ by }) => counted.has(by)),
    ({ by }) => `${artifactKey(artifactOf(by))} ${by.author}`,
  );
  const relatives = prioritize(standing, ({ by }) => by.author === author).map(({ by, relation, what }) => ({
    ...toChild(claims, artifactOf(by), relation, by),
    note: describeUncited(parent, by, what),
  }));
  return { relatives, hasMore: searches.some(({ hasMore }) => hasMore) };
}

/** Return the attestations of one type that mention a digest: the first few and `author`'s, or the first `most`. */
async function findMentions(
  claims: Claims,
  type: (typeof DERIVED)[number],
  digest: Uint8Array,
  author: string | null,
  most?: number,
) {
  const view = claims.apart();
  const first = await view.ofRelatives().mentioning(type, digest, author);
  if (!view.isCut || most === undefined) return { found: first, hasMore: view.isCut };
  const longer = claims.within();
  const pages = await Promise.all(
    distinct([undefined, onlyPublisher(author) ?? undefined], String).map((from) =>
      longer.ofRelatives().read(type, { by: "digest", digest, as: ["mention"], from }, { most }),
    ),
  );
  // A look-up that another limit ended early would end there again.
  return {
    found: [...first, ...pages.flat()],
    hasMore: longer.isCut && pages.some((page) => page.length > most - MORE / 2),
  };
}

function toChild(claims: Claims, part: Artifact, relation: Relation, by: Claim): Relative {
  const child = { ...toRelative(part), ...declare(relation, by) };
  claims.rememberFiles(by);
  return isKnownById(part) ? child : { ...child, descend: toDescent(claims, part) };
}

/** Describe that a descendant has the parent's digest as a source, but does not cite the claim that is shown. */
function describeUncited(parent: Artifact, by: Claim, what: Resource): Sentence | null {
  const owner = authorOf(parent);
  const isCited = asLogged(parent).stated?.some((claim) => cites(what, claim));
  if (owner === null || isCited || owner === by.author) return null;
  return say("site.family.uncited", { name: displayName(what.name || what.uri, parent.digest), owner });
}

/** Return a run's outputs according to its author: the models released, its final weights, then the others. */
async function findOutputs(claims: Claims, run: Run): Promise<Relative[]> {
  const head = subjectOf(run, HEAD);
  if (head === null) return [];
  const [models, releases, segments] = await Promise.all([
    claims.mentioning("model:v1", head, run.author),
    claims.mentioning("release:v1", head, run.author),
    listLastSegments(claims, run),
  ]);
  const naming = [
    ...releases.filter((release) => release.predicate.runs.some((named) => hasDigest(named, HEAD, head))),
    ...segments.filter((segment) => subjectOf(segment, TENSORS)).slice(0, 1),
    // The state before the first step is the run's input.
    ...models.filter(({ predicate }) => predicate.recorded.some(({ run, step }) => step && hasDigest(run, HEAD, head))),
  ].filter((claim) => claim.author === run.author);
  const outputs = await flatMapAsync(await claims.effective(naming), async (by) => {
    if (by.kind === "model:v1") return [toChild(claims, artifactOf(by), "trained-by", by)];
    const digest = subjectOf(by, TENSORS);
    if (digest === null) return [];
    const { stated } = await findArtifact(claims, "model", digest, by.author);
    const entry = { ...by, subjects: by.subjects.filter((subject) => hasDigest(subject, TENSORS, digest)) };
    return [toChild(claims, { kind: "model", digest, stated, entry }, "trained-by", by)];
  });
  return distinct(outputs, ({ thing }) => artifactKey(thing));
}
