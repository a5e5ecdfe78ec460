"""Find the matrices that logged fingerprints have in common, within a limit on the work (F7)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

import numpy as np

from glasslog_artifacts.weights.dequantize import Array
from glasslog_lab.detection.fingerprint.extraction import MATRICES_MAX, MatrixSigns
from glasslog_lab.detection.fingerprint.matrix_search import EXHAUSTIVE
from glasslog_lab.detection.fingerprint.sign_table import SCREENED, Sides, pack
from glasslog_lab.detection.fingerprint.significance import IDLE, MATCH

WORK = 1e8
"""The pairs of sides that may be scanned. Each exact test counts as ``_TEST`` of them."""
_TEST = 400


class SharedMatrices:
    """A comparison of one fingerprint's sign bits with many others', in place and for equal shapes."""

    def __init__(self, table: Mapping[int, Sequence[Sides]], count: int, *, is_exhaustive: bool) -> None:
        self._table = table
        self._least = IDLE if count <= EXHAUSTIVE else SCREENED
        self._limit = np.inf if is_exhaustive or count <= EXHAUSTIVE else WORK
        self._work = 0

    @property
    def spent(self) -> float:
        """The work so far, as a multiple of the limit."""
        return self._work / self._limit

    def find(self, fingerprint: Sequence[MatrixSigns], is_among: Array) -> dict[int, set[tuple[int, int]]]:
        """Return the pairs of an own and an equal other matrix, for each marked fingerprint that has any."""
        chosen = dict[tuple[int, int], list[tuple[Sides, Array]]]()
        found = defaultdict[int, set[tuple[int, int]]](set)
        for at, matrix in enumerate(fingerprint):
            for count, length, signs in matrix.sides:
                if (count, length) not in chosen:
                    chosen[count, length] = [
                        (sides, np.flatnonzero((sides.counts == count) & is_among[sides.matrices // MATRICES_MAX]))
                        for sides in self._table[length]
                    ]
                for sides, some in chosen[count, length]:
                    self._work += len(some)
                    for batch, scores in sides.compare(some, pack(signs), signs.shape[1], self._least):
                        self._work += _TEST * len(batch)
                        for other in sides.matrices[batch[scores > MATCH]].tolist():
                            found[other // MATRICES_MAX].add((at, other % MATRICES_MAX))
        return dict(sorted(found.items()))
