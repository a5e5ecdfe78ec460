"""Hold the sign bits of many fingerprints as 64-bit words, to compare them in bulk (F4, F7)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import overload

import numpy as np

from glasslog_artifacts.weights.dequantize import Array
from glasslog_lab.detection.fingerprint.extraction import MATRICES_MAX, MatrixSigns
from glasslog_lab.detection.fingerprint.significance import DIRECTIONS_MIN, compare_rows
from glasslog_lab.detection.fingerprint.simhash import TAKEN, count_signs

SCREENED = 4.0
"""The excess of equal or unequal bits, in standard deviations, from which a screened pair is tested in place."""
_SCANNED, _TESTED = 512, 32  # sides at a time, so that they stay in the processor's cache

type Side = tuple[int, int, int, bytes]  # the number of vectors, their length, their bits, the sample as in F11


class PackedMatrices(Sequence[MatrixSigns]):
    """A fingerprint's matrices, unpacked on each access: as booleans, 10,000 fingerprints would need over 1 GB."""

    def __init__(self, shapes: Sequence[tuple[int, int]], dimensions: int, signs: bytes) -> None:
        self._signs, self._dimensions = signs, dimensions
        self.counts = [count for shape in shapes for count in shape]  # of each side
        sizes = (
            (min(count, TAKEN) * count_signs(self.counts[at ^ 1], dimensions) + 7) // 8
            for at, count in enumerate(self.counts)
        )
        self._starts = [0, *accumulate(sizes)]
        self.is_whole = self._starts[-1] == len(signs)

    def __len__(self) -> int:
        return len(self.counts) // 2

    @overload
    def __getitem__(self, at: int) -> MatrixSigns: ...
    @overload
    def __getitem__(self, at: slice) -> Sequence[MatrixSigns]: ...
    def __getitem__(self, at: int | slice) -> MatrixSigns | Sequence[MatrixSigns]:
        if isinstance(at, slice):
            return list(self)[at]
        sides = [self.read_side(2 * range(len(self))[at] + column) for column in (0, 1)]
        rows, columns = (_read_samples(data, 1, min(count, TAKEN), bits)[0] for count, _, bits, data in sides)
        return MatrixSigns(sides[0][0], sides[1][0], (rows, columns))

    def read_side(self, at: int) -> Side:
        """Return one side without unpacking it. Each matrix has two: its rows, then its columns."""
        length, data = self.counts[at ^ 1], self._signs[self._starts[at] : self._starts[at + 1]]
        return self.counts[at], length, count_signs(length, self._dimensions), data


def _read_samples(data: bytes, samples: int, taken: int, bits: int) -> Array:
    packed = np.frombuffer(data, np.uint8).reshape(samples, len(data) // samples)
    return np.unpackbits(packed, axis=1, bitorder="little")[:, : taken * bits].reshape(samples, taken, bits).view(bool)


def pack(signs: Array) -> Array:
    """Return each row of at most 64 sign bits as one word, lowest bit first."""
    padded = np.zeros((*signs.shape[:-1], 64), bool)
    padded[..., : signs.shape[-1]] = signs
    packed: Array = np.packbits(padded, bitorder="little")
    return packed.view("<u8").reshape(signs.shape[:-1])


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
        size, passed, mask = bits * len(words), [chosen[:0]], np.uint64((1 << bits) - 1)
        words, ones = words & mask, np.ones(len(words), "<f4")
        for batch in split(chosen, _SCANNED):
            differing = self.words.take(batch, axis=0)
            differing ^= words
            if bits < self.bits:
                differing &= mask
            unequal = np.bitwise_count(differing).astype("<f4") @ ones  # exact, and faster than a sum of short rows
            passed.append(batch[np.abs(size - 2 * unequal) >= least * size**0.5])
        for batch in split(np.concatenate(passed), _TESTED):
            yield batch, compare_rows(unpack(self.words[batch], bits), unpack(words, bits))


def split(items: Array, size: int) -> Iterator[Array]:
    """Yield consecutive batches of at most ``size`` items."""
    return (items[first : first + size] for first in range(0, len(items), size))


def tabulate(fingerprints: Sequence[Sequence[MatrixSigns]]) -> dict[int, list[Sides]]:
    """Return the sides of all fingerprints, by vector length."""
    grouped = defaultdict[tuple[int, int, int], tuple[bytearray, list[int]]](lambda: (bytearray(), []))
    for position, fingerprint in enumerate(fingerprints):
        for at, (count, length, bits, data) in enumerate(_list_sides(fingerprint)):
            samples, places = grouped[length, min(count, TAKEN), bits]
            samples += data
            places += count, position * MATRICES_MAX + at // 2, at % 2
    table = dict[int, list[Sides]]()
    for (length, taken, bits), (samples, places) in grouped.items():
        numbers: Array = np.array(places).reshape(-1, 3).T.copy()
        words, size = np.zeros((len(places) // 3, taken), "<u8"), (taken * bits + 7) // 8
        for first in range(0, len(words), _SCANNED):
            part, data = words[first : first + _SCANNED], bytes(samples[first * size : (first + _SCANNED) * size])
            part[:] = pack(_read_samples(data, len(part), taken, bits))
        samples.clear()
        table.setdefault(length, []).append(Sides(bits, words, *numbers))
    return table


def list_lengths(fingerprint: Sequence[MatrixSigns]) -> Sequence[int]:
    """Return the lengths of a fingerprint's rows and columns, without unpacking it."""
    if isinstance(fingerprint, PackedMatrices):
        return fingerprint.counts
    return [length for matrix in fingerprint for length in (matrix.rows, matrix.columns)]


def _list_sides(fingerprint: Sequence[MatrixSigns]) -> Iterator[Side]:
    if isinstance(fingerprint, PackedMatrices):
        return map(fingerprint.read_side, range(2 * len(fingerprint)))
    return (
        (count, length, signs.shape[1], np.packbits(signs, bitorder="little").tobytes())
        for matrix in fingerprint
        for count, length, signs in matrix.sides
    )
