/** Trace the lineage of a model or dataset through the author that each reference resolves to (Q5, Q6). */

import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { type Artifact, artifactKey, artifactOf, authorOf, findAttestationsAbout, toArtifactRef } from "./artifact.ts";
import type { HubReference } from "./artifact-ref.ts";
import { type Basis, type ResolvedReference, resolve } from "./attribution.ts";
import { ALGORITHMS, type Claim, distinct, filterKinds, flatMapAsync, onlyPublisher } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Model, Resource } from "./declarations.ts";
import { findVersion } from "./logged-releases.ts";
import { findContinuedRun } from "./predecessors.ts";
import { findProducingRuns, resolveRun } from "./runs.ts";
import type { CitedSentence } from "./types.ts";

/** The most artifacts that are followed: nine stages of 900 datasets, each of which is derived from another. */
export const PARTS_MAX = 16_384;
/** The most sources of one artifact. An attestation has room for about 900, and an author can log several. */
export const SOURCES_MAX = 4_096;
/** The most candidates that are tried for one reference. */
const CANDIDATES_MAX = 4;
const GAPS_SHOWN = 24;

export type Relation =
  | NonNullable<Model["baseModelRelation"]>
  | ("base" | "trained-by" | "continued-from" | "trained-on" | "made-from" | "generated-by")
  | ("has-part" | "has-teacher" | "loaded");

/** The relations to a model whose outputs were used, or may have been. It passes on neither weights nor data. */
const TEACHER_RELATIONS: readonly string[] = ["generated-by", "has-teacher", "loaded"] satisfies Relation[];

/** Return whether a source's weights or records went into the target, and not only its outputs. */
export function passesOnContents({ relation }: { relation: string }): boolean {
  return !TEACHER_RELATIONS.includes(relation);
}

/** Return what one of a run's other models was to it (Q24). A role that a later release adds counts as not stated. */
export function readRole({ annotations = {} }: Resource): "has-part" | "has-teacher" | "loaded" | "evaluator" {
  const { role } = annotations;
  if (role === "part" || role === "teacher") return `has-${role}`;
  return role === "evaluator" ? role : "loaded";
}

/** A reference in the attestation `by`. `called` is that author's name for the source of `target`. */
export interface Reference {
  kind: Artifact["kind"];
  target: Artifact;
  relation: Relation;
  by: Claim;
  called: string | undefined;
}

/** A resolved reference. `authors` are the candidates; `binds` is true if it identifies the author unambiguously. */
export interface Edge extends Reference {
  source: Artifact;
  basis: Basis;
  authors: string[];
  binds: boolean;
  pin?: HubReference | undefined;
}

export interface Lineage {
  root: Artifact;
  /** From the root upwards, each digest once for each author through whom it was followed. */
  parts: Artifact[];
  /** The same artifacts by their hexadecimal digest. */
  partsByDigest: Map<string, Artifact[]>;
  /** The artifacts that the root reaches through binding references only. Only their withdrawals are warnings. */
  cited: Set<Artifact>;
  edges: Edge[];
  /** The same edges by the hexadecimal digest of their source. */
  edgesBySource: Map<string, Edge[]>;
  /** The references that give only a name or URL. */
  named: Reference[];
  /** The models whose authors attest neither a run nor a base model. */
  untrained: Artifact[];
  missing: CitedSentence[];
  /** The versions of the models, by the log index of each attestation that has one. */
  versions: Map<number, string>;
  /** A limit left entries unread, so the gaps are not known. */
  isCut: boolean;
  /** A source may be among those entries. */
  mayHideFlags: boolean;
}

export function trace(claims: Claims, root: Artifact): Promise<Lineage> {
  return new LineageWalk(claims.within(), root, false).run();
}

/** Return one artifact per digest: the first that has an attestation. */
export function listNodes({ partsByDigest }: Lineage): Artifact[] {
  return [...partsByDigest.values()].flatMap((same) => same.find(({ stated }) => stated?.length) ?? same.slice(0, 1));
}

/** Return the first gaps, and count the others. Each dataset of a large mixture may be one. */
export function listGaps({ missing }: Lineage): CitedSentence[] {
  if (missing.length <= GAPS_SHOWN) return missing;
  const rest = { sentence: say("model.more", { count: missing.length - GAPS_SHOWN }), indices: [] };
  return [...missing.slice(0, GAPS_SHOWN), rest];
}

/** Return the hexadecimal digests whose weights or records went into the root: all but those behind a teacher (Q24). */
export function listContents({ root, edges }: Lineage): Set<string> {
  const inputs = Map.groupBy(edges.filter(passesOnContents), ({ target }) => artifactKey(target));
  const found = new Set([artifactKey(root)]);
  // The loop also visits what it adds.
  for (const key of found) {
    for (const { source } of inputs.get(key) ?? []) found.add(artifactKey(source));
  }
  return found;
}

