/** A bounded cache for fetched and verified data. */

/** Concurrent callers share one computation. Failures and the least recently used entries are evicted. */
export class Cache<Key, Kept> {
  readonly #kept = new Map<Key, { made: Promise<Kept>; weight: number }>();
  readonly #capacity: number;
  readonly #weigh: (kept: Kept) => number;
  #weight = 0;

  constructor(limit: number, weigh: (kept: Kept) => number = () => 1) {
    this.#capacity = limit;
    this.#weigh = weigh;
  }

  has(key: Key): boolean {
    return this.#kept.has(key);
  }

  get(key: Key, make: () => Promise<Kept>): Promise<Kept> {
    const known = this.#kept.get(key);
    const slot = known ?? { made: make(), weight: 0 };
    this.#kept.delete(key);
    this.#kept.set(key, slot);
    if (known === undefined) {
      slot.made.then(
        (kept) => {
          slot.weight = this.#weigh(kept);
          this.#weight += slot.weight;
          this.#trim();
        },
        () => this.#kept.delete(key),
      );
    }
    return slot.made;
  }

  /** Copy another cache's entries. Later additions are not shared. */
  adopt(other: Cache<Key, Kept>): void {
    for (const [key, { made: computed, weight }] of [...other.#kept]) if (weight) this.get(key, () => computed);
  }

  #trim(): void {
    for (const [key, { weight }] of this.#kept) {
      if (this.#weight <= this.#capacity) return;
      if (weight) this.#kept.delete(key);
      this.#weight -= weight;
    }
  }
}
