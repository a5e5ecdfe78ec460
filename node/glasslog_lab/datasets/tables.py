"""Records that are rows of a table of text: CSV, TSV, and what programs save under these names (D3, D17)."""

from __future__ import annotations

import csv
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import chain, islice

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.datasets.canonical_json import JsonError
from glasslog_lab.datasets.columns import Columns, RowMaking, is_blank, is_total
from glasslog_lab.datasets.decoding import TEXT_HEAD_BYTES, read_utf8, refuse_encoding
from glasslog_lab.datasets.layouts import Quoting, TableLayout, count, has_spaced_mark, spell_separator, tell_layout
from glasslog_lab.datasets.options import Notes, ReadOptions
from glasslog_lab.datasets.pieces import Piece
from glasslog_lab.datasets.record import RECORD_BYTES_MAX
from glasslog_lab.datasets.regular_rows import Regular
from glasslog_lab.datasets.sources import Expanded
from glasslog_lab.datasets.table_pieces import ParsedRows, RegularRows, allow_long_fields

_RUN_BYTES_MAX = 2 << 20
_RUN_BYTES_MIN = 1 << 12  # fewer regular rows are not worth a piece
_PARSED_MAX = 512  # rows in a piece that was read line by line


def read_table(name: str, stream: Expanded, usual: str, options: ReadOptions, notes: Notes) -> Iterator[Piece]:
    """Yield the pieces of a table; ``usual`` separates fields where its kind of file is as everybody expects.

    Raises:
        OperatingError: DATA-16 a row longer than 16 MiB, DATA-17 not encoded as it should be, DATA-18 not a table, a
            NUL, a row of another width, or it can be read in several ways; DATA-27 no column ``options.field``.
    """
    allow_long_fields()
    stream, converted = read_utf8(name, stream, options, notes)
    if options.reading == 1:
        layout = TableLayout(options.table.between or usual, sure=True)
        return _Rows(name, _Lines(name, stream, layout, None), layout, None, new=False).read(options, notes)
    size = TEXT_HEAD_BYTES
    while len(head := stream.peek(size)) == size <= RECORD_BYTES_MAX and b"\n" not in head and b"\r" not in head:
        size *= 16  # the names of many columns
    layout = tell_layout(name, head, options.table, usual, notes, whole=len(head) < size)
    judge = _FirstRelease(usual) if layout.differs(usual) and not converted else None
    return _Rows(name, _Lines(name, stream, layout, judge), layout, judge, new=converted).read(options, notes)


