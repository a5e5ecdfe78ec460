"""A second run reads nothing where nothing has changed, and everything where anything has (D27)."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from glasslog.records import record_digest
from glasslog_lab import cache as cache_module
from glasslog_lab.cache import Cache
from glasslog_lab.datasets import index as index_module
from glasslog_lab.datasets import unchanged
from glasslog_lab.datasets.index import RecordsIndex
from glasslog_lab.datasets.measure import DatasetMeasured, Means, measure_dataset
from glasslog_lab.datasets.options import ReadOptions
from spread_data import blind


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A data set that counts as large, and as written long ago."""
    monkeypatch.setattr(cache_module, "SETTLED_NS", 0)
    monkeypatch.setattr(unchanged, "KEPT_BYTES_MIN", 0)
    folder = tmp_path / "data"
    folder.mkdir()
    for name in ("a.txt", "b.txt", "README"):
        (folder / name).write_text(name)
    return folder


def run(data: Path, **how: Any) -> tuple[DatasetMeasured, bool]:
    """Return what is measured with the cache, which must be what is measured without, and whether files were read."""
    counts, said, index = list[int](), list[str](), data.parent / "index"
    means = Means(cache=Cache(data.parent / "cache"), tell=said.append)
    measured = measure_dataset(data, index, on_read=counts.append, means=means, **how)
    assert measured == measure_dataset(data, data.parent / "other", **how)
    assert index.read_bytes() == (data.parent / "other").read_bytes()
    assert any("--no-cache" in line for line in said) == (not counts)
    return measured, bool(counts)


def rewrite(path: Path) -> None:
    """Give a file other bytes, and its old size and date."""
    before, content = path.stat(), bytearray(path.read_bytes())
    content[len(content) // 8] ^= 1
    while path.stat().st_ctime_ns == before.st_ctime_ns:
        path.write_bytes(content)
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


CHANGES: dict[str, Callable[[Path], object]] = {
    "content": lambda data: rewrite(data / "a.txt"),
    "document": lambda data: rewrite(data / "README"),
    "more": lambda data: (data / ".DS_Store").touch(),
    "fewer": lambda data: (data / "b.txt").unlink(),
    "name": lambda data: (data / "b.txt").rename(data / "c.txt"),
    "index": lambda data: rewrite(data.parent / "index"),
    "no index": lambda data: (data.parent / "index").unlink(),
    "record": lambda data: rewrite(next((data.parent / "cache").iterdir())),
    "shared cache": lambda data: next((data.parent / "cache").iterdir()).chmod(0o666),
}


@pytest.mark.parametrize("change", CHANGES)
def test_all_is_read_once_after_any_change(data: Path, change: str) -> None:
    assert [run(data)[1] for _ in range(2)] == [True, False]
    CHANGES[change](data)
    assert [run(data)[1] for _ in range(2)] == [True, False]


def test_other_options_secret_or_name_are_another_run(data: Path) -> None:
    ways: list[dict[str, Any]] = [{}, {"options": ReadOptions(format="lines")}, {"blinding": blind(0)}]
    assert [run(data, **how)[1] for how in [*ways, ways[2], {"blinding": blind(1)}, {}]] == [1, 1, 1, 0, 1, 1]
    assert run(data.rename(data.with_name("renamed")))[1]


def test_data_with_a_file_that_has_not_settled_is_not_recorded(data: Path) -> None:
    os.utime(data / "a.txt", ns=(4 * 10**18, 4 * 10**18))
    assert [run(data)[1] for _ in range(2)] == [True, True]
    assert not (data.parent / "cache").exists()


def test_record_is_private_and_tells_nothing_of_the_content(data: Path) -> None:
    run(data, blinding=blind(0))
    [record] = (data.parent / "cache").iterdir()
    assert record.stat().st_mode & 0o777 == 0o600
    told = (sha256(b"a.txt").digest(), record_digest("bytes", b"a.txt"), blind(0).secret)
    assert not any(one in record.read_bytes() for one in told)


@pytest.mark.parametrize("at_once", [1, 23, 24, 256, 4_096])
def test_list_of_files_is_canonical(data: Path, monkeypatch: pytest.MonkeyPatch, at_once: int) -> None:
    monkeypatch.setattr(index_module, "_FILES_AT_ONCE", at_once)
    for number in range(260):
        (data / f"{number}{'é' * (number % 100)}").write_bytes(b"x" * number)
    measured = measure_dataset(data, data.parent / "index")
    with RecordsIndex(data.parent / "index") as opened:
        assert opened.files() == opened.own_files() == list(measured.files)


def test_second_run_loads_no_reader(data: Path) -> None:
    program = """
import sys
from glasslog_cli.__main__ import run
from glasslog_lab import cache
from glasslog_lab.datasets import unchanged
cache.SETTLED_NS = unchanged.KEPT_BYTES_MIN = 0
assert run(["attest", "dataset", "data", "--source", "synthetic"]) == 0
print("glasslog_lab.datasets.reading" in sys.modules)
"""
    how: dict[str, Any] = {"cwd": data.parent, "env": os.environ | {"XDG_CACHE_HOME": str(data.parent / "cache")}}
    first, second = (subprocess.check_output([sys.executable, "-c", program], text=True, **how) for _ in range(2))
    assert first.endswith("True\n")
    assert second == first.removesuffix("True\n") + "False\n"
