"""Hold the sign bits of many fingerprints as 64-bit words, to compare them in bulk (F4, F7)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import numpy as np

from glasslog_lab._detection.fingerprint.extraction import MATRICES_MAX, MatrixSigns
from glasslog_lab._detection.fingerprint.significance import DIRECTIONS_MIN, compare_rows
from glasslog_lab._weights.dequantize import Array

SCREENED = 4.0
"""The excess of equal or unequal bits, in standard deviations, from which a screened pair is tested in place."""
_SCANNED, _TESTED = 1024, 32  # sides at a time, so that they stay in the processor's cache


def pack(signs: Array) -> Array:
    """Return each row of at most 64 sign bits as one word, lowest bit first."""
    padded = np.zeros((len(signs), 64), bool)
    padded[:, : signs.shape[1]] = signs
    return np.packbits(padded, bitorder="little").view("<u8")


def unpack(words: Array, bits: int) -> Array:
    """Return the first ``bits`` bits of each word as +1 or -1, along a new last axis."""
    return np.unpackbits(words[..., None].view(np.uint8), axis=-1, count=bits, bitorder="little") * 2.0 - 1


@dataclass(frozen=True, slots=True)
class Sides:
    """Fingerprinted sides with the same vector length, bits per vector and sample size.

    Each has a row of ``words``, its number of vectors in ``counts``, and its matrix's number in ``matrices``: 24 times
    the fingerprint's position plus the matrix's. ``columns`` is 1 for a matrix's columns, and 0 for its rows.
    """

    bits: int
    words: Array
    counts: Array
    matrices: Array
    columns: Array

    def compare(self, chosen: Array, words: Array, bits: int, least: float) -> Iterator[tuple[Array, Array]]:
        """Test the ``chosen`` sides in place against one side's ``words``, and yield batches of sides and z-scores.

        A side is passed over unless its equal and unequal bits differ by ``least`` standard deviations.
        """
        bits = min(bits, self.bits)
        if bits < DIRECTIONS_MIN:
            return
        size, passed = bits * len(words), [chosen[:0]]
        for batch in split(chosen, _SCANNED):
            differing = self.words[batch]
            differing ^= words
            differing &= np.uint64((1 << bits) - 1)
            unequal = np.bitwise_count(differing).sum(axis=1, dtype=np.int16)
            passed.append(batch[np.abs(size - 2 * unequal) >= least * size**0.5])
        for batch in split(np.concatenate(passed), _TESTED):
            yield batch, compare_rows(unpack(self.words[batch], bits), unpack(words, bits))


def split(items: Array, size: int) -> Iterator[Array]:
    """Yield consecutive batches of at most ``size`` items."""
    return (items[first : first + size] for first in range(0, len(items), size))


def tabulate(fingerprints: Sequence[Sequence[MatrixSigns]]) -> dict[int, list[Sides]]:
    """Return the sides of all fingerprints, by vector length."""
    words = defaultdict[tuple[int, int, int], bytearray](bytearray)
    places = defaultdict[tuple[int, int, int], list[tuple[int, int, int]]](list)
    for position, fingerprint in enumerate(fingerprints):
        for number, matrix in enumerate(fingerprint, position * MATRICES_MAX):
            for column, (count, length, signs) in enumerate(matrix.sides):
                key = length, len(signs), signs.shape[1]
                words[key] += pack(signs).tobytes()
                places[key].append((count, number, column))
    table = dict[int, list[Sides]]()
    for (length, taken, bits), data in words.items():
        numbers: Array = np.array(places[length, taken, bits]).T.copy()
        table.setdefault(length, []).append(Sides(bits, np.frombuffer(data, "<u8").reshape(-1, taken), *numbers))
    return table
