"""Read the rows of CSV and TSV files as records (D3, D17)."""

from __future__ import annotations

import csv
from collections.abc import Iterator, Sequence
from itertools import chain, islice

from glasslog_artifacts.datasets.chunks import Chunk
from glasslog_artifacts.datasets.json_scalars import JsonError
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.csv_chunks import (
    ParsedRowsChunk,
    RegularRowsChunk,
    RegularRowSyntax,
    allow_long_fields,
)
from glasslog_artifacts.datasets.readers.csv_dialect import (
    CsvDialect,
    Quoting,
    detect_dialect,
    format_count,
    has_spaced_quote,
    name_separator,
)
from glasslog_artifacts.datasets.readers.csv_header_and_numbers import Columns, CsvRowConverter, is_blank, is_total
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.readers.text_encoding import TEXT_HEAD_BYTES, read_utf8, refuse_encoding
from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_RUN_BYTES_MAX = 2 << 20
_RUN_BYTES_MIN = 1 << 12  # a shorter run of regular rows is not worth a chunk
_PARSED_MAX = 512  # rows in a chunk that is parsed line by line


def read_table(name: str, stream: ByteStream, usual: str, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    """Yield a table's chunks; ``usual`` is the format's default separator.

    Raises:
        OperatingError: DATA-16 a row longer than 16 MiB; DATA-17 wrong encoding; DATA-18 not a table, a NUL, a row of
            the wrong width, or an ambiguous dialect; DATA-27 no column ``options.field``.
    """
    allow_long_fields()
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
    """A reader of one table's rows.

    Runs of regular rows are passed on unparsed. All other rows are parsed here, so only this class reports errors.
    """

    def __init__(self, name: str, text: _Lines, layout: CsvDialect) -> None:
        self._name, self._text, self._layout = name, text, layout
        self._rows = layout.quoting.read(text, layout.separator)
        self._last = list[str]()  # the last record's row, or else the first row

    def read(self, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
        lenient = options.reading > 1
        making = CsvRowConverter(self._read_columns(options.field, lenient=lenient), options.field, options.above)
        rows = self._parse(making, notes, lenient=lenient)
        # With chosen normal fields, a syntax error in the first rows is reported before a missing field.
        count_to_parse = _PARSED_MAX if options.normal_fields else int(not self._layout.header)
        while True:
            parsed = list(islice(rows, count_to_parse))
            if parsed:
                yield ParsedRowsChunk(self._name, making, parsed)
            if len(parsed) < count_to_parse:
                return
            while (run := self._text.take_run(making)) is not None:
                piece, last = run
                self._last, count_to_parse = next(piece.read_rows(last)), 0
                yield piece
            count_to_parse = min(2 * count_to_parse + 1, _PARSED_MAX)  # look for runs less often while none is found

    def _read_columns(self, field: str | None, *, lenient: bool) -> Columns:
        first = next((row for row in iter(self._next, None) if row and not (lenient and is_blank(row))), None)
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
        for row in chain([] if self._layout.header else [self._last], iter(self._next, None)):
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

    def _next(self) -> list[str] | None:
        self._text.start_row()
        try:
            return next(self._rows, None)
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
    """An iterator over a table's decoded lines, with their line ends, which limits the bytes of one row."""

    def __init__(self, name: str, stream: ByteStream, layout: CsvDialect) -> None:
        self._name, self._layout = name, layout
        self._chunks, self._end = stream.chunks(), layout.line_end.encode()
        self._buffer, self._at = b"", 0
        self._fault: Exception | None = None  # a stream error that comes after the buffered bytes
        self.taken = 0  # bytes of the last row
        self._spaced = None if layout.quoting.spaced or layout.sure else f'{layout.separator} "'
        self.last = ""  # the last line
        self.number = self.row = 0  # the last line read, and the first line of its row
        self._width = 0  # of the table, once it is known
        self._filled = b""  # for each column, whether it can hold a value
        self._first = list[str]()  # the header's lines
        self.continued = 0  # the first line that does not begin a row
        self.could_be_unquoted = (
            layout.quoting.mark == '"' and not layout.sure
        )  # every line is a full row if quotes are text
        self.ends_open = False  # the last line has no line end
        for _ in range(layout.skip):
            self.start_row()
            next(self, None)

    def start_row(self) -> None:
        self.taken = 0
        self.row = self.number + 1
        if not self._width:
            self._first.clear()

    def begin_records(self, columns: Columns) -> None:
        """Record the columns, after the first row is read."""
        self._width, self._filled = len(columns.names), bytes(name is not None for name in columns.names)
        if len(self._first) > 1:
            for line in self._first:
                self._look_at_marks(line)

    def take_run(self, making: CsvRowConverter) -> tuple[RegularRowsChunk, int] | None:
        """Return the next well-formed rows as an unparsed chunk, with its last row's offset; None if too few."""
        layout = self._layout
        if layout.quoting != Quoting(layout.quoting.mark) or not layout.separator.isascii():
            return None
        regular = RegularRowSyntax(
            separator=layout.separator,
            mark=layout.quoting.mark,
            line_end=layout.line_end,
            filled=self._filled,
            flat=self.could_be_unquoted,
            unspaced=self._spaced is not None,
        )
        most = max(0, min(_RUN_BYTES_MAX, making.count_safe_bytes()))
        self._fetch(most // 2 - len(self._buffer) + self._at)
        start = self._at
        end, lines, last = regular.find_run(self._buffer, start, min(start + most, len(self._buffer)))
        if last is None or end < min(start + _RUN_BYTES_MIN, len(self._buffer)):
            return None
        data = self._buffer[start:end]
        self._at, self.number = end, self.number + lines
        return RegularRowsChunk(self._name, making, regular, data), last - start

    def __iter__(self) -> _Lines:
        return self

    def __next__(self) -> str:
        line = self._cut_line()
        self.number += 1
        goes_on = bool(self.taken)
        if goes_on and not self.continued:
            self.continued = self.number
        self.taken += len(line)
        self._check(self.taken)
        if b"\x00" in line:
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
        return text

    def _look_at_marks(self, text: str) -> None:
        separator = self._layout.separator
        if self.could_be_unquoted and text.count(separator) != self._width - 1:
            self.could_be_unquoted = False
        if self._spaced is not None and self._spaced in text and has_spaced_quote(text, separator):
            fact = f"{quote(self._name)} line {self.number} has a space before a quotation mark, unlike earlier lines"
            raise OperatingError("DATA-18", fact, "remove the space, or rewrite the file with a CSV library")

    def _check(self, size: int) -> None:
        if size > RECORD_BYTES_MAX:
            fact = f"{quote(self._name)} line {self.number} is in a row longer than {RECORD_BYTES_MAX} bytes"
            raise OperatingError("DATA-16", fact, "split the record; if quotation marks are text, use --quote none")

    def _cut_line(self) -> bytes:
        while not (end := self._buffer.find(self._end, self._at) + 1):
            self._check(len(self._buffer) - self._at)
            if not self._fetch(1):
                if self._fault is not None:
                    raise self._fault
                if (end := len(self._buffer)) == self._at:
                    raise StopIteration
                self.ends_open = True
                break
        line, self._at = self._buffer[self._at : end], end
        return line

    def _fetch(self, size: int) -> bool:
        """Buffer ``size`` more bytes; return False if none came.

        An error is deferred until earlier lines are checked.
        """
        chunks = list[bytes]()
        try:
            while size > 0 and (chunk := next(self._chunks, b"")):
                chunks.append(chunk)
                size -= len(chunk)
        except (OperatingError, OSError) as error:
            self._chunks, self._fault = iter(()), error
        if chunks:
            self._buffer, self._at = b"".join([memoryview(self._buffer)[self._at :], *chunks]), 0
        return bool(chunks)
