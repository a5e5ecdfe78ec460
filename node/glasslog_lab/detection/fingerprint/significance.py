"""Compute z-scores for the similarity of two matrices' sign bits (F4)."""

from __future__ import annotations

import math
from statistics import NormalDist
from typing import cast

import numpy as np

from glasslog_artifacts.weights.dequantize import Array

MATCH = 6.0
"""The z-score above which two matrices match."""
IDLE = 2.0
"""The excess of equal or unequal bits, in standard deviations, below which z is 0 in place."""
DIRECTIONS_MIN = 2  # a single direction gives no variance estimate across directions
FOUND_SIGNS_MIN = 16  # with fewer, half of a row's sign bits cannot identify the row
_COSINES = 1 << 15  # at a time, so that they stay in the processor's cache


class _CentredRows:
    """A matrix, or a stack of them, minus its mean row, and its Gram matrix over the directions."""

    def __init__(self, rows: Array) -> None:
        self.rows: Array = _centre(rows)
        self.gram: Array = self.rows.mT @ self.rows


def _centre(rows: Array) -> Array:
    sums: Array = np.einsum("...ij->...j", rows)  # for short rows, this is several times faster than `mean`
    return rows - sums[..., None, :] / rows.shape[-2]


def compare_rows(first: Array, second: Array) -> Array:
    """Return the z-score of the row-by-row correlation, under permutation of rows and of directions.

    Unrelated models can share the meaning of rows (the same vocabulary) or columns (the same pixels), which inflates
    chance correlation. So the larger of the two variances is used. The variance over rows is exact.
    Either argument may be a stack of matrices, which gives a z-score for each.
    """
    return _correlate(_CentredRows(first), _CentredRows(second))


def _correlate(first: _CentredRows, second: _CentredRows) -> Array:
    products = first.rows.mT @ second.rows
    own = products.diagonal(axis1=-2, axis2=-1)
    by_rows = (first.gram * second.gram).sum(axis=(-2, -1)) / max(first.rows.shape[-2] - 1, 1)
    by_directions = ((products * products).sum(axis=(-2, -1)) - (own * own).sum(axis=-1)) / max(own.shape[-1] - 1, 1)
    variance = np.maximum(by_rows, by_directions)
    return own.sum(axis=-1) / np.sqrt(np.where(variance > 1e-12, variance, np.inf))


def compare_signs(first: Array, second: Array) -> float:
    """Return the z-score of two matrices' sign bits for the same rows, using the directions that both have.

    A single direction scores 0, because a match there cannot be told from a shared bias of all rows.
    """
    count = min(first.shape[1], second.shape[1])
    if len(first) != len(second) or count < DIRECTIONS_MIN:
        return 0.0
    first, second = first[:, :count], second[:, :count]
    if abs(2 * np.count_nonzero(first == second) - first.size) < IDLE * math.sqrt(first.size):
        return 0.0  # shortcut for nearly all unrelated matrices
    return float(compare_rows(first * 2.0 - 1, second * 2.0 - 1))


class SoughtRows:
    """A stack of samples of signs, as +1 or -1, that is prepared for any number of calls of ``RowProjections.find``."""

    def __init__(self, signs: Array) -> None:
        self.samples, self.half = len(signs), int(signs.shape[-1]) // 2
        centred = _centre(signs)
        self.first_halves: Array = centred[..., : self.half].astype("<f4").reshape(-1, self.half)
        self.second_halves = _CentredRows(centred[..., self.half : 2 * self.half])


class RowProjections:
    """The random projections of all rows of a matrix, for finding a fingerprint's rows after a permutation."""

    def __init__(self, rows: Array) -> None:
        self._rows = rows / np.maximum(np.linalg.norm(rows, axis=1, keepdims=True), 1e-300)
        self._halves = dict[int, tuple[Array, Array]]()

    def find(self, sought: SoughtRows) -> Array:
        """Locate each row by the first half of its signs, and return each sample's z-score of the second half."""
        names, rest = self._halve(sought.half)
        halves, step = sought.first_halves, max(32, _COSINES // names.shape[1])
        located = np.concatenate(
            [(halves[at : at + step] @ names).argmax(axis=1) for at in range(0, len(halves), step)]
        )
        return _correlate(sought.second_halves, _CentredRows(rest.take(located.reshape(sought.samples, -1), axis=0)))

    def _halve(self, half: int) -> tuple[Array, Array]:
        """Return the normalized first halves as columns, and each second half's residual after regressing on them.

        Unrelated models trained on the same data have correlated directions. Without the regression, a row found by its
        first half would also match in its second half.
        """
        if half not in self._halves:
            centred: Array = self._rows - self._rows.mean(axis=0)
            names: Array = centred[:, :half]
            rest: Array = centred[:, half : 2 * half]
            coefficients = cast("Array", np.linalg.lstsq(names, rest, rcond=None)[0])
            lengths = np.linalg.norm(names, axis=1, keepdims=True)
            units = np.ascontiguousarray((names / np.where(lengths > 0, lengths, 1)).T, "<f4")
            self._halves[half] = units, rest - names @ coefficients
        return self._halves[half]


def sidak_correction(z: float, tries: int) -> float:
    """Return the z-score that is equivalent to the best of ``tries`` comparisons (Sidak's correction)."""
    if tries < 2 or z <= -5:
        return z
    tail = _log_tail(z)
    if z >= 30:  # the tail probability is about to underflow, so solve for its logarithm
        for _ in range(4):
            z += (_log_tail(z) - tail - math.log(tries)) / z
        return z
    p_value = -math.expm1(tries * math.log1p(-math.exp(tail)))
    return -NormalDist().inv_cdf(min(p_value, 1 - 1e-16))


def _log_tail(z: float) -> float:
    """Return the natural logarithm of the standard normal upper tail probability."""
    if z < 30:
        return math.log(math.erfc(z / math.sqrt(2)) / 2)
    return -z * z / 2 - math.log(z * math.sqrt(2 * math.pi))
