/** The About page: what the log is, what it does not cover, and the terms that the other pages use. */

import { say } from "../sentences.ts";
import { aside, list, panel, paragraph } from "./components.ts";
import { element } from "./dom.ts";
import { isBuiltForConsortium } from "./independence.ts";
import { href } from "./routes.ts";
import type { Page } from "./screen.ts";
import { visit } from "./session.ts";

/** The sentence names of each term and of its meaning. */
const TERMS = [
  ["site.about.term.attestation", "site.about.means.attestation"],
  ["site.about.term.entry", "site.about.means.entry"],
  ["site.about.term.weights", "site.about.means.weights"],
  ["site.about.term.publisher", "site.about.means.publisher"],
  ["site.pin.title", "site.pin.meaning"],
  ["answer.state.withdrawn", "site.about.means.withdrawn"],
  ["answer.state.flagged", "site.about.means.flagged"],
  ["answer.state.unknown", "site.about.means.unknown"],
  ["answer.state.not-flagged", "site.about.means.not-flagged"],
  ["site.status.contested", "site.about.means.contested"],
  ["site.status.prohibited", "site.about.means.prohibited"],
  ["site.about.term.teacher", "site.about.means.teacher"],
  ["site.claims.kind.finding", "site.about.means.finding"],
] as const;

export const showAbout: Page = async (screen) => {
  const purpose = say(isBuiltForConsortium() ? "page.about" : "page.about.controlled");
  screen.begin(
    say("site.about.title"),
    aside(purpose),
    paragraph(element("a", { href: href("record") }, say("site.record.title"))),
  );
  const limits = [say("site.footer.coverage"), say("site.footer.limits"), say("site.about.approval")];
  const terms = TERMS.map(([term, meaning]) => [element("dt", {}, say(term)), element("dd", {}, say(meaning))]);
  await screen.show(await visit(), {
    lead: [
      panel(say("site.about.uncovered"), list(limits)),
      panel(say("site.about.terms"), element("dl", { class: "terms" }, terms)),
    ],
  });
};
