/** What follows from matching matrices, once all is struck that strangers share (specs/imprints.md, F6 to F9). */

import { equal } from "../verifier/bytes.ts";
import { areAlike, pairSides } from "./chance.ts";
import { Formulas } from "./formulas.ts";
import type { Logged } from "./logged.ts";
import type { Matching } from "./matching.ts";
import type { Pause } from "./moved.ts";
import type { Imprinted } from "./types.ts";

/** So many matches make a link. A tenth of an imprint's 24 matrices is never more. */
export const NEEDED = 3;

/** Why a matrix proves nothing; `by` is the imprint that shows it. */
export interface Strike {
  reason: "formula" | "older" | "unseen" | "double" | "start";
  by?: Logged;
}

/** How a model at hand compares with one imprint. */
export interface Judged {
  imprint: Logged;
  /** Matrices of a size that the model has; those of them that were not struck; those of these that match. */
  compared: number;
  left: number;
  hits: number;
  struck: Strike[];
  /** It is known what the hits began as, so that no common start is left. */
  isStartKnown: boolean;
  /** Older models of its author and younger ones of others that match the imprint, and strike nothing. */
  named: Logged[];
  /** Had the model the rows of some other imprint in another order, more could be struck. */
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

  listHits({ matrices }: Logged): Imprinted[] {
    return matrices.filter((one) => this.#matching.of(one).holds);
  }

  listCompared({ matrices }: Logged): Imprinted[] {
    return matrices.filter((one) => this.#matching.of(one).tries);
  }

  async judge(imprint: Logged): Promise<Judged> {
    const compared = this.listCompared(imprint);
    const struck = new Map<Imprinted, Strike>();
    const strike = (matrices: readonly Imprinted[], why: Strike) => {
      for (const one of matrices) if (compared.includes(one) && !struck.has(one)) struck.set(one, why);
    };
    const trained = this.#all.filter(({ isInitial }) => !isInitial);
    const older = trained.filter(({ author, index }) => author !== imprint.author && index < imprint.index);
    const firsts = this.#all.filter(
      (one) => one.isInitial && one.author === imprint.author && equal(one.root, imprint.root),
    );

    strike(await this.#filter(compared, (one) => this.#formulas.give(one)), { reason: "formula" });
    for (const [matrices, why] of await this.#strikeOlder(imprint, older)) strike(matrices, why);
    const isDouble = (one: Imprinted, at: number) => imprint.matrices.slice(0, at).some((its) => areAlike(one, its));
    strike(await this.#filter(imprint.matrices, isDouble), { reason: "double" });
    const start = await this.#findStart(imprint, firsts);
    if (start) strike(await this.#share(imprint, this.listHits(start.by)), { reason: "start", by: start.by });

    const hits = this.listHits(imprint).filter((one) => !struck.has(one));
    const known = hits.filter((one) => start?.resembling.includes(one));
    const isNamed = (one: Logged) =>
      !equal(one.root, imprint.root) && (one.author === imprint.author) === one.index < imprint.index;
    return {
      imprint,
      compared: compared.length,
      left: compared.length - struck.size,
      hits: (known.length >= NEEDED ? known : hits).length,
      struck: compared.flatMap((one) => struck.get(one) ?? []),
      isStartKnown: known.length >= NEEDED,
      named: await this.#filter(
        trained.filter(isNamed),
        async (one) => (await this.#share(imprint, one.matrices)).length > 0,
      ),
      hasRivals: [...older, ...firsts].some((one) => this.listCompared(one).length),
    };
  }

  /** Return what older models of others have too, and then what they may have, for their imprints leave it out. */
  async #strikeOlder(imprint: Logged, older: readonly Logged[]): Promise<[Imprinted[], Strike][]> {
    const seen: [Imprinted[], Strike][] = [];
    const unseen: typeof seen = [];
    for (const by of older) {
      // If both match one tensor at hand, both have it: also where the owner shuffled it before calling it its own.
      const tensors = this.listHits(by).map((one) => this.#matching.of(one).by);
      const atHand = this.listHits(imprint).filter((one) => tensors.includes(this.#matching.of(one).by));
      const shared = [...(await this.#share(imprint, by.matrices)), ...atHand];
      seen.push([shared, { reason: "older", by }]);
      if (!shared.length || tensors.length < NEEDED) continue;
      const hidden = imprint.matrices.filter((one) => by.leftOut.some((size) => pairSides(one, size).length));
      unseen.push([hidden, { reason: "unseen", by }]);
    }
    return [...seen, ...unseen];
  }

  /** Return the first of these first weights that the model still resembles, and in which matrices. */
  async #findStart(
    imprint: Logged,
    firsts: readonly Logged[],
  ): Promise<{ by: Logged; resembling: Imprinted[] } | null> {
    for (const by of firsts) {
      const resembling = await this.#share(imprint, by.matrices);
      if (resembling.length >= NEEDED) return { by, resembling };
    }
    return null;
  }

  /** Return the matrices of an imprint that are among these others as well. */
  #share({ matrices }: Logged, others: readonly Imprinted[]): Promise<Imprinted[]> {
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
