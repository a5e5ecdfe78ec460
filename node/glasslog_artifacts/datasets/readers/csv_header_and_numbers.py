"""Detect the header and number format of a CSV table, and convert its rows to records (D3, D17)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import chain

from glasslog_artifacts.datasets.canonical_json import Table
from glasslog_artifacts.datasets.json_scalars import Json
from glasslog_artifacts.datasets.options import PartitionColumns
from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX, RecordColumn, read_values

_JUDGED_MAX = 50  # rows below the header that are inspected

_FIGURE = re.compile(r"[-+\u2212(<>~]*[$€£¥]?\d[\d.,:/ '\u00a0\u202f+TZ%-]*(?:[eE][-+]?\d+)?\)?")
_YEAR = re.compile(r"(?:1[89]|20|21)\d\d")
_NOTHING = {"", "-", "\u2013", "\u2014", "?", "na", "n/a", "nan", "null", "none", "\\n", "inf", "-inf"}
_PROSE_WORDS = 8
_PROSE_END = (".", "!", "?", "…", "。")

_TOTALS = {
    "total",
    "totals",
    "grand total",
    "sum",
    "summe",
    "gesamt",
    "insgesamt",
    "somme",
    "suma",
    "totale",
    "totaal",
    "итого",
    "合計",
    "合计",
    "总计",
    "總計",
    "합계",
}

_COMMA = re.compile(r"-?(?:\d+|\d{1,3}(?:[.\u00a0\u202f ]\d{3})+),\d+")
_STARTS = frozenset("-0123456789")
_POINT = re.compile(r"-?(?:\d+|\d{1,3}(?:,\d{3})+)\.\d+")


@dataclass(frozen=True, slots=True)
class Columns:
    """The column names of a table; None for an empty column without a name.

    ``counts`` is true if the first column is only a row index, ``decimal_comma`` if numbers use a decimal comma.
    """

    names: tuple[str | None, ...]
    counts: bool = False
    decimal_comma: bool = False

    def void(self) -> tuple[int, ...]:
        """Return the indexes of the empty, unnamed columns."""
        return tuple(place for place, name in enumerate(self.names) if name is None)


@dataclass(frozen=True, slots=True)
class CsvRowConverter:
    """A converter from CSV rows to records: an object of strings, or the value of ``field`` alone.

    The normal form uses decimal points and omits a row index. ``above`` are partition columns, added to every row
    unless the table has a column of that name.
    """

    columns: Columns
    field: str | None
    above: PartitionColumns

    def read(self, rows: Sequence[Sequence[str]]) -> RecordColumn:
        """Convert at least one row to records; raises as ``read_values``."""
        cells = zip(self.columns.names, zip(*rows, strict=True), strict=True)
        stored = {name: column for name, column in cells if name is not None and self.field in {None, name}}
        meant: dict[str, Sequence[Json]] = dict(stored)
        if self.columns.decimal_comma:
            meant = {name: list(map(_read_decimal_comma, column)) for name, column in stored.items()}
        if self.field is not None:
            meanings = meant[self.field] if self.columns.decimal_comma else None
            return read_values(stored[self.field], meanings=meanings, is_field=True)
        partition = {name: [value] * len(rows) for name, value in self.above if name not in stored}
        table = Table({**stored, **partition}, len(rows))
        if not self.columns.counts and not self.columns.decimal_comma:
            return read_values(table)
        if self.columns.counts:
            del meant[next(iter(stored))]
        return read_values(table, meanings=Table({**meant, **partition}, len(rows)))

    def count_safe_bytes(self) -> int:
        """Return the longest row that surely fits the record size limit, even if every byte is escaped as six."""
        written = [*self.columns.names, *chain.from_iterable(self.above)]
        return RECORD_BYTES_MAX // 6 - sum(len((text or "").encode()) + 2 for text in written)


def name_columns(header: Sequence[str], void: frozenset[int]) -> tuple[str | None, ...]:
    """Return unique column names: a missing or repeated name is replaced or extended by the column's position."""
    names, seen = list[str | None](), set[str]()
    for place, text in enumerate(header):
        if place in void:
            names.append(None)
            continue
        name = text or f"column {place + 1}"
        if text in seen:
            name = f"{text} (column {place + 1})"
        names.append(name)
        seen.add(name)
    return tuple(names)


