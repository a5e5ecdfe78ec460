"""Write a table as CSV in which a spreadsheet runs no text as a formula."""

from __future__ import annotations

import csv
import io
from collections.abc import Iterable, Iterator, Sequence

_ROWS = 500  # CSV rows printed at once
_FORMULA_STARTS = ("=", "+", "-", "@", "＝", "＋", "－", "＠", "'")  # noqa: RUF001 - spreadsheets take the wide ones too

Row = dict[str, str | int | None]


def write_csv(columns: Sequence[str], rows: Iterable[Row]) -> Iterator[str]:
    """Yield a table as CSV (RFC 4180) in chunks, starting with the header."""
    text = io.StringIO(newline="")
    writer = csv.writer(text)
    quoting_writer = csv.writer(text, quoting=csv.QUOTE_STRINGS)
    writer.writerow(columns)
    for number, row in enumerate(rows, 1):
        cells = [_escape_cell(row[name]) for name in columns]
        # Spreadsheets also split unquoted cells at these, and the next part could begin a formula.
        has_separator = any(isinstance(cell, str) and (";" in cell or "\t" in cell) for cell in cells)
        (quoting_writer if has_separator else writer).writerow(cells)
        if number % _ROWS == 0:
            yield text.getvalue()
            text.seek(0)
            text.truncate()
    yield text.getvalue()


def _escape_cell(value: str | int | None) -> str | int:
    """Escape a cell against CSV formula injection by prefixing an apostrophe.

    A leading apostrophe is escaped too, so removing one always restores the original text.
    """
    if value is None:
        return ""
    begins = value.lstrip()[:1] if isinstance(value, str) else ""
    return f"'{value}" if begins in _FORMULA_STARTS and begins else value
