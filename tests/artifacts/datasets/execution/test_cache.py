"""A second run reads nothing where nothing has changed, and everything where anything has (D27)."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from glasslog.records import record_digest
from glasslog_artifacts.datasets import dataset_digests
from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement, measure_dataset
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.index import index_file as index_module
from glasslog_artifacts.datasets.index.index_file import RecordsIndex
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.files import digest_cache as cache_module
from glasslog_artifacts.files import file_listing
from glasslog_artifacts.files.digest_cache import Cache
from glasslog_cli.__main__ import run as run_command
from support.chunked_datasets import blind


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A data set that counts as large, and as written long ago."""
    monkeypatch.setattr(cache_module, "SETTLED_NS", 0)
    monkeypatch.setattr(dataset_digests, "KEPT_BYTES_MIN", 0)
    monkeypatch.setattr(dataset_digests, "list_trusted_devices", lambda: {tmp_path.stat().st_dev})
    folder = tmp_path / "data"
    monkeypatch.setattr(file_listing, "_BATCH_FILES", 2)
    (folder / "below").mkdir(parents=True)
    for name in ("a.txt", "b.txt", "README", "below/c.txt"):
        (folder / name).write_text(name)
    (folder / "link.txt").symlink_to("below/c.txt")
    return folder


def run(data: Path, **how: Any) -> tuple[DatasetMeasurement, bool]:
    """Return what is measured with the cache, which must be what is measured without, and whether files were read."""
    counts, said, index = list[int](), list[str](), data.parent / "index"
    means = ExecutionOptions(cache=Cache(data.parent / "cache"), report=said.append)
    measured = measure_dataset(data, index, on_read=counts.append, execution=means, **how)
    assert replace(measured, files=tuple(measured.files)) == measure_dataset(data, data.parent / "other", **how)
    assert index.read_bytes() == (data.parent / "other").read_bytes()
    assert any("--no-cache" in line for line in said) == (not counts)
    return measured, bool(counts)


def test_files_on_an_untrusted_file_system_are_always_read(data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert [run(data)[1], run(data)[1]] == [True, False]
    monkeypatch.setattr(dataset_digests, "list_trusted_devices", set[int])
    assert [run(data)[1], run(data)[1]] == [True, True]


def rewrite(path: Path) -> None:
    """Give a file other bytes, and its old size and date."""
    before, content = path.stat(), bytearray(path.read_bytes())
    content[len(content) // 8] ^= 1
    while path.stat().st_ctime_ns == before.st_ctime_ns:
        path.write_bytes(content)
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def relink(link: Path, target: Path) -> None:
    link.unlink()
    link.symlink_to(target)


CHANGES: dict[str, Callable[[Path], object]] = {
    "content": lambda data: rewrite(data / "a.txt"),
    "document": lambda data: rewrite(data / "README"),
    "more": lambda data: (data / ".DS_Store").touch(),
    "fewer": lambda data: (data / "b.txt").unlink(),
    "name": lambda data: (data / "b.txt").rename(data / "c.txt"),
    "below": lambda data: rewrite(data / "below" / "c.txt"),
    "folder's name": lambda data: relink(data / "link.txt", (data / "below").rename(data / "deep") / "c.txt"),
    "link": lambda data: relink(data / "link.txt", data / "a.txt"),
    "link's name": lambda data: (data / "link.txt").rename(data / "other.txt"),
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


def test_file_that_has_not_settled_is_not_recorded_over_an_earlier_record(data: Path) -> None:
    assert [run(data)[1] for _ in range(2)] == [True, False]
    os.utime(data / "a.txt", ns=(4 * 10**18, 4 * 10**18))
    assert [run(data)[1] for _ in range(2)] == [True, True]


def test_order_in_which_the_system_lists_files_is_no_change(data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert run(data)[1]
    scandir = os.scandir
    monkeypatch.setattr(os, "scandir", lambda folder: nullcontext([*scandir(folder)][::-1]))
    means = ExecutionOptions(cache=Cache(data.parent / "cache"))
    measure_dataset(data, data.parent / "index", on_read=lambda _count: pytest.fail("a file is read"), execution=means)


@pytest.mark.extended
@pytest.mark.parametrize("how", [[], ["--plain"]])
@pytest.mark.parametrize("index", ["index", "data/index", "data/below/index"])
def test_second_run_states_the_same_and_mends_its_list_of_files(
    data: Path, index: str, how: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def attest() -> tuple[str, bool]:
        assert run_command(["attest", "dataset", "data", "--index", index, "--source", "synthetic", *how]) == 0
        said = capsys.readouterr()
        assert sha256(listed.read_bytes()).hexdigest() in said.out
        return said.out, "none was read" in said.err

    monkeypatch.chdir(data.parent)
    monkeypatch.setenv("XDG_CACHE_HOME", str(data.parent / "cache"))
    for number in range(300):
        (data / f"{number}.txt").write_text(str(number))
    listed = Path(f"{index}.files")
    statement, was_known = attest()
    written = listed.stat().st_ino
    assert (was_known, attest(), listed.stat().st_ino) == (False, (statement, True), written)
    for spoil in (rewrite, Path.unlink):
        spoil(listed)
        assert attest() == (statement, True)


@pytest.mark.skipif(shutil.which("sha256sum") is None, reason="there is no sha256sum")
def test_no_name_can_add_a_line_to_the_list_of_files(data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(data.parent)
    for name in (f"x\n{'0' * 64}  never there", "cr\r", "back\\n", "both\\\n\r", " blank ", "line\u2028end"):
        (data / name).write_text(name)
    assert run_command(["attest", "dataset", "data", "--source", "synthetic", "--no-cache"]) == 0
    names = sorted(str(path.relative_to(data)) for path in data.rglob("*") if path.is_file())
    theirs = subprocess.check_output(["sha256sum", *names], cwd=data)
    if b"\r" in theirs:
        pytest.skip("this sha256sum is older than coreutils 9, and leaves a carriage return as it is")
    assert Path("data.records.files").read_bytes().partition(b"\n")[2] == theirs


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
        own = opened.own_files(len(measured.files))
        assert opened.files() == list(own) == list(measured.files)
    assert (own[-1], own[1:3]) == (measured.files[-1], measured.files[1:3])


@pytest.mark.extended
def test_second_run_loads_no_reader(data: Path) -> None:
    program = """
import sys
from glasslog_cli.__main__ import run
from glasslog_artifacts.files import digest_cache as cache
from glasslog_artifacts.datasets import dataset_digests as measure
cache.SETTLED_NS = measure.KEPT_BYTES_MIN = 0
assert run(["attest", "dataset", "data", "--source", "synthetic"]) == 0
print("glasslog_artifacts.datasets.readers.dispatch" in sys.modules)
"""
    how: dict[str, Any] = {"cwd": data.parent, "env": os.environ | {"XDG_CACHE_HOME": str(data.parent / "cache")}}
    first, second = (subprocess.check_output([sys.executable, "-c", program], text=True, **how) for _ in range(2))
    assert first.endswith("True\n")
    assert second == first.removesuffix("True\n") + "False\n"
