"""Import MLflow runs from a file store, a SQLite store or a REST API response (M14).

Everything is self-reported: the store's owner can rewrite it, and MLflow's digests are shorter than MD5. They never
become subjects, so the files must be hashed again before they are attested.
"""

from __future__ import annotations

import os
import re
import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.import_result import WEAK_CLAIMS, DatasetFacts, Imported, Original, Reference, RunFacts
from glasslog_lab.formats.parsing import Cursor, choose_run, format_decimal, is_uri, read_inside
from glasslog_lab.formats.safe_yaml import load_yaml
from glasslog_lab.strict_json import decode_utf8, load_json, refusal

_BUILD_TYPE = "https://mlflow.org/docs/latest/tracking"
ENTRIES_MAX = 10_000
_MILLISECONDS_MAX = 253_402_300_799_000  # the end of the year 9999
# Run locations relative to an experiment, a store and a project.
_RUNS = ("*/meta.yaml", "*/*/meta.yaml", "mlruns/*/*/meta.yaml")
_TABLES = {"runs", "params", "tags", "latest_metrics"}
_IN_LOG_MODE = 2  # header byte 18 in write-ahead log (WAL) mode


def find_runs(folder: Path) -> dict[str, Path]:
    """Return the run folders in a file store by run ID; the folder may itself be a run."""
    found = dict[str, Path]()
    for pattern in ("meta.yaml", *_RUNS):
        for path in sorted(folder.glob(pattern)):
            if ".trash" not in path.parts and _is_run(path):
                found.setdefault(path.parent.name, path.parent)
            if len(found) > ENTRIES_MAX:
                raise refusal("IMPORT-03", str(folder), f"has over {ENTRIES_MAX} runs", "give one run's folder")
        if found:
            break
    return found


def import_run_folder(folder: Path, run_id: str | None = None) -> Imported:
    """Import a run from its folder, or the run ``run_id`` from a file store such as ``mlruns``.

    Raises:
        OperatingError: FILE-01 on a read error; IMPORT-02, IMPORT-03, IMPORT-05 or IMPORT-14 if it is malformed;
            IMPORT-11 for a link out of the folder; IMPORT-17 if the run is ambiguous.
    """
    runs = find_runs(folder)
    if runs and folder not in runs.values():
        folder = runs[choose_run({key: _name_of(path) for key, path in runs.items()}, run_id, str(folder))]
    where = str(folder / "meta.yaml")
    data = read_inside(folder, folder / "meta.yaml")
    params, tags = (dict(_read_entries(folder / name, folder)) for name in ("params", "tags"))
    metrics = [
        (name, _find_last(text, f"{folder}/metrics/{name}")) for name, text in _read_entries(folder / "metrics", folder)
    ]
    evidence = Original.of(data, "application/yaml", where)
    return _import_run(
        Cursor(where, load_yaml(data, where)), params, tags, metrics, _read_dataset_inputs(folder), evidence
    )


def import_run_json(data: bytes, where: str, run_id: str | None = None) -> Imported:
    """Import a run from the JSON output of MLflow's REST API or of ``mlflow runs describe``.

    Raises:
        OperatingError: IMPORT-02, IMPORT-03 or IMPORT-05 if it is malformed; IMPORT-17 if the run is ambiguous.
    """
    top = Cursor(where, load_json(data, where))
    if top.get("info") is not None:
        listed = [top]
    else:
        listed = [top.need("run")] if top.get("run") is not None else list(top.need("runs").items())
    runs = {_read_id(item.need("info")): item for item in listed}
    names = {key: run.text_of("info", "run_name") or key for key, run in runs.items()}
    run = runs[choose_run(names, run_id, where)]
    return read_run(run, Original.of(data, "application/json", where))


def read_run(run: Cursor, evidence: Original) -> Imported:
    """Import a run in the layout of MLflow's REST API, or raise OperatingError IMPORT-05."""
    params, tags, metrics = _pairs(run, "params"), _pairs(run, "tags"), list[tuple[str, str | None]]()
    for metric in sorted(_list_pairs(run, "metrics"), key=_order_metric):
        metrics.append((metric.need("key").text(), str(metric.need("value").value)))
    datasets = [item.need("dataset") for item in run.list("inputs", "dataset_inputs")]
    return _import_run(run.need("info"), params, tags, metrics, datasets, evidence)


def _import_run(
    info: Cursor,
    params: Mapping[str, str],
    tags: Mapping[str, str],
    metrics: Iterable[tuple[str, str | None]],
    inputs: Iterable[Cursor],
    evidence: Original,
) -> Imported:
    """Build the import result for a run, keeping the last value of each metric."""
    last, notes = dict[str, str](), list[str]()
    for name, text in metrics:
        if (value := format_decimal(text)) is not None:
            last[name] = value
            continue
        last.pop(name, None)
        if text is not None:
            notes.append(f"metric {name!r} was omitted: its last value, {text[:40]}, is not a number")
    identifier, datasets = _read_id(info), tuple(_read_dataset(item) for item in inputs)
    run = RunFacts(
        name=info.text_of("run_name") or tags.get("mlflow.runName") or identifier,
        build_type=_BUILD_TYPE,
        parameters=params,
        internal={**tags},
        invocation=identifier,
        metrics=last,
        started=_read_milliseconds(info.get("start_time")),
        finished=_read_milliseconds(info.get("end_time")),
        dependencies=tuple(Reference(name=item.name, uri=item.uri) for item in datasets),
    )
    return Imported(
        format="mlflow",
        evidence=(evidence,),
        runs=(run,),
        datasets=datasets,
        unchecked=("everything: the store can be rewritten", WEAK_CLAIMS),
        notes=tuple(notes),
    )


