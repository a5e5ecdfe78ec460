"""A pass that was stopped goes on from what it did, and trusts none of that where anything has changed (D25)."""

from __future__ import annotations

import errno
import json
import os
import stat
from collections.abc import Callable
from hashlib import md5
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_artifacts.datasets.execution import resume
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.execution.scheduler import TaskResult
from glasslog_artifacts.datasets.index import sorting
from glasslog_host.files.locks import hold_lock
from glasslog_lab.formats.croissant_input import open_croissant
from support.chunked_datasets import make_lines, measure_all, shrink, write_folder

_ANEW = "starting over instead of resuming an earlier run: "


class Runs:
    """Passes over one data set, of which it is counted how many records each keyed."""

    def __init__(self, path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.path, self.left = path, path.parent / "index.partial"
        self.keyed, self.said, self.most = 0, list[str](), float("inf")
        take = resume.WorkFolder.take

        def count(work: resume.WorkFolder, stretch: TaskResult) -> None:
            take(work, stretch)
            self.keyed += stretch.records
            if self.keyed >= self.most:
                raise KeyboardInterrupt

        monkeypatch.setattr(resume.WorkFolder, "take", count)

    def finish(self, **options: Any) -> object:
        self.keyed, self.said = 0, []
        found = measure_all(
            self.path, ExecutionOptions(jobs=1, report=self.said.append), **{"secret": None, "normal": False} | options
        )
        assert not self.left.exists()
        return found

    def stop(self, after: int, **options: Any) -> int:
        self.most = after
        with pytest.raises(KeyboardInterrupt):
            self.finish(**options)
        self.most = float("inf")
        assert self.said[-1] == f"progress is saved in {self.left}: run the same command to resume"
        return self.keyed


@pytest.fixture
def runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Runs:
    shrink(monkeypatch)
    return Runs(write_folder(tmp_path / "data"), monkeypatch)


@pytest.mark.extended
def test_pass_that_is_stopped_again_and_again_keys_each_record_once(runs: Runs) -> None:
    options = {"secret": 0, "normal": True, "overlap": True}
    expected, total = runs.finish(**options), runs.keyed
    done = 0
    while total - done > 330:  # no stretch has more
        done += runs.stop(100, **options)
    assert runs.finish(**options) == expected
    assert (runs.said, runs.keyed) == ([f"resuming an earlier run, which digested {done} records"], total - done)


def test_pass_that_fails_while_it_sorts_keys_nothing_again(runs: Runs, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorting, "RUN_KEYS", 100)
    expected = runs.finish(order=False)
    refusal = measure_all(
        runs.path, ExecutionOptions(jobs=1), secret=None, normal=False, order=False, tmp=runs.path / "absent"
    )
    assert str(refusal).startswith("FILE-08 cannot write a temporary file")
    assert (runs.finish(order=False), runs.keyed) == (expected, 0)


def test_parquet_goes_on_within_a_file_only_if_all_of_it_is_the_same(runs: Runs) -> None:
    arrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    runs.path = runs.path.parent / "a.parquet"
    texts = [f"{at:01200}" for at in range(4_000)]
    parquet.write_table(arrow.table({"text": texts}), runs.path, compression="none", use_dictionary=False)
    expected, done = runs.finish(), runs.stop(1)
    assert (runs.finish(), runs.keyed) == (expected, 4_000 - done)
    assert runs.stop(1) < 4_000
    change_unseen(runs.path, texts[5].encode(), texts[6].encode())
    assert runs.finish() != expected
    assert (runs.keyed, runs.said) == (4_000, [_ANEW + "'a.parquet' has changed"])


def change_unseen(path: Path, old: bytes = b"fox", new: bytes = b"cat") -> None:
    """Change a file, but neither its size nor its date."""
    before = path.stat()
    path.write_bytes(path.read_bytes().replace(old, new, 1))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def append(path: Path) -> None:
    path.write_bytes(path.read_bytes() + b"\n1\n")


@pytest.mark.parametrize(
    ("change", "name", "named"),
    [
        (change_unseen, "a07.jsonl", "a07.jsonl"),
        (change_unseen, "b.jsonl", "b.jsonl"),
        (append, "b.jsonl", "b.jsonl"),
        (Path.unlink, "a07.jsonl", "a07.jsonl"),
        (Path.unlink, "b.jsonl", "b.jsonl"),
        (Path.touch, "a075.jsonl", "a08.jsonl"),
    ],
)
def test_work_on_a_changed_file_is_done_again(
    runs: Runs, change: Callable[[Path], object], name: str, named: str
) -> None:
    runs.stop(350)
    change(runs.path / name)
    found, said = runs.finish(), runs.said
    assert said[0].startswith("resuming")
    assert said[0].endswith(f"the rest of that run's work is repeated: '{named}' has changed")
    assert found == runs.finish()


@pytest.mark.parametrize(
    "other", [{"secret": 1}, {"secret": None}, {"field": "text"}, {"normal": True}, {"overlap": True}, {}]
)
def test_work_of_other_options_secret_or_software_is_not_taken(
    runs: Runs, other: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    runs.path /= "e.jsonl"
    runs.left = runs.path.parent / "index.partial"
    runs.stop(1, secret=0)
    if not other:
        monkeypatch.setattr("glasslog_artifacts.datasets.software_versions._digest_files", lambda *_: "changed")
    runs.finish(**{"secret": 0} | other)
    assert runs.said == [_ANEW + "its options, secret or software differ, or its journal is damaged"]
    assert runs.keyed == 100


@pytest.mark.parametrize("name", ["journal", "exact"])
@pytest.mark.parametrize("damage", ["cut", "changed", "longer", "gone"])
def test_torn_leftovers_are_taken_as_far_as_they_are_whole(runs: Runs, name: str, damage: str) -> None:
    expected, total, done = runs.finish(), runs.keyed, runs.stop(400)
    data = (runs.left / name).read_bytes()
    half = len(data) // 2
    torn = {"cut": data[:half], "changed": data[:half] + bytes(9) + data[half + 9 :], "longer": data + data[:half]}
    (runs.left / name).write_bytes(torn.get(damage, b""))
    assert runs.finish() == expected
    taken = total - runs.keyed
    assert taken == done if damage == "longer" else taken < done
    assert taken > 0 or damage == "gone"


@pytest.mark.extended
def test_leftovers_are_private_and_no_part_of_the_data_set(runs: Runs) -> None:
    index = runs.path / "index"
    expected = measure_dataset(runs.path, index)
    runs.most, runs.keyed = 100, 0
    with pytest.raises(KeyboardInterrupt):
        measure_dataset(runs.path, index)
    left = runs.path / "index.partial"
    assert stat.S_IMODE(left.stat().st_mode) == 0o700
    assert {stat.S_IMODE(one.stat().st_mode) for one in left.iterdir() if one.stat().st_size} == {0o600}
    runs.most = float("inf")
    assert measure_dataset(runs.path, index) == expected


def test_leftovers_that_others_could_write_are_not_taken(runs: Runs) -> None:
    expected, total = runs.finish(), runs.keyed
    runs.stop(350)
    runs.left.chmod(0o777)
    assert (runs.finish(), runs.keyed) == (expected, total)
    runs.left.write_bytes(b"a file in place of the folder")
    assert runs.finish() == expected


def test_second_command_does_not_touch_the_work_of_the_first(runs: Runs) -> None:
    done = runs.stop(350)
    with hold_lock(runs.left / "lock", wait=False):
        assert "another command is using it" in str(measure_all(runs.path, ExecutionOptions(), secret=None))
    runs.finish()
    assert runs.said == [f"resuming an earlier run, which digested {done} records"]


def test_file_system_without_locks_does(runs: Runs, monkeypatch: pytest.MonkeyPatch) -> None:
    expected = runs.finish()
    monkeypatch.setattr("fcntl.flock", Mock(side_effect=OSError(errno.ENOSYS, "not implemented")))
    assert runs.finish() == expected


def test_declared_md5_of_a_file_that_was_done_is_still_checked(runs: Runs) -> None:
    folder = runs.path.parent / "described"
    folder.mkdir()
    data = b"".join(make_lines(300))
    files = [
        {"@type": "cr:FileObject", "@id": name, "contentUrl": name, "md5": md5(data, usedforsecurity=False).hexdigest()}
        for name in ("a.jsonl", "b.jsonl")
    ]
    for name in ("a.jsonl", "b.jsonl"):
        (folder / name).write_bytes(data)
    described = folder / "croissant.json"
    described.write_text(json.dumps({"@type": "sc:Dataset", "name": "x", "distribution": files}))
    runs.most = 400
    with pytest.raises(KeyboardInterrupt):
        measure_dataset(folder, folder.parent / "index", croissant=open_croissant(described))
    runs.most = float("inf")
    measured = measure_dataset(folder, folder.parent / "index", croissant=open_croissant(described))
    assert ([one.checked.name for one in measured.declared], runs.keyed) == (["VERIFIED_MD5"] * 2, 600)
