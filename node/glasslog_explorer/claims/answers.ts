/** What the log answers about one model, in the sentences of `glasslog assess` (specs/claims.md, Q6 and Q12). */

import { type Said, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { type Claim, digestOf, distinct, firstThose, gather, inOrder, only, STATEMENT } from "./claim.ts";
import { byWorth, type Examination } from "./findings.ts";
import type { Claims } from "./ledger.ts";
import { type Edge, isDescribedLater, type Lineage } from "./lineage.ts";
import { authorOf, keyOfPart, toThing } from "./part.ts";
import { listRights, tellGrant, tellLicences, tellSource } from "./terms.ts";
import type { Answer, Told } from "./types.ts";
import { call, callPin, cut, keyOf, sinceAndWhy } from "./words.ts";

export type Check = Claim<"evaluation:v1" | "finding:v1" | "audit-report:v1" | "replay:v1">;

/** Things of one kind that an answer lists. The others are counted. */
const LISTED = 4;

/** All that was read of one model. `first` stated it first; `stated` is about it, in the order of the log. */
export interface Case {
  lineage: Lineage;
  first: Claim;
  stated: Claim[];
  /** The releases in `stated` that count (Q14). */
  releases: Claim<"release:v1">[];
  withdrawals: Claim<"withdrawal:v1">[];
  replays: Claim<"replay:v1">[];
  /** What the evaluations in `stated` answer, by their log index. */
  bars: ReadonlyMap<number, Claim<"evaluation-bar:v1">>;
  /** What took results and checks back, by their log index. */
  retracted: ReadonlyMap<number, Claim<"withdrawal:v1">>;
  examinations: Examination[];
  rights: Told[];
  isCut: boolean;
}

/** Return the answer that some sentences make, each once. Of what was not read whole, it does not say "nothing". */
export function collect(question: Said, told: readonly Told[], isCut: boolean, most = LISTED): Answer {
  const all = distinct(told, (one) => keyOf(one.said));
  const [says, ...more] = all.slice(0, most).map((one) => one.said);
  if (says === undefined) {
    return { question, says: say(isCut ? "site.claims.unread" : "model.silent"), more, indices: [], isAnswered: false };
  }
  if (all.length > most) more.push(say(isCut ? "site.claims.more" : "model.more", { count: all.length - most }));
  const indices = [...new Set(all.slice(0, most).flatMap((one) => one.indices))].sort((one, other) => one - other);
  return { question, says, more, indices, isAnswered: true };
}

export function answerSame({ lineage, first, stated, withdrawals }: Case): Answer {
  const { author } = first;
  const others = [...new Set(only(stated, "model:v1").map((one) => one.author))].filter((one) => one !== author);
  const takenBack = firstThose(inOrder(withdrawals), (one) => one.author === author).slice(0, LISTED);
  const more = [
    ...(lineage.root.isRootless ? [say("site.claims.by-files")] : []),
    ...(others.length ? [say("model.same.others", { names: { list: others.slice(0, LISTED) } })] : []),
    ...takenBack.map((one) => say("model.same.withdrawn", { author: one.author, ...sinceAndWhy(one.said) })),
  ];
  const says =
    first.kind === "model:v1"
      ? say("model.same.named", { author, name: cut(first.said.name) })
      : say("model.same.stated", { author });
  const indices = [first, ...takenBack].map((one) => one.index);
  return { question: say("model.same"), says, more, indices, isAnswered: true };
}

/** Return the four answers, and a fifth where somebody looked for the model in others. */
export function answerAll(known: Case): Answer[] {
  const { lineage, examinations, rights, isCut } = known;
  const lookedFor = examinations.filter((one) => keyOfPart(one.reference) === keyOfPart(lineage.root));
  const used = tellTests(lookedFor);
  return [
    answerData(known),
    collect(say("model.right"), rights, isCut),
    collect(say("model.quality"), listResults(known), isCut),
    answerChecked(known),
    ...(used.length ? [collect(say("model.used"), used, isCut)] : []),
  ];
}

/** Tell licences, sources and grants of a model and of what went into it: by their own authors first. */
export async function listTerms(claims: Claims, { parts, own }: Lineage): Promise<Told[]> {
  const stated = parts.filter((part) => part.kind !== "run" && (authorOf(part) !== null || part.pin));
  const terms = await gather(stated, async (part) => {
    if (part.pin && authorOf(part) === null) {
      const indices = own.filter((edge) => edge.pin === part.pin).map((edge) => edge.by.index);
      return [{ said: say("model.right.pinned", { name: callPin(part.pin) }), indices, isOwn: true }];
    }
    const [licences, rights] = await Promise.all([tellLicences(claims, part), listRights(claims, part)]);
    return [...licences, ...tellSource(part), ...rights.map((one) => tellGrant(part, one))];
  });
  return firstThose(terms, (one) => one.isOwn);
}

function tellResult({ author, index, said }: Claim<"evaluation:v1">, bar?: Claim<"evaluation-bar:v1">): Said {
  const { value, threshold, passed, dataset } = said;
  const values = { author, metric: cut(said.metric), value, data: callNamed(dataset) };
  if (passed === undefined || threshold === undefined) return say("model.quality.measured", values);
  const fixed = bar !== undefined && bar.index < index && bar.said.threshold === threshold ? ".fixed" : "";
  return say(`model.quality.${passed ? "met" : "missed"}${fixed}`, { ...values, threshold });
}

export function tellReplay({ author, said }: Claim<"replay:v1">): Said {
  return say(`model.replay.${said.outcome}`, { author, count: said.sampled.length, segments: said.segments });
}

/** Tell a finding that has no grade. */
function tellUngraded({ author, said }: Claim<"finding:v1">): Said {
  return say(`model.finding.${said.outcome}`, { author, reference: callNamed(said.reference) });
}

function answerData({ lineage, isCut }: Case): Answer {
  const operations = only(lineage.root.stated ?? [], "model:v1").flatMap(({ author, index, said }) =>
    said.operations
      .filter(({ name }) => !["tied", "renamed", "part", "adapter"].includes(name)) // which change no number
      .map(({ name, repeated }) => ({
        said: say(`model.made.${repeated}`, { author, what: say(`model.operation.${name}`) }),
        indices: [index],
      })),
  );
  const told = [...lineage.own.flatMap(tellEdge), ...operations, ...lineage.added.flatMap(tellEdge)];
  const answer = collect(say("model.data"), told, isCut);
  const [first, ...more] = lineage.untrained
    .slice(0, LISTED)
    .map((one) => say("model.data.unknown", { name: cut(toThing(one).name) }));
  if (first === undefined) return answer;
  return answer.isAnswered ? { ...answer, more: [...answer.more, first, ...more] } : { ...answer, says: first, more };
}

function tellEdge(edge: Edge): Told[] {
  const { source, target, by } = edge;
  const [first] = source.stated ?? [];
  const isLater = isDescribedLater(edge);
  const name = call(isLater || source.stated === null ? edge.called : first?.said.name, source.digest);
  const [values, indices] = [{ author: by.author, name }, [by.index]];
  if (edge.pin && target.kind !== "dataset") {
    return [{ said: say("model.data.pinned", { author: by.author, name: callPin(edge.pin) }), indices }];
  }
  if (source.kind === "model" && target.kind !== "dataset") return [{ said: say("model.data.base", values), indices }];
  if (source.kind !== "dataset" || target.kind !== "run") return [];
  if (source.stated?.length === 0) return [{ said: say("model.data.undescribed", values), indices }];
  const count = first?.kind === "dataset:v1" && !isLater ? first.said.records : undefined;
  return [
    {
      said: count === undefined ? say("model.data.named", values) : say("model.data.counted", { ...values, count }),
      indices,
    },
  ];
}

/** Tell what was measured: first what its author released it on, then its other results. */
function listResults(known: Case): Told[] {
  const { first, stated, retracted } = known;
  const releases = known.releases.filter((one) => one.author === first.author);
  const ids = releases.flatMap((one) => one.said.evaluations.flatMap((each) => digestOf(each, STATEMENT) ?? []));
  const released = new Set(ids.map(toHex));
  const results = firstThose(only(stated, "evaluation:v1"), (one) => one.author === first.author);
  const ranked = firstThose(results, (one) => released.has(toHex(one.id)));
  return firstThose(ranked, (one) => !retracted.has(one.index)).map((one) => ({
    said: tellCheck(one, known),
    indices: [one.index],
  }));
}

/** Tell what others did to check the model, evidence first. What its owners repeated is called theirs. */
function answerChecked(known: Case): Answer {
  const { lineage, stated, replays, examinations, isCut } = known;
  const owners = new Set([
    ...only(stated, "model:v1", "release:v1").map((one) => one.author),
    ...lineage.runs.map(authorOf),
  ]);
  const parts = new Set(lineage.parts.map(keyOfPart));
  const checks = only(stated, "evaluation:v1", "finding:v1", "audit-report:v1");
  const told = [
    ...tellTests(examinations.filter((one) => parts.has(keyOfPart(one.suspect)) && !owners.has(one.claim.author))),
    ...[...replays, ...checks]
      .filter((one) => !owners.has(one.author))
      .map((one) => ({ said: tellCheck(one, known), indices: [one.index] })),
  ];
  const answer = collect(say("model.checked"), told, isCut);
  if (answer.isAnswered) return answer;
  const own = replays.slice(0, 1);
  const more = own.map((one) => say("model.checked.own", { sentence: tellCheck(one, known) }));
  return {
    ...answer,
    says: isCut ? answer.says : say("model.checked.nobody"),
    more,
    indices: own.map((one) => one.index),
  };
}

/** Tell a result or a check, and where its author took it back. */
export function tellCheck(claim: Check, { bars, retracted }: Case): Said {
  const [told, gone] = [tellOutcome(claim, bars), retracted.get(claim.index)];
  return gone ? say("model.withdrawn", { author: claim.author, told, ...sinceAndWhy(gone.said) }) : told;
}

function tellOutcome(claim: Check, bars: Case["bars"]): Said {
  if (claim.kind === "evaluation:v1") return tellResult(claim, bars.get(claim.index));
  if (claim.kind === "replay:v1") return tellReplay(claim);
  return claim.kind === "finding:v1" ? tellUngraded(claim) : say("model.checked.reported", { author: claim.author });
}

function tellTests(examinations: readonly Examination[]): Told[] {
  const tests = byWorth(examinations.filter((one) => !one.isTestedLater));
  return tests.map((one) => ({ said: one.brief, indices: [one.claim.index] }));
}

function callNamed({ name, digest = {} }: Claim<"evaluation:v1">["said"]["dataset"]): string {
  return call(name, Object.values(digest)[0]);
}
