"""Guess cheaply which suspect side holds each fingerprinted side's vectors, by multi-index hashing (F5).

Two nearly equal words agree in some window of their bits (Norouzi, Punjani and Fleet, CVPR 2012). The scores only
select the exact tests, so a wrong guess can lose a match but cannot make one.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

import numpy as np

from glasslog_artifacts.weights.dequantize import Array
from glasslog_lab.detection.fingerprint.sign_table import Sides, pack, split
from glasslog_lab.detection.fingerprint.suspect_sides import SuspectSide, divide_sides

VECTORS_MAX = 1 << 19  # in one index, which bounds its memory
_WINDOWS = 6
_BUCKET_MAX = 8  # a window that more vectors share, such as zero padding, says little
_FLIPPED = 0.15  # the assumed share of bits in which a relative's vector differs
_QUERIED = 1024  # sides at a time


def screen(sides: Sides, chosen: Array, suspect: Sequence[SuspectSide]) -> tuple[Array, Array]:
    """Return the best score of each ``chosen`` side, and the position in ``suspect`` of the side that has it."""
    scores, best = np.zeros(len(chosen)), np.zeros(len(chosen), np.int64)
    for first, last in divide_sides(suspect, VECTORS_MAX):
        index = _Index(suspect[first:last], min(sides.bits, suspect[0].bits))
        for batch in split(np.arange(len(chosen)), _QUERIED):
            found, holders, sums = index.score(sides.words[chosen[batch]])
            np.maximum.at(scores, batch[found], sums)
            is_best = sums == scores[batch[found]]
            best[batch[found[is_best]]] = first + holders[is_best]
    return scores, best


class _Index:
    """The sign bits of all vectors of some suspect sides, in one hash table for each window."""

    def __init__(self, suspect: Sequence[SuspectSide], bits: int) -> None:
        projections = (side.read()[:, :bits] for side in suspect)
        words = np.concatenate([pack(rows > rows.mean(axis=0)) for rows in projections])
        self._counts = np.array([side.count for side in suspect])
        self._holders = np.repeat(np.arange(len(suspect)), self._counts)
        self._bits, self._width = bits, min(bits, len(words).bit_length())
        distances = np.arange(bits + 1)
        self._odds = (2 * _FLIPPED) ** distances * (2 - 2 * _FLIPPED) ** (bits - distances)  # relative against chance
        self._furthest = max(np.count_nonzero(self._odds > len(words)) - 1, math.floor(_FLIPPED * (bits - self._width)))
        self._tables = list[tuple[Array, Array, Array, Array]]()
        for keys in self._list_keys(words):
            sizes, order = np.bincount(keys, minlength=1 << self._width), np.argsort(keys)
            starts = (sizes.cumsum() - sizes).astype(np.int32)
            self._tables.append((starts, np.where(sizes > _BUCKET_MAX, 0, sizes).astype(np.uint8), order, words[order]))

    def _list_keys(self, words: Array) -> Iterator[Array]:
        for window in range(_WINDOWS if self._width < self._bits else 1):
            shift = window * self._bits // _WINDOWS
            rotated = words >> shift | words << self._bits - shift if shift else words
            yield (rotated & (1 << self._width) - 1).astype(np.int64)

    def score(self, sides: Array) -> tuple[Array, Array, Array]:
        """Return the pairs of a fingerprinted and a suspect side that have close vectors, and each pair's log odds."""
        words, vectors = sides.ravel() & (1 << self._bits) - 1, len(self._holders)
        close = list[Array]()
        for keys, (starts, sizes, order, listed) in zip(self._list_keys(words), self._tables, strict=True):
            counts = sizes[keys].astype(np.int64)
            rows = np.repeat(np.arange(len(words)), counts)
            places = (starts[keys] - counts.cumsum() + counts)[rows] + np.arange(len(rows))
            distances = np.bitwise_count(words[rows] ^ listed[places])
            kept = np.flatnonzero(distances <= self._furthest)
            close.append((rows[kept] * vectors + order[places[kept]]) * 64 + distances[kept])
        found, distances = np.divmod(np.unique(np.concatenate(close)), 64)
        holders = self._holders[found % vectors]
        pairs, members = np.unique(
            found // vectors // sides.shape[1] * len(self._counts) + holders, return_inverse=True
        )
        sums = np.bincount(members, np.log1p(self._odds[distances] / self._counts[holders]))
        return pairs // len(self._counts), pairs % len(self._counts), sums
