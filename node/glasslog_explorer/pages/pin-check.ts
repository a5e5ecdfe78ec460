/** Render the comparison of local files with a pin. It names the pinner as an observer, never as the model's author. */

import { checkAge } from "../claims/copy-age.ts";
import type { Verdict } from "../claims/file-check.ts";
import { type LoggedPin, namePin, toPinRef } from "../claims/logged-pins.ts";
import type { PinCheck } from "../claims/pin-check.ts";
import type { Selection } from "../files/folder.ts";
import { say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { artifactLink, aside, fold, notice, panel, paragraph, sources } from "./components.ts";
import { type Child, element } from "./dom.ts";
import { countRows, describeRows, OFFERED, VERDICT_TONES } from "./file-check.ts";
import { showPinCommand } from "./pin.ts";
import { listPins, namePinners, showSource } from "./pin-rows.ts";
import { showCredit } from "./publishers.ts";
import { href } from "./routes.ts";
import type { PageContent } from "./screen.ts";
import type { Visit } from "./session.ts";
import { isFlagged, statusNotices } from "./status.ts";

const HEADINGS: Partial<Record<Verdict, string>> = {
  same: "site.pin.check.same",
  differs: "site.pin.check.differs",
  partial: "site.pin.check.partial",
  withdrawn: "site.pin.check.refused",
  key: "site.pin.check.refused",
  refused: "site.check.verdict.refused",
};

export async function describePinCheck(opened: Visit, check: PinCheck, selection: Selection, remarks: Child) {
  const { pin, status, others } = check;
  const path = selection.folder ?? selection.files[0]?.name ?? ".";
  const content: PageContent = {
    lead: [statusNotices(status), describeVerdict(opened.log, check, remarks)],
    body: describeRows(check, selection),
    side: [
      panel(say("site.check.compared"), [
        paragraph(element("b", {}, artifactLink(toPinRef(pin))), namePinners([pin])),
        paragraph(showSource(pin)),
        await showCredit(opened.log, pin.entry),
        aside(say("site.pin.check.trust")),
        fold(say("site.check.command"), showPinCommand(pin, path)),
      ]),
      panel(say("site.pin.others"), await listPins(opened, others, offerComparison)),
    ],
  };
  return content;
}

function describeVerdict(log: Log, check: PinCheck, remarks: Child): HTMLElement {
  const { verdict, pin, status, rows, weights, hasRivals } = check;
  // Anybody can pin public weights beside files of their own.
  const isClear = !isFlagged(status) && !hasRivals && !log.witnessed?.unread;
  const box = notice(
    verdict === "same" && !isClear ? "plain" : VERDICT_TONES[verdict],
    say(HEADINGS[verdict] ?? "site.pin.check.unsure", { name: namePin(pin), author: pin.author }),
    rows && paragraph(...countRows(rows, verdict)),
    paragraph(
      !rows && say("site.pin.manifest"),
      weights?.isSame && say("site.known.by-tensors", { count: weights.tensors }),
      weights?.isSame === false && say("site.check.other-weights"),
      verdict === "partial" && say("site.check.choose-folder"),
      say("site.pin.meaning"),
      verdict === "same" && say("site.check.limit"),
      verdict === "unsure" && checkAge(log),
      status.isCut && say("site.cut"),
      sources([pin.index]),
    ),
    remarks,
    paragraph(element("a", { class: "button", href: href("pin", pin.index) }, say("site.look-up.that-model"))),
  );
  box.dataset.verdict = verdict;
  return box;
}

/** Render a link that compares the same files with a pin. */
export function offerComparison({ index }: LoggedPin): Child {
  OFFERED.add(`pin/${index}`);
  return element("a", { href: `${href("file", "pin")}/${index}` }, say("site.check.compare"));
}
