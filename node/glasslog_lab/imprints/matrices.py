"""Which tensors of a model are matrices to be imprinted, and their rows and columns as the file streams by (F1, F2)."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import prod
from typing import TypeVar

import numpy as np

from glasslog_lab.imprints.signs import SIDE_MAX, choose
from glasslog_lab.locations import Where
from glasslog_lab.weights.contents import find_tensors
from glasslog_lab.weights.layout import TensorBytes
from glasslog_lab.weights.numbers import COUNTS, PACKINGS, Array, read_numbers

T = TypeVar("T")

SIDE_MIN = 16
ELEMENTS_MIN = 2_048
_NUMBER = re.compile(r"(\d+)")


@dataclass(frozen=True, slots=True)
class Matrix:
    """A tensor as a matrix, and where its bytes are."""

    name: str
    dtype: str
    rows: int
    columns: int
    source: TensorBytes

    @property
    def size(self) -> int:
        """How many elements it has."""
        return self.rows * self.columns


def flatten(shape: Sequence[int]) -> tuple[int, int] | None:
    """Return rows and columns of a tensor: the first dimension against the others, or the others against the last.

    None where it is too small or too long either way.
    """
    sides = [side for side in shape if side != 1]
    if len(sides) < 2 or prod(sides) < ELEMENTS_MIN:
        return None
    for rows, columns in ((sides[0], prod(sides[1:])), (prod(sides[:-1]), sides[-1])):
        if min(rows, columns) >= SIDE_MIN and max(rows, columns) <= SIDE_MAX:
            return rows, columns
    return None


def list_matrices(path: Where, *, main: str | None = None, follow: bool = False) -> list[Matrix]:
    """Return the matrices of the models at ``path`` in the order of their names, layer 2 before layer 10.

    Only those whose numbers can be read: not 4-bit numbers in words of 32, as GPTQ and AWQ pack them.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, WEIGHTS-nn.
    """
    found = list[Matrix]()
    for one in (held.placed for held in find_tensors(path, main=main, follow=follow).values()):
        shape = flatten(one.shape) if one.dtype in PACKINGS.keys() - COUNTS.keys() else None
        if shape is not None and shape[1] % PACKINGS[one.dtype].count == 0:
            found.append(Matrix(one.name, one.dtype, *shape, one.source))
    return sorted(found, key=lambda one: _order(one.name))


def spread(listed: Sequence[T], count: int, size: Callable[[T], int]) -> list[T]:
    """Return the ``count`` largest in their order; of those that are equally large, some from each part of it."""
    if len(listed) <= count:
        return list(listed)
    least = sorted(map(size, listed), reverse=True)[count - 1]
    larger = [at for at, one in enumerate(listed) if size(one) > least]
    equal = [at for at, one in enumerate(listed) if size(one) == least]
    room = count - len(larger)
    larger += [equal[(2 * at + 1) * len(equal) // (2 * room)] for at in range(room)]
    return [listed[at] for at in sorted(larger)]


def _order(name: str) -> list[tuple[int, str]]:
    """Return what puts a name in its place; of two numbers without leading zeros the longer one is larger."""
    parts = [(part.lstrip("0"), part.isdecimal()) for part in _NUMBER.split(name)]
    return [(len(part) if is_number else -1, part) for part, is_number in parts]


class Rows:
    """Cuts a matrix's bytes into whole rows as they come, and hands them on with the number of the first."""

    def __init__(self, matrix: Matrix, take: Callable[[int, Array], object]) -> None:
        packing = PACKINGS[matrix.dtype]
        self._width = matrix.columns // packing.count * packing.size
        self._take = take
        self._next = 0
        self._rest = bytearray()

    def __call__(self, data: memoryview, /) -> None:
        """Take the next bytes."""
        if self._rest:
            missing = self._width - len(self._rest)
            self._rest += data[:missing]
            data = data[missing:]
            if len(self._rest) < self._width:
                return
            self._give(memoryview(self._rest))
            self._rest = bytearray()
        whole = len(data) - len(data) % self._width
        if whole:
            self._give(data[:whole])
        self._rest += data[whole:]

    def _give(self, data: memoryview) -> None:
        rows = np.frombuffer(data, np.uint8).reshape(-1, self._width)
        with np.errstate(all="ignore"):  # a stranger's numbers may be anything
            self._take(self._next, rows)
        self._next += len(rows)


class Sample:
    """The rows and columns of a matrix that an imprint is taken of."""

    def __init__(self, matrix: Matrix, epoch: str) -> None:
        packing = PACKINGS[matrix.dtype]
        self._dtype, self._packing = matrix.dtype, packing
        self._rows_at, self._columns_at = choose(epoch, matrix.rows), choose(epoch, matrix.columns)
        kept = "<f8" if matrix.dtype == "F64" else "<f4"
        self.rows = np.zeros((len(self._rows_at), matrix.columns), kept)
        self.columns = np.zeros((len(self._columns_at), matrix.rows), kept)

    def take(self, first: int, data: Array) -> None:
        """Take what is wanted of the rows from ``first`` on."""
        begin, end = np.searchsorted(self._rows_at, [first, first + len(data)])
        if end > begin:
            numbers = read_numbers(data[self._rows_at[begin:end] - first], self._dtype)
            self.rows[begin:end] = numbers.reshape(end - begin, -1)
        count, size = self._packing.count, self._packing.size
        blocks = data.view(f"V{size}").take(self._columns_at // count, axis=1)
        numbers = self._packing.read(blocks.view(np.uint8).reshape(-1, size)).reshape(*blocks.shape, count)
        picked = numbers[:, np.arange(len(self._columns_at)), self._columns_at % count]
        self.columns[:, first : first + len(data)] = picked.T
