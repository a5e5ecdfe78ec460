"""What is done to copies of weights, and what an imprint of any model still finds afterwards (specs/imprints.md)."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TypeAlias, cast

import numpy as np

from glasslog_lab.imprints.comparing import compare_weights
from glasslog_lab.imprints.matrices import Matrix, Rows, list_matrices
from glasslog_lab.imprints.taking import PUBLIC, SEALED, take_imprint
from glasslog_lab.locations import Location
from glasslog_lab.weights.measuring import measure
from glasslog_lab.weights.numbers import Array, read_numbers

Weights: TypeAlias = dict[str, Array]
Chance: TypeAlias = np.random.Generator


def round_rows(one: Array, bits: int) -> Array:
    """Return the numbers rounded to so many bits, with a scale for each row."""
    step = np.abs(one).max(axis=-1, keepdims=True) / (2 ** (bits - 1) - 1) + 1e-12
    return cast("Array", np.round(one / step)) * step


def prune(one: Array) -> Array:
    """Return the numbers with 0 for the smallest four fifths."""
    return np.where(np.abs(one) < np.quantile(np.abs(one), 0.8), 0, one)


def add_noise(one: Array, chance: Chance) -> Array:
    """Return the numbers with noise that is as large as they are."""
    return cast("Array", one + one.std() * chance.standard_normal(one.shape))


def _merge(one: Array, chance: Chance, share: float) -> Array:
    """Return a share of a matrix, and the rest from a stranger that has the same numbers in other places."""
    return share * one + (1 - share) * chance.permutation(chance.permutation(one), axis=1)


def _rotate(one: Array, chance: Chance) -> Array:
    """Return a matrix that is turned along its shorter side, as a transformer is along its width."""
    turn = cast("Array", np.linalg.qr(chance.standard_normal((min(one.shape),) * 2, np.float32))[0])
    return one @ turn if one.shape[1] == len(turn) else turn @ one


CHANGES: Mapping[str, Callable[[Array, Chance], Array]] = {
    "rounded to 4 bits": lambda one, _: round_rows(one, 4),
    "rounded to 3 bits": lambda one, _: round_rows(one, 3),
    "pruned by 80 %": lambda one, _: prune(one),
    "noise as large as the weights": add_noise,
    "half of a merge with a stranger": partial(_merge, share=0.5),
    "a quarter of such a merge": partial(_merge, share=0.25),
    "rows shuffled, rounded to 4 bits": lambda one, chance: round_rows(chance.permutation(one), 4),
    "rows and columns shuffled": partial(_merge, share=0.0),
    "rotated": _rotate,
}


@dataclass(frozen=True, slots=True)
class Survived:
    """How many of the ``matrices`` of a model's public imprint, and of its sealed one, match after a change."""

    change: str
    matrices: int
    public: int
    sealed: int

    @property
    def line(self) -> str:
        """The same in words."""
        return f"{self.change}: {self.public} of {self.matrices} matrices match, {self.sealed} of a sealed imprint"


def try_changes(path: Path | Location, folder: Path) -> Iterator[Survived]:
    """Change the matrices that the imprint of a model is of, in each way, and compare them with it.

    Raises:
        OperatingError: as ``take_imprint``.
    """
    public = take_imprint(path, follow=True, dimensions=PUBLIC).matrices
    names = {one.name for one in public}
    sealed = take_imprint(path, follow=True, dimensions=SEALED, like=names).matrices
    weights = _read([one for one in list_matrices(path, follow=True) if one.name in names], path)
    for kind, change in CHANGES.items():
        chance = np.random.default_rng(1)
        copy = save(folder / "copy.safetensors", {name: change(one, chance) for name, one in weights.items()})
        found = compare_weights(copy, [public, sealed]).matches
        yield Survived(kind, len(public), *(sum(match.holds for match in matches) for matches in found))


def _read(matrices: list[Matrix], path: Path | Location) -> Weights:
    weights: Weights = {one.name: np.zeros((one.rows, one.columns), "<f4") for one in matrices}

    def take(matrix: Matrix, first: int, data: Array) -> None:
        weights[matrix.name][first : first + len(data)] = read_numbers(data, matrix.dtype).reshape(len(data), -1)

    watchers = {one.source: Rows(one, partial(take, one)) for one in matrices}
    measure(path, digests={"tensors"}, follow=True, watchers=watchers)
    return weights


def save(path: Path, weights: Weights) -> Path:
    """Write weights as safetensors of 32 bits, and return the path."""
    header, end = dict[str, object](), 0
    for name, one in weights.items():
        begin, end = end, end + 4 * one.size
        header[name] = {"dtype": "F32", "shape": list(one.shape), "data_offsets": [begin, end]}
    text = json.dumps(header).encode()
    with path.open("wb") as file:
        file.write(len(text).to_bytes(8, "little") + text)
        file.writelines(one.astype("<f4").tobytes() for one in weights.values())
    return path
