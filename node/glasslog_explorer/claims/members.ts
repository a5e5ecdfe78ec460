/** Describe a member: its own profile, notices and evidence against it, and alerts for institutes (Q6, V8). */

import type { Finder, Query } from "../search/types.ts";
import { say } from "../sentences.ts";
import { describeReplay } from "./answers.ts";
import { type Claim, firstThose, gather, inOrder } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeEvidence, EVIDENCE_TYPE } from "./entry.ts";
import { examine } from "./findings.ts";
import { call, inRow, sinceAndWhy } from "./formatting.ts";
import { workOut } from "./grading.ts";
import { type Kind, TYPE_PREFIX } from "./predicate-parser.ts";
import { sayClaim } from "./summaries.ts";
import type { LabStory, Told } from "./types.ts";
import { describeNotice } from "./warnings.ts";

const NEWEST = { most: 16, newestFirst: true };
/** The newest replays and findings that are looked through for alerts. */
const SIFTED_MAX = 48;

export async function describeLab(finder: Finder, name: string): Promise<LabStory> {
  const claims = new Claims(finder);
  const [by, named]: [Query, Query] = [
    { by: "author", author: name },
    { by: "name", text: name },
  ];
  const [selves, own, others, evidence] = await Promise.all([
    claims.apart().read("author:v1", by, { most: 4, newestFirst: true }),
    claims.read("compromise-notice:v1", by, NEWEST),
    claims.read("compromise-notice:v1", named, NEWEST),
    findEvidence(claims, named, NEWEST.most, name),
    claims.cover(),
  ]);
  const notices = inOrder([...own, ...others])
    .filter((one) => one.subjects[0]?.name === name)
    .reverse();
  return {
    about: selves.map((one, place) => ({
      said: place ? say("site.claims.earlier", { text: sayClaim(one) }) : sayClaim(one),
      indices: [one.index],
    })),
    notices: firstThose(notices, (one) => one.author === name).map(describeDoubt),
    evidence,
    isCut: claims.isCut,
  };
}

/** Return the newest first. Where older replays or findings were not looked through, a last sentence says so. */
export async function listAlerts(finder: Finder, most: number): Promise<Told[]> {
  const claims = new Claims(finder);
  const sifting = claims.apart();
  const newest = <K extends Kind>(from: Claims, kind: K, count: number) =>
    from.read(kind, { by: "type", type: TYPE_PREFIX + kind }, { most: count, newestFirst: true });
  const [notices, withdrawals, evidence, replays, findings] = await Promise.all([
    newest(claims, "compromise-notice:v1", most),
    newest(claims, "withdrawal:v1", most),
    findEvidence(claims, { by: "type", type: EVIDENCE_TYPE }, most),
    newest(sifting, "replay:v1", Math.max(most, SIFTED_MAX)),
    newest(sifting, "finding:v2", Math.max(most, SIFTED_MAX)),
    claims.cover(),
  ]);
  const strong = findings.filter((one) => workOut(one.said).grade === "evidence");
  const failed = replays.filter((one) => one.said.outcome === "diverged");
  const [examined, diverged] = await Promise.all([
    gather(claims.bound(strong, most), async (one) => {
      const { grade, brief } = await examine(claims, one);
      return grade === "evidence" ? [{ said: brief, indices: [one.index] }] : [];
    }),
    gather(claims.bound(failed, most), async (one) =>
      (await claims.withdrawing(one)).length ? [] : [{ said: describeReplay(one), indices: [one.index] }],
    ),
  ]);
  const alerts = [
    ...notices.map(describeDoubt),
    ...withdrawals.map(describeWithdrawal),
    ...evidence,
    ...diverged,
    ...examined,
  ].sort((one, other) => (other.indices[0] ?? 0) - (one.indices[0] ?? 0));
  const isShort = sifting.isCut || (claims.isCut && alerts.length < most);
  return [...alerts.slice(0, most), ...(isShort ? [{ said: say("site.claims.older"), indices: [] }] : [])];
}

async function findEvidence(claims: Claims, query: Query, most: number, accused?: string): Promise<Told[]> {
  const { entries, hasMore } = await claims.find({ ...query, type: EVIDENCE_TYPE }, { most, newestFirst: true });
  if (hasMore) claims.cut();
  return entries.flatMap(({ author, index, statement }) => {
    const isWanted = statement !== null && (accused === undefined || statement.predicate.accused === accused);
    const said = isWanted && describeEvidence(author.name, statement);
    return said ? [{ said, indices: [index] }] : [];
  });
}

function describeDoubt(notice: Claim<"compromise-notice:v1">): Told {
  const isOwn = notice.subjects[0]?.name === notice.author;
  return { said: inRow(describeNotice(notice), !isOwn && say("site.claims.notice.others")), indices: [notice.index] };
}

function describeWithdrawal({ author, index, said, subjects: [subject] }: Claim<"withdrawal:v1">): Told {
  const name = call(subject?.name || said.target.name, Object.values(subject?.digest ?? {})[0]);
  const told = say("site.claims.withdrawn.any", { author, name, ...sinceAndWhy(said) });
  return { said: inRow(told, say("site.claims.said.own-only", { author })), indices: [index] };
}
