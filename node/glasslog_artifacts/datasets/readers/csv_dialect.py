"""Detect a CSV file's separator, quoting and header from its start; ask the user if that is ambiguous (D17).

No library does this here, because the result defines a dataset's root and must never change. Add no further guess.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple, NoReturn

from glasslog_artifacts.datasets.options import SEPARATORS, CsvOptions, ReaderNotes
from glasslog_artifacts.datasets.readers.csv_header_and_numbers import (
    Columns,
    HeaderVerdict,
    classify_header,
    has_decimal_comma,
    has_units_row,
    is_blank,
    name_columns,
)
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from _csv import Reader

_ABOVE_MAX = 30  # rows that may precede the header
_USUAL = (",", ";", "\t", "|", "\x01")
_RARE = (":", " ", "~", "^")  # these occur in prose too, so they are only suggested, never assumed
_WORDS = {separator: word for word, separator in SEPARATORS.items()}
_BACKSLASH = re.compile(r"\\(.)")


@dataclass(frozen=True, slots=True)
class Quoting:
    """A CSV quoting style; ``mark`` is the quote character, or empty for none."""

    mark: str = '"'
    escaped: bool = False  # quotes inside a field are escaped by a backslash instead of doubled
    spaced: bool = False  # spaces may come between a separator and a quote

    def read(self, lines: Iterable[str], separator: str) -> Reader:
        """Return a CSV reader over lines that include their line ends."""
        if self.escaped:
            lines = _keep_backslashes(lines, separator)
        return csv.reader(
            lines,
            delimiter=separator,
            strict=True,
            skipinitialspace=self.spaced,
            quotechar=self.mark or '"',
            escapechar="\\" if self.escaped else None,
            quoting=csv.QUOTE_MINIMAL if self.mark else csv.QUOTE_NONE,
        )


_DOUBLED = Quoting()
_SPACED = Quoting(spaced=True)
_ESCAPED = Quoting(escaped=True)
_APOSTROPHES = Quoting("'")
_UNQUOTED = Quoting("")
_BY_OPTION = {'"': _DOUBLED, "'": _APOSTROPHES, '\\"': _ESCAPED, "none": _UNQUOTED}
_NOTED = {
    _SPACED: "spaces between its separators and quotation marks are left out",
    _ESCAPED: "quotation marks in its fields follow a backslash",
    _APOSTROPHES: "its fields are quoted with apostrophes",
}


@dataclass(frozen=True, slots=True)
class CsvDialect:
    """The dialect of a CSV file. ``skip`` counts the lines before the first row, a header if ``header`` is true.

    ``columns`` is None if the file's start is not a table; the reader then reports the faulty line.
    """

    separator: str
    quoting: Quoting = _DOUBLED
    skip: int = 0
    line_end: str = "\n"
    header: bool = True
    columns: Columns | None = None
    sure: bool = False  # the user specified the quoting


class _Row(NamedTuple):
    line: int
    cells: list[str]


class _Fit(NamedTuple):
    """A CSV dialect in which the file's start parses as a table. ``above`` counts the rows before the table."""

    separator: str
    quoting: Quoting
    rows: list[_Row]
    above: int


def detect_dialect(
    name: str, head: bytes, options: CsvOptions, usual: str, notes: ReaderNotes, *, whole: bool
) -> CsvDialect:
    """Detect the dialect of a table that begins with ``head``; ``whole`` is true if that is the entire file.

    Raises:
        OperatingError: DATA-18 several dialects fit, and the options do not choose between them.
    """
    text = head.decode(errors="replace")
    detector = _DialectDetector(name, options, usual, notes, whole=whole)
    if "\n" in text or "\r" not in text:
        layout = detector.detect(text, "\n")
        if layout.columns is not None or text.count("\r") == text.count("\r\n"):
            return layout
    # Old Excel for Mac ends rows with CR; any LF is then inside a field.
    return detector.detect(text, "\r")


