"""Comparing the weights of a suspect with imprints, while they are read once (F4, F5)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from threading import Lock

import numpy as np

from glasslog_lab.imprints.chance import MATCH, Projected, compare_signs, correct
from glasslog_lab.imprints.matrices import Matrix, Rows, Sample, list_matrices
from glasslog_lab.imprints.signs import EPOCH, count_signs, draw_directions, read_signs
from glasslog_lab.imprints.taking import SEALED, Imprinted
from glasslog_lab.locations import Where, as_location
from glasslog_lab.weights.files import Progress
from glasslog_lab.weights.measuring import ModelMeasured, measure
from glasslog_lab.weights.numbers import Array, read_numbers


@dataclass(slots=True)
class Match:
    """The best of all comparisons of one matrix of an imprint with a suspect's.

    ``tries`` counts the comparisons, 0 where the suspect has no matrix of this form. ``is_moved``: the rows were found
    in another order.
    """

    best: float = 0.0
    tries: int = 0
    tensor: str = ""
    is_moved: bool = False

    @property
    def z(self) -> float:
        """How much more the two have in common than chance gives, with all tries allowed for."""
        return correct(self.best, self.tries)

    @property
    def holds(self) -> bool:
        """Whether they match."""
        return self.tries > 0 and self.z > MATCH

    def add(self, z: float, tensor: str, *, is_moved: bool) -> None:
        """Take one comparison."""
        self.tries += 1
        if z > self.best:
            self.best, self.tensor, self.is_moved = z, tensor, is_moved


@dataclass(frozen=True, slots=True)
class Compared:
    """What a suspect was measured to be, and how each matrix of each imprint matches it."""

    measured: ModelMeasured
    matches: Sequence[Sequence[Match]]


def compare_weights(
    path: Where,
    imprints: Sequence[Sequence[Imprinted]],
    *,
    main: str | None = None,
    follow: bool = False,
    on_read: Progress = lambda _count: None,
) -> Compared:
    """Compare the weights at ``path`` with imprints, each matrix with all of its form, as they are and turned over.

    Raises:
        OperatingError: as ``measure``.
    """
    path = as_location(path)
    matches = [[Match() for _ in one] for one in imprints]
    wanted = defaultdict[tuple[int, int], list[tuple[Imprinted, Match]]](list)
    for imprint, found in zip(imprints, matches, strict=True):
        for one, match in zip(imprint, found, strict=True):
            wanted[one.rows, one.columns].append((one, match))
    lock = Lock()  # files are read side by side
    watchers = {
        one.source: Rows(one, _Suspect(one, wanted, lock).take)
        for one in list_matrices(path, main=main, follow=follow)
        if (one.rows, one.columns) in wanted or (one.columns, one.rows) in wanted
    }
    measured = measure(path, digests={"tensors"}, main=main, follow=follow, on_read=on_read, watchers=watchers)
    return Compared(measured, matches)


class _Suspect:
    """One matrix of a suspect, which is compared as soon as its last row was read."""

    def __init__(
        self, matrix: Matrix, wanted: dict[tuple[int, int], list[tuple[Imprinted, Match]]], lock: Lock
    ) -> None:
        self._matrix = matrix
        self._wanted = wanted
        self._lock = lock
        self._sample: Sample | None = None  # this and the next are there from the first row to the last
        self._rows: Array = None
        self._columns: Array = None
        self._along: Array = None
        self._sums: Array = None

    def take(self, first: int, data: Array) -> None:
        """Take the rows from ``first`` on."""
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
        signs = [read_signs(one, EPOCH, count_signs(one.shape[1], SEALED)) for one in (sample.rows, sample.columns)]
        whole = [Projected(self._rows), Projected(self._columns)]
        with self._lock:
            for turned in (False, True):
                for one, match in self._wanted.get((columns, rows) if turned else (rows, columns), ()):
                    for side, own, all_of_it in zip(
                        one.signs, signs[::-1] if turned else signs, whole[::-1] if turned else whole, strict=True
                    ):
                        match.add(compare_signs(side, own), self._matrix.name, is_moved=False)
                        match.add(all_of_it.find(side), self._matrix.name, is_moved=True)
