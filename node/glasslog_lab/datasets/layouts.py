"""How a table of text is written: told from its beginning where one way alone fits, else asked for (D17)."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple, NoReturn

from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.datasets.columns import (
    Columns,
    Likeness,
    has_decimal_comma,
    is_blank,
    judge_header,
    name_columns,
    spoils_records,
)
from glasslog_lab.datasets.options import SEPARATORS, Notes, Table

if TYPE_CHECKING:
    from _csv import Reader

_ABOVE_MAX = 30  # rows that may stand above the names of columns
_USUAL = (",", ";", "\t", "|", "\x01")
_RARE = (":", " ", "~", "^")  # stand in text as well: never taken for separators, only asked about
_WORDS = {separator: word for word, separator in SEPARATORS.items()}
_BACKSLASH = re.compile(r"\\(.)")


@dataclass(frozen=True, slots=True)
class Quoting:
    """How fields that hold separators are marked; ``mark`` is empty where none are."""

    mark: str = '"'
    escaped: bool = False  # a mark in a text follows a backslash; otherwise it stands twice
    spaced: bool = False  # spaces may stand between a separator and a mark

    def read(self, lines: Iterable[str], separator: str) -> Reader:
        """Return the rows of lines that keep their ends."""
        if self.escaped:
            lines = _keep_backslashes(lines, separator)
        return csv.reader(
            lines, delimiter=separator, strict=True, skipinitialspace=self.spaced, quotechar=self.mark or '"',
            escapechar="\\" if self.escaped else None, quoting=csv.QUOTE_MINIMAL if self.mark else csv.QUOTE_NONE,
        )  # fmt: skip


_DOUBLED = Quoting()
_SPACED = Quoting(spaced=True)
_ESCAPED = Quoting(escaped=True)
_APOSTROPHES = Quoting("'")
_UNQUOTED = Quoting("")
_BY_OPTION = {'"': _DOUBLED, "'": _APOSTROPHES, '\\"': _ESCAPED, "none": _UNQUOTED}
_NOTED = {
    _SPACED: "spaces between its separators and quotation marks are left out",
    _ESCAPED: "quotation marks in its fields follow a backslash",
    _APOSTROPHES: "its fields stand between apostrophes",
}


@dataclass(frozen=True, slots=True)
class TableLayout:
    """How a table is written. ``skip`` counts the lines above its first row, which names the columns with ``header``.

    ``columns`` is None where the beginning is no table: the reader then finds the line of the fault.
    """

    separator: str
    quoting: Quoting = _DOUBLED
    skip: int = 0
    line_end: str = "\n"
    header: bool = True
    columns: Columns | None = None
    sure: bool = False  # somebody said how fields are quoted

    def differs(self, usual: str) -> bool:
        """Whether the first release read such a table otherwise, if at all."""
        return (self.separator, self.quoting, self.skip, self.header) != (usual, _DOUBLED, 0, True)


class _Row(NamedTuple):
    line: int
    cells: list[str]


class _Fit(NamedTuple):
    """A way to read the beginning that gives a table. ``above`` counts rows over the first that belongs to it."""

    separator: str
    quoting: Quoting
    rows: list[_Row]
    above: int


def tell_layout(name: str, head: bytes, said: Table, usual: str, notes: Notes, *, whole: bool) -> TableLayout:
    """Return how a table is written that begins with ``head``; ``whole``: it ends there too.

    Raises:
        OperatingError: DATA-18 it can be read in several ways, and nobody said which is right.
    """
    text = head.decode(errors="replace")
    teller = _Teller(name, said, usual, notes, whole=whole)
    if "\n" in text or "\r" not in text:
        layout = teller.tell(text, "\n")
        if layout.columns is not None or text.count("\r") == text.count("\r\n"):
            return layout
    # Old Excel for Mac ends rows so; line ends of the other kind are then those within its fields.
    return teller.tell(text, "\r")


class _Teller:
    def __init__(self, name: str, said: Table, usual: str, notes: Notes, *, whole: bool) -> None:
        self._name, self._said, self._usual, self._notes, self._whole = name, said, usual, notes, whole
        self._separator = said.between
        self._quoting = None if said.quote is None else _BY_OPTION[said.quote]

    def tell(self, text: str, line_end: str) -> TableLayout:
        lines = [line + line_end for line in text.split(line_end)]
        lines = [*lines[:-1], lines[-1][:-1]] if self._whole else lines[:-1]
        skip = self._said.skip or 0
        if self._said.skip is None and (hint := _read_hint(lines[0] if lines else "")) is not None:
            skip, self._separator = 1, self._separator or hint
        fit = self._choose(lines[skip:]) or self._fit_column(lines[skip:])
        sure = self._quoting is not None
        if not fit.rows:
            return TableLayout(fit.separator, fit.quoting, skip, line_end, self._said.header is not False, sure=sure)
        if fit.separator not in {self._usual, self._separator}:
            self._notes.add(f"its fields are separated by {spell_separator(fit.separator)}", self._name)
        if fit.quoting not in {_DOUBLED, self._quoting}:
            self._notes.add(_NOTED[fit.quoting], self._name)
        at = self._find_header(fit, skip)
        columns = self._tell_columns([row.cells for row in fit.rows], at)
        first = fit.rows[at or 0].line - 1
        if any(line.strip("\r\n") for line in lines[skip : skip + first]):
            skip += first
        return TableLayout(fit.separator, fit.quoting, skip, line_end, at is not None, columns, sure)

    # --- separators and quotation marks ----------------------------------------------------------

    def _choose(self, lines: list[str]) -> _Fit | None:
        """Return the one way to read lines as a table of several columns, None where there is none."""
        if self._separator is not None:
            return self._fit(lines, self._separator)
        usual = self._fit(lines, self._usual)
        # Another separator can only be meant where it stands among the names of the columns.
        seen = "".join(lines) if usual is None or usual.above else lines[usual.rows[0].line - 1]
        others = (self._fit(lines, one) for one in _USUAL if one != self._usual and one in seen)
        fits = [fit for fit in (usual, *others) if fit is not None]
        best = [fit for fit in fits if fit.above == min(fit.above for fit in fits)]
        if len(best) > 1:
            self._ask_separator(best[0].separator, best[1].separator)
        return best[0] if best else None

    def _fit(self, lines: list[str], separator: str) -> _Fit | None:
        for quoting in self._list_quotings(lines, separator):
            rows = _parse(lines, separator, quoting, whole=self._whole)
            if (above := _find_table(rows)) is not None:
                if quoting == _DOUBLED != self._quoting and _stands_in_apostrophes(rows[above + 1 :]):
                    self._ask("has text between apostrophes", "say --quote \"'\" if they are marks, else --quote '\"'")
                return _Fit(separator, quoting, rows, above)
        return None

    def _list_quotings(self, lines: list[str], separator: str) -> Iterator[Quoting]:
        spaced = any(' "' in line and has_spaced_mark(line, separator) for line in lines)
        if self._quoting is not None:
            yield _SPACED if self._quoting == _DOUBLED and spaced else self._quoting
            return
        yield _SPACED if spaced else _DOUBLED
        if any('\\"' in line for line in lines):
            yield _ESCAPED
        if any(f"{separator}'" in line or line.startswith("'") for line in lines):
            yield _APOSTROPHES

    def _fit_column(self, lines: list[str]) -> _Fit:
        """Return the rows of a table of one column; none where it is no table as it stands."""
        separator = self._separator or self._usual
        quoting = self._quoting or _DOUBLED
        rows = _parse(lines, separator, quoting, whole=self._whole)
        if not rows and self._separator is None:
            for rare in _RARE:
                if (fit := self._fit(lines, rare)) is not None and not fit.above:
                    fact = f"seems to have {spell_separator(rare)} between its fields"
                    self._ask(fact, f"say --separator {_WORDS[rare]} if it has, or --quote none if marks are text")
        if not rows or any(_count_named(row.cells) > 1 for row in rows):
            return _Fit(separator, quoting, [], 0)
        if self._separator is None:
            names = rows[0].cells[0]
            if meant := next((one for one in _USUAL if one in names), None):
                return _Fit(meant, quoting, [], 0)
            for rare in _RARE:
                fit = self._fit(lines, rare) if rare in names and len(rows) > 2 else None
                if fit is not None and _is_surely_a_table(fit):
                    self._ask_separator(rare, separator)
            self._notes.add(f"it is a table of one column, {quote(names)}", self._name)
        return _Fit(separator, quoting, rows, 0)

    # --- names of columns ------------------------------------------------------------------------

    def _find_header(self, fit: _Fit, skip: int) -> int | None:
        """Return the place of the row that names the columns; None where there is none."""
        rows = [row.cells for row in fit.rows]
        if self._said.header is False:
            return None
        if not fit.above and (self._said.header or self._said.skip is not None):
            return 0
        for at in range(fit.above, min(len(rows), _ABOVE_MAX)):
            fuller = all(_count_names(row) < _count_names(rows[at]) for row in rows[:at])
            if fuller and judge_header(rows[at], rows[at + 1 :]) is Likeness.SURE:
                if at:
                    above = quote(" ".join(filter(None, rows[0])))
                    fact = f"line {skip + fit.rows[at].line} names its columns, and what is above is left out: {above}"
                    self._notes.add(fact, self._name)
                return at
        if fit.above:
            self._ask_header(fit, skip)
        shown = quote(", ".join(rows[0]))
        if judge_header(rows[0], rows[1:]) is Likeness.DATA:
            step = "say --header if its first row names the columns, or --no-header if it is a record"
            self._ask(f"begins with {shown}, which may be names or a record", step)
        if len(rows) > 1 and len(rows[0]) > 1:
            self._notes.add(f"its first row is taken for the names of its columns: {shown}", self._name)
        return 0

    def _tell_columns(self, rows: list[list[str]], at: int | None) -> Columns:
        if at is None:
            width = max(map(len, rows))
            return Columns(tuple(map(str, range(1, width + 1))), decimal_comma=self._tell_decimal(rows))
        header, below = rows[at], rows[at + 1 :]
        unnamed = [place for place, text in enumerate(header) if not text]
        void = frozenset(place for place in unnamed if all(is_blank(row[place : place + 1]) for row in below))
        names = name_columns(header, void)
        if made := [name for name, text in zip(names, header, strict=True) if name not in {None, text}]:
            fact = f"columns that have no name of their own are called {quote(', '.join(map(str, made)))}"
            self._notes.add(fact, self._name)
        if spoils_records(below, len(header)):
            self._notes.add(f"its first record is unlike all others: {quote(', '.join(below[0]))}", self._name)
        counts = len(header) > 1 and header[0] in {"", "Unnamed: 0"} and 0 not in void
        return Columns(names, counts and all(row[0].isdecimal() for row in below), self._tell_decimal(below))

    def _tell_decimal(self, rows: list[list[str]]) -> bool:
        if self._said.decimal is not None:
            return self._said.decimal == ","
        found = has_decimal_comma(chain.from_iterable(rows))
        if found:
            self._notes.add("numbers with a decimal comma are read as numbers in normal forms", self._name)
        return found

    # --- questions -------------------------------------------------------------------------------

    def _ask(self, fact: str, step: str) -> NoReturn:
        raise OperatingError("DATA-18", f"{quote(self._name)} {fact}", step)

    def _ask_header(self, fit: _Fit, skip: int) -> NoReturn:
        above, below = fit.rows[0], fit.rows[fit.above]
        line, spelt = skip + below.line, spell_separator(fit.separator)
        fields = count(len(above.cells), "field")
        step = (
            f"say --skip-lines {line - 1} if line {line} names the columns; else name all in line {skip + above.line}"
        )
        step += f", or put text that holds {spelt} between quotation marks"
        if len(above.cells) == 1:
            step += f", or say --separator {'comma' if spelt == 'a tab' else 'tab'} if it has one column"
        self._ask(f"has {fields} in line {skip + above.line}, and {len(below.cells)} from line {line} on", step)

    def _ask_separator(self, one: str, other: str) -> NoReturn:
        fact = f"can be read with {spell_separator(one)} or {spell_separator(other)} between its fields"
        self._ask(fact, f"say --separator {_WORDS[one]} or --separator {_WORDS[other]}")


def count(number: int, what: str) -> str:
    """Return a number of things in words."""
    return f"{number} {what}{'s' if number != 1 else ''}"


def spell_separator(separator: str) -> str:
    """Return what a separator is called in a sentence."""
    word = _WORDS.get(separator)
    return quote(separator) if word is None else f"a {word}"


def has_spaced_mark(line: str, separator: str) -> bool:
    """Whether a field's mark follows spaces."""
    return re.search(spell_spaced_mark(separator), line) is not None


