"""Deep, huge and dense records are refused or digested in bounded memory (D11)."""

from __future__ import annotations

import gzip
import subprocess
import sys
from collections.abc import Callable
from compression import zstd
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from support.waiting import PATIENCE

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads the peak memory from /proc")

# The limit is a safety net. The tests assert the peak of resident memory, because pyarrow reserves more than it uses.
_MEASURE = """
import re, resource, sys
from pathlib import Path
from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_host.errors import OperatingError
resource.setrlimit(resource.RLIMIT_DATA, (int(sys.argv[2]),) * 2)
try:
    print(measure_dataset(Path(sys.argv[1]), Path(sys.argv[1] + ".index"), execution=ExecutionOptions(jobs=1)).records)
except OperatingError as error:
    print(error.code)
print(int(re.search(r"VmHWM:\\s*(\\d+)", Path("/proc/self/status").read_text())[1]) >> 10)
"""


def measure(path: Path, memory_max: int = 3 << 30) -> tuple[str, int]:
    """Return a dataset's record count or error code, and the peak memory in MiB."""
    command = [sys.executable, "-c", _MEASURE, path, str(memory_max)]
    outcome, peak = subprocess.run(command, capture_output=True, check=True, text=True, timeout=PATIENCE).stdout.split()
    return outcome, int(peak)


REFUSED: dict[str, Callable[[], bytes]] = {
    "deep.jsonl": lambda: b"1\n" + b"[" * 900_000,
    "deep.json": lambda: b"[\n" + b'{"a":' * 3_000_000,
    "huge.jsonl": lambda: b'1\n"' + b"a" * (64 << 20),
    "huge.json": lambda: b'[\n"' + b"a" * (64 << 20),
    "huge.csv": lambda: b"id,text\n1,a\n2," + b"a" * (64 << 20),
    "dense.jsonl": lambda: b"1\n[" + b"{}," * 5_000_000 + b"1]\n",
    "dense.json": lambda: b"[\n[" + b"{}," * 5_000_000 + b"1]]\n",
    "escaped.csv": lambda: b"id,text\n1,a\n2," + b"\x02" * 16_000_000,
}


@pytest.mark.parametrize("name", REFUSED)
def test_a_record_beyond_a_limit_is_refused(name: str, tmp_path: Path) -> None:
    (tmp_path / name).write_bytes(REFUSED[name]())
    outcome, peak = measure(tmp_path / name)
    assert outcome == "DATA-16"
    assert peak < (600 if name == "escaped.csv" else 300)  # its JSON has 96 MB


ACCEPTED: dict[str, Callable[[], bytes]] = {
    "numbers": lambda: b"[" + b"1.5," * 999_000 + b"1]",
    "shapes": lambda: b"[" + b"".join(b'{"%d":""},' % at for at in range(200_000)) + b"1]",
    "spaces": lambda: b'"' + b"a  " * 5_000_000 + b'"',
    "nested": lambda: b"[" * 128 + b'"' + b"a" * 8_000_000 + b'"' + b"]" * 128,
}


@pytest.mark.parametrize("name", ACCEPTED)
def test_a_record_near_a_limit_is_digested(name: str, tmp_path: Path) -> None:
    (tmp_path / "a.jsonl").write_bytes(b"1\n" + ACCEPTED[name]())
    outcome, peak = measure(tmp_path / "a.jsonl")
    assert outcome == "2"
    assert peak < 500


def _make_list(arrow: Any, items: Any) -> Any:
    return arrow.ListArray.from_arrays([0, len(items)], items)


def _repeat_text(arrow: Any, count: int, size: int) -> Any:
    return arrow.DictionaryArray.from_arrays(arrow.array([0] * count, arrow.int8()), ["a" * size])


def _repeat_in_run(arrow: Any, count: int, value: Any) -> Any:
    return arrow.RunEndEncodedArray.from_arrays([count], [value])


def _repeat_list(arrow: Any, count: int, size: int) -> Any:
    return arrow.ListViewArray.from_arrays([0] * count, [size] * count, arrow.repeat(0, size))


def _repeat_entry(arrow: Any, count: int, entry: Any) -> Any:
    return arrow.DictionaryArray.from_arrays(np.zeros(count, np.int8), entry)


def _make_map(arrow: Any, count: int, key: str) -> Any:
    maps = arrow.array([[(key, 1)]], arrow.map_(arrow.string(), arrow.int8()))
    return arrow.ListViewArray.from_arrays([0] * count, [1] * count, maps)