class _DialectDetector:
    def __init__(self, name: str, options: CsvOptions, usual: str, notes: ReaderNotes, *, whole: bool) -> None:
        self._name, self._options, self._usual, self._notes, self._whole = name, options, usual, notes, whole
        self._separator = options.between
        self._quoting = None if options.quote is None else _BY_OPTION[options.quote]

    def detect(self, text: str, line_end: str) -> CsvDialect:
        lines = [line + line_end for line in text.split(line_end)]
        lines = [*lines[:-1], lines[-1][:-1]] if self._whole else lines[:-1]
        skip = self._options.skip or 0
        if self._options.skip is None and (hint := _read_hint(lines[0] if lines else "")) is not None:
            skip, self._separator = 1, self._separator or hint
        fit = self._choose(lines[skip:]) or self._fit_column(lines[skip:])
        sure = self._quoting is not None
        if not fit.rows:
            return CsvDialect(fit.separator, fit.quoting, skip, line_end, self._options.header is not False, sure=sure)
        if fit.separator not in {self._usual, self._separator}:
            self._notes.add(f"its fields are separated by {name_separator(fit.separator)}", self._name)
        if fit.quoting not in {_DOUBLED, self._quoting}:
            self._notes.add(_NOTED[fit.quoting], self._name)
        at = self._find_header(fit, skip)
        columns = self._detect_columns([row.cells for row in fit.rows], at)
        first = fit.rows[at or 0].line - 1
        if any(line.strip("\r\n") for line in lines[skip : skip + first]):
            skip += first
        return CsvDialect(fit.separator, fit.quoting, skip, line_end, at is not None, columns, sure)

    # --- separators and quotation marks ----------------------------------------------------------

    def _choose(self, lines: list[str]) -> _Fit | None:
        """Return the only dialect that reads the lines as a table of several columns; None if there is none."""
        if self._separator is not None:
            return self._fit(lines, self._separator)
        usual = self._fit(lines, self._usual)
        # Another separator is a candidate only if it occurs in the header.
        seen = "".join(lines) if usual is None or usual.above else lines[usual.rows[0].line - 1]
        others = (self._fit(lines, candidate) for candidate in _USUAL if candidate != self._usual and candidate in seen)
        fits = [fit for fit in (usual, *others) if fit is not None]
        best = [fit for fit in fits if fit.above == min(fit.above for fit in fits)]
        if len(best) > 1:
            self._ask_separator(best[0].separator, best[1].separator)
        return best[0] if best else None

    def _fit(self, lines: list[str], separator: str) -> _Fit | None:
        for quoting in self._list_quotings(lines, separator):
            rows = _parse(lines, separator, quoting, whole=self._whole)
            if (above := _find_table(rows)) is not None:
                if quoting == _DOUBLED != self._quoting and _is_in_apostrophes(rows[above + 1 :]):
                    self._ask("has text between apostrophes", "use --quote \"'\" if they are quotes, else --quote '\"'")
                return _Fit(separator, quoting, rows, above)
        return None

    def _list_quotings(self, lines: list[str], separator: str) -> Iterator[Quoting]:
        spaced = any(' "' in line and has_spaced_quote(line, separator) for line in lines)
        if self._quoting is not None:
            yield _SPACED if self._quoting == _DOUBLED and spaced else self._quoting
            return
        yield _SPACED if spaced else _DOUBLED
        if any('\\"' in line for line in lines):
            yield _ESCAPED
        if any(f"{separator}'" in line or line.startswith("'") for line in lines):
            yield _APOSTROPHES

    def _fit_column(self, lines: list[str]) -> _Fit:
        """Read the lines as a table of one column; the result has no rows if they are not such a table."""
        separator = self._separator or self._usual
        quoting = self._quoting or _DOUBLED
        rows = _parse(lines, separator, quoting, whole=self._whole)
        if not rows and self._separator is None:
            for rare in _RARE:
                if (fit := self._fit(lines, rare)) is not None and not fit.above:
                    fact = f"seems to have {name_separator(rare)} between its fields"
                    self._ask(
                        fact,
                        f"use --separator {_WORDS[rare]} if that is the separator, or --quote none if quotes are text",
                    )
        if not rows or any(_count_named(row.cells) > 1 for row in rows):
            return _Fit(separator, quoting, [], 0)
        if self._separator is None:
            names = rows[0].cells[0]
            if meant := next((candidate for candidate in _USUAL if candidate in names), None):
                return _Fit(meant, quoting, [], 0)
            for rare in _RARE:
                fit = self._fit(lines, rare) if rare in names and len(rows) > 2 else None
                if fit is not None and _is_surely_a_table(fit):
                    self._ask_separator(rare, separator)
            self._notes.add(f"it is a table of one column, {quote(names)}", self._name)
        return _Fit(separator, quoting, rows, 0)

    # --- names of columns ------------------------------------------------------------------------

    def _find_header(self, fit: _Fit, skip: int) -> int | None:
        """Return the index of the header row; None if there is no header."""
        rows = [row.cells for row in fit.rows]
        if self._options.header is False:
            return None
        if not fit.above and (self._options.header or self._options.skip is not None):
            return 0
        for at in range(fit.above, min(len(rows), _ABOVE_MAX)):
            fuller = all(_count_names(row) < _count_names(rows[at]) for row in rows[:at])
            if fuller and classify_header(rows[at], rows[at + 1 :]) is HeaderVerdict.SURE:
                if at:
                    above = quote(" ".join(filter(None, rows[0])))
                    fact = f"line {skip + fit.rows[at].line} names its columns; the lines above are skipped: {above}"
                    self._notes.add(fact, self._name)
                return at
        if fit.above:
            self._ask_header(fit, skip)
        shown = quote(", ".join(rows[0]))
        if classify_header(rows[0], rows[1:]) is HeaderVerdict.DATA:
            step = "use --header if its first row names the columns, or --no-header if it is a record"
            self._ask(f"begins with {shown}, which could be column names or data", step)
        if len(rows) > 1 and len(rows[0]) > 1:
            self._notes.add(f"its first row is taken for the names of its columns: {shown}", self._name)
        return 0

    def _detect_columns(self, rows: list[list[str]], at: int | None) -> Columns:
        if at is None:
            width = max(map(len, rows))
            return Columns(tuple(map(str, range(1, width + 1))), decimal_comma=self._detect_decimal(rows))
        header, below = rows[at], rows[at + 1 :]
        unnamed = [place for place, text in enumerate(header) if not text]
        void = frozenset(place for place in unnamed if all(is_blank(row[place : place + 1]) for row in below))
        names = name_columns(header, void)
        if renamed := [name for name, text in zip(names, header, strict=True) if name not in {None, text}]:
            fact = f"columns without a unique name are called {quote(', '.join(map(str, renamed)))}"
            self._notes.add(fact, self._name)
        if has_units_row(below, len(header)):
            self._notes.add(
                f"its first record is unlike all others, and may be a row of units: {quote(', '.join(below[0]))}",
                self._name,
            )
        counts = len(header) > 1 and header[0] in {"", "Unnamed: 0"} and 0 not in void
        return Columns(names, counts and all(row[0].isdecimal() for row in below), self._detect_decimal(below))

    def _detect_decimal(self, rows: list[list[str]]) -> bool:
        if self._options.decimal is not None:
            return self._options.decimal == ","
        found = has_decimal_comma(chain.from_iterable(rows))
        if found:
            self._notes.add("numbers with a decimal comma are read as numbers in normal forms", self._name)
        return found

    # --- questions -------------------------------------------------------------------------------

    def _ask(self, fact: str, step: str) -> NoReturn:
        raise OperatingError("DATA-18", f"{quote(self._name)} {fact}", step)

    def _ask_header(self, fit: _Fit, skip: int) -> NoReturn:
        above, below = fit.rows[0], fit.rows[fit.above]
        line, separator_name = skip + below.line, name_separator(fit.separator)
        fields = format_count(len(above.cells), "field")
        step = (
            f"use --skip-lines {line - 1} if line {line} names the columns; otherwise name all columns in line "
            f"{skip + above.line}"
        )
        step += f", or put text that holds {separator_name} between quotation marks"
        if len(above.cells) == 1:
            step += f", or use --separator {'comma' if separator_name == 'a tab' else 'tab'} if it has one column"
        self._ask(f"has {fields} in line {skip + above.line}, and {len(below.cells)} from line {line} on", step)

    def _ask_separator(self, first: str, second: str) -> NoReturn:
        fact = f"can be read with {name_separator(first)} or {name_separator(second)} between its fields"
        self._ask(fact, f"use --separator {_WORDS[first]} or --separator {_WORDS[second]}")


