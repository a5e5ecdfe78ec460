"""Compute a model's fingerprint together with its content root, so that both cover the same bytes (F2)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path

from glasslog.text.plurals import count_of
from glasslog_artifacts.files.locations import Location, Skip, Where, as_location
from glasslog_artifacts.weights.dequantize import Array
from glasslog_artifacts.weights.hashing.file_digests import Sink
from glasslog_artifacts.weights.logical_tensors import describe_unreadable
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_artifacts.weights.model_files import Progress, open_file
from glasslog_artifacts.weights.model_identity import require_tensors
from glasslog_artifacts.weights.readers.tensor_layout import TensorBytes
from glasslog_artifacts.weights.reading_versions import newest_version
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.fingerprint.matrix_sampling import (
    Matrix,
    ModelMatrices,
    Sample,
    find_matrices,
    flatten,
    list_stored,
    read_packed,
    spread,
)
from glasslog_lab.detection.fingerprint.sign_sampler import SignSampler, compute_signs
from glasslog_lab.detection.fingerprint.significance import MATCH, compare_signs
from glasslog_lab.detection.fingerprint.simhash import EPOCH
from glasslog_lab.detection.fingerprint.unlearned_matrix_filter import name_formula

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
            found += map(compare_signs, self.signs, other.signs, strict=False)
        if (self.rows, self.columns) == (other.columns, other.rows):
            found += map(compare_signs, self.signs, other.signs[::-1], strict=False)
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
    with closing(SignSampler(dimensions, epoch)) as sampler:
        _watch_model(sampler, model, like)
        measured = measure(
            path,
            digests={"tensors"},
            main=main,
            follow=follow,
            skip=skip,
            reading=reading,
            on_read=on_read,
            watchers=sampler.watchers,
        )
    return _assemble_fingerprint(path, model, measured, sampler, like)


class Fingerprinter:
    """Takes a model's fingerprint from the same read as its digests.

    Call ``expect_model``, measure the model with ``watchers``, ``close`` this object, and then call ``take``.
    """

    def __init__(self, skip: Skip, *, follow: bool) -> None:
        self._skip, self._follow = skip, follow
        self._sampler = SignSampler(PUBLIC, EPOCH)
        self.watchers: Mapping[TensorBytes, Sink] = self._sampler.watchers

    def expect_model(self, location: Location, main: str | None, ranked: Sequence[str]) -> None:
        """Choose the matrices from the files' headers. Of several models, the first ``ranked`` one is expected."""
        # Headers do not show whether two files are copies or different models, so both choices are prepared.
        for guess in [None, ranked[0]] if main is None and len(ranked) > 1 else [main]:
            with suppress(OperatingError):  # measuring reports what is wrong
                _watch_model(self._sampler, find_matrices(location, main=guess, follow=self._follow, skip=self._skip))

    def expect_file(self, name: str, path: Path) -> None:
        """Sample all matrices of a file that is hashed before the model's other files exist. Raises as ``measure``."""
        with open_file(name, path.resolve()) as file:
            container = newest_version().formats.read_container(name, file, lambda _other: 0)
        self._sampler.watch(list_stored(() if container is None else container.tensors))

    def close(self) -> None:
        """End the sampling."""
        self._sampler.close()

    def take(
        self, location: Location, measured: ModelMeasurement, main: str | None, on_read: Progress
    ) -> ModelFingerprint:
        """Return the measured model's fingerprint.

        The files are read again only if the measurement chose another model than the expected one.

        Raises:
            TooFewMatricesError: The model cannot have a fingerprint.
            OperatingError: FILE-05 the tensors changed; as ``measure``.
        """
        follow, skip, reading = self._follow, self._skip, measured.reading
        model = find_matrices(location, main=main, follow=follow, skip=skip, reading=reading)
        if _is_sampled(self._sampler, model):
            taken = _assemble_fingerprint(location, model, measured, self._sampler)
        else:
            taken = compute_fingerprint(location, main=main, follow=follow, skip=skip, reading=reading, on_read=on_read)
        if taken.root != measured.content_root:
            refuse("FILE-05", f"{location} changed while it was read")
        return taken


def _watch_model(sampler: SignSampler, model: ModelMatrices, like: Collection[str] = ()) -> None:
    """Make a sampler collect what a model's fingerprint needs."""
    candidates = _list_candidates(model, like)
    sampler.watch(candidates, spread(candidates, MATRICES_MAX, lambda matrix: matrix.size))


def _is_sampled(sampler: SignSampler, model: ModelMatrices) -> bool:
    """Return whether a sampler has collected what a model's fingerprint needs."""
    return all(matrix.packed is not None or sampler.find(matrix) is not None for matrix in _list_candidates(model, ()))


def _list_candidates(model: ModelMatrices, like: Collection[str]) -> list[Matrix]:
    named = [matrix for matrix in model.matrices if matrix.name in like]
    largest = spread(named if len(named) >= LEFT_MIN else model.matrices, _READ_MAX, lambda matrix: matrix.size)
    return list({matrix.source: matrix for matrix in largest}.values())  # tied tensors count once


def _assemble_fingerprint(
    path: Location, model: ModelMatrices, measured: ModelMeasurement, sampler: SignSampler, like: Collection[str] = ()
) -> ModelFingerprint:
    """Return the fingerprint of a model whose measurement a sampler has watched. Raises as ``compute_fingerprint``."""
    listed, dimensions, epoch = model.matrices, sampler.dimensions, sampler.epoch
    root = require_tensors(path, measured)
    hashed = {(matrix.name, matrix.dtype, flatten(matrix.shape)) for matrix in measured.tensors}  # not duplicate files
    candidates = [matrix for matrix in _list_candidates(model, like) if _describe_stored(matrix) in hashed]
    packed = {matrix: Sample(matrix, epoch) for matrix in candidates if matrix.packed is not None}
    read_packed({matrix: sample.take for matrix, sample in packed.items()}, measured)

    found = list[MatrixSigns]()
    for matrix in candidates:
        signs = compute_signs(packed[matrix], dimensions, epoch) if matrix in packed else sampler.find(matrix)
        if signs is not None:
            found.append(MatrixSigns(matrix.rows, matrix.columns, signs, matrix.name))
    chosen = _choose(found, epoch)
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
