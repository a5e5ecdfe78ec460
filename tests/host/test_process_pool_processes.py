"""The process pool survives the death of its workers, and leaves none behind (D24)."""

from __future__ import annotations

import multiprocessing
import os
import signal
import time

import pytest

from glasslog_host.process_pool import open_process_pool
from glasslog_host.task_executors import in_order


def die_in_worker(parent: int) -> int:
    if os.getpid() != parent:
        os.kill(os.getpid(), signal.SIGKILL)
    return parent


def die_within_a_result(parent: int) -> int:
    """In a worker, send the first bytes of a long result and die, as under the out-of-memory killer."""
    if os.getpid() != parent:
        import gc
        from multiprocessing.queues import SimpleQueue

        gc.unfreeze()
        for queue in gc.get_objects():
            if type(queue) is SimpleQueue and not vars(queue)["_writer"].closed:
                os.write(vars(queue)["_writer"].fileno(), b"\0\1\0\0half")
    return die_in_worker(parent)


def test_tasks_run_in_workers_and_raise_in_the_parent() -> None:
    shared = b"shared"
    with open_process_pool(2, shared=shared) as pool:
        assert pool is not None
        assert os.getpid() not in in_order((pool.start(os.getpid) for _ in range(9)), lambda: 4)
        assert pool.start(len, shared)() == 6
        with pytest.raises(ValueError, match="invalid literal"):
            pool.start(int, "x")()


@pytest.mark.parametrize("how", ["between results", "within a result"])
def test_dead_worker_is_reported_once_and_its_tasks_run_in_the_parent(how: str) -> None:
    lines, parent = list[str](), os.getpid()
    with open_process_pool(2, report=lines.append) as pool:
        assert pool is not None
        assert pool.start(die_in_worker if how == "between results" else die_within_a_result, parent)() == parent
        assert [pool.start(os.getpid)() for _ in range(3)] == [parent] * 3
    assert lines == ["a worker process died or could not start; continuing in a single process"]


def test_dead_worker_is_reported_also_if_the_caller_takes_no_reports(caplog) -> None:
    with open_process_pool(2) as pool:
        assert pool.start(die_in_worker, os.getpid())() == os.getpid()
    assert "a worker process died" in caplog.text


def test_closing_kills_workers_in_the_middle_of_a_task() -> None:
    before = set(multiprocessing.active_children())
    with open_process_pool(2) as pool:
        assert pool is not None
        for _ in range(6):
            pool.start(time.sleep, 600)
        pool.start(len, bytes(8 << 20))
    assert set(multiprocessing.active_children()) <= before
