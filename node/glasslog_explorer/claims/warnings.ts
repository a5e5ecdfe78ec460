/**
 * Collect the warnings at the top of a page: withdrawals and key compromise notices. A single third party cannot cause
 * a warning (Q6).
 */

import { type Sentence, say } from "../sentences.ts";
import { equal, sha256, toHex } from "../verifier/bytes.ts";
import { readLeafOf } from "../verifier/leaves.ts";
import type { Log } from "../verifier/log.ts";
import { type Artifact, artifactKey, asLogged, findAttestationsAbout, toArtifactRef } from "./artifact.ts";
import {
  type Claim,
  cites,
  digestOf,
  distinct,
  filterKinds,
  flatMapAsync,
  hasDigest,
  inLogOrder,
  STATEMENT,
} from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { formatDate, joinSentences, truncate, withdrawalValues } from "./formatting.ts";
import type { Lineage } from "./lineage.ts";
import { describeStanding } from "./publishers.ts";
import type { Warning } from "./types.ts";

type Notice = Claim<"compromise-notice:v1">;
type Withdrawal = Claim<"withdrawal:v1">;

/** Limits: one author's attestations of one artifact that are checked for withdrawals, and warnings per kind. */
const STATEMENTS_MAX = 8;
export const WARNINGS_MAX = 4;

/** Return the withdrawals that apply to these attestations (Q14), in log order. */
export async function listWithdrawals(claims: Claims, own: readonly Claim[]): Promise<Withdrawal[]> {
  return inLogOrder(await flatMapAsync(claims.bound(own, STATEMENTS_MAX), (claim) => claims.withdrawing(claim)));
}

/** Describe withdrawals of an artifact or its release by the author of `own`, except results and corrected errors. */
export async function warnWithdrawn(claims: Claims, part: Artifact, own: readonly Claim[]): Promise<Warning[]> {
  const found = await Promise.all([
    findAttestationsAbout(claims, part, "withdrawal:v1", own[0]?.author),
    listWithdrawals(claims, own),
  ]);
  const ofAuthor = inLogOrder(found.flat()).filter((withdrawal) => withdrawal.author === own[0]?.author);
  const sentences = await flatMapAsync(claims.bound(ofAuthor, STATEMENTS_MAX), async (withdrawal) => {
    const { predicate } = withdrawal;
    const id = digestOf(predicate.target, STATEMENT);
    const target = own.find((claim) => cites(predicate.target, claim)) ?? (await claims.byId(id, withdrawal.author));
    if (target && !filterKinds([target], "model:v1", "dataset:v1", "release:v1").length) return [];
    if (target && !own.some(({ id }) => equal(id, target.id)) && target.author !== withdrawal.author) return [];
    const peers = predicate.reason === "error" ? own.filter(({ kind }) => kind === (target ?? own[0])?.kind) : [];
    if ((await claims.effective(claims.bound(peers, STATEMENTS_MAX))).length) return [];
    return [describeWithdrawn(part, withdrawal, target?.kind === "release:v1")];
  });
  return sentences.slice(0, WARNINGS_MAX);
}

export function describeWithdrawn(
  part: Artifact,
  { author, index, predicate }: Withdrawal,
  isRelease = false,
): Warning {
  const values = { author, name: truncate(toArtifactRef(part).name), ...withdrawalValues(predicate) };
  return {
    kind: "withdrawn",
    sentence: say(isRelease ? "site.claims.withdrawn.release" : "site.claims.withdrawn", values),
    indices: [index],
  };
}

export function describeWithdrawnSource(part: Artifact, withdrawal: Withdrawal): Warning {
  return { ...describeWithdrawn(part, withdrawal), kind: "source-withdrawn" };
}

/** Return the first withdrawal of each attestation that a lineage cites. A match by digest has none (Q6). */
export function listCitedWithdrawn(claims: Claims, { root, parts, cited }: Lineage) {
  return flatMapAsync(
    parts.filter((part) => part !== root && cited.has(part)),
    async (part) => {
      const work = part.work ?? part.stated?.[0];
      const [withdrawal] = work ? await claims.withdrawing(work) : [];
      return withdrawal ? [{ part, withdrawal }] : [];
    },
  );
}

