/** Render the result of a search by digest, including how much of the log a negative result covers. */

import { type Identified, identify } from "../claims/index.ts";
import { type Said, say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import { showClaims } from "./claims.ts";
import { aside, list, paragraph, sources, thingLink, warnings } from "./components.ts";
import { type Child, element } from "./dom.ts";
import { entryRow } from "./entries.ts";
import { hrefOf } from "./routes.ts";
import type { Visit } from "./session.ts";
import { describeCoverage } from "./verification-state.ts";

export interface Sought {
  digests: Uint8Array[];
  /** Of local files: the root over their tensors, how many those are, and which digests are of whole files. */
  measured?: { root: Uint8Array | null; tensors: number; files: { name: string; sha256: Uint8Array }[] };
}

type Known = Identified["things"][number];

export async function describeIdentity({ log, finder }: Visit, sought: Sought): Promise<Child> {
  const [{ things, competing, warnings: warned, others, hasMore, isCut }, coverage] = await Promise.all([
    identify(finder, sought.digests),
    finder.coverage(),
  ]);
  const [first, ...further] = things;
  if (!first) {
    const mentions = list(await Promise.all(others.map((entry) => entryRow(entry, finder))), "entries");
    const isSearched = coverage.read === coverage.indexed;
    const what = others.length ? "mentioned" : !isSearched ? "unsure" : sought.measured?.root ? "weights" : "digest";
    return [
      element("h2", {}, say(`site.unknown.${what}`)),
      others.length ? mentions : paragraph(say("site.unknown.no-accusation")),
      hasMore && paragraph(say("site.unknown.more")),
      aside(...describeCoverage(coverage)),
    ];
  }
  const place = hrefOf(first);
  const also = (one: Known) => [
    thingLink(one),
    paragraph(say("site.known.also", { author: one.author ?? "" }), sources(indicesOf(one))),
  ];
  const [says, how] = describeMatch(first, sought);
  const claims = await showClaims(log, competing);
  const isSame = (other: Known) => equal(other.by, first.by) && other.author !== first.author;
  const hasRivals = further.some(isSame);
  // The claims name the authors of the weights; of a file, only those who list it can be named.
  const isOfAll = claims && !first.isPart && equal(first.by, first.digest);
  const rest = isOfAll ? further.filter((other) => !equal(other.digest, first.digest)) : hasRivals ? things : further;
  return [
    element("h2", {}, isOfAll || hasRivals ? describeShared(first, sought) : says),
    paragraph(
      how,
      !isOfAll && !hasRivals && sources(indicesOf(first)),
      hasRivals && !claims && say("site.competing.order"),
    ),
    claims,
    warnings(warned),
    isOfAll || hasRivals
      ? paragraph(say("site.competing.choose"))
      : place && paragraph(element("a", { class: "go", href: place }, say(`site.known.go.${first.kind}`))),
    list(rest.map(also), "entries"),
    isCut && paragraph(say("site.cut")),
  ];
}

function indicesOf({ index }: Known): number[] {
  return index === null ? [] : [index];
}

/** Say that several authors entered what was sought, without taking the name that one of them gives it. */
function describeShared({ by }: Known, { measured }: Sought): Said {
  const file = measured?.files.find(({ sha256 }) => equal(sha256, by));
  return file ? say("site.known.shared-file", { file: file.name }) : say("site.known.shared");
}

/** Say what it is, and by what it was recognised. Of several files, one that is known does not speak for the others. */
function describeMatch({ name, author, by, isPart }: Known, { measured }: Sought): [Said, Said] {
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
