"""A data set on several processors: what one makes of it, faults too, and nobody left behind (D24)."""

from __future__ import annotations

import itertools
import os
import signal
import subprocess
import sys
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import psutil  # type: ignore[import-untyped]  # publishes no types
import pytest

from glasslog_artifacts import progress
from glasslog_artifacts.datasets.dataset_digests import measure_dataset, open_blinding
from glasslog_artifacts.datasets.execution import scheduler
from glasslog_artifacts.datasets.execution import scheduler as tasks
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_host import process_pool, processor_count
from glasslog_host.task_executors import ThreadExecutor
from support.chunked_datasets import make_lines, measure_all, shrink, write_folder
from support.waiting import PATIENCE, wait_until


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    shrink(monkeypatch)
    monkeypatch.setattr(process_pool, "can_fork", lambda: False)  # as in a test's process it may be anyhow
    return write_folder(tmp_path / "data")


def list_children() -> set[int]:
    return {child.pid for child in list_workers(os.getpid())}


def list_workers(parent: int) -> list[psutil.Process]:
    """Return a process's children, except the resource tracker that ``multiprocessing`` starts beside spawned ones."""
    children = filter(_is_working, psutil.Process(parent).children())
    return [child for child in children if "resource_tracker" not in " ".join(child.cmdline())]


def test_spawned_processes_make_the_indexes_and_notes_of_one(folder: Path) -> None:
    before, seen = list_children(), set[int]()
    many = measure_all(folder, ExecutionOptions(jobs=2, on_steps=lambda *_: seen.update(list_children())), secret=None)
    assert many == measure_all(folder, ExecutionOptions(jobs=1), secret=None)
    assert "commas after its records" in repr(many)
    assert (len(seen - before), list_children() - before) == (2, set())
    assert [one.name for one in folder.parent.iterdir()] == ["data"]


def test_first_fault_is_that_of_one_processor(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        process_pool, "open_process_pool", lambda count, **_: closing(ThreadExecutor(count))
    )  # which start at once
    good = {name: (folder / name).read_bytes() for name in ("a05.jsonl", "a06.jsonl", "b.jsonl", "c.csv", "d.jsonl.gz")}
    lines = good["b.jsonl"].splitlines(keepends=True)
    faults = [
        ("d.jsonl.gz", good["d.jsonl.gz"][:-99], "DATA-20 'd.jsonl.gz'"),
        ("c.csv", good["c.csv"] + b"1,2,3\n", "'c.csv' line 302"),
        (
            "b.jsonl",
            b"".join([*lines[:499], b"{\n"]),
            "'b.jsonl' line 500",
        ),  # the reader is in the next file by then
        ("b.jsonl", b"".join([*lines[:450], b"\xff\n", *lines[451:499], b"{\n"]), "'b.jsonl' line 451"),
        ("a06.jsonl", b"1\n{\n", "'a06.jsonl' line 2"),
        ("a05.jsonl", b"1\n2\n{\n", "'a05.jsonl' line 3"),
    ]
    for name, data, said in faults:  # each comes before all that are there already
        (folder / name).write_bytes(data)
        refusal = measure_all(folder, ExecutionOptions(jobs=4), secret=None, normal=False)
        assert refusal == measure_all(folder, ExecutionOptions(jobs=1), secret=None, normal=False)
        assert said in str(refusal)
        assert [one.name for one in folder.parent.iterdir()] == ["data"]


