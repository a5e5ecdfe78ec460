/** Search for every attestation of some weights, in any form (specs/protocol/verdict.md, VD7). */

import { fromHex } from "../verifier/bytes.ts";
import { type Claim, flatMapAsync, inLogOrder, isDisowned, TENSORS } from "./claim.ts";
import type { Claims, Role } from "./claim-lookup.ts";
import { listReleasesOf } from "./logged-releases.ts";
import {
  type Contents,
  digestVariant,
  identifyWeights,
  listKeyFiles,
  reaches,
  shareKey,
  type Weights,
} from "./weights-identity.ts";

/** In place of one author's name, this stands for all members. */
export const MEMBERS = Symbol("members");
export type Authors = string | typeof MEMBERS;

const WITH_FILES = ["model:v1", "pin:v1"] as const;

/**
 * Return the pins, model attestations and releases whose withdrawal for cause would reach some weights.
 * They are in log order, and include withdrawn ones but no disowned ones.
 */
export async function listAttestations(claims: Claims, weights: Weights, by: Authors): Promise<Claim[]> {
  const [ofRoots, sharing] = await Promise.all([
    flatMapAsync([...weights.roots], (root) =>
      by === MEMBERS
        ? claims.of("release:v1", TENSORS, fromHex(root))
        : claims.ofWeights("release:v1", by, fromHex(root)),
    ),
    listSharing(claims, weights, by),
  ]);
  const reaching = sharing.filter((work) => reaches(identifyWeights(work), weights));
  const released = await flatMapAsync(reaching, async (work) =>
    work.kind === "model:v1" ? listReleasesOf(claims, work) : [],
  );
  const found = [...ofRoots, ...reaching, ...released.map(({ release }) => release)];
  return inLogOrder<Claim>(found).filter((work) => !isDisowned(work));
}

/** Return the pins and model attestations that share a key with some weights. */
export async function listSharing(claims: Claims, weights: Weights, by: Authors): Promise<Contents[]> {
  const search = (digest: Uint8Array, as: Role[]) =>
    flatMapAsync(
      WITH_FILES,
      (kind): Promise<Contents[]> =>
        by === MEMBERS ? claims.read(kind, { by: "digest", digest, as }) : claims.byAuthor(kind, by, digest, as),
    );
  // Without weights files, the root is computed from the other files and is in no entry. Any of those files finds it.
  const others = weights.views.flatMap(({ variants, files }) => (variants.size ? [] : [...files].slice(0, 1)));
  const files = [...listKeyFiles(weights), ...others];
  // A pin has only its largest files as subjects, and the root of a variant is never a subject.
  const found = await Promise.all([
    flatMapAsync([...weights.roots], (root) => search(fromHex(root), ["subject"])),
    flatMapAsync([...weights.roots], (root) => search(digestVariant(fromHex(root)), ["mention"])),
    flatMapAsync(files, (file) => search(fromHex(file), ["subject", "mention"])),
  ]);
  return inLogOrder(found.flat()).filter((work) => shareKey(identifyWeights(work), weights));
}
