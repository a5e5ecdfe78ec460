"""Write a register as a SQLite database or a folder of CSV files, and read an earlier one's checkpoint (RG2)."""

from __future__ import annotations

import csv
import os
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from functools import partial
from itertools import chain, groupby
from pathlib import Path
from typing import NamedTuple, NoReturn

from glasslog_api.register.lineage_rows import BASES
from glasslog_api.register.tables import TABLES, UNKNOWN, AncestryRow, EdgeRow, Row
from glasslog_host.csv_output import write_csv
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_read, replace_file, sync_folder, write_durably
from glasslog_host.files.temporary_files import is_temporary

_APPLICATION_ID = 0x676C7267  # "glrg"
_NAMES = {kind: name for name, kind in TABLES.items()}
_SQL_TYPES = {"compute": "REAL"} | dict.fromkeys(("size", "records", "bytes"), "INTEGER")
_ANCESTORS = f"""
CREATE VIEW ancestors AS
SELECT log_index, kind, author, name, version, {", ".join(AncestryRow._fields[1:])}
FROM ancestry JOIN (
    SELECT log_index, kind, author, name, version FROM releases
    UNION ALL SELECT log_index, 'dataset', author, name, version FROM datasets
) AS works USING (log_index)
"""  # noqa: S608 - our columns
_INDEXED = (
    ("releases", "log_index"),
    ("releases", "content_root"),
    ("datasets", "log_index"),
    ("ancestry", "log_index"),
    ("ancestry", "ancestor"),
    ("lineage", "child"),
    ("lineage", "parent"),
)
_CSV_TABLES = ("releases", "datasets", "lineage", "ancestors", "withdrawals", "authors", "checkpoint")
_COPIED_BYTES = 1 << 20


class EarlierCheckpoint(NamedTuple):
    """The checkpoint of the register that is about to be replaced."""

    origin: str
    size: int
    root: bytes


def read_earlier(path: Path, *, as_csv: bool) -> EarlierCheckpoint | None:
    """Return the checkpoint of the register at a path; None if nothing is there yet.

    Raises:
        OperatingError: REGISTER-03, something else is there; FILE-01, it cannot be read.
    """
    try:
        if not path.exists():
            return None
        if path.is_dir() != as_csv:
            step = "leave out --csv to write a database" if as_csv else "add --csv to write a folder of CSV files"
            refuse("REGISTER-03", f"{path} is {'a file' if as_csv else 'a folder'}", f"{step}, or name another path")
        row = _read_from_folder(path) if as_csv else _read_from_database(path)
        return None if row is None else EarlierCheckpoint(row[0], int(row[1]), bytes.fromhex(row[2]))
    except OSError as error:
        raise cannot_read(path, error) from error
    except sqlite3.DatabaseError, ValueError, TypeError, LookupError, csv.Error:
        _refuse_other(path)


def _refuse_other(path: Path) -> NoReturn:
    refuse("REGISTER-03", f"{path} is not a register as glasslog wrote it")


def _read_from_folder(folder: Path) -> list[str] | None:
    names = {name for name in os.listdir(folder) if not is_temporary(name)}  # noqa: PTH208 - only names are needed
    for table in _CSV_TABLES:
        if f"{table}.csv" in names:
            _check_header(folder / f"{table}.csv", table)
    if "checkpoint.csv" not in names:
        if not names <= {f"{table}.csv" for table in _CSV_TABLES}:  # a first run may have been killed
            _refuse_other(folder)
        return None
    with (folder / "checkpoint.csv").open(encoding="utf-8-sig", newline="") as file:
        # The signed checkpoint's other lines are not needed, and can exceed the limit on a field's length.
        _, row = csv.reader([file.readline(), file.readline()])
    return row


def _check_header(path: Path, table: str) -> None:
    """Refuse a file that only has a table's name. Later columns are not compared, so that releases can add some."""
    columns = ("log_index", "kind", "author") if table == "ancestors" else TABLES[table]._fields[:3]
    expected = ",".join(columns).encode("utf-8-sig")
    with path.open("rb") as file:
        if file.read(len(expected)) != expected:
            _refuse_other(path)