def format_count(number: int, what: str) -> str:
    """Format a count with its noun, such as "2 fields"."""
    return f"{number} {what}{'s' if number != 1 else ''}"


def name_separator(separator: str) -> str:
    """Return a separator's name for messages, such as "a comma"."""
    word = _WORDS.get(separator)
    return quote(separator) if word is None else f"a {word}"


def has_spaced_quote(line: str, separator: str) -> bool:
    """Return whether a line has spaces between a separator and an opening quote."""
    between = re.escape(separator)
    # Quotes inside a field are doubled, so an odd run of them opens a field.
    return re.search(rf'{between} +"(?:"")*[^"{between}\r\n]', line) is not None


def _keep_backslashes(lines: Iterable[str], separator: str) -> Iterator[str]:
    """Escape backslashes that are literal data, as in the null marker of database exports, by doubling them."""
    escaped = f'\\"{separator}'
    for line in lines:
        yield _BACKSLASH.sub(lambda found: found[0] if found[1] in escaped else f"\\{found[0]}", line)


def _parse(lines: list[str], separator: str, quoting: Quoting, *, whole: bool) -> list[_Row]:
    """Return the non-blank rows; none if the lines do not parse in this dialect."""
    found, line = list[_Row](), 1
    reader = quoting.read(lines, separator)
    try:
        for cells in reader:
            if not is_blank(cells):
                found.append(_Row(line, cells))
            line = reader.line_num + 1
    except csv.Error:
        if whole or reader.line_num < len(lines):
            return []  # otherwise the sample merely ends inside a field
    return found


