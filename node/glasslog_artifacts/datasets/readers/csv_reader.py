"""Read the rows of CSV and TSV files as records (D3, D17)."""

from __future__ import annotations

import csv
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import batched, chain, repeat
from operator import add
from typing import NoReturn

from glasslog_artifacts.datasets.chunks import Chunk, DigestOptions, RecordDigests, key_columns, list_records
from glasslog_artifacts.datasets.json_scalars import JsonError
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.csv_dialect import (
    CsvDialect,
    detect_dialect,
    format_count,
    has_spaced_quote,
    name_separator,
)
from glasslog_artifacts.datasets.readers.csv_header_and_numbers import Columns, CsvRowConverter, is_blank, is_total
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.readers.text_encoding import TEXT_HEAD_BYTES, read_utf8, refuse_encoding
from glasslog_artifacts.datasets.record_digests import COLUMN_RECORDS, RECORD_BYTES_MAX, Record, RecordColumn
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_CHUNK_BYTES = 1 << 18


@dataclass(frozen=True, slots=True)
class RowsChunk:
    """A chunk of rows of the CSV file ``name``. The reader has checked them, so each of them is a valid record."""

    name: str
    making: CsvRowConverter
    rows: list[list[str]]

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return list_records(self._read_columns(limit))

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' keys (digests); raises as ``key_columns``."""
        return key_columns(self.name, self._read_columns(None), keying)

    def _read_columns(self, limit: int | None) -> Iterator[RecordColumn]:
        return map(self.making.read, batched(self.rows[:limit], COLUMN_RECORDS, strict=False))


