"""Read the rows of Parquet, Arrow and Feather files as records (D3).

This needs pyarrow, which is imported on first use. Lighter readers such as fastparquet need a compiler or pandas.
"""

from __future__ import annotations

import importlib
import re
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from importlib import import_module

from glasslog_artifacts.datasets.chunks import (
    Chunk,
    DigestOptions,
    RecordDigests,
    join_digests,
    key_columns,
    list_records,
)
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.arrow_expansion import Bounds, Counted, ParquetCheck, check_messages
from glasslog_artifacts.datasets.readers.arrow_rows import ArrowRowConverter
from glasslog_artifacts.datasets.readers.arrow_sizes import ArrowObject
from glasslog_artifacts.datasets.readers.magic_bytes import identify_error_page, identify_format
from glasslog_artifacts.datasets.readers.source_files import InputFile
from glasslog_artifacts.datasets.record_digests import Record, RecordColumn
from glasslog_host.errors import OperatingError
from glasslog_host.install_hints import lacks_package
from glasslog_host.text_files import quote

_FAILURES = (OSError, ValueError, TypeError, ArithmeticError, RecursionError)  # in addition to pyarrow's own
_BATCH_ROWS = 1_024
_BATCH_BYTES = 16 << 20  # batches of large rows, such as pictures, have fewer rows
_PROBE_BYTES = 1 << 16  # read at once where only the beginning of a column is needed
_PIECE_BYTES = 2 << 20
_ROW_BYTES = 64  # the memory that a row's keys take
_LIMITS = {
    "thrift_string_size_limit": 64 << 20,  # of one string in a footer
    "thrift_container_size_limit": 1_000_000,  # of one list in a footer, such as columns times row groups
}
_NARROW_FLOAT = re.compile(r"\b(?:half)?float\b(?!:)")  # as pyarrow names the types, also nested ones
_SECONDS_MAX = (1 << 63) // 10**9 - 1  # as nanoseconds in 64 bits


def import_arrow(name: str, module: str) -> tuple[ArrowObject, ArrowObject]:
    """Import pyarrow and one of its modules; raises OperatingError EXTRA-01."""
    try:
        return importlib.import_module("pyarrow"), importlib.import_module(module)
    except ImportError as error:
        raise lacks_package(name, "pyarrow") from error


@dataclass(frozen=True, slots=True)
class ColumnarFile:
    """A Parquet or Arrow file: ``what`` is the format's name, ``head`` the file's first bytes."""

    name: str
    what: str
    head: bytes
    options: ReadOptions

    @contextmanager
    def refusing(self, arrow: ArrowObject) -> Generator[None]:
        """Convert pyarrow's exceptions on untrusted bytes into DATA-23, naming the file's actual format if known."""
        name, what = quote(self.name), self.what
        try:
            yield
        except MemoryError as error:
            step = "write it with smaller rows and row groups, or give the command more memory"
            raise OperatingError("DATA-16", f"{name} has a batch of rows that does not fit in memory", step) from error
        except (arrow.ArrowException, *_FAILURES) as error:
            fact = " ".join(str(error).split())[:200] or type(error).__name__
            if "decrypt" in fact or "encrypted" in fact:
                step = "decrypt it with its keys and attest the result"
                raise OperatingError("DATA-23", f"{name} is encrypted: {fact}", step) from error
            found = identify_error_page(self.name, self.head) or identify_format("", self.head)
            if found is not None and what not in found.what:
                raise OperatingError("DATA-23", f"{name} is not {what} but {found.what}", found.step) from error
            step = "copy the file again if it may be incomplete; otherwise rewrite it with a current Parquet library"
            raise OperatingError("DATA-23", f"{name} cannot be read as {what}: {fact}", step) from error


