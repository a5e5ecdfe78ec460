/** Describe the sources, licences and grants of a model or dataset, each with its author (Q6, Q12). */

import { say } from "../sentences.ts";
import { about, authorOf, type Part, toThing } from "./artifact.ts";
import { ALGORITHMS, type Claim, distinct, firstThose, gather, has, inOrder, only } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Organisation } from "./declarations.ts";
import { call, cut } from "./formatting.ts";
import type { Told } from "./types.ts";

/** `isOwn`: it is stated by the author whose claim is followed. */
export type Term = Told & { isOwn: boolean };

/**
 * Describe each licence that a part's author states, once, then those of the `others` through whom the same digest was
 * followed. That none is stated is told only if everything was read.
 */
export async function describeLicences(whole: Claims, part: Part, others: readonly Part[] = []): Promise<Term[]> {
  const claims = whole.within();
  const parts = [part, ...others];
  const releases = await gather(parts, async (each) => {
    const found = each.kind === "model" ? await about(claims, each, "release:v1") : [];
    return claims.effective(
      found.filter(({ author }) => author === authorOf(each)),
      each.before,
    );
  });
  const works = [...parts.flatMap(({ stated }) => only(stated ?? [], "model:v1", "dataset:v1")), ...releases];
  const { name, author, index } = toThing(part);
  const named = firstThose(works, (work) => work.author === author).filter(({ said }) => said.license !== undefined);
  if (!named.length && !claims.isCut && index !== null) {
    return [
      { said: say("model.right.unstated", { name: cut(name), author: author ?? "" }), indices: [index], isOwn: true },
    ];
  }
  return distinct(named, ({ said }) => said.license).map((work) => {
    const own = only(works, "model:v1", "dataset:v1").find((other) => other.author === work.author);
    const values = { name: call(own?.said.name ?? work.subjects[0]?.name, part.digest), author: work.author };
    const said = say("model.right.licence", { ...values, licence: work.said.license ?? "" });
    return { said, indices: [work.index], isOwn: work.author === author };
  });
}

export function describeSource(part: Part): Term[] {
  const [first] = only(part.stated ?? [], "dataset:v1");
  if (!first?.said.sourceCategory.length) return [];
  const list = [...new Set(first.said.sourceCategory)].map((one) => say(`model.source.${one}`));
  const said = say("model.right.source", { name: cut(first.said.name), author: first.author, sources: { list } });
  return [{ said, indices: [first.index], isOwn: true }];
}

/** Return the terms that are stated about something, in the order of the log. */
export async function listRights(claims: Claims, part: Part): Promise<Claim<"rights:v1">[]> {
  const [of, naming] = await Promise.all([
    about(claims, part, "rights:v1"),
    claims.mentioning("rights:v1", part.digest, authorOf(part)),
  ]);
  const algorithm = part.isRootless ? null : ALGORITHMS[part.kind];
  const named = naming.filter((one) => one.said.target.some((each) => has(each, algorithm, part.digest)));
  return claims.effective(inOrder([...of, ...named]));
}

export function describeGrant(part: Part, { author, index, said, subjects }: Claim<"rights:v1">): Term {
  const assigner = cut(said.assigner.name === author ? author : callParty(said.assigner));
  const by = assigner === author ? assigner : say("model.right.as-stated", { by: assigner, author });
  const to = said.assignee ? cut(callParty(said.assignee)) : say("model.right.everybody");
  const isOwn = author === authorOf(part);
  const called = isOwn ? toThing(part).name : subjects.find((subject) => has(subject, null, part.digest))?.name;
  return { said: say("model.right.grant", { name: call(called, part.digest), by, to }), indices: [index], isOwn };
}

function callParty({ domain, name }: Organisation): string {
  return domain ?? name;
}
