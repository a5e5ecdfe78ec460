"""Columns of every kind that Arrow and Parquet have: the exact record of a row, and what it says."""

from __future__ import annotations

import json
import math
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from importlib import import_module
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest

from glasslog.records import record_digest
from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement, measure_dataset
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.dispatch import read_records
from glasslog_artifacts.datasets.readers.source_files import SourceFile, read_source
from glasslog_artifacts.datasets.record_digests import Record, digest_normal

# The library has no types.
arrow: Any = import_module("pyarrow")
feather: Any = import_module("pyarrow.feather")
library: Any = import_module("pyarrow.parquet")


def extended(kind: Any, *values: object) -> Any:
    return arrow.ExtensionArray.from_storage(kind, arrow.array(values, kind.storage_type))


def read(path: Path, **options: Any) -> tuple[list[Record], ReaderNotes]:
    notes = ReaderNotes()
    form: Any = "parquet" if path.suffix == ".parquet" else "arrow"
    with read_source(SourceFile(path.name, path), lambda _count: None) as reading:
        records = read_records(SourceFile(path.name, path), form, reading, ReadOptions(**options), notes)
        return [one for listed in records for one in listed], notes


def write_arrow(path: Path, table: Any) -> Path:
    with arrow.ipc.new_file(str(path), table.schema) as file:
        file.write_table(table)
    return path


def exact(kind: str, value: object) -> bytes:
    return record_digest(kind, json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode())


@pytest.mark.parametrize(
    ("column", "value"),
    [
        (extended(arrow.uuid(), UUID(int=5).bytes), "00000000-0000-0000-0000-000000000005"),
        (extended(arrow.json_(), '{"b": 1.0, "a": ["\\u00e9"]}'), {"a": ["é"], "b": 1}),
        (extended(arrow.json_(), "null"), None),
        (extended(arrow.bool8(), 1), True),
        (extended(arrow.opaque(arrow.int8(), "x", "y"), 7), 7),
        (extended(arrow.fixed_shape_tensor(arrow.int8(), [2]), [1, 2]), [1, 2]),
        (arrow.array([1.5], arrow.float16()), 1.5),
        (arrow.array([[(1, "x"), (10, None)]], arrow.map_(arrow.int8(), arrow.string())), {"1": "x", "10": None}),
        (arrow.array([[(date(2024, 5, 1), 1)]], arrow.map_(arrow.date32(), arrow.int8())), {"2024-05-01": 1}),
        (arrow.array(["é"], arrow.string_view()), "é"),
        (arrow.array([[1, None]], arrow.list_view(arrow.int8())), [1, None]),
        (
            arrow.array([{"a": [["x"]]}], arrow.struct([("a", arrow.list_view(arrow.list_view(arrow.string())))])),
            {"a": [["x"]]},
        ),
    ],
)
def test_values_that_json_has_are_json(tmp_path: Path, column: Any, value: object) -> None:
    table = arrow.table({"c": column})
    library.write_table(table, tmp_path / "a.parquet")
    for path in (tmp_path / "a.parquet", write_arrow(tmp_path / "a.arrow", table)):
        (record,), _ = read(path)
        assert record.digest == exact("json", {"c": value})


def test_views_and_runs_are_their_values(tmp_path: Path) -> None:
    views = arrow.array([[1, 2], None, [], [3]], arrow.list_view(arrow.timestamp("ms")))
    runs = arrow.RunEndEncodedArray.from_arrays(arrow.array([3, 4], arrow.int32()), arrow.array(["x", None]))
    records, _ = read(write_arrow(tmp_path / "a.arrow", arrow.table({"l": views, "r": runs})))
    lists = [[{"$local": "1000000"}, {"$local": "2000000"}], None, [], [{"$local": "3000000"}]]
    kinds = ["typed", "json", "json", "typed"]
    expected = [
        exact(kind, {"l": one, "r": run}) for kind, one, run in zip(kinds, lists, ["x", "x", "x", None], strict=True)
    ]
    assert [one.digest for one in records] == expected