def _find_table(rows: Sequence[_Row]) -> int | None:
    """Return the index of the table's first row: wider than 1 and all rows above, with all later rows fitting it."""
    most = 1
    for above, (_, header) in enumerate(rows[:_ABOVE_MAX]):
        named = _count_named(header)
        if named > most and all(len(row.cells) >= named and is_blank(row.cells[len(header) :]) for row in rows[above:]):
            return above if not above or above < len(rows) - 1 else None
        most = max(most, named)
    return None


def _is_surely_a_table(fit: _Fit) -> bool:
    cells = [row.cells for row in fit.rows]
    return not fit.above and classify_header(cells[0], cells[1:]) is HeaderVerdict.SURE


def _count_named(cells: Sequence[str]) -> int:
    """Return a row's width without trailing empty cells."""
    return max((place for place, text in enumerate(cells, 1) if text), default=0)


def _count_names(cells: Sequence[str]) -> int:
    return len({text for text in cells if text})


def _is_in_apostrophes(rows: Sequence[_Row]) -> bool:
    """Return whether some column has all its values in apostrophes."""
    columns = zip(*(row.cells for row in rows[:20]), strict=False)
    return len(rows) > 1 and any(
        all(len(text) > 1 and text[0] == text[-1] == "'" for text in column if text) and any(column)
        for column in columns
    )


def _read_hint(line: str) -> str | None:
    """Return the separator from an Excel hint line such as ``sep=;``."""
    text = line.strip("\r\n").strip('"')
    return text[4] if text[:4].lower() == "sep=" and len(text) in {5, 6} else None
