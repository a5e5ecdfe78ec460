/** Summarise one attestation in a sentence or two, in the same words as a report (specs/report.md). */

import { type Filling, type Said, say } from "../sentences.ts";
import { describeReplay } from "./answers.ts";
import { type Claim, subjectOf, TENSORS } from "./claim.ts";
import type { Period, Resource, Rule } from "./declarations.ts";
import { describeFinding, describeWorth } from "./finding-text.ts";
import { call, callResource, cut, inRow, sinceAndWhy, when } from "./formatting.ts";
import { workOut } from "./grading.ts";
import type { Kind } from "./predicate-parser.ts";
import { describeNotice } from "./warnings.ts";

/** Items of a list inside a sentence. The entry has all. */
const LISTED = 12;

const SAYINGS: { [K in Kind]: (claim: Claim<K>) => Said } = {
  "model:v1": ({ said: { name, baseModel, baseModelRelation: how, license } }) => {
    const names = how ? aside(callAll(baseModel), say(`lineage.relation.${how}`)) : callAll(baseModel);
    return inRow(
      say("said.called", { name }),
      baseModel.length > 0 && say("said.made-from", { names }),
      under(license),
    );
  },
  "dataset:v1": ({ said: { name, records, license } }) =>
    inRow(
      say("said.called", { name }),
      records !== undefined && say("site.claims.said.records", { count: records }),
      under(license),
    ),
  "release:v1": ({ said: { placed, purl, version, license } }) =>
    inRow(say("said.released", { placed: when(placed), purl, version }), under(license)),
  "rights:v1": ({ said }) => {
    const what = said.permissions.length ? listActions(said.permissions) : say("said.nothing");
    return inRow(
      say("said.allows", { by: said.assigner.name, whom: said.assignee?.name ?? say("said.everybody"), what }),
      said.prohibitions.length > 0 && say("said.forbids", { what: listActions(said.prohibitions) }),
      under(said.license),
      said.valid && say("said.valid", { days: describeDays(said.valid) }),
    );
  },
  "api-usage:v1": ({ said: { period, side, volumes } }) =>
    say("said.usage", {
      days: describeDays(period),
      side,
      volumes: listNames(volumes.map((one) => `${one.amount} ${one.unit}`)),
    }),
  "training-run:v1": ({ said: { name, parent, datasets } }) =>
    inRow(
      say("site.claims.said.run", { name }),
      parent && say("site.claims.said.continues", { name: callResource(parent) }),
      datasets.length > 0 && say("site.claims.said.on", { names: callAll(datasets) }),
    ),
  "training-segment:v1": (claim) => {
    const { firstStep: first, lastStep: step, number } = claim.said;
    return inRow(
      say("site.claims.said.steps", { first, step, number }),
      subjectOf(claim, TENSORS) && say("said.weights-after", { step }),
    );
  },
  "evaluation-bar:v1": ({
    said: { sealed, metric = "", comparator = "eq", threshold = "", dataset = {}, due = "" },
  }) => {
    if (sealed) return say("site.claims.said.bar.sealed", { day: when(sealed.openBy) });
    const bar = say(`site.claims.compared.${comparator}`, { threshold });
    return say("site.claims.said.bar", { metric, bar, data: callResource(dataset), day: when(due) });
  },
  "evaluation:v1": ({ said: { metric, value, passed } }) =>
    inRow(
      say("said.measured", { metric, value }),
      passed !== undefined && say(passed ? "said.bar-met" : "said.bar-missed"),
    ),
  "content-summary:v1": ({ said }) => {
    const list = [...new Set(said.sources.map((one) => one.category))].map((one) => say(`model.source.${one}`));
    return say("said.summary", { provider: said.provider.name, sources: { list } });
  },
  "replay:v1": (claim) => describeReplay(claim),
  "finding:v1": ({ said }) => {
    const pair = { suspect: callResource(said.suspect), reference: callResource(said.reference) };
    return say("said.examined", {
      examiner: said.examiner.name,
      outcome: say(`site.claims.outcome.${said.outcome}`),
      ...pair,
    });
  },
  "finding:v2": ({ said, author, subjects }) => {
    const borne = workOut(said);
    const suspect = said.suspect.name ?? (subjects[0]?.name || callResource(said.suspect));
    return inRow(describeFinding(said, author, borne, suspect), ...describeWorth(said, borne));
  },
  "withdrawal:v1": ({ said, author }) =>
    inRow(say("said.withdrawn", sinceAndWhy(said)), say("site.claims.said.own-only", { author })),
  "audit-report:v1": ({ said }) =>
    say("site.claims.said.audit", { examiner: said.examiner.name, size: said.size, question: cut(said.question, 300) }),
  "author:v1": ({ author, said: { organisation, roles } }) => {
    const list = [...new Set(roles)].map((one) => say(`site.claims.role.${one}`));
    const place = organisation.jurisdiction;
    return inRow(
      say("site.claims.said.author", { author, name: place ? aside(organisation.name, { place }) : organisation.name }),
      list.length > 0 && say("site.claims.said.roles", { roles: { list } }),
    );
  },
  "compromise-notice:v1": (claim) => describeNotice(claim),
  "disclosure:v1": ({ author, said }) =>
    say("site.claims.said.disclosure", { author, name: said.to.name, day: when(said.at) }),
  "receipt-key:v1": ({ author }) => say("site.claims.said.receipt-key", { author }),
  "validator-rules:v1": ({ said }) => say("said.votes", { rule: said.times }),
  "import-record:v1": ({ author, said }) => say("site.claims.said.import", { author, format: said.format }),
  "beacon:v1": ({ author }) => say("site.claims.said.beacon", { author }),
  "coins-plan:v1": ({ author }) => say("site.claims.said.watermark-plan", { author }),
  "coins:v1": ({ author }) => say("site.claims.said.watermark", { author }),
  "coins-secret:v1": ({ author }) => say("site.claims.said.watermark-secret", { author }),
  "imprint:v1": ({ author, subjects: [first] }) =>
    say("site.claims.said.fingerprint", { author, name: call(first?.name, Object.values(first?.digest ?? {})[0]) }),
  "search-index:v1": ({ author, said }) => say("site.claims.said.search-index", { author, size: said.size }),
};

export function sayClaim(claim: Claim): Said {
  return (SAYINGS[claim.kind] as (claim: Claim) => Said)(claim);
}

/** Return the display name of an attestation kind, which is the same for all its versions. */
export function sayKind(kind: Kind): Said {
  return say(`site.claims.kind.${kind.replace(/:.*/, "")}`);
}

export function listNames(names: readonly Filling[]): Filling {
  return { list: names.length > LISTED ? [...names.slice(0, LISTED), "…"] : names };
}

function callAll(named: readonly Resource[]): Filling {
  return listNames(named.map(callResource));
}

function listActions(rules: readonly Rule[]): Filling {
  const actions = rules.map(({ action, constraints, duties }) => {
    const word = say(`site.claims.action.${action}`);
    return constraints.length || duties.length ? aside(word, say("said.on-conditions")) : word;
  });
  return listNames(actions);
}

function aside(what: Filling, more: Filling): Said {
  return say("site.claims.aside", { what, more });
}

function under(licence: string | undefined): Said | null {
  return licence === undefined ? null : say("said.licence", { licence });
}

function describeDays({ start, end }: Period): Said {
  return end ? say("said.days", { start: when(start), end: when(end) }) : say("said.days-on", { start: when(start) });
}