@dataclass(frozen=True, slots=True)
class ArrowChunk:
    """A chunk of one or more Arrow record batches. Errors are reported batch by batch."""

    file: ColumnarFile
    rows: ArrowRowConverter
    batches: Sequence[ArrowObject]

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records; raises as ``ArrowRowConverter.read``, and DATA-23 for an unconvertible value."""
        batches = self.batches if limit is None else [batch.slice(0, limit) for batch in self.batches[:limit]]
        return list_records(column for batch in batches for column in self._read(batch))[:limit]

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' keys (digests)."""
        return join_digests([key_columns(self.file.name, self._read(batch), keying) for batch in self.batches])

    def _read(self, batch: ArrowObject) -> Iterator[RecordColumn]:
        with self.file.refusing(self.rows.arrow):
            yield from self.rows.read(batch)

    def __reduce__(
        self,
    ) -> tuple[Callable[[ColumnarFile, bytes, bytes], ArrowChunk], tuple[ColumnarFile, bytes, bytes]]:
        """Pickle as an Arrow stream, because pyarrow's own pickle of a slice includes the whole parent array."""
        arrow = self.rows.arrow
        sink = arrow.BufferOutputStream()
        with arrow.ipc.new_stream(sink, self.batches[0].schema) as writer:
            for batch in self.batches:
                writer.write_batch(batch)
        return _unpack, (self.file, self.rows.schema.serialize().to_pybytes(), sink.getvalue().to_pybytes())


def _unpack(file: ColumnarFile, schema: bytes, stream: bytes) -> ArrowChunk:
    arrow, library = import_arrow(file.name, "pyarrow.ipc")
    rows = ArrowRowConverter(file.name, arrow, library.read_schema(arrow.py_buffer(schema)), file.options)
    return ArrowChunk(file, rows, list(library.open_stream(stream)))


