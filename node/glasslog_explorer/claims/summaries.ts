/** Summarise one attestation in a sentence or two, in the same words as a report (specs/protocol/report.md). */

import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import { type Claim, isRestated, subjectOf, TENSORS } from "./claim.ts";
import { describeCoverage } from "./coverage.ts";
import type { Period, Resource, Rule } from "./declarations.ts";
import { describeFinding, describeGradeBasis } from "./finding-text.ts";
import {
  displayName,
  formatDate,
  formatSource,
  joinSentences,
  resourceName,
  truncate,
  withdrawalValues,
} from "./formatting.ts";
import { type GRADED, gradeLogged } from "./grading.ts";
import { readRole } from "./lineage.ts";
import type { Kind } from "./predicate-parser.ts";
import { describeReplay } from "./result-sentences.ts";
import { describeNoticeOfWithholding } from "./withheld-text.ts";

/** The most list items inside a sentence. The entry's page shows all of them. */
const LISTED = 12;

const SAYINGS: { [K in Kind]: (claim: Claim<K>) => Sentence } = {
  "model:v1": ({ predicate: { name, baseModel, baseModelRelation: how, license } }) => {
    const names = how
      ? withRemark(listResourceNames(baseModel), say(`lineage.relation.${how}`))
      : listResourceNames(baseModel);
    return joinSentences(
      say("said.called", { name }),
      baseModel.length > 0 && say("said.made-from", { names }),
      describeLicence(license),
    );
  },
  "dataset:v1": ({ predicate: { name, records, license } }) =>
    joinSentences(
      say("said.called", { name }),
      records !== undefined && say("site.claims.said.records", { count: records }),
      describeLicence(license),
    ),
  "release:v1": ({ predicate: { placed, purl, version, license } }) =>
    joinSentences(say("said.released", { placed: formatDate(placed), purl, version }), describeLicence(license)),
  "rights:v1": ({ predicate }) => {
    const what = predicate.permissions.length ? listActions(predicate.permissions) : say("said.nothing");
    return joinSentences(
      say("said.allows", {
        by: predicate.assigner.name,
        whom: predicate.assignee?.name ?? say("said.everybody"),
        what,
      }),
      predicate.prohibitions.length > 0 && say("said.forbids", { what: listActions(predicate.prohibitions) }),
      describeLicence(predicate.license),
      predicate.valid && say("said.valid", { days: describeDays(predicate.valid) }),
    );
  },
  "api-usage:v1": ({ predicate: { period, side, volumes } }) =>
    say("said.usage", {
      days: describeDays(period),
      side,
      volumes: listNames(volumes.map((quantity) => `${quantity.amount} ${quantity.unit}`)),
    }),
  "training-run:v1": ({ predicate: { name, parent, datasets, otherModels, unnamedModels } }) =>
    joinSentences(
      say("site.claims.said.run", { name }),
      parent && say("site.claims.said.continues", { name: resourceName(parent) }),
      datasets.length > 0 && say("site.claims.said.on", { names: listResourceNames(datasets) }),
      ...[...Map.groupBy(otherModels, readRole)].map(([role, models]) =>
        say(`site.claims.said.models.${role}`, { names: listResourceNames(models) }),
      ),
      !!unnamedModels && say("site.claims.said.models.unnamed", { count: unnamedModels }),
    ),
  "training-segment:v1": (claim) => {
    const { firstStep: first, lastStep: step, number, coverage } = claim.predicate;
    return joinSentences(
      say("site.claims.said.steps", { first, step, number }),
      subjectOf(claim, TENSORS) && say("said.weights-after", { step }),
      !!coverage?.steps && say("coverage.segment", { coverage: describeCoverage([coverage]) }),
    );
  },
  "evaluation-bar:v1": ({
    predicate: { sealed, metric = "", comparator = "eq", threshold = "", dataset = {}, due = "" },
  }) => {
    if (sealed) return say("site.claims.said.bar.sealed", { day: formatDate(sealed.openBy) });
    const bar = say(`site.claims.compared.${comparator}`, { threshold });
    return say("site.claims.said.bar", { metric, bar, data: resourceName(dataset), day: formatDate(due) });
  },
  "evaluation:v1": ({ predicate: { metric, value, passed } }) =>
    joinSentences(
      say("said.measured", { metric, value }),
      passed !== undefined && say(passed ? "said.bar-met" : "said.bar-missed"),
    ),
  "content-summary:v1": ({ predicate }) => {
    const list = [...new Set(predicate.sources.map((source) => source.category))].map((category) =>
      say(`model.source.${category}`),
    );
    return say("said.summary", { provider: predicate.provider.name, sources: { list } });
  },
  "replay:v1": (claim) => describeReplay(claim),
  "finding:v1": ({ predicate }) => {
    const pair = { suspect: resourceName(predicate.suspect), reference: resourceName(predicate.reference) };
    if (predicate.outcome === "inconclusive") return say("said.stated", { examiner: predicate.examiner.name, ...pair });
    return say("said.examined", {
      examiner: predicate.examiner.name,
      outcome: say(`site.claims.outcome.${predicate.outcome}`),
      ...pair,
    });
  },
  "finding:v2": describeGraded,
  "withdrawal:v1": ({ predicate, author }) =>
    joinSentences(say("said.withdrawn", withdrawalValues(predicate)), say("site.claims.said.own-only", { author })),
  "audit-report:v1": ({ predicate }) =>
    say("site.claims.said.audit", {
      examiner: predicate.examiner.name,
      size: predicate.size,
      question: truncate(predicate.question, 300),
    }),
  "author:v1": ({ author, predicate: { organisation, roles } }) => {
    const list = [...new Set(roles)].map((role) => say(`site.claims.role.${role}`));
    const place = organisation.jurisdiction;
    return joinSentences(
      say("site.claims.said.author", {
        author,
        name: place ? withRemark(organisation.name, { place }) : organisation.name,
      }),
      list.length > 0 && say("site.claims.said.roles", { roles: { list } }),
    );
  },
  "compromise-notice:v1": (claim) => describeNotice(claim),
  "disclosure:v1": ({ author, predicate }) =>
    say("site.claims.said.disclosure", { author, name: predicate.to.name, day: formatDate(predicate.at) }),
  "receipt-key:v1": ({ author }) => say("site.claims.said.receipt-key", { author }),
  "validator-rules:v1": ({ predicate }) => say("said.votes", { rule: predicate.times }),
  "import-record:v1": ({ author, predicate }) => say("site.claims.said.import", { author, format: predicate.format }),
  "beacon:v1": ({ author }) => say("site.claims.said.beacon", { author }),
  "coins-plan:v1": ({ author }) => say("site.claims.said.watermark-plan", { author }),
  "coins:v1": ({ author }) => say("site.claims.said.watermark", { author }),
  "coins-secret:v1": ({ author }) => say("site.claims.said.watermark-secret", { author }),
  "imprint:v1": ({ author, subjects: [first] }) =>
    say("site.claims.said.fingerprint", {
      author,
      name: displayName(first?.name, Object.values(first?.digest ?? {})[0]),
    }),
  "search-index:v1": ({ author, predicate }) => say("site.claims.said.search-index", { author, size: predicate.size }),
  "publisher:v1": ({ author, predicate, subjects }) =>
    say(`site.claims.said.publisher.${predicate.status}`, { author, name: truncate(subjects[0]?.name ?? "", 127) }),
  "publisher-keys:v1": ({ author, predicate: { serial, names } }) =>
    say("site.claims.said.publisher-keys", { author, serial, names: listNames(names) }),
  "relayed:v1": ({ author, predicate: { name } }) => say("site.claims.said.relayed", { author, name }),
  "sealed:v1": ({ author }) => say("site.claims.said.sealed", { author }),
  "weight-watermark-plan:v1": ({ author, predicate }) =>
    say("site.claims.said.copy-plan", { author, name: resourceName(predicate.master) }),
  "weight-watermark:v1": ({ author, predicate }) =>
    say("site.claims.said.copy", { author, number: String(predicate.number) }),
  "weight-watermark-delivery:v1": ({ author }) => say("site.claims.said.copy-delivery", { author }),
  "weight-watermark-receipt:v1": ({ author }) => say("site.claims.said.copy-receipt", { author }),
  "weight-watermark-finding:v1": describeGraded,
  "withholding:v1": ({ author, predicate }) => describeNoticeOfWithholding(author, predicate),
  "pin:v1": ({ predicate }) =>
    joinSentences(
      say("site.pin.said", { source: formatSource(predicate) }),
      predicate.cardLicense !== undefined && say("site.pin.said.licence", { licence: predicate.cardLicense }),
    ),
};

