"""Read user-supplied files (outputs, tasks, record versions) with the dataset readers."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import cast

from glasslog_artifacts.datasets.json_scalars import Json
from glasslog_artifacts.datasets.options import CsvOptions, ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.dispatch import read_records
from glasslog_artifacts.datasets.readers.format_detection import plan
from glasslog_artifacts.datasets.readers.source_files import find_suffix, list_sources, read_source
from glasslog_artifacts.datasets.record_digests import Record
from glasslog_artifacts.files.locations import Location
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

type Row = Mapping[str, Json]


@dataclass(frozen=True, slots=True)
class Rows:
    """A file's rows as mappings by field or column name. ``notes`` say how it was parsed."""

    rows: Sequence[Row]
    sha256: bytes
    notes: Sequence[str]


def read_rows(path: Path, *, as_meant: bool = False) -> Rows:
    """Read a file's rows. Table cells stay strings unless ``as_meant`` is set, which parses ``0,5`` as a number.

    Raises:
        OperatingError: FILE-01 if it is missing; DATA-nn if it is unreadable; COINS-22 if its rows have no field names.
    """
    notes, rows = ReaderNotes(), list[Row]()
    [source] = list_sources(path)
    form = plan([source], ReadOptions(), None, notes)[0][1]
    if form is None or form in {"files", "lines", "samples", "members"}:
        step = "use a .jsonl file with one JSON object per line, or a .csv file with a header"
        refuse("COINS-22", f"{quote(str(path))} contains neither a table nor JSON objects", step)
    table = CsvOptions(header=True if form in {"csv", "tsv"} else None)  # even if the column names are numbers
    options = ReadOptions(table=table)
    with _advising(), read_source(source) as reading:
        for records in read_records(source, form, reading, options, notes):
            for record in records:
                value = record.meaning if record.row is None or as_meant else record.row
                if not isinstance(value, dict):
                    fact = f"{quote(str(path))} row {len(rows) + 1} has no named fields"
                    refuse("COINS-22", fact, "write each row as a JSON object")
                rows.append(cast("Row", value))
    return Rows(rows, reading.digests()["sha256"], notes.lines())


def read_values(path: Path | Location, notes: ReaderNotes) -> Iterator[Json]:
    """Yield a dataset's records as `glasslog attest dataset` reads them, except that a ``.txt`` file is read by line.

    ``notes`` receives how the files were parsed. Raises the same errors as that command.
    """
    options = ReadOptions(normal=False, format="lines" if find_suffix(path.name) == ".txt" else "auto")
    with _advising():
        for source, form in plan(list_sources(path), options, None, notes):
            if form is not None:
                with read_source(source) as reading:
                    for records in read_records(source, form, reading, options, notes):
                        yield from (_take_value(source.name, record) for record in records)


def _take_value(name: str, record: Record) -> Json:
    if isinstance(record.meaning, bytes):
        refuse("COINS-11", f"{quote(name)} has a record that is not text")
    return record.meaning if record.row is None else record.row


@contextmanager
def _advising() -> Generator[None]:
    """Replace next steps that name options of `attest dataset`, which these commands lack."""
    try:
        yield
    except OperatingError as error:
        if "--" not in error.next_step:
            raise
        step = "save it as JSON Lines in UTF-8, with one JSON value per line"
        raise OperatingError(error.code, error.fact, step) from error


def find_field(row: Row, name: str) -> str | None:
    """Return the row's field with this name, ignoring case and surrounding spaces; None if absent or ambiguous."""
    if name in row:
        return name
    alike = [field for field in row if field.strip().casefold() == name.strip().casefold()]
    return alike[0] if len(alike) == 1 else None


def read_number(value: Json) -> float | None:
    """Convert a number or numeric string to a float, or return None."""
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        return None
    try:
        return float(value)
    except ValueError:
        return None
