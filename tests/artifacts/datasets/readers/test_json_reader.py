"""Files of JSON as programs write them: lines, an array, values one after another; never many taken silently as one."""

from __future__ import annotations

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement, measure_dataset
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_host.errors import OperatingError

ROWS: list[dict[str, Any]] = [{"id": number, "text": f"row {number}, é"} for number in range(3)]
LINES = "\n".join(map(json.dumps, ROWS))


def measure(path: Path, data: str | bytes, **options: Any) -> DatasetMeasurement:
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(data.encode() if isinstance(data, str) else data)
    return measure_dataset(path, path.parent.parent / "index", options=ReadOptions(**options))


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("a.json", json.dumps(ROWS)),
        ("a.json", json.dumps(ROWS, indent=2, ensure_ascii=False)),
        ("a.json", "\ufeff" + json.dumps(ROWS, indent=1)),
        ("a.json", json.dumps(ROWS).encode("utf-16")),
        ("a.json.gz", gzip.compress(json.dumps(ROWS).encode(), mtime=0)),
        ("a.json", json.dumps(ROWS)[:-1] + ",\n]"),
        ("a.jsonl", json.dumps(ROWS, indent=2)),
        ("a.json", LINES),
        ("a.txt", LINES),
        ("a.jsonl", LINES.replace("\n", ",\n")),
        ("a.jsonl", LINES.replace("\n", "\r")),
        ("a.json", LINES.replace("\n", "")),
        ("a.json", "\n".join(json.dumps(row, indent=1) for row in ROWS)),
    ],
)
def test_values_are_the_same_records_however_they_were_written(tmp_path: Path, name: str, data: str | bytes) -> None:
    root = measure(tmp_path / "lines" / "a.jsonl", LINES).records_root
    measured = measure(tmp_path / "other" / name, data)
    assert (measured.records, measured.records_root) == (3, root)


def test_long_array_is_read_in_pieces(tmp_path: Path) -> None:
    numbers = [number * 1.5 for number in range(10_000)]
    assert measure(tmp_path / "a" / "a.json", json.dumps(numbers)).records == 10_000
    text = json.dumps([{"text": "x" * 300_000}] * 9)
    assert (measured := measure(tmp_path / "a" / "a.json", text)).records == 9
    assert measured.distinct == 1


@pytest.mark.parametrize(
    ("text", "fact"),
    [
        ('{"version": 1, "data": [{"id": 1}, {"id": 2}]}', "with its records in 'data'"),
        ('{"id": {"0": 1, "1": 2}, "text": {"0": "a", "1": "b"}}', "with its records in 'id'"),
        ('{"0": {"id": 1}, "1": {"id": 2}}', "with its records in '0'"),
        ('{"columns": ["id"], "index": [0], "data": [[1]]}', "with its records in 'data'"),
        ('[{"id": 1},\n {"id":}]', "line 2 is not JSON"),
        ('[{"id": 1}\n {"id": 2}]', "line 2: an array's elements lack a comma"),
        ('[{"id": 1},\n', "line 2: the file ends before its JSON array is closed"),
        ('[{"id": 1},\n{"id": 2}]\nx', "line 3: extra content follows the array"),
        ('[{"id": 1},\n {"id": NaN}]', "line 2 holds NaN"),
    ],
)
def test_json_that_holds_its_records_otherwise_is_refused_with_the_cause(tmp_path: Path, text: str, fact: str) -> None:
    with pytest.raises(OperatingError) as caught:
        measure(tmp_path / "a" / "a.json", text)
    assert fact in str(caught.value)


def test_document_is_one_record_and_said_to_be(tmp_path: Path) -> None:
    measured = measure(tmp_path / "a" / "a.json", '{"title": "x", "tags": ["a", "b"]}')
    assert (measured.records, measured.record_form) == (1, "file:bytes")
    assert "one record" in " ".join(measured.notes)
    line = measure(tmp_path / "a" / "b.jsonl", json.dumps(ROWS))
    assert line.records == 1
    assert "its only line is a JSON array and counts as one record" in " ".join(line.notes)


def test_line_that_is_no_json_is_shown(tmp_path: Path) -> None:
    with pytest.raises(OperatingError, match="line 1 is not JSON: it begins with '// made"):
        measure(tmp_path / "a" / "a.jsonl", f"// made by hand\n{LINES}")


def test_lines_are_text_in_every_encoding_that_has_a_mark(tmp_path: Path) -> None:
    root = measure(tmp_path / "a" / "a.txt", "one\ntwo é\n", format="lines").records_root
    for name, data, note in (
        ("b", "one\r\ntwo é\r\n".encode("utf-16"), "its lines are text, read as utf-16"),
        ("c", "one\rtwo é\r".encode(), "its lines end with CR"),
    ):
        measured = measure(tmp_path / name / "a.txt", data, format="lines")
        assert measured.records_root == root
        assert note in measured.notes[-1]
