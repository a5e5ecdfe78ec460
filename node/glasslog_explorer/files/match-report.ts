/** Describe fingerprint matches in the words of `model match`: each alone, and each family in one paragraph (F13). */

import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import { type Family, percent, type Relative, share } from "./closest.ts";
import type { Exclusion, MatchResult } from "./exclusions.ts";
import type { LoggedFingerprint } from "./logged-fingerprints.ts";
import { NEEDED } from "./significance.ts";
import type { Link } from "./types.ts";

/** Items of a list in a paragraph, and models named beside one fingerprint. The rest are counted. */
const [SHOWN, NAMED_MAX] = [3, 10];

export interface Judged extends MatchResult {
  /** Every possible exclusion was checked. Otherwise matches are reported without claiming a common origin. */
  isSure: boolean;
  /** Some weights could not be read, so that few matches do not rule out a link. */
  hasUnread: boolean;
}

/** Returns the counts of a fingerprint's matrices; null if some were not searched for. */
export type Counter = (fingerprint: LoggedFingerprint) => Sentence["values"] | null;

const isLinked = ({ hits }: MatchResult) => hits >= NEEDED;

export function describeMatch(result: Judged): Link {
  const { fingerprint, excluded, named } = result;
  const [sentence, ...more] = describeResult(result, named, NAMED_MAX);
  const indices = [fingerprint, ...excluded.flatMap(({ by }) => by ?? []), ...named].map(({ index }) => index);
  if (isLinked(result)) more.push(say("fingerprint.lead"));
  return { sentence, more, indices: [...new Set(indices)] };
}

function describeResult(result: Judged, named: readonly LoggedFingerprint[], most: number): [Sentence, ...Sentence[]] {
  const { fingerprint, compared, left, hits, excluded, isStartKnown, isSure, hasUnread } = result;
  const values = { name: fingerprint.name, index: fingerprint.index, compared, left, hits };
  const origin = say(isStartKnown ? "fingerprint.origin" : "fingerprint.origin.or-start");
  const linked = isSure
    ? say("fingerprint.linked", { ...values, origin })
    : say("site.file.fingerprint.unsure", values);
  const nameModel = ({ name, index, author }: LoggedFingerprint) =>
    say(author === fingerprint.author ? "site.file.fingerprint.own" : "fingerprint.younger", { name, index, author });
  const tooFew = left < NEEDED ? "fingerprint.inconclusive" : "fingerprint.not-linked";
  return [
    isLinked(result) ? linked : say(hasUnread ? "site.file.fingerprint.few" : tooFew, values),
    ...[...new Set(excluded)].map((one) => describeExclusion(one, excluded.filter((other) => other === one).length)),
    ...named.slice(0, most).map(nameModel),
    ...(named.length > most ? [say("fingerprint.named.more", { count: named.length - most })] : []),
  ];
}

function describeExclusion({ reason, by }: Exclusion, count: number): Sentence {
  const values: Sentence["values"] = by
    ? { by: by.name, index: by.index, author: by.author }
    : { by: say("site.file.fingerprint.formula") };
  return say(`fingerprint.struck.${reason}`, { count, ...values });
}

/** Return a paragraph for each of the first families, identical models first and then links. */
export function describeFamilies(families: readonly Family[], judged: readonly Judged[], count: Counter): Link[] {
  const results = ({ members }: Family) =>
    members.flatMap(({ fingerprint }) => judged.filter((result) => result.fingerprint === fingerprint));
  const weight = (family: Family) => (family.identical.length ? 2 : 0) + Number(results(family).some(isLinked));
  const ordered = families.toSorted((family, other) => weight(other) - weight(family));
  const paragraphs = ordered.slice(0, SHOWN).flatMap((family, at): Link[] => {
    const { members, identical, closest, behind } = family;
    const first = [...identical, ...closest, ...members][0]?.fingerprint;
    const counts = first && count(first);
    const [ranking, outcomes] = [describeRanking(family), describeOutcomes(family, results(family))];
    const [sentence, ...more] = [
      ...(at ? [say("fingerprint.family.other")] : []),
      ...(identical.length ? [say("fingerprint.identical", { models: list(identical) })] : []),
      ...(members.length > 1 ? [...ranking, ...outcomes] : [...outcomes, ...ranking]),
      ...(counts ? [say("fingerprint.counts", { model: name(first), ...counts })] : []),
    ];
    const indices = [...identical, ...closest, ...behind, ...members].map(({ fingerprint }) => fingerprint.index);
    return sentence ? [{ sentence, more, indices: [...new Set(indices)] }] : [];
  });
  const rest = countRest(ordered.slice(SHOWN).flatMap(results));
  return [...paragraphs, ...rest.map((sentence) => ({ sentence, more: [], indices: [] }))];
}

