/** Build the trees of a model's or dataset's ancestors and descendants (Q5, Q6). */

import { type Sentence, say } from "../sentences.ts";
import { type Artifact, artifactKey, artifactOf, asLogged, authorOf, toArtifactRef } from "./artifact.ts";
import { findArtifact } from "./attribution.ts";
import { type Claim, cites, distinct, HEAD, hasDigest, RECORDS, subjectOf, TENSORS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { displayName, truncate } from "./formatting.ts";
import type { Edge, Lineage, Reference } from "./lineage.ts";
import { listLastSegments, type Run } from "./runs.ts";
import type { Branch } from "./types.ts";

/** Limits: the tree nodes whose descendants are searched for, and the descendants shown per node. */
const FOLLOWED_MAX = 12;
const CHILDREN_MAX = 32;

interface Child {
  part: Artifact;
  relation: Sentence;
  by: Claim;
  /** The child's reference to its parent, unless the parent is a run. */
  what?: Resource;
}

/** Each branch has the name that the citing author gives it, and links to the claim that the reference resolved to. */
export function buildAncestorTree({ root, edges, named }: Lineage): Branch {
  const top = toBranch(root);
  const keyOf = (part: Artifact) => `${artifactKey(part)} ${authorOf(part)}`;
  const grown = new Map([[keyOf(root), top]]);
  const targets = new Set([...edges, ...named].map(({ target }) => keyOf(target)));
  const hang = ({ target, relation, by }: Reference, branch: Branch) => {
    Object.assign(branch, { relation: say(`lineage.relation.${relation}`), index: by.index });
    (grown.get(keyOf(target)) ?? top).branches.push(branch);
  };
  for (const edge of edges) {
    const { source, called, pin } = edge;
    const artifact = toArtifactRef({ ...source, pin: pin ?? source.pin });
    const name = pin?.repository ?? (source.kind === "run" ? artifact.name : displayName(called, source.digest));
    const isRepeated = grown.has(keyOf(source)) && targets.has(keyOf(source));
    const branch = { ...toBranch(source), thing: { ...artifact, name }, note: describeBasis(edge), isRepeated };
    hang(edge, branch);
    if (!grown.has(keyOf(source))) grown.set(keyOf(source), branch);
  }
  for (const reference of named) {
    const { kind, called } = reference;
    const branch = toBranch({ kind, digest: new Uint8Array(), stated: [], called });
    hang(reference, { ...branch, note: say("site.tree.by-name", { kind: say(`site.thing.${kind}`) }) });
  }
  return top;
}

function describeBasis({ basis, source, authors }: Edge): Sentence | null {
  const kind = say(`site.thing.${source.kind}`);
  if (basis === "ambiguous") return say("site.tree.ambiguous", { kind, names: { list: authors } });
  const values = { kind, author: authors[0] ?? "", name: truncate(toArtifactRef(source).name) };
  return basis === "digest" ? say("site.tree.matched", values) : null;
}

/** Each branch takes its name and author from the attestation that declares the descent. */
export async function buildDescendantTree(claims: Claims, root: Artifact): Promise<Branch> {
  const top = toBranch(root);
  const seen = new Set([artifactKey(root)]);
  let [level, left] = [[{ part: root, branch: top }], FOLLOWED_MAX];
  while (level.length) {
    const followed = claims.bound(level, left);
    left -= followed.length;
    level = [];
    const found = await Promise.all(followed.map(({ part }) => findChildren(claims, part)));
    for (const [place, { part: parent, branch: above }] of followed.entries()) {
      const children = distinct(found[place] ?? [], ({ part, by }) => `${artifactKey(part)} ${by.author}`);
      for (const { part, relation, by, what } of claims.bound(
        children,
        CHILDREN_MAX,
        (child) => child.by.author === authorOf(parent),
      )) {
        const note = what ? describeUncited(parent, { part, relation, by }, what) : null;
        const branch = { ...toBranch(part), relation, index: by.index, note, isRepeated: seen.has(artifactKey(part)) };
        above.branches.push(branch);
        if (!branch.isRepeated && !part.isRootless) level.push({ part, branch });
        seen.add(artifactKey(part));
      }
    }
  }
  return top;
}

/** Describe that a descendant has the parent's digest as a source, but does not cite the claim that is shown. */
function describeUncited(parent: Artifact, { part, by }: Child, what: Resource): Sentence | null {
  const owner = authorOf(parent);
  const isCited = asLogged(parent).stated?.some((claim) => cites(what, claim));
  if (owner === null || isCited || owner === by.author) return null;
  const kind = say(`site.thing.${part.kind}`);
  return say("site.tree.uncited", {
    kind,
    author: by.author,
    name: displayName(what.name || what.uri, parent.digest),
    owner,
  });
}

/** Return the log indices of the entries that support a tree. */
export function listIndices({ thing, index, branches }: Branch): number[] {
  return [thing.index, index, ...branches.flatMap(listIndices)].filter((index) => index !== null);
}

function toBranch(part: Artifact): Branch {
  return { thing: toArtifactRef(part), relation: null, index: null, note: null, branches: [], isRepeated: false };
}

async function findChildren(claims: Claims, part: Artifact): Promise<Child[]> {
  const { kind, digest, stated } = part;
  if (stated?.[0]?.kind === "training-run:v1") return findOutputs(claims, stated[0]);
  const [algorithm, author] = [kind === "model" ? TENSORS : RECORDS, authorOf(part)];
  const [models, runs, datasets] = await Promise.all([
    kind === "model" ? claims.mentioning("model:v1", digest, author) : [],
    claims.mentioning("training-run:v1", digest, author),
    claims.mentioning("dataset:v1", digest, author),
  ]);
  return (await claims.effective([...models, ...runs, ...datasets])).flatMap((by) => {
    const [named, relation] = listSources(by, kind);
    const what = named.find((resource) => hasDigest(resource, algorithm, digest));
    return what ? [{ part: artifactOf(by), relation, by, what }] : [];
  });
}

/** Return an attestation's sources of one kind, each with its relation. */
function listSources({ kind, predicate }: NonNullable<Artifact["stated"]>[number], source: Artifact["kind"]) {
  const relation = say("site.claims.down.made");
  if (kind === "model:v1") return [predicate.baseModel, relation] as const;
  if (source === "model") {
    return kind === "dataset:v1"
      ? ([predicate.generatedBy, say("site.claims.down.generated")] as const)
      : ([[predicate.parent], say("site.claims.down.continued")] as const);
  }
  return kind === "dataset:v1"
    ? ([predicate.derivedFrom, relation] as const)
    : ([predicate.datasets, say("site.claims.down.trained")] as const);
}

/** Return a run's outputs according to its author: the models attested or released, and its final weights. */
async function findOutputs(claims: Claims, run: Run): Promise<Child[]> {
  const head = subjectOf(run, HEAD);
  if (head === null) return [];
  const [models, releases, segments] = await Promise.all([
    claims.mentioning("model:v1", head, run.author),
    claims.mentioning("release:v1", head, run.author),
    listLastSegments(claims, run),
  ]);
  const wording = [
    ...segments.filter((segment) => subjectOf(segment, TENSORS)).slice(0, 1),
    ...models.filter((model) => model.predicate.recorded.some((state) => hasDigest(state.run, HEAD, head))),
    ...releases.filter((release) => release.predicate.runs.some((named) => hasDigest(named, HEAD, head))),
  ].filter((model) => model.author === run.author);
  const found = (await claims.effective(claims.bound(wording, FOLLOWED_MAX))).map(async (by): Promise<Child[]> => {
    const [digest, relation] = [subjectOf(by, TENSORS), say("site.claims.down.gave")];
    if (by.kind === "model:v1") return [{ part: artifactOf(by), relation, by }];
    if (digest === null) return [];
    const { stated } = await findArtifact(claims, "model", digest, by.author);
    const called = by.subjects.find((subject) => hasDigest(subject, TENSORS, digest))?.name;
    return [{ part: { kind: "model", digest, stated, called }, relation, by }];
  });
  return (await Promise.all(found)).flat();
}
