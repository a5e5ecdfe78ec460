"""Measure Arrow values as JSON before they become Python values (D11).

A few bytes of Arrow can stand for millions of nulls, or for many copies of one long text. So values are visited by
their positions, a block at a time, and nothing is decoded. Measuring ends as soon as the size is known to be too large.
"""

from __future__ import annotations

from collections.abc import Iterator
from importlib import import_module
from typing import TYPE_CHECKING, Any

from glasslog_artifacts.datasets.canonical_json import write
from glasslog_artifacts.datasets.json_parsing import parse
from glasslog_artifacts.datasets.json_scalars import Json, JsonError, write_numbers

if TYPE_CHECKING:
    from numpy.typing import NDArray

lazy import numpy as np

# Types by their pyarrow names.
BYTES_TYPES = ("binary", "large_binary", "fixed_size_binary", "binary_view")
TEXT_TYPES = ("string", "large_string", "string_view")
LIST_TYPES = ("list", "large_list", "fixed_size_list")
LIST_VIEW_TYPES = ("list_view", "large_list_view")
_WORD_BYTES = 4  # of null or true
_NAME_BYTES = 4  # of the quotes, colon and comma of a field
_TAGGED_BYTES = len('{"$day":0}')  # the shortest value with a type tag
_BLOCK = 1 << 16  # positions that are visited at once

type ArrowObject = Any  # pyarrow has no types
type _Places = NDArray[np.int64]  # positions in an array; one that is used twice is listed twice


def is_type(kind: ArrowObject, names: tuple[str, ...]) -> bool:
    """Return whether an Arrow type is one of those that pyarrow calls ``names``."""
    types = import_module("pyarrow.types")
    return any(getattr(types, f"is_{name}")(kind) for name in names)


def parse_json_cell(text: str) -> Json:
    """Return the value of a cell in a JSON column; raises as ``parse``."""
    try:
        return parse(text.encode())
    except JsonError as error:
        raise JsonError(error.code, f"has a JSON column with a value that {error.fact}") from error


def estimate_rows(batch: ArrowObject, limit: int) -> int:
    """Return the approximate size of a batch's values as JSON, or some size above ``limit``."""
    return _Sizer(is_certain=False).add_up(batch, limit)


def measure_rows(batch: ArrowObject, limit: int) -> int:
    """Return a lower bound of the size of a batch's values as JSON; raises as ``parse_json_cell``.

    Measuring ends above ``limit``.
    """
    return _Sizer(is_certain=True).add_up(batch, limit)


class _Sizer:
    """A walk over Arrow values that yields parts of their size.

    If ``is_certain``, it never overestimates. Otherwise it is quicker, and also counts what must be converted but
    does not reach the record: values behind nulls, the white space of JSON columns, and map keys of any type.
    """

    def __init__(self, *, is_certain: bool) -> None:
        self._is_certain = is_certain
        self._arrow: ArrowObject = import_module("pyarrow")

    def add_up(self, batch: ArrowObject, limit: int) -> int:
        total = 0
        for column in batch.columns:
            for size in self._walk(column, np.arange(batch.num_rows)):
                total += size
                if total > limit:
                    return total
        return total

    def _walk(self, array: ArrowObject, places: _Places) -> Iterator[int]:
        kind = array.type
        if not len(places):
            return
        if isinstance(kind, self._arrow.BaseExtensionType):
            yield from self._walk_extension(array, places)
        elif is_type(kind, ("null",)):
            yield len(places) * _WORD_BYTES
        elif is_type(kind, ("run_end_encoded",)):
            ends = _view_integers(array.run_ends)
            # Arguments of another type would make NumPy convert all run ends.
            runs = ends.searchsorted((places + array.offset).astype(ends.dtype), side="right")
            yield from self._walk(array.values, runs)
        elif is_type(kind, ("dictionary",)):
            present = _drop_nulls(array.indices, places)
            yield (len(places) - len(present)) * _WORD_BYTES
            yield from self._walk(array.dictionary, _view_integers(array.indices)[present].astype(np.int64))
        else:
            present = _drop_nulls(array, places) if self._is_certain else places
            yield (len(places) - len(present)) * _WORD_BYTES
            if len(present):
                yield from self._walk_present(array, present)

    def _walk_extension(self, array: ArrowObject, places: _Places) -> Iterator[int]:
        name = array.type.extension_name
        if name == "arrow.json" and self._is_certain:
            distinct, counts = np.unique(_drop_nulls(array.storage, places), return_counts=True)
            for at, count in zip(distinct.tolist(), counts.tolist(), strict=True):
                yield count * len(write(parse_json_cell(array.storage[at].as_py())))
        else:  # a UUID's text and a Boolean are at least as long as their storage
            yield from self._walk(array.storage, places)

    def _walk_present(self, array: ArrowObject, places: _Places) -> Iterator[int]:
        kind = array.type
        if is_type(kind, TEXT_TYPES + BYTES_TYPES):
            yield int(find_lengths(array, places).sum()) + 2 * len(places)
        elif is_type(kind, (*LIST_TYPES, *LIST_VIEW_TYPES, "map")):
            yield from self._walk_lists(array, places)
        elif is_type(kind, ("struct",)):
            yield len(places) * (1 if kind.num_fields else 2)
            for at in range(kind.num_fields):
                yield len(places) * (len(kind.field(at).name.encode()) + _NAME_BYTES)
                yield from self._walk(array.field(at), places)
        elif is_type(kind, ("temporal", "decimal")):
            yield len(places) * _TAGGED_BYTES
        elif self._is_certain and is_type(kind, ("integer", "floating")):
            yield _measure_numbers(array, places)
        else:
            yield len(places) * _WORD_BYTES

    def _walk_lists(self, array: ArrowObject, places: _Places) -> Iterator[int]:
        starts, lengths = _find_ranges(array, places)
        # One list of nulls can be so long that a sum would overflow.
        yield int(lengths.max())
        yield int(np.maximum(lengths, 1).sum() - lengths.max()) + len(places)  # the other commas and brackets
        items = array.values
        for block in _list_items(starts, lengths):
            if not is_type(array.type, ("map",)):
                yield from self._walk(items, block)
                continue
            yield from self._walk(items.field(1), block)
            # A key that is not text can be longer than the field name that it becomes.
            if not self._is_certain or is_type(array.type.key_type, TEXT_TYPES):
                yield from self._walk(items.field(0), block)


