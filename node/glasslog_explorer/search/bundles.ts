/** The terms of the leaves in entry bundles, worked out once. */

import { Cache } from "../verifier/cache.ts";
import { kindOf } from "../verifier/leaves.ts";
import type { Log } from "../verifier/log.ts";
import { Refusal } from "../verifier/refusal.ts";
import { range, WIDTH } from "../verifier/tree.ts";
import { type Terms, termsOf } from "./keys.ts";

/** So many bundles are asked for at once. */
export const WAVE = 8;
export const BYTES_MAX = 2 ** 27;

export interface Bundle {
  /** The log index of its first leaf. */
  first: number;
  terms: Terms[];
  bytes: number;
  sealed: number;
  signed: number;
}

export class Bundles {
  readonly #log: Log;
  readonly #kept = new Cache<number, Bundle>(BYTES_MAX, ({ bytes }) => bytes + WIDTH * 1024);

  constructor(log: Log) {
    this.#log = log;
  }

  get(bundle: number): Promise<Bundle> {
    return this.#kept.get(bundle, async () => {
      const leaves = await this.#log.leaves(bundle);
      const terms = leaves.map(termsOf);
      return {
        first: bundle * WIDTH,
        terms,
        bytes: leaves.reduce((sum, leaf) => sum + leaf.length, 0),
        sealed: terms.filter(({ sealer }) => sealer).length,
        signed: leaves.filter((leaf) => kindOf(leaf) === "signed").length,
      };
    });
  }

  /** Return the numbers of the bundles from the one that begins with this leaf to the log's last. */
  numbers(start: number): number[] {
    return range(start / WIDTH, Math.ceil(this.#log.size / WIDTH));
  }

  /** Read all these. */
  async from(start: number): Promise<Bundle[]> {
    const [numbers, read] = [this.numbers(start), [] as Bundle[]];
    while (numbers.length) {
      if (read.reduce((sum, { bytes }) => sum + bytes, 0) > BYTES_MAX) throw tooManyBytes();
      read.push(...(await Promise.all(numbers.splice(0, WAVE).map((one) => this.get(one)))));
    }
    return read;
  }
}

export function tooManyBytes(): Refusal {
  return new Refusal("limit", `a search would read more than ${BYTES_MAX / 2 ** 20} MiB of entries`);
}
