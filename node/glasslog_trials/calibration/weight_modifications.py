"""Quantize, prune, merge and permute a model's weights, and count the matrices that still match its fingerprint."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import cast

import numpy as np

from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.dequantize import Array, read_numbers
from glasslog_lab.detection.fingerprint.extraction import PUBLIC, SEALED, compute_fingerprint
from glasslog_lab.detection.fingerprint.matrix_comparison import compare_weights
from glasslog_lab.detection.fingerprint.matrix_sampling import Matrix, find_matrices, scan_matrices
from glasslog_trials.calibration.condition_names import describe
from glasslog_trials.digits.weights_file import write_encoded

type Weights = dict[str, Array]


def quantize_rows(matrix: Array, bits: int) -> Array:
    """Quantize a matrix to ``bits`` bits, with one scale per row."""
    step = np.abs(matrix).max(axis=-1, keepdims=True) / (2 ** (bits - 1) - 1) + 1e-12
    return cast("Array", np.round(matrix / step)) * step


def prune(matrix: Array) -> Array:
    """Set the smallest 80% of the weights to zero."""
    return np.where(np.abs(matrix) < np.quantile(np.abs(matrix), 0.8), 0, matrix)


def add_noise(matrix: Array, rng: np.random.Generator) -> Array:
    """Add Gaussian noise with the weights' own standard deviation."""
    return cast("Array", matrix + matrix.std() * rng.standard_normal(matrix.shape))


def _merge(matrix: Array, rng: np.random.Generator, share: float) -> Array:
    """Interpolate a matrix with an unrelated matrix that has the same values in permuted positions."""
    return share * matrix + (1 - share) * rng.permutation(rng.permutation(matrix), axis=1)


def _rotate(matrix: Array, rng: np.random.Generator) -> Array:
    """Apply a random rotation along a matrix's shorter side, as rotating a transformer's hidden space does."""
    turn = cast("Array", np.linalg.qr(rng.standard_normal((min(matrix.shape),) * 2, np.float32))[0])
    return matrix @ turn if matrix.shape[1] == len(turn) else turn @ matrix


CHANGES: Mapping[str, Callable[[Array, np.random.Generator], Array]] = {
    "rounded to 4 bits": lambda matrix, _: quantize_rows(matrix, 4),
    "rounded to 3 bits": lambda matrix, _: quantize_rows(matrix, 3),
    "pruned by 80 %": lambda matrix, _: prune(matrix),
    "noise as large as the weights": add_noise,
    "half of a merge with a stranger": partial(_merge, share=0.5),
    "a quarter of such a merge": partial(_merge, share=0.25),
    "rows shuffled, rounded to 4 bits": lambda matrix, rng: quantize_rows(rng.permutation(matrix), 4),
    "rows and columns shuffled": partial(_merge, share=0.0),
    "rotated": _rotate,
}


@dataclass(frozen=True, slots=True)
class ModificationResult:
    """The number of matrices of a public and of a hidden fingerprint that still match after a modification."""

    change: str
    matrices: int
    public: int
    sealed: int

    @property
    def line(self) -> str:
        """The result as a line of text."""
        return (
            f"{describe(self.change)}: {self.public} of {self.matrices} matrices match ({self.sealed} with a "
            "hidden fingerprint)"
        )


def try_changes(path: Path | Location, folder: Path) -> Iterator[ModificationResult]:
    """Apply each modification to a model's fingerprinted matrices, and compare the result with the fingerprint.

    Raises:
        OperatingError: as ``compute_fingerprint``.
    """
    public = compute_fingerprint(path, follow=True, dimensions=PUBLIC).matrices
    names = {matrix.name for matrix in public}
    sealed = compute_fingerprint(path, follow=True, dimensions=SEALED, like=names).matrices
    weights = _read([matrix for matrix in find_matrices(path, follow=True).matrices if matrix.name in names], path)
    for kind, change in CHANGES.items():
        rng = np.random.default_rng(1)
        copy = save(folder / "copy.safetensors", {name: change(matrix, rng) for name, matrix in weights.items()})
        found = compare_weights(copy, [public, sealed]).matches
        yield ModificationResult(kind, len(public), *(sum(match.holds for match in matches) for matches in found))


def _read(matrices: list[Matrix], path: Path | Location) -> Weights:
    weights: Weights = {matrix.name: np.zeros((matrix.rows, matrix.columns), "<f4") for matrix in matrices}

    def take(matrix: Matrix, first: int, data: Array) -> None:
        weights[matrix.name][first : first + len(data)] = read_numbers(data, matrix.dtype).reshape(len(data), -1)

    scan_matrices(path, {matrix: partial(take, matrix) for matrix in matrices}, follow=True)
    return weights


def save(path: Path, weights: Weights) -> Path:
    """Write weights as float32 safetensors, and return the path."""
    write_encoded(path, {name: (matrix.shape, matrix.astype("<f4").tobytes()) for name, matrix in weights.items()})
    return path