def _read_from_database(path: Path) -> list[str] | None:
    if path.stat().st_size == 0:
        return None  # the sqlite3 command leaves such a file behind
    for journal in (f"{path}-wal", f"{path}-journal"):
        if os.path.exists(journal):  # noqa: PTH110 - raises nothing
            # SQLite would apply the old file's journal to the new one.
            refuse("REGISTER-03", f"another program is changing {path}: {journal} exists", "close that program first")
    with closing(sqlite3.connect(f"{path.absolute().as_uri()}?mode=ro", uri=True)) as database:
        if database.execute("PRAGMA application_id").fetchone()[0] != _APPLICATION_ID:
            _refuse_other(path)
        return list(database.execute("SELECT origin, size, root FROM checkpoint").fetchone())


def build_database(path: Path, rows: Iterable[Row]) -> dict[str, int]:
    """Write the rows to a new database, and return the number in each table. Raises sqlite3.Error on a full disk."""
    with closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA journal_mode = OFF")  # it is a temporary file until it is complete
        database.execute("PRAGMA synchronous = OFF")
        database.execute(f"PRAGMA application_id = {_APPLICATION_ID}")
        for name, kind in TABLES.items():
            columns = ", ".join(f"{column} {_find_sql_type(column)}" for column in kind._fields)
            database.execute(f"CREATE TABLE {name} ({columns})")
        database.execute(_ANCESTORS)

        for kind, group in groupby(_merge_edges(rows), type):
            places = ", ".join("?" * len(kind._fields))
            database.executemany(f"INSERT INTO {_NAMES[kind]} VALUES ({places})", group)  # noqa: S608 - our tables
        for table, column in _INDEXED:
            database.execute(f"CREATE INDEX {table}_by_{column} ON {table} ({column})")
        database.commit()
        return {name: database.execute(f"SELECT count(*) FROM {name}").fetchone()[0] for name in _CSV_TABLES}  # noqa: S608 - our tables


def _find_sql_type(column: str) -> str:
    return "INTEGER" if column.endswith(("_index", "_entries")) else _SQL_TYPES.get(column, "TEXT")


def _merge_edges(rows: Iterable[Row]) -> Iterator[Row]:
    """Yield each edge once, after all other rows. Many lineages share it, and it keeps its weakest basis in any."""
    bases: dict[tuple[object, ...], str] = {}
    for row in rows:
        if isinstance(row, EdgeRow):
            bases[row[:-1]] = min(row.basis, bases.get(row[:-1], row.basis), key=BASES.index)
        else:
            yield row
    yield from sorted(EdgeRow._make((*edge, basis)) for edge, basis in bases.items())


def replace_database(built: Path, path: Path) -> None:
    """Replace a register with the database that was built, atomically. Raises OSError."""
    with built.open("rb") as file:
        write_durably(path, iter(partial(file.read, _COPIED_BYTES), b""))


def replace_folder(built: Path, folder: Path) -> None:
    """Replace a folder's CSV files with the tables of the database that was built. Raises OSError.

    All files are complete on disk before the first is replaced, and the checkpoint is replaced last.
    """
    with closing(sqlite3.connect(built)) as database:
        for table in _CSV_TABLES:
            cursor = database.execute(f"SELECT * FROM {table} ORDER BY 1")  # noqa: S608 - our tables
            columns = [description[0] for description in cursor.description]
            cells = ([UNKNOWN if value is None else value for value in row] for row in cursor)
            parts = write_csv(columns, (dict(zip(columns, row, strict=True)) for row in cells))
            # Without a byte order mark, spreadsheets take the file for a legacy code page.
            write_durably(built.with_name(f"{table}.csv"), map(str.encode, chain(["\N{BOM}"], parts)))
    for table in _CSV_TABLES:
        replace_file(built.with_name(f"{table}.csv"), folder / f"{table}.csv")
    sync_folder(folder)
