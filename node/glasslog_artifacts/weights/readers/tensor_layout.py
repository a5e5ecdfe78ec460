"""Describe where a tensor's bytes are in a file: the result of every format reader, and the input to hashing.

A *source* says how to get a tensor's canonical bytes (K2). A ``Span`` is stored as is, and is hashed while the file
streams by; the other sources are decoded afterwards.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from itertools import accumulate
from math import prod
from pathlib import PurePosixPath
from typing import NamedTuple

from glasslog_artifacts.weights.readers.dtypes import BITS
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

TENSORS_MAX = 250_000  # per model; each costs about a kilobyte of memory
DIMENSIONS_MAX = 64
ELEMENTS_MAX = (1 << 63) - 1
# Checkpoint metadata keys: the key path of the model, and one line for each moving average's key.
WEIGHTS, AVERAGES = "glasslog.weights", "glasslog.averages"
BOOKKEEPING = "glasslog.bookkeeping"  # for display: the tensors that were taken for training state
DISTRIBUTED = "pytorch-distributed"

type ByteRun = tuple[int, int]  # bytes [begin, end) of a file


class Owner(Enum):
    """The owner of a tensor: the model, or the training state (optimizer, scheduler, random generators)."""

    MODEL = "model"
    OPTIMIZER = "optimizer"


@dataclass(frozen=True, slots=True)
class Span:
    """Bytes ``[begin, end)`` of a file, which are already canonical."""

    file: str
    begin: int
    end: int

    @property
    def length(self) -> int:
        """The number of canonical bytes."""
        return self.end - self.begin


@dataclass(frozen=True, slots=True)
class StridedBytes:
    """A strided view: elements of ``item`` bytes from offset ``begin``, with non-negative ``strides`` in elements.

    ``swap`` is the byte-swap width for big-endian files, and otherwise 1.
    """

    file: str
    begin: int
    end: int
    item: int
    shape: tuple[int, ...]
    strides: tuple[int, ...]
    swap: int = 1

    @property
    def length(self) -> int:
        """The number of canonical bytes."""
        return prod(self.shape) * self.item


@dataclass(frozen=True, slots=True)
class DeflatedBytes:
    """Bytes ``[skip, skip + length)`` of the raw DEFLATE stream at ``[begin, end)``, which inflates to ``size``.

    ``swap`` is as in ``StridedBytes``.
    """

    file: str
    begin: int
    end: int
    skip: int
    length: int
    size: int
    swap: int = 1


@dataclass(frozen=True, slots=True)
class Varints:
    """A list of ``count`` protobuf varints in the byte ranges ``runs``; the low ``bits`` of each are concatenated."""

    file: str
    runs: tuple[ByteRun, ...]
    bits: int
    count: int

    @property
    def length(self) -> int:
        """The number of canonical bytes."""
        return -(-self.count * self.bits // 8)


@dataclass(frozen=True, slots=True)
class ScatteredBytes:
    """The concatenation of several byte ranges of a file, such as an unpacked protobuf list."""

    file: str
    runs: tuple[ByteRun, ...]

    @property
    def length(self) -> int:
        """The number of canonical bytes."""
        return sum(end - begin for begin, end in self.runs)


class ShardChunk(NamedTuple):
    """A rectangular block of a tensor in bytes ``[begin, end)`` of a shard.

    ``encoding`` is ``torch`` for the output of ``torch.save``, ``zstd`` if that is compressed, or ``raw``.
    """

    offsets: tuple[int, ...]
    sizes: tuple[int, ...]
    file: str
    begin: int
    end: int
    encoding: str


@dataclass(frozen=True, slots=True)
class ChunkedBytes:
    """A tensor of a distributed checkpoint: ``file`` lists its chunks, which are in other files.

    ``copies`` are chunks that several ranks have saved. Each must equal the chunk with its offsets.
    """

    file: str
    dtype: str
    shape: tuple[int, ...]
    chunks: tuple[ShardChunk, ...]
    copies: tuple[ShardChunk, ...] = ()

    @property
    def length(self) -> int:
        """The number of canonical bytes."""
        return prod(self.shape) * BITS[self.dtype] // 8


type TensorBytes = Span | StridedBytes | DeflatedBytes | Varints | ScatteredBytes | ChunkedBytes


class Hints(NamedTuple):
    """Findings about a file that only reading version 2 uses (K23). A file cannot set them through its metadata.

    Attributes:
        by_content: Its name does not say what its format is.
        unread: Why it has weights that were not read, as a clause to follow its name.
        model_key: The prefix of the model's tensors among those that version 1 takes for the model.
        bookkeeping: The prefixes, among the same tensors, of losses, counters and training state.
        networks: The full prefixes of further networks, which the rules above or version 1 would leave out.
        arrays: The full names of pickled NumPy arrays that may be weights. Their values are not read.
        state_arrays: The full names of the other pickled NumPy arrays, which are training state or settings.
    """

    by_content: bool = False
    unread: str = ""
    model_key: str = ""
    bookkeeping: tuple[str, ...] = ()
    networks: tuple[str, ...] = ()
    arrays: tuple[str, ...] = ()
    state_arrays: tuple[str, ...] = ()


NO_HINTS = Hints()


class AbsentWeightsError(OperatingError):
    """The file is valid but does not contain its tensors' values. The error message becomes ``Hints.unread``."""


