/** Identify a file or digest: find the models and datasets that have it, and their authors (Q6, Q9). */

import type { Finder, Found, Query } from "../search/types.ts";
import { say } from "../sentences.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import { keyOfPart, type Part, partOf, readWork, toThing, type Work, weigh } from "./artifact.ts";
import { ALGORITHMS, distinct, firstThose, gather, has, inOrder } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims } from "./competing.ts";
import { cut, keyOf } from "./formatting.ts";
import { TYPE_PREFIX } from "./predicate-parser.ts";
import type { Competing, Identified, Told } from "./types.ts";
import { warnWithdrawn } from "./warnings.ts";

/** Limits: the entries read per digest, of any type and then of each of the two types, and the results shown. */
const HITS_MAX = 8;
const THINGS_MAX = 8;

interface Match {
  work: Work;
  part: Part;
  by: Uint8Array;
  isPart: boolean;
}

/** One round of look-ups finds the statements, and a second one what was withdrawn. */
export async function identify(finder: Finder, digests: Uint8Array[]): Promise<Identified> {
  const claims = new Claims(finder);
  const sought = await Promise.all(distinct(digests, toHex).map((digest) => findEntries(claims, digest)));
  const entries = inOrder(sought.flatMap((one) => one.entries));
  const found = entries.flatMap((entry) => match(readWork(entry), digests));
  const effective = found.length > 1 ? await claims.effective(found.map(({ work }) => work)) : [];
  const ranked = firstThose(found, ({ work }) => effective.includes(work));
  const matches = claims.bound(
    distinct(ranked, ({ work, part }) => `${keyOfPart(part)} ${work.author}`),
    THINGS_MAX,
    (one) => !one.isPart,
  );
  const [first] = matches;
  const competing = first ? await describeClaims(claims, first.part, first.work.author) : null;
  // Beside another author's claim, a withdrawal is shown within its own author's claim, and does not head the answer.
  const isAlone = ({ part, work }: Match) =>
    !first ||
    !equal(part.digest, first.part.digest) ||
    competing?.claims.every(({ thing }) => thing.author === work.author);
  const withdrawn = await gather(matches.filter(isAlone), ({ part, work }) => warnWithdrawn(claims, part, [work]));
  const warnings = [...(first && competing ? warnOfListing(first, matches, competing) : []), ...withdrawn];
  const told = new Set(matches.map(({ work }) => work.index));
  return {
    things: matches.map(({ part, by, isPart }) => ({ ...toThing(part), by, isPart })),
    competing,
    warnings: distinct(warnings, (one) => keyOf(one.said)),
    others: entries.filter((entry) => !told.has(entry.index)),
    hasMore: sought.some((one) => one.hasMore),
    isCut: claims.isCut,
  };
}

/** However many other entries have the digest, the first statements of models and datasets are among these. */
async function findEntries(claims: Claims, digest: Uint8Array): Promise<Found> {
  const query: Query = { by: "digest", digest, as: ["subject", "mention", "id"] };
  const any = await claims.find(query, { most: HITS_MAX });
  if (!any.hasMore) return any;
  const narrowed = await gather(["model:v1", "dataset:v1"], async (kind) => {
    const typed = { ...query, type: TYPE_PREFIX + kind };
    const all = await claims.find(typed, { most: HITS_MAX });
    // Many may have named it as their source before it was stated itself.
    const stating = all.hasMore ? await claims.find({ ...typed, as: ["subject"] }, { most: HITS_MAX }) : all;
    if (stating.hasMore) claims.cut();
    return [...all.entries, ...stating.entries];
  });
  return { entries: [...any.entries, ...narrowed], hasMore: true };
}

function match(work: Work | null, digests: readonly Uint8Array[]): Match[] {
  if (work === null) return [];
  const stated = partOf(work);
  const root = digests.find((digest) => work.subjects.some((one) => has(one, ALGORITHMS[stated.kind], digest)));
  const whole = root ?? digests.find((digest) => equal(digest, work.id) || weigh(work, digest) === "whole");
  const by = whole ?? digests.find((digest) => weigh(work, digest) === "part");
  return by ? [{ work, part: { ...stated, digest: root ?? stated.digest }, by, isPart: by !== whole }] : [];
}

/** Anybody can list a file beside any weights. Describe if other authors of these weights were not found to list it. */
function warnOfListing({ work, part, by }: Match, matches: readonly Match[], { claims }: Competing): Told[] {
  const listing = matches
    .filter((match) => keyOfPart(match.part) === keyOfPart(part))
    .map((match) => match.work.author);
  const others = claims.flatMap(({ thing }) => thing.author ?? []).filter((author) => !listing.includes(author));
  if (equal(by, part.digest) || equal(by, work.id) || !others.length) return [];
  const values = { author: work.author, name: cut(work.said.name), names: { list: others } };
  return [{ said: say("site.claims.others-word", values), indices: [work.index] }];
}
