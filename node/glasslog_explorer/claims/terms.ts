/** By what right: the sources, licences and grants of a model or data set, each with who says so (Q6, Q12). */

import { say } from "../sentences.ts";
import { ALGORITHMS, type Claim, distinct, firstThose, has, inOrder, only } from "./claim.ts";
import type { Organisation } from "./declarations.ts";
import type { Claims } from "./ledger.ts";
import { about, authorOf, findPart, type Part, toThing } from "./part.ts";
import type { Told } from "./types.ts";
import { cut } from "./words.ts";

/** `isOwn`: it is the word of who stated the thing first. */
export type Term = Told & { isOwn: boolean };

/** Tell each licence once, with who was first to state it. That none is named is told only where all were read. */
export async function tellLicences(whole: Claims, part: Part): Promise<Term[]> {
  const claims = whole.within();
  const { name, author, index } = toThing(part);
  const releases = part.kind === "model" ? await claims.effective(await about(claims, part, "release:v1")) : [];
  const { stated } = part.isRootless || part.kind === "run" ? part : await findPart(claims, part.kind, part.digest);
  const works = [...only(stated ?? [], "model:v1", "dataset:v1"), ...releases];
  const named = firstThose(works, (one) => one.author === author).filter((one) => one.said.license !== undefined);
  if (!named.length && !claims.isCut && index !== null) {
    return [{ said: say("model.right.no-licence", { name: cut(name) }), indices: [index], isOwn: true }];
  }
  return distinct(named, (one) => one.said.license).map((one) => ({
    said: say("model.right.licence", { name: cut(name), licence: one.said.license ?? "", author: one.author }),
    indices: [one.index],
    isOwn: one.author === author,
  }));
}

export function tellSource(part: Part): Term[] {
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

export function tellGrant(part: Part, { author, index, said }: Claim<"rights:v1">): Term {
  const assigner = cut(said.assigner.name === author ? author : callParty(said.assigner));
  const by = assigner === author ? assigner : say("model.right.as-stated", { by: assigner, author });
  const to = said.assignee ? cut(callParty(said.assignee)) : say("model.right.everybody");
  const name = cut(toThing(part).name);
  return { said: say("model.right.grant", { name, by, to }), indices: [index], isOwn: author === authorOf(part) };
}

function callParty({ domain, name }: Organisation): string {
  return domain ?? name;
}
