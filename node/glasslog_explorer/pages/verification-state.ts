/** Render the three verification states: checked, cannot be checked, and contradicts its signatures. */

import { checkAge, signedAt } from "../claims/copy-age.ts";
import type { Coverage } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { Refusal } from "../verifier/refusal.ts";
import { filesSource, webSource } from "../verifier/sources.ts";
import { button, command, downloadFile, dropZone, fold, icon, list, notice, paragraph } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { href } from "./routes.ts";
import {
  type CopyComparison,
  listDamagedFiles,
  listOtherCopies,
  NoSource,
  nameSource,
  readAgain,
  type Visit,
} from "./session.ts";
import { nameWithheld } from "./withheld.ts";

export type State = "checked" | "unable" | "contradicts";

function signed(state: State, word: Sentence): HTMLElement {
  return element("strong", {}, icon(state), word);
}

export function stateBox(state: State, cause: Child, ...more: Child[]): HTMLElement {
  const line = element("p", {}, joined([signed(state, say(`site.state.${state}`)), cause]));
  return element("div", { class: `state ${state}` }, line, more);
}

export function markUnchecked(state: "checking" | "unable" | "contradicts"): HTMLElement {
  return element("span", { class: state }, state !== "checking" && icon(state), say(`site.mark.${state}`));
}

/** Render the header's mark, which opens to say who signed the log. `copies` is filled when other copies answer. */
export function markChecked({ log, history }: Visit, coverage: Coverage, copies: Child, open: boolean): HTMLElement {
  const places = [...new Set(log.cosigners.map((cosigner) => cosigner.jurisdiction))].map((place) => ({ place }));
  const counts = { count: log.cosigners.length, all: log.validators.length };
  const isOperators = log.independence.kind === "single-operator";
  const signers = isOperators
    ? say("site.checked.operator", { size: log.size })
    : say("site.checked.signers", { ...counts, places: { list: places, and: true } });
  const checks = [
    !isOperators && say("site.checked.quorum", { quorum: log.quorum, size: log.size }),
    isOperators
      ? say("site.checked.operator.post-quantum")
      : say("site.checked.post-quantum", { count: log.cosigners.length }),
    describeWitnessed(log),
    say("site.checked.entries"),
    history !== "older" && say(`site.checked.history.${history}`),
    copies,
    joined(describeCoverage(coverage)),
    element("a", { href: href("record") }, say("site.checked.whose")),
  ];
  const time = { time: signedAt(log), clock: true };
  const details = [
    paragraph(element("strong", {}, say("site.state.checked")), signers, say("site.checked.as-of", { time })),
    paragraph(say("site.mark.scope")),
    list(checks, "soft"),
  ];
  return element(
    "details",
    { class: "checked", open },
    element("summary", {}, icon("checked"), isOperators ? say("site.mark.operator") : say("site.mark.checked", counts)),
    element("div", { class: "panel" }, details),
  );
}

/** Warn that the page may lack entries. Unlike the mark's details, this is always visible. */
export function describeCautions({ log, finder, history }: Visit, coverage: Coverage): Child {
  const tooOld = checkAge(log);
  const cautions = [
    ...(tooOld ? [tooOld] : []),
    ...(history === "older" ? [say("site.checked.history.older")] : []),
    ...(log.witnessed?.unread ? [say("site.coverage.unwitnessed", { count: log.witnessed.unread })] : []),
    ...describeGaps(coverage),
    ...nameWithheld(finder.withheld.met),
  ];
  const lines = cautions.map((caution) => paragraph(caution));
  return lines.length > 0 && notice("flagged", say("site.coverage.partial"), lines);
}

/** Name the witnesses that the trust policy requires and that cosigned; null if it requires none. */
export function describeWitnessed({ witnessed }: Log): Sentence | null {
  return witnessed && say("site.checked.witnessed", { names: { list: witnessed.names, and: true } });
}

