"""Refuse Parquet and Arrow files that expand too much, if possible before pyarrow decodes them (D11).

``Bounds.add`` applies the limits to decoded batches. The checks ahead of it use lower bounds of the same sizes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from importlib import import_module
from itertools import product
from struct import error as struct_error
from struct import iter_unpack, unpack_from
from typing import BinaryIO

lazy import numpy as np

from glasslog_artifacts.datasets.readers.arrow_sizes import ArrowObject, estimate_rows, find_lengths, is_type
from glasslog_artifacts.datasets.readers.source_files import EXPANSION_FREE_BYTES
from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

_BATCH_BYTES_MAX = 1 << 29
_OFFSET_BITS = 32
_FILE_MAGIC_BYTES = 8
# Field numbers in Arrow's Message.fbs.
_MESSAGE_HEADER = 2
_DICTIONARY_DATA = 1
_BATCH_LENGTH = 0
_BATCH_BUFFERS = 2
_BATCH_COMPRESSION = 3

type Counted = tuple[ArrowObject, int]  # a batch and its size in bytes


class Bounds:
    """Limits on the decompressed size of a file's rows, in total and per batch."""

    def __init__(self, name: str, size: int, expansion_max: int) -> None:
        self.name = name
        self._times = expansion_max
        self.most = max(EXPANSION_FREE_BYTES, expansion_max * size)
        self._total = 0

    def check(self, size: int) -> None:
        """Raise OperatingError DATA-21 if a decompressed size exceeds the file's limit."""
        if size > self.most:
            refuse("DATA-21", f"{quote(self.name)} expands to more than {self._times} times its size")

    def check_batch(self, size: int) -> None:
        """Raise OperatingError DATA-16 if a batch has too many bytes."""
        if size > _BATCH_BYTES_MAX:
            fact = f"has a batch of rows with at least {size} bytes, at most {_BATCH_BYTES_MAX} allowed"
            refuse("DATA-16", f"{quote(self.name)} {fact}")

    def add(self, batch: ArrowObject) -> Counted:
        """Count a batch and return it with its size; raises OperatingError DATA-16 or DATA-21 beyond a limit."""
        size = batch.nbytes
        # Run-length encoding stores many records as one value, so count at least a byte for each.
        self._total += max(size, batch.num_rows)
        self.check(self._total)
        self.check_batch(size)
        return batch, size


# --- Parquet ---------------------------------------------------------------------------------------


