/** Point from a dataset that cannot be searched for a text, such as one of tokens, to its answerable sources (D35). */

import { type Artifact, artifactOf, readArtifactClaim, toArtifactRef } from "../claims/artifact.ts";
import { Claims } from "../claims/claim-lookup.ts";
import { truncate } from "../claims/formatting.ts";
import { trace } from "../claims/lineage.ts";
import { findDataset } from "../claims/source-names.ts";
import { describeDataset, findAnswerable } from "../records/index.ts";
import type { Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import { aside, list, notice, paragraph } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { href } from "./routes.ts";
import { showWork } from "./status.ts";

/** Render links to the nearest answerable sources; nothing if the dataset itself is answerable, or if none is. */
export async function showAnswerableSources(finder: Finder, entry: Entry | null): Promise<Child> {
  const dataset = entry && readArtifactClaim(entry);
  if (dataset?.kind !== "dataset:v1" || !dataset.predicate.derivedFrom.length) return null;
  const readAnswerable = async (attested: Entry) => {
    const found = describeDataset(await findAnswerable(finder, attested));
    return found?.ngrams ? found : null;
  };
  if (await readAnswerable(dataset.entry)) return null;
  const lineage = await trace(new Claims(finder), artifactOf(dataset));
  const links: Child[] = [];
  const keyOf = ({ digest }: Artifact, author: string) => `${digest} ${author}`;
  // The loop also visits what it adds.
  const derived = new Set([keyOf(lineage.root, dataset.author)]);
  const seen = new Set(derived);
  for (const key of derived) {
    for (const edge of lineage.edges.filter(({ target, by }) => keyOf(target, by.author) === key)) {
      const source = findDataset(edge);
      if (!source || seen.has(keyOf(edge.source, source.author))) continue;
      seen.add(keyOf(edge.source, source.author));
      const found = await readAnswerable(source.entry);
      if (!found) {
        derived.add(keyOf(edge.source, source.author));
        continue;
      }
      const label = say("site.dataset.answerable.ask", { name: truncate(found.name), author: found.author });
      const work = await showWork({ finder }, toArtifactRef(edge.source));
      links.push(joined([work, element("a", { href: href("text", found.index) }, label)], " · "));
    }
  }
  if (!links.length) return null;
  return notice(
    "plain",
    say("site.dataset.answerable"),
    paragraph(say("site.dataset.answerable.about", { name: truncate(dataset.predicate.name) })),
    list(links),
    lineage.isCut && aside(say("site.family.cut")),
  );
}