@dataclass(frozen=True, slots=True)
class TensorLocation:
    """A tensor in a weight file, with the location of its bytes."""

    name: str
    dtype: str
    shape: tuple[int, ...]
    source: TensorBytes
    owner: Owner = Owner.MODEL


@dataclass(frozen=True, slots=True)
class Container:
    """The contents of a weight file: its format, its tensors, and its metadata, which no content root covers."""

    format: str
    tensors: tuple[TensorLocation, ...]
    metadata: dict[str, str] = field(default_factory=dict[str, str])
    hints: Hints = NO_HINTS


def check_shape(name: str, shape: tuple[int, ...], code: str) -> int:
    """Return a shape's number of elements; raises OperatingError ``code`` if the shape is impossible."""
    if len(shape) > DIMENSIONS_MAX or any(side < 0 or side > ELEMENTS_MAX for side in shape):
        refuse(code, f"tensor {quote(name)} has an impossible shape")
    count = 0 if 0 in shape else prod(shape)
    if count > ELEMENTS_MAX:
        refuse(code, f"tensor {quote(name)} has an impossible shape: {count} elements")
    return count


def list_strides(shape: tuple[int, ...]) -> tuple[int, ...]:
    """Return the strides, in elements, of a row-major array."""
    return tuple(accumulate((1, *shape[:0:-1]), int.__mul__))[::-1] if shape else ()


def is_below(name: str) -> bool:
    """Return whether a name is a normalised relative path that stays inside its folder."""
    path = PurePosixPath(name)
    return path.as_posix() == name and not path.is_absolute() and ".." not in path.parts and "\0" not in name


def check_names(tensors: tuple[TensorLocation, ...]) -> None:
    """Raise OperatingError WEIGHTS-14 for a duplicate or non-UTF-8 tensor name, WEIGHTS-15 for too many tensors."""
    if len(tensors) > TENSORS_MAX:
        refuse("WEIGHTS-15", f"holds {len(tensors)} tensors, at most {TENSORS_MAX} are read")
    seen = set[tuple[Owner, str]]()
    for tensor in tensors:
        if (tensor.owner, tensor.name) in seen:
            refuse("WEIGHTS-14", f"holds two tensors named {quote(tensor.name)}")
        seen.add((tensor.owner, tensor.name))
        if any("\ud800" <= letter <= "\udfff" for letter in tensor.name):
            refuse("WEIGHTS-14", f"the tensor name {quote(tensor.name)} has no UTF-8 form")
