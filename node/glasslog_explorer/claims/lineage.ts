/** What a model or data set comes from, upwards (Q5). What strangers add is listed, and followed no further (Q6). */

import { type Said, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { ALGORITHMS, type Claim, digestOf, HEAD, only, readPin, subjectOf } from "./claim.ts";
import type { Model, Resource } from "./declarations.ts";
import type { Claims } from "./ledger.ts";
import { authorOf, findPart, keyOfPart, type Part, toThing } from "./part.ts";
import { findMakers } from "./runs.ts";
import type { Pin, Told } from "./types.ts";

/** Parts of its own history that are looked up, then those that strangers name, and the sources of one part. */
const PARTS_MAX = 24;
const STRANGE_PARTS_MAX = 6;
const SOURCES_MAX = 64;

type Relation =
  | NonNullable<Model["baseModelRelation"]>
  | ("base" | "trained-by" | "continued-from" | "trained-on" | "made-from" | "generated-by");

/** `source` went into `target`, as the statement `by` says, which has its own name for it in `called`. */
export interface Edge {
  source: Part;
  target: Part;
  relation: Relation;
  by: Claim;
  called?: string | undefined;
  pin?: Pin | undefined;
}

export interface Lineage {
  root: Part;
  /** Its own history, from the root upwards, and the edges between these. */
  parts: Part[];
  own: Edge[];
  /** What others add to a part. A run is told with what it was on, where its own author says that it gave a model. */
  added: Edge[];
  /** The runs of `parts`, and those of `added` that are told. */
  runs: Part[];
  /** The models of which no statement says what run or model they come from. */
  untrained: Part[];
  /** `of` is the part that has no attestation. */
  missing: (Told & { of?: Part })[];
}

export async function trace(whole: Claims, root: Part): Promise<Lineage> {
  const claims = whole.within();
  const lineage: Lineage = { root, parts: [root], own: [], added: [], runs: [], untrained: [], missing: [] };
  const known = new Map([[keyOfPart(root), root]]);
  const settle = (edge: Edge): Edge => {
    const source = known.get(keyOfPart(edge.source)) ?? edge.source;
    known.set(keyOfPart(source), source);
    return { ...edge, source };
  };
  for (let done = 0; done < lineage.parts.length; ) {
    const level = lineage.parts.slice(done);
    if (lineage.parts.length > PARTS_MAX) claims.cut();
    const read = level.slice(0, Math.max(0, PARTS_MAX - done));
    done = lineage.parts.length;
    for (const { edges, missing } of await Promise.all(read.map((part) => findSources(claims, part, lineage)))) {
      lineage.missing.push(...missing);
      for (const edge of claims.bound(edges, SOURCES_MAX, isOwn).map(settle)) {
        (isOwn(edge) ? lineage.own : lineage.added).push(edge);
        if (isOwn(edge) && !lineage.parts.includes(edge.source)) lineage.parts.push(edge.source);
      }
    }
  }
  const claimed = lineage.added.filter(({ by, source }) => source.kind === "run" && by.author === authorOf(source));
  lineage.runs = [...new Set([...lineage.parts, ...claimed.map((edge) => edge.source)])].filter(
    (one) => one.kind === "run",
  );
  for (const run of lineage.runs.filter((one) => !lineage.parts.includes(one))) {
    lineage.added.push(...claims.bound(readSources(run).edges, SOURCES_MAX).map(settle));
  }
  const strange = [...new Set(lineage.added.map((edge) => edge.source))].filter((one) => one.stated === null);
  await Promise.all(claims.bound(strange, STRANGE_PARTS_MAX).map((part) => describe(claims, part)));
  applyPins(lineage);
  if (!claims.isCut) noteGaps(lineage);
  return lineage;
}

/** Tell whether it is the word of who stated its target first, or of a run that was in the log before anybody had. */
export function isOwn({ by, source, target }: Edge): boolean {
  const isOlder = by.index < (target.stated?.[0]?.index ?? Number.POSITIVE_INFINITY);
  return by.author === authorOf(target) || (isOlder && source.kind === "run" && by.author === authorOf(source));
}

/** Tell whether somebody else described the source only after the edge was stated: that is not its author's word. */
export function isDescribedLater({ by, source }: Edge): boolean {
  const first = source.stated?.[0];
  return first !== undefined && first.index > by.index && first.author !== by.author;
}

interface Sources {
  edges: Edge[];
  missing: Lineage["missing"];
}

async function describe(claims: Claims, part: Part): Promise<void> {
  if (part.kind !== "run" && !part.isRootless) Object.assign(part, await findPart(claims, part.kind, part.digest));
}

/** Mark each pinned base, which is then not missing (Q13). Pins that third parties add do not count (Q6). */
function applyPins(lineage: Lineage): void {
  for (const { source, target, pin } of lineage.own) {
    if (pin?.author === authorOf(target)) source.pin ??= pin;
  }
  lineage.missing = lineage.missing.filter(({ of }) => !of?.pin).map(({ said, indices }) => ({ said, indices }));
}

async function findSources(claims: Claims, part: Part, lineage: Lineage): Promise<Sources> {
  const mine = claims.within();
  await describe(mine, part);
  const { edges, missing } = readSources(part);
  if (!part.stated?.length && !mine.isCut && part.kind !== "run") {
    const indices = lineage.own.filter((edge) => edge.source === part).map((edge) => edge.by.index);
    const why = part.withdrawn?.length ? "withdrawn" : part.kind;
    const said = say(`lineage.missing.${why}`, { digest: toHex(part.digest).slice(0, 16) });
    missing.push({ said, indices: indices.slice(0, 1), of: part });
  }
  const makers = part.kind === "model" ? await findMakers(mine, part) : [];
  const earliestFirst = makers.map(({ run }) => run).sort((one, other) => one.index - other.index);
  for (const { run, by } of makers) {
    const digest = subjectOf(run, HEAD) ?? run.id;
    const first = earliestFirst.find((one) => toHex(subjectOf(one, HEAD) ?? one.id) === toHex(digest)) ?? run;
    edges.push({ source: { kind: "run", digest, stated: [first] }, target: part, relation: "trained-by", by });
  }
  return { edges, missing };
}

/** Return what the statements of a part name as its sources. */
function readSources(target: Part): Sources {
  const found: Sources = { edges: [], missing: [] };
  for (const by of target.stated ?? []) {
    const miss = (said: Said) => by.author === authorOf(target) && found.missing.push({ said, indices: [by.index] });
    const add = (kind: "model" | "dataset", relation: Relation, named: readonly Resource[]) => {
      for (const what of named) {
        const [digest, called] = [digestOf(what, ALGORITHMS[kind]), what.name];
        const name = called ?? what.uri ?? say("lineage.unnamed");
        const pin = kind === "model" ? readPin(what, by.author) : undefined;
        if (digest === null) miss(say(`lineage.missing.root.${kind}`, { name }));
        else found.edges.push({ source: { kind, digest, stated: null, called }, target, relation, by, called, pin });
      }
    };
    if (by.kind === "training-run:v1") {
      add("model", "continued-from", by.said.parent ? [by.said.parent] : []);
      add("dataset", "trained-on", by.said.datasets);
    } else if (by.kind === "dataset:v1") {
      add("dataset", "made-from", by.said.derivedFrom);
      add("model", "generated-by", by.said.generatedBy);
    } else {
      add("model", by.said.baseModelRelation ?? "base", by.said.baseModel);
      for (const { name, parameters } of by.said.baseModel.length ? [] : by.said.operations) {
        const count = name === "part" && parameters?.others;
        if (count && typeof count !== "object" && count !== true)
          miss(say("lineage.missing.tensors", { count, name: by.said.name }));
      }
    }
  }
  return found;
}

/** Note what no statement says. Only who has read them all can tell. */
function noteGaps(lineage: Lineage): void {
  const made = new Set([...lineage.own, ...lineage.added].map((edge) => edge.target));
  lineage.untrained = lineage.parts.filter((part) => {
    const models = only(part.stated ?? [], "model:v1");
    return models.length > 0 && !part.pin && !made.has(part) && models.every((one) => !one.said.baseModel.length);
  });
  for (const { name, index } of lineage.untrained.map(toThing)) {
    lineage.missing.push({ said: say("lineage.missing.origin", { name }), indices: index === null ? [] : [index] });
  }
  const isCircle =
    lineage.root.kind === "model" && !lineage.runs.length && !lineage.added.length && !lineage.missing.length;
  if (isCircle && !lineage.parts.some((part) => part.pin && !made.has(part)))
    lineage.missing.push({ said: say("lineage.missing.run"), indices: [] });
}
