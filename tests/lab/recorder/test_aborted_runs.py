"""A job that fails closes its run as aborted, and is resumed like one that was killed (C5)."""

from __future__ import annotations

import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from glasslog.predicates.training import TrainingSegment
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.attestations import journal_statements
from glasslog_lab.recorder.journal import read_journal
from support.waiting import PATIENCE

INITIAL, TRAINED = b"\1" * 32, b"\2" * 32
JOB = """
import atexit, multiprocessing.util, os, signal, sys
from glasslog_lab.recorder._job_failure import watch_exit_status
from glasslog_lab.recorder._recording import Recorder

def train():
    recorder = Recorder(".").begin(bytes(range(32)))
    recorder.step(bytes(range(1, 33)))
    return recorder

def fork(end):
    def child():
        multiprocessing.util.Finalize(None, train().close, exitpriority=0)
        end()
    process = multiprocessing.get_context("fork").Process(target=child)
    process.start()
    process.join()

watch_exit_status()
"""
AT_EXIT = "atexit.register(train().close)\n"


def list_endings(folder: Path) -> list[str]:
    statements = journal_statements(read_journal(folder / "run.journal"))
    return [TrainingSegment.read(statement).closed for statement in statements[1:]]


@pytest.mark.parametrize(
    ("error", "ending"),
    [
        (RuntimeError("a peer was lost"), "aborted"),
        (KeyboardInterrupt(), "aborted"),
        (SystemExit(1), "aborted"),
        (SystemExit(0), "finished"),
        (StopIteration(), "finished"),
    ],
)
def test_an_exception_that_leaves_the_recorder_aborts_the_run(
    tmp_path: Path, error: BaseException, ending: str
) -> None:
    with suppress(type(error)), Recorder(tmp_path).begin(INITIAL) as recorder:
        recorder.step(TRAINED)
        raise error
    end = read_journal(tmp_path / "run.journal").end
    assert (list_endings(tmp_path), end.closed, end.aborted) == ([ending], True, ending == "aborted")


@pytest.mark.parametrize("weights", [INITIAL, TRAINED], ids=["from the start", "from the last step"])
def test_a_retry_inside_the_handler_continues_the_run_and_finishes_it(tmp_path: Path, weights: bytes) -> None:
    try:
        with Recorder(tmp_path).begin(INITIAL) as recorder:
            recorder.step(TRAINED)
            raise MemoryError  # noqa: TRY301  the retry is the point
    except MemoryError:
        with Recorder(tmp_path).begin(weights) as recorder:
            recorder.step(b"\3" * 32)
    end = read_journal(tmp_path / "run.journal").end
    assert list_endings(tmp_path) == ["aborted", "finished"]
    assert (end.counts.resumes, end.every_update_committed, end.aborted) == (1, True, False)


@pytest.mark.parametrize("first_step", [None, 3])
@pytest.mark.parametrize(
    ("name", "dataset", "expected"),
    [("run", b"b" * 32, "run-3"), ("mix", b"a" * 32, "run-2"), ("run", b"a" * 32, "run-2")],
    ids=["other data", "another name", "the same data"],
)
def test_weights_that_another_run_trained_do_not_resume_a_failed_one(
    tmp_path: Path, name: str, dataset: bytes, expected: str, first_step: int | None
) -> None:
    """An unbound resume of the failed run would leave the other run and its data out of the lineage."""
    mixed = b"\3" * 32
    with suppress(MemoryError), Recorder(tmp_path, dataset=b"a" * 32, budget=2).begin(INITIAL) as failed:
        failed.step(TRAINED)
        failed.checkpoint()
        with Recorder(tmp_path, name, dataset=dataset).begin(TRAINED) as other:
            other.step(mixed)
        failed.step()
        raise MemoryError
    with Recorder(tmp_path, dataset=b"a" * 32).begin(mixed, first_step=first_step) as last:
        last.step(b"\4" * 32)
    assert last.path == tmp_path / f"{expected}.journal"


@pytest.mark.extended
@pytest.mark.processes
@pytest.mark.parametrize(
    ("script", "status", "ending"),
    [
        (AT_EXIT + "raise RuntimeError", 1, "aborted"),
        (AT_EXIT + "sys.exit(3)", 3, "aborted"),
        (AT_EXIT + "exit('the loss is not a number')", 1, "aborted"),
        (AT_EXIT + "signal.signal(15, lambda *_: sys.exit(0)); signal.raise_signal(15)", 0, "aborted"),
        (AT_EXIT + "sys.exit(0)", 0, "finished"),
        (AT_EXIT + "try: sys.exit(2)\nexcept SystemExit as error: assert error.code == 2", 0, "finished"),
        ("fork(lambda: 1 / 0)", 0, "aborted"),
        ("fork(lambda: None)", 0, "finished"),
    ],
)
def test_an_exit_handler_knows_whether_the_job_failed(tmp_path: Path, script: str, status: int, ending: str) -> None:
    command = [sys.executable, "-c", JOB + script]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert (done.returncode, list_endings(tmp_path)) == (status, [ending]), done.stderr