def _is_run(meta: Path) -> bool:
    """Return whether a ``meta.yaml`` belongs to a run rather than an experiment, model or dataset."""
    try:
        with meta.open("rb") as stream:
            return re.search(rb"^run_(id|uuid):", stream.read(1 << 16), re.MULTILINE) is not None
    except OSError:
        return False


def _name_of(run: Path) -> str:
    """Return a run's display name, or an empty string if it cannot be read."""
    try:
        return (run / "tags" / "mlflow.runName").read_text("utf-8")[:80]
    except OSError, UnicodeDecodeError:
        return ""


def _read_entries(folder: Path, run: Path) -> Iterator[tuple[str, str]]:
    """Yield the keys and values in ``params``, ``metrics`` or ``tags``, where each key is a relative file path."""
    count = 0
    for place, folders, names in os.walk(folder):
        folders.sort()
        for name in sorted(names):
            path, count = Path(place, name), count + 1
            if count > ENTRIES_MAX:
                raise refusal("IMPORT-03", str(folder), f"has over {ENTRIES_MAX} entries")
            yield path.relative_to(folder).as_posix(), decode_utf8(read_inside(run, path), str(path)).rstrip("\n")


def _read_meta(folder: Path, run: Path) -> Cursor:
    """Parse a folder's ``meta.yaml``, which must not be a link out of ``run``."""
    path = folder / "meta.yaml"
    return Cursor(str(path), load_yaml(read_inside(run, path), str(path)))


def _read_dataset_inputs(run: Path) -> Iterator[Cursor]:
    """Yield the metadata of the experiment's datasets that the run's ``inputs`` refer to."""
    inputs, store = run / "inputs", run.parent / "datasets"
    if not inputs.is_dir() or not store.is_dir():
        return
    for folder in sorted(inputs.iterdir()):
        link = _read_meta(folder, run)
        if link.text_of("source_type") != "DATASET":
            continue
        identifier = link.need("source_id").text()
        if not identifier.isalnum():
            raise link.need("source_id").refuse("is not a valid identifier", "IMPORT-11")
        yield _read_meta(store / identifier, store)


def _read_dataset(cursor: Cursor) -> DatasetFacts:
    source = cursor.text_of("source")
    return DatasetFacts(name=cursor.need("name").text(), uri=source if is_uri(source) else None)


def _read_id(info: Cursor) -> str:
    return info.text_of("run_id") or info.need("run_uuid").text()


def _list_pairs(run: Cursor, name: str) -> Iterator[Cursor]:
    """Yield key-value records; the MLflow CLI writes them as one object instead of a list."""
    field = run.get("data", name)
    if field is None or not isinstance(field.value, dict):
        yield from run.list("data", name)
        return
    for key, value in field.value.items():
        yield Cursor(field.file, {"key": key, "value": value}, f"{field.path}.{key}")


def _pairs(run: Cursor, name: str) -> dict[str, str]:
    pairs = dict[str, str]()
    for item in _list_pairs(run, name):
        key = item.need("key").text()
        if key in pairs:
            raise item.refuse(f"{key[:60]!r} occurs twice")
        pairs[key] = item.text_of("value") or ""
    return pairs


def _order_metric(metric: Cursor) -> tuple[float, float]:
    """Return a metric's sort key: step, then timestamp."""
    return _read_place(metric.get("step")), _read_place(metric.get("timestamp"))


def _read_place(cursor: Cursor | None) -> float:
    """Parse a step or timestamp, which protobuf JSON writes as a string if it is large."""
    if cursor is None:
        return 0
    if (number := format_decimal(cursor.value)) is None:
        raise cursor.refuse("is not a number")
    return float(number)


def _find_last(text: str, where: str) -> str | None:
    """Return a metric's value at the latest step and time, from unordered ``time value [step]`` lines."""
    found = list[tuple[int, int, str]]()
    for line in text.splitlines():
        words = line.split()
        if not words:
            continue
        try:
            time, step = int(words[0]), int(words[2]) if len(words) > 2 else 0
            found.append((step, time, words[1]))
        except (ValueError, IndexError) as error:
            raise refusal("IMPORT-05", where, f"has the line {line[:60]!r}; expected time, value and step") from error
    return max(found, key=lambda row: row[:2])[2] if found else None


def _read_milliseconds(cursor: Cursor | None) -> str | None:
    if cursor is None:
        return None
    value = cursor.value
    if isinstance(value, str) and value.isascii() and value.isdecimal() and len(value) < 16:
        value = int(value)
    if type(value) is not int or not 0 <= value <= _MILLISECONDS_MAX:
        raise cursor.refuse("is not a time in milliseconds")
    return datetime.fromtimestamp(value // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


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