class HeaderVerdict(Enum):
    """The verdict on whether a row is a header."""

    SURE = auto()  # a header: it has text where all rows below have numbers
    NAMES = auto()  # probably a header
    DATA = auto()  # could be a record


def is_blank(cells: Sequence[str]) -> bool:
    """Return whether all cells are empty or white space."""
    return not any(map(str.strip, cells))


def classify_header(header: Sequence[str], below: Sequence[Sequence[str]]) -> HeaderVerdict:
    """Return whether a row looks like the header of the rows below it."""
    columns = _columns(below, len(header))
    if len(header) > 1 and not header[0] and columns[0] and all(map(_is_figure, columns[0])):
        return HeaderVerdict.SURE  # an unnamed index column
    verdicts = {_compare(text, column) for text, column in zip(header, columns, strict=True)}
    if HeaderVerdict.DATA in verdicts:
        counted = list(header) == [str(place) for place in range(len(header))]  # pandas' default column names
        plain = below and not any(_is_figure(text) for column in columns for text in column)
        return HeaderVerdict.NAMES if counted and plain else HeaderVerdict.DATA
    if HeaderVerdict.SURE in verdicts:
        return HeaderVerdict.SURE
    if any(len(text.split()) > _PROSE_WORDS or text.endswith(_PROSE_END) for text in header):
        return HeaderVerdict.DATA
    often = any(column.count(text) * 10 > len(column) > 1 for text, column in zip(header, columns, strict=True) if text)
    return HeaderVerdict.DATA if often else HeaderVerdict.NAMES


def _compare(text: str, column: Sequence[str]) -> HeaderVerdict:
    """Classify one cell of a possible header by comparing it with its column."""
    figures = bool(column) and all(map(_is_figure, column))
    if _YEAR.fullmatch(text) and not all(map(_YEAR.fullmatch, column)):
        return HeaderVerdict.SURE if figures else HeaderVerdict.NAMES
    if _is_figure(text):
        return HeaderVerdict.DATA
    return HeaderVerdict.SURE if figures and _is_text(text) else HeaderVerdict.NAMES


def has_units_row(below: Sequence[Sequence[str]], width: int) -> bool:
    """Return whether the first row has text where all others have numbers, as a row of units does."""
    return (
        len(below) > 2
        and not all(below[0])
        and any(
            text and not _is_figure(text) and column and all(map(_is_figure, column))
            for text, column in zip(below[0], _columns(below[1:], width), strict=False)
        )
    )


def is_total(row: Sequence[str]) -> bool:
    """Return whether a row looks like a table's totals."""
    return "" in row and next(filter(None, row), "").strip(" :").lower() in _TOTALS


def has_decimal_comma(cells: Iterable[str]) -> bool:
    """Return whether some number unambiguously has a decimal comma, and none has a decimal point."""
    found = False
    for text in cells:
        if text[:1] not in _STARTS:
            continue
        if _POINT.fullmatch(text) and (len(text.rpartition(".")[2]) != 3 or "," in text):
            return False
        if _COMMA.fullmatch(text):
            found = found or len(text.rpartition(",")[2]) != 3 or len(text.partition(",")[0].lstrip("-")) > 3
    return found


def _read_decimal_comma(text: str) -> str:
    """Rewrite a number with a decimal comma to use a point; leave other text unchanged."""
    if "," not in text or not _COMMA.fullmatch(text):
        return text
    return re.sub(r"[^\d,-]", "", text).replace(",", ".")


def _columns(rows: Sequence[Sequence[str]], width: int) -> list[list[str]]:
    """Return the first rows' cells by column, without missing values such as ``n/a``."""
    some = rows[:_JUDGED_MAX]
    return [
        [row[place] for row in some if place < len(row) and row[place].strip().lower() not in _NOTHING]
        for place in range(width)
    ]


def _is_figure(text: str) -> bool:
    return _FIGURE.fullmatch(text.strip()) is not None


def _is_text(text: str) -> bool:
    return text.strip().lower() not in _NOTHING and not _is_figure(text)
