"""Compare a logged fingerprint with a watched one, without either model's weights (F4, F9)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import compress
from typing import NamedTuple

import numpy as np

from glasslog_artifacts.weights.dequantize import Array
from glasslog_lab.detection.fingerprint.extraction import LEFT_MIN, MATRICES_MAX, MatrixSigns
from glasslog_lab.detection.fingerprint.matrix_sampling import SIDE_MIN
from glasslog_lab.detection.fingerprint.sign_table import SCREENED, Sides, list_lengths, pack, tabulate
from glasslog_lab.detection.fingerprint.significance import DIRECTIONS_MIN, MATCH, compare_signs, sidak_correction
from glasslog_lab.detection.fingerprint.simhash import EPOCH, choose
from glasslog_lab.detection.fingerprint.unlearned_matrix_filter import name_formula

_SCREENED_TOGETHER = 64  # fingerprints, so that their sign bits stay in the processor's cache


class Resemblance(NamedTuple):
    """How many matrices of a watched fingerprint match, and how many could be compared."""

    matching: int
    compared: int

    @property
    def is_linked(self) -> bool:
        """Whether enough match for F9. Three are always more than a tenth of a fingerprint."""
        return self.matching >= LEFT_MIN


class WatchedFingerprint:
    """A fingerprint without its formula matrices and duplicates, which would prove nothing (F6)."""

    def __init__(self, matrices: Sequence[MatrixSigns]) -> None:
        self._matrices = list[MatrixSigns]()
        for matrix in matrices:
            is_duplicate = any(matrix.compare(before) > MATCH for before in self._matrices)
            if not is_duplicate and name_formula(matrix.rows, matrix.columns, matrix.signs, EPOCH) is None:
                self._matrices.append(matrix)

    def compare(self, matrices: Sequence[MatrixSigns]) -> Resemblance:
        """Compare sides of equal length in place, on the vectors that both fingerprints sampled.

        A side that was padded or cut at its end keeps most of its sample, so it still matches. A shuffled one does not.
        """
        others = list(matrices)
        scores = [[z for other in others for z in _compare(matrix, other)] for matrix in self._matrices]
        corrected = [sidak_correction(max(found), len(found)) for found in scores if found]
        return Resemblance(sum(z > MATCH for z in corrected), len(corrected))

    def screen(self, fingerprints: Sequence[Sequence[MatrixSigns]]) -> Iterator[int]:
        """Yield the positions of the fingerprints that have enough equal sign bits to be worth a ``compare`` (F5)."""
        own = defaultdict[tuple[int, int, int], list[tuple[int, Array]]](list)
        for number, matrix in enumerate(self._matrices):
            for count, length, signs in matrix.sides:
                own[count, length, signs.shape[1]].append((number, pack(signs)))
        lengths = {length for _, length, _ in own}
        comparable = [at for at, matrices in enumerate(fingerprints) if not lengths.isdisjoint(list_lengths(matrices))]
        for first in range(0, len(comparable), _SCREENED_TOGETHER):
            positions = comparable[first : first + _SCREENED_TOGETHER]
            table = tabulate([fingerprints[at] for at in positions])
            is_similar = np.zeros((len(positions), len(self._matrices)), bool)
            for (count, length, bits), samples in own.items():
                for sides in table.get(length, ()):
                    for number, matrices in _list_similar(sides, count, min(bits, sides.bits), samples):
                        is_similar[matrices // MATRICES_MAX, number] = True
            yield from compress(positions, is_similar.sum(axis=1) >= LEFT_MIN)


def _list_similar(
    sides: Sides, count: int, bits: int, samples: Sequence[tuple[int, Array]]
) -> Iterator[tuple[int, Array]]:
    """Yield the number of each sample of ``count`` vectors, with the matrices of the sides that resemble it."""
    mask = np.uint64((1 << bits) - 1)
    for other_count in set[int](sides.counts.tolist()):
        rows, other_rows = _find_common(count, other_count)
        if len(rows) < SIDE_MIN or bits < DIRECTIONS_MIN:
            continue
        chosen, size = sides.counts == other_count, bits * len(rows)
        matrices = sides.matrices[chosen]
        words = np.ascontiguousarray(sides.words[chosen].T[other_rows]) & mask  # a column for each side
        for number, own in samples:
            unequal = np.bitwise_count(words ^ (own[rows, None] & mask)).sum(axis=0, dtype=np.int16)
            yield number, matrices[np.abs(size - 2 * unequal) >= SCREENED * size**0.5]


def _compare(matrix: MatrixSigns, other: MatrixSigns) -> Iterator[float]:
    for count, length, signs in matrix.sides:
        for other_count, other_length, other_signs in other.sides:
            if length == other_length:
                rows, other_rows = _find_common(count, other_count)
                if len(rows) >= SIDE_MIN:
                    yield compare_signs(signs[rows], other_signs[other_rows])


@lru_cache(256)
def _find_common(count: int, other: int) -> tuple[Array, Array]:
    """Return the positions, in each sample, of the vectors that sides of these two counts both sample."""
    _, first, second = np.intersect1d(choose(EPOCH, count), choose(EPOCH, other), return_indices=True)
    return first, second
