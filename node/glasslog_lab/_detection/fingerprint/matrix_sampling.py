"""Select the tensors to fingerprint, and sample their rows and columns from a stream of bytes (F1, F2)."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import prod
from typing import TypeVar

import numpy as np

from glasslog_lab._detection.fingerprint.simhash import SIDE_MAX, choose
from glasslog_lab._locations import Where
from glasslog_lab._weights.dequantize import COUNTS, PACKINGS, Array, read_numbers
from glasslog_lab._weights.readers.tensor_layout import TensorBytes
from glasslog_lab._weights.tensor_access import find_tensors

T = TypeVar("T")

SIDE_MIN = 16
ELEMENTS_MIN = 2_048
_NUMBER = re.compile(r"(\d+)")


@dataclass(frozen=True, slots=True)
class Matrix:
    """A tensor viewed as a matrix, with the location of its bytes."""

    name: str
    dtype: str
    rows: int
    columns: int
    source: TensorBytes

    @property
    def size(self) -> int:
        """The number of elements."""
        return self.rows * self.columns


def flatten(shape: Sequence[int]) -> tuple[int, int] | None:
    """Return a tensor's shape as a matrix, by splitting off its first or else its last dimension.

    Return None if the matrix would be too small or too long either way.
    """
    sides = [side for side in shape if side != 1]
    if len(sides) < 2 or prod(sides) < ELEMENTS_MIN:
        return None
    for rows, columns in ((sides[0], prod(sides[1:])), (prod(sides[:-1]), sides[-1])):
        if min(rows, columns) >= SIDE_MIN and max(rows, columns) <= SIDE_MAX:
            return rows, columns
    return None


def list_matrices(path: Where, *, main: str | None = None, follow: bool = False) -> list[Matrix]:
    """List the matrices at ``path`` in natural order of their names (layer 2 before layer 10).

    Tensors that cannot be decoded are omitted, such as the packed 4-bit weights of GPTQ and AWQ.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, WEIGHTS-nn.
    """
    found = list[Matrix]()
    for tensor in (stored.placed for stored in find_tensors(path, main=main, follow=follow).values()):
        shape = flatten(tensor.shape) if tensor.dtype in PACKINGS.keys() - COUNTS.keys() else None
        if shape is not None and shape[1] % PACKINGS[tensor.dtype].count == 0:
            found.append(Matrix(tensor.name, tensor.dtype, *shape, tensor.source))
    return sorted(found, key=lambda matrix: _order(matrix.name))


def spread(listed: Sequence[T], count: int, size: Callable[[T], int]) -> list[T]:
    """Return the ``count`` largest items in their original order, spreading ties evenly over the list."""
    if len(listed) <= count:
        return list(listed)
    least = sorted(map(size, listed), reverse=True)[count - 1]
    larger = [at for at, item in enumerate(listed) if size(item) > least]
    equal = [at for at, item in enumerate(listed) if size(item) == least]
    room = count - len(larger)
    larger += [equal[(2 * at + 1) * len(equal) // (2 * room)] for at in range(room)]
    return [listed[at] for at in sorted(larger)]


def _order(name: str) -> list[tuple[int, str]]:
    """Return a natural sort key. Numbers compare by length, then by digits."""
    parts = [(part.lstrip("0"), part.isdecimal()) for part in _NUMBER.split(name)]
    return [(len(part) if is_number else -1, part) for part, is_number in parts]


class Rows:
    """A byte sink that passes complete matrix rows to a callback, with the index of the first row."""

    def __init__(self, matrix: Matrix, take: Callable[[int, Array], object]) -> None:
        packing = PACKINGS[matrix.dtype]
        self._width = matrix.columns // packing.count * packing.size
        self._take = take
        self._next = 0
        self._rest = bytearray()

    def __call__(self, data: memoryview, /) -> None:
        """Consume the next bytes."""
        if self._rest:
            missing = self._width - len(self._rest)
            self._rest += data[:missing]
            data = data[missing:]
            if len(self._rest) < self._width:
                return
            self._give(memoryview(self._rest))
            self._rest = bytearray()
        complete = len(data) - len(data) % self._width
        if complete:
            self._give(data[:complete])
        self._rest += data[complete:]

    def _give(self, data: memoryview) -> None:
        rows = np.frombuffer(data, np.uint8).reshape(-1, self._width)
        with np.errstate(all="ignore"):  # untrusted weights may contain any value
            self._take(self._next, rows)
        self._next += len(rows)


class Sample:
    """The sampled rows and columns of a matrix, from which its sign bits are computed."""

    def __init__(self, matrix: Matrix, epoch: str) -> None:
        packing = PACKINGS[matrix.dtype]
        self._dtype, self._packing = matrix.dtype, packing
        self._rows_at, self._columns_at = choose(epoch, matrix.rows), choose(epoch, matrix.columns)
        kept = "<f8" if matrix.dtype == "F64" else "<f4"
        self.rows = np.zeros((len(self._rows_at), matrix.columns), kept)
        self.columns = np.zeros((len(self._columns_at), matrix.rows), kept)

    def take(self, first: int, data: Array) -> None:
        """Copy the sampled elements from a block of rows that starts at row ``first``."""
        begin, end = np.searchsorted(self._rows_at, [first, first + len(data)])
        if end > begin:
            numbers = read_numbers(data[self._rows_at[begin:end] - first], self._dtype)
            self.rows[begin:end] = numbers.reshape(end - begin, -1)
        count, size = self._packing.count, self._packing.size
        blocks = data.view(f"V{size}").take(self._columns_at // count, axis=1)
        numbers = self._packing.read(blocks.view(np.uint8).reshape(-1, size)).reshape(*blocks.shape, count)
        picked = numbers[:, np.arange(len(self._columns_at)), self._columns_at % count]
        self.columns[:, first : first + len(data)] = picked.T
