/** Assemble the content of a dataset's page: its source, its terms and its users (specs/claims.md, Q5, Q6). */

import type { Finder } from "../search/types.ts";
import { type Said, say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { collect } from "./answers.ts";
import { asLogged, asShown, authorOf, type Part, toThing } from "./artifact.ts";
import { findAsked } from "./attribution.ts";
import { type Claim, only } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims, listTold } from "./competing.ts";
import { growDown, growUp, listIndices } from "./family.ts";
import { listExaminations } from "./findings.ts";
import { callResource, inRow, when } from "./formatting.ts";
import { describeGrant, describeLicences, describeSource, listRights } from "./licences.ts";
import { trace } from "./lineage.ts";
import { warnOfLinks } from "./model.ts";
import { listNames, sayClaim } from "./summaries.ts";
import type { Answer, DatasetStory, Told, Unclaimed } from "./types.ts";
import { warnOfKeys, warnWithdrawn } from "./warnings.ts";

type Stated = Claim<"dataset:v1">;

/** The most sentences in one answer. The rest are counted. */
const LISTED = 12;

/** As `describeModel`, for a dataset. */
export async function describeDataset(
  finder: Finder,
  digest: Uint8Array,
  log: Log,
  publisher?: string,
): Promise<DatasetStory | Unclaimed | null> {
  const claims = new Claims(finder);
  const [found] = await Promise.all([findAsked(claims, "dataset", digest, publisher), claims.cover()]);
  const part = asShown(found);
  const competing = await describeClaims(claims, part, authorOf(part) ?? undefined);
  if (publisher !== undefined && authorOf(part) !== publisher) {
    return competing.claims.length
      ? { publisher, competing, isCut: claims.isCut }
      : describeDataset(finder, digest, log);
  }
  const [first] = only(part.stated ?? [], "dataset:v1");
  if (first === undefined) return null;
  const [answers, lineage, below, examinations, withdrawn, notices] = await Promise.all([
    answer(claims.within(), part, first),
    trace(claims, found),
    growDown(claims, part),
    listExaminations(claims, [part]),
    warnWithdrawn(claims, part, asLogged(found).stated ?? []),
    warnOfKeys(claims, log, [first]),
  ]);
  const warnings = [...withdrawn, ...notices, ...warnOfLinks([part], examinations)];
  const trainedBy = { ...below, branches: below.branches.filter((one) => one.thing.kind === "run") };
  const down = { ...below, branches: below.branches.filter((one) => one.thing.kind !== "run") };
  const up = growUp(lineage);
  const all = new Set([
    ...[...answers, ...warnings, ...listTold(competing)].flatMap((one) => one.indices),
    ...listIndices(up),
    ...listIndices(below),
  ]);
  const indices = [...all].sort((one, other) => one - other);
  return {
    thing: toThing(part),
    competing,
    warnings,
    answers,
    trainedBy,
    up,
    down,
    indices,
    isCut: claims.isCut,
  };
}

/** The log does not know who owns data, so the terms of the claim's author are kept apart from all others'. */
async function answer(claims: Claims, part: Part, first: Stated): Promise<Answer[]> {
  const [licences, rights] = await Promise.all([describeLicences(claims, part), listRights(claims, part)]);
  const grants = rights.map((one) => {
    const grant = describeGrant(part, one);
    return { ...grant, said: inRow(grant.said, sayClaim(one)) };
  });
  const { author } = first;
  const stated = only(part.stated ?? [], "dataset:v1");
  const each = (tell: (one: Stated) => Said | undefined): Told[] =>
    stated.flatMap((one) => [tell(one) ?? []].flat().map((said) => ({ said, indices: [one.index] })));
  const ask = (question: Said, told: Told[]) => collect(question, told, claims.isCut, LISTED);
  return [
    ask(say("site.claims.data.source"), describeOrigin(part, first)),
    ask(say("site.claims.data.licence"), licences),
    ask(
      say("site.claims.data.grants.own", { author }),
      grants.filter((one) => one.isOwn),
    ),
    ask(
      say("site.claims.data.grants"),
      grants.filter((one) => !one.isOwn),
    ),
    ask(say("site.claims.data.reserved"), each(describeReservation)),
    ask(say("site.claims.data.personal"), [...each(describePersonal), ...each(describeConsent)]),
  ];
}

function describeOrigin(part: Part, { author, index, said }: Stated): Told[] {
  const { sources, collected, records, declaredUnverified } = said;
  const more = [
    sources.length > 0 && say("site.claims.data.taken", { author, names: listNames(sources.map(callResource)) }),
    records !== undefined && say("site.claims.data.records", { author, count: records }),
    collected?.end !== undefined &&
      say("site.claims.data.collected", { author, start: when(collected.start), end: when(collected.end) }),
    declaredUnverified.length > 0 && say("site.claims.data.unchecked", { author }),
  ];
  return [...describeSource(part), ...more.flatMap((one) => (one ? [{ said: one, indices: [index] }] : []))];
}

function describeReservation({ author, said: { reservation } }: Stated): Said | undefined {
  if (reservation === undefined) return undefined;
  const where =
    reservation.protocols.length > 0 && say("site.claims.data.looked", { names: listNames(reservation.protocols) });
  return inRow(say(`site.claims.data.reserved.${reservation.reserved}`, { author }), where);
}

function describePersonal({ author, said }: Stated): Said | undefined {
  return said.personalData && say(`site.claims.data.personal.${said.personalData}`, { author });
}

function describeConsent({ author, said: { consent } }: Stated): Said | undefined {
  return consent && say("site.claims.data.ground", { author, ground: say(`site.claims.ground.${consent.basis}`) });
}
