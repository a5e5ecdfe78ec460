/**
 * Find the parts of a lineage that the verdict on a release checks (specs/protocol/verdict.md, VD5).
 *
 * `trace` draws a graph for people, and so shows each author's digest once. A verdict must not depend on which of
 * several references came first, so this module follows every one of them.
 */

import { equal } from "../verifier/bytes.ts";
import { type Artifact, artifactKey, artifactOf } from "./artifact.ts";
import { resolve } from "./attribution.ts";
import { ALGORITHMS, type Claim, distinct, filterKinds, flatMapAsync, inLogOrder } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { listReferences, PARTS_MAX, type Relation, SOURCES_MAX } from "./lineage.ts";
import { findContinuedRun } from "./predecessors.ts";
import { listRunReferences, resolveRun } from "./runs.ts";

/** The most visits. A part is visited again if another path to it has another author or horizon. */
const VISITS_MAX = 2 * PARTS_MAX;
const TYPES = { model: "model:v1", dataset: "dataset:v1", run: "training-run:v1" } as const;

/** A model, dataset or run that a reference leads to. */
export interface Part extends Pick<Artifact, "kind" | "digest"> {
  /** One author's attestations that the reference resolves to; none if it does not resolve. */
  attestations: Claim[];
  /** Binding references (Q6) lead here all the way from the start. */
  isCited: boolean;
}

/** A part with the reference that leads to it, and the attestation that makes that reference. */
export interface ReferredPart extends Part {
  /** The digest of the model, dataset or run whose input it is. */
  target: Uint8Array;
  by: Claim;
  what: Resource;
  relation: Relation;
  /** Binding references (Q6) lead to `by` all the way from the start. */
  isTargetCited: boolean;
  /** The look-ups with which the reference was resolved, and the log index below which its author counts. */
  view: Claims;
  horizon: number;
}

/** A reference to a base model. `digest` is null if it names no weights. */
export interface BaseLink {
  by: Claim;
  what: Resource;
  digest: Uint8Array | null;
  /** The attestations that the reference resolves to, if any. */
  attestations: Claim[];
  /** Binding references (Q6) lead to `by` all the way from the start. */
  isCited: boolean;
}

/** One author's attestations of one digest that a lineage cites, in log order. */
export interface CitedSource {
  digest: Uint8Array;
  author: string;
  attestations: [Claim, ...Claim[]];
}

/** A part whose references are to be followed, as `first.author` had logged them before an index. */
interface Visit extends Omit<Part, "attestations"> {
  first: Claim;
  before: number;
  /** The look-ups in which the publishers on the way here count like members (PB11). */
  claims: Claims;
}

interface Reference {
  kind: Artifact["kind"];
  by: Claim;
  what: Resource;
  relation: Relation;
}

/** Return the parts of the claim of `work.author` on a digest, nearest first and without that claim itself. */
export async function listParts(claims: Claims, work: Claim, of: Pick<Part, "kind" | "digest">): Promise<Part[]> {
  return (await followReferences(claims, work, of)).parts;
}

/** Limits a walk to what was logged `before` an index, and to the references of the parts that it `follows`. */
export interface Scope {
  before?: number;
  follows?: (part: ReferredPart) => boolean;
}

/** Return the parts as `listParts` does, and every reference to a model on the way, whether it resolves or not. */
export async function followReferences(
  claims: Claims,
  work: Claim,
  { kind, digest }: Pick<Part, "kind" | "digest">,
  { before = Infinity, follows = () => true }: Scope = {},
) {
  const own = claims.weighing(work.author, Infinity);
  const start: Visit = { kind, digest, isCited: true, first: work, before, claims: own };
  const [parts, links, followed] = [[] as ReferredPart[], [] as BaseLink[], new Set<string>()];
  const isOther = (part: Part) =>
    part.kind !== kind || !equal(part.digest, digest) || part.attestations[0]?.author !== work.author;
  const followAndRecord = async (visit: Visit, reference: Reference) => {
    const found = await follow(start, visit, reference);
    const others = found.map(({ part }) => part).filter(isOther);
    const bases = found.length ? others : [{ digest: null, attestations: [] }];
    const { by, what, relation } = reference;
    if (reference.kind === "model")
      links.push(
        ...bases.map(({ digest, attestations }) => ({ by, what, digest, attestations, isCited: visit.isCited })),
      );
    const referred = {
      target: visit.digest,
      by,
      what,
      relation,
      isTargetCited: visit.isCited,
      view: visit.claims,
      horizon: visit.before,
    };
    return found.map((each) => ({ ...each, part: { ...each.part, ...referred } }));
  };
  let waiting = [start];
  while (waiting.length) {
    const unvisited = distinct(waiting, keyOf).filter((visit) => !followed.has(keyOf(visit)));
    const level = claims.bound(unvisited, VISITS_MAX - followed.size, ({ isCited }) => isCited);
    for (const visit of level) followed.add(keyOf(visit));
    const inputs = await flatMapAsync(level, async (visit) =>
      flatMapAsync(await listReferencesOf(visit, visit === start), (reference) => followAndRecord(visit, reference)),
    );
    parts.push(...inputs.map(({ part }) => part));
    waiting = inputs.flatMap(({ part, next }) => (next && follows(part) ? [next] : []));
  }
  return { parts: parts.filter(isOther), links };
}

