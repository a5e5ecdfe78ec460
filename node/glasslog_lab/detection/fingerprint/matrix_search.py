"""Test fingerprinted sides against a suspect's sides of the same vector length, within a limit on the work (F4, F5)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from glasslog_artifacts.weights.dequantize import Array
from glasslog_lab.detection.fingerprint.extraction import MATRICES_MAX, MatrixSigns
from glasslog_lab.detection.fingerprint.row_screening import screen
from glasslog_lab.detection.fingerprint.sign_table import SCREENED, Sides, pack, split, unpack
from glasslog_lab.detection.fingerprint.significance import (
    FOUND_SIGNS_MIN,
    IDLE,
    MATCH,
    RowProjections,
    SoughtRows,
    sidak_correction,
)
from glasslog_lab.detection.fingerprint.simhash import TAKEN
from glasslog_lab.detection.fingerprint.suspect_sides import SuspectSide, divide_sides

EXHAUSTIVE = 16
"""The number of fingerprints that are searched in full, however large the suspect."""
WORK = 5e9
"""The work that is allowed for any suspect. Locating one side among n vectors costs about n times half its bits."""
GUESSES = 6
"""The number of sides of each screened fingerprint that are tested."""
_LOCATED = 32  # sides at a time
_PROJECTED = 1 << 14  # of the suspect's vectors at a time, each of which takes about 1 kB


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


class _Guesses(NamedTuple):
    """Some fingerprinted sides, each with the position of the suspect side that resembles it most, and its score."""

    sides: Sides
    chosen: Array
    places: Array
    scores: Array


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
        self.comparable = set[str]()
        for side in suspect:
            for sides in table[side.length]:
                tries = _count_tries(sides, side)
                np.add.at(self._tries, sides.matrices, tries)
                np.add.at(self._work, sides.matrices, (tries > 0) * _estimate(sides, side))
                self.comparable |= {side.tensor} if tries.any() else set()
        self.left = self._work.reshape(-1, MATRICES_MAX).sum(axis=1)

    def run(self, *, is_exhaustive: bool) -> None:
        """Search the first fingerprints in full, screen those beyond the limit, and complete the first that match.

        Fingerprints are never ranked against each other, so that later ones cannot displace an earlier one.
        """
        limit = max(WORK, EXHAUSTIVE * float(self.left.max(initial=0)))
        if self.left.sum() > limit:
            self._compare(self._tries > 0, SCREENED, is_moved=False)
            self._is_settled[list(self._tensors)] = True  # or each of a base's many fine-tunes would need a full search
            self.left = (self._work * ~self._is_settled).reshape(-1, MATRICES_MAX).sum(axis=1)
        self.complete(np.arange(len(self.left)), np.inf if is_exhaustive else limit)
        if self.left.any():
            self._screen()
            self._test_older(limit / 2)
            self.complete(self.list_matching(), limit)

    def complete(self, positions: Array, limit: float = np.inf) -> None:
        """Search these fingerprints in full, as many from the front as the limit allows."""
        positions = positions[(self.left[positions].cumsum() <= limit) & (self.left[positions] > 0)]
        self._compare(self._select(positions), IDLE, is_moved=True)
        self.left[positions] = 0

    def list_matching(self) -> Array:
        """Return the positions of the fingerprints that have a matching matrix."""
        return np.unique(np.array(list(self._tensors), np.int64) // MATRICES_MAX)

    def _select(self, positions: Array) -> Array:
        selected = np.zeros((len(self.left), MATRICES_MAX), bool)
        selected[positions] = True
        return selected.ravel() & ~self._is_settled

    def _screen(self) -> None:
        """Guess a suspect side for each open side. Test each fingerprint's best guesses, and all if one matches."""
        is_open, guesses = self._select(np.flatnonzero(self.left)), list[_Guesses]()
        for length, listed in self._table.items():
            places = [at for at, side in enumerate(self._suspect) if side.length == length]
            suspect = [self._suspect[at] for at in places]
            for sides in listed:
                if suspect and _can_locate(sides, suspect[0]) and len(some := np.flatnonzero(is_open[sides.matrices])):
                    scores, best = screen(sides, some, suspect)
                    guesses.append(_Guesses(sides, some, np.array(places)[best], scores))
        ranks: Array = np.zeros((len(is_open), 2))
        for sides, some, _, scores in guesses:
            ranks[sides.matrices[some], sides.columns[some]] = scores
        ranks = np.argsort(-ranks.reshape(len(self.left), -1), kind="stable").argsort().reshape(-1, 2)
        self._test(guesses, ranks < GUESSES)
        self._test(guesses, (ranks >= GUESSES) & self._select(self.list_matching())[:, None])

    def _test(self, guesses: Sequence[_Guesses], is_wanted: Array) -> None:
        """Test the guesses for the wanted sides, which are given by matrix and by rows or columns."""
        for sides, some, places, scores in guesses:
            is_tested = is_wanted[sides.matrices[some], sides.columns[some]] & (scores > 0)
            for at in sorted(set[int](places[is_tested].tolist())):
                self._locate(sides, some[is_tested & (places == at)], self._project([at]))

    def _test_older(self, limit: float) -> None:
        """Test the first open fingerprints before the last matching one on the tensors that matched, for F7."""
        tensors, work = {tensor for found in self._tensors.values() for tensor in found}, np.zeros(len(self.left))
        for side in (side for side in self._suspect if side.tensor in tensors):
            for sides in self._table[side.length]:
                work += np.bincount(sides.matrices // MATRICES_MAX, minlength=len(work)) * _estimate(sides, side)
        older = np.flatnonzero(self.left[: self.list_matching().max(initial=0)])
        self._compare(self._select(older[work[older].cumsum() <= limit]), IDLE, is_moved=True, only=tensors)

    def _compare(self, selected: Array, least: float, *, is_moved: bool, only: Collection[str] | None = None) -> None:
        """Test the selected matrices against the suspect's tensors: in place, and for moved rows if asked."""
        chosen = {
            length: [(sides, some) for sides in listed if len(some := np.flatnonzero(selected[sides.matrices]))]
            for length, listed in self._table.items()
        }
        by_length = defaultdict[int, list[int]](list)
        for at, side in enumerate(self._suspect):
            if not chosen[side.length] or (only is not None and side.tensor not in only):
                continue
            by_length[side.length].append(at)
            for sides, some in chosen[side.length]:
                alike = some[sides.counts[some] == side.count]
                for batch, scores in sides.compare(alike, pack(side.signs), side.bits, least):
                    self._record(sides, batch, scores, at, is_moved=False)
        if not is_moved:
            return
        for length, places in by_length.items():
            for first, last in divide_sides([self._suspect[at] for at in places], _PROJECTED):
                projections = self._project(places[first:last])
                for sides, some in chosen[length]:
                    self._locate(sides, some, projections)

    def _project(self, places: Sequence[int]) -> dict[int, RowProjections]:
        return {at: RowProjections(self._suspect[at].read()) for at in places}

    def _locate(self, sides: Sides, chosen: Array, projections: Mapping[int, RowProjections]) -> None:
        """Search for the chosen sides' rows in some suspect sides, which are given by their positions."""
        places = [at for at in projections if _can_locate(sides, self._suspect[at]) and _fits(sides, self._suspect[at])]
        if not places:
            return
        for batch in split(chosen, _LOCATED):
            sought = SoughtRows(unpack(sides.words[batch], sides.bits))
            for at in places:
                self._record(sides, batch, projections[at].find(sought), at, is_moved=True)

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
                tensor=self._suspect[int(self._best_at[matrix])].tensor if best else "",
                is_moved=bool(self._is_moved[matrix]),
                tensors=tensors,
                is_resized=bool(tensors) and matrix not in self._same_shape,
                placed=placed and _count_equal(fingerprint[at], placed[1], placed[2]),
            )


def _can_locate(sides: Sides, side: SuspectSide) -> bool:
    return FOUND_SIGNS_MIN <= sides.bits // 2 * 2 <= side.bits


def _fits(sides: Sides, side: SuspectSide) -> bool:
    """Return whether a suspect side has enough vectors for a full sample, or else as many as the fingerprinted ones."""
    return side.count >= TAKEN or side.count == int(sides.words.shape[1])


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