function describeRanking({ identical, best, closest, behind, unranked }: Family): Sentence[] {
  if (!best) {
    if (identical.length) return [];
    if (unranked.some(({ placed }) => placed.size >= NEEDED)) return [say("fingerprint.closest.circular")];
    return unranked.some(({ tensors }) => tensors.length >= NEEDED) ? [say("fingerprint.closest.none")] : [];
  }
  const measure = (model: Relative) => ({
    model: name(model.fingerprint),
    share: percent(share(model, best)),
    best: percent(share(best, model)),
    count: share(model, best).tensors,
  });
  const label = say(identical.length ? "fingerprint.closest.next" : "fingerprint.closest.label");
  const isTie = closest.length > 1;
  const each = isTie ? say("fingerprint.closest.tied") : label;
  const hidden = { tied: closest.slice(SHOWN).length, behind: behind.slice(SHOWN).length };
  return [
    ...(isTie ? [say("fingerprint.closest.tie", { label, count: closest.length })] : []),
    ...closest.slice(0, SHOWN).map((model) => say("fingerprint.closest", { label: each, ...measure(model) })),
    ...behind.slice(0, SHOWN).map((model) => say("fingerprint.closest.behind", measure(model))),
    ...(hidden.tied || hidden.behind ? [say("fingerprint.closest.more", hidden)] : []),
    ...(unranked.length ? [say("fingerprint.closest.unranked", { models: list(unranked) })] : []),
  ];
}

/** Return the outcomes, links first. Those that F7 explains share one sentence, as they would repeat each other. */
function describeOutcomes({ members, identical, closest }: Family, results: readonly Judged[]): Sentence[] {
  const has = (models: readonly Relative[], model: LoggedFingerprint) =>
    models.some((one) => one.fingerprint === model);
  const causes = ({ excluded }: Judged) =>
    excluded.flatMap(({ reason, by }) => (by && (reason === "older" || reason === "unseen") ? [by] : []));
  const explained = results.filter((result) => causes(result).length && !isLinked(result) && !result.hasUnread);
  const weight = (result: Judged) =>
    2 * Number(isLinked(result)) + Number(has([...identical, ...closest], result.fingerprint));
  const separate = results.filter((result) => !explained.includes(result)).sort((a, b) => weight(b) - weight(a));
  const earlier = [...new Set(explained.flatMap(causes))].sort((model, other) => model.index - other.index);
  const outside = ({ named }: Judged) => named.filter((model) => !has(members, model));
  // A model is no lead to itself.
  const firstLink = separate.find((result) => isLinked(result) && !has(identical, result.fingerprint));
  return [
    ...separate.slice(0, SHOWN).flatMap((result) => {
      const [outcome, ...reasons] = describeResult(result, outside(result), SHOWN);
      return [outcome, ...(result === firstLink ? [say("fingerprint.lead")] : []), ...reasons];
    }),
    ...countRest(separate.slice(SHOWN)),
    ...(explained.length
      ? [say("fingerprint.family.explained", { models: list(explained), earlier: cut(earlier) })]
      : []),
  ];
}

function countRest(rest: readonly Judged[]): Sentence[] {
  const [count, linked] = [rest.length, rest.filter(isLinked)];
  if (linked.some(({ isSure }) => !isSure) || rest.some(({ hasUnread }) => hasUnread))
    return [say("site.file.fingerprint.unjudged", { count })];
  return count ? [say("fingerprint.family.more", { count, linked: linked.length })] : [];
}

function name({ name, index, author }: LoggedFingerprint): Sentence {
  return say("fingerprint.model", { name, index, author });
}

function list(models: readonly { fingerprint: LoggedFingerprint }[]): SentenceValue {
  return cut(models.map(({ fingerprint }) => fingerprint));
}

function cut(models: readonly LoggedFingerprint[]): SentenceValue {
  const more = models.length > SHOWN ? [say("fingerprint.more", { count: models.length - SHOWN })] : [];
  return { list: [...models.slice(0, SHOWN).map(name), ...more] };
}