def _view(array: ArrowObject, buffer: int, kind: str, count: int) -> NDArray[Any]:
    """Return ``count`` numbers of one of an array's buffers, from the array's offset, without copying them."""
    numbers: NDArray[Any] = np.frombuffer(array.buffers()[buffer], kind, array.offset + count)
    return numbers[array.offset :]


def _view_integers(array: ArrowObject) -> NDArray[Any]:
    return _view(array, 1, str(array.type), len(array))


def _drop_nulls(array: ArrowObject, places: _Places) -> _Places:
    if not array.null_count:
        return places
    flags = np.frombuffer(array.buffers()[0], np.uint8)
    bits = places + array.offset
    present: _Places = places[(flags[bits >> 3] >> (bits & 7)) & 1 == 1]
    return present


def _find_ranges(array: ArrowObject, places: _Places) -> tuple[_Places, _Places]:
    """Return where some lists or texts start among all items or bytes, and their lengths."""
    kind = array.type
    if is_type(kind, ("fixed_size_list",)):
        return (places + array.offset) * kind.list_size, np.full(len(places), kind.list_size, np.int64)
    is_large = is_type(kind, ("large_list", "large_list_view", "large_string", "large_binary"))
    offset_type = "int64" if is_large else "int32"
    if is_type(kind, LIST_VIEW_TYPES):
        starts = _view(array, 1, offset_type, len(array))[places]
        lengths = _view(array, 2, offset_type, len(array))[places]
    else:
        offsets = _view(array, 1, offset_type, len(array) + 1)
        starts = offsets[places]
        lengths = offsets[places + 1] - starts
    return starts.astype(np.int64), lengths.astype(np.int64)


def find_lengths(array: ArrowObject, places: _Places) -> _Places:
    """Return the lengths in bytes of some texts or byte strings of an array."""
    if is_type(array.type, ("fixed_size_binary",)):
        return np.full(len(places), array.type.byte_width, np.int64)
    if is_type(array.type, ("string_view", "binary_view")):
        # A view is four numbers, of which the first is the length. That of a null may be anything.
        views = _view(array, 1, "4int32", len(array))
        lengths: _Places = views[places, 0].astype(np.int64).clip(0, None)
        return lengths
    return _find_ranges(array, places)[1]


def _list_items(starts: _Places, lengths: _Places) -> Iterator[_Places]:
    """Yield the positions of the items of some lists, in blocks."""
    ends = lengths.cumsum()
    shifts = starts - (ends - lengths)
    count = int(ends[-1])
    for first in range(0, count, _BLOCK):
        numbers = np.arange(first, min(first + _BLOCK, count))
        yield numbers + shifts[ends.searchsorted(numbers, side="right")]


def _measure_numbers(array: ArrowObject, places: _Places) -> int:
    """Return the size of some numbers, without those that need a type tag."""
    if is_type(array.type, ("integer",)):
        numbers = _view_integers(array)[places]
    else:
        numbers = _view(array, 1, f"float{array.type.bit_width}", len(array))[places]
    distinct, counts = np.unique(numbers[np.isfinite(numbers)], return_counts=True)
    sizes = np.fromiter(map(len, write_numbers(distinct.tolist())), np.int64, len(distinct))
    return int(sizes @ counts) + (len(numbers) - int(counts.sum())) * _TAGGED_BYTES