def read_parquet(name: str, reading: InputFile, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    """Yield chunks of a Parquet file's rows, or of one column. Row groups and encodings do not affect the records.

    Raises:
        OperatingError: EXTRA-01 pyarrow is missing; DATA-16 rows too large; DATA-21 expands too much; DATA-23 not
            Parquet, or a type without a canonical form; DATA-27 no such column.
    """
    arrow, library = import_arrow(name, "pyarrow.parquet")
    source = ColumnarFile(name, "Parquet", reading.head, options)
    with source.refusing(arrow), reading.borrow() as stream, ExitStack() as stack:

        def open_as(unit: str, **more: object) -> ArrowObject:
            file = library.ParquetFile(stream, pre_buffer=False, coerce_int96_timestamp_unit=unit, **_LIMITS, **more)
            return stack.enter_context(file)

        def open_undecoded(columns: list[int]) -> ArrowObject:
            return open_as("ns", metadata=file.metadata, read_dictionary=columns, buffer_size=_PROBE_BYTES)

        def read_batches(file: ArrowObject, columns: list[str] | None) -> Iterator[Counted]:
            batches = file.iter_batches(batch_size=batch_rows, columns=columns, use_threads=False)
            return map(Bounds(name, size, options.expansion_max).add, batches)

        file = open_as("ns")
        size = stream.seek(0, 2)
        groups = [file.metadata.row_group(at) for at in range(file.metadata.num_row_groups)]
        batch_rows = min((_fit_rows(group.num_rows, group.total_byte_size) for group in groups), default=1)
        # Refuse a decompression bomb early if its footer admits the size, otherwise batch by batch.
        declared = sum(max(group.total_byte_size, group.num_rows) for group in groups)
        bounds = Bounds(name, size, options.expansion_max)
        bounds.check(declared)
        check = ParquetCheck(file, options.field, batch_rows, bounds)
        check.check_counts()
        check.check_texts(open_undecoded)
        if options.reading > 1 and (times := _find_int96(file.schema)):
            seconds = read_batches(open_as("s"), times)
            if any(_is_far(arrow, column) for batch, _ in seconds for column in batch.columns):
                notes.add("has times before 1678 or after 2262, read to the microsecond", name)
                file = open_as("us")
        rows = ArrowRowConverter(name, arrow, file.schema_arrow, options)
        yield from _gather(source, rows, read_batches(file, None if options.field is None else rows.names), notes)


def read_arrow(name: str, reading: InputFile, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    """Yield the same chunks for an Arrow file or stream as for that table in Parquet; raises as ``read_parquet``."""
    arrow, library = import_arrow(name, "pyarrow.ipc")
    source = ColumnarFile(name, "Arrow", reading.head, options)
    is_file = source.head.startswith(b"ARROW1")
    with source.refusing(arrow), reading.borrow() as stream:
        bounds = Bounds(name, stream.seek(0, 2), options.expansion_max)
        check_messages(stream, bounds, is_file=is_file, is_whole=options.field is None)
        stream.seek(0)
        with library.open_file(stream) if is_file else library.open_stream(stream) as opened:
            rows = ArrowRowConverter(name, arrow, opened.schema, options)
            batches = map(opened.get_batch, range(opened.num_record_batches)) if is_file else opened
            yield from _gather(source, rows, map(bounds.add, _slice(batches, rows, options.field)), notes)


def _slice(batches: Iterable[ArrowObject], rows: ArrowRowConverter, field: str | None) -> Iterator[ArrowObject]:
    for batch in batches:
        batch.validate(full=True)  # buffers are used in place, so damaged offsets could read out of bounds
        chosen = batch if field is None else batch.select(rows.names)
        step = _fit_rows(batch.num_rows, chosen.nbytes)
        for at in range(0, batch.num_rows, step):
            yield chosen.slice(at, step)


def _fit_rows(count: int, size: int) -> int:
    """Return the batch size in rows, given that ``count`` rows take ``size`` bytes."""
    return max(1, min(_BATCH_ROWS, _BATCH_BYTES * count // size)) if count and size > 0 else _BATCH_ROWS


def _gather(
    source: ColumnarFile, rows: ArrowRowConverter, batches: Iterable[Counted], notes: ReaderNotes
) -> Iterator[Chunk]:
    """Group batches into chunks, and note duplicate column names and media columns that hold only paths."""
    if _NARROW_FLOAT.search(" ".join(map(str, rows.schema.types))):
        notes.contents.add("float32")
    pending, size, lacks_media = list[ArrowObject](), 0, False
    try:
        for batch, batch_bytes in batches:
            lacks_media |= rows.lacks_media(batch)
            pending.append(batch)
            size += batch_bytes + _ROW_BYTES * batch.num_rows
            if size >= _PIECE_BYTES:
                chunk, pending, size = ArrowChunk(source, rows, pending), [], 0
                yield chunk
    except Exception:
        if pending:
            yield ArrowChunk(source, rows, pending)  # an error in these rows must be reported first
        raise
    if pending:
        yield ArrowChunk(source, rows, pending)
    if rows.twice is not None:
        notes.add(f"has two columns {quote(rows.twice)}; the second gets its position added to its name", source.name)
    if lacks_media:
        fact = "lists images or audio by path without their content, so the paths are the records"
        notes.add(fact, source.name)


def _find_int96(schema: ArrowObject) -> list[str]:
    """Return the columns of legacy INT96 timestamps, which can overflow 64-bit nanoseconds."""
    leaves = (schema.column(at) for at in range(len(schema)))
    return sorted({leaf.path.partition(".")[0] for leaf in leaves if leaf.physical_type == "INT96"})


def _is_far(arrow: ArrowObject, column: ArrowObject) -> bool:
    types = arrow.types
    if types.is_struct(column.type):
        return any(_is_far(arrow, column.field(at)) for at in range(column.type.num_fields))
    if types.is_map(column.type):
        return _is_far(arrow, column.keys) or _is_far(arrow, column.items)
    if column.type.num_fields:
        return _is_far(arrow, column.flatten())
    if not types.is_timestamp(column.type) or column.type.unit != "s":
        return False
    ends = import_module("pyarrow.compute").min_max(column.cast(arrow.int64())).as_py()
    return ends["min"] is not None and (ends["min"] < -_SECONDS_MAX or ends["max"] > _SECONDS_MAX)