def spell_spaced_mark(separator: str) -> str:
    """Return the pattern of a mark after spaces. Within a quoted text marks stand twice, so an odd number opens."""
    between = re.escape(separator)
    return rf'{between} +"(?:"")*[^"{between}\r\n]'


def _keep_backslashes(lines: Iterable[str], separator: str) -> Iterator[str]:
    r"""Write backslashes twice that are a part of the text, as in ``\N``, which databases write for nothing."""
    escaped = f'\\"{separator}'
    for line in lines:
        yield _BACKSLASH.sub(lambda found: found[0] if found[1] in escaped else f"\\{found[0]}", line)


def _parse(lines: list[str], separator: str, quoting: Quoting, *, whole: bool) -> list[_Row]:
    """Return the rows that hold anything; none where the lines cannot be read so."""
    found, line = list[_Row](), 1
    reader = quoting.read(lines, separator)
    try:
        for cells in reader:
            if not is_blank(cells):
                found.append(_Row(line, cells))
            line = reader.line_num + 1
    except csv.Error:
        if whole or reader.line_num < len(lines):
            return []  # otherwise the beginning ends within a field
    return found


def _find_table(rows: Sequence[_Row]) -> int | None:
    """Return from which row on all have the columns of the first, which are several, and more than stand above."""
    most = 1
    for above, (_, header) in enumerate(rows[:_ABOVE_MAX]):
        named = _count_named(header)
        if named > most and all(len(row.cells) >= named and is_blank(row.cells[len(header) :]) for row in rows[above:]):
            return above if not above or above < len(rows) - 1 else None
        most = max(most, named)
    return None


def _is_surely_a_table(fit: _Fit) -> bool:
    cells = [row.cells for row in fit.rows]
    return not fit.above and judge_header(cells[0], cells[1:]) is Likeness.SURE


def _count_named(cells: Sequence[str]) -> int:
    """Return how many columns a row has without the empty ones at its end."""
    return max((place for place, text in enumerate(cells, 1) if text), default=0)


def _count_names(cells: Sequence[str]) -> int:
    return len({text for text in cells if text})


def _stands_in_apostrophes(rows: Sequence[_Row]) -> bool:
    """Whether a column has all its texts between apostrophes."""
    columns = zip(*(row.cells for row in rows[:20]), strict=False)
    return len(rows) > 1 and any(
        all(len(text) > 1 and text[0] == text[-1] == "'" for text in column if text) and any(column)
        for column in columns
    )


def _read_hint(line: str) -> str | None:
    """Return the separator that Excel is told by a first line such as ``sep=;``."""
    text = line.strip("\r\n").strip('"')
    return text[4] if text[:4].lower() == "sep=" and len(text) in {5, 6} else None
