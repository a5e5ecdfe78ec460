"""MLflow's SQLite store, ``mlflow.db``: one of its runs, in the form of MLflow's REST interface (M14).

The store is opened to be read and nothing else, and with what its write-ahead log has: MLflow may be writing to it.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.facts import Imported, Original
from glasslog_lab.formats.mlflow import ENTRIES_MAX, read_run
from glasslog_lab.formats.reading import Cursor, choose_run, load_json, refusal

_TABLES = {"runs", "params", "tags", "latest_metrics"}
_IN_LOG_MODE = 2  # header byte 18 in write-ahead log (WAL) mode


def import_store(path: Path, run_id: str | None = None) -> Imported:
    """Import a run from an MLflow SQLite store; only that run, as JSON, is kept as the original.

    The store is opened read-only and with its write-ahead log, because MLflow may be writing to it.

    Raises:
        OperatingError: FILE-01 on a read error; IMPORT-04 or IMPORT-05 if malformed; IMPORT-17 if the run is ambiguous.
    """
    where = str(path)
    try:
        with closing(sqlite3.connect(_sqlite_uri(path), uri=True)) as store:
            store.execute("PRAGMA trusted_schema = OFF")
            tables = {str(name) for (name,) in store.execute("SELECT name FROM sqlite_master WHERE type = 'table'")}
            if not tables >= _TABLES:
                fact = "is an SQLite database without the tables of MLflow's runs"
                raise refusal("IMPORT-04", where, fact, "give MLflow's database, mlflow.db")
            query = "SELECT run_uuid, name FROM runs WHERE lifecycle_stage = 'active' OR run_uuid = ?"
            listed = {str(key): str(name or "") for key, name in _fetch(store, query, run_id or "", where)}
            run = choose_run(listed, run_id, where)
            value = _query_run(store, run, where)
    except (sqlite3.Error, OSError, UnicodeDecodeError) as error:
        step = "copy it with its -wal and -journal files, and give the copy"
        raise refusal("FILE-01", where, f"cannot be read as SQLite: {str(error).lower()}", step) from error
    data, name = dump_json({"run": value}), f"{run}.json"
    return read_run(Cursor(where, load_json(data, where)).need("run"), Original.of(data, "application/json", name))


def _sqlite_uri(path: Path) -> str:
    """Return a SQLite URI that writes nothing; an idle WAL database is opened as immutable to avoid sidecar files."""
    with path.open("rb") as stream:
        is_in_log_mode = stream.read(19)[-1:] == bytes([_IN_LOG_MODE])
    at_rest = is_in_log_mode and not path.with_name(path.name + "-wal").exists()
    return f"{path.absolute().as_uri()}?{'immutable=1' if at_rest else 'mode=ro'}"


def _query_run(store: sqlite3.Connection, run: str, where: str) -> dict[str, object]:
    [(name, start, end)] = _fetch(store, "SELECT name, start_time, end_time FROM runs WHERE run_uuid = ?", run, where)
    info = {"run_id": run, "run_name": name, "start_time": start, "end_time": end}
    params = _fetch(store, 'SELECT "key", value FROM params WHERE run_uuid = ? ORDER BY "key"', run, where)
    tags = _fetch(store, 'SELECT "key", value FROM tags WHERE run_uuid = ? ORDER BY "key"', run, where)
    columns = '"key", value, is_nan, step, timestamp'
    metrics = _fetch(store, f'SELECT {columns} FROM latest_metrics WHERE run_uuid = ? ORDER BY "key"', run, where)  # noqa: S608  constant column names
    return {
        "info": {key: value for key, value in info.items() if value is not None},
        "data": {
            "params": [{"key": key, "value": value} for key, value in params],
            "metrics": [
                {"key": key, "value": "NaN" if is_nan else repr(value), "step": step, "timestamp": time}
                for key, value, is_nan, step, time in metrics
            ],
            "tags": [{"key": key, "value": value} for key, value in tags],
        },
        "inputs": {"dataset_inputs": [{"dataset": row} for row in _query_datasets(store, run, where)]},
    }


def _query_datasets(store: sqlite3.Connection, run: str, where: str) -> list[dict[str, object]]:
    """Return a run's input datasets; stores from before MLflow 2.4 have none."""
    query = (
        "SELECT datasets.name, digest, dataset_source_type, dataset_source FROM datasets JOIN inputs "
        "ON source_id = dataset_uuid WHERE source_type = 'DATASET' AND destination_id = ? ORDER BY datasets.name"
    )
    if not list(store.execute("SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = 'inputs'")):
        return []
    names = ("name", "digest", "source_type", "source")
    return [dict(zip(names, row, strict=True)) for row in _fetch(store, query, run, where)]


def _fetch(store: sqlite3.Connection, query: str, run: str, where: str) -> Sequence[tuple[Any, ...]]:
    rows = store.execute(query, (run,)).fetchmany(ENTRIES_MAX + 1)
    if len(rows) > ENTRIES_MAX:
        raise refusal(
            "IMPORT-03", where, f"has over {ENTRIES_MAX} runs, or entries in one run", "choose with --run-id ID"
        )
    return rows
