/** Collect the competing claims of several authors on one digest (specs/claims.md, Q6). */

import type { Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import { type Part, toThing } from "./artifact.ts";
import { type Claimant, listClaimants, meant, resolve } from "./attribution.ts";
import {
  ALGORITHMS,
  type Claim,
  digestOf,
  gather,
  has,
  inOrder,
  only,
  readClaim,
  STATEMENT,
  subjectOf,
  TENSORS,
} from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeEntry, listNamed } from "./entry.ts";
import { callResource, cut, describeOrigin, sinceAndWhy } from "./formatting.ts";
import { findMakers } from "./runs.ts";
import type { AuthorClaim, Competing, Thing, Told } from "./types.ts";

/** Claims that are shown side by side, and the attestations and bases of one claim that are read. */
const CLAIMS_MAX = 12;
const LISTED = 8;

/** Return the claims on a part in log order, and why they are contested. `author`'s is never left out. */
export async function describeClaims(
  claims: Claims,
  part: Pick<Part, "kind" | "digest" | "isRootless">,
  author?: string,
): Promise<Competing> {
  const { kind, digest } = part;
  const all = kind === "run" || part.isRootless ? [] : await listClaimants(claims, kind, digest, author);
  const shown = claims.bound(all, CLAIMS_MAX, (claimant) => claimant.author === author);
  const told = await Promise.all(shown.map((claimant) => describeClaim(claims, { kind, digest }, claimant)));
  const licences = told.flatMap((claim) => (claim.licences.length ? [JSON.stringify(claim.licences.toSorted())] : []));
  const counts = { licence: new Set(licences).size, run: told.filter((claim) => claim.hasRun).length };
  const reasons = kind === "model" ? (["licence", "run"] as const).filter((reason) => counts[reason] > 1) : [];
  return { kind, claims: told, contested: reasons.map((reason) => say(`model.claims.contested.${reason}`)) };
}

async function describeClaim(
  claims: Claims,
  of: Pick<Part, "kind" | "digest">,
  claimant: Claimant,
): Promise<AuthorClaim> {
  const { author, attested } = claimant;
  const part: Part = { ...of, stated: only(attested, "model:v1", "dataset:v1"), entry: attested[0] };
  const [makers, withdrawals] = await Promise.all([
    of.kind === "model" ? findMakers(claims, part) : [],
    gather(claims.bound(attested, LISTED), (claim) => claims.withdrawing(claim)),
  ]);
  const runs = makers.map(({ run }) => run).filter((run) => run.author === author);
  const bases = only(attested, "model:v1").flatMap(({ index, said }) =>
    said.baseModel.map((base) => {
      const isByName = !digestOf(base, TENSORS) && !digestOf(base, STATEMENT);
      return { said: describeOrigin(said.baseModelRelation ?? "base", callResource(base), isByName), indices: [index] };
    }),
  );
  return {
    thing: { ...toThing(part), index: claimant.firstIndex },
    licences: [...new Set(attested.flatMap(({ said }) => said.license ?? []))],
    hasRun: runs.length > 0,
    origins: [
      ...runs.map((run) => ({ said: say("model.origin.run", { name: cut(run.said.name) }), indices: [run.index] })),
      ...claims.bound(bases, LISTED),
    ],
    withdrawals: inOrder(withdrawals).map(({ index, said }) => ({
      said: say("model.claims.withdrawn", sinceAndWhy(said)),
      indices: [index],
    })),
  };
}

/** Return the claims on what an entry enters or releases; null if no other author has entered it. */
export async function describeCompeting(finder: Finder, entry: Entry): Promise<Competing | null> {
  const claim = readClaim(entry);
  const [entered] = only(claim ? [claim] : [], "model:v1", "release:v1", "dataset:v1");
  const kind = entered?.kind === "dataset:v1" ? "dataset" : "model";
  const digest = entered && subjectOf(entered, ALGORITHMS[kind]);
  if (!digest) return null;
  const claims = new Claims(finder);
  // Most digests have one author. These look-ups then load no entry but the author's own attestations.
  const types = kind === "model" ? (["model:v1", "release:v1"] as const) : (["dataset:v1"] as const);
  const found = await gather(
    types,
    (type): Promise<Claim[]> => claims.read(type, { by: "digest", digest, as: ["subject"] }),
  );
  if (found.every(({ author }) => author === entered.author)) return null;
  const told = await describeClaims(claims, { kind, digest }, entered.author);
  return told.claims.some(({ thing }) => thing.author !== entered.author) ? told : null;
}

/** Return what an entry is about, in its author's words, each linked to the claim that the entry resolves to. */
export async function listAbout(finder: Finder, entry: Entry): Promise<Thing[]> {
  const [claims, claim] = [new Claims(finder), readClaim(entry)];
  const references = claim ? [...listNamed(claim), ...claim.subjects] : [];
  const things = describeEntry(entry).things.map(async (thing) => {
    if (!claim || thing.kind === "run" || thing.author !== null) return thing;
    const what = references.find((one) => has(one, ALGORITHMS[thing.kind], thing.digest));
    const resolved = what && (await resolve(claims, claim, thing.kind, what));
    return resolved ? { ...toThing(meant(resolved)), name: thing.name } : thing;
  });
  return Promise.all(things);
}

/** Return the log indices that claims rest on. */
export function listTold({ claims }: Competing): Pick<Told, "indices">[] {
  return claims.flatMap(({ thing, origins, withdrawals }) => [
    { indices: thing.index === null ? [] : [thing.index] },
    ...origins,
    ...withdrawals,
  ]);
}
