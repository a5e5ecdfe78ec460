"""The attachment point of weight fingerprints, for ``publish``, ``pin``, ``monitor`` and ``model diff``.

This module needs NumPy, so import it only where a fingerprint is used.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from glasslog.statement import Statement
from glasslog_api.arguments import OnNote, OnProgress
from glasslog_api.pin.relatives import FINGERPRINTS_MAX, RelativeFinder
from glasslog_host.errors import refuse
from glasslog_lab._detection.fingerprint.attestations import make_fingerprint_attestation, read_logged
from glasslog_lab._detection.fingerprint.extraction import MatrixSigns, TooFewMatricesError, compute_fingerprint
from glasslog_lab._detection.fingerprint.watched_fingerprint import WatchedFingerprint
from glasslog_lab._locations import Location, Skip
from glasslog_lab._weights.model_digests import ModelMeasurement
from glasslog_lab._weights.model_files import Progress

if TYPE_CHECKING:
    from glasslog.tensors import Tensor
    from glasslog_lab._weights.diff import Closeness, Difference

__all__ = [
    "FINGERPRINTS_MAX",
    "TOO_FEW_MATRICES",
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


def attest_fingerprint(
    location: Location,
    measured: ModelMeasurement,
    name: str,
    *,
    main: str | None,
    follow: bool,
    skip: Skip,
    on_read: Progress,
    on_note: OnNote,
) -> Statement:
    """Take the fingerprint of a model that was just measured, and return its attestation.

    Raises:
        TooFewMatricesError: The model cannot have a fingerprint.
        OperatingError: FILE-05 the tensors changed; as ``measure``.
    """
    taken = compute_fingerprint(
        location, main=main, follow=follow, skip=skip, reading=measured.reading, on_read=on_read
    )
    # The files are read a second time, so the fingerprint could otherwise be of other weights than the attestation.
    if taken.root != measured.content_root:
        refuse("FILE-05", f"{location} changed while it was read")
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
    from glasslog_lab._weights import counterpart_summary  # only `model diff` needs it

    first, second = (counterpart_summary.read_side(path, listed, main=main, follow=follow) for path, listed in sides)
    return counterpart_summary.compare_sides(first, second, found, on_progress, pair=pair)