/** Return the digests of the runs that produced the model itself. */
export function listOwnRuns({ root, edges }: Lineage): Set<string> {
  const made = edges.filter(
    ({ target, relation }) => relation === "trained-by" && artifactKey(target) === artifactKey(root),
  );
  return new Set(made.map(({ source }) => artifactKey(source)));
}

/** Traverses a lineage, citations first, so that a match by digest cannot displace a cited artifact. */
class LineageWalk {
  readonly #claims: Claims;
  readonly #lineage: Lineage;
  /** A probe only checks a lineage for gaps, and does not count an ambiguous reference as a gap. */
  readonly #isProbe: boolean;
  /** Ambiguous digests of which one candidate has a complete lineage. */
  readonly #filled = new Set<string>();
  /** The view in which the root's references resolve. Its author counts like a member (PB11). */
  readonly #rootView: Claims;
  /** The same for the other artifacts, where each publisher on the way from the root counts too. */
  readonly #views = new Map<Artifact, Claims>();

  constructor(claims: Claims, root: Artifact, isProbe: boolean) {
    this.#claims = claims;
    this.#isProbe = isProbe;
    this.#rootView = claims.weighing(authorOf(root) ?? "", Infinity);
    this.#lineage = {
      root,
      parts: [],
      partsByDigest: new Map(),
      cited: new Set([root]),
      edges: [],
      edgesBySource: new Map(),
      named: [],
      untrained: [],
      missing: [],
      versions: new Map(),
      isCut: false,
      mayHideFlags: false,
    };
  }

  async run(): Promise<Lineage> {
    const [claims, lineage] = [this.#claims, this.#lineage];
    const [cited, matched]: [Artifact[], Artifact[]] = [[lineage.root], []];
    const queue = (part: Artifact, isCited: boolean) => {
      (isCited ? cited : matched).push(part);
      if (isCited) lineage.cited.add(part);
    };
    const { kind, digest } = lineage.root;
    // Gaps cannot be reported unless all of the root's own attestations were read.
    if (kind !== "run") await claims.of(`${kind}:v1`, ALGORITHMS[kind], digest, authorOf(lineage.root));
    for (const { part, binds } of await this.#findReleased()) queue(part, binds);
    while (cited.length || matched.length) {
      const left = Math.max(0, PARTS_MAX - lineage.parts.filter(authorOf).length);
      const level = (cited.length ? cited : matched).splice(0).filter((part) => this.#addArtifact(part));
      const followed = claims.bound(level.filter(authorOf), left);
      for (const found of await Promise.all(followed.map((part) => this.#findSources(part)))) {
        for (const source of found) {
          if ("sentence" in source) lineage.missing.push(source);
          else if (!("source" in source)) lineage.named.push(source);
          else {
            lineage.edges.push(source);
            this.#views.set(source.source, this.#findViewBehind(source));
            queue(source.source, source.binds && lineage.cited.has(source.target));
          }
        }
      }
    }
    for (const { source, pin } of lineage.edges) {
      for (const part of this.#sameAs(source)) part.pin ??= pin ?? source.pin;
    }
    lineage.edgesBySource = Map.groupBy(lineage.edges, ({ source }) => artifactKey(source));
    lineage.isCut = claims.isCut;
    lineage.mayHideFlags = claims.mayHideFlags;
    await Promise.all([claims.isCut || this.#recordGaps(), this.#isProbe || this.#recordVersions()]);
    return lineage;
  }

  #findView(part: Artifact): Claims {
    return this.#views.get(part) ?? this.#rootView;
  }

  /** Return the view of an edge's source. Of a publisher that cites another author, what was cited of it counts. */
  #findViewBehind({ source, target, by }: Edge): Claims {
    if (authorOf(source) === authorOf(this.#lineage.root)) return this.#rootView;
    const view = this.#findView(target);
    if (authorOf(source) === by.author) return view;
    return view.weighing(by.author, target.before ?? Infinity);
  }

  async #recordVersions(): Promise<void> {
    const { parts, versions } = this.#lineage;
    const found = await flatMapAsync(parts, ({ stated, before }) =>
      flatMapAsync(filterKinds(stated ?? [], "model:v1"), async (model) => [
        { index: model.index, version: await findVersion(this.#claims.apart(), model, before) },
      ]),
    );
    for (const { index, version } of found) if (version) versions.set(index, version);
  }

  /**
   * Add an artifact, unless its digest is known through the same author, or through a citation while this is uncited.
   */
  #addArtifact(part: Artifact): boolean {
    const { root, parts, partsByDigest, cited } = this.#lineage;
    const known = this.#sameAs(part);
    const isSettled = artifactKey(part) === artifactKey(root) || !cited.has(part);
    const isKnown = (other: Artifact) => authorOf(other) === authorOf(part) || (isSettled && !!other.stated?.length);
    if (known.some(isKnown) || (known.length && !authorOf(part))) return false;
    parts.push(part);
    partsByDigest.set(artifactKey(part), [...known, part]);
    return true;
  }

  #sameAs(part: Artifact): Artifact[] {
    return this.#lineage.partsByDigest.get(artifactKey(part)) ?? [];
  }

  /** Return the other authors' models that the root's author releases, if it attests no model itself. */
  async #findReleased(): Promise<{ part: Artifact; binds: boolean }[]> {
    const [claims, { root }] = [this.#claims, this.#lineage];
    const releases =
      root.kind !== "model" || root.stated?.length ? [] : await findAttestationsAbout(claims, root, "release:v1");
    const own = await claims.effective(releases.filter((release) => release.author === authorOf(root)));
    return flatMapAsync(claims.bound(own, CANDIDATES_MAX), async (release) => {
      const model = await resolve(claims, release, "model", release.predicate.model);
      if (model?.basis !== "id" || artifactKey(model.bare) !== artifactKey(root)) return [];
      return [{ part: await this.#pick(model), binds: model.candidates.length === 1 }];
    });
  }

  async #findSources(target: Artifact): Promise<(Edge | Reference | CitedSentence)[]> {
    const claims = this.#findView(target);
    const listed = (target.stated ?? []).flatMap((by) => listReferences(by).map((found) => ({ ...found, by })));
    const references = flatMapAsync(claims.bound(listed, SOURCES_MAX), async ({ what, ...rest }) => {
      const { kind, by } = rest;
      const reference: Reference = { ...rest, target, called: what.name || what.uri };
      const resolved = await resolve(claims, by, kind, what, target.before);
      if (resolved) return [await this.#toEdge(reference, what, resolved)];
      const values = { author: by.author, name: reference.called ?? say("lineage.unnamed") };
      return [reference, { sentence: say(`lineage.missing.root.${kind}`, values), indices: [by.index] }] as (
        | Reference
        | CitedSentence
      )[];
    });
    const [sources, continued, makers] = await Promise.all([
      references,
      this.#findContinued(target),
      target.kind === "model" ? findProducingRuns(claims, target) : [],
    ]);
    const runs = makers.map(({ run, by, basis, binds }): Edge => {
      const before = run.author === by.author ? target.before : by.index;
      const source = { ...artifactOf(run), before };
      const called = binds ? run.predicate.name : undefined;
      return { kind: "run", target, relation: "trained-by", by, called, source, basis, authors: [run.author], binds };
    });
    return [...listUnexplained(target), ...sources, ...continued, ...runs];
  }

  /** Return the edge to the earlier run whose weights a run starts from. It is a gap if that run was withdrawn. */
  async #findContinued(target: Artifact): Promise<Edge[]> {
    const [by] = filterKinds(target.stated ?? [], "training-run:v1");
    const earlier = by && (await findContinuedRun(this.#claims, by, target.before));
    if (!by || !earlier) return [];
    const { run } = (await resolveRun(this.#claims, by, earlier.segment.predicate.run, target.before)) ?? {};
    const reference = { kind: "run", target, relation: "continued-from", by, called: run?.predicate.name } as const;
    const source = { ...artifactOf(run ?? earlier.run), before: target.before };
    return run
      ? [{ ...reference, source, basis: "own", authors: [run.author], binds: true }]
      : [{ ...reference, source: { ...source, stated: [] }, basis: "none", authors: [], binds: false }];
  }

  async #toEdge(reference: Reference, what: Resource, resolved: ResolvedReference): Promise<Edge> {
    const { basis, candidates, pin } = resolved;
    const picked = await this.#pick(resolved);
    const source =
      authorOf(picked) === authorOf(this.#lineage.root) ? { ...picked, before: this.#lineage.root.before } : picked;
    const isNamed = basis === "id" || basis === "own";
    const called = isNamed ? what.name || source.work?.predicate.name : reference.called;
    const authors = candidates.flatMap((candidate) => authorOf(candidate) ?? []);
    return { ...reference, called, source, basis, authors, binds: isNamed && authors.length === 1, pin };
  }

  /** Return the artifact to follow. Another author who attests a digest never reopens a filled gap. */
  async #pick({ basis, bare, candidates }: ResolvedReference): Promise<Artifact> {
    if (candidates.length < 2) return candidates[0] ?? bare;
    const [complete] = await flatMapAsync(this.#claims.bound(candidates, CANDIDATES_MAX), async (part) =>
      this.#isProbe || !(await new LineageWalk(this.#claims, part, true).run()).missing.length ? [part] : [],
    );
    if (basis === "id" && !this.#isProbe) return complete ?? candidates[0] ?? bare;
    if (complete) this.#filled.add(artifactKey(bare));
    return bare;
  }

  /** Record the gaps in the lineage. This is only possible if all attestations were read. */
  async #recordGaps(): Promise<void> {
    const lineage = this.#lineage;
    const { root, parts, edges, missing } = lineage;
    const isAttested = (part: Artifact) => this.#sameAs(part).some(({ stated }) => stated?.length);
    const gaps = parts.filter((part) => !isAttested(part) && !part.pin && !this.#filled.has(artifactKey(part)));
    missing.push(...(await Promise.all(distinct(gaps, artifactKey).map((part) => this.#describeGap(part)))));
    const produced = new Set(edges.map((edge) => artifactKey(edge.target)));
    lineage.untrained = distinct(
      parts.filter((part) => {
        const models = filterKinds(
          this.#sameAs(part).flatMap(({ stated }) => stated ?? []),
          "model:v1",
        );
        const hasOrigin =
          part.pin || produced.has(artifactKey(part)) || models.some(({ predicate }) => predicate.baseModel.length);
        return part.kind === "model" && part.stated?.length && !hasOrigin;
      }),
      artifactKey,
    );
    for (const { name, author, index } of lineage.untrained.map(toArtifactRef)) {
      const sentence = say("lineage.missing.origin", { author: author ?? "", name });
      missing.push({ sentence, indices: index === null ? [] : [index] });
    }
    const hasEnd = parts.some((part) => part.kind === "run" || (part.pin && !produced.has(artifactKey(part))));
    if (root.kind === "model" && !hasEnd && !missing.length && !this.#filled.size) {
      missing.push({ sentence: say("lineage.missing.run"), indices: [] }); // a cycle of models
    }
  }

  async #describeGap(part: Artifact): Promise<CitedSentence> {
    const { kind, digest } = part;
    const edge = this.#lineage.edgesBySource.get(artifactKey(part))?.find(({ source }) => source === part);
    const citing = onlyPublisher(edge?.by.author ?? authorOf(part));
    const type = kind === "run" ? "training-run:v1" : (`${kind}:v1` as const);
    const entered = await this.#claims.of(type, ALGORITHMS[kind], digest, citing);
    // The gap stays whatever publishers attest, but the page must not say that nobody attested the digest.
    const relayed = await this.#claims.apart().ofPublishers(type, ALGORITHMS[kind], digest);
    const values = { author: edge?.by.author ?? authorOf(part) ?? "", digest: toHex(digest).slice(0, 16) };
    const isUncited =
      (await this.#claims.effective(entered)).length > 0 || relayed.some(({ author }) => author !== citing);
    const isDisowned = entered.some(({ entry }) => entry.relayed?.disownedAt);
    const reason = isDisowned ? "disowned" : isUncited ? "uncited" : entered.length ? "withdrawn" : kind;
    const sentence =
      edge?.basis === "ambiguous"
        ? say("lineage.missing.ambiguous", { ...values, authors: { list: edge.authors } })
        : say(`lineage.missing.${reason}`, values);
    return { sentence, indices: edge ? [edge.by.index] : [] };
  }
}

/** Return the models and datasets that an attestation names as its sources. An evaluator is none. */
export function listReferences({ kind, predicate }: NonNullable<Artifact["stated"]>[number]) {
  const referencesTo = (of: "model" | "dataset", relation: Relation, named: readonly Resource[]) =>
    named.map((what) => ({ kind: of, relation, what }));
  if (kind === "model:v1") return referencesTo("model", predicate.baseModelRelation ?? "base", predicate.baseModel);
  return kind === "dataset:v1"
    ? [
        ...referencesTo("model", "generated-by", predicate.generatedBy),
        ...referencesTo("dataset", "made-from", predicate.derivedFrom),
      ]
    : [
        ...referencesTo("model", "continued-from", predicate.parent ? [predicate.parent] : []),
        ...predicate.otherModels.flatMap((model) => {
          const role = readRole(model);
          return role === "evaluator" ? [] : referencesTo("model", role, [model]);
        }),
        ...referencesTo("dataset", "trained-on", predicate.datasets),
      ];
}

/** Return the gap for a model whose tensors partly come from no attested source. */
function listUnexplained(model: Artifact): CitedSentence[] {
  return filterKinds(model.stated ?? [], "model:v1").flatMap(({ index, predicate }) =>
    (predicate.baseModel.length ? [] : predicate.operations).flatMap(({ name, parameters }) => {
      const count = name === "part" && parameters?.others;
      if (!count || typeof count === "object" || count === true) return [];
      return [{ sentence: say("lineage.missing.tensors", { count, name: predicate.name }), indices: [index] }];
    }),
  );
}
