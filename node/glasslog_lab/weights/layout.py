"""Where the bytes of a tensor are: what every reader of a container returns, and the hashing works from.

A *source* tells how the canonical bytes of one tensor (K2) come out of a file. A ``Span`` is those
bytes as they lie, and is hashed as the file streams by; the others are produced afterwards, in pieces.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from itertools import accumulate
from math import prod
from pathlib import PurePosixPath
from typing import NamedTuple, TypeAlias

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.weights.dtypes import BITS

TENSORS_MAX = 250_000  # of one artifact; each costs about a kilobyte of memory
DIMENSIONS_MAX = 64
ELEMENTS_MAX = (1 << 63) - 1
# What a checkpoint's metadata says of its sets of weights: the key of the model, and a line for each moving average's.
WEIGHTS, AVERAGES = "glasslog.weights", "glasslog.averages"
BOOKKEEPING = "glasslog.bookkeeping"  # for people: the tensors beside the weights that are not the model's
DISTRIBUTED = "pytorch-distributed"

ByteRun: TypeAlias = tuple[int, int]  # bytes [begin, end) of a file


class Owner(Enum):
    """Whose a tensor is: the model's, or a checkpoint's other state (optimizer, scheduler, random generators)."""

    MODEL = "model"
    OPTIMIZER = "optimizer"


@dataclass(frozen=True, slots=True)
class Span:
    """Bytes ``[begin, end)`` of a file, which are canonical as they are."""

    file: str
    begin: int
    end: int

    @property
    def length(self) -> int:
        """How many canonical bytes come out."""
        return self.end - self.begin


@dataclass(frozen=True, slots=True)
class Strided:
    """Elements of ``item`` bytes at ``begin`` and on, in ``strides`` counted in elements (none negative).

    ``swap`` is the width in bytes within which the order is reversed (big-endian files), 1 where none is.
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
        """How many canonical bytes come out."""
        return prod(self.shape) * self.item


@dataclass(frozen=True, slots=True)
class Deflated:
    """Bytes ``[skip, skip + length)`` of what the raw DEFLATE stream at ``[begin, end)`` unpacks to, ``size`` in all.

    ``swap`` as in ``Strided``.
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
    """Protobuf varints at ``runs`` of a file, ``count`` in all: the low ``bits`` of each, one behind the other."""

    file: str
    runs: tuple[ByteRun, ...]
    bits: int
    count: int

    @property
    def length(self) -> int:
        """How many canonical bytes come out."""
        return -(-self.count * self.bits // 8)


@dataclass(frozen=True, slots=True)
class Pieces:
    """Bytes that lie in several places of a file, one after the other: a protobuf list that was not packed."""

    file: str
    runs: tuple[ByteRun, ...]

    @property
    def length(self) -> int:
        """How many canonical bytes come out."""
        return sum(end - begin for begin, end in self.runs)


class Chunk(NamedTuple):
    """A box of a tensor, saved by ``torch.save`` into bytes ``[begin, end)`` of a file."""

    offsets: tuple[int, ...]
    sizes: tuple[int, ...]
    file: str
    begin: int
    end: int


@dataclass(frozen=True, slots=True)
class Chunked:
    """A tensor of a distributed checkpoint: ``file`` lists its chunks, which are in other files."""

    file: str
    dtype: str
    shape: tuple[int, ...]
    chunks: tuple[Chunk, ...]

    @property
    def length(self) -> int:
        """How many canonical bytes come out."""
        return prod(self.shape) * BITS[self.dtype] // 8


TensorBytes: TypeAlias = Span | Strided | Deflated | Varints | Pieces | Chunked


class Hints(NamedTuple):
    """What reading version 2 knows of a file and version 1 did not (K23). No file can set these through its metadata.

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
    """A sound file that does not hold the values of its tensors. The fact becomes ``Hints.unread``."""


@dataclass(frozen=True, slots=True)
class Placed:
    """One tensor of a container and where its bytes are."""

    name: str
    dtype: str
    shape: tuple[int, ...]
    source: TensorBytes
    owner: Owner = Owner.MODEL


@dataclass(frozen=True, slots=True)
class Container:
    """What one file holds: its format, its tensors, and what it says about itself, which is never part of identity."""

    format: str
    tensors: tuple[Placed, ...]
    metadata: dict[str, str] = field(default_factory=dict[str, str])
    hints: Hints = NO_HINTS


def check_shape(name: str, shape: tuple[int, ...], code: str) -> int:
    """Return how many elements a shape has.

    Raises:
        OperatingError: ``code``, the shape is impossible.
    """
    if len(shape) > DIMENSIONS_MAX or any(side < 0 or side > ELEMENTS_MAX for side in shape):
        refuse(code, f"tensor {quote(name)} has an impossible shape")
    count = 0 if 0 in shape else prod(shape)
    if count > ELEMENTS_MAX:
        refuse(code, f"tensor {quote(name)} has an impossible shape: {count} elements")
    return count


def list_strides(shape: tuple[int, ...]) -> tuple[int, ...]:
    """Return the strides, in elements, of an array that lies row by row."""
    return tuple(accumulate((1, *shape[:0:-1]), int.__mul__))[::-1] if shape else ()


def is_below(name: str) -> bool:
    """Whether a file beside another is named by a plain relative path: in one spelling, with nothing upwards."""
    path = PurePosixPath(name)
    return path.as_posix() == name and not path.is_absolute() and ".." not in path.parts and "\0" not in name


def check_names(tensors: tuple[Placed, ...]) -> None:
    """Refuse two tensors of one name, a name without a UTF-8 form, and too many.

    Raises:
        OperatingError: WEIGHTS-14 a name, WEIGHTS-15 too many.
    """
    if len(tensors) > TENSORS_MAX:
        refuse("WEIGHTS-15", f"holds {len(tensors)} tensors, at most {TENSORS_MAX} are read")
    seen = set[tuple[Owner, str]]()
    for tensor in tensors:
        if (tensor.owner, tensor.name) in seen:
            refuse("WEIGHTS-14", f"holds two tensors named {quote(tensor.name)}")
        seen.add((tensor.owner, tensor.name))
        if any("\ud800" <= letter <= "\udfff" for letter in tensor.name):
            refuse("WEIGHTS-14", f"the tensor name {quote(tensor.name)} has no UTF-8 form")