function keyOf({ kind, digest, isCited, first, before }: Visit): string {
  return `${kind} ${artifactKey({ digest })} ${isCited} ${first.author} ${before}`;
}

/** Group the attestations of the cited parts by digest and author. */
export function listCitedSources(parts: readonly Part[]): CitedSource[] {
  const sources = new Map<string, CitedSource>();
  for (const { digest, attestations, isCited } of parts) {
    const author = attestations[0]?.author;
    if (!isCited || author === undefined) continue;
    const key = `${artifactKey({ digest })} ${author}`;
    const all = inLogOrder([...(sources.get(key)?.attestations ?? []), ...attestations]);
    sources.set(key, { digest, author, attestations: all as CitedSource["attestations"] });
  }
  return [...sources.values()];
}

/** Return the references that one author makes from a part, each with the attestation that makes it (Q5). */
async function listReferencesOf(
  { kind, digest, first, before, claims }: Visit,
  isStart: boolean,
): Promise<Reference[]> {
  const listCounted = async (type: (typeof TYPES)[Visit["kind"]] | "release:v1") => {
    const found: Claim[] = await claims.of(type, ALGORITHMS[kind], digest, first.author);
    return claims.effective(
      found.filter(({ author }) => author === first.author),
      before,
    );
  };
  const stated = filterKinds(await listCounted(TYPES[kind]), "model:v1", "dataset:v1", "training-run:v1");
  const references = await flatMapAsync(stated, async (by): Promise<Reference[]> => {
    const named = listReferences(by).map((found) => ({ ...found, by }));
    const earlier = by.kind === "training-run:v1" && (await findContinuedRun(claims, by, before));
    return earlier
      ? [...named, { kind: "run", by, relation: "continued-from", what: earlier.segment.predicate.run }]
      : named;
  });
  if (kind === "model") {
    const runs = await listRunReferences(claims, { kind, digest, stated, entry: first, before });
    references.push(...runs.map((found): Reference => ({ ...found, kind: "run", relation: "trained-by" })));
    // An author who attests no model of its own releases another author's.
    const releases = isStart && !stated.length ? filterKinds(await listCounted("release:v1"), "release:v1") : [];
    references.push(...releases.map((by): Reference => ({ kind, by, relation: "base", what: by.predicate.model })));
  }
  return claims.bound(references, SOURCES_MAX, (reference) => reference.kind !== "dataset");
}

/** Return the parts that a reference leads to, each with the visit by which the lineage continues, if it does. */
async function follow(start: Visit, from: Visit, reference: Reference): Promise<{ part: Part; next?: Visit }[]> {
  const found = await findTarget(from.claims, from, reference);
  const [first] = found?.part.attestations ?? [];
  const next = found && first && (await continueThrough(start, from, reference.by, found.part, first));
  const parts = found ? [{ part: found.part, ...(next && { next }) }] : [];
  if (found?.binds) return parts;
  // Retracting a source does not hide its withdrawal, and neither does a third party's attestation of its digest.
  const retracted = await findTarget(from.claims.logged(), from, reference);
  return retracted?.binds ? [...parts, { part: retracted.part }] : parts;
}

/** A citation fixes what counts of another author. The start's author's own attestations count whenever logged. */
async function continueThrough(start: Visit, from: Visit, by: Claim, part: Part, first: Claim): Promise<Visit> {
  const isOwn = first.author === start.first.author && (await start.claims.effective([first], start.before)).length > 0;
  if (isOwn) return { ...part, first, before: start.before, claims: start.claims };
  if (first.author === by.author) return { ...part, first, before: from.before, claims: from.claims };
  return { ...part, first, before: by.index, claims: from.claims.weighing(by.author, from.before) };
}

/** Resolve a reference (Q6); null unless it names something that its attestation can make a part of the lineage. */
async function findTarget(claims: Claims, from: Visit, { kind, by, what }: Reference) {
  const toTarget = (digest: Uint8Array, attestations: Claim[], binds: boolean) => {
    const part: Part = { kind, digest, attestations, isCited: from.isCited && binds };
    return { part, binds };
  };
  if (kind === "run") {
    const resolved = await resolveRun(claims, by, what, from.before);
    return resolved && toTarget(artifactOf(resolved.run).digest, resolved.copies, resolved.binds);
  }
  const resolved = await resolve(claims, by, kind, what, from.before);
  if (!resolved) return null;
  const { basis, bare, candidates } = resolved;
  const isReleasedModel = basis === "id" && equal(bare.digest, from.digest);
  if (by.kind === "release:v1" && !isReleasedModel) return null;
  const attestations = basis === "ambiguous" ? [] : (candidates[0]?.resolvedTo ?? []);
  return toTarget(bare.digest, attestations, (basis === "id" || basis === "own") && candidates.length === 1);
}
