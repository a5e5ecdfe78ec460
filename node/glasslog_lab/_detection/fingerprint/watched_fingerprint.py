"""Compare a logged fingerprint with a watched one, without either model's weights (F4, F9)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple

import numpy as np

from glasslog_lab._detection.fingerprint.extraction import LEFT_MIN, MatrixSigns
from glasslog_lab._detection.fingerprint.matrix_sampling import SIDE_MIN
from glasslog_lab._detection.fingerprint.significance import MATCH, compare_signs, sidak_correction
from glasslog_lab._detection.fingerprint.simhash import EPOCH, choose
from glasslog_lab._detection.fingerprint.unlearned_matrix_filter import name_formula
from glasslog_lab._weights.dequantize import Array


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
