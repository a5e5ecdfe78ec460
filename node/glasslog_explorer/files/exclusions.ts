/** Evaluate a fingerprint match after excluding matrices that unrelated models share (fingerprint.md, F6 to F9). */

import { equal } from "../verifier/bytes.ts";
import { Formulas } from "./formula-matrices.ts";
import type { Logged } from "./logged-fingerprints.ts";
import type { Matching } from "./matrix-matching.ts";
import type { Pause } from "./permuted-rows.ts";
import { areAlike, pairSides } from "./significance.ts";
import type { MatrixSigns } from "./types.ts";

/** The number of matches that make a link. A tenth of a fingerprint's 24 matrices is never more. */
export const NEEDED = 3;

/** The reason why a matrix is excluded; `by` is the fingerprint that causes it. */
export interface Exclusion {
  reason: "formula" | "older" | "unseen" | "double" | "start";
  by?: Logged;
}

/** The result of comparing the local model with one fingerprint. */
export interface Judged {
  fingerprint: Logged;
  /** The matrices of a size that the model has; those of them not excluded; and those of the latter that match. */
  compared: number;
  left: number;
  hits: number;
  struck: Exclusion[];
  /** The initial values of the matching matrices are known, which rules out a shared initialisation. */
  isStartKnown: boolean;
  /** The author's older models and others' newer models that also match, without causing exclusions. */
  named: Logged[];
  /** Permuted rows were not checked for some other fingerprint, so more matrices might be excluded. */
  hasRivals: boolean;
}

export class Judge {
  readonly #all: readonly Logged[];
  readonly #matching: Matching;
  readonly #formulas: Formulas;
  readonly #pause: Pause;

  constructor(all: readonly Logged[], matching: Matching, pause: Pause) {
    this.#all = all;
    this.#matching = matching;
    this.#formulas = new Formulas(pause);
    this.#pause = pause;
  }

  listHits({ matrices }: Logged): MatrixSigns[] {
    return matrices.filter((one) => this.#matching.of(one).holds);
  }

  listCompared({ matrices }: Logged): MatrixSigns[] {
    return matrices.filter((one) => this.#matching.of(one).tries);
  }

  async judge(fingerprint: Logged): Promise<Judged> {
    const compared = this.listCompared(fingerprint);
    const struck = new Map<MatrixSigns, Exclusion>();
    const exclude = (matrices: readonly MatrixSigns[], why: Exclusion) => {
      for (const one of matrices) if (compared.includes(one) && !struck.has(one)) struck.set(one, why);
    };
    const trained = this.#all.filter(({ isInitial }) => !isInitial);
    const older = trained.filter(({ author, index }) => author !== fingerprint.author && index < fingerprint.index);
    const firsts = this.#all.filter(
      (one) => one.isInitial && one.author === fingerprint.author && equal(one.root, fingerprint.root),
    );

    exclude(await this.#filter(compared, (one) => this.#formulas.give(one)), { reason: "formula" });
    for (const [matrices, why] of await this.#excludeOlder(fingerprint, older)) exclude(matrices, why);
    const isDouble = (one: MatrixSigns, at: number) =>
      fingerprint.matrices.slice(0, at).some((its) => areAlike(one, its));
    exclude(await this.#filter(fingerprint.matrices, isDouble), { reason: "double" });
    const start = await this.#findStart(fingerprint, firsts);
    if (start) exclude(await this.#share(fingerprint, this.listHits(start.by)), { reason: "start", by: start.by });

    const hits = this.listHits(fingerprint).filter((one) => !struck.has(one));
    const known = hits.filter((one) => start?.resembling.includes(one));
    const isNamed = (one: Logged) =>
      !equal(one.root, fingerprint.root) && (one.author === fingerprint.author) === one.index < fingerprint.index;
    return {
      fingerprint,
      compared: compared.length,
      left: compared.length - struck.size,
      hits: (known.length >= NEEDED ? known : hits).length,
      struck: compared.flatMap((one) => struck.get(one) ?? []),
      isStartKnown: known.length >= NEEDED,
      named: await this.#filter(
        trained.filter(isNamed),
        async (one) => (await this.#share(fingerprint, one.matrices)).length > 0,
      ),
      hasRivals: [...older, ...firsts].some((one) => this.listCompared(one).length),
    };
  }

  /**
   * Return the matrices that others' older models share, then those they may share because their fingerprints omit
   * them.
   */
  async #excludeOlder(fingerprint: Logged, older: readonly Logged[]): Promise<[MatrixSigns[], Exclusion][]> {
    const seen: [MatrixSigns[], Exclusion][] = [];
    const unseen: typeof seen = [];
    for (const by of older) {
      // If both match one local tensor, both have it, even if the owner permuted it before claiming it.
      const tensors = this.listHits(by).map((one) => this.#matching.of(one).by);
      const atHand = this.listHits(fingerprint).filter((one) => tensors.includes(this.#matching.of(one).by));
      const shared = [...(await this.#share(fingerprint, by.matrices)), ...atHand];
      seen.push([shared, { reason: "older", by }]);
      if (!shared.length || tensors.length < NEEDED) continue;
      const hidden = fingerprint.matrices.filter((one) => by.leftOut.some((size) => pairSides(one, size).length));
      unseen.push([hidden, { reason: "unseen", by }]);
    }
    return [...seen, ...unseen];
  }

  /** Return the first of these initial weights that the model still resembles, and the matrices in which it does. */
  async #findStart(
    fingerprint: Logged,
    firsts: readonly Logged[],
  ): Promise<{ by: Logged; resembling: MatrixSigns[] } | null> {
    for (const by of firsts) {
      const resembling = await this.#share(fingerprint, by.matrices);
      if (resembling.length >= NEEDED) return { by, resembling };
    }
    return null;
  }

  /** Return the matrices of a fingerprint that are among these others as well. */
  #share({ matrices }: Logged, others: readonly MatrixSigns[]): Promise<MatrixSigns[]> {
    return this.#filter(matrices, (one) => others.some((its) => areAlike(one, its)));
  }

  async #filter<T>(items: readonly T[], holds: (one: T, at: number) => boolean | Promise<boolean>): Promise<T[]> {
    const found: T[] = [];
    for (const [at, one] of items.entries()) {
      if (await holds(one, at)) found.push(one);
      await this.#pause(0);
    }
    return found;
  }
}
