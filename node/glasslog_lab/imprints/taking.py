"""Taking an imprint in the pass in which a model is hashed: both are of the same bytes (F2)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from glasslog_host.errors import refuse
from glasslog_host.texts import quote
from glasslog_lab.imprints.chance import MATCH, compare_signs
from glasslog_lab.imprints.formulas import name_formula
from glasslog_lab.imprints.matrices import Matrix, Rows, Sample, flatten, list_matrices, spread
from glasslog_lab.imprints.signs import EPOCH, count_signs, read_signs
from glasslog_lab.locations import Location, Where, as_location
from glasslog_lab.weights.files import Progress
from glasslog_lab.weights.measuring import ModelMeasured, measure
from glasslog_lab.weights.numbers import Array
from glasslog_lab.weights.sides import require_tensors

MATRICES_MAX = 24
LEFT_MIN = 3  # with fewer, nothing can be said of a suspect
PUBLIC, SEALED = 16, 2
"""So many numbers a row has for each of its signs, at least: what is public must not give the row away."""
_READ_MAX = 64  # matrices that are read, of which formulas and doubles are then left out


@dataclass(frozen=True, slots=True)
class Imprinted:
    """One matrix of an imprint: the signs of its rows and of its columns. ``name`` is not published."""

    rows: int
    columns: int
    signs: tuple[Array, Array]
    name: str = ""

    def compare(self, other: Imprinted) -> float:
        """Return how well the signs of two matrices go together, as they are or one of them turned over."""
        found = list[float]()
        if (self.rows, self.columns) == (other.rows, other.columns):
            found += map(compare_signs, self.signs, other.signs)
        if (self.rows, self.columns) == (other.columns, other.rows):
            found += map(compare_signs, self.signs, other.signs[::-1])
        return max(found, default=0.0)


@dataclass(frozen=True, slots=True)
class TakenImprint:
    """An imprint, and the model that it is of. ``left_out`` counts the model's other matrices by rows and columns."""

    measured: ModelMeasured
    root: bytes
    matrices: Sequence[Imprinted]
    left_out: Mapping[tuple[int, int], int]
    dimensions: int
    epoch: str = EPOCH


def take_imprint(
    path: Where,
    *,
    dimensions: int = PUBLIC,
    like: Collection[str] = (),
    main: str | None = None,
    follow: bool = False,
    epoch: str = EPOCH,
    on_read: Progress = lambda _count: None,
) -> TakenImprint:
    """Return the content root and the imprint of the weights at ``path``, from one reading.

    ``like`` names the matrices that are wanted, where the model has them: those of its later weights.

    Raises:
        OperatingError: IMPRINT-01 too few matrices; as ``measure``; WEIGHTS-07 no tensors are read of it.
    """
    path = as_location(path)
    listed = list_matrices(path, main=main, follow=follow)
    named = [one for one in listed if one.name in like]
    wanted = named if len(named) >= LEFT_MIN else listed
    read = {one.source: (one, Sample(one, epoch)) for one in spread(wanted, _READ_MAX, lambda one: one.size)}
    watchers = {source: Rows(one, sample.take) for source, (one, sample) in read.items()}
    measured = measure(path, digests={"tensors"}, main=main, follow=follow, on_read=on_read, watchers=watchers)
    root = require_tensors(path, measured)
    there = {(one.name, one.dtype, flatten(one.shape)) for one in measured.tensors}  # not in a copy beside the model
    found = [pair for pair in read.values() if (pair[0].name, pair[0].dtype, (pair[0].rows, pair[0].columns)) in there]
    chosen = _choose([_imprint(one, sample, dimensions, epoch) for one, sample in found], epoch)
    if len(chosen) < LEFT_MIN:
        refuse("IMPRINT-01", _describe_few(path, measured, listed, len(chosen)))
    left_out = Counter((one.rows, one.columns) for one in listed) - Counter((one.rows, one.columns) for one in chosen)
    return TakenImprint(measured, root, chosen, left_out, dimensions, epoch)


def _imprint(matrix: Matrix, sample: Sample, dimensions: int, epoch: str) -> Imprinted:
    first, second = (
        read_signs(rows, epoch, count_signs(rows.shape[1], dimensions)) for rows in (sample.rows, sample.columns)
    )
    return Imprinted(matrix.rows, matrix.columns, (first, second), name=matrix.name)


def _choose(found: Sequence[Imprinted], epoch: str) -> list[Imprinted]:
    """Return the matrices of the imprint: neither formulas nor what is there a second time, for both prove nothing."""
    left = list(found)
    while True:
        chosen = spread(left, MATRICES_MAX, lambda one: one.rows * one.columns)
        gone = {id(one) for at, one in enumerate(chosen) if _is_idle(one, chosen[:at], epoch)}
        if not gone:
            return chosen
        left = [one for one in left if id(one) not in gone]


def _is_idle(one: Imprinted, before: Sequence[Imprinted], epoch: str) -> bool:
    is_double = any(one.compare(other) > MATCH for other in before)
    return is_double or name_formula(one.rows, one.columns, one.signs, epoch) is not None


def _describe_few(path: Location, measured: ModelMeasured, listed: Sequence[Matrix], count: int) -> str:
    has = f"{quote(str(path))} has {count} matrices that an imprint could be made of, and {LEFT_MIN} are needed"
    if listed and measured.packing is None:
        return has
    kinds = ", ".join(sorted({one.dtype for one in measured.tensors}))
    cause = "or its matrices are small" if measured.packing is None else f"and {measured.packing}"
    return f"{has}: its numbers are of {kinds}, {cause}"
