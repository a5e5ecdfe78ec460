/** Identify a model that has no content root, such as a joblib file, by its files (specs/protocol/verdict.md, VD1). */

import { fromHex, sha256, toHex, utf8 } from "../verifier/bytes.ts";
import type { Subject } from "../verifier/types.ts";

const DOMAIN = "glasslog/model-files/v1";

/**
 * Files that describe a model. They are left out so that a new model card does not make withdrawn weights look new.
 * Other JSON and text files stay in, because XGBoost and LightGBM store their models in them.
 */
const DESCRIPTIONS = [
  /^(readme|licen[cs]e|notice|copying)(\.[a-z]+)?$/i,
  /\.(md|rst|pdf|png|jpe?g|gif|svg|webp)$/i,
  /^((generation_)?config\.json|mlmodel|(conda|python_env)\.yaml|requirements\.txt|\.git(attributes|ignore))$/i,
];

/** Return whether a file only describes a model, such as its card, its licence or its configuration. */
export function isDescription(name: string): boolean {
  const fileName = name.slice(name.lastIndexOf("/") + 1);
  return DESCRIPTIONS.some((pattern) => pattern.test(fileName));
}

/** Return the distinct SHA-256 digests of the files that may hold the weights, in ascending order. */
export function listWeightFiles(subjects: readonly Subject[]): Uint8Array[] {
  const every = new Set<string>();
  const weights = new Set<string>();
  for (const { name, digest } of subjects) {
    if (!(digest.sha256 instanceof Uint8Array)) continue;
    const hex = toHex(digest.sha256);
    every.add(hex);
    if (!isDescription(name)) weights.add(hex);
  }
  return [...(weights.size ? weights : every)].sort().map((hex) => fromHex(hex));
}

/** Return the files digest of a model or release with these subjects; null if none of them has a SHA-256 digest. */
export function digestFiles(subjects: readonly Subject[]): Uint8Array | null {
  const digests = listWeightFiles(subjects);
  return digests.length > 1 ? sha256(utf8(DOMAIN), ...digests) : (digests[0] ?? null);
}
