/**
 * Record the damaged files of a copy that only say where to look. A reader can go on without them, but it then has
 * weaker dates or proofs, so the explorer says that the copy is damaged.
 */

import type { Source } from "./types.ts";

const damaged = new WeakMap<Source, Set<string>>();

export function noteDamage(source: Source, path: string): void {
  const paths = damaged.get(source) ?? new Set();
  damaged.set(source, paths.add(path));
}

/** Return the paths that were found missing or altered so far. */
export function listDamage(source: Source): string[] {
  return [...(damaged.get(source) ?? [])].sort();
}

/** Begin again, because the copy may have been repaired. */
export function forgetDamage(source: Source): void {
  damaged.delete(source);
}