/** Say how much of the log a search covers, and who vouches for the index. */
export function describeCoverage(coverage: Coverage): Sentence[] {
  const { stated, statedBy, read, size, sealed, signed } = coverage;
  const names = { list: statedBy.map((attester) => attester.author), and: true };
  return [
    ...(stated ? [say("site.coverage.stated", { count: stated, names })] : []),
    ...(size > read ? [say(read ? "site.coverage.rest" : "site.coverage.whole", { count: size - read })] : []),
    ...(sealed ? [say("model.sealed", { count: sealed })] : []),
    ...(signed ? [say("site.coverage.signed", { count: signed })] : []),
  ];
}

function describeGaps({ stated, indexed, read, disputedBy }: Coverage): Sentence[] {
  const names = { list: (disputedBy ?? []).map((disputer) => disputer.author), and: true };
  return [
    ...(disputedBy ? [say("site.coverage.disputed", { names })] : []),
    ...(indexed > stated ? [say("site.coverage.unstated", { count: indexed - stated })] : []),
    ...(read > indexed ? [say("site.coverage.unsearched", { count: read - indexed })] : []),
  ];
}

export function describeCompared(comparison: CopyComparison, size: number): Sentence {
  const name = comparison.copy.name;
  if (comparison.relation !== "unknown")
    return say(`site.copy.${comparison.relation}`, { name, count: Math.abs(comparison.size - size) });
  return say("site.copy.unknown", { name, why: say(`site.cause.${comparison.why.reason}`) });
}

/** Say that the copy is damaged, if it is. `again` reloads the page. */
export function describeDamage(again: () => void): Child {
  const files = listDamagedFiles();
  if (files.length === 0) return null;
  const choices = [offerChoice(say("site.next.again"), {}, again), ...offerOtherCopies(again)];
  const about = paragraph(say("site.damaged.about", { files: { list: files } }));
  return notice("flagged", say("site.damaged"), about, row(choices));
}

function offerChoice(label: Sentence, choice: Parameters<typeof readAgain>[0], again: () => void): HTMLElement {
  return button(label, () => {
    readAgain(choice);
    again();
  });
}

function offerOtherCopies(again: () => void): HTMLElement[] {
  return listOtherCopies().map(({ name, address }) =>
    offerChoice(say("site.next.copy", { name }), { source: webSource(address) }, again),
  );
}

/** Say why nothing is shown, and what to do. `again` reloads the page. */
export function describeFailure(error: unknown, again: () => void): HTMLElement {
  const others = offerOtherCopies(again);
  if (error instanceof NoSource) return stateBox("unable", say("site.cause.disk"), askForFolder(again), row(others));
  if (!(error instanceof Refusal)) return stateBox("unable", say("site.cause.bug"), describeDetail(String(error)));
  const { reason, state, message, file } = error;
  const choices = [
    offerChoice(say("site.next.again"), {}, again),
    reason === "older" && offerChoice(say("site.next.read-older"), { mayBeOlder: true }, again),
    ...others,
  ];
  return stateBox(
    state,
    say(`site.cause.${reason}`),
    element("p", {}, joined([say("site.nothing-shown"), say(`site.then.${reason}`)])),
    reason === "fork" ? offerFork(error) : row(choices),
    describeDetail(nameSource(), file, message),
  );
}

function row(buttons: Child[]): HTMLElement {
  return element("p", { class: "buttons" }, buttons);
}

function describeDetail(...facts: (string | undefined)[]): HTMLElement {
  const lines = facts.map((fact) => fact && element("p", { lang: "en" }, element("code", {}, fact)));
  return fold(say("site.detail"), lines);
}

function offerFork({ notes = [] }: Refusal): Child {
  const names = notes.map((_, place) => `history-${place + 1}.note`);
  const save = (note: Uint8Array, name: string) =>
    button(say("site.next.save", { name }), () => downloadFile(name, note));
  return [row(notes.map((note, place) => save(note, names[place] ?? ""))), command("log", "compare", ...names)];
}

/** A page may read a folder only if the reader selects it. */
function askForFolder(again: () => void): HTMLElement {
  const take = (files: File[]) => {
    const paths = files.map((file) => file.webkitRelativePath.split("/"));
    const inside = new Map(files.map((file, place) => [paths[place]?.slice(1).join("/") ?? "", file]));
    readAgain({ source: filesSource(paths[0]?.[0] ?? "", inside) });
    again();
  };
  return dropZone(say("site.disk.choose"), say("site.disk.hint"), take, { webkitdirectory: true });
}
