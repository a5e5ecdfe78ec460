/** Evaluate a fingerprint match after excluding matrices that unrelated models share (fingerprint.md, F6 to F9). */

import { equal } from "../verifier/bytes.ts";
import type { Relative } from "./closest.ts";
import { FormulaDetector } from "./formula-matrices.ts";
import type { LoggedFingerprint } from "./logged-fingerprints.ts";
import type { MatrixMatcher } from "./matrix-matching.ts";
import { areAlike, NEEDED } from "./significance.ts";
import type { MatrixSigns } from "./types.ts";

/** The reason why a matrix is excluded; `by` is the fingerprint that causes it. */
export interface Exclusion {
  reason: "formula" | "older" | "unseen" | "double" | "start";
  by?: LoggedFingerprint;
}

/** The result of comparing the local model with one fingerprint. */
export interface MatchResult {
  fingerprint: LoggedFingerprint;
  /** Counts of matrices: those that were compared, those of them not excluded, and those that match. */
  compared: number;
  left: number;
  hits: number;
  excluded: Exclusion[];
  /** The initial values of the matching matrices are known, which rules out a shared initialisation. */
  isStartKnown: boolean;
  /** The author's older models and others' newer models that also match, without causing exclusions. */
  named: LoggedFingerprint[];
  /** Permuted rows were not checked for some other fingerprint, so more matrices might be excluded. */
  hasRivals: boolean;
}

export class MatchEvaluator {
  readonly #all: readonly LoggedFingerprint[];
  readonly #matching: MatrixMatcher;
  readonly #formulas = new FormulaDetector();

  constructor(all: readonly LoggedFingerprint[], matching: MatrixMatcher) {
    this.#all = all;
    this.#matching = matching;
  }

  listHits({ matrices }: LoggedFingerprint): MatrixSigns[] {
    return matrices.filter((matrix) => this.#matching.of(matrix).holds);
  }

  listCompared({ matrices }: LoggedFingerprint): MatrixSigns[] {
    return matrices.filter((matrix) => this.#matching.of(matrix).isCompared);
  }

  /** Collect a fingerprint's matches, whatever F7 excludes. Formula matrices are equal in every model (F13). */
  relate(fingerprint: LoggedFingerprint, isIdentical: boolean): Relative {
    const hits = this.listHits(fingerprint);
    const placed: Relative["placed"] = new Map();
    for (const matrix of hits) {
      const found = this.#matching.of(matrix).placed;
      if (found && !placed.has(found[0]) && !this.#formulas.give(matrix)) placed.set(...found);
    }
    return { fingerprint, isIdentical, tensors: hits.map((matrix) => this.#matching.of(matrix).by), placed };
  }

  judge(fingerprint: LoggedFingerprint): MatchResult {
    const compared = this.listCompared(fingerprint);
    const excluded = new Map<MatrixSigns, Exclusion>();
    const exclude = (matrices: readonly MatrixSigns[], reason: Exclusion) => {
      for (const matrix of matrices)
        if (compared.includes(matrix) && !excluded.has(matrix)) excluded.set(matrix, reason);
    };
    const trained = this.#all.filter(({ isInitial }) => !isInitial);
    const older = trained.filter(({ author, index }) => author !== fingerprint.author && index < fingerprint.index);
    const firsts = this.#all.filter(
      (candidate) =>
        candidate.isInitial && candidate.author === fingerprint.author && equal(candidate.root, fingerprint.root),
    );

    exclude(
      compared.filter((matrix) => this.#formulas.give(matrix)),
      { reason: "formula" },
    );
    for (const [matrices, reason] of this.#excludeOlder(fingerprint, older)) exclude(matrices, reason);
    const isDouble = (matrix: MatrixSigns, at: number) =>
      fingerprint.matrices.slice(0, at).some((candidate) => areAlike(matrix, candidate));
    exclude(fingerprint.matrices.filter(isDouble), { reason: "double" });
    const start = this.#findStart(fingerprint, firsts);
    if (start) exclude(this.#share(fingerprint, this.listHits(start.by)), { reason: "start", by: start.by });

    const hits = this.listHits(fingerprint).filter((matrix) => !excluded.has(matrix));
    const known = hits.filter((matrix) => start?.resembling.includes(matrix));
    const isNamed = (candidate: LoggedFingerprint) =>
      !equal(candidate.root, fingerprint.root) &&
      (candidate.author === fingerprint.author) === candidate.index < fingerprint.index;
    return {
      fingerprint,
      compared: compared.length,
      left: compared.length - excluded.size,
      hits: (known.length >= NEEDED ? known : hits).length,
      excluded: compared.flatMap((matrix) => excluded.get(matrix) ?? []),
      isStartKnown: known.length >= NEEDED,
      named: trained.filter(isNamed).filter((candidate) => this.#share(fingerprint, candidate.matrices).length > 0),
      hasRivals: [...older, ...firsts].some(({ matrices }) =>
        matrices.some((matrix) => this.#matching.of(matrix).tries),
      ),
    };
  }

  /**
   * Return the matrices that others' older models share, then those they may share because their fingerprints omit
   * them.
   */
  #excludeOlder(fingerprint: LoggedFingerprint, older: readonly LoggedFingerprint[]): [MatrixSigns[], Exclusion][] {
    const seen: [MatrixSigns[], Exclusion][] = [];
    const unseen: typeof seen = [];
    for (const by of older) {
      // If both match one local tensor, both have it, even if the owner permuted or padded it before claiming it.
      const hits = this.listHits(by);
      const tensors = new Set<unknown>(hits.flatMap((matrix) => this.#matching.of(matrix).tensors));
      const available = this.listHits(fingerprint).filter((matrix) => tensors.has(this.#matching.of(matrix).by));
      const shared = [...this.#share(fingerprint, by.matrices), ...available];
      seen.push([shared, { reason: "older", by }]);
      if (hits.length < NEEDED) continue;
      const lengths = new Set(by.leftOut.flatMap(({ rows, columns }) => [rows, columns]));
      const hidden = fingerprint.matrices
        .filter(({ rows, columns }) => lengths.has(rows) || lengths.has(columns))
        .filter((matrix) => shared.length || this.#matching.of(matrix).isResized);
      unseen.push([hidden, { reason: "unseen", by }]);
    }
    return [...seen, ...unseen];
  }

  /** Return the first of these initial weights that the model still resembles, and the matrices in which it does. */
  #findStart(
    fingerprint: LoggedFingerprint,
    firsts: readonly LoggedFingerprint[],
  ): { by: LoggedFingerprint; resembling: MatrixSigns[] } | null {
    for (const by of firsts) {
      const resembling = this.#share(fingerprint, by.matrices);
      if (resembling.length >= NEEDED) return { by, resembling };
    }
    return null;
  }

  /** Return the matrices of a fingerprint that also occur among the others. */
  #share({ matrices }: LoggedFingerprint, others: readonly MatrixSigns[]): MatrixSigns[] {
    return matrices.filter((matrix) => others.some((otherMatrix) => areAlike(matrix, otherMatrix)));
  }
}
