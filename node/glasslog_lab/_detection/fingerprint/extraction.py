"""Compute a model's fingerprint together with its content root, so that both cover the same bytes (F2)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from glasslog.plurals import count_of
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab._detection.fingerprint.matrix_sampling import (
    Matrix,
    ModelMatrices,
    Sample,
    find_matrices,
    flatten,
    scan_matrices,
    spread,
)
from glasslog_lab._detection.fingerprint.significance import MATCH, compare_signs
from glasslog_lab._detection.fingerprint.simhash import EPOCH, count_signs, read_signs
from glasslog_lab._detection.fingerprint.unlearned_matrix_filter import name_formula
from glasslog_lab._locations import Location, Skip, Where, as_location
from glasslog_lab._weights.dequantize import Array
from glasslog_lab._weights.logical_tensors import describe_unreadable
from glasslog_lab._weights.model_digests import ModelMeasurement
from glasslog_lab._weights.model_files import Progress
from glasslog_lab._weights.model_identity import require_tensors

MATRICES_MAX = 24
LEFT_MIN = 3  # minimum number of matrices for any conclusion
PUBLIC, SEALED = 16, 2
"""The number of row values per sign bit. A public fingerprint has fewer bits, so that it does not leak the rows."""
_READ_MAX = 64  # matrices sampled before formulas and duplicates are dropped


class TooFewMatricesError(OperatingError):
    """The error IMPRINT-01: a model has too few large floating-point matrices to have a fingerprint."""


@dataclass(frozen=True, slots=True)
class MatrixSigns:
    """The sign bits of one matrix's rows and columns. ``name`` is not published."""

    rows: int
    columns: int
    signs: tuple[Array, Array]
    name: str = ""

    @property
    def sides(self) -> tuple[tuple[int, int, Array], ...]:
        """The number of vectors, their length and the sample's sign bits: for the rows, then for the columns."""
        return (self.rows, self.columns, self.signs[0]), (self.columns, self.rows, self.signs[1])

    def compare(self, other: MatrixSigns) -> float:
        """Return the best z-score between two matrices' sign bits, also trying the transpose."""
        found = list[float]()
        if (self.rows, self.columns) == (other.rows, other.columns):
            found += map(compare_signs, self.signs, other.signs)
        if (self.rows, self.columns) == (other.columns, other.rows):
            found += map(compare_signs, self.signs, other.signs[::-1])
        return max(found, default=0.0)


@dataclass(frozen=True, slots=True)
class ModelFingerprint:
    """A model's fingerprint and digests. ``left_out`` counts the omitted matrices by shape.

    ``unreadable`` has the reason for each tensor that could not be considered.
    """

    measured: ModelMeasurement
    root: bytes
    matrices: Sequence[MatrixSigns]
    left_out: Mapping[tuple[int, int], int]
    dimensions: int
    epoch: str = EPOCH
    unreadable: Mapping[str, str] = field(default_factory=dict[str, str])

    @property
    def note(self) -> str | None:
        """A sentence about the unreadable tensors, if there are any."""
        clause = describe_unreadable(self.unreadable)
        return clause and f"The fingerprint covers only part of the model, as {clause}."


def compute_fingerprint(  # noqa: PLR0913  independent keyword options
    path: Where,
    *,
    dimensions: int = PUBLIC,
    like: Collection[str] = (),
    main: str | None = None,
    follow: bool = False,
    skip: Skip | None = None,
    reading: int | None = None,
    epoch: str = EPOCH,
    on_read: Progress = lambda _count: None,
) -> ModelFingerprint:
    """Compute the content root and the fingerprint of the weights at ``path`` from the same bytes.

    ``like`` names the matrices to prefer, so that initial weights get the same ones as the trained model.

    Raises:
        TooFewMatricesError: IMPRINT-01.
        OperatingError: WEIGHTS-07 if no tensor is readable; as ``measure``.
    """
    path = as_location(path)
    model = find_matrices(path, main=main, follow=follow, skip=skip, reading=reading)
    listed = model.matrices
    named = [matrix for matrix in listed if matrix.name in like]
    candidates = named if len(named) >= LEFT_MIN else listed
    read = {
        matrix.source: (matrix, Sample(matrix, epoch))
        for matrix in spread(candidates, _READ_MAX, lambda matrix: matrix.size)
    }
    takers = {matrix: sample.take for matrix, sample in read.values()}
    measured = scan_matrices(path, takers, main=main, follow=follow, skip=skip, reading=reading, on_read=on_read)
    root = require_tensors(path, measured)
    hashed = {(matrix.name, matrix.dtype, flatten(matrix.shape)) for matrix in measured.tensors}  # not duplicate files
    found = [pair for pair in read.values() if _describe_stored(pair[0]) in hashed]
    chosen = _choose([_compute_signs(matrix, sample, dimensions, epoch) for matrix, sample in found], epoch)
    if len(chosen) < LEFT_MIN:
        raise TooFewMatricesError("IMPRINT-01", _describe_few(path, measured, model, len(chosen)))
    left_out = Counter((matrix.rows, matrix.columns) for matrix in listed) - Counter(
        (matrix.rows, matrix.columns) for matrix in chosen
    )
    return ModelFingerprint(measured, root, chosen, left_out, dimensions, epoch, model.unreadable)


def _describe_stored(matrix: Matrix) -> tuple[str, str, tuple[int, int] | None]:
    if matrix.packed is None:
        return matrix.name, matrix.dtype, (matrix.rows, matrix.columns)
    codes = matrix.packed.parts[0].placed
    return codes.name, codes.dtype, flatten(codes.shape)


def _compute_signs(matrix: Matrix, sample: Sample, dimensions: int, epoch: str) -> MatrixSigns:
    first, second = (
        read_signs(rows, epoch, count_signs(rows.shape[1], dimensions)) for rows in (sample.rows, sample.columns)
    )
    return MatrixSigns(matrix.rows, matrix.columns, (first, second), name=matrix.name)


def _choose(found: Sequence[MatrixSigns], epoch: str) -> list[MatrixSigns]:
    """Select the largest matrices, skipping formula-generated and duplicate ones because they prove nothing."""
    left = list(found)
    while True:
        chosen = spread(left, MATRICES_MAX, lambda matrix: matrix.rows * matrix.columns)
        gone = {id(matrix) for at, matrix in enumerate(chosen) if _is_uninformative(matrix, chosen[:at], epoch)}
        if not gone:
            return chosen
        left = [matrix for matrix in left if id(matrix) not in gone]


def _is_uninformative(matrix: MatrixSigns, before: Sequence[MatrixSigns], epoch: str) -> bool:
    is_duplicate = any(matrix.compare(other) > MATCH for other in before)
    return is_duplicate or name_formula(matrix.rows, matrix.columns, matrix.signs, epoch) is not None


def _describe_few(path: Location, measured: ModelMeasurement, model: ModelMatrices, count: int) -> str:
    matrices = count_of(count, "matrix", "matrices")
    has = f"{quote(str(path))} has {matrices} suitable for a fingerprint, but {LEFT_MIN} are needed"
    if model.matrices and not model.unreadable:
        return has
    kinds = ", ".join(sorted({tensor.dtype for tensor in measured.tensors}))
    cause = f"and {describe_unreadable(model.unreadable)}" if model.unreadable else "or its matrices are too small"
    return f"{has}: its tensors have the types {kinds}, {cause}"
