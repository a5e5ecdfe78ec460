/**
 * Complete an abbreviated digest, as commands and pages print it (specs/protocol/search.md, J21).
 * The index has only hashes of complete digests, so this reads entry bundles.
 */

import { ENVELOPE_TYPE } from "../verifier/publishers.ts";
import { range, WIDTH } from "../verifier/tree.ts";
import { type Bundles, WAVE } from "./bundles.ts";
import type { IndexFolder } from "./index-files.ts";
import { NAMING } from "./matching.ts";
import type { SearchScope } from "./query.ts";
import type { CompletedDigests } from "./types.ts";

/** The limits: indexed entry bundles that are read, and digests that are returned. */
const BUNDLES_MAX = 256;
const DIGESTS_MAX = 16;
/** The types that have the digests of models, datasets and runs. */
const TYPES = [...NAMING.keys(), ENVELOPE_TYPE, "urn:glasslog:predicate:training-run:v1"];

interface Reader {
  folder: IndexFolder;
  bundles: Bundles;
  scope: SearchScope;
}

/** `start` is in lower-case hexadecimal. Anybody can state a digest that begins like another, so all are returned. */
export async function completeDigest(reader: Reader, start: string): Promise<CompletedDigests> {
  const { bundles, scope } = reader;
  const earlier = Math.ceil(scope.read / WIDTH);
  let isComplete = earlier <= BUNDLES_MAX;
  const unread = isComplete ? range(0, earlier) : await listLikelyBundles(reader);
  unread.push(...bundles.numbers(scope.read));

  const digests = new Set<string>();
  while (unread.length > 0) {
    const read = await Promise.all(unread.splice(0, WAVE).map((number) => bundles.get(number)));
    for (const bundle of read) {
      // A stub has only the hashes of its digests.
      if (bundle.stubs.length > 0) isComplete = false;
      for (const digest of bundle.listDigests(start)) digests.add(digest);
    }
  }
  return { digests: [...digests].slice(0, DIGESTS_MAX), isComplete: isComplete && digests.size <= DIGESTS_MAX };
}

/** Return the newest indexed bundles that have a model, a dataset or a run. */
async function listLikelyBundles({ folder, scope }: Reader): Promise<number[]> {
  const numbers = new Set<number>();
  for (const part of scope.parts.toReversed()) {
    if (numbers.size >= BUNDLES_MAX) break;
    const rows = await Promise.all(TYPES.map((value) => folder.rows(part.range, { roles: ["type"], value })));
    for (const number of rows.flat().flatMap((row) => row.bundles)) numbers.add(number);
  }
  return [...numbers].sort((number, other) => other - number).slice(0, BUNDLES_MAX);
}
