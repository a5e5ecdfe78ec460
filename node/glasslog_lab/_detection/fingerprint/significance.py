"""Compute z-scores for the similarity of two matrices' sign bits (F4)."""

from __future__ import annotations

import math
from typing import cast

import numpy as np

from glasslog_lab._weights.dequantize import Array

MATCH = 6.0
"""The z-score above which two matrices match."""
_IDLE = 2.0
DIRECTIONS_MIN = 2  # a single direction gives no variance estimate across directions
FOUND_SIGNS_MIN = 16  # with fewer, half of a row's sign bits cannot identify the row


def compare_rows(first: Array, second: Array) -> float:
    """Return the z-score of the row-by-row correlation, under permutation of rows and of directions.

    Unrelated models can share the meaning of rows (the same vocabulary) or columns (the same pixels), which inflates
    chance correlation. So the larger of the two variances is used. The variance over rows is exact.
    """
    first, second = first - first.mean(axis=0), second - second.mean(axis=0)
    products = first.T @ second
    own = products.diagonal()
    by_rows = float(((first.T @ first) * (second.T @ second)).sum()) / max(len(first) - 1, 1)
    by_directions = float((products * products).sum() - own @ own) / max(len(own) - 1, 1)
    variance = max(by_rows, by_directions)
    return float(own.sum()) / math.sqrt(variance) if variance > 1e-12 else 0.0


def compare_signs(first: Array, second: Array) -> float:
    """Return the z-score of two matrices' sign bits for the same rows, using the directions that both have.

    A single direction scores 0, because a match there cannot be told from a shared bias of all rows.
    """
    count = min(first.shape[1], second.shape[1])
    if len(first) != len(second) or count < DIRECTIONS_MIN:
        return 0.0
    first, second = first[:, :count], second[:, :count]
    if abs(2 * np.count_nonzero(first == second) - first.size) < _IDLE * math.sqrt(first.size):
        return 0.0  # shortcut for nearly all unrelated matrices
    return compare_rows(first * 2.0 - 1, second * 2.0 - 1)


class RowProjections:
    """The random projections of all rows of a matrix, for finding a fingerprint's rows after a permutation."""

    def __init__(self, rows: Array) -> None:
        rows = np.nan_to_num(rows.astype("<f8"))
        self._rows = rows / np.maximum(np.linalg.norm(rows, axis=1, keepdims=True), 1e-300)
        self._halves = dict[int, tuple[Array, Array]]()

    def find(self, signs: Array) -> float:
        """Locate each row by the first half of its sign bits, and return the z-score of the second half."""
        half = signs.shape[1] // 2
        if not FOUND_SIGNS_MIN <= 2 * half <= self._rows.shape[1] or len(self._rows) < len(signs):
            return 0.0
        names, rest = self._halve(half)
        sought = signs[:, : 2 * half] * 2.0 - 1
        sought -= sought.mean(axis=0)
        return compare_rows(sought[:, half:], rest[(sought[:, :half] @ names.T).argmax(axis=1)])

    def _halve(self, half: int) -> tuple[Array, Array]:
        """Return the normalized first half of each row, and the residual of the second half after regressing on it.

        Unrelated models trained on the same data have correlated directions. Without the regression, a row found by its
        first half would also match in its second half.
        """
        if half not in self._halves:
            centred: Array = self._rows - self._rows.mean(axis=0)
            names: Array = centred[:, :half]
            rest: Array = centred[:, half : 2 * half]
            coefficients = cast("Array", np.linalg.lstsq(names, rest, rcond=None)[0])
            lengths = np.linalg.norm(names, axis=1, keepdims=True)
            self._halves[half] = names / np.where(lengths > 0, lengths, 1), rest - names @ coefficients
        return self._halves[half]


def sidak_correction(z: float, tries: int) -> float:
    """Return the z-score that is equivalent to the best of ``tries`` comparisons (Sidak's correction)."""
    if tries < 2 or z <= -5:
        return z
    tail = _log_tail(z)
    p_value = math.exp(tail)
    target = tail + math.log(tries) if p_value < 1e-9 else math.log(-math.expm1(tries * math.log1p(-p_value)) or 1e-300)
    low, high = -9.0, z
    for _ in range(50):
        middle = (low + high) / 2
        low, high = (middle, high) if _log_tail(middle) > target else (low, middle)
    return low


def _log_tail(z: float) -> float:
    """Return the natural logarithm of the standard normal upper tail probability."""
    if z < 30:
        return math.log(math.erfc(z / math.sqrt(2)) / 2)
    return -z * z / 2 - math.log(z * math.sqrt(2 * math.pi))
