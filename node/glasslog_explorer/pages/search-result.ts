/** Render the result of a search by digest, including how much of the log a negative result covers. */

import { findRequested } from "../claims/attribution.ts";
import { Claims } from "../claims/claim-lookup.ts";
import { describeState, type Identification, identify, listUnweighed } from "../claims/index.ts";
import { findPins, type PinMatch } from "../claims/logged-pins.ts";
import { findUnclaimed } from "../claims/status.ts";
import { isAllSearched } from "../search/index.ts";
import { type Sentence, say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import { showCompeting } from "./claims.ts";
import { aside, list, paragraph, sources, warnings } from "./components.ts";
import { type Child, element } from "./dom.ts";
import { entryRow, showUnweighed } from "./entries.ts";
import { listPins } from "./pin-rows.ts";
import { showCredit } from "./publishers.ts";
import { hrefOf } from "./routes.ts";
import type { Visit } from "./session.ts";
import { flagTags, showNotices, showWork, workLink } from "./status.ts";
import { describeCoverage } from "./verification-state.ts";

export interface SearchTarget {
  digests: Uint8Array[];
  /** For local files: their content root, their number of tensors, and which digests are of whole files. */
  measured?: { root: Uint8Array | null; tensors: number; files: { name: string; sha256: Uint8Array }[] };
}

type KnownArtifact = Identification["things"][number];

export async function describeIdentity(opened: Visit, sought: SearchTarget): Promise<Child> {
  const { log, finder } = opened;
  const [{ things, competing, warnings: warned, others, hasMore, isCut }, coverage, pinned] = await Promise.all([
    identify(finder, sought.digests),
    finder.coverage(),
    describePins(opened, sought.digests),
  ]);
  const [first, ...further] = things;
  if (!first && pinned) return pinned;
  const isMentioned = !competing?.claims.length && things.length + others.length > 0;
  const unclaimed =
    isMentioned && (await describeUnclaimed(opened, first && !first.isPart ? [first.digest] : sought.digests));
  if (unclaimed) return unclaimed;
  if (!first) {
    const mentions = list(await Promise.all(others.map((entry) => entryRow(entry, finder))), "entries");
    const isSearched = !hasMore && (await isAllSearched(finder));
    // The notices about a withheld model mention its digest, so "no model has it" would be false.
    const isOnlyMentioned = others.length > 0 && !finder.withheld.met.length;
    const what = isOnlyMentioned ? "mentioned" : !isSearched ? "unsure" : sought.measured?.root ? "weights" : "digest";
    return [
      element("h2", {}, say(`site.unknown.${what}`)),
      others.length ? mentions : paragraph(say("site.unknown.no-accusation")),
      hasMore && others.length > 0 && paragraph(say("site.unknown.more")),
      aside(...describeCoverage(coverage)),
    ];
  }
  const also = async (artifact: KnownArtifact) => [
    paragraph(await showWork(opened, artifact)),
    paragraph(say("site.known.also", { author: artifact.author ?? "" }), sources(indicesOf(artifact))),
  ];
  const [says, how] = describeMatch(first, sought);
  const claims = await showCompeting(opened, competing);
  const unweighed = await listUnweighed(finder, [first.by], first.author);
  const isSame = (other: KnownArtifact) => equal(other.by, first.by) && other.author !== first.author;
  const hasRivals = further.some(isSame);
  // The claims name the weights' authors. For a file, only the authors who list it can be named.
  const isOfAll = claims && !first.isPart && equal(first.by, first.digest);
  const rest = isOfAll ? further.filter((other) => !equal(other.digest, first.digest)) : hasRivals ? things : further;
  // Above several authors' claims stand only findings, which concern them all.
  const status = first.kind === "run" ? null : await describeState(finder, first);
  const place = hrefOf(status?.thing ?? first);
  const isShared = isOfAll || hasRivals;
  const flags = (status?.warnings ?? []).filter(({ kind }) => !isShared || kind === "lead" || kind === "evidence");
  const notes = isShared ? [] : (status?.notes ?? []);
  return [
    element("h2", {}, isShared ? describeShared(first, sought) : says),
    status && !isShared && paragraph(element("b", {}, workLink(status)), flagTags(status)),
    paragraph(how, !isShared && sources(indicesOf(first)), hasRivals && !claims && say("site.competing.order")),
    first.index !== null && (await showCredit(log, await finder.entry(first.index))),
    claims,
    element("div", { class: "stack" }, warnings(warned), await showNotices(opened, { warnings: flags, notes })),
    isShared
      ? paragraph(say("site.competing.choose"))
      : place && paragraph(element("a", { class: "go", href: place }, say(`site.known.go.${first.kind}`))),
    list(await Promise.all(rest.map(also)), "entries"),
    (isCut || status?.isCut) && paragraph(say("site.cut")),
    pinned && element("section", {}, pinned),
    await showUnweighed(opened, unweighed),
  ];
}

/** Render the first of these digests that is a model with findings but no author; null if there is none. */
async function describeUnclaimed(opened: Visit, digests: readonly Uint8Array[]): Promise<Child> {
  const claims = new Claims(opened.finder);
  for (const digest of digests) {
    if (!(await findUnclaimed(claims, await findRequested(claims, "model", digest)))) continue;
    const status = await describeState(opened.finder, { kind: "model", digest });
    return [
      element("h2", {}, say("model.same.unclaimed")),
      paragraph(element("b", {}, workLink(status))),
      element("div", { class: "stack" }, await showNotices(opened, status)),
      status.isCut && paragraph(say("site.cut")),
    ];
  }
  return null;
}

/** Render the pins that have any of these digests; null if there are none. */
async function describePins(opened: Visit, digests: readonly Uint8Array[]): Promise<Child> {
  const claims = new Claims(opened.finder);
  const matches = await findPins(claims, digests);
  if (!matches.length) return null;
  const isWhole = ({ isPart }: PinMatch) => !isPart;
  const shown = matches.some(isWhole) ? matches.filter(isWhole) : matches;
  return [
    element("h2", {}, say(matches.some(isWhole) ? "site.pin.found" : "site.pin.found.file")),
    await listPins(
      opened,
      shown.map(({ pin }) => pin),
    ),
    claims.isCut && paragraph(say("site.unknown.more")),
    aside(say("site.pin.meaning")),
  ];
}

function indicesOf({ index }: KnownArtifact): number[] {
  return index === null ? [] : [index];
}

/** Say that several authors attested the search target, without adopting any one author's name for it. */
function describeShared({ by }: KnownArtifact, { measured }: SearchTarget): Sentence {
  const file = measured?.files.find(({ sha256 }) => equal(sha256, by));
  return file ? say("site.known.shared-file", { file: file.name }) : say("site.known.shared");
}

/** Describe the artifact and how it was identified. One known file says nothing about the other files. */
function describeMatch({ name, author, by, isPart }: KnownArtifact, { measured }: SearchTarget): [Sentence, Sentence] {
  const stated = { name, author: author ?? "" };
  if (measured?.root && equal(measured.root, by) && !isPart) {
    return [say("site.known.whole", stated), say("site.known.by-tensors", { count: measured.tensors })];
  }
  const file = measured?.files.find(({ sha256 }) => equal(sha256, by));
  const how = file ? say("site.known.by-bytes", { file: file.name }) : say("site.known.by-digest");
  if (!file) return [say(isPart ? "site.known.digest-part" : "site.known.digest", stated), how];
  if ((measured?.files.length ?? 0) > 1) return [say("site.known.one-file", stated), how];
  return [say(isPart ? "site.known.part" : "site.known.whole", stated), how];
}