class ParquetCheck:
    """A check of the sizes that the columns of a Parquet file, or only the column ``field``, have once decoded."""

    def __init__(self, file: ArrowObject, field: str | None, batch_rows: int, bounds: Bounds) -> None:
        self._file = file
        self._batch_rows = batch_rows
        self._bounds = bounds
        leaves = [(column.name, leaf) for column in file.schema_arrow for leaf in _list_leaves(column.type)]
        self._leaves = {at: leaf for at, (name, leaf) in enumerate(leaves) if field in {None, name}}
        self._groups = [file.metadata.row_group(at) for at in range(file.metadata.num_row_groups)]

    def check_counts(self) -> None:
        """Check the numbers of values in the footer; raises as ``Bounds.add``."""
        sizes = list(map(self._measure_group, self._groups))
        self._bounds.check(sum(sizes))
        for group, size in zip(self._groups, sizes, strict=True):
            self._bounds.check_batch(size // self._count_batches(group.num_rows))
            # Each value of a column takes at least a character and a comma or bracket.
            longest = max((2 * group.column(at).num_values for at in self._leaves), default=0)
            if group.num_rows and (row_size := longest // group.num_rows) > RECORD_BYTES_MAX:
                fact = f"has a row that has at least {row_size} bytes, at most {RECORD_BYTES_MAX} allowed"
                refuse("DATA-16", f"{quote(self._bounds.name)} {fact}")

    def _count_batches(self, rows: int) -> int:
        """Return the most batches that a row group can reach into, since a batch may begin in the group before."""
        return max(0, rows + self._batch_rows - 2) // self._batch_rows + 1

    def _measure_group(self, group: ArrowObject) -> int:
        own_size = 0
        shared_size = 0
        for at, leaf in self._leaves.items():
            count = group.column(at).num_values
            depth = self._file.schema.column(at).max_repetition_level
            if depth:
                count = max(0, count - group.num_rows)  # an empty list is counted as a value
            if depth < 2:
                own_size += count * _count_bits(leaf) // 8
            else:  # any value may be an empty inner list, whose offset serves several columns
                shared_size = max(shared_size, count * min(_count_bits(leaf), _OFFSET_BITS) // 8)
        return max(own_size, shared_size)

    def check_texts(self, open_undecoded: Callable[[list[int]], ArrowObject]) -> None:
        """Check the texts that pyarrow would copy out of dictionaries; raises as ``Bounds.add``.

        ``open_undecoded`` opens the file again so that the given columns keep their dictionaries.
        """
        plain_types = ("string", "large_string", "string_view", "binary", "large_binary", "binary_view")
        columns = [at for at, leaf in self._leaves.items() if is_type(leaf, plain_types)]
        if not columns:
            return
        harmless = _BATCH_BYTES_MAX // len(columns)
        reader = open_undecoded(columns).reader
        total = 0
        for number, at in product(range(len(self._groups)), columns):
            # pyarrow cannot keep the dictionary of every column that it can read. Damage is left for the reader.
            with suppress(import_module("pyarrow").ArrowException, OSError):
                for size in self._measure_texts(reader, number, at, harmless):
                    total += size
                    self._bounds.check(total)
                    self._bounds.check_batch(size // 2 if number else size)  # later groups' batches are shifted

    def _measure_texts(self, reader: ArrowObject, number: int, at: int, harmless: int) -> Iterator[int]:
        """Yield the bytes of text in each batch of a column chunk, unless no batch can exceed ``harmless``."""
        chunk = self._groups[number].column(at)
        count = chunk.num_values
        if not self._file.schema.column(at).max_repetition_level:
            count = min(count, self._batch_rows)
        if not chunk.has_dictionary_page or count * chunk.total_uncompressed_size <= harmless:
            return
        entries = None
        for batch in reader.iter_batches(self._batch_rows, [number], [at], use_threads=False):
            texts = _find_leaf(batch.column(0))
            if not is_type(texts.type, ("dictionary",)):
                return
            dictionary = texts.dictionary
            if entries and len(dictionary) != entries:
                return  # the writer gave up on the dictionary, so the remaining texts are stored in full
            if not (entries := len(dictionary)):
                continue
            if count * int(find_lengths(dictionary, np.arange(entries)).max()) <= harmless:
                return
            used = import_module("pyarrow").record_batch([texts.drop_null()], ["texts"])
            yield estimate_rows(used, self._bounds.most + 2 * len(used)) - 2 * len(used)  # without the quotes


def _list_leaves(kind: ArrowObject) -> Sequence[ArrowObject]:
    """Return the types of the Parquet columns that store an Arrow type."""
    kind = getattr(kind, "storage_type", kind)
    if not kind.num_fields and not is_type(kind, ("struct",)):
        return [kind]
    return [leaf for at in range(kind.num_fields) for leaf in _list_leaves(kind.field(at).type)]


def _find_leaf(array: ArrowObject) -> ArrowObject:
    """Return the innermost values of an array that was read from one Parquet column."""
    array = getattr(array, "storage", array)
    if not array.type.num_fields:
        return array
    return _find_leaf(array.field(0) if is_type(array.type, ("struct",)) else array.values)


def _count_bits(kind: ArrowObject) -> int:
    """Return the least number of bits that a decoded value takes."""
    if is_type(kind, ("null",)):
        return 0
    if is_type(kind, ("primitive", "decimal", "fixed_size_binary", "dictionary")):
        bits: int = kind.bit_width
        return bits
    return _OFFSET_BITS


# --- Arrow -----------------------------------------------------------------------------------------


def check_messages(stream: BinaryIO, bounds: Bounds, *, is_file: bool, is_whole: bool) -> None:
    """Check the sizes that an Arrow file's messages declare; raises OperatingError DATA-21.

    Unless all columns are read (``is_whole``), only rows are counted. Damage is left for the reader to report.
    """
    arrow: ArrowObject = import_module("pyarrow")
    stream.seek(_FILE_MAGIC_BYTES if is_file else 0)
    rows = 0
    size = 0
    with suppress(arrow.ArrowException, OSError, struct_error):
        for message in arrow.ipc.MessageReader.open_stream(stream):
            if message.type not in {"record batch", "dictionary"}:
                continue
            batch = _FlatTable(message.metadata.to_pybytes(), 0).find_table(_MESSAGE_HEADER)
            if message.type == "dictionary":
                batch = batch.find_table(_DICTIONARY_DATA)
            else:
                rows += batch.read_number(_BATCH_LENGTH)
            if is_whole and batch.find(_BATCH_COMPRESSION):
                # Each compressed buffer begins with its decompressed size.
                for start, length in batch.read_pairs(_BATCH_BUFFERS):
                    size += max(0, unpack_from("<q", message.body, start)[0]) if length else 0
            elif 0 < rows <= stream.tell():
                return  # an ordinary file is not read twice
            bounds.check(max(rows, size // 2))  # a buffer may have padding, or flags that are never kept


class _FlatTable:
    """A table of a FlatBuffer, given the position of the offset to it. pyarrow does not expose these fields."""

    def __init__(self, data: bytes, pointer: int) -> None:
        self._data = data
        self._start = pointer + self._read("<I", pointer)

    def _read(self, layout: str, at: int) -> int:
        number: int = unpack_from(layout, self._data, at)[0]
        return number

    def find(self, field: int) -> int:
        """Return the position of a field, or 0 if it is absent."""
        vtable = self._start - self._read("<i", self._start)
        entry = 4 + 2 * field
        if entry >= self._read("<H", vtable):
            return 0
        offset = self._read("<H", vtable + entry)
        return self._start + offset if offset else 0

    def find_table(self, field: int) -> _FlatTable:
        return _FlatTable(self._data, self.find(field))

    def read_number(self, field: int) -> int:
        at = self.find(field)
        return self._read("<q", at) if at else 0

    def read_pairs(self, field: int) -> Iterator[tuple[int, ...]]:
        pointer = self.find(field)
        vector = pointer + self._read("<I", pointer)
        first = vector + 4
        return iter_unpack("<qq", self._data[first : first + 16 * self._read("<I", vector)])
