/** Offer to compare local weights with the log's weight fingerprints. */

import { distinct } from "../claims/claim.ts";
import { describeComparison, type LoadedFingerprints, loadFingerprints } from "../files/fingerprint-search.ts";
import type { Comparison, Link, NamedFile } from "../files/types.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { fold, list, panel, paragraph, sources } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { runTask, type Task } from "./jobs.ts";
import type { Screen } from "./screen.ts";
import type { Visit } from "./session.ts";
import { showWork } from "./status.ts";

/** The most models of one match whose state is shown. Each costs a search of its lineage. */
const WORKS_MAX = 12;

/** Fingerprints are loaded only on request, after the reader is shown the download size. */
export async function offerFingerprints(screen: Screen, opened: Visit, files: NamedFile[], root: Uint8Array) {
  const compare = async (task: Task): Promise<Child> => {
    const fingerprint = await task.run("computeFingerprint", files);
    if (!fingerprint.matrices.length) return list(fingerprint.notes);
    const loading = say("site.job.loading");
    const loaded = await task.step(loading, (progress) => loadFingerprints(opened.finder, progress));
    const comparison = await task.run("compareFingerprints", { local: { ...fingerprint, root }, loaded });
    return task.step(say("site.checking"), () => describeMatches(opened, loaded, comparison));
  };
  const cost = await describeComparison(opened.finder);
  const isOffered = cost.name.startsWith("site.file.fingerprint.loads");
  const offer =
    isOffered && screen.action(say("site.look-up.compare"), (place) => runTask(screen, place, compare), "go");
  const content = [isOffered && paragraph(say("site.check.resembles")), paragraph(cost), offer];
  return panel(say("site.look-up.resembles"), content, isOffered ? "plain" : "missing");
}

async function describeMatches(opened: Visit, loaded: LoadedFingerprints, comparison: Comparison): Promise<Child> {
  const { families, links, pinned, notes } = comparison;
  const describeMatch = async ({ sentence, more, indices }: Link) =>
    element(
      "div",
      { class: "fingerprint-match" },
      list(await showWorks(opened, loaded, indices), "chips"),
      paragraph(element("b", {}, sentence), sources(indices)),
      list(more),
    );
  const describeLink = ({ sentence, more, indices }: Link) =>
    joined([element("b", {}, sentence), ...more, sources(indices)]);
  return [
    await Promise.all(families.map(describeMatch)),
    links.length > 1 && fold(say("site.file.fingerprint.each"), list(links.map(describeLink))),
    await Promise.all(pinned.map(describeMatch)),
    pinned.length > 0 && paragraph(say("site.family.similar.about")),
    list(notes, families.length || pinned.length ? "soft small" : undefined),
  ];
}

/** Render the models or pins whose fingerprints are at these log indices, each with its state. */
function showWorks(opened: Visit, { all, pinned }: LoadedFingerprints, indices: readonly number[]): Promise<Child[]> {
  const named = indices.flatMap((index) => [...all, ...pinned].find((each) => each.index === index) ?? []);
  const works = distinct(named, ({ root, author }) => `${toHex(root)} ${author}`).slice(0, WORKS_MAX);
  return Promise.all(
    works.map((fingerprint) => {
      const { root, name, author, index } = fingerprint;
      const claim = pinned.includes(fingerprint) ? { pinned: { index, by: author } } : { author };
      return showWork(opened, { kind: "model", digest: root, name, ...claim });
    }),
  );
}