def read_table(name: str, stream: ByteStream, usual: str, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    """Yield a table's chunks; ``usual`` is the format's default separator.

    Raises:
        OperatingError: DATA-16 a row longer than 16 MiB; DATA-17 wrong encoding; DATA-18 not a table, a NUL, a row of
            the wrong width, or an ambiguous dialect; DATA-27 no column ``options.field``.
    """
    csv.field_size_limit(max(csv.field_size_limit(), RECORD_BYTES_MAX))  # which is 128 KiB by default
    stream = read_utf8(name, stream, options, notes)
    layout = _choose_dialect(name, stream, usual, options, notes)
    return _Rows(name, _Lines(name, stream, layout), layout).read(options, notes)


def _choose_dialect(name: str, stream: ByteStream, usual: str, options: ReadOptions, notes: ReaderNotes) -> CsvDialect:
    """Return a table's dialect, without consuming the stream. Reading version 1 detects nothing (D16)."""
    if options.reading == 1:
        return CsvDialect(options.table.between or usual, sure=True)
    size = TEXT_HEAD_BYTES
    while len(head := stream.peek(size)) == size <= RECORD_BYTES_MAX and b"\n" not in head and b"\r" not in head:
        size *= 16  # a very long header
    return detect_dialect(name, head, options.table, usual, notes, whole=len(head) < size)


class _Rows:
    """A reader of one table's rows, which reports all of their errors."""

    def __init__(self, name: str, text: _Lines, layout: CsvDialect) -> None:
        self._name, self._text, self._layout = name, text, layout
        self._rows = self._split_rows()
        self._last = list[str]()  # the last record's row, or else the first row

    def read(self, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
        lenient = options.reading > 1
        making = CsvRowConverter(self._read_columns(options.field, lenient=lenient), options.field, options.above)
        rows, size = list[list[str]](), 0
        names_size = sum(len(name or "") for name in making.columns.names)  # which every record repeats
        for row in self._parse(making, notes, lenient=lenient):
            rows.append(row)
            size += max(self._text.taken, names_size)
            if size >= _CHUNK_BYTES:
                yield RowsChunk(self._name, making, rows)
                rows, size = [], 0
        if rows:
            yield RowsChunk(self._name, making, rows)

    def _read_columns(self, field: str | None, *, lenient: bool) -> Columns:
        first = next((row for row in self._rows if row and not (lenient and is_blank(row))), None)
        if first is None:
            refuse("DATA-18", f"{quote(self._name)} has no row that names its columns")
        columns = self._layout.columns or Columns(tuple(first))
        named = [name for name in columns.names if name is not None]
        if len(set(named)) != len(named) or "" in named:
            refuse("DATA-18", f"{quote(self._name)} names a column twice or leaves one without a name")
        if field is not None and field not in columns.names:
            refuse("DATA-27", f"{quote(self._name)} has no column {quote(field)}")
        self._text.begin_records(columns)
        self._last = first
        return columns

    def _parse(self, making: CsvRowConverter, notes: ReaderNotes, *, lenient: bool) -> Iterator[list[str]]:
        """Yield the next rows that are records, from the current position."""
        columns, safe = making.columns, making.count_safe_bytes()
        width, void = len(columns.names), columns.void()
        skips_blank = lenient and width > 1  # in a table of one column, an empty field is an empty record
        blank = 0
        for row in chain([] if self._layout.header else [self._last], self._rows):
            if len(row) != width or (skips_blank and not any(row)):
                if not row or (skips_blank and is_blank(row)):
                    blank += len(row) == width
                    continue
                row = self._fit_width(row, columns, lenient=lenient)  # noqa: PLW2901  the same row, corrected
            if void and any(row[place] for place in void):
                self._refuse_unnamed(row, void)
            if self._text.taken > safe:
                self._check_record(row, making)
            self._last = row
            yield row
        if lenient:
            self._finish(self._last, columns, notes, dropped=blank)

    def _check_record(self, row: list[str], making: CsvRowConverter) -> None:
        try:
            making.read([row])
        except JsonError as error:
            fact = f"{quote(self._name)} line {self._text.number} is in a row whose record {error.fact}"
            raise OperatingError(error.code, fact) from error

    def _split_rows(self) -> Iterator[list[str]]:
        text = self._text
        try:
            text.start_row()
            for row in self._layout.quoting.read(text.lines, self._layout.separator):
                yield row
                text.start_row()
        except csv.Error as error:
            first, last = self._text.row, self._text.number
            where = f"line {last}" if first == last else f"the row from line {first} to {last}"
            # The csv module's message is about how a programmer should open the file.
            loose = str(error).startswith("new-line character")
            what = "an unquoted field contains a line end" if loose else str(error)
            fact = f"{quote(self._name)} {where} cannot be read: {what}"
            if mark := self._layout.quoting.mark:
                step = f"fix the row; if quotation marks ({mark}) are part of the text, use --quote none"
                if f"\\{mark}" in self._text.last:
                    step = f"use --quote '\\{mark}' if quotes in the text are escaped with a backslash"
                raise OperatingError("DATA-18", fact, step) from error
            raise OperatingError("DATA-18", fact) from error

    def _fit_width(self, row: list[str], columns: Columns, *, lenient: bool) -> list[str]:
        """Trim extra empty fields from a row, or pad it for empty unnamed columns; otherwise raise DATA-18."""
        width = len(columns.names)
        if lenient and is_blank(row[width:]) and not any(columns.names[len(row) :]):
            return row[:width] + [""] * (width - len(row))
        sizes = f"{format_count(len(row), 'field')} under {format_count(width, 'column')}"
        fact = f"{quote(self._name)} line {self._text.number}: {sizes}"
        if len(row) > width:
            step = f"put text that holds {name_separator(self._layout.separator)} between quotation marks"
            if width == 1:
                fact += f", {quote(columns.names[0])}"
                step = f"remove the lines around the table that are not its rows; or {step}"
        elif self._text.ends_open:
            step = "fetch the file again: it seems to end within a row"
        else:
            fact += f": {quote(self._layout.separator.join(row))}"
            step = "remove the line if it is not a row, or rewrite the file with a CSV library"
        raise OperatingError("DATA-18", fact, step)

    def _refuse_unnamed(self, row: list[str], void: Sequence[int]) -> None:
        place = next(place for place in void if row[place])
        fact = f"{quote(self._name)} line {self._text.number}: {quote(row[place])} is in column {place + 1}"
        raise OperatingError("DATA-18", f"{fact}, which has no name", "name the column, or take the text out")

    def _finish(self, last: list[str], columns: Columns, notes: ReaderNotes, *, dropped: int) -> None:
        """Add the notes that need the whole table; raises DATA-18 if it is also a valid table without quoting."""
        if (line := self._text.continued) and self._text.could_be_unquoted:
            if len(columns.names) > 1:
                fact = (
                    f"{quote(self._name)} line {line} is ambiguous: it is a row by itself, or continues a quoted "
                    "field of the row above"
                )
                raise OperatingError("DATA-18", fact, "use --quote none if quotation marks are text, else --quote '\"'")
            notes.add("quoted fields hold line ends; use --quote none if the quotes are text", self._name)
        if is_total(last):
            notes.add(
                f"its last row looks like totals, but is taken as a record: {quote(' '.join(filter(None, last)))}",
                self._name,
            )
        if dropped:
            notes.add("rows that contain only separators are left out", self._name)


class _Lines:
    """A reader of a table's decoded ``lines``, with their line ends, which limits the bytes of one row."""

    def __init__(self, name: str, stream: ByteStream, layout: CsvDialect) -> None:
        self._name, self._layout = name, layout
        self.lines = self._decode_lines(stream)
        self.taken = 0  # bytes of the last row
        self._spaced = None if layout.quoting.spaced or layout.sure else f'{layout.separator} "'
        self.last = ""  # the last line
        self.number = self.row = 0  # the last line read, and the first line of its row
        self._width = 0  # of the table, once it is known
        self._first = list[str]()  # the header's lines
        self.continued = 0  # the first line that does not begin a row
        self.could_be_unquoted = (
            layout.quoting.mark == '"' and not layout.sure
        )  # every line is a full row if quotes are text
        self.ends_open = False  # the last line has no line end
        for _ in range(layout.skip):
            self.start_row()
            next(self.lines, None)

    def start_row(self) -> None:
        self.taken = 0
        self.row = self.number + 1
        if not self._width:
            self._first.clear()

    def begin_records(self, columns: Columns) -> None:
        """Record the columns, after the first row is read."""
        self._width = len(columns.names)
        if len(self._first) > 1:
            for line in self._first:
                self._look_at_marks(line)

    def _decode_lines(self, stream: ByteStream) -> Iterator[str]:
        for line in chain.from_iterable(self._cut_lines(stream)):
            self.number += 1
            goes_on = self.taken > 0
            if goes_on and not self.continued:
                self.continued = self.number
            self.taken += len(line)
            if self.taken > RECORD_BYTES_MAX:
                self._refuse_size()
            if 0 in line:
                refuse("DATA-18", f"{quote(self._name)} line {self.number} holds a NUL")
            try:
                text = line.decode()
            except UnicodeDecodeError:
                raise refuse_encoding(self._name, self.number, line) from None
            self.last = text
            if not self._width:
                self._first.append(text)
            elif '"' in text or (goes_on and text.strip()):
                self._look_at_marks(text)
            yield text

    def _look_at_marks(self, text: str) -> None:
        separator = self._layout.separator
        if self.could_be_unquoted and text.count(separator) != self._width - 1:
            self.could_be_unquoted = False
        if self._spaced is not None and self._spaced in text and has_spaced_quote(text, separator):
            fact = f"{quote(self._name)} line {self.number} has a space before a quotation mark, unlike earlier lines"
            raise OperatingError("DATA-18", fact, "remove the space, or rewrite the file with a CSV library")

    def _refuse_size(self) -> NoReturn:
        fact = f"{quote(self._name)} line {self.number} is in a row longer than {RECORD_BYTES_MAX} bytes"
        raise OperatingError("DATA-16", fact, "split the record; if quotation marks are text, use --quote none")

    def _cut_lines(self, stream: ByteStream) -> Iterator[Iterable[bytes]]:
        """Yield the lines that end in each chunk of the stream."""
        end = self._layout.line_end.encode()
        rest = b""
        for chunk in stream.chunks():
            *lines, rest = (rest + chunk).split(end)
            yield map(add, lines, repeat(end))
            if len(rest) > RECORD_BYTES_MAX:
                self.number += 1
                self._refuse_size()
        if rest:
            self.ends_open = True
            yield [rest]