_MIB = "a" * (1 << 20)
# A column and its outcome. Each takes gigabytes, or minutes, if it is decoded before it is measured.
ARROW: dict[str, tuple[Callable[[Any], Any], str]] = {
    "nulls": (lambda arrow: _make_list(arrow, arrow.nulls(2_000_000_000)), "DATA-16"),
    "flags": (lambda arrow: _make_list(arrow, arrow.repeat(True, 8_000_000)), "DATA-16"),
    "numbers": (lambda arrow: _make_list(arrow, arrow.array(np.full(5_000_000, 0.123456))), "DATA-16"),
    "texts in a row": (lambda arrow: _make_list(arrow, _repeat_text(arrow, 100_000, 1 << 20)), "DATA-16"),
    "texts in a batch": (lambda arrow: _repeat_text(arrow, 150, 1 << 20), "150"),
    "run in a row": (lambda arrow: _make_list(arrow, _repeat_in_run(arrow, 1_500, _MIB)), "DATA-16"),
    "run in a batch": (lambda arrow: _repeat_in_run(arrow, 150, _MIB), "150"),
    "run of rows": (lambda arrow: _repeat_in_run(arrow, 2_000_000_000, 1), "DATA-21"),
    "views": (lambda arrow: _make_list(arrow, _repeat_list(arrow, 5_000, 100_000)), "DATA-16"),
    "entries": (lambda arrow: _make_list(arrow, _repeat_entry(arrow, 5_000, arrow.array([[_MIB]]))), "DATA-16"),
    "keys": (lambda arrow: _make_list(arrow, _make_map(arrow, 5_000, _MIB)), "DATA-16"),
    "names": (lambda arrow: _make_list(arrow, arrow.StructArray.from_arrays([arrow.nulls(5_000)], [_MIB])), "DATA-16"),
    "zeros": (lambda arrow: arrow.array(np.zeros(50_000_000, np.int64)), "DATA-21"),
}


@pytest.mark.parametrize("name", ARROW)
def test_arrow_values_are_measured_before_they_expand(name: str, tmp_path: Path) -> None:
    arrow = pytest.importorskip("pyarrow")
    make, expected = ARROW[name]
    batch = arrow.record_batch({"a": make(arrow)})
    options = arrow.ipc.IpcWriteOptions(compression="zstd" if name == "zeros" else None)
    with arrow.ipc.new_file(str(tmp_path / "a.arrow"), batch.schema, options=options) as file:
        file.write(batch)
    outcome, peak = measure(tmp_path / "a.arrow")
    assert outcome == expected
    assert peak < 300


PARQUET: dict[str, tuple[Callable[[Any], Any], str]] = {
    "numbers": (lambda arrow: _make_list(arrow, arrow.array(np.full(5_000_000, 0.123456))), "DATA-16"),
    "zeros": (lambda arrow: _make_list(arrow, arrow.array(np.zeros(30_000_000, np.int64))), "DATA-21"),
    "nulls": (lambda arrow: _make_list(arrow, arrow.nulls(60_000_000)), "DATA-16"),
    "texts in a row": (lambda arrow: _make_list(arrow, _repeat_text(arrow, 1_500, 1 << 20)), "DATA-21"),
    "texts in a batch": (lambda arrow: _repeat_text(arrow, 1_000, 1 << 20), "DATA-21"),
}


@pytest.mark.parametrize("name", PARQUET)
def test_parquet_values_are_measured_before_they_expand(name: str, tmp_path: Path) -> None:
    arrow = pytest.importorskip("pyarrow")
    make, expected = PARQUET[name]
    write_table = pytest.importorskip("pyarrow.parquet").write_table
    write_table(arrow.table({"a": make(arrow)}), tmp_path / "a.parquet", store_schema=False, compression="zstd")
    outcome, peak = measure(tmp_path / "a.parquet")
    assert outcome == expected
    assert peak < 300


@pytest.mark.extended
def test_a_row_of_millions_of_short_numbers_is_digested(tmp_path: Path) -> None:
    arrow = pytest.importorskip("pyarrow")
    table = arrow.table({"a": _make_list(arrow, arrow.array(np.zeros(8_000_000, np.int8)))})
    pytest.importorskip("pyarrow.parquet").write_table(table, tmp_path / "a.parquet")
    outcome, peak = measure(tmp_path / "a.parquet")
    assert outcome == "1"
    assert peak < 600


@pytest.mark.extended
def test_texts_that_pyarrow_expands_at_once_are_refused_under_a_cap(tmp_path: Path) -> None:
    arrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    rows = arrow.table({"text": ["x" * (4 << 20)] * 16})
    options = {"use_dictionary": False, "column_encoding": "DELTA_BYTE_ARRAY", "write_statistics": False}
    options["data_page_size"] = 1 << 30  # each page begins with a whole text
    parquet.write_table(arrow.concat_tables([rows] * 24), tmp_path / "a.parquet", compression="zstd", **options)
    assert measure(tmp_path / "a.parquet", memory_max=800 << 20)[0] == "DATA-16"


def test_a_long_column_name_is_not_repeated_in_memory(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_bytes(b"id," + b"n" * 200_000 + b"\n" + b"1,2\n" * 1_000)
    outcome, peak = measure(tmp_path / "a.csv")
    assert outcome == "1000"
    assert peak < 200


@pytest.mark.parametrize(("name", "compress"), [("a.jsonl.gz", gzip.compress), ("a.jsonl.zst", zstd.compress)])
def test_a_bomb_is_refused_before_its_records_are_read(name: str, compress: Any, tmp_path: Path) -> None:
    """The second line is not JSON, and would be reported if any record were read."""
    (tmp_path / name).write_bytes(compress(b"1\n?\n") + compress(b"1\n" * (1 << 19)) * 100)
    outcome, peak = measure(tmp_path / name)
    assert outcome == "DATA-21"
    assert peak < 200
