/**
 * Find the withdrawals that may concern a model, and that this release cannot interpret (verdict.md, VD10).
 *
 * A later release may add a reason or a version. Such a withdrawal is taken to reach as far as one for cause would.
 */

import type { CreditedEntry } from "../search/types.ts";
import { fromHex, toHex } from "../verifier/bytes.ts";
import {
  type Claim,
  filterKinds,
  flatMapAsync,
  HEAD,
  identitiesOf,
  idsOf,
  inLogOrder,
  RECORDS,
  TENSORS,
} from "./claim.ts";
import { type Claims, listUnreadablyNamed } from "./claim-lookup.ts";
import { pairRelease } from "./logged-releases.ts";
import { coversFiles, identifyWeights, listMainKeys, type Weights } from "./weights-identity.ts";
import { listAttestations } from "./weights-search.ts";
import { identifyWork, listStanding } from "./withdrawals.ts";

/** Return the unreadable withdrawals by an attestation's own author that may end it. */
export async function listOwnUnreadable(claims: Claims, work: Claim): Promise<CreditedEntry[]> {
  const found = await find(claims, [work], await identifyWork(claims, work), work.author);
  return flatMapAsync(found, async (withdrawal) => ((await isRenewal(claims, work, withdrawal)) ? [] : [withdrawal]));
}

/** Return an author's unreadable withdrawals of some attestations or weights that it has not approved since. */
export async function listLastingUnreadable(
  claims: Claims,
  works: readonly Claim[],
  weights: Weights | null,
  author: string,
): Promise<CreditedEntry[]> {
  const found = await find(claims, works, weights, author);
  const same = weights && found.length ? await listAttestations(claims, weights, author) : [];
  const covering = await flatMapAsync(
    await listStanding(claims, filterKinds(same, "pin:v1", "release:v1")),
    async (work) => {
      const approved = await identifyWork(claims, work);
      return weights && (approved ? coversFiles(approved, weights) : !weights.listings.length) ? [work] : [];
    },
  );
  const approvals = [...works.filter((work) => work.author === author), ...covering];
  return flatMapAsync(found, async (withdrawal) => {
    const renewals = await Promise.all(approvals.map((work) => isRenewal(claims, work, withdrawal)));
    return renewals.includes(true) ? [] : [withdrawal];
  });
}

async function find(claims: Claims, works: readonly Claim[], weights: Weights | null, author: string) {
  const [same, models] = await Promise.all([
    weights ? listAttestations(claims, weights, author) : [],
    flatMapAsync(filterKinds(works, "release:v1"), async (release) =>
      [(await pairRelease(claims, release))?.model ?? []].flat(),
    ),
  ]);
  const digests = new Set([
    ...(weights ? listMainKeys(weights) : []),
    ...[...works, ...same, ...models].flatMap(listDigests),
  ]);
  return inLogOrder(await flatMapAsync([...digests], (digest) => claims.unreadable(author, fromHex(digest))));
}

/** Return the digests by which a withdrawal of any version might name an attestation. */
function listDigests(work: Claim): string[] {
  const digests = [TENSORS, RECORDS, HEAD, "gitCommit"].flatMap((algorithm) => identitiesOf(work, algorithm));
  const keys = work.kind === "model:v1" || work.kind === "pin:v1" ? listMainKeys(identifyWeights(work)) : [];
  return [...[...digests, ...idsOf(work)].map(toHex), ...keys];
}

/** A veto names its copy of a pin before that copy is logged (PN8), so the copy is no approval. */
async function isRenewal(claims: Claims, work: Claim, withdrawal: CreditedEntry): Promise<boolean> {
  if (work.index < withdrawal.index) return false;
  const named = listUnreadablyNamed(withdrawal);
  if (!idsOf(work).some((id) => named.includes(toHex(id)))) return true;
  const copies = await claims.entriesOf(work.id, work.author);
  return copies.some(({ author, index }) => author === work.author && index < withdrawal.index);
}
