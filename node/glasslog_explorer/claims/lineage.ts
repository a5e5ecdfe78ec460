/** Trace the lineage of a model or dataset through the author that each reference resolves to (Q5, Q6). */

import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { about, authorOf, keyOfPart, type Part, partOf, toThing } from "./artifact.ts";
import { type Basis, type Resolved, resolve } from "./attribution.ts";
import { ALGORITHMS, type Claim, distinct, gather, only } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Model, Resource } from "./declarations.ts";
import { findMakers } from "./runs.ts";
import type { Pin, Told } from "./types.ts";

/** Parts that are followed, the sources of one part, and the candidates of a reference that are tried. */
const PARTS_MAX = 24;
const SOURCES_MAX = 64;
const CANDIDATES_MAX = 4;

export type Relation =
  | NonNullable<Model["baseModelRelation"]>
  | ("base" | "trained-by" | "continued-from" | "trained-on" | "made-from" | "generated-by");

/** A reference in the attestation `by`. `called` is that author's own name for what went into `target`. */
export interface Reference {
  kind: Part["kind"];
  target: Part;
  relation: Relation;
  by: Claim;
  called: string | undefined;
}

/** A reference that leads to a digest. `authors` could be meant by it; `binds`: it leaves no doubt about the author. */
export interface Edge extends Reference {
  source: Part;
  basis: Basis;
  authors: string[];
  binds: boolean;
  pin?: Pin | undefined;
}

export interface Lineage {
  root: Part;
  /** From the root upwards, each digest once for each author through whom it was followed. */
  parts: Part[];
  /** The parts to which binding references lead all the way from the root. Only their withdrawals are warnings. */
  cited: Set<Part>;
  edges: Edge[];
  /** The references that give only a name or URL. */
  named: Reference[];
  /** The models whose authors state no run and no base model. */
  untrained: Part[];
  missing: Told[];
}

export function trace(claims: Claims, root: Part): Promise<Lineage> {
  return new Walk(claims.within(), root, false).run();
}

/** Return one part for each digest: the first that has an attestation. */
export function listNodes({ parts }: Lineage): Part[] {
  return distinct(parts, keyOfPart).map(
    (first) => parts.find((part) => keyOfPart(part) === keyOfPart(first) && part.stated?.length) ?? first,
  );
}

/** Follows what is cited first, so that nothing that was only matched by digest can take its place. */
class Walk {
  readonly #claims: Claims;
  readonly #lineage: Lineage;
  /** A probe only finds out whether a lineage has gaps, and takes an ambiguous reference in it for none. */
  readonly #isProbe: boolean;
  /** Ambiguous digests of which one candidate has a complete lineage. */
  readonly #filled = new Set<string>();

  constructor(claims: Claims, root: Part, isProbe: boolean) {
    this.#claims = claims;
    this.#isProbe = isProbe;
    this.#lineage = { root, parts: [], cited: new Set([root]), edges: [], named: [], untrained: [], missing: [] };
  }

