"""A data set on a Dask cluster: the same index, no secret or record on the wire, and no trust in other files (D26)."""

from __future__ import annotations

import pickle
import shutil
from collections.abc import Callable, Generator
from concurrent.futures import Executor, Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from glasslog_artifacts.datasets.execution import cluster, scheduler
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_host import task_executors
from glasslog_trials.local_dask_cluster import open_local_cluster
from support.chunked_datasets import blind, measure_all, shrink, write_folder


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    shrink(monkeypatch)
    monkeypatch.setattr(scheduler, "WORTH_BYTES", 1 << 30)
    monkeypatch.setattr(cluster, "TASK_BYTES", 16_000)
    return write_folder(tmp_path / "mine")


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # distributed leaves sockets to the collector
def test_two_workers_of_which_one_is_killed_make_the_same_index(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("distributed")
    expected = measure_all(folder, ExecutionOptions(jobs=1))
    with open_local_cluster(2) as local:
        assert measure_all(folder, local.lose_worker()) == expected
        assert [worker.poll() for worker in local.workers] == [-9, None]

        def lose_the_last(_what: str, done: int, total: int) -> None:
            if 2 * done > total:
                local.workers[1].kill()

        monkeypatch.setattr(task_executors, "POLL_SECONDS", 0.05)
        monkeypatch.setattr(task_executors, "NO_WORKERS_SECONDS", 0)
        refusal = measure_all(folder, ExecutionOptions(scheduler=local.address, on_steps=lose_the_last))
        assert str(refusal).startswith("CLUSTER-02 the cluster is gone, or has no worker left")
        said = list[str]()
        assert measure_all(folder, ExecutionOptions(jobs=1, report=said.append)) == expected
        assert said[0].startswith("resuming an earlier run")


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_cluster_that_starts_workers_only_for_tasks_is_waited_for(caplog: pytest.LogCaptureFixture) -> None:
    distributed = pytest.importorskip("distributed")
    options = {"processes": False, "protocol": "tcp", "host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    with distributed.LocalCluster(n_workers=0, threads_per_worker=1, **options) as adaptive:
        adaptive.adapt(minimum=0, maximum=1)
        with task_executors.open_cluster(adaptive.scheduler_address, sends_secret=True) as executor:
            assert executor.start(abs, -1)() == 1
    assert "has no workers yet" in caplog.text


class Worker(Executor):
    """Stands in for Dask: does each task at once, after ``change`` has had its bytes."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, change: Callable[[bytes], bytes] = lambda task: task) -> None:
        self.wire, self._change = list[bytes](), change
        monkeypatch.setattr(cluster, "open_cluster", self._open)

    @contextmanager
    def _open(self, _address: str, **_options: object) -> Generator[task_executors.ClusterExecutor]:
        yield task_executors.ClusterExecutor(self, lambda: 2)

    def submit(self, fn: Callable[..., Any], /, *args: Any, **_: Any) -> Future[Any]:
        future, sent = Future[Any](), self._change(pickle.dumps(args))
        try:
            future.set_result(fn(*pickle.loads(sent)))
            self.wire += [sent, pickle.dumps(future.result())]
        except ModuleNotFoundError as error:
            future.set_exception(error)
        return future


def test_neither_secret_nor_record_travels(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    worker = Worker(monkeypatch)
    (folder / "g.jsonl").write_bytes((folder / "b.jsonl").read_bytes().decode().encode("utf-16"))
    found = measure_all(folder, ExecutionOptions(scheduler="there"), secret=7, overlap=True)
    assert found == measure_all(folder, ExecutionOptions(jobs=1), secret=7, overlap=True)
    wire = b"".join(worker.wire)
    assert wire.count(b"read_batch") > 2
    assert not [one for one in (blind(7).secret, b"Blinding", b"lazy dog", b"two and") if one in wire]


def test_file_that_is_too_large_for_a_worker_is_digested_locally(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Worker(monkeypatch)
    monkeypatch.setattr(cluster, "WHOLE_BYTES_MAX", (folder / "b.jsonl").stat().st_size - 1)
    said = list[str]()
    found = measure_all(folder, ExecutionOptions(scheduler="there", report=said.append))
    assert found == measure_all(folder, ExecutionOptions(jobs=1))
    assert "'b.jsonl' is too large for a worker and is digested locally, unless --index is a URL" in said


@pytest.mark.parametrize("name", ["a07.jsonl", "b.jsonl", "d.jsonl.gz"])
@pytest.mark.parametrize("how", ["other", "broken", "absent"])
def test_worker_that_sees_another_file_is_noticed(
    folder: Path, name: str, how: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    theirs = shutil.copytree(folder, folder.with_name("copy")) / name
    data = theirs.read_bytes()
    theirs.unlink()
    if how != "absent":
        other = data[:4] + b"\1" + data[5:] if name.endswith(".gz") else data.replace(b"fox", b"cat", 1)
        theirs.write_bytes(other if how == "other" else data[:50] + b"\0" + data[51:])
    Worker(monkeypatch, lambda task: task.replace(b"mine", b"copy"))
    refusal = str(measure_all(folder, ExecutionOptions(scheduler="there"), secret=None, normal=False))
    assert refusal.startswith("CLUSTER-04")
    assert name in refusal
    assert ("no such file" in refusal) == (how == "absent")


@pytest.mark.parametrize(
    ("ours", "theirs", "said"),
    [
        (b"with the sources", b"with our sources", "glasslog is "),
        (b"execution.scheduler", b"execution.scheduled", "a task failed"),
    ],
)
def test_worker_with_other_software_is_noticed(
    folder: Path, ours: bytes, theirs: bytes, said: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    Worker(monkeypatch, lambda task: task.replace(ours, theirs))
    assert str(measure_all(folder, ExecutionOptions(scheduler="there"), secret=None)).startswith(f"CLUSTER-03 {said}")


def test_task_whose_answer_never_comes_is_given_out_again(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    worker, lost = Worker(monkeypatch), [Future[Any]()]
    submit = worker.submit
    monkeypatch.setattr(worker, "submit", lambda *task: lost.pop() if lost else submit(*task))
    monkeypatch.setattr(task_executors, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(task_executors, "RESUBMIT_SECONDS", 0)
    path = folder / "a05.jsonl"
    assert measure_all(path, ExecutionOptions(scheduler="there"), secret=None) == measure_all(
        path, ExecutionOptions(), secret=None
    )
    assert not lost


def test_first_fault_is_that_of_one_processor(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Worker(monkeypatch)
    lines = (folder / "b.jsonl").read_bytes().splitlines(keepends=True)
    for name, data, said in [
        ("c.csv", (folder / "c.csv").read_bytes() + b"1,2,3\n", "line 302"),
        ("b.jsonl", b"".join([*lines[:400], b"{\n", *lines[401:]]), "line 401"),
        ("a05.jsonl", b"1\n2\n{\n", "line 3"),
    ]:
        (folder / name).write_bytes(data)
        refusal = measure_all(folder, ExecutionOptions(scheduler="there"), secret=None, normal=False)
        assert refusal == measure_all(folder, ExecutionOptions(jobs=1), secret=None, normal=False)
        assert f"'{name}' {said}" in str(refusal)