class _Rows:
    """One pass over a table; ``new`` where rules 1 refused it.

    Runs of regular rows are passed on unread. All other rows are read here, so that here alone a table is refused.
    """

    def __init__(self, name: str, text: _Lines, layout: TableLayout, judge: _FirstRelease | None, *, new: bool) -> None:
        self._name, self._text, self._layout, self._judge, self._new = name, text, layout, judge, new
        self._rows = layout.quoting.read(text, layout.separator)
        self._last = list[str]()  # the last row that is a record, or else the first

    def read(self, options: ReadOptions, notes: Notes) -> Iterator[Piece]:
        lenient = options.reading > 1
        making = RowMaking(self._read_columns(options.field, lenient=lenient), options.field, options.above)
        rows = self._parse(making, notes, lenient=lenient)
        # Where rows lack the fields of their normal forms, a fault in the first of them is told before that.
        wanted = _PARSED_MAX if options.normal_fields else int(not self._layout.header)
        while True:
            parsed = list(islice(rows, wanted))
            if parsed:
                yield ParsedRows(self._name, making, parsed)
            if len(parsed) < wanted:
                return
            while (run := self._text.take_run(making)) is not None:
                piece, last = run
                self._last, wanted = next(piece.read_rows(last)), 0
                yield piece
            wanted = min(2 * wanted + 1, _PARSED_MAX)  # the fewer runs there are, the more seldom one is looked for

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
        if self._judge is not None:
            self._judge.add_row(columns.names)
        self._new = self._new or (self._layout.header and list(columns.names) != first)
        self._last = first
        return columns

    def _parse(self, making: RowMaking, notes: Notes, *, lenient: bool) -> Iterator[list[str]]:
        """Yield the next rows that are records, from wherever the text stands."""
        columns, safe = making.columns, making.count_safe_bytes()
        width, void = len(columns.names), columns.void()
        skips_blank = lenient and width > 1  # a row of one empty field is a record that says nothing
        blank = 0
        for row in chain([] if self._layout.header else [self._last], iter(self._next, None)):
            if len(row) != width or (skips_blank and not any(row)):
                if not row or (skips_blank and is_blank(row)):
                    blank += len(row) == width
                    self._new = self._new or len(row) not in {0, width}
                    continue
                row = self._mend(row, columns, lenient=lenient)  # noqa: PLW2901  the same, as it should be
            if void and any(row[place] for place in void):
                self._refuse_unnamed(row, void)
            if self._text.taken > safe:
                self._check_record(row, making)
            self._last = row
            if self._judge is not None:
                self._judge.add_row(row)
            yield row
        if lenient:
            self._finish(self._last, columns, notes, dropped=blank)

    def _check_record(self, row: list[str], making: RowMaking) -> None:
        try:
            making.choose_maker()(row)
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
            # The module's own words tell a programmer how to open the file.
            loose = str(error).startswith("new-line character")
            what = "a line end stands in a field without quotation marks" if loose else str(error)
            fact = f"{quote(self._name)} {where} cannot be read: {what}"
            if mark := self._layout.quoting.mark:
                step = f"mend it; if quotation marks ({mark}) are a part of the text, say --quote none"
                if f"\\{mark}" in self._text.last:
                    step = f"say --quote '\\{mark}' if a backslash stands before marks in the text"
                raise OperatingError("DATA-18", fact, step) from error
            raise OperatingError("DATA-18", fact) from error

    def _mend(self, row: list[str], columns: Columns, *, lenient: bool) -> list[str]:
        """Return a row without empty fields that stand behind all columns, and with those that a program left out."""
        width = len(columns.names)
        if lenient and is_blank(row[width:]) and not any(columns.names[len(row) :]):
            self._new = True
            return row[:width] + [""] * (width - len(row))
        fact = (
            f"{quote(self._name)} line {self._text.number}: {count(len(row), 'field')} under {count(width, 'column')}"
        )
        if len(row) > width:
            step = f"put text that holds {spell_separator(self._layout.separator)} between quotation marks"
            if width == 1:
                fact += f", {quote(columns.names[0])}"
                step = f"take out lines around the table that are no rows of it; or {step}"
        elif self._text.ends_open:
            step = "fetch the file again: it seems to end within a row"
        else:
            fact += f": {quote(self._layout.separator.join(row))}"
            step = "take the line out if it is no row, or write the file anew with a CSV library"
        raise OperatingError("DATA-18", fact, step)

    def _refuse_unnamed(self, row: list[str], void: Sequence[int]) -> None:
        place = next(place for place in void if row[place])
        fact = f"{quote(self._name)} line {self._text.number}: {quote(row[place])} stands in column {place + 1}"
        raise OperatingError("DATA-18", f"{fact}, which has no name", "name the column, or take the text out")

    def _finish(self, last: list[str], columns: Columns, notes: Notes, *, dropped: int) -> None:
        """Say what only the whole table shows.

        Raises:
            OperatingError: DATA-18 it is another table of as many columns where quotation marks are text.
        """
        if (line := self._text.continued) and self._text.could_be_unquoted:
            if len(columns.names) > 1:
                fact = f"{quote(self._name)} line {line} is a row by itself, or goes on with the text of the row above"
                raise OperatingError("DATA-18", fact, "say --quote none if quotation marks are text, else --quote '\"'")
            notes.add("fields between quotation marks hold line ends; --quote none if the marks are text", self._name)
        if is_total(last):
            notes.add(f"its last row is taken as a record: {quote(' '.join(filter(None, last)))}", self._name)
        if dropped:
            otherwise = not self._new and self._judge is None
            notes.add("rows of separators alone are left out", self._name, read_otherwise=otherwise)
        notes.read_otherwise |= self._judge is not None and self._judge.read_otherwise()


