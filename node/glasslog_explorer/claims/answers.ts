/** Answer the standard questions about one model, as `glasslog model assess` does (specs/claims.md, Q6 and Q12). */

import { type Said, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { authorOf, keyOfPart, type Part, toThing } from "./artifact.ts";
import { type Claim, digestOf, distinct, firstThose, gather, only, STATEMENT } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { byWorth, type Examination } from "./findings.ts";
import { call, callPin, cut, describeOrigin, keyOf, sinceAndWhy } from "./formatting.ts";
import { describeGrant, describeLicences, describeSource, listRights } from "./licences.ts";
import { type Edge, type Lineage, listNodes, type Reference } from "./lineage.ts";
import type { Answer, Told } from "./types.ts";

export type Check = Claim<"evaluation:v1" | "finding:v1" | "audit-report:v1" | "replay:v1">;

/** The most items of one kind that an answer lists. The rest are counted. */
const LISTED = 4;

/** Everything read about one model. `first` is the publisher's attestation; `stated` is all authors', in log order. */
export interface Case {
  lineage: Lineage;
  first: Claim;
  stated: Claim[];
  /** The publisher's releases that count (Q14). */
  releases: Claim<"release:v1">[];
  /** The other authors who claim the weights. */
  others: string[];
  /** The withdrawals of the publisher's model and release attestations. */
  withdrawals: Claim<"withdrawal:v1">[];
  /** The first withdrawal of each attestation that the lineage cites. */
  citedWithdrawn: { part: Part; withdrawal: Claim<"withdrawal:v1"> }[];
  replays: Claim<"replay:v1">[];
  /** The thresholds that the evaluations in `stated` refer to, by the evaluation's log index. */
  bars: ReadonlyMap<number, Claim<"evaluation-bar:v1">>;
  /** The withdrawals of results and checks, by their log index. */
  retracted: ReadonlyMap<number, Claim<"withdrawal:v1">>;
  examinations: Examination[];
  rights: Told[];
  isCut: boolean;
}

/** Build an answer from deduplicated sentences. If the log was not read completely, it does not claim "nothing". */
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

export function answerSame({ lineage, first, others, withdrawals, citedWithdrawn }: Case): Answer {
  const { author } = first;
  const takenBack = [
    ...withdrawals.map(({ index, said }) => ({
      index,
      said: say("model.same.withdrawn", { author, ...sinceAndWhy(said) }),
    })),
    ...citedWithdrawn.map(({ part, withdrawal: { author, index, said } }) => ({
      index,
      said: say("model.same.cited-withdrawn", { author, name: cut(toThing(part).name), ...sinceAndWhy(said) }),
    })),
  ].slice(0, LISTED);
  const more = [
    ...(lineage.root.isRootless ? [say("site.claims.by-files")] : []),
    ...(others.length ? [say("model.same.others", { names: { list: others.slice(0, LISTED) } })] : []),
    ...takenBack.map((one) => one.said),
  ];
  const says =
    first.kind === "model:v1"
      ? say("model.same.named", { author, name: cut(first.said.name) })
      : say("model.same.stated", { author });
  const indices = [first, ...takenBack].map((one) => one.index);
  return { question: say("model.same"), says, more, indices, isAnswered: true };
}

/** Return the four standard answers, and a fifth if other models were tested for this model. */
export function answerAll(known: Case): Answer[] {
  const { lineage, examinations, rights, isCut } = known;
  const lookedFor = examinations.filter((one) => keyOfPart(one.reference) === keyOfPart(lineage.root));
  const used = describeTests(lookedFor);
  return [
    answerData(known),
    collect(say("model.right"), rights, isCut),
    collect(say("model.quality"), listResults(known), isCut),
    answerChecked(known),
    ...(used.length ? [collect(say("model.used"), used, isCut)] : []),
  ];
}

/** Describe the licences, sources and grants of a model and its inputs, their own authors' first. */
export async function listTerms(claims: Claims, lineage: Lineage): Promise<Told[]> {
  const terms = await gather(listNodes(lineage), async (part) => {
    if (part.pin && !part.stated?.length) {
      const said = say("model.right.pinned", { name: callPin(part.pin) });
      return [{ said, indices: [part.pin.index], isOwn: true }];
    }
    if (part.kind === "run" || !part.stated?.length) return [];
    const others = lineage.parts.filter((other) => other !== part && keyOfPart(other) === keyOfPart(part));
    const [licences, rights] = await Promise.all([describeLicences(claims, part, others), listRights(claims, part)]);
    return [...licences, ...describeSource(part), ...rights.map((one) => describeGrant(part, one))];
  });
  return firstThose(terms, (one) => one.isOwn);
}

function describeResult({ author, index, said }: Claim<"evaluation:v1">, bar?: Claim<"evaluation-bar:v1">): Said {
  const { value, threshold, passed, dataset } = said;
  const values = { author, metric: cut(said.metric), value, data: callNamed(dataset) };
  if (passed === undefined || threshold === undefined) return say("model.quality.measured", values);
  const fixed = bar !== undefined && bar.index < index && bar.said.threshold === threshold ? ".fixed" : "";
  return say(`model.quality.${passed ? "met" : "missed"}${fixed}`, { ...values, threshold });
}

export function describeReplay({ author, said }: Claim<"replay:v1">): Said {
  return say(`model.replay.${said.outcome}`, { author, count: said.sampled.length, segments: said.segments });
}

/** Describe a finding that has no grade. */
function describeUngraded({ author, said }: Claim<"finding:v1">): Said {
  return say(`model.finding.${said.outcome}`, { author, reference: callNamed(said.reference) });
}

function answerData({ lineage, isCut }: Case): Answer {
  const isRoot = (part: Part) => keyOfPart(part) === keyOfPart(lineage.root);
  const models = lineage.parts.filter(isRoot).flatMap(({ stated }) => only(stated ?? [], "model:v1"));
  const operations = models.flatMap(({ author, index, said }) =>
    said.operations
      .filter(({ name }) => !["tied", "renamed", "part", "adapter"].includes(name)) // which change no number
      .map(({ name, repeated }) => ({
        said: say(`model.made.${repeated}`, { author, what: say(`model.operation.${name}`) }),
        indices: [index],
      })),
  );
  const references = [...lineage.edges, ...lineage.named].filter(({ target }) => target.kind !== "dataset");
  const tell = (areOfRoot: boolean) =>
    references
      .filter((reference) => isRoot(findModel(lineage, reference)) === areOfRoot)
      .flatMap((reference) =>
        "source" in reference ? describeEdge(lineage, reference as Edge) : describeNamed(lineage, reference),
      );
  const told = [...tell(true), ...operations, ...tell(false)];
  const answer = collect(say("model.data"), told, isCut);
  const [first, ...more] = lineage.untrained
    .slice(0, LISTED)
    .map(toThing)
    .map(({ author, name }) => say("model.data.unstated", { author: author ?? "", name: cut(name) }));
  if (first === undefined) return answer;
  return answer.isAnswered ? { ...answer, more: [...answer.more, first, ...more] } : { ...answer, says: first, more };
}

/** Describe an edge in its author's own words, and how the reference was resolved unless it cites an attestation. */
function describeEdge(lineage: Lineage, edge: Edge): Told[] {
  const { source, target, by, basis, authors } = edge;
  if (source.kind === "run") return [];
  const model = findModel(lineage, edge);
  const isRepeated = (other: Edge) => other.target === model && keyOfPart(other.source) === keyOfPart(source);
  if (model !== target && lineage.edges.some(isRepeated)) return []; // the model names the base that its run started from
  const [{ work }, pin] = [source, edge.pin ?? (basis === "pin" ? source.pin : undefined)];
  const name = pin ? callPin(pin) : call(edge.called, source.digest);
  const count = work?.kind === "dataset:v1" && basis !== "digest" ? work.said.records : undefined;
  const origin =
    count !== undefined
      ? say("model.origin.counted", { name, count })
      : describeOrigin(source.kind === "dataset" && !work ? "undescribed" : edge.relation, name);
  const told = describeReference(lineage, edge, origin);
  let said = told;
  if (pin) said = say("model.data.pin", { told });
  else if (basis === "ambiguous")
    said = say("model.data.ambiguous", { told, names: { list: authors.slice(0, LISTED) } });
  else if (basis === "digest" && work)
    said = say("model.data.matched", { told, name: cut(work.said.name), author: work.author });
  return [{ said, indices: [by.index] }];
}

function describeNamed(lineage: Lineage, reference: Reference): Told[] {
  const { relation, called, by } = reference;
  const origin = describeOrigin(relation, called ? cut(called) : say("lineage.unnamed"), true);
  return [{ said: describeReference(lineage, reference, origin), indices: [by.index] }];
}

function describeReference(lineage: Lineage, reference: Reference, origin: Said): Said {
  const name = cut(findModel(lineage, reference).stated?.[0]?.said.name ?? "");
  return say("model.data.stated", { author: reference.by.author, name, origin });
}

/** Return the model that a reference's run gave, if the same author attests that model; else the reference's target. */
function findModel({ edges }: Lineage, { target, by }: Reference): Part {
  const gave = target.kind === "run" ? edges.filter(({ source }) => keyOfPart(source) === keyOfPart(target)) : [];
  return gave.find((edge) => edge.target.stated?.[0]?.author === by.author)?.target ?? target;
}

/** Describe evaluation results: first those that the release cites, then the author's others. */
function listResults(known: Case): Told[] {
  const { first, stated, releases, retracted } = known;
  const ids = releases.flatMap((one) => one.said.evaluations.flatMap((each) => digestOf(each, STATEMENT) ?? []));
  const released = new Set(ids.map(toHex));
  const results = firstThose(only(stated, "evaluation:v1"), (one) => one.author === first.author);
  const ranked = firstThose(results, (one) => released.has(toHex(one.id)));
  return firstThose(ranked, (one) => !retracted.has(one.index)).map((one) => ({
    said: describeCheck(one, known),
    indices: [one.index],
  }));
}

/** Describe others' checks of the model, evidence first. Checks by its own authors are marked as such. */
function answerChecked(known: Case): Answer {
  const { lineage, first, stated, replays, examinations, isCut } = known;
  const owners = new Set([
    ...only(stated, "model:v1", "release:v1").map((one) => one.author),
    ...lineage.parts.filter((part) => part.kind === "run").map(authorOf),
  ]);
  const parts = new Set(lineage.parts.map(keyOfPart));
  const checks = only(stated, "evaluation:v1", "finding:v1", "audit-report:v1");
  const ofOwners = examinations.filter(
    ({ claim, suspect }) => owners.has(claim.author) && keyOfPart(suspect) === keyOfPart(lineage.root),
  );
  const told = [
    ...describeTests(examinations.filter((one) => parts.has(keyOfPart(one.suspect)) && !owners.has(one.claim.author))),
    ...[...replays, ...checks]
      .filter((one) => !owners.has(one.author))
      .map((one) => ({ said: describeCheck(one, known), indices: [one.index] })),
    ...describeTests(ofOwners.filter(({ claim }) => claim.author !== first.author)),
  ];
  const answer = collect(say("model.checked"), told, isCut);
  if (answer.isAnswered) return answer;
  const own = [
    ...replays.slice(0, 1).map((one) => ({
      said: say("model.checked.own", { sentence: describeCheck(one, known) }),
      indices: [one.index],
    })),
    ...describeTests(ofOwners).slice(0, 1),
  ];
  return {
    ...answer,
    says: isCut ? answer.says : say("model.checked.nobody"),
    more: own.map((one) => one.said),
    indices: own.flatMap((one) => one.indices),
  };
}

/** Describe a result or a check, and its withdrawal if there is one. */
export function describeCheck(claim: Check, { bars, retracted }: Case): Said {
  const [told, gone] = [describeOutcome(claim, bars), retracted.get(claim.index)];
  return gone ? say("model.withdrawn", { author: claim.author, told, ...sinceAndWhy(gone.said) }) : told;
}

function describeOutcome(claim: Check, bars: Case["bars"]): Said {
  if (claim.kind === "evaluation:v1") return describeResult(claim, bars.get(claim.index));
  if (claim.kind === "replay:v1") return describeReplay(claim);
  return claim.kind === "finding:v1"
    ? describeUngraded(claim)
    : say("model.checked.reported", { author: claim.author });
}

function describeTests(examinations: readonly Examination[]): Told[] {
  const tests = byWorth(examinations.filter((one) => !one.isTestedLater));
  return tests.map((one) => ({ said: one.brief, indices: [one.claim.index] }));
}

function callNamed({ name, digest = {} }: Claim<"evaluation:v1">["said"]["dataset"]): string {
  return call(name, Object.values(digest)[0]);
}
