/** A bounded cache for fetched and verified data. */

import { LRUCache } from "lru-cache";

/** Concurrent callers share one computation. Failures and the least recently used entries are evicted. */
export class Cache<Key extends string | number, Kept> {
  /** Values are wrapped, because they may be null. */
  readonly #slots: LRUCache<Key, { kept: Kept }, () => Promise<Kept>>;

  constructor(limit: number, weigh: (kept: Kept) => number = () => 1) {
    this.#slots = new LRUCache({
      maxSize: limit,
      sizeCalculation: ({ kept }) => weigh(kept),
      fetchMethod: async (_key, _stale, { context: make }) => ({ kept: await make() }),
      // A computation that is still running evicts nothing, and its callers get the result even if it is evicted.
      backgroundFetchSize: 0,
      ignoreFetchAbort: true,
    });
  }

  has(key: Key): boolean {
    return this.#slots.has(key);
  }

  async get(key: Key, make: () => Promise<Kept>): Promise<Kept> {
    const { kept } = await this.#slots.forceFetch(key, { context: make });
    return kept;
  }

  /** Copy another cache's entries. Later additions are not shared. */
  adopt(other: Cache<Key, Kept>): void {
    const oldestFirst = [...other.#slots.entries()].reverse();
    for (const [key, slot] of oldestFirst) this.#slots.set(key, slot);
  }
}
