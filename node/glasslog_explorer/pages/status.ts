/** Render the name and state of a model, pin or dataset, and its flags and notes. */

import {
  type ArtifactRef,
  describeState,
  type Remark,
  type State,
  type Status,
  type Target,
  type Warning,
  type WorkState,
} from "../claims/index.ts";
import { say } from "../sentences.ts";
import { artifactLink, fold, list, notice, paragraph, sources, tag } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { hrefOf } from "./routes.ts";
import type { Visit } from "./session.ts";

const NOTES_SHOWN = 8;

/** The colour and the icon of each state. NOT FLAGGED is no approval, so it has neither of a check. */
export const STYLES = {
  withdrawn: { tone: "contradicts", sign: "contradicts" },
  flagged: { tone: "flagged", sign: "flagged" },
  unknown: { tone: "missing", sign: "unable" },
  "not-flagged": { tone: "plain", sign: "neutral" },
} as const satisfies Record<State, object>;

/** Render the linked name of a model, pin or dataset, with its state. A run has no state, and only gets its link. */
export async function showWork({ finder }: Pick<Visit, "finder">, target: Target): Promise<Child> {
  if (target.kind === "run") return artifactLink({ name: "", author: null, index: null, ...target });
  return workLink(await describeState(finder, target));
}

/** Like `showWork`, for a state that is known. `label` replaces the name where a page quotes another's words for it. */
export function workLink({ thing, state, name }: WorkState, label: Child = name): HTMLElement {
  const place = hrefOf(thing);
  const link = element(place === null ? "span" : "a", { href: place ?? undefined }, label);
  return withState(link, thing, state);
}

/** Put a state beside a work's name. */
export function withState(name: Child, thing: ArtifactRef, state: State): HTMLElement {
  return element("span", { class: "work", "data-place": hrefOf(thing) ?? undefined }, joined([name, stateTag(state)]));
}

export function stateTag(state: State): HTMLElement {
  const attributes = { class: `tag ${STYLES[state].tone}`, "data-work-state": state };
  return element("span", attributes, say(`answer.state.${state}`));
}

/** Render one tag for each kind of flag that the state does not name, and for what limits the state. */
export function flagTags({ competing, warnings, isUnclaimed, isCut }: WorkState): Child {
  const kinds = listKinds(warnings).filter((kind) => kind !== "withdrawn");
  const labels = [
    competing.isContested && "contested",
    ...kinds,
    !competing.isContested && competing.claims.length > 1 && "shared",
    isUnclaimed && "unclaimed",
  ];
  // Only the state has a colour, so that a row never shows two.
  const tags = labels.map((label) => label && tag(say(`site.status.${label}`), "plain"));
  return joined([...tags, isCut && tag(say("site.status.unread"), "missing")]);
}

/** Render one notice for each kind of flag, then the notes. A page that shows the claims side by side omits `competing`. */
export async function showNotices(
  opened: Pick<Visit, "finder">,
  status: (Pick<Status, "warnings"> & Partial<Status>) | null,
): Promise<Child> {
  if (!status) return null;
  const { competing, warnings, notes = [] } = status;
  const names = { list: competing?.claims.flatMap(({ thing }) => thing.author ?? []) ?? [] };
  const contest = paragraph(say("site.competing.by", { names }), say("model.claims.order"));
  const notices = listKinds(warnings).map(async (kind) => {
    const ofKind = warnings.filter((warning) => warning.kind === kind);
    const shown = await Promise.all(ofKind.map((warning) => showWarning(opened, warning)));
    const meaning = kind === "source-withdrawn" && paragraph(say("site.status.source-withdrawn.about"));
    const box = notice("flagged", say(`site.status.${kind}`), shown, meaning);
    box.classList.add("warnings");
    if (kind === "withdrawn" || kind === "pin-withdrawn") box.classList.replace("flagged", STYLES.withdrawn.tone);
    return box;
  });
  const contested = !!competing?.isContested && notice("flagged", say("site.status.contested"), contest);
  return Promise.all([contested, ...notices, showNotes(opened, notes)]);
}

/** Render the objections that are no flags. The later ones are folded away. */
export async function showNotes(opened: Pick<Visit, "finder">, notes: readonly Remark[]): Promise<Child> {
  if (notes.length === 0) return null;
  const remarks = await Promise.all(notes.map((note) => showRemark(opened, note)));
  const rest = remarks.slice(NOTES_SHOWN);
  return element(
    "section",
    { class: "status-notes" },
    element("h2", { class: "soft" }, say("site.status.notes")),
    list(remarks.slice(0, NOTES_SHOWN)),
    rest.length > 0 && fold(say("site.model.more", { count: rest.length }), list(rest)),
  );
}

/** An author's explanation is set apart as a quotation, so that it cannot pass for the page's own words. */
async function showRemark(opened: Pick<Visit, "finder">, remark: Remark): Promise<HTMLElement> {
  const { sentence, meaning, indices, thing, explanation } = remark;
  const link = thing && (await showWork(opened, thing));
  const label = element("span", { class: "soft" }, say("site.status.explanation"));
  const quotation = !!explanation && element("blockquote", {}, joined([label, explanation]));
  return element("div", { class: "remark" }, paragraph(sentence, meaning, sources(indices), link), quotation);
}

/** Render a warning's sentence; for a finding, its sentence, its certainty, its caveats and the other side (Z10). */
async function showWarning(opened: Pick<Visit, "finder">, warning: Warning): Promise<HTMLElement> {
  const { kind, link, indices } = warning;
  if (!link) return showRemark(opened, warning);
  const sides = await Promise.all(link.others.map((thing) => showWork(opened, thing)));
  const figure = link.figure && say("finding.figure", { figure: link.figure });
  return element(
    "div",
    { class: "finding" },
    element("p", { class: "headline" }, joined([link.headline, link.order])),
    paragraph(element("b", {}, say(`site.finding.certainty.${kind}`)), kind === "evidence" && figure),
    element("p", { class: "small" }, joined([...link.caveats, sources(indices)])),
    sides.length > 0 && paragraph(...sides),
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
