/** Render the status of a model or dataset: as tags in a list row, or as notices at the top of a page. */

import {
  describeState,
  type Headline,
  type Remark,
  type State,
  type Status,
  type Target,
  type Warning,
  type WorkState,
} from "../claims/index.ts";
import { type Sentence, say } from "../sentences.ts";
import { citedSentence, fold, list, notice, paragraph, sources, type Tone, tag } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { hrefOf } from "./routes.ts";
import type { Visit } from "./session.ts";

/** The colour and the icon of each state. NOT FLAGGED is no approval, so it has neither of a check. */
export const STYLES = {
  withdrawn: { tone: "contradicts", sign: "contradicts" },
  flagged: { tone: "flagged", sign: "flagged" },
  unknown: { tone: "missing", sign: "unable" },
  "not-flagged": { tone: "plain", sign: "neutral" },
} as const satisfies Record<State, object>;

/** Render the linked name of a model, pin or dataset, with its state. */
export async function showWork({ finder }: Pick<Visit, "finder">, target: Target): Promise<HTMLElement> {
  return workLink(await describeState(finder, target));
}

/** Like `showWork`, for a state that is known. `label` replaces the name where a page quotes another's words for it. */
export function workLink({ thing, state, name }: WorkState, label: Child = name): HTMLElement {
  const place = hrefOf(thing);
  const link = element(place === null ? "span" : "a", { href: place ?? undefined }, label);
  return element("span", { class: "work" }, joined([link, stateTag(state)]));
}

export function stateTag(state: State): HTMLElement {
  const attributes = { class: `tag ${STYLES[state].tone}`, "data-work-state": state };
  return element("span", attributes, say(`answer.state.${state}`));
}

/** Return whether the log has anything against the claim. If `status.isCut`, false does not mean that it has nothing. */
export function isFlagged(status: Status | null): boolean {
  return !!status && listFlags(status).length > 0;
}

/** Return the label of each kind of flag that a claim has. */
export function listFlags({ competing, warnings }: Status): Sentence[] {
  const kinds = [...(competing.isContested ? ["contested"] : []), ...listKinds(warnings)];
  return kinds.map((kind) => say(`site.status.${kind}`));
}

/** Render one tag for each kind of flag; nothing if the claim has none. */
export function statusTags(status: Status | null): Child {
  if (!status) return null;
  const { competing, warnings, isCut } = status;
  return joined([
    competing.isContested && tag(say("site.status.contested"), "flagged"),
    ...listKinds(warnings).map((kind) => tag(say(`site.status.${kind}`), toneOf(warnings, kind))),
    !competing.isContested && competing.claims.length > 1 && tag(say("site.status.shared"), "plain"),
    status.isUnclaimed && tag(say("site.status.unclaimed"), "plain"),
    isCut && tag(say("site.status.unread"), "missing"),
  ]);
}

/** Render one notice for each kind of flag, then the notes. A page that shows the claims side by side omits `competing`. */
export function statusNotices(status: (Pick<Status, "warnings"> & Partial<Status>) | null): Child {
  if (!status) return null;
  const { competing, warnings, notes = [] } = status;
  const names = { list: competing?.claims.flatMap(({ thing }) => thing.author ?? []) ?? [] };
  const contest = paragraph(say("site.competing.by", { names }), say("model.claims.order"));
  const notices = listKinds(warnings).map((kind) => {
    const shown = warnings.filter((warning) => warning.kind === kind).map(showWarning);
    const meaning = kind === "source-withdrawn" && paragraph(say("site.status.source-withdrawn.about"));
    const box = notice(toneOf(warnings, kind), say(`site.status.${kind}`), shown, meaning);
    box.classList.add("warnings");
    return box;
  });
  const contested = !!competing?.isContested && notice("flagged", say("site.status.contested"), contest);
  return [contested, notices, showNotes(notes)];
}

/** Render the conclusion about a model's origin. The facts behind it are folded away unless they are what decides. */
export function showHeadline(headline: Headline | null): Child {
  if (!headline?.sentence) return null;
  const { sentence, points, examiner, isDisputed } = headline;
  const sections = [...new Set(points.map(({ section }) => section))].map((section) => [
    paragraph(element("b", {}, say(`headline.section.${section}`))),
    list(points.filter((point) => point.section === section).map(citedSentence), "small"),
  ]);
  const facts = isDisputed && examiner === null ? sections : fold(say("headline.facts"), sections);
  return element("section", { class: "conclusion" }, paragraph(element("b", {}, sentence)), facts);
}

export function showNotes(notes: readonly Remark[]): Child {
  const heading = element("h2", { class: "soft" }, say("site.status.notes"));
  return notes.length > 0 && element("section", { class: "status-notes" }, heading, list(notes.map(showRemark)));
}

/** Say that a limit left entries unread, so that a missing flag shows nothing. */
export function unreadNotice(): HTMLElement {
  return notice("missing", say("site.status.unread"), paragraph(say("site.status.unread.about"), say("site.cut")));
}

/** An author's explanation is set apart as a quotation, so that it cannot pass for the page's own words. */
function showRemark({ sentence, meaning, indices, thing, explanation }: Remark): HTMLElement {
  const place = thing && hrefOf(thing);
  const link = place && element("a", { href: place }, say("site.finding.open", { name: thing.name }));
  const label = element("span", { class: "soft" }, say("site.status.explanation"));
  const quotation = !!explanation && element("blockquote", {}, joined([label, explanation]));
  return element("div", { class: "remark" }, paragraph(sentence, meaning, sources(indices), link), quotation);
}

/** Render a warning's sentence; for a finding, its sentence, its certainty, its caveats and the other side (Z10). */
export function showWarning(warning: Warning): HTMLElement {
  const { kind, link, indices } = warning;
  if (!link) return showRemark(warning);
  const sides = link.others.map((thing) => {
    const label = say("site.finding.open", { name: thing.name });
    return element("a", { class: "button", href: hrefOf(thing) ?? "" }, label);
  });
  const figure = link.figure && say("finding.figure", { figure: link.figure });
  return element(
    "div",
    { class: "finding" },
    element("p", { class: "headline" }, joined([link.headline, link.order])),
    paragraph(element("b", {}, say(`site.finding.certainty.${kind}`)), kind === "evidence" && figure),
    element("p", { class: "small" }, joined([...link.caveats, sources(indices)])),
    sides.length > 0 && element("p", { class: "buttons" }, sides),
    fold(
      say("site.finding.basis"),
      element("p", { class: "small" }, joined([kind !== "evidence" && figure, ...link.facts])),
    ),
  );
}

/** Return the kinds of these flags, with those that are only notes last. */
function listKinds(warnings: readonly Warning[]): Warning["kind"][] {
  const weighty = warnings.filter(({ level }) => level !== "note");
  return [...new Set([...weighty, ...warnings].map(({ kind }) => kind))];
}

/** Refusals and warnings are amber. A lead is only a note (VD5). */
function toneOf(warnings: readonly Warning[], kind: Warning["kind"]): Tone {
  return warnings.some((warning) => warning.kind === kind && warning.level !== "note") ? "flagged" : "plain";
}
