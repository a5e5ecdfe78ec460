/** The dataset page: source, licence, grants and opt-outs, and who trained on it. */

import { describeDataset, listUnweighedAbout } from "../claims/index.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { leadWithClaims, readClaimPlace, showUnclaimed, titleOf } from "./claims.ts";
import { answer, aside, code, limits, paragraph, section, tree, warnings } from "./components.ts";
import { element } from "./dom.ts";
import { showUnweighed } from "./entries.ts";
import { showSearch } from "./look-up.ts";
import { describeByline } from "./model.ts";
import { offerProofs } from "./proofs.ts";
import { href } from "./routes.ts";
import type { Page } from "./screen.ts";
import { visit } from "./session.ts";

export const showDataset: Page = async (screen, argument) => {
  screen.begin(say("site.dataset.title"));
  const opened = await visit();
  const { digest, publisher } = readClaimPlace(argument);
  const content = digest && (await describeDataset(opened.finder, digest, opened.log, publisher));
  if (!content) return screen.isLive ? showSearch(screen, digest ? toHex(digest) : argument) : undefined;
  if ("publisher" in content) return showUnclaimed(screen, opened, content);
  const { thing, competing, isCut } = content;
  const nobody = !isCut && paragraph(say("site.dataset.untrained"));
  await screen.show(opened, {
    title: titleOf(competing, thing.name, publisher),
    lead: [
      await leadWithClaims(opened.log, competing, thing.author),
      await describeByline(opened, thing),
      warnings(content.warnings),
    ],
    body: [
      isCut && paragraph(element("b", {}, say("site.cut"))),
      content.answers.map(answer),
      section(say("site.dataset.trained"), tree(content.trainedBy) ?? nobody),
      section(say("site.family.up"), tree(content.up)),
      section(say("site.family.down"), tree(content.down)),
      await showUnweighed(opened, await listUnweighedAbout(opened.finder, content.up)),
      limits(say("site.limits.truth"), say("site.limits.licence"), say("site.limits.trained")),
      section(say("site.further"), [
        paragraph(element("a", { class: "go", href: href("text", thing.index ?? "") }, say("site.text-page.title"))),
        offerProofs(screen, opened, content.indices),
        aside(say("site.fingerprint"), code(toHex(thing.digest))),
      ]),
    ],
  });
};
