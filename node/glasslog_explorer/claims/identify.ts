/** Identify a file or digest: find the models and datasets that have it, and their authors (Q6, Q9). */

import type { Finder, Query, SearchResult } from "../search/types.ts";
import { say } from "../sentences.ts";
import { equal, toHex } from "../verifier/bytes.ts";
import {
  type Artifact,
  type ArtifactClaim,
  artifactKey,
  artifactOf,
  classifyDigest,
  readArtifactClaim,
  toArtifactRef,
} from "./artifact.ts";
import { ALGORITHMS, distinct, flatMapAsync, idsOf, inLogOrder, isAbout, prioritize } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims } from "./competing.ts";
import { truncate } from "./formatting.ts";
import { TYPE_PREFIX } from "./predicate-parser.ts";
import type { CitedSentence, CompetingClaims, Identification } from "./types.ts";
import { digestVariant, hasVariant } from "./weights-identity.ts";

/** Limits: the entries read per digest, of any type and then of each of the two types, and the results shown. */
const HITS_MAX = 8;
const THINGS_MAX = 8;

interface Match {
  work: ArtifactClaim;
  part: Artifact;
  by: Uint8Array;
  isPart: boolean;
}

/** Return the models and datasets that have any of these digests. */
export async function identify(finder: Finder, digests: Uint8Array[]): Promise<Identification> {
  const claims = new Claims(finder);
  const sought = distinct([...digests, ...digests.map(digestVariant)], toHex);
  const search = async (from?: string) => {
    const results = await Promise.all(sought.map((digest) => findEntries(claims, digest, from)));
    const entries = inLogOrder(results.flatMap((hits) => hits.entries));
    return {
      entries,
      hasMore: results.some((hits) => hits.hasMore),
      found: entries.flatMap((entry) => matchEntry(readArtifactClaim(entry), digests)),
    };
  };
  // The first publisher stands for a digest, and only if no member attested it (PB11).
  const logged = await search();
  const isMixed = logged.entries.some(({ relayed, rejection }) => relayed || rejection);
  const ofMembers = isMixed ? await search("members") : logged;
  const ofPublishers = !ofMembers.found.length && (isMixed || logged.hasMore) ? await search("publishers") : null;
  const { found } = ofPublishers ?? ofMembers;
  const entries = [...ofMembers.entries, ...(ofPublishers?.entries ?? [])];
  const effective = found.length > 1 ? await claims.effective(found.map(({ work }) => work)) : [];
  const ranked = prioritize(found, ({ work }) => effective.includes(work)).filter(
    ({ work }, _, [first]) => !ofPublishers || work.author === first?.work.author,
  );
  const matches = claims.bound(
    distinct(ranked, ({ work, part }) => `${artifactKey(part)} ${work.author}`),
    THINGS_MAX,
    (match) => !match.isPart,
  );
  const [first] = matches;
  if (first) claims.rememberFiles(first.work);
  const competing = first ? await describeClaims(claims, first.part, first.work.author) : null;
  const seen = new Set(matches.map(({ work }) => work.index));
  return {
    things: matches.map(({ part, by, isPart }) => ({ ...toArtifactRef(part), by, isPart })),
    competing,
    warnings: first && competing ? warnOfListing(first, matches, competing) : [],
    others: entries.filter((entry) => !seen.has(entry.index)),
    hasMore: ofMembers.hasMore || !!ofPublishers?.hasMore,
    isCut: claims.isCut,
  };
}

/** Include the first model and dataset attestations, however many other entries have the digest. */
async function findEntries(claims: Claims, digest: Uint8Array, from?: string): Promise<SearchResult> {
  const query: Query = { by: "digest", digest, as: ["subject", "mention", "id"], from };
  const view = claims.apart().ofRelatives();
  const any = await view.find(query, { most: HITS_MAX });
  if (!any.hasMore) return any;
  const narrowed = await flatMapAsync(["model:v1", "dataset:v1"], async (kind) => {
    const typed = { ...query, type: TYPE_PREFIX + kind };
    const all = await view.find(typed, { most: HITS_MAX });
    // Many entries may have cited the digest as a source before it was attested.
    const attesting = all.hasMore ? await claims.find({ ...typed, as: ["subject"] }, { most: HITS_MAX }) : all;
    if (attesting.hasMore) claims.cut();
    return [...all.entries, ...attesting.entries];
  });
  return { entries: [...any.entries, ...narrowed], hasMore: true };
}

function matchEntry(work: ArtifactClaim | null, digests: readonly Uint8Array[]): Match[] {
  if (work === null) return [];
  const stated = artifactOf(work);
  const root = digests.find((digest) => isAbout(work, ALGORITHMS[stated.kind], digest));
  // A files digest leaves out the configuration, so one file with that digest may still be only a part of the model.
  const whole =
    (work.filesDigest ? undefined : root) ??
    digests.find((digest) => idsOf(work).some((id) => equal(digest, id)) || classifyDigest(work, digest) === "whole");
  const variant = work.kind === "model:v1" ? digests.find((digest) => hasVariant(work, digest)) : undefined;
  const by = whole ?? digests.find((digest) => classifyDigest(work, digest) === "part") ?? variant;
  return by ? [{ work, part: { ...stated, digest: root ?? stated.digest }, by, isPart: by !== whole }] : [];
}

/** Anybody can list a file beside any weights. Describe if other authors of these weights were not found to list it. */
function warnOfListing(
  { work, part, by }: Match,
  matches: readonly Match[],
  { claims }: CompetingClaims,
): CitedSentence[] {
  const listing = matches
    .filter((match) => artifactKey(match.part) === artifactKey(part))
    .map((match) => match.work.author);
  const others = claims.flatMap(({ thing }) => thing.author ?? []).filter((author) => !listing.includes(author));
  if (equal(by, part.digest) || equal(by, work.id) || !others.length) return [];
  const values = { author: work.author, name: truncate(work.predicate.name), names: { list: others } };
  return [{ sentence: say("site.claims.others-word", values), indices: [work.index] }];
}