class _Lines:
    """The lines of a file as text, with their ends, and with a limit on how many bytes one row may take."""

    def __init__(self, name: str, stream: Expanded, layout: TableLayout, judge: _FirstRelease | None) -> None:
        self._name, self._layout, self._judge = name, layout, judge
        self._chunks, self._end = stream.chunks(), layout.line_end.encode()
        self._held, self._at = b"", 0
        self._fault: Exception | None = None  # of the stream, behind what is held
        self.taken = 0  # bytes of the last row
        self._spaced = None if layout.quoting.spaced or layout.sure else f'{layout.separator} "'
        self.last = ""  # the last line
        self.number = self.row = 0  # the last line that was taken, and the first of its row
        self._width = 0  # of the table, once it is known
        self._filled = b""  # for each column, whether it holds anything
        self._first = list[str]()  # the lines of the row that names its columns
        self.continued = 0  # the first line that does not begin a row
        self.could_be_unquoted = layout.quoting.mark == '"' and not layout.sure  # each line is a row, marks or not
        self.ends_open = False  # the last line lacks its end
        for _ in range(layout.skip):
            self.start_row()
            next(self, None)

    def start_row(self) -> None:
        self.taken = 0
        self.row = self.number + 1
        if not self._width:
            self._first.clear()

    def begin_records(self, columns: Columns) -> None:
        """Take note of the columns, once the first row was read."""
        self._width, self._filled = len(columns.names), bytes(name is not None for name in columns.names)
        if len(self._first) > 1:
            for line in self._first:
                self._look_at_marks(line)

    def take_run(self, making: RowMaking) -> tuple[RegularRows, int] | None:
        """Take the regular rows that come next, if they are worth a piece: that, and where its last row begins."""
        layout = self._layout
        if layout.quoting != Quoting(layout.quoting.mark) or not layout.separator.isascii():
            return None
        regular = Regular(
            separator=layout.separator, mark=layout.quoting.mark, line_end=layout.line_end, filled=self._filled,
            flat=self.could_be_unquoted, unspaced=self._spaced is not None,
        )  # fmt: skip
        most = max(0, min(_RUN_BYTES_MAX, making.count_safe_bytes()))
        self._fetch(most // 2 - len(self._held) + self._at)
        start = self._at
        end, lines, last = regular.find_run(self._held, start, min(start + most, len(self._held)))
        if last is None or end < min(start + _RUN_BYTES_MIN, len(self._held)):
            return None
        data = self._held[start:end]
        if self._judge is not None and not self._judge.pass_over(data, regular):
            return None
        self._at, self.number = end, self.number + lines
        return RegularRows(self._name, making, regular, data), last - start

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
        if self._judge is not None:
            self._judge.add(text)
        if not self._width:
            self._first.append(text)
        elif '"' in text or (goes_on and text.strip()):
            self._look_at_marks(text)
        return text

    def _look_at_marks(self, text: str) -> None:
        separator = self._layout.separator
        if self.could_be_unquoted and text.count(separator) != self._width - 1:
            self.could_be_unquoted = False
        if self._spaced is not None and self._spaced in text and has_spaced_mark(text, separator):
            fact = f"{quote(self._name)} line {self.number} has a space before a quotation mark, as no line before it"
            raise OperatingError("DATA-18", fact, "take the space out, or write the file anew with a CSV library")

    def _check(self, size: int) -> None:
        if size > RECORD_BYTES_MAX:
            fact = f"{quote(self._name)} line {self.number} is in a row longer than {RECORD_BYTES_MAX} bytes"
            raise OperatingError("DATA-16", fact, "split the record; if quotation marks are text, say --quote none")

    def _cut_line(self) -> bytes:
        while not (end := self._held.find(self._end, self._at) + 1):
            self._check(len(self._held) - self._at)
            if not self._fetch(1):
                if self._fault is not None:
                    raise self._fault
                if (end := len(self._held)) == self._at:
                    raise StopIteration
                self.ends_open = True
                break
        line, self._at = self._held[self._at : end], end
        return line

    def _fetch(self, size: int) -> bool:
        """Hold so many bytes more; false where none came. A fault waits until the lines before it are judged."""
        chunks = list[bytes]()
        try:
            while size > 0 and (chunk := next(self._chunks, b"")):
                chunks.append(chunk)
                size -= len(chunk)
        except (OperatingError, OSError) as error:
            self._chunks, self._fault = iter(()), error
        if chunks:
            self._held, self._at = b"".join([memoryview(self._held)[self._at :], *chunks]), 0
        return bool(chunks)


class _FirstRelease:
    """What rules 1 make of a table that rules 2 read in another way, line by line (D16)."""

    def __init__(self, separator: str) -> None:
        self._separator = separator
        self._open = False  # the next line goes on within quotation marks
        self._row = list[str]()
        self._width = 0
        self._refused = False
        self._rows, self._rows_now = deque[int](), deque[int]()  # hashes of rows that only one of the rules has yet
        self._apart = False  # they have found different rows
        self._has_names = self._has_records = False

    def add_row(self, row: Sequence[str | None]) -> None:
        """Take the next row as rules 2 have it, the names first."""
        self._has_records, self._has_names = self._has_records or self._has_names, True
        self._compare(self._rows_now, row)

    def read_otherwise(self) -> bool:
        """Whether they take the whole table, and find other rows in it."""
        taken = self._width > 0 and not self._refused and not self._open
        return taken and self._has_records and (self._apart or self._rows != self._rows_now)

    def pass_over(self, data: bytes, now: Regular) -> bool:
        """Take rows that are regular by rules 2, if that can be done without reading them."""
        if self._refused:
            return True
        if self._open or not self._width:
            return False
        regular = Regular(separator=self._separator, mark='"', line_end=now.line_end, filled=b"\1" * self._width)
        if not (self._apart or self._reads_alike(data, now)) or regular.find_run(data, 0, len(data)).end < len(data):
            return False
        self._has_records = True
        return True

    def _reads_alike(self, data: bytes, now: Regular) -> bool:
        """Whether both rules have found the same rows so far, and will in these."""
        if self._rows or self._rows_now or now.separator != self._separator:
            return False
        fields = (now.line_end.encode() + data).replace(now.separator.encode(), now.line_end.encode())
        return now.mark == '"' or not any(f"{now.line_end}{mark}".encode() in fields for mark in f'"{now.mark}')

    def _compare(self, rows: deque[int], row: Sequence[str | None]) -> None:
        if self._apart or self._refused:
            return
        rows.append(hash(tuple(row)))
        if self._rows and self._rows_now:
            self._apart = self._rows.popleft() != self._rows_now.popleft()

    def add(self, line: str) -> None:
        """Take the table's next line."""
        if self._refused:
            return
        text = f'"{line}' if self._open else line
        cells, goes_on = self._parse(text), False
        if cells is None:
            cells, goes_on = self._parse(f'{text}"'), True
        if cells is None:
            self._refused = True
            return
        if self._open:
            self._row[-1] += cells.pop(0)
        self._row += cells
        self._open = goes_on
        if goes_on or not self._row:
            return
        self._has_records |= self._width > 0
        if not self._width:
            self._width = len(self._row)
            self._refused = len(set(self._row)) < self._width or "" in self._row
        self._refused = self._refused or len(self._row) != self._width
        self._compare(self._rows, self._row)
        self._row = []

    def _parse(self, text: str) -> list[str] | None:
        try:
            return next(iter(csv.reader([text], delimiter=self._separator, strict=True)), list[str]())
        except csv.Error:
            return None
