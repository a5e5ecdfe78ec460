/** Offer to compare local weights with the log's weight fingerprints. */

import { compareFingerprints, describeComparison } from "../files/fingerprint-search.ts";
import type { Link, NamedFile } from "../files/types.ts";
import type { Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { fold, list, panel, paragraph, sources } from "./components.ts";
import { type Child, element, fill, joined } from "./dom.ts";
import { progressBar, runJob } from "./jobs.ts";
import { href } from "./routes.ts";
import type { Screen } from "./screen.ts";

/** Fingerprints are loaded only on request, after the reader is shown the download size. */
export async function offerFingerprints(screen: Screen, finder: Finder, files: NamedFile[], root: Uint8Array) {
  const compare = async (place: HTMLElement): Promise<Child> => {
    const bar = progressBar();
    fill(place, bar);
    const fingerprint = await runJob("computeFingerprint", files, bar);
    const { families, links, pinned, notes } = await compareFingerprints(
      { ...fingerprint, root },
      finder,
      (value, max) => Object.assign(bar, { max, value }),
    );
    const each = links.length > 1 && fold(say("site.file.fingerprint.each"), list(links.map(describeLink)));
    const leads = pinned.length > 0 && [
      list(pinned.map(describeLink), "entries"),
      paragraph(say("site.family.similar.about")),
    ];
    return [
      families.map(describeFamily),
      each,
      leads,
      list(notes, families.length || leads ? "soft small" : undefined),
    ];
  };
  const cost = await describeComparison(finder);
  const isOffered = cost.name.startsWith("site.file.fingerprint.loads");
  const offer = isOffered && screen.action(say("site.look-up.compare"), compare, "go");
  const content = [isOffered && paragraph(say("site.check.resembles")), paragraph(cost), offer];
  return panel(say("site.look-up.resembles"), content, isOffered ? "plain" : "missing");
}

function describeFamily(family: Link): Child {
  return element(
    "div",
    { class: "fingerprint-match" },
    paragraph(describeLink({ ...family, more: [] })),
    list(family.more),
  );
}

function describeLink({ sentence, more, digest, indices }: Link): Child {
  const model = digest && element("a", { href: href("model", toHex(digest)) }, say("site.look-up.that-model"));
  return joined([element("b", {}, sentence), ...more, model, sources(indices)]);
}