function describeGraded({ predicate, author, subjects, entry }: Claim<(typeof GRADED)[number]>): Sentence {
  const supported = gradeLogged({ predicate, entry }, !!entry.relayed);
  const suspect = predicate.suspect.name ?? (subjects[0]?.name || resourceName(predicate.suspect));
  return joinSentences(
    describeFinding(predicate, author, supported, suspect),
    ...describeGradeBasis(predicate, supported),
  );
}

export function summarizeClaim(claim: Claim): Sentence {
  if (isRestated(claim)) return say("site.claims.said.restated");
  return (SAYINGS[claim.kind] as (claim: Claim) => Sentence)(claim);
}

/** Return the display name of an attestation kind, which is the same for all its versions. */
export function describeKind(kind: Kind): Sentence {
  return say(`site.claims.kind.${kind.replace(/:.*/, "")}`);
}

export function listNames(names: readonly SentenceValue[]): SentenceValue {
  return { list: names.length > LISTED ? [...names.slice(0, LISTED), "…"] : names };
}

function listResourceNames(named: readonly Resource[]): SentenceValue {
  return listNames(named.map(resourceName));
}

function listActions(rules: readonly Rule[]): SentenceValue {
  const actions = rules.map(({ action, constraints, duties }) => {
    const word = say(`site.claims.action.${action}`);
    return constraints.length || duties.length ? withRemark(word, say("said.on-conditions")) : word;
  });
  return listNames(actions);
}

function withRemark(what: SentenceValue, more: SentenceValue): Sentence {
  return say("site.claims.aside", { what, more });
}

function describeLicence(licence: string | undefined): Sentence | null {
  return licence === undefined ? null : say("said.licence", { licence });
}

function describeDays({ start, end }: Period): Sentence {
  return end
    ? say("said.days", { start: formatDate(start), end: formatDate(end) })
    : say("said.days-on", { start: formatDate(start) });
}

export function describeNotice({ author, predicate, subjects }: Claim<"compromise-notice:v1">): Sentence {
  const owner = subjects[0]?.name ?? "";
  const values = {
    author,
    owner: truncate(owner),
    since: formatDate(predicate.since),
    cause: say(`site.claims.cause.${predicate.cause}`),
  };
  return say(owner === author ? "site.claims.notice.own" : "site.claims.notice", values);
}
