"""Compare a suspect's weights with fingerprints in one pass over its files (F4, F5)."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from tempfile import SpooledTemporaryFile

import numpy as np

from glasslog_artifacts.files.locations import Where, as_location
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_artifacts.weights.model_files import Progress
from glasslog_lab.detection.fingerprint.extraction import MatrixSigns
from glasslog_lab.detection.fingerprint.matrix_sampling import find_matrices, scan_matrices
from glasslog_lab.detection.fingerprint.matrix_search import Match, Search
from glasslog_lab.detection.fingerprint.sign_table import Sides, tabulate
from glasslog_lab.detection.fingerprint.suspect_sides import Projector, Spool

SPOOLED_BYTES = 128 << 20  # of projections in memory; more go to a temporary file


@dataclass(frozen=True, slots=True)
class SearchSummary:
    """What became of a suspect's matrices, and how thorough the search was.

    Attributes:
        matrices: The number of its readable matrices.
        matched: The number of these that match a fingerprinted matrix, before exclusions.
        incomparable: The number of these that have no side comparable with any fingerprint.
        unreadable: The reason for each tensor that could not be read.
        screened: The number of fingerprints that were not searched in full.
    """

    matrices: int
    matched: int
    incomparable: int
    unreadable: Mapping[str, str]
    screened: int


@dataclass(frozen=True, slots=True)
class WeightComparison:
    """A suspect's digests, its match with each matrix of each fingerprint, and which of these were only screened."""

    measured: ModelMeasurement
    matches: Sequence[Sequence[Match]]
    is_screened: Sequence[bool]
    summary: SearchSummary
    table: Mapping[int, Sequence[Sides]]


def compare_weights(
    path: Where,
    fingerprints: Sequence[Sequence[MatrixSigns]],
    *,
    exhaustive: bool = False,
    needs: Callable[[int], Sequence[int]] = lambda _position: (),
    main: str | None = None,
    follow: bool = False,
    on_read: Progress = lambda _count: None,
) -> WeightComparison:
    """Compare each fingerprinted matrix with all matrices at ``path`` that have a side of the same vector length.

    Many fingerprints are screened unless ``exhaustive``, and then earlier ones take priority. ``needs`` gives the
    positions of the fingerprints to search in full if the one at a position matches.

    Raises:
        OperatingError: as ``scan_matrices``; IMPRINT-06 if a temporary file cannot be written.
    """
    path, table = as_location(path), tabulate(fingerprints)
    listed = find_matrices(path, main=main, follow=follow)
    with SpooledTemporaryFile(SPOOLED_BYTES) as file:
        spool = Spool(file)
        projectors = {
            matrix: Projector(matrix, table, spool)
            for matrix in (*listed.matrices, *listed.parts)
            if matrix.rows in table or matrix.columns in table
        }
        takers = {matrix: projector.take for matrix, projector in projectors.items()}
        measured = scan_matrices(path, takers, main=main, follow=follow, on_read=on_read)
        search = Search(table, len(fingerprints), [side for found in projectors.values() for side in found.sides])
        search.run(is_exhaustive=exhaustive)
        search.complete(np.array([other for at in search.list_matching().tolist() for other in needs(at)], np.int64))
    matches = [list(search.list_matches(at, fingerprint)) for at, fingerprint in enumerate(fingerprints)]
    matched = {tensor for found in matches for match in found for tensor in match.tensors}
    # Tied tensors have the same bytes, which are read under one of their names.
    read = {matrix.source: matrix.name for matrix in listed.matrices}
    names = [read[matrix.source] for matrix in listed.matrices]
    summary = SearchSummary(
        matrices=len(names),
        matched=sum(name in matched for name in names),
        incomparable=sum(name not in search.comparable for name in names),
        unreadable=listed.unreadable,
        screened=int(np.count_nonzero(search.left)),
    )
    return WeightComparison(measured, matches, (search.left > 0).tolist(), summary, table)
