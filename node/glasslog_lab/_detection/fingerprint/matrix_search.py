"""Test fingerprinted sides against a suspect's sides of the same vector length, within a limit on the work (F4, F5)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from glasslog_lab._detection.fingerprint.extraction import MATRICES_MAX, MatrixSigns
from glasslog_lab._detection.fingerprint.row_screening import screen
from glasslog_lab._detection.fingerprint.sign_table import SCREENED, Sides, pack, split, unpack
from glasslog_lab._detection.fingerprint.significance import (
    FOUND_SIGNS_MIN,
    IDLE,
    MATCH,
    RowProjections,
    sidak_correction,
)
from glasslog_lab._detection.fingerprint.simhash import TAKEN
from glasslog_lab._detection.fingerprint.suspect_sides import SuspectSide
from glasslog_lab._weights.dequantize import Array

EXHAUSTIVE = 32
"""The number of fingerprints that are searched in full, however large the suspect."""
WORK = 8e9
"""The work that is allowed for any suspect. Locating one side among n vectors costs about n times half its bits."""
_LOCATED = 1 << 19  # cosines at a time


@dataclass(frozen=True, slots=True)
class Match:
    """The best match of one fingerprinted matrix among a suspect's matrices.

    Attributes:
        best: The highest z-score.
        tries: The number of comparisons, tested or only screened; 0 if the matrix has no comparable side.
        tensor: The tensor with the highest z-score, and ``is_moved`` whether its rows were searched for.
        tensors: All tensors that match, and ``is_resized`` whether each of them has another shape.
        placed: The tensor that matches best in place, with the numbers of equal and of compared sign bits.
    """

    best: float = 0.0
    tries: int = 0
    tensor: str = ""
    is_moved: bool = False
    tensors: Collection[str] = ()
    is_resized: bool = False
    placed: tuple[str, int, int] | None = None

    @property
    def z(self) -> float:
        """The best z-score, corrected for the number of comparisons."""
        return sidak_correction(self.best, self.tries)

    @property
    def holds(self) -> bool:
        """Whether the corrected z-score exceeds the threshold."""
        return bool(self.tensors)


class Search:
    """The state of a search. ``left`` is the work that each fingerprint still needs, and 0 once it is searched in full.

    Arrays over matrices have 24 places for each fingerprint.
    """

    def __init__(self, table: Mapping[int, Sequence[Sides]], count: int, suspect: Sequence[SuspectSide]) -> None:
        self._table, self._suspect, size = table, suspect, count * MATRICES_MAX
        self._tries, self._work = np.zeros(size, np.int64), np.zeros(size)
        self._best, self._best_at, self._is_moved = np.zeros(size), np.zeros(size, np.int64), np.zeros(size, bool)
        self._tensors = defaultdict[int, set[str]](set)  # by matrix, once it matches
        self._same_shape = set[int]()
        self._placed = dict[int, tuple[float, SuspectSide, int]]()
        self._is_settled = np.zeros(size, bool)
        self._ranks = np.zeros(count)
        self.comparable = set[str]()
        for side in suspect:
            for sides in table[side.length]:
                tries = _count_tries(sides, side)
                np.add.at(self._tries, sides.matrices, tries)
                np.add.at(self._work, sides.matrices, (tries > 0) * _estimate(sides, side))
                self.comparable |= {side.tensor} if tries.any() else set()
        self.left = self._work.reshape(-1, MATRICES_MAX).sum(axis=1)

    def run(self, *, is_exhaustive: bool) -> None:
        """Run all comparisons if the limit allows it; otherwise the most promising ones, unless ``is_exhaustive``."""
        limit = max(WORK, EXHAUSTIVE * float(self.left.max(initial=0)))
        if self.left.sum() > limit:
            self._compare(self._tries > 0, self._suspect, SCREENED, is_moved=False)
            self._is_settled[list(self._tensors)] = True  # or each of a base's many fine-tunes would need a full search
            self.left = (self._work * ~self._is_settled).reshape(-1, MATRICES_MAX).sum(axis=1)
        if is_exhaustive or self.left.sum() <= limit:
            self.complete(np.arange(len(self.left)))
            return
        self._test_screened(limit / 4)
        self.complete(self.list_matching(), limit / 2)
        self._test_older(limit / 2)
        matching = self.list_matching()
        self._ranks[matching] = np.inf
        self.complete(np.argsort(-self._ranks, kind="stable"), limit / 4)

    def complete(self, positions: Array, limit: float = np.inf) -> None:
        """Search these fingerprints in full, as many from the front as the limit allows."""
        positions = positions[(self.left[positions].cumsum() <= limit) & (self.left[positions] > 0)]
        self._compare(self._select(positions), self._suspect, IDLE, is_moved=True)
        self.left[positions] = 0

    def list_matching(self) -> Array:
        return np.unique(np.array(list(self._tensors), np.int64) // MATRICES_MAX)

    def _select(self, positions: Array) -> Array:
        selected = np.zeros((len(self.left), MATRICES_MAX), bool)
        selected[positions] = True
        return selected.ravel() & ~self._is_settled

    def _test_screened(self, limit: float) -> None:
        """Screen each fingerprinted side, and test the best-ranked ones against the suspect side that ranked them."""
        by_length = defaultdict[int, list[int]](list)
        for at, side in enumerate(self._suspect):
            by_length[side.length].append(at)
        screened = list[tuple[Sides, Array, Array, Array, Array]]()
        for length, places in by_length.items():
            suspect = [self._suspect[at] for at in places]
            for sides in (sides for sides in self._table[length] if _can_locate(sides, suspect[0])):
                chosen = np.flatnonzero(~self._is_settled[sides.matrices])
                scores, best = screen(sides, chosen, suspect)
                np.add.at(self._ranks, sides.matrices[chosen] // MATRICES_MAX, scores)
                work = np.array([_estimate(sides, side) for side in suspect])
                screened.append((sides, chosen, np.array(places)[best], scores, work[best]))
        scores, work = (np.concatenate([np.zeros(0), *(found[at] for found in screened)]) for at in (3, 4))
        order = np.argsort(-scores, kind="stable")
        is_tested = np.zeros(len(order), bool)
        is_tested[order] = (work[order].cumsum() <= limit) & (scores[order] > 0)
        for sides, chosen, places, _, _ in screened:
            tested, is_tested = is_tested[: len(chosen)], is_tested[len(chosen) :]
            for at in np.unique(places[tested]).tolist():
                self._locate(sides, chosen[tested & (places == at)], at, RowProjections(self._suspect[at].read()))

    def _test_older(self, limit: float) -> None:
        """Test the fingerprints before the last matching one on the tensors that matched, for F7; best-ranked first."""
        tensors = {self._suspect[self._best_at[matrix]].tensor for matrix in self._tensors}
        suspect, work = [side for side in self._suspect if side.tensor in tensors], np.zeros(len(self.left))
        for side in suspect:
            for sides in self._table[side.length]:
                np.add.at(work, sides.matrices // MATRICES_MAX, _estimate(sides, side))
        order = np.argsort(-self._ranks[: self.list_matching().max(initial=0)], kind="stable")
        order = order[self.left[order] > 0]
        self._compare(self._select(order[work[order].cumsum() <= limit]), suspect, IDLE, is_moved=True)

    def _compare(self, selected: Array, suspect: Collection[SuspectSide], least: float, *, is_moved: bool) -> None:
        """Test the selected matrices against some of the suspect's sides: in place, and for moved rows if asked."""
        chosen = {
            length: [(sides, some) for sides in listed if len(some := np.flatnonzero(selected[sides.matrices]))]
            for length, listed in self._table.items()
        }
        wanted = set(suspect)
        for at, side in enumerate(self._suspect):
            if side in wanted and chosen[side.length]:
                projections = RowProjections(side.read()) if is_moved else None
                for sides, some in chosen[side.length]:
                    alike = some[sides.counts[some] == side.count]
                    for batch, scores in sides.compare(alike, pack(side.signs), side.bits, least):
                        self._record(sides, batch, scores, at, is_moved=False)
                    if projections is not None:
                        self._locate(sides, some, at, projections)

    def _locate(self, sides: Sides, chosen: Array, at: int, projections: RowProjections) -> None:
        side = self._suspect[at]
        if _can_locate(sides, side):
            chosen = chosen if side.count >= TAKEN else chosen[sides.counts[chosen] == side.count]
            for batch in split(chosen, max(1, _LOCATED // (TAKEN * side.count))):
                self._record(sides, batch, projections.find(unpack(sides.words[batch], sides.bits)), at, is_moved=True)

    def _record(self, sides: Sides, batch: Array, scores: Array, at: int, *, is_moved: bool) -> None:
        side, matrices = self._suspect[at], sides.matrices[batch]
        before = self._best[matrices]
        np.maximum.at(self._best, matrices, scores)  # both sides of a square matrix may be in the batch
        improved = matrices[scores > before]
        self._best_at[improved], self._is_moved[improved] = at, is_moved
        for number in np.flatnonzero(scores > MATCH):
            matrix, z = int(matrices[number]), float(scores[number])
            if sidak_correction(z, int(self._tries[matrix])) > MATCH:
                self._tensors[matrix].add(side.tensor)
                if sides.counts[batch[number]] == side.count:
                    self._same_shape.add(matrix)
                if not is_moved and z > self._placed.get(matrix, (0.0,))[0]:
                    self._placed[matrix] = z, side, int(sides.columns[batch[number]])

    def list_matches(self, position: int, fingerprint: Sequence[MatrixSigns]) -> Iterator[Match]:
        """Yield the result for each matrix of the fingerprint at a position."""
        for at in range(len(fingerprint)):
            matrix = position * MATRICES_MAX + at
            best, tensors, placed = float(self._best[matrix]), self._tensors.get(matrix, ()), self._placed.get(matrix)
            yield Match(
                best=best,
                tries=int(self._tries[matrix]),
                tensor=self._suspect[self._best_at[matrix]].tensor if best else "",
                is_moved=bool(self._is_moved[matrix]),
                tensors=tensors,
                is_resized=bool(tensors) and matrix not in self._same_shape,
                placed=placed and _count_equal(fingerprint[at], placed[1], placed[2]),
            )


def _can_locate(sides: Sides, side: SuspectSide) -> bool:
    return FOUND_SIGNS_MIN <= sides.bits // 2 * 2 <= side.bits


def _count_tries(sides: Sides, side: SuspectSide) -> Array:
    """Return each fingerprinted side's comparisons with a suspect side: two for equal shapes, else one or none."""
    return np.where(sides.counts == side.count, 2, int(side.count >= TAKEN and _can_locate(sides, side)))


def _estimate(sides: Sides, side: SuspectSide) -> float:
    """Return the work of testing one pair of sides, in the unit of ``WORK``."""
    return side.count * (sides.bits / 2 + 8) + 12_000 if _can_locate(sides, side) else 1_000


def _count_equal(matrix: MatrixSigns, side: SuspectSide, column: int) -> tuple[str, int, int]:
    """Return a tensor's name and the numbers of equal and compared sign bits, over its rows and its columns."""
    equal = compared = 0
    for signs, own in ((matrix.signs[column], side.signs), (matrix.signs[1 - column], side.across)):
        bits = min(signs.shape[1], own.shape[1])
        equal += int(np.count_nonzero(signs[:, :bits] == own[:, :bits]))
        compared += len(signs) * bits
    return side.tensor, equal, compared
