"""Files that people bring, read as data sets are: what was gathered of a suspect, tasks, versions of records."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias, cast

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.texts import quote
from glasslog_lab.datasets.canonical_json import Json, Literal
from glasslog_lab.datasets.options import Notes, ReadOptions, Table
from glasslog_lab.datasets.planning import plan
from glasslog_lab.datasets.reading import read_records
from glasslog_lab.datasets.record import Record
from glasslog_lab.datasets.sources import find_suffix, list_sources, read_source
from glasslog_lab.locations import Location

Row: TypeAlias = Mapping[str, Json]


@dataclass(frozen=True, slots=True)
class Rows:
    """What stands in a file, by the names of members or columns. ``notes`` say how it was read."""

    rows: Sequence[Row]
    sha256: bytes
    notes: Sequence[str]


def read_rows(path: Path, *, as_meant: bool = False) -> Rows:
    """Return the rows of a file. Cells of a table are as they are written, or ``as_meant``: 0,5 may be a half.

    Raises:
        OperatingError: FILE-01, it is not there; DATA-nn, it cannot be read; COINS-22, it has no rows with names.
    """
    notes, rows = Notes(), list[Row]()
    [source] = list_sources(path)
    form = plan([source], ReadOptions(), None, notes)[0][1]
    if form is None or form in {"files", "lines", "samples", "members"}:
        step = "write one a line as JSON objects, and name the file .jsonl; or a table with a header, .csv"
        refuse("COINS-22", f"{quote(str(path))} is no table, and has no JSON objects", step)
    table = Table(header=True if form in {"csv", "tsv"} else None)  # also where labels are numbers
    options = ReadOptions(table=table)
    with _advising(), read_source(source) as reading:
        for records in read_records(source, form, reading, options, notes):
            for one in records:
                value = one.meaning if one.row is None or as_meant else one.row
                if not isinstance(value, dict):
                    fact = f"{quote(str(path))} has in row {len(rows) + 1} no members with names"
                    refuse("COINS-22", fact, "write each row as a JSON object")
                rows.append(cast("Row", value))
    return Rows(rows, reading.digests()["sha256"], notes.lines())


def read_values(path: Path | Location, notes: Notes) -> Iterator[Json]:
    """Yield the records of a data set, read as `glasslog attest dataset` does, but for each line of a ``.txt``.

    ``notes`` say how files were taken. Raises as that command.
    """
    options = ReadOptions(normal=False, format="lines" if find_suffix(path.name) == ".txt" else "auto")
    with _advising():
        for source, form in plan(list_sources(path), options, None, notes):
            if form is not None:
                with read_source(source) as reading:
                    for records in read_records(source, form, reading, options, notes):
                        yield from (_take_value(source.name, one) for one in records)


def _take_value(name: str, record: Record) -> Json:
    if isinstance(record.meaning, bytes):
        refuse("COINS-11", f"{quote(name)} has a record that is no text")
    return record.meaning if record.row is None else record.row


@contextmanager
def _advising() -> Generator[None]:
    """Give advice that can be followed here: the options that say how a data set is written are of another command."""
    try:
        yield
    except OperatingError as error:
        if "--" not in error.next_step:
            raise
        step = "save it as JSON Lines: a JSON value on each line, in UTF-8"
        raise OperatingError(error.code, error.fact, step) from error


def find_member(row: Row, name: str) -> str | None:
    """Return how a row spells a name, in capitals or with spaces around it; None where it has none, or several."""
    if name in row:
        return name
    alike = [one for one in row if one.strip().casefold() == name.strip().casefold()]
    return alike[0] if len(alike) == 1 else None


def read_number(value: Json) -> float | None:
    """Return a number, also where it is written as text; None where it is none."""
    if isinstance(value, bool) or not isinstance(value, int | float | str | Literal):
        return None
    try:
        return float(value.text if isinstance(value, Literal) else value)
    except ValueError:
        return None
