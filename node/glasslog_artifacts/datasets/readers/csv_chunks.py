"""Split CSV text into chunks without parsing it, so that the chunks can be parsed in parallel.

Only *regular* rows are split this way: rows that need no error, repair, omission or note. The CSV reader parses all
other rows line by line.
"""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from itertools import batched, groupby, islice
from typing import NamedTuple

from glasslog_artifacts.datasets.chunks import DigestOptions, RecordDigests, key_columns, list_records
from glasslog_artifacts.datasets.readers.csv_dialect import Quoting, make_spaced_quote_pattern
from glasslog_artifacts.datasets.readers.csv_header_and_numbers import CsvRowConverter
from glasslog_artifacts.datasets.record_digests import COLUMN_RECORDS, RECORD_BYTES_MAX, Record, RecordColumn

_AT_ONCE = 64  # rows per regex match, whose memory grows with their number


class RowRun(NamedTuple):
    """A run of regular (well-formed) CSV rows and empty lines: its end offset, line count and last row's offset."""

    end: int
    lines: int
    last: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class RegularRowSyntax:
    """The syntax of a regular row: UTF-8 without NUL, one field per column, not blank, and ended by a line end.

    ``separator``, the quote character ``mark`` (possibly empty) and ``line_end`` are ASCII. ``filled`` has a byte per
    column, 0 if the column must be empty. ``flat`` forbids separators and line ends inside quotes, and ``unspaced``
    forbids spaces before an opening quote.
    """

    separator: str
    mark: str
    line_end: str
    filled: bytes
    flat: bool = False
    unspaced: bool = False

    def find_run(self, data: bytes, start: int, limit: int) -> RowRun:
        """Return the run of regular (well-formed) rows from ``start``, a row boundary, up to at most ``limit``."""
        end, last = self._match(data, start, limit)
        if (odd := self._find_odd(data, start, end)) < end:
            end, last = self._match(data, start, odd)
        return RowRun(end, data.count(self.line_end.encode(), start, end), last)

    def _match(self, data: bytes, at: int, limit: int) -> tuple[int, int | None]:
        match, last = _compile_rows(self).match, None
        while (found := match(data, at, limit)) is not None:
            at, last = found.end(), last if found.start(1) < 0 else found.start(1)
        return at, last

    def _find_odd(self, data: bytes, start: int, end: int) -> int:
        """Return the offset of the first NUL, invalid UTF-8 or forbidden space before a quote; ``end`` if none."""
        if (nul := data.find(b"\0", start, end)) >= 0:
            end = nul
        if self.unspaced and (
            spaced := re.compile(make_spaced_quote_pattern(self.separator).encode()).search(data, start, end)
        ):
            end = spaced.start()
        try:
            str(memoryview(data)[start:end], "utf-8")
        except UnicodeDecodeError as error:
            return start + error.start
        return end


@lru_cache(8)
def _compile_rows(regular: RegularRowSyntax) -> re.Pattern[bytes]:
    """Compile an unambiguous pattern for several rows and empty lines; its group is the last row."""
    between, mark = re.escape(regular.separator), regular.mark
    end = r"\r*+\n" if regular.line_end == "\n" else r"\r"
    field, empty = rf"[^{between}\r\n]*+", ""
    if mark:
        text = f"[^{mark}{between}{regular.line_end}]*+" if regular.flat else f"[^{mark}]*+"
        field, empty = f"(?:{mark}{text}(?:{mark}{mark}{text})*{mark}|(?!{mark}){field})", f"(?:{mark}{mark})?"
    row = field if regular.filled[0] else empty
    for filled, columns in groupby(regular.filled[1:]):
        row += f"(?:{between}{field if filled else empty}){{{len([*columns])}}}"
    return re.compile(rf"(?:{end}|(?![{between}{mark}]*+[\r\n])({row}){end}){{1,{_AT_ONCE}}}".encode())


def allow_long_fields() -> None:
    """Raise the ``csv`` module's field limit of 128 KiB for this process."""
    csv.field_size_limit(max(csv.field_size_limit(), RECORD_BYTES_MAX))


def _read_columns(making: CsvRowConverter, rows: Iterable[list[str]]) -> Iterator[RecordColumn]:
    """Convert rows that the CSV reader has accepted, and that therefore cause no error."""
    return map(making.read, batched(rows, COLUMN_RECORDS, strict=False))


@dataclass(frozen=True, slots=True)
class ParsedRowsChunk:
    """A chunk of CSV rows of the file ``name`` that were parsed line by line."""

    name: str
    making: CsvRowConverter
    rows: list[list[str]]

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return list_records(_read_columns(self.making, self.rows[:limit]))

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' keys (digests)."""
        return key_columns(self.name, _read_columns(self.making, self.rows), keying)


@dataclass(frozen=True, slots=True)
class RegularRowsChunk:
    """A chunk of unparsed, well-formed rows and empty lines of the CSV file ``name``."""

    name: str
    making: CsvRowConverter
    regular: RegularRowSyntax
    data: bytes

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return list_records(_read_columns(self.making, islice(self.read_rows(), limit)))

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' keys (digests)."""
        return key_columns(self.name, _read_columns(self.making, self.read_rows()), keying)

    def read_rows(self, start: int = 0) -> Iterator[list[str]]:
        """Parse the rows from byte offset ``start``."""
        allow_long_fields()
        stream = io.BytesIO(self.data)
        stream.seek(start)
        lines = io.TextIOWrapper(stream, "utf-8", newline=self.regular.line_end)
        return filter(None, Quoting(self.regular.mark).read(lines, self.regular.separator))