  async run(): Promise<Lineage> {
    const [claims, lineage] = [this.#claims, this.#lineage];
    const [cited, matched]: [Part[], Part[]] = [[lineage.root], []];
    const queue = (part: Part, isCited: boolean) => {
      (isCited ? cited : matched).push(part);
      if (isCited) lineage.cited.add(part);
    };
    const { kind, digest } = lineage.root;
    // If the root's own attestations could not all be read, nothing can be said to be missing.
    if (kind !== "run") await claims.of(`${kind}:v1`, ALGORITHMS[kind], digest);
    for (const { part, binds } of await this.#findReleased()) queue(part, binds);
    while (cited.length || matched.length) {
      const left = Math.max(0, PARTS_MAX - lineage.parts.filter(authorOf).length);
      const level = (cited.length ? cited : matched).splice(0).filter((part) => this.#enter(part));
      const followed = claims.bound(level.filter(authorOf), left);
      for (const found of await Promise.all(followed.map((part) => this.#findSources(part)))) {
        for (const source of found) {
          if ("said" in source) lineage.missing.push(source);
          else if (!("source" in source)) lineage.named.push(source);
          else {
            lineage.edges.push(source);
            queue(source.source, source.binds && lineage.cited.has(source.target));
          }
        }
      }
    }
    for (const { source, pin } of lineage.edges) {
      for (const part of this.#sameAs(source)) part.pin ??= pin ?? source.pin;
    }
    if (!claims.isCut) await this.#noteGaps();
    return lineage;
  }

  /** Add a part, unless its digest is known through the same author, or through a citation where this is none. */
  #enter(part: Part): boolean {
    const { root, parts, cited } = this.#lineage;
    const known = this.#sameAs(part);
    const isSettled = keyOfPart(part) === keyOfPart(root) || !cited.has(part);
    const isKnown = (other: Part) => authorOf(other) === authorOf(part) || (isSettled && !!other.stated?.length);
    if (known.some(isKnown) || (known.length && !authorOf(part))) return false;
    parts.push(part);
    return true;
  }

  #sameAs(part: Part): Part[] {
    return this.#lineage.parts.filter((other) => keyOfPart(other) === keyOfPart(part));
  }

  /** Return the other authors' models that the root's author releases, if it attests no model itself. */
  async #findReleased(): Promise<{ part: Part; binds: boolean }[]> {
    const [claims, { root }] = [this.#claims, this.#lineage];
    const releases = root.kind !== "model" || root.stated?.length ? [] : await about(claims, root, "release:v1");
    const own = await claims.effective(releases.filter((release) => release.author === authorOf(root)));
    return gather(claims.bound(own, CANDIDATES_MAX), async (release) => {
      const model = await resolve(claims, release, "model", release.said.model);
      if (model?.basis !== "id" || keyOfPart(model.bare) !== keyOfPart(root)) return [];
      return [{ part: await this.#pick(model), binds: model.candidates.length === 1 }];
    });
  }

  async #findSources(target: Part): Promise<(Edge | Reference | Told)[]> {
    const claims = this.#claims;
    const listed = (target.stated ?? []).flatMap((by) => listReferences(by).map((found) => ({ ...found, by })));
    const references = gather(claims.bound(listed, SOURCES_MAX), async ({ what, ...rest }) => {
      const { kind, by } = rest;
      const reference: Reference = { ...rest, target, called: what.name || what.uri };
      const resolved = await resolve(claims, by, kind, what, target.before);
      if (resolved) return [await this.#toEdge(reference, what, resolved)];
      const values = { author: by.author, name: reference.called ?? say("lineage.unnamed") };
      return [reference, { said: say(`lineage.missing.root.${kind}`, values), indices: [by.index] }] as (
        | Reference
        | Told
      )[];
    });
    const [sources, makers] = await Promise.all([
      references,
      target.kind === "model" ? findMakers(claims, target) : [],
    ]);
    const runs = makers.map(({ run, by }): Edge => {
      const binds = run.author === by.author;
      const source = { ...partOf(run), before: binds ? target.before : by.index };
      const reference = {
        kind: "run",
        target,
        relation: "trained-by",
        by,
        called: binds ? run.said.name : undefined,
      } as const;
      return { ...reference, source, basis: binds ? "own" : "digest", authors: [run.author], binds };
    });
    return [...listUnexplained(target), ...sources, ...runs];
  }

  async #toEdge(reference: Reference, what: Resource, resolved: Resolved): Promise<Edge> {
    const { basis, candidates, pin } = resolved;
    const picked = await this.#pick(resolved);
    const source =
      authorOf(picked) === authorOf(this.#lineage.root) ? { ...picked, before: this.#lineage.root.before } : picked;
    const isNamed = basis === "id" || basis === "own";
    const called = isNamed ? what.name || source.work?.said.name : reference.called;
    const authors = candidates.flatMap((candidate) => authorOf(candidate) ?? []);
    return { ...reference, called, source, basis, authors, binds: isNamed && authors.length === 1, pin };
  }

  /** Return the part to follow. A further author who enters a digest never opens a gap that was filled. */
  async #pick({ basis, bare, candidates }: Resolved): Promise<Part> {
    if (candidates.length < 2) return candidates[0] ?? bare;
    const [complete] = await gather(this.#claims.bound(candidates, CANDIDATES_MAX), async (part) =>
      this.#isProbe || !(await new Walk(this.#claims, part, true).run()).missing.length ? [part] : [],
    );
    if (basis === "id" && !this.#isProbe) return complete ?? candidates[0] ?? bare;
    if (complete) this.#filled.add(keyOfPart(bare));
    return bare;
  }

  /** Record the gaps in the lineage. This is only possible if all attestations were read. */
  async #noteGaps(): Promise<void> {
    const lineage = this.#lineage;
    const { root, parts, edges, missing } = lineage;
    const isAttested = (part: Part) => this.#sameAs(part).some(({ stated }) => stated?.length);
    const gaps = parts.filter((part) => !isAttested(part) && !part.pin && !this.#filled.has(keyOfPart(part)));
    missing.push(...(await Promise.all(distinct(gaps, keyOfPart).map((part) => this.#describeGap(part)))));
    const made = new Set(edges.map((edge) => keyOfPart(edge.target)));
    lineage.untrained = distinct(
      parts.filter((part) => {
        const models = only(
          this.#sameAs(part).flatMap(({ stated }) => stated ?? []),
          "model:v1",
        );
        const hasOrigin = part.pin || made.has(keyOfPart(part)) || models.some(({ said }) => said.baseModel.length);
        return part.kind === "model" && part.stated?.length && !hasOrigin;
      }),
      keyOfPart,
    );
    for (const { name, author, index } of lineage.untrained.map(toThing)) {
      const said = say("lineage.missing.origin", { author: author ?? "", name });
      missing.push({ said, indices: index === null ? [] : [index] });
    }
    const hasEnd = parts.some((part) => part.kind === "run" || (part.pin && !made.has(keyOfPart(part))));
    if (root.kind === "model" && !hasEnd && !missing.length && !this.#filled.size) {
      missing.push({ said: say("lineage.missing.run"), indices: [] }); // models that name one another in a circle
    }
  }

  async #describeGap(part: Part): Promise<Told> {
    const { kind, digest } = part;
    const edge = this.#lineage.edges.find(({ source }) => source === part);
    const entered = kind === "run" ? [] : await this.#claims.of(`${kind}:v1`, ALGORITHMS[kind], digest);
    const values = { author: edge?.by.author ?? authorOf(part) ?? "", digest: toHex(digest).slice(0, 16) };
    const isUncited = (await this.#claims.effective(entered)).length > 0;
    const why = isUncited ? "uncited" : entered.length ? "withdrawn" : kind;
    const said =
      edge?.basis === "ambiguous"
        ? say("lineage.missing.ambiguous", { ...values, authors: { list: edge.authors } })
        : say(`lineage.missing.${why}`, values);
    return { said, indices: edge ? [edge.by.index] : [] };
  }
}

/** Return the models and datasets that an attestation names as its sources. */
function listReferences({ kind, said }: NonNullable<Part["stated"]>[number]) {
  const each = (of: "model" | "dataset", relation: Relation, named: readonly Resource[]) =>
    named.map((what) => ({ kind: of, relation, what }));
  if (kind === "model:v1") return each("model", said.baseModelRelation ?? "base", said.baseModel);
  return kind === "dataset:v1"
    ? [...each("model", "generated-by", said.generatedBy), ...each("dataset", "made-from", said.derivedFrom)]
    : [
        ...each("model", "continued-from", said.parent ? [said.parent] : []),
        ...each("dataset", "trained-on", said.datasets),
      ];
}

/** Return the gap for a model whose tensors partly come from no attested source. */
function listUnexplained(model: Part): Told[] {
  return only(model.stated ?? [], "model:v1").flatMap(({ index, said }) =>
    (said.baseModel.length ? [] : said.operations).flatMap(({ name, parameters }) => {
      const count = name === "part" && parameters?.others;
      if (!count || typeof count === "object" || count === true) return [];
      return [{ said: say("lineage.missing.tensors", { count, name: said.name }), indices: [index] }];
    }),
  );
}
