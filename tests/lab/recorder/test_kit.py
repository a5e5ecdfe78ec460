"""Replay kits and checkpoint files, as an examiner receives them (specs/protocol/custody.md, C17)."""

from __future__ import annotations

import os
import re
import shutil
import sys
import threading
import zipfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from blake3 import blake3

from glasslog.custody import RunStart
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Recorder, checkpoint_files
from glasslog_lab.recorder.checkpoint_files import FileDigest, commit_checkpoint, find_checkpoint, stage_checkpoint
from glasslog_lab.recorder.environment import KIT
from glasslog_lab.recorder.kit import Kit, kit_path, read_kit, write_kit
from glasslog_lab.recorder.replay.kit_staging import stage_kit
from support.command_line import run_cli
from support.waiting import PATIENCE

ROWS = b'{"text": "one"}\n'
DATA = FileDigest(len(ROWS), blake3(ROWS).hexdigest())
SAMPLE = Kit(
    "00" * 32,
    ("/lab/venv/bin/python3", "train.py", "--data=/data/rows.jsonl", "/lab/out"),
    "/lab/project",
    "/lab/venv/bin/python3",
    ("/lab/project",),
    {"/lab/project/train.py": b"print(1)\n"},
    {"/data/rows.jsonl": DATA},
    {"torch": "2.0"},
    {"PYTHONHASHSEED": "0"},
    (3, 1),
)


def start_with(kit: Kit) -> RunStart:
    return Recorder("unused", environment={KIT: kit.digest}).start


def store(kit: Kit, folder: Path) -> Path:
    write_kit(kit, folder / "run.journal")
    return kit_path(folder / "run.journal")


def replace_with_link(path: Path) -> None:
    path.symlink_to(path.rename(path.parents[4] / "elsewhere"))


def test_a_kit_is_private_and_reads_back(tmp_path: Path) -> None:
    folder = store(SAMPLE, tmp_path)
    assert read_kit(folder, start_with(SAMPLE)) == SAMPLE
    assert folder.stat().st_mode & 0o077 == 0
    with pytest.raises(OperatingError, match="REPLAY-04 the run commits to no kit"):
        read_kit(folder, Recorder("unused").start)
    with pytest.raises(OperatingError, match=r"REPLAY-04 .* has another digest"):
        read_kit(folder, start_with(replace(SAMPLE, salt="01" * 32)))


@pytest.mark.parametrize(
    ("change", "fact"),
    [
        (lambda path: path.write_bytes(b"print(2)\n"), "train.py' was changed"),
        (lambda path: path.write_bytes(b"print(1)\n\n"), "train.py' was changed"),
        (lambda path: path.write_bytes(b"print(1)"), "train.py' was changed"),
        (lambda path: path.unlink(), "train.py' is missing"),
        (lambda path: path.with_name("torch.py").touch(), "torch.py' was added"),
        (replace_with_link, "train.py' is a link"),
        (lambda path: (path.unlink(), os.mkfifo(path)), "special file"),
        (lambda path: (path.parents[3] / "kit.json").write_bytes(SAMPLE.manifest + b" "), "another digest"),
        (lambda path: (path.parents[3] / "kit.json").unlink(), "there is no kit"),
    ],
)
def test_any_change_to_a_kit_is_refused(tmp_path: Path, change: Callable[[Path], object], fact: str) -> None:
    folder = store(SAMPLE, tmp_path)
    change(folder / "files/lab/project/train.py")
    with pytest.raises(OperatingError, match=f"REPLAY-04 .*{fact}"):
        read_kit(folder, start_with(SAMPLE))


@pytest.mark.parametrize(
    "fields",
    [
        {"files": {"/../outside.py": b""}},
        {"inputs": {"/data/../../x": DATA}},
        {"inputs": {"//x": DATA}},
        {"cwd": "relative"},
        {"search": ("/a/./b",)},
        {"environment": {"LD_PRELOAD": "x"}},
        {"command": ()},
        {"command": ("a\0",)},
        {"threads": (1,)},
        {"versions": []},
    ],
)
def test_a_malformed_kit_is_refused_although_the_run_commits_to_it(tmp_path: Path, fields: dict[str, Any]) -> None:
    kit, folder = replace(SAMPLE, **fields), store(SAMPLE, tmp_path)
    (folder / "kit.json").write_bytes(kit.manifest)
    with pytest.raises(OperatingError, match=r"REPLAY-04 .* cannot be used"):
        read_kit(folder, start_with(kit))


def test_inputs_are_found_by_content_and_the_command_follows_them(tmp_path: Path) -> None:
    given = tmp_path / "given"
    given.mkdir()
    (given / "rows.jsonl").write_bytes(ROWS.upper())
    with pytest.raises(OperatingError, match=r"REPLAY-05 the run read '/data/rows.jsonl'"):
        stage_kit(SAMPLE, [given], tmp_path / "refused")
    (given / "renamed").write_bytes(ROWS)
    staged = stage_kit(SAMPLE, [given], tmp_path / "scratch")
    root = tmp_path / "scratch/root"
    assert staged.command == (sys.executable, "train.py", f"--data={root}/data/rows.jsonl", f"{root}/lab/out")
    assert (root / "data/rows.jsonl").read_bytes() == ROWS
    assert (staged.cwd / "train.py").read_bytes() == b"print(1)\n"
    assert staged.readable == (given / "renamed",)
    assert (staged.environment["OMP_NUM_THREADS"], staged.environment["PYTHONHASHSEED"]) == ("3", "0")


def test_a_path_in_a_kit_does_not_select_the_examiners_file(tmp_path: Path) -> None:
    (tmp_path / "own").write_bytes(ROWS)
    with pytest.raises(OperatingError, match="REPLAY-05"):
        stage_kit(replace(SAMPLE, inputs={str(tmp_path / "own"): DATA}), [], tmp_path / "scratch")


