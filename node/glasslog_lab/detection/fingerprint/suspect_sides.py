"""Project every row and column of a suspect's matrices as they are read, and keep the projections on disk (F4)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from threading import Lock
from typing import IO

import numpy as np

from glasslog_artifacts.weights.dequantize import Array, read_numbers
from glasslog_host.errors import refuse
from glasslog_lab.detection.fingerprint.extraction import SEALED
from glasslog_lab.detection.fingerprint.matrix_sampling import Matrix, Sample
from glasslog_lab.detection.fingerprint.simhash import EPOCH, count_signs, draw_directions, read_signs


class Spool:
    """A file of float32 arrays. A suspect has 256 bytes for each row and column, which may not fit in memory."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._lock = Lock()  # a model's files are read in parallel

    def write(self, values: Array) -> int:
        """Append an array and return its offset; raise OperatingError IMPRINT-06 if that fails."""
        with self._lock:
            try:
                offset = self._file.seek(0, 2)
                self._file.write(values.tobytes())
                self._file.flush()
            except OSError as error:
                refuse("IMPRINT-06", f"a temporary file cannot be written: {error.strerror}")
        return offset

    def read(self, offset: int, rows: int, columns: int) -> Array:
        """Return the array at an offset, after the last write."""
        self._file.seek(offset)
        return np.frombuffer(self._file.read(4 * rows * columns), "<f4").reshape(rows, columns)


@dataclass(frozen=True, slots=True, eq=False)
class SuspectSide:
    """The rows or the columns of a suspect's matrix: ``count`` vectors of ``length`` values.

    ``signs`` are the sign bits of its sample, and ``across`` those of the matrix's other side.
    """

    tensor: str
    count: int
    length: int
    signs: Array
    across: Array
    spool: Spool
    offset: int

    @property
    def bits(self) -> int:
        """The number of directions."""
        return int(self.signs.shape[1])

    def read(self) -> Array:
        """Return the projections of all vectors. Those that overflowed count as 0."""
        return np.nan_to_num(self.spool.read(self.offset, self.count, self.bits).astype("<f8"), posinf=0, neginf=0)


def divide_sides(suspect: Sequence[SuspectSide], vectors_max: int) -> Iterator[tuple[int, int]]:
    """Yield the bounds of consecutive groups of sides. Only a group of one side has more than ``vectors_max``."""
    first = vectors = 0
    for at, side in enumerate(suspect):
        if vectors and vectors + side.count > vectors_max:
            yield first, at
            first, vectors = at, 0
        vectors += side.count
    yield first, len(suspect)


class Projector:
    """An accumulator for one matrix. After its last row, ``sides`` has those sides whose length is in ``lengths``."""

    def __init__(self, matrix: Matrix, lengths: Collection[int], spool: Spool) -> None:
        self._matrix, self._lengths, self._spool = matrix, lengths, spool
        self.sides = list[SuspectSide]()
        self._sample: Sample | None = None  # this and the arrays below exist only while the matrix is being read
        self._rows: Array = None
        self._columns: Array = None
        self._along: Array = None
        self._sums: Array = None

    def take(self, first: int, data: Array) -> None:
        """Consume a block of rows that starts at row ``first``."""
        rows, columns = self._matrix.rows, self._matrix.columns
        if self._sample is None:
            self._sample = Sample(self._matrix, EPOCH)
            self._along = draw_directions(EPOCH, 0, columns, count_signs(columns, SEALED)).astype("<f4")
            self._rows = np.zeros((rows, self._along.shape[1]), "<f4")
            self._sums = np.zeros(columns)
            self._columns = np.zeros((columns, count_signs(rows, SEALED)), "<f4")
        self._sample.take(first, data)
        last = first + len(data)
        numbers = read_numbers(data, self._matrix.dtype).reshape(len(data), -1).astype("<f4", copy=False)
        if not np.isfinite(numbers).all():
            numbers = np.where(np.isfinite(numbers), numbers, 0)
        across = draw_directions(EPOCH, first, last, self._columns.shape[1]).astype("<f4")
        self._rows[first:last] = (numbers - numbers.mean(axis=1, keepdims=True)) @ self._along
        self._columns += numbers.T @ across
        self._sums += numbers.sum(axis=0)
        if last == rows:
            across = draw_directions(EPOCH, 0, rows, self._columns.shape[1]).sum(axis=0)
            self._columns -= self._sums[:, None] / rows * across
            self._finish(self._sample)
            self._sample = self._rows = self._columns = self._along = self._sums = None

    def _finish(self, sample: Sample) -> None:
        matrix, spool = self._matrix, self._spool
        signs = [read_signs(side, EPOCH, count_signs(side.shape[1], SEALED)) for side in (sample.rows, sample.columns)]
        self.sides = [
            SuspectSide(matrix.name, len(vectors), length, signs[at], signs[1 - at], spool, spool.write(vectors))
            for at, (vectors, length) in enumerate([(self._rows, matrix.columns), (self._columns, matrix.rows)])
            if length in self._lengths
        ]
