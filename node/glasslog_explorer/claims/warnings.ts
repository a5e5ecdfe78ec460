/**
 * Collect the warnings at the top of a page: withdrawals and key compromise notices. A single third party cannot cause
 * a warning (Q6).
 */

import { type Said, say } from "../sentences.ts";
import { equal, sha256, toHex } from "../verifier/bytes.ts";
import { readLeafOf } from "../verifier/leaves.ts";
import type { Log } from "../verifier/log.ts";
import { about, asLogged, keyOfPart, type Part, toThing } from "./artifact.ts";
import { type Claim, digestOf, distinct, gather, has, inOrder, only, STATEMENT } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { cut, inRow, sinceAndWhy, when } from "./formatting.ts";
import type { Lineage } from "./lineage.ts";
import type { Told } from "./types.ts";

type Notice = Claim<"compromise-notice:v1">;
type Withdrawal = Claim<"withdrawal:v1">;

/** Statements of one author about one thing whose withdrawal is looked for, and the warnings of one kind. */
const STATEMENTS_MAX = 8;
const WARNINGS_MAX = 4;

/** Return the withdrawals that apply to these attestations (Q14), in log order. */
export async function listWithdrawals(claims: Claims, own: readonly Claim[]): Promise<Withdrawal[]> {
  return inOrder(await gather(claims.bound(own, STATEMENTS_MAX), (one) => claims.withdrawing(one)));
}

/** Describe where the author of `own` withdrew a part or its release. A withdrawn result or a corrected error is no warning. */
export async function warnWithdrawn(claims: Claims, part: Part, own: readonly Claim[]): Promise<Told[]> {
  const found = await Promise.all([about(claims, part, "withdrawal:v1", own[0]?.author), listWithdrawals(claims, own)]);
  const ofAuthor = inOrder(found.flat()).filter((one) => one.author === own[0]?.author);
  const told = await gather(claims.bound(ofAuthor, STATEMENTS_MAX), async (withdrawal) => {
    const { said } = withdrawal;
    const id = digestOf(said.target, STATEMENT);
    const target = own.find((one) => id && has(said.target, STATEMENT, one.id)) ?? (await claims.byId(id));
    if (target && !only([target], "model:v1", "dataset:v1", "release:v1").length) return [];
    if (target && !own.some(({ id }) => equal(id, target.id)) && target.author !== withdrawal.author) return [];
    const peers = said.reason === "error" ? own.filter(({ kind }) => kind === (target ?? own[0])?.kind) : [];
    if ((await claims.effective(claims.bound(peers, STATEMENTS_MAX))).length) return [];
    return [describeWithdrawn(part, withdrawal, target?.kind === "release:v1")];
  });
  return told.slice(0, WARNINGS_MAX);
}

export function describeWithdrawn(part: Part, { author, index, said }: Withdrawal, isRelease = false): Told {
  const values = { author, name: cut(toThing(part).name), ...sinceAndWhy(said) };
  return { said: say(isRelease ? "site.claims.withdrawn.release" : "site.claims.withdrawn", values), indices: [index] };
}

/** Return the first withdrawal of each attestation that a lineage cites. A match by digest has none (Q6). */
export function listCitedWithdrawn(claims: Claims, { root, parts, cited }: Lineage) {
  return gather(
    parts.filter((part) => part !== root && cited.has(part)),
    async (part) => {
      const work = part.work ?? part.stated?.[0];
      const [withdrawal] = work ? await claims.withdrawing(work) : [];
      return withdrawal ? [{ part, withdrawal }] : [];
    },
  );
}

/** Describe which sources of a lineage were withdrawn as errors and not corrected, where a reference meant just those. */
export function warnOfErrors(claims: Claims, { edges, cited }: Lineage): Promise<Told[]> {
  const sources = edges.filter(({ target, source }) => cited.has(target) && source.withdrawn?.length);
  return gather(
    distinct(sources, ({ source }) => keyOfPart(source)),
    async ({ source }) => {
      const withdrawals = await listWithdrawals(claims, source.withdrawn ?? []);
      const withdrawal = withdrawals.find(({ said }) => said.reason === "error");
      return withdrawal ? [describeWithdrawn(asLogged(source), withdrawal)] : [];
    },
  );
}

/** Describe the notices that reach any of these entries: of the key's owner, or of f + 1 members. */
export async function warnOfKeys(claims: Claims, log: Log, relied: readonly Claim[]): Promise<Told[]> {
  const signed = await gather(inOrder(relied), async (claim) => {
    const key = await log.authorKey(claim.entry);
    return key ? [{ claim, key: sha256(key), name: toHex(key) }] : [];
  });
  return gather(
    distinct(signed, (one) => one.name),
    async ({ claim: { author }, key, name }) => {
      const found = await claims.mentioning("compromise-notice:v1", key, author);
      const notices = found.filter((one) => has(one.said.key, "sha256", key));
      const areEnough = new Set(notices.map((one) => one.author)).size > log.validators.length - log.quorum;
      const believed = notices.filter((one) => one.said.use === "blocks" && (areEnough || one.author === author));
      const entries = signed.filter((one) => one.name === name).map((one) => one.claim);
      const told = await gather(believed, async (notice) => {
        const late = await gather(entries, async (one) => ((await isAfter(log, one, notice)) ? [one.index] : []));
        const said = inRow(describeNotice(notice, author), say("site.claims.notice.reaches", { count: late.length }));
        return late.length ? [{ said, indices: [notice.index, ...late] }] : [];
      });
      return told.slice(0, WARNINGS_MAX);
    },
  );
}

/** `owner` is whose key it is, or whom the notice names. */
export function describeNotice({ author, said, subjects }: Notice, owner = subjects[0]?.name ?? ""): Said {
  const values = { author, owner: cut(owner), since: when(said.since), cause: say(`site.claims.cause.${said.cause}`) };
  return say(owner === author ? "site.claims.notice.own" : "site.claims.notice", values);
}

async function isAfter(log: Log, { entry }: Claim, { said }: Notice): Promise<boolean> {
  if (said.lastTrustedEntry !== undefined) return readLeafOf("statement", entry.leaf).number > said.lastTrustedEntry;
  return (await log.date(entry.index)).time >= Date.parse(said.since);
}
