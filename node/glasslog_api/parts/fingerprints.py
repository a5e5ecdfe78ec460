"""Use weight fingerprints, for ``publish``, ``pin``, ``monitor`` and ``model diff``.

This module needs NumPy, so import it only where a fingerprint is used.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from glasslog.encoding.statement import Statement
from glasslog_api.arguments import OnNote, OnProgress
from glasslog_api.pin.relatives import FINGERPRINTS_MAX, RelativeFinder
from glasslog_artifacts.files.locations import Location
from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation, read_logged
from glasslog_lab.detection.fingerprint.extraction import (
    Fingerprinter,
    MatrixSigns,
    ModelFingerprint,
    TooFewMatricesError,
    compute_fingerprint,
)
from glasslog_lab.detection.fingerprint.watched_fingerprint import WatchedFingerprint

if TYPE_CHECKING:
    from glasslog.weights.tensors import Tensor
    from glasslog_artifacts.weights.diff import Closeness, Difference

__all__ = [
    "FINGERPRINTS_MAX",
    "TOO_FEW_MATRICES",
    "Fingerprinter",
    "MatrixSigns",
    "RelativeFinder",
    "TooFewMatricesError",
    "WatchedFingerprint",
    "attest_fingerprint",
    "measure_closeness",
    "read_logged",
    "read_matrices",
]

TOO_FEW_MATRICES = "the model has too few large floating-point matrices"


def attest_fingerprint(taken: ModelFingerprint, name: str, on_note: OnNote) -> Statement:
    """Return a fingerprint's attestation, and say if it covers only part of the model."""
    if taken.note:
        on_note(taken.note)
    return make_fingerprint_attestation(taken, name)


def read_matrices(location: Location) -> Sequence[MatrixSigns]:
    """Return the matrices of a model's fingerprint, or none if it has too few. Raises as ``measure``."""
    try:
        return compute_fingerprint(location).matrices
    except TooFewMatricesError:
        return ()


def measure_closeness(
    sides: Sequence[tuple[Location, Sequence[Tensor]]],
    found: Difference,
    on_progress: OnProgress,
    *,
    main: str | None,
    follow: bool,
    pair: bool,
) -> Closeness:
    """Return the distances between the differing tensors of two models, and with ``pair`` their matrices' pairing."""
    from glasslog_lab.detection.comparison import counterpart_summary  # only `model diff` needs it

    first, second = (counterpart_summary.read_side(path, listed, main=main, follow=follow) for path, listed in sides)
    return counterpart_summary.compare_sides(first, second, found, on_progress, pair=pair)
