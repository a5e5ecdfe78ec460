/** Render the status of a model or dataset: as tags in a list row, or as notices at the top of a page. */

import type { Status, Warning } from "../claims/index.ts";
import { type Sentence, say } from "../sentences.ts";
import { citedSentence, fold, notice, paragraph, sources, tag } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { hrefOf } from "./routes.ts";

/** Return whether the log has anything against the claim. If `status.isCut`, false does not mean that it has nothing. */
export function isFlagged(status: Status | null): boolean {
  return !!status && listFlags(status).length > 0;
}

/** Return the label of each kind of flag that a claim has. */
export function listFlags({ competing, warnings }: Status): Sentence[] {
  const kinds = [...(competing.contested.length ? ["contested"] : []), ...listKinds(warnings)];
  return kinds.map((kind) => say(`site.status.${kind}`));
}

/** Render one tag for each kind of flag; nothing if the claim has none. */
export function statusTags(status: Status | null): Child {
  if (!status) return null;
  const { competing, isCut } = status;
  return joined([
    ...listFlags(status).map((label) => tag(label, "flagged")),
    !competing.contested.length && competing.claims.length > 1 && tag(say("site.status.shared"), "plain"),
    isCut && tag(say("site.status.unread"), "missing"),
  ]);
}

/** Render one notice for each kind of flag. A page that shows the claims side by side passes only `warnings`. */
export function statusNotices(status: (Pick<Status, "warnings"> & Partial<Status>) | null): Child {
  if (!status) return null;
  const { competing, warnings } = status;
  const names = { list: competing?.claims.flatMap(({ thing }) => thing.author ?? []) ?? [] };
  const contest = paragraph(say("site.competing.by", { names }), say("model.claims.order"));
  const notices = listKinds(warnings).map((kind) => {
    const box = notice(
      "flagged",
      say(`site.status.${kind}`),
      warnings.filter((warning) => warning.kind === kind).map(showWarning),
    );
    box.classList.add("warnings");
    return box;
  });
  return [!!competing?.contested.length && notice("flagged", say("site.status.contested"), contest), notices];
}

/** Render a warning's sentence; for a finding, its sentence, its number, its caveats and the other side (Z10). */
export function showWarning(warning: Warning): HTMLElement {
  const { link, indices } = warning;
  if (!link) return paragraph(citedSentence(warning));
  const sides = link.others.map((thing) => {
    const label = say("site.finding.open", { name: thing.name });
    return element("a", { class: "button", href: hrefOf(thing) ?? "" }, label);
  });
  return element(
    "div",
    { class: "finding" },
    paragraph(link.headline),
    link.figure && element("p", { class: "figure" }, link.figure),
    element("p", { class: "small" }, joined([...link.caveats, sources(indices)])),
    sides.length > 0 && element("p", { class: "buttons" }, sides),
    fold(say("site.finding.basis"), element("p", { class: "small" }, joined(link.facts))),
  );
}

function listKinds(warnings: readonly Warning[]): Warning["kind"][] {
  return [...new Set(warnings.map(({ kind }) => kind))];
}
