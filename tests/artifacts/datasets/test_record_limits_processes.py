"""Deep, huge and dense records are refused or digested in bounded memory (D11)."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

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
resource.setrlimit(resource.RLIMIT_DATA, (3 << 30, 3 << 30))
try:
    print(measure_dataset(Path(sys.argv[1]), Path(sys.argv[1] + ".index"), execution=ExecutionOptions(jobs=1)).records)
except OperatingError as error:
    print(error.code)
print(int(re.search(r"VmHWM:\\s*(\\d+)", Path("/proc/self/status").read_text())[1]) >> 10)
"""


def measure(path: Path) -> tuple[str, int]:
    """Return a dataset's record count or error code, and the peak memory in MiB."""
    command = [sys.executable, "-c", _MEASURE, path]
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


@pytest.mark.parametrize(
    ("make", "expected"),
    [
        (lambda arrow: _make_list(arrow, arrow.nulls(2_000_000_000)), "DATA-16"),
        (lambda arrow: _make_list(arrow, arrow.repeat(True, 8_000_000)), "DATA-16"),
        (lambda arrow: _make_list(arrow, _repeat_text(arrow, 100_000, 1 << 20)), "DATA-16"),
        (lambda arrow: _repeat_text(arrow, 400, 1 << 20), "400"),
    ],
    ids=["nulls", "flags", "texts in a row", "texts in a batch"],
)
def test_arrow_values_are_measured_before_they_expand(make: Any, expected: str, tmp_path: Path) -> None:
    arrow = pytest.importorskip("pyarrow")
    batch = arrow.record_batch({"a": make(arrow)})
    with arrow.ipc.new_file(str(tmp_path / "a.arrow"), batch.schema) as file:
        file.write(batch)
    outcome, peak = measure(tmp_path / "a.arrow")
    assert outcome == expected
    assert peak < 300
