/** Present weighed results as flags, and the links that flag nothing as remarks (Q17, Z10). */

import { say } from "../sentences.ts";
import { findAddress } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { flatMapAsync, prioritize } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { LoggedWork } from "./declared-bases.ts";
import { isQuoted } from "./examiners.ts";
import type { WeighedFinding } from "./finding-weighing.ts";
import { examine } from "./findings.ts";
import { joinSentences, truncate } from "./formatting.ts";
import {
  describeLink,
  describeWeighedReplay,
  explainWeight,
  markFormer,
  summarizeWeighed,
} from "./result-sentences.ts";
import { flags, type WeighedResults } from "./result-weighing.ts";
import type { Warning } from "./types.ts";

export async function flagResults(claims: Claims, results: WeighedResults): Promise<Warning[]> {
  const links = await flatMapAsync(results.findings.filter(flags), (finding) => toWarning(claims, results, finding));
  const diverged = results.replays.filter(flags).map((replay): Warning => {
    const { author, predicate } = replay.run;
    const told = joinSentences(describeWeighedReplay(replay), markFormer(results, replay));
    const sentence = say("model.checked.run", { name: truncate(predicate.name), author, sentence: told });
    return { kind: "diverged", level: "warning", sentence, indices: [replay.claim.index] };
  });
  return [...links, ...diverged];
}

/** Describe the work's own links that do not flag it, examiners' first. Each leads to the other work's page. */
export function describeOtherLinks(claims: Claims, results: WeighedResults): Promise<Warning[]> {
  const own = results.findings.filter((each) => each.work === results.work && each.weight !== "itself" && !flags(each));
  const ranked = prioritize(
    own,
    (each) => !isQuoted(each),
    ({ grade }) => grade === "evidence",
  );
  return flatMapAsync(ranked, (finding) => toWarning(claims, results, finding));
}

async function toWarning(claims: Claims, results: WeighedResults, finding: WeighedFinding): Promise<Warning[]> {
  const { claim, grade, earlier, later } = finding;
  if (grade === "nothing" || claim.kind === "finding:v1") return [];
  const remarks = [markFormer(results, finding), explainWeight(finding)].filter((remark) => !!remark);
  const others = [later, earlier].filter((work) => work !== results.work).flatMap((work) => toPageRef(finding, work));
  const warning: Warning = {
    kind: grade,
    level: grade === "evidence" && flags(finding) ? "warning" : "note",
    sentence: joinSentences(describeLink(finding), ...remarks),
    indices: [claim.index],
    ...(others[0] && { thing: others[0] }),
  };
  const link = summarizeWeighed(finding);
  if (!link) return [warning];
  const facts = [...(await examine(claims.apart(), claim, true)).facts, say("site.claims.no-verdict")];
  const isOrdered = !finding.key && finding.weight === "counts";
  const order = isOrdered ? say("site.finding.earlier", { name: earlier.name }) : null;
  return [{ ...warning, link: { ...link, caveats: [...link.caveats, ...remarks], facts, others, order } }];
}

/** Refer to a work's page. A model has one even if nobody claims it, but a dataset does not. */
function toPageRef({ test }: WeighedFinding, { kind, digest, name, author, entry }: LoggedWork): ArtifactRef[] {
  if (!digest.length || (!entry && test === "overlap")) return [];
  const address = entry && findAddress(entry);
  return [{ kind, digest, name, author: author ?? null, index: entry?.index ?? null, ...(address && { address }) }];
}
