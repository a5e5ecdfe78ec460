"""Select the tensors to fingerprint, and sample their rows and columns from a stream of bytes (F1, F2)."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import prod
from typing import NamedTuple

import numpy as np
from threadpoolctl import threadpool_limits  # type: ignore[import-untyped]  # it has no annotations

from glasslog_artifacts.files.locations import Skip, Where
from glasslog_artifacts.weights.dequantize import COUNTS, PACKINGS, Array, read_numbers
from glasslog_artifacts.weights.logical_tensors import LogicalModel, LogicalTensor, find_logical_tensors
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_artifacts.weights.model_files import Progress
from glasslog_artifacts.weights.readers.tensor_layout import TensorBytes, TensorLocation
from glasslog_artifacts.weights.unread_weights import list_packed
from glasslog_lab.detection.fingerprint.simhash import SIDE_MAX, choose

SIDE_MIN = 16
ELEMENTS_MIN = 2_048
_WORDS = ("I16", "U16", "I32", "U32")
_NUMBER = re.compile(r"(\d+)")


@dataclass(frozen=True, slots=True)
class Matrix:
    """A tensor viewed as a matrix. Its rows arrive as ``dtype``, which is F32 if they come from a ``packed`` tensor."""

    name: str
    dtype: str
    rows: int
    columns: int
    source: TensorBytes
    packed: LogicalTensor | None = field(default=None, compare=False)

    @property
    def size(self) -> int:
        """The number of elements."""
        return self.rows * self.columns


def flatten(shape: Sequence[int]) -> tuple[int, int] | None:
    """Return a tensor's shape as a matrix, by splitting off its first or else its last dimension.

    Return None if the matrix would be too small or too long either way.
    """
    sides = [side for side in shape if side != 1]
    if len(sides) < 2 or prod(sides) < ELEMENTS_MIN:
        return None
    for rows, columns in ((sides[0], prod(sides[1:])), (prod(sides[:-1]), sides[-1])):
        if min(rows, columns) >= SIDE_MIN and max(rows, columns) <= SIDE_MAX:
            return rows, columns
    return None


class ModelMatrices(NamedTuple):
    """A model's matrices in natural order of their names (layer 2 before layer 10), and why others are unreadable.

    ``parts`` are the scales and bytes of packed tensors, taken as matrices. Releases up to 0.2.0 fingerprinted
    them, so a suspect's are still compared.
    """

    matrices: list[Matrix]
    parts: list[Matrix]
    unreadable: Mapping[str, str]


def find_matrices(
    path: Where, *, main: str | None = None, follow: bool = False, skip: Skip | None = None, reading: int | None = None
) -> ModelMatrices:
    """List the matrices at ``path``. Weights of 8 bits are taken as stored, without their scales (F1).

    Raises:
        OperatingError: FILE-nn, INDEX-nn, WEIGHTS-nn.
    """
    model = find_logical_tensors(path, main=main, follow=follow, skip=skip, reading=reading)
    decoded = [tensor for tensor in model.tensors.values() if tensor.shape != tensor.parts[0].placed.shape]
    hidden = {part.placed.name for tensor in decoded for part in tensor.parts}
    hidden.update(list_packed([stored.placed for stored in model.stored.values()]))
    matrices, parts = list[Matrix](), list[Matrix]()
    for tensor in decoded:
        if (shape := flatten(tensor.shape)) is not None:
            matrices.append(Matrix(tensor.name, "F32", *shape, tensor.parts[0].placed.source, tensor))
    for matrix in list_stored(stored.placed for stored in model.stored.values()):
        (parts if matrix.name in hidden else matrices).append(matrix)
    read = {matrix.name for matrix in matrices}
    unreadable = {name: reason for name, reason in list_unreadable(model).items() if name not in read}
    return ModelMatrices(sorted(matrices, key=lambda matrix: _order(matrix.name)), parts, unreadable)


def list_stored(tensors: Iterable[TensorLocation]) -> Iterator[Matrix]:
    """Yield the tensors that are matrices as they are stored."""
    for placed in tensors:
        shape = flatten(placed.shape) if placed.dtype in PACKINGS and placed.dtype not in COUNTS else None
        if shape is not None and shape[1] % PACKINGS[placed.dtype].count == 0:
            yield Matrix(placed.name, placed.dtype, *shape, placed.source)


def list_unreadable(model: LogicalModel) -> dict[str, str]:
    """Return the reason for each tensor that cannot be read as weights, including matrices of wide integers."""
    unreadable = dict(model.unreadable)
    reported = {name.rpartition(".")[0] for name in unreadable} - {""}  # layers
    for name, tensor in model.tensors.items():
        if tensor.storage in _WORDS and flatten(tensor.shape) and name.rpartition(".")[0] not in reported:
            unreadable[name] = f"it is a matrix of {tensor.storage}, which may pack weights in an unknown layout"
    return unreadable


def scan_matrices(
    path: Where,
    takers: Mapping[Matrix, Callable[[int, Array], object]],
    *,
    main: str | None = None,
    follow: bool = False,
    skip: Skip | None = None,
    reading: int | None = None,
    on_read: Progress = lambda _count: None,
) -> ModelMeasurement:
    """Digest the model at ``path``, and give each matrix's rows to its callback as ``Rows`` does, from any thread.

    Packed matrices are read again afterwards, and their bytes must have the digests of the first read (F2).

    Raises:
        OperatingError: as ``measure`` and ``LogicalTensor.read_rows``.
    """
    watchers = {matrix.source: Rows(matrix, take) for matrix, take in takers.items() if matrix.packed is None}
    # Shards are read side by side, and threads of BLAS would only compete with theirs.
    has_shards = len({source.file for source in watchers}) > 1
    with threadpool_limits(1 if has_shards else None, "blas"):
        measured = measure(
            path,
            digests={"tensors"},
            main=main,
            follow=follow,
            skip=skip,
            reading=reading,
            on_read=on_read,
            watchers=watchers,
        )
    read_packed(takers, measured)
    return measured


def read_packed(takers: Mapping[Matrix, Callable[[int, Array], object]], measured: ModelMeasurement) -> None:
    """Give the rows of the packed matrices among these to their callbacks. Raises as ``LogicalTensor.read_rows``."""
    digests = {tensor.name: tensor.content for tensor in measured.tensors}
    for matrix, take in takers.items():
        if matrix.packed is not None and matrix.packed.parts[0].placed.name in digests:
            sink = Rows(matrix, take)
            for rows in matrix.packed.read_rows(matrix.columns, digests):
                sink(memoryview(rows).cast("B"))


def spread[T](listed: Sequence[T], count: int, size: Callable[[T], int]) -> list[T]:
    """Return the ``count`` largest items in their original order, spreading ties evenly over the list."""
    if len(listed) <= count:
        return list(listed)
    least = sorted(map(size, listed), reverse=True)[count - 1]
    larger = [at for at, item in enumerate(listed) if size(item) > least]
    equal = [at for at, item in enumerate(listed) if size(item) == least]
    room = count - len(larger)
    larger += [equal[(2 * at + 1) * len(equal) // (2 * room)] for at in range(room)]
    return [listed[at] for at in sorted(larger)]


def _order(name: str) -> list[tuple[int, str]]:
    """Return a natural sort key. Numbers compare by length, then by digits."""
    parts = [(part.lstrip("0"), part.isdecimal()) for part in _NUMBER.split(name)]
    return [(len(part) if is_number else -1, part) for part, is_number in parts]


class Rows:
    """A byte sink that passes complete matrix rows to a callback, with the index of the first row."""

    def __init__(self, matrix: Matrix, take: Callable[[int, Array], object]) -> None:
        packing = PACKINGS[matrix.dtype]
        self._width = matrix.columns // packing.count * packing.size
        self._take = take
        self._next = 0
        self._rest = bytearray()

    def __call__(self, data: memoryview, /) -> None:
        """Consume the next bytes."""
        if self._rest:
            missing = self._width - len(self._rest)
            self._rest += data[:missing]
            data = data[missing:]
            if len(self._rest) < self._width:
                return
            self._give(memoryview(self._rest))
            self._rest = bytearray()
        complete = len(data) - len(data) % self._width
        if complete:
            self._give(data[:complete])
        self._rest += data[complete:]

    def _give(self, data: memoryview) -> None:
        rows = np.frombuffer(data, np.uint8).reshape(-1, self._width)
        with np.errstate(all="ignore"):  # untrusted weights may contain any value
            self._take(self._next, rows)
        self._next += len(rows)


class Sample:
    """The sampled rows and columns of a matrix, from which its sign bits are computed."""

    def __init__(self, matrix: Matrix, epoch: str) -> None:
        packing = PACKINGS[matrix.dtype]
        self._dtype, self._packing = matrix.dtype, packing
        self._rows_at, self._columns_at = choose(epoch, matrix.rows), choose(epoch, matrix.columns)
        self._blocks, self._places = np.unique(self._columns_at // packing.count, return_inverse=True)
        kept = "<f8" if matrix.dtype == "F64" else "<f4"
        self.rows = np.zeros((len(self._rows_at), matrix.columns), kept)
        self.columns = np.zeros((len(self._columns_at), matrix.rows), kept)

    def take(self, first: int, data: Array) -> None:
        """Copy the sampled elements from a block of rows that starts at row ``first``."""
        begin, end = np.searchsorted(self._rows_at, [first, first + len(data)])
        if end > begin:
            numbers = read_numbers(data[self._rows_at[begin:end] - first], self._dtype)
            self.rows[begin:end] = numbers.reshape(end - begin, -1)
        count, size = self._packing.count, self._packing.size
        blocks = data.view(f"V{size}").take(self._blocks, axis=1)
        numbers = self._packing.read(blocks.view(np.uint8).reshape(-1, size)).reshape(*blocks.shape, count)
        self.columns[:, first : first + len(data)] = numbers[:, self._places, self._columns_at % count].T