/** Describe the lineage's sources that were withdrawn as errors and not corrected, if a reference resolved to them. */
export function warnOfErrors(claims: Claims, { edges, cited }: Lineage): Promise<Warning[]> {
  const sources = edges.filter(({ target, source }) => cited.has(target) && source.withdrawn?.length);
  return flatMapAsync(
    distinct(sources, ({ source }) => artifactKey(source)),
    async ({ source }) => {
      const withdrawals = await listWithdrawals(claims, source.withdrawn ?? []);
      const withdrawal = withdrawals.find(({ predicate }) => predicate.reason === "error");
      return withdrawal ? [describeWithdrawnSource(asLogged(source), withdrawal)] : [];
    },
  );
}

/** Describe doubts about the keys that signed these entries. A publisher's entry does not rest on its sponsor's key. */
export async function warnOfKeys(claims: Claims, log: Log, relied: readonly Claim[]): Promise<Warning[]> {
  const disowned = inLogOrder(relied).flatMap(({ entry, index }) => {
    const sentence = describeStanding(entry);
    return sentence ? [{ kind: "key" as const, sentence, indices: [index, entry.relayed?.disownedAt ?? index] }] : [];
  });
  const ofMembers = relied.filter(({ entry }) => !entry.relayed);
  return [...disowned.slice(0, WARNINGS_MAX), ...(await warnOfNotices(claims, log, ofMembers))];
}

/** Describe the key compromise notices that affect these entries, if from the key's owner or from f + 1 members. */
async function warnOfNotices(claims: Claims, log: Log, relied: readonly Claim[]): Promise<Warning[]> {
  const signed = await flatMapAsync(inLogOrder(relied), async (claim) => {
    const key = await log.authorKey(claim.entry);
    return key ? [{ claim, key: sha256(key), name: toHex(key) }] : [];
  });
  return flatMapAsync(
    distinct(signed, (signature) => signature.name),
    async ({ claim: { author }, key, name }) => {
      const found = await claims.mentioning("compromise-notice:v1", key, author);
      const notices = found.filter((notice) => hasDigest(notice.predicate.key, "sha256", key));
      const areEnough = new Set(notices.map((notice) => notice.author)).size > log.validators.length - log.quorum;
      const credible = notices.filter(
        (notice) => notice.predicate.use === "blocks" && (areEnough || notice.author === author),
      );
      const entries = signed.filter((signature) => signature.name === name).map((signature) => signature.claim);
      const sentences = await flatMapAsync(credible, async (notice) => {
        const late = await flatMapAsync(entries, async (claim) =>
          (await isAfter(log, claim, notice)) ? [claim.index] : [],
        );
        const sentence = joinSentences(
          describeNotice(notice, author),
          say("site.claims.notice.reaches", { count: late.length }),
        );
        return late.length ? [{ kind: "key" as const, sentence, indices: [notice.index, ...late] }] : [];
      });
      return sentences.slice(0, WARNINGS_MAX);
    },
  );
}

/** `owner` is the key's owner, or the member that the notice names. */
export function describeNotice({ author, predicate, subjects }: Notice, owner = subjects[0]?.name ?? ""): Sentence {
  const values = {
    author,
    owner: truncate(owner),
    since: formatDate(predicate.since),
    cause: say(`site.claims.cause.${predicate.cause}`),
  };
  return say(owner === author ? "site.claims.notice.own" : "site.claims.notice", values);
}

async function isAfter(log: Log, { entry }: Claim, { predicate }: Notice): Promise<boolean> {
  if (predicate.lastTrustedEntry !== undefined)
    return readLeafOf("statement", entry.leaf).number > predicate.lastTrustedEntry;
  return (await log.date(entry.index)).time >= Date.parse(predicate.since);
}
