"""Compute a fingerprint's SimHash sign bits, identically on every machine (F3).

SHAKE-256 selects the rows and the projection directions. Rows are rounded to 16-bit integers, so every later sum is
exact in float64 and int64.
"""

from __future__ import annotations

from functools import lru_cache
from hashlib import shake_256

import numpy as np

from glasslog_artifacts.weights.dequantize import Array

EPOCH = "public-1"
TAKEN = 48  # rows, and as many columns, per matrix
SIGNS_MAX = 64  # per row
SIDE_MAX = 1 << 19  # longer rows could overflow int64
_DOMAIN = b"glasslog/imprint/v1"
_WHOLE = 1 << 15
_CHUNK = 1 << 10  # dimensions whose directions stay in the processor's cache
_PRODUCT = 64  # dimensions in one product; for more, BLAS starts threads that then spin and take cores from hashing


@lru_cache(32)
def _draw(epoch: str, use: str, count: int) -> bytes:
    return shake_256(b"\0".join([_DOMAIN, use.encode(), epoch.encode()])).digest(8 * count)


def choose(epoch: str, length: int) -> Array:
    """Return the sorted indexes of the sampled rows: those with the smallest pseudorandom 8-byte keys."""
    drawn = np.frombuffer(_draw(epoch, "rows", length), ">u8")
    return np.sort(np.argsort(drawn, kind="stable")[:TAKEN])


def count_signs(size: int, dimensions: int) -> int:
    """Return the number of sign bits for a row of ``size`` values: one per ``dimensions`` values, at most 64."""
    return min(SIGNS_MAX, size // dimensions)


def draw_directions(epoch: str, first: int, last: int, count: int) -> Array:
    """Return the +1 or -1 entries of ``count`` directions, for the dimensions ``first`` to ``last``."""
    together = 1 << (last - 1).bit_length()  # round up, so that successive blocks hit the cache
    drawn = np.frombuffer(_draw(epoch, "directions", together), np.uint8).reshape(-1, 8)[first:last]
    return np.unpackbits(drawn, axis=1, bitorder="little")[:, :count] * 2.0 - 1


def project(rows: Array, epoch: str, count: int) -> tuple[Array, Array]:
    """Return the rows' projections on each direction, and the sum of each direction's entries."""
    size = rows.shape[1]
    found, sums = np.zeros((len(rows), count)), np.zeros(count)
    for first in range(0, size, _CHUNK):
        directions = draw_directions(epoch, first, min(first + _CHUNK, size), count)
        for at in range(0, len(directions), _PRODUCT):
            found += rows[:, first + at : first + at + _PRODUCT] @ directions[at : at + _PRODUCT]
        sums += directions.sum(axis=0)
    return found, sums


def read_signs(rows: Array, epoch: str, count: int) -> Array:
    """Return ``count`` sign bits per row, after subtracting each row's mean and the mean over all rows.

    Values that are not finite count as 0.
    """
    integers = np.where(np.isfinite(rows), rows, 0).astype("<f8", copy=False)
    if not integers.size or not (largest := max(integers.max(), -integers.min())):
        return np.zeros((len(rows), count), bool)
    integers /= largest
    integers *= _WHOLE
    np.rint(integers, out=integers)
    found, sums = (array.astype(np.int64) for array in project(integers, epoch, count))
    centred = rows.shape[1] * found - integers.sum(axis=1).astype(np.int64)[:, None] * sums
    return len(rows) * centred > centred.sum(axis=0)
