"""How much more two matrices have in common than chance gives, in standard deviations (F4)."""

from __future__ import annotations

import math
from typing import cast

import numpy as np

from glasslog_lab.weights.numbers import Array

MATCH = 6.0
"""From here on two matrices match."""
_IDLE = 2.0
DIRECTIONS_MIN = 2  # with one there are no pairs of different ones to compare it with
FOUND_SIGNS_MIN = 16  # with fewer, the first half of a row's signs leads to no row


def compare_rows(first: Array, second: Array) -> float:
    """Return how well rows go together one by one, against all ways to pair rows, and to pair directions.

    Strangers may have rows in common, as of the same words, or columns, as of the same pixels. Then what little of them
    is large goes together by chance, more than other rows do, or more than other directions. So the larger of the two
    variances counts. That over the rows is exact.
    """
    first, second = first - first.mean(axis=0), second - second.mean(axis=0)
    products = first.T @ second
    own = products.diagonal()
    by_rows = float(((first.T @ first) * (second.T @ second)).sum()) / max(len(first) - 1, 1)
    by_directions = float((products * products).sum() - own @ own) / max(len(own) - 1, 1)
    variance = max(by_rows, by_directions)
    return float(own.sum()) / math.sqrt(variance) if variance > 1e-12 else 0.0


def compare_signs(first: Array, second: Array) -> float:
    """Compare the signs of the same rows of two matrices; where one has more directions, the first ones count.

    One direction alone shows nothing: what two matrices have in common there says the same of every row.
    """
    count = min(first.shape[1], second.shape[1])
    if len(first) != len(second) or count < DIRECTIONS_MIN:
        return 0.0
    first, second = first[:, :count], second[:, :count]
    if abs(2 * np.count_nonzero(first == second) - first.size) < _IDLE * math.sqrt(first.size):
        return 0.0  # as nearly all strangers: no need to work it out
    return compare_rows(first * 2.0 - 1, second * 2.0 - 1)


class Projected:
    """All rows of a matrix on the directions, among which the rows of an imprint are looked for."""

    def __init__(self, rows: Array) -> None:
        rows = np.nan_to_num(rows.astype("<f8"))
        self._rows = rows / np.maximum(np.linalg.norm(rows, axis=1, keepdims=True), 1e-300)
        self._halves = dict[int, tuple[Array, Array]]()

    def find(self, signs: Array) -> float:
        """Look for each row by the first half of its signs, and judge by the other half what was found."""
        half = signs.shape[1] // 2
        if not FOUND_SIGNS_MIN <= 2 * half <= self._rows.shape[1] or len(self._rows) < len(signs):
            return 0.0
        names, rest = self._halve(half)
        sought = signs[:, : 2 * half] * 2.0 - 1
        sought -= sought.mean(axis=0)
        return compare_rows(sought[:, half:], rest[(sought[:, :half] @ names.T).argmax(axis=1)])

    def _halve(self, half: int) -> tuple[Array, Array]:
        """Return the first half, each row of length 1, and the second without what the first tells of it.

        Rows of strangers who learned from the same data have directions in common. So what was found by the first half
        would fit the second better than chance, were that not taken out by least squares.
        """
        if half not in self._halves:
            centred: Array = self._rows - self._rows.mean(axis=0)
            names: Array = centred[:, :half]
            rest: Array = centred[:, half : 2 * half]
            told = cast("Array", np.linalg.lstsq(names, rest, rcond=None)[0])
            lengths = np.linalg.norm(names, axis=1, keepdims=True)
            self._halves[half] = names / np.where(lengths > 0, lengths, 1), rest - names @ told
        return self._halves[half]


def correct(z: float, tries: int) -> float:
    """Return what the best of so many comparisons is worth alone (Sidak's correction)."""
    if tries < 2 or z <= -5:
        return z
    tail = _log_tail(z)
    one = math.exp(tail)
    wanted = tail + math.log(tries) if one < 1e-9 else math.log(-math.expm1(tries * math.log1p(-one)) or 1e-300)
    low, high = -9.0, z
    for _ in range(50):
        middle = (low + high) / 2
        low, high = (middle, high) if _log_tail(middle) > wanted else (low, middle)
    return low


def _log_tail(z: float) -> float:
    """Return the logarithm of the chance that a normal number is greater."""
    if z < 30:
        return math.log(math.erfc(z / math.sqrt(2)) / 2)
    return -z * z / 2 - math.log(z * math.sqrt(2 * math.pi))
