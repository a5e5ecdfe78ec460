/** Family trees: what went into a model or data set, and what others say that they made with it (Q5, Q6). */

import { type Said, say } from "../sentences.ts";
import { type Claim, distinct, HEAD, has, RECORDS, subjectOf, TENSORS } from "./claim.ts";
import type { Claims } from "./ledger.ts";
import { isDescribedLater, isOwn, type Lineage } from "./lineage.ts";
import { authorOf, findPart, keyOfPart, type Part, partOf, toThing } from "./part.ts";
import { listLastSegments, type Run } from "./runs.ts";
import type { Branch } from "./types.ts";

/** Things of a tree whose descendants are looked for, and the descendants of one that are shown. */
const FOLLOWED_MAX = 12;
const CHILDREN_MAX = 32;

interface Child {
  part: Part;
  relation: Said;
  by: Claim;
}

export function growUp({ root, own, added }: Lineage): Branch {
  const top = toBranch(root);
  const grown = new Map([[root, top]]);
  const targets = new Set([...own, ...added].map((edge) => edge.target));
  for (const edge of [...own, ...added]) {
    const { source, target, by } = edge;
    const word = say(`lineage.relation.${edge.relation}`);
    const relation = isOwn(edge) ? word : say("site.claims.says", { what: word, author: by.author });
    const shown = isDescribedLater(edge) ? { ...source, stated: null, called: edge.called } : source;
    const siblings = grown.get(target)?.branches ?? [];
    const isRepeated = grown.has(source) && targets.has(source);
    const branch = { ...toBranch(shown), relation, index: by.index, isRepeated };
    siblings.push(branch);
    if (!grown.has(source)) grown.set(source, branch);
  }
  return top;
}

/** Each branch is named, and its author given, by the statement that says that it descends. */
export async function growDown(claims: Claims, root: Part): Promise<Branch> {
  const top = toBranch(root);
  const seen = new Set([keyOfPart(root)]);
  let [level, left] = [[{ part: root, branch: top }], FOLLOWED_MAX];
  while (level.length) {
    const followed = claims.bound(level, left);
    left -= followed.length;
    level = [];
    const found = await Promise.all(followed.map(({ part }) => findChildren(claims, part)));
    for (const [place, { part: parent, branch: above }] of followed.entries()) {
      const children = distinct(found[place] ?? [], ({ part, by }) => `${keyOfPart(part)} ${by.author}`);
      for (const { part, relation, by } of claims.bound(
        children,
        CHILDREN_MAX,
        (one) => one.by.author === authorOf(parent),
      )) {
        const branch = { ...toBranch(part), relation, index: by.index, isRepeated: seen.has(keyOfPart(part)) };
        above.branches.push(branch);
        if (!branch.isRepeated && !part.isRootless) level.push({ part, branch });
        seen.add(keyOfPart(part));
      }
    }
  }
  return top;
}

/** Return the log indices that a tree rests on. */
export function listIndices({ thing, index, branches }: Branch): number[] {
  return [thing.index, index, ...branches.flatMap(listIndices)].filter((one) => one !== null);
}

function toBranch(part: Part): Branch {
  return { thing: toThing(part), relation: null, index: null, branches: [], isRepeated: false };
}

async function findChildren(claims: Claims, part: Part): Promise<Child[]> {
  const { kind, digest, stated } = part;
  if (stated?.[0]?.kind === "training-run:v1") return findOutputs(claims, stated[0]);
  const [algorithm, author] = [kind === "model" ? TENSORS : RECORDS, authorOf(part)];
  const [models, runs, datasets] = await Promise.all([
    kind === "model" ? claims.mentioning("model:v1", digest, author) : [],
    claims.mentioning("training-run:v1", digest, author),
    claims.mentioning("dataset:v1", digest, author),
  ]);
  return (await claims.effective([...models, ...runs, ...datasets])).flatMap((by) => {
    const [named, relation] = readNamed(by, kind);
    return named.some((one) => has(one, algorithm, digest)) ? [{ part: partOf(by), relation, by }] : [];
  });
}

/** Return the things of one kind that a statement names as its sources, and how it stands to them. */
function readNamed({ kind, said }: NonNullable<Part["stated"]>[number], source: Part["kind"]) {
  const made = say("site.claims.down.made");
  if (kind === "model:v1") return [said.baseModel, made] as const;
  if (source === "model") {
    return kind === "dataset:v1"
      ? ([said.generatedBy, say("site.claims.down.generated")] as const)
      : ([[said.parent], say("site.claims.down.continued")] as const);
  }
  return kind === "dataset:v1"
    ? ([said.derivedFrom, made] as const)
    : ([said.datasets, say("site.claims.down.trained")] as const);
}

/** Return the models that a run's own author says came of it: those that it stated or released, and its last weights. */
async function findOutputs(claims: Claims, run: Run): Promise<Child[]> {
  const head = subjectOf(run, HEAD);
  if (head === null) return [];
  const [models, releases, segments] = await Promise.all([
    claims.mentioning("model:v1", head, run.author),
    claims.mentioning("release:v1", head, run.author),
    listLastSegments(claims, run),
  ]);
  const saying = [
    ...segments.filter((one) => subjectOf(one, TENSORS)).slice(0, 1),
    ...models.filter((one) => one.said.recorded.some((state) => has(state.run, HEAD, head))),
    ...releases.filter((one) => one.said.runs.some((named) => has(named, HEAD, head))),
  ].filter((one) => one.author === run.author);
  const found = (await claims.effective(claims.bound(saying, FOLLOWED_MAX))).map(async (by): Promise<Child[]> => {
    const [digest, relation] = [subjectOf(by, TENSORS), say("site.claims.down.gave")];
    if (by.kind === "model:v1") return [{ part: partOf(by), relation, by }];
    if (digest === null) return [];
    const { stated } = await findPart(claims, "model", digest);
    const called = by.subjects.find((one) => has(one, TENSORS, digest))?.name;
    const own = stated?.filter((one) => one.author === by.author) ?? [];
    return [{ part: { kind: "model", digest, stated: own, called }, relation, by }];
  });
  return (await Promise.all(found)).flat();
}
