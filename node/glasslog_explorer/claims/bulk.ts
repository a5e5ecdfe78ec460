/** Check many attestations for withdrawals with one look-up per author, instead of two per attestation (Q14). */

import { toHex } from "../verifier/bytes.ts";
import { type Claim, distinct, flatMapAsync, type HasDigests, idsOf, isDisowned } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";

/** Up to this many attestations are checked one by one, which loads no unrelated withdrawal. */
const FEW = 64;
const WITHDRAWALS_MAX = 256;

/** Like `Claims.effective`, which is asked only about the attestations that a withdrawal of their author could name. */
export async function listEffective<T extends Claim>(claims: Claims, all: readonly T[]): Promise<T[]> {
  if (all.length <= FEW) return claims.effective(all);
  const doubtful = await flatMapAsync(
    distinct(all, ({ author }) => author),
    async ({ author }) => {
      const view = claims.apart();
      const withdrawals = await view.read("withdrawal:v1", { by: "author", author }, { most: WITHDRAWALS_MAX });
      const named = new Set(
        withdrawals.flatMap(({ subjects, predicate }) => [...subjects, predicate.target].flatMap(listDigests)),
      );
      const isNamed = (claim: T) => {
        const own = [...idsOf(claim), claim.filesDigest].filter((digest) => digest !== null);
        return [...own.map(toHex), ...claim.subjects.flatMap(listDigests)].some((digest) => named.has(digest));
      };
      return all.filter((claim) => claim.author === author && (view.isCut || isDisowned(claim) || isNamed(claim)));
    },
  );
  const counted = new Set(await claims.effective(doubtful));
  const withdrawn = new Set(doubtful.filter((claim) => !counted.has(claim)));
  return all.filter((claim) => !withdrawn.has(claim));
}

function listDigests(what: HasDigests): string[] {
  return Object.values(what?.digest ?? {}).flatMap((digest) => (typeof digest === "string" ? [] : [toHex(digest)]));
}
