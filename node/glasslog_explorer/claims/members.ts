/** Describe a member: its own profile, notices and evidence against it, and alerts for institutes (Q6, V8). */

import type { Finder, Query } from "../search/types.ts";
import { say } from "../sentences.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import { type Claim, digestOf, flatMapAsync, inLogOrder, prioritize, STATEMENT } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeEvidence, EVIDENCE_TYPE } from "./entry.ts";
import { worstOutcome } from "./examiner-checks.ts";
import { examine } from "./findings.ts";
import { displayName, joinSentences, withdrawalValues } from "./formatting.ts";
import { GRADED, gradeLogged } from "./grading.ts";
import { type Kind, TYPE_PREFIX } from "./predicate-parser.ts";
import { describeReplay } from "./result-sentences.ts";
import { describeNotice, summarizeClaim } from "./summaries.ts";
import type { CitedSentence, LabPage } from "./types.ts";
import { listStanding } from "./withdrawals.ts";

const NEWEST = { most: 16, newestFirst: true };
/** The number of recent replays and findings that are scanned for alerts. */
const SIFTED_MAX = 48;

export async function describeLab(finder: Finder, name: string): Promise<LabPage> {
  const claims = new Claims(finder);
  const [by, named]: [Query, Query] = [
    { by: "author", author: name },
    { by: "name", text: name },
  ];
  const [selves, own, others, evidence] = await Promise.all([
    claims.apart().read("author:v1", by, { most: 4, newestFirst: true }),
    sponsorOf(name) ? [] : claims.read("compromise-notice:v1", by, NEWEST),
    claims.read("compromise-notice:v1", named, NEWEST),
    findEvidence(claims, named, NEWEST.most, name),
    claims.cover(),
  ]);
  const notices = inLogOrder([...own, ...others])
    .filter((notice) => notice.subjects[0]?.name === name)
    .reverse();
  return {
    about: selves.map((profile, place) => ({
      sentence: place ? say("site.claims.earlier", { text: summarizeClaim(profile) }) : summarizeClaim(profile),
      indices: [profile.index],
    })),
    notices: prioritize(notices, (notice) => notice.author === name).map(describeDoubt),
    evidence,
    isCut: claims.isCut,
  };
}

/** Return alerts, newest first. A final sentence says if older replays or findings were not scanned. */
export async function listAlerts(finder: Finder, limit: number): Promise<CitedSentence[]> {
  const claims = new Claims(finder);
  const sifting = claims.apart();
  const newest = <K extends Kind>(from: Claims, kind: K, count: number) =>
    from.read(kind, { by: "type", type: TYPE_PREFIX + kind }, { most: count, newestFirst: true });
  const [notices, withdrawals, evidence, replays, findings] = await Promise.all([
    newest(claims, "compromise-notice:v1", limit),
    newest(claims, "withdrawal:v1", limit),
    findEvidence(claims, { by: "type", type: EVIDENCE_TYPE }, limit),
    newest(sifting, "replay:v1", Math.max(limit, SIFTED_MAX)),
    flatMapAsync(GRADED, (kind) => newest(sifting, kind, Math.max(limit, SIFTED_MAX))),
    claims.cover(),
  ]);
  const strong = findings.filter((finding) => gradeLogged(finding).grade === "evidence");
  const failed = replays.filter((replay) => worstOutcome(replay.predicate) === "diverged");
  const [examined, diverged] = await Promise.all([
    flatMapAsync(claims.bound(strong, limit), async (finding) => {
      const { grade, brief } = await examine(claims, finding);
      return grade === "evidence" ? [{ sentence: brief, indices: [finding.index] }] : [];
    }),
    listStanding(claims, claims.bound(failed, limit)),
  ]);
  const alerts = [
    ...notices.map(describeDoubt),
    ...(await Promise.all(withdrawals.map((withdrawal) => describeWithdrawal(claims, withdrawal)))),
    ...evidence,
    ...diverged.map((replay) => ({ sentence: describeReplay(replay), indices: [replay.index] })),
    ...examined,
  ].sort((sentence, other) => (other.indices[0] ?? 0) - (sentence.indices[0] ?? 0));
  const isShort = sifting.isCut || (claims.isCut && alerts.length < limit);
  return [...alerts.slice(0, limit), ...(isShort ? [{ sentence: say("site.claims.older"), indices: [] }] : [])];
}

async function findEvidence(claims: Claims, query: Query, most: number, accused?: string): Promise<CitedSentence[]> {
  const { entries, hasMore } = await claims.find({ ...query, type: EVIDENCE_TYPE }, { most, newestFirst: true });
  if (hasMore) claims.cut();
  return entries.flatMap(({ author, index, statement }) => {
    const isRelevant = statement !== null && (accused === undefined || statement.predicate.accused === accused);
    const sentence = isRelevant && describeEvidence(author.name, statement);
    return sentence ? [{ sentence, indices: [index] }] : [];
  });
}

function describeDoubt(notice: Claim<"compromise-notice:v1">): CitedSentence {
  const isOwn = notice.subjects[0]?.name === notice.author;
  return {
    sentence: joinSentences(describeNotice(notice), !isOwn && say("site.claims.notice.others")),
    indices: [notice.index],
  };
}

/** The name comes from the target, because `attest withdrawal` calls its own subject "withdrawn" by default. */
async function describeWithdrawal(claims: Claims, withdrawal: Claim<"withdrawal:v1">): Promise<CitedSentence> {
  const { author, index, predicate } = withdrawal;
  const target = await claims.byId(digestOf(predicate.target, STATEMENT), author);
  const [subject] = (target ?? withdrawal).subjects;
  const name = displayName(subject?.name || predicate.target.name, Object.values(subject?.digest ?? {})[0]);
  const sentence = say("site.claims.withdrawn.any", { author, name, ...withdrawalValues(predicate) });
  return { sentence: joinSentences(sentence, say("site.claims.said.own-only", { author })), indices: [index] };
}