def test_an_input_without_a_digest_needs_its_name_and_size_and_is_reported(tmp_path: Path) -> None:
    kit = replace(SAMPLE, inputs={"/data/rows.jsonl": FileDigest(len(ROWS), None)})
    (tmp_path / "other").write_bytes(ROWS)
    with pytest.raises(OperatingError, match="REPLAY-05"):
        stage_kit(kit, [tmp_path / "other"], tmp_path / "refused")
    given = (tmp_path / "other").rename(tmp_path / "rows.jsonl")
    assert stage_kit(kit, [given], tmp_path / "scratch").readable == (given,)
    assert kit.unbound == ("/data/rows.jsonl",)


def save(folder: Path, **options: Any) -> tuple[Path, bytes | None]:
    (folder / "out/checkpoint-1/shards").mkdir(parents=True, exist_ok=True)
    (folder / "out/checkpoint-1/shards/optimizer.pt").write_bytes(b"moments")
    with Recorder(folder / "records", strict=True, **options).begin(bytes(32)) as recorder:
        recorder.step(b"\1" * 32)
        root = commit_checkpoint(recorder, folder / "out/checkpoint-1")
    assert recorder.path is not None
    return recorder.path, root


@pytest.mark.parametrize(
    ("change", "fact"),
    [
        (lambda path: path.write_bytes(b"momenta"), "'shards/optimizer.pt' was changed"),
        (lambda path: path.unlink(), "'shards/optimizer.pt' is missing"),
        (lambda path: path.with_name("extra").touch(), "'shards/extra' was added"),
        (lambda path: path.symlink_to(path.rename(path.parents[2] / "moved")), "is a link"),
    ],
)
def test_a_checkpoint_commits_to_all_its_files(tmp_path: Path, change: Callable[[Path], object], fact: str) -> None:
    journal, root = save(tmp_path)
    assert root is not None
    copy = shutil.copytree(tmp_path / "out", tmp_path / "copy")
    shutil.rmtree(tmp_path / "out")
    assert find_checkpoint(journal, 1, root, [tmp_path / "out"]) is None
    assert find_checkpoint(journal, 1, root, [copy]) == copy / "checkpoint-1"
    change(copy / "checkpoint-1/shards/optimizer.pt")
    with pytest.raises(OperatingError, match=f"REPLAY-05 .*{fact}"):
        find_checkpoint(journal, 1, root, [copy / "checkpoint-1"])
    shutil.rmtree(journal.with_suffix(".checkpoints"))
    with pytest.raises(OperatingError, match="REPLAY-05"):
        find_checkpoint(journal, 1, root, [copy])


def test_a_published_checkpoint_is_replayed_without_its_proof(tmp_path: Path) -> None:
    journal, root = save(tmp_path)
    folder = tmp_path / "out/checkpoint-1"
    assert stage_checkpoint(folder, tmp_path / "scratch") == folder
    (folder / "glasslog.proof").write_bytes(b"not committed")
    assert find_checkpoint(journal, 1, root, [folder]) == folder
    staged = stage_checkpoint(folder, tmp_path / "scratch")
    assert not (staged / "glasslog.proof").exists()
    assert find_checkpoint(journal, 1, root, [staged]) == staged
    (folder / "shards/glasslog.proof").touch()
    with pytest.raises(OperatingError, match=r"'shards/glasslog\.proof' was added"):
        find_checkpoint(journal, 1, root, [folder])


def test_a_checkpoint_waits_for_a_late_rank_but_not_for_ever(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / "out/checkpoint-1"
    folder.mkdir(parents=True)
    (folder / "rng_state_0.pth").touch()
    (folder / "rng_state_1.pth").touch()
    monkeypatch.setattr(checkpoint_files, "RANKS_SECONDS", 0.0)
    assert save(tmp_path, world_size=2)[1] is None
    assert "RECORD-17" in capsys.readouterr().err
    monkeypatch.setattr(checkpoint_files, "RANKS_SECONDS", PATIENCE)
    late = threading.Timer(0.2, lambda: zipfile.ZipFile(folder / "rng_state_1.pth", "w").close())
    late.start()
    journal, root = save(tmp_path, world_size=2)
    late.join()
    assert root is not None
    assert find_checkpoint(journal, 1, root, [folder]) == folder


@pytest.mark.parametrize(
    ("words", "fact"),
    [
        ("2 --level 2", "leave out --level 2"),
        ("2 --level 0", "leave out --level 0"),
        ("2 --gather", "leave out --gather"),
        ("0", "percentage"),
        ("101", "percentage"),
        ("nan", "percentage"),
    ],
)
def test_record_refuses_an_invalid_budget(tmp_path: Path, words: str, fact: str) -> None:
    done = run_cli("record", "--folder", tmp_path, "--budget", *words.split(), "--", tmp_path / "absent")
    assert re.search(f"RECORD-06 .*{fact}", done.stderr)


@pytest.mark.parametrize(
    ("words", "limits"),
    [("", (100, 60)), ("--budget 2", (50_000, 3_600)), ("--budget 2 --every 100 --seconds 60", (100, 60))],
)
def test_a_budget_replaces_only_the_segment_limits_that_are_not_given(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, words: str, limits: tuple[int, int]
) -> None:
    options = dict[str, Any]()
    monkeypatch.setattr("glasslog_cli.record.launch", lambda _, given, __: options.update(given))
    assert run_cli("record", "--folder", tmp_path, *words.split(), "--", sys.executable).returncode == 0
    pace = {name: options[name] for name in options.keys() & {"budget", "every", "seconds"}}
    assert Recorder(tmp_path, **pace).segment_limits == limits
