/** Render the comparison of local files with a pin. It names the pinner as an observer, never as the model's author. */

import type { Verdict } from "../claims/file-check.ts";
import { formatSource } from "../claims/formatting.ts";
import { type LoggedPin, toPinRef } from "../claims/logged-pins.ts";
import type { PinCheck } from "../claims/pin-check.ts";
import { say } from "../sentences.ts";
import { aside, fold, panel, paragraph, sources } from "./components.ts";
import { type Child, element } from "./dom.ts";
import { type CheckContext, describeRows, describeVerdict, OFFERED } from "./file-check.ts";
import { showPinCommand } from "./pin.ts";
import { listPins, namePinners } from "./pin-rows.ts";
import { showCredit } from "./publishers.ts";
import { href } from "./routes.ts";
import type { PageContent } from "./screen.ts";
import { showNotices, showWork } from "./status.ts";

const HEADINGS: Partial<Record<Verdict, string>> = {
  same: "site.pin.check.same",
  differs: "site.pin.check.differs",
  partial: "site.pin.check.partial",
  withdrawn: "site.pin.check.refused",
  key: "site.pin.check.refused",
  refused: "site.check.verdict.refused",
};

export async function describePinCheck(check: PinCheck, context: CheckContext): Promise<PageContent> {
  const { opened, selection } = context;
  const { verdict, pin, status, rows, others, hasRivals } = check;
  const name = formatSource(pin.predicate);
  const says = say(HEADINGS[verdict] ?? "site.pin.check.unsure", { name, author: pin.author });
  // Anybody can pin public weights beside files of their own.
  const isQualified = status.warnings.length > 0 || hasRivals;
  const details = [!rows && say("site.pin.manifest"), say("site.pin.meaning"), sources([pin.index])];
  const open = element("a", { class: "button", href: href("pin", pin.index) }, say("site.look-up.that-model"));
  const path = selection.folder ?? selection.files[0]?.name ?? ".";
  return {
    lead: [describeVerdict(check, context, { says, isQualified }, details, open), await showNotices(opened, status)],
    body: describeRows(check, selection),
    side: [
      panel(say("site.check.compared"), [
        paragraph(element("b", {}, await showWork(opened, toPinRef(pin))), namePinners([pin])),
        await showCredit(opened.log, pin.entry),
        aside(say("site.pin.check.trust")),
        fold(say("site.check.command"), showPinCommand(pin, path)),
      ]),
      panel(say("site.pin.others"), await listPins(opened, others, offerComparison)),
    ],
  };
}

/** Name a pin that the files match, beside a verdict that is about something else. */
export function describeMatchingPin(pin: LoggedPin): Child {
  const says = say("site.pin.check.same", { name: formatSource(pin.predicate), author: pin.author });
  return [paragraph(element("b", {}, says)), paragraph(say("site.pin.check.trust"), offerComparison(pin))];
}

/** Render a link that compares the same files with a pin. */
export function offerComparison({ index }: LoggedPin): Child {
  OFFERED.add(`pin/${index}`);
  return element("a", { href: `${href("file", "pin")}/${index}` }, say("site.check.compare"));
}
