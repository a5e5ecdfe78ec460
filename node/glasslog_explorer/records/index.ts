/** Find in the log the datasets that "Is my text in it?" asks about (datasets.md, D23). */

import { describeWithheld } from "../claims/withheld-text.ts";
import type { Finder } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import { DATASET, isSameDigest, type QueryableDataset, readDataset } from "./dataset.ts";

export { DATASET, type QueryableDataset } from "./dataset.ts";

const STATEMENTS_MAX = 50;

/** Return null if the entry is not a dataset attestation. */
export function describeDataset(entry: Entry): QueryableDataset | null {
  return readDataset(entry)?.askable ?? null;
}

/** Return the author's latest answerable attestation of an entry's dataset, which may be later than the entry. */
export async function findAnswerable(finder: Finder, entry: Entry): Promise<Entry> {
  const { root, ngrams } = describeDataset(entry) ?? {};
  if (!root || ngrams) return entry;
  const { datasets } = await findAttestations(finder, root);
  const found = datasets.findLast(({ askable }) => askable.ngrams && askable.author === entry.author.name);
  return (found && (await finder.entry(found.askable.index))) ?? entry;
}

/** Return the attestations of a records root, and what kept further ones from being read. */
export async function findAttestations(finder: Finder, root: Uint8Array) {
  const query = { by: "digest", digest: root, as: ["subject"], type: DATASET } as const;
  const ofMembers = await finder.find(query, { most: STATEMENTS_MAX });
  // A publisher stands for a dataset only if no member attested it (PB11).
  const {
    entries,
    hasMore,
    withheld = [],
  } = ofMembers.entries.length
    ? ofMembers
    : await finder.find({ ...query, from: "publishers" }, { most: STATEMENTS_MAX });
  const datasets = entries
    .flatMap((entry) => readDataset(entry) ?? [])
    .filter((dataset) => isSameDigest(dataset.askable.root, root));
  const hidden = (ofMembers.withheld?.[0] ?? withheld[0])?.entry;
  const unread = hasMore ? [say("site.text.more", { count: entries.length })] : [];
  return { datasets, unread: hidden ? [describeWithheld(hidden), ...unread] : unread };
}
