"""Compare a suspect's weights with fingerprints in one pass over its files (F4, F5)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from threading import Lock

import numpy as np

from glasslog_lab._detection.fingerprint.extraction import SEALED, MatrixSigns
from glasslog_lab._detection.fingerprint.matrix_sampling import Matrix, Rows, Sample, list_matrices
from glasslog_lab._detection.fingerprint.significance import MATCH, RowProjections, compare_signs, sidak_correction
from glasslog_lab._detection.fingerprint.simhash import EPOCH, count_signs, draw_directions, read_signs
from glasslog_lab._locations import Where, as_location
from glasslog_lab._weights.dequantize import Array, read_numbers
from glasslog_lab._weights.model_digests import ModelMeasurement, measure
from glasslog_lab._weights.model_files import Progress


@dataclass(slots=True)
class Match:
    """The best match of one fingerprinted matrix among a suspect's matrices.

    ``tries`` counts the comparisons, and is 0 if no matrix has this shape. ``is_moved`` means that rows were permuted.
    """

    best: float = 0.0
    tries: int = 0
    tensor: str = ""
    is_moved: bool = False

    @property
    def z(self) -> float:
        """The best z-score, corrected for the number of comparisons."""
        return sidak_correction(self.best, self.tries)

    @property
    def holds(self) -> bool:
        """Whether the z-score exceeds the threshold."""
        return self.tries > 0 and self.z > MATCH

    def add(self, z: float, tensor: str, *, is_moved: bool) -> None:
        """Record one comparison."""
        self.tries += 1
        if z > self.best:
            self.best, self.tensor, self.is_moved = z, tensor, is_moved


@dataclass(frozen=True, slots=True)
class WeightComparison:
    """A suspect's digests, and its match with each matrix of each fingerprint."""

    measured: ModelMeasurement
    matches: Sequence[Sequence[Match]]


def compare_weights(
    path: Where,
    fingerprints: Sequence[Sequence[MatrixSigns]],
    *,
    main: str | None = None,
    follow: bool = False,
    on_read: Progress = lambda _count: None,
) -> WeightComparison:
    """Compare each fingerprinted matrix with all matrices at ``path`` that have its shape, also transposed.

    Raises:
        OperatingError: as ``measure``.
    """
    path = as_location(path)
    matches = [[Match() for _ in matrix] for matrix in fingerprints]
    by_shape = defaultdict[tuple[int, int], list[tuple[MatrixSigns, Match]]](list)
    for fingerprint, found in zip(fingerprints, matches, strict=True):
        for matrices, match in zip(fingerprint, found, strict=True):
            by_shape[matrices.rows, matrices.columns].append((matrices, match))
    lock = Lock()  # files are read in parallel
    watchers = {
        matrix.source: Rows(matrix, _Suspect(matrix, by_shape, lock).take)
        for matrix in list_matrices(path, main=main, follow=follow)
        if (matrix.rows, matrix.columns) in by_shape or (matrix.columns, matrix.rows) in by_shape
    }
    measured = measure(path, digests={"tensors"}, main=main, follow=follow, on_read=on_read, watchers=watchers)
    return WeightComparison(measured, matches)


class _Suspect:
    """An accumulator for one matrix of a suspect, which runs the comparisons after its last row."""

    def __init__(
        self, matrix: Matrix, by_shape: dict[tuple[int, int], list[tuple[MatrixSigns, Match]]], lock: Lock
    ) -> None:
        self._matrix = matrix
        self._by_shape = by_shape
        self._lock = lock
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
            self._compare(self._sample)
            self._sample = self._rows = self._columns = self._along = self._sums = None

    def _compare(self, sample: Sample) -> None:
        rows, columns = self._matrix.rows, self._matrix.columns
        signs = [
            read_signs(matrix, EPOCH, count_signs(matrix.shape[1], SEALED)) for matrix in (sample.rows, sample.columns)
        ]
        projected = [RowProjections(self._rows), RowProjections(self._columns)]
        with self._lock:
            for transposed in (False, True):
                for matrix, match in self._by_shape.get((columns, rows) if transposed else (rows, columns), ()):
                    for side, own, all_rows in zip(
                        matrix.signs,
                        signs[::-1] if transposed else signs,
                        projected[::-1] if transposed else projected,
                        strict=True,
                    ):
                        match.add(compare_signs(side, own), self._matrix.name, is_moved=False)
                        match.add(all_rows.find(side), self._matrix.name, is_moved=True)
