/** Bound the number of asynchronous tasks that run at a time. */

/** Tasks start in the order in which they were given. */
export class Limiter {
  /** The tasks that wait, oldest last, and the newer ones, oldest first. `shift` is slow on a long array. */
  #older: (() => void)[] = [];
  #newer: (() => void)[] = [];
  #free: number;

  constructor(limit: number) {
    this.#free = limit;
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    this.#free -= 1;
    if (this.#free < 0) await new Promise<void>((start) => this.#newer.push(start));
    try {
      return await task();
    } finally {
      this.#free += 1;
      if (!this.#older.length) [this.#older, this.#newer] = [this.#newer.reverse(), []];
      this.#older.pop()?.();
    }
  }
}