@pytest.mark.parametrize(
    ("column", "text"),
    [
        (arrow.array([Decimal("1.50")], arrow.decimal128(9, 2)), "1.5"),
        (arrow.array([Decimal("12345678901234567.89")], arrow.decimal128(30, 4)), "12345678901234567.89"),
        (arrow.array([math.nan]), ""),
        (arrow.array([math.inf]), "inf"),
        (arrow.array([date(2024, 5, 1)]), "2024-05-01"),
        (arrow.array([date(1969, 12, 31)], arrow.date64()), "1969-12-31"),
        (arrow.array([time(1, 2, 3)]), "01:02:03"),
        (arrow.array([datetime(2024, 5, 1, 1, 2, 3, 250_000)]), "2024-05-01 01:02:03.25"),  # noqa: DTZ001  that is the case
        (arrow.array([datetime(1960, 5, 1, 1, 2, 3, tzinfo=UTC)]), "1960-05-01 01:02:03+00:00"),
        (arrow.array([b"a text"]), "a text"),
    ],
)
def test_what_a_typed_value_says_is_what_programs_write_of_it(tmp_path: Path, column: Any, text: str) -> None:
    library.write_table(arrow.table({"c": column, "n": [1]}), tmp_path / "a.parquet")
    (record,), _ = read(tmp_path / "a.parquet")
    assert record.kind == "typed"
    assert digest_normal(record.meaning) == digest_normal({"c": text, "n": "1"})


def test_picture_in_a_column_says_its_digest(tmp_path: Path) -> None:
    image = {"bytes": b"\x89PNG\x00", "path": "1.png"}
    library.write_table(arrow.table({"image": [image], "t": [timedelta(seconds=1)]}), tmp_path / "a.parquet")
    (record,), _ = read(tmp_path / "a.parquet")
    digest = record_digest("bytes", b"\x89PNG\x00").hex()
    said = {"image": {"bytes": {"$sha256": digest}, "path": "1.png"}, "t": {"$duration": "1000000000"}}
    assert record.meaning == said


def test_places_that_pandas_kept_say_nothing_of_a_row(tmp_path: Path) -> None:
    library.write_table(arrow.table({"a": ["x"], "__index_level_0__": [7]}), tmp_path / "a.parquet")
    (record,), _ = read(tmp_path / "a.parquet")
    assert record.digest == exact("json", {"a": "x", "__index_level_0__": 7})
    assert record.meaning == {"a": "x"}


def test_names_in_a_json_column_are_no_types(tmp_path: Path) -> None:
    table = arrow.table({"j": extended(arrow.json_(), '{"$day": 1}'), "b": [b"x"]})
    (record,), _ = read(write_arrow(tmp_path / "a.arrow", table))
    assert record.digest == exact("typed", {"j": {"$$day": 1}, "b": {"$bytes": "eA=="}})


def test_times_of_int96_are_right_also_where_nanoseconds_do_not_reach(tmp_path: Path) -> None:
    times = [datetime(9999, 12, 31, tzinfo=UTC), datetime(2020, 1, 1, 1, 2, 3, 456_789, tzinfo=UTC), None]
    for name, column in (("plain", times), ("nested", [times, None]), ("inner", [{"a": one} for one in times])):
        near = [None if one is times[0] else one for one in times] if name == "plain" else None
        table = arrow.table({"t": column})
        library.write_table(table, tmp_path / "a.parquet", use_deprecated_int96_timestamps=True)
        library.write_table(table, tmp_path / "b.parquet")
        (old, notes), (new, _) = read(tmp_path / "a.parquet"), read(tmp_path / "b.parquet")
        strip = [one.meaning for one in new]
        assert json.dumps([one.meaning for one in old]) == json.dumps(strip).replace("+00:00", "")
        assert any("read to the microsecond" in note for note in notes.lines())
        if near is not None:
            library.write_table(arrow.table({"t": near}), tmp_path / "a.parquet", use_deprecated_int96_timestamps=True)
            assert not read(tmp_path / "a.parquet")[1].lines()


def measure(path: Path, **options: Any) -> DatasetMeasurement:
    return measure_dataset(path, path.parent / "x.index", options=ReadOptions(**options))


def test_arrow_files_streams_and_feather_are_the_rows_that_parquet_has(tmp_path: Path) -> None:
    rows = [{"id": number, "text": f"row {number}", "tags": ["a", None]} for number in range(2_500)]
    table = arrow.Table.from_pylist(rows)
    library.write_table(table, tmp_path / "a.parquet")
    write_arrow(tmp_path / "a.arrow", table)
    with arrow.ipc.new_stream(str(tmp_path / "b.arrow"), table.schema) as stream:
        stream.write_table(table, max_chunksize=700)
    feather.write_feather(table, str(tmp_path / "a.feather"), compression="zstd")
    for options in ({}, {"field": "id"}):
        root = measure(tmp_path / "a.parquet", **options).order_root
        for name in ("a.arrow", "b.arrow", "a.feather"):
            assert measure(tmp_path / name, **options).order_root == root