def test_batch_of_too_many_keys_is_gone_on_with_piece_by_piece(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    expected = measure_all(folder, ExecutionOptions(jobs=1), secret=None, normal=False)
    monkeypatch.setattr(scheduler, "BATCH_BYTES", 1 << 30)
    monkeypatch.setattr(tasks, "BATCH_KEYS_BYTES_MAX", 12_000)
    monkeypatch.setattr(scheduler, "split_file", cut_file := Mock(wraps=tasks.split_file))
    assert measure_all(folder, ExecutionOptions(jobs=1), secret=None, normal=False) == expected
    cut = [(call.args[1].name, call.args[3] is not None) for call in cut_file.call_args_list]
    assert cut[:2] == [("b.jsonl", True), ("c.csv", False)]


def test_small_data_set_starts_nobody(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(process_pool, "open_process_pool")
    monkeypatch.delattr(scheduler, "ThreadExecutor")
    assert not isinstance(
        measure_all(write_folder(tmp_path / "data"), ExecutionOptions(jobs=8), secret=None, normal=False), str
    )


@pytest.mark.parametrize(
    ("files", "count"),
    [
        ({}, 8),
        ({"cpu.max": "max 100000"}, 8),
        ({"cpu.max": "250000 100000"}, 3),
        ({"cpu.max": "6400000 100000"}, 8),
        ({"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 8),
        ({"cpu/cpu.cfs_quota_us": "50000", "cpu/cpu.cfs_period_us": "100000"}, 1),
    ],
)
def test_processors_are_those_of_affinity_and_quota(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, str], count: int
) -> None:
    (tmp_path / "cpu").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(text + "\n")
    monkeypatch.setattr(processor_count, "CONTROL_GROUP", tmp_path)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _process: set(range(8)))
    assert processor_count.count_processors() == count


def test_killed_worker_is_reported_and_changes_no_index(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    before, lines, tasks, start = list_children(), list[str](), itertools.count(1), process_pool.ProcessPool.start

    def kill_workers_before_the_third_task(*arguments: Any) -> Any:
        for worker in list_children() - before if next(tasks) == 3 else ():
            with suppress(ProcessLookupError):
                os.kill(worker, signal.SIGKILL)
        return start(*arguments)

    monkeypatch.setattr(process_pool.ProcessPool, "start", kill_workers_before_the_third_task)
    measured = measure_all(folder, ExecutionOptions(jobs=2, report=lines.append), secret=None)
    assert measured == measure_all(folder, ExecutionOptions(jobs=1), secret=None)
    assert lines == ["a worker process died or could not start; continuing in a single process"]


def test_work_is_done_here_where_no_process_starts(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process_pool._SpawnProcess, "start", start := Mock(side_effect=BlockingIOError))
    assert measure_all(folder, ExecutionOptions(jobs=2), secret=None) == measure_all(
        folder, ExecutionOptions(jobs=1), secret=None
    )
    assert start.called


# No guard around it, as in a notebook's cell. It stops at a known place, with one worker in a task that never ends.
_SCRIPT = """
import os, signal, sys, time
from glasslog_cli.__main__ import main
from glasslog_artifacts.datasets.execution import resume, scheduler
from glasslog_host import process_pool

signal.signal(signal.SIGINT, signal.default_int_handler)
scheduler.WORTH_BYTES, resume.SAVE_SECONDS, take, read = 1 << 20, 0, resume.WorkFolder.take, scheduler.Scheduler.read
process_pool.can_fork = lambda how=sys.argv.pop(1): how == "fork"

def read_beside_a_long_task(self, *given):
    self.machine.processes.start(time.sleep, 600)
    return read(self, *given)

def take_and_stop(self, stretch):
    take(self, stretch)
    print(self.found.records, flush=True)
    time.sleep(600)

resume.WorkFolder.take, scheduler.Scheduler.read = take_and_stop, read_beside_a_long_task
main()
"""


@pytest.mark.parametrize(
    ("how", "sent"),
    [("fork", signal.SIGKILL), ("spawn", signal.SIGKILL), ("fork", signal.SIGINT)],
)
def test_killed_command_leaves_nobody_and_the_same_goes_on(tmp_path: Path, how: str, sent: signal.Signals) -> None:
    data = tmp_path / "a.txt"
    data.write_bytes(b"".join(line.rstrip() * 16 + b"\n" for line in make_lines(600)))
    (tmp_path / "stop.py").write_text(_SCRIPT)
    given = ["attest", "dataset", "a.txt", "--format", "lines", "--no-normal", "--source", "crawled", "--jobs", "2"]
    given += ["--plain"] if sent == signal.SIGKILL else []
    pipe = subprocess.PIPE
    with (
        subprocess.Popen(
            [sys.executable, "stop.py", how, *given], cwd=tmp_path, stdout=pipe, stderr=pipe, text=True, process_group=0
        ) as command,
    ):
        try:
            assert command.stdout is not None
            keyed, children = int(command.stdout.readline()), list_workers(command.pid)
            (os.kill if sent == signal.SIGKILL else os.killpg)(command.pid, sent)  # Ctrl-C reaches them all
            said = command.communicate(timeout=PATIENCE)[1]
        finally:
            command.kill()
        wait_until(lambda: not any(map(_is_working, children)))
        assert [*map(_is_working, children)] == [False, False]
        if sent == signal.SIGINT:
            kept = "progress is saved in a.txt.records.partial: run the same command to resume\n"
            assert (command.returncode, said.lstrip()) == (130, kept)
        run = partial(subprocess.run, cwd=tmp_path, capture_output=True, text=True, check=True)
        again = run([sys.executable, "-m", "glasslog_cli", *given])
    assert f"resuming an earlier run, which digested {keyed} records\n600 records" in again.stderr
    assert not list(tmp_path.glob("*.partial"))
    secret = tmp_path / "a.txt.records.secret"
    blinding = open_blinding(secret) if sent == signal.SIGINT else None
    measure_dataset(data, tmp_path / "whole", options=ReadOptions(format="lines", normal=False), blinding=blinding)
    assert (tmp_path / "a.txt.records").read_bytes() == (tmp_path / "whole").read_bytes()


def _is_working(process: psutil.Process) -> bool:
    try:
        return bool(process.is_running() and process.status() != psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return False


@pytest.mark.parametrize("is_terminal", [False, True])
def test_long_work_shows_how_far_it_is(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], *, is_terminal: bool
) -> None:
    monkeypatch.setattr(progress, "LINE_SECONDS", 0)
    monkeypatch.setattr(progress, "BAR_SECONDS", 0)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)
    monkeypatch.setenv("TERM", "xterm")
    (tmp_path / "a.jsonl").write_bytes(b"".join(make_lines(10)))
    with progress.show_stages() as on_steps:
        measure_all(tmp_path / "a.jsonl", ExecutionOptions(on_steps=on_steps), secret=None)
    shown = capsys.readouterr().err
    assert "reading 0.00 GB" in shown
    assert ("100%" if is_terminal else "sorting: 100 %\n") in shown
