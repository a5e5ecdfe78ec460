"""A pool of local worker processes, built on ``ProcessPoolExecutor``.

Unlike the standard pool, it needs no ``__main__`` guard, its workers exit when their parent is killed, and the tasks of
a dead worker still complete: they run in the parent.

loky (3.7) cannot replace it. If a worker is killed while it sends a result, loky waits forever for the rest of the
message, and only closing its private pipe ends the wait. A dataset's workers spend over 1% of their time sending.
loky's workers also outlive a killed parent.
"""

from __future__ import annotations

import gc
import logging
import multiprocessing
import multiprocessing.connection
import os
import signal
import sys
import threading
from collections.abc import Callable, Generator, Sequence
from concurrent.futures import BrokenExecutor, Future, ProcessPoolExecutor, wait
from contextlib import contextmanager, suppress
from functools import partial
from multiprocessing.context import SpawnContext, SpawnProcess
from multiprocessing.process import BaseProcess
from pathlib import Path
from types import ModuleType
from typing import Any

from glasslog_host.task_executors import Task

_WORKERS_MAX = 61 if sys.platform == "win32" else 120  # each takes open files, and one thread cannot feed more
_IS_LINUX = sys.platform == "linux"
_LIVENESS_SECONDS = 1.0
_CANNOT_START = (OSError, RuntimeError, ImportError)  # a container allows no more processes, threads or semaphores
_shared = list[object]()  # in a worker: the pool's shared argument
_main_lock = threading.Lock()


class ProcessPool:
    """An ``Executor`` of worker processes. Open it with ``open_process_pool``."""

    def __init__(self, count: int, shared: object, report: Callable[[str], object]) -> None:
        self.prefetch, self._shared, self._report = 2 * count, shared, report
        context = multiprocessing.get_context("fork") if can_fork() else _SpawnContext()
        self._pool = ProcessPoolExecutor(count, context, _prepare_worker, (shared,))
        # The standard pool forgets its workers once it is broken, and then cannot kill them.
        internals: Any = self._pool
        self._workers: dict[int, BaseProcess] = internals._processes  # noqa: SLF001  see above
        # Killed workers can leave half a message in this pipe. The pool's thread gives up only when it is closed.
        self._result_writer = internals._result_queue._writer  # noqa: SLF001  no public way
        self._is_closed = False

    def start[*Arguments, T](self, function: Callable[[*Arguments], T], *arguments: *Arguments) -> Task[T]:
        """Start a task in a worker. Once any worker has died, this and all unfinished tasks run in this process."""
        inline = partial(function, *arguments)
        sent = [_SharedArgument if argument is self._shared else argument for argument in arguments]
        try:
            return partial(self._wait, self._pool.submit(_run_task, function, sent), inline)
        except (*_CANNOT_START, ValueError):  # a broken pool too, which may close its pipes while a worker is spawned
            self._give_up()
            return inline

    def start_workers(self) -> None:
        """Fork all workers now, before the caller starts a thread or opens LMDB."""
        self._pool.submit(os.getpid)

    def close(self) -> None:
        """Kill the workers, also in the middle of a task."""
        self._is_closed, workers = True, list(self._workers.values())
        for worker in workers:
            worker.kill()
        self._result_writer.close()
        with suppress(RuntimeError):  # the pool's thread never started
            self._pool.shutdown()
        for worker in workers:
            worker.join()

    def _wait[T](self, future: Future[T], inline: Task[T]) -> T:
        while not self._is_closed and not wait([future], _LIVENESS_SECONDS).done:
            if multiprocessing.connection.wait([worker.sentinel for worker in list(self._workers.values())], 0):
                self._give_up()
        if future.done() and not isinstance(future.exception(), BrokenExecutor):
            return future.result()
        self._give_up()
        return inline()

    def _give_up(self) -> None:
        if not self._is_closed:
            self.close()
            self._report("a worker process died or could not start; continuing in a single process")


def _warn(line: str) -> None:
    logging.getLogger().warning("note: %s", line)


@contextmanager
def open_process_pool(
    count: int, *, shared: object = None, report: Callable[[str], object] = _warn
) -> Generator[ProcessPool | None]:
    """Start ``count`` worker processes and kill them on exit; yield None where processes cannot be started.

    Workers are forked if that is safe, because a new interpreter is slow to start. ``shared`` is a large task argument
    that each worker receives only once. ``report`` gets one line if a worker dies.
    """
    pool, is_started = None, False
    try:
        # A daemon, such as a worker of the caller's own pool, may not have children.
        if sys.executable and not getattr(sys, "frozen", False) and not multiprocessing.current_process().daemon:
            with suppress(*_CANNOT_START):
                pool = ProcessPool(min(count, _WORKERS_MAX), shared, report)
                pool.start_workers()
                is_started = True
        yield pool if is_started else None
    finally:
        if pool is not None:
            pool.close()


def can_fork() -> bool:
    """Return whether this process has no other thread and no open LMDB environment; neither survives a fork.

    Only Linux can tell. On macOS, the system's libraries are not safe to use after a fork either.
    """
    if not _IS_LINUX:
        return False
    try:
        is_mapped = b"/data.mdb" in Path("/proc/self/maps").read_bytes()
    except OSError:
        return False
    return threading.active_count() == 1 and not is_mapped


class _SharedArgument:
    """A placeholder for the shared argument in a pickled task."""


def _run_task[T](function: Callable[..., T], arguments: Sequence[object]) -> T:
    return function(*(_shared[0] if argument is _SharedArgument else argument for argument in arguments))


def _prepare_worker(shared: object) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent handles Ctrl-C and kills its workers
    threading.Thread(target=_exit_with_parent, daemon=True).start()
    _shared[:] = [shared]
    gc.freeze()  # the collector would otherwise touch, and so copy, every inherited page
    bytes(1 << 24)  # raises glibc's trim threshold, so that memory is not returned to the system after each task


def _exit_with_parent() -> None:
    parent = multiprocessing.parent_process()
    assert parent is not None, "only workers run this"
    multiprocessing.connection.wait([parent.sentinel])
    os._exit(1)


class _HiddenMain(ModuleType):
    """A proxy for ``__main__`` that hides its file name. Other threads still see its other attributes."""

    def __init__(self, main: ModuleType) -> None:
        super().__init__("__main__")
        self._main = main

    def __getattr__(self, name: str) -> object:
        if name == "__file__":
            raise AttributeError(name)
        return getattr(self._main, name)


class _SpawnProcess(SpawnProcess):
    """A spawned process that does not run the caller's script again, so that no ``__main__`` guard is needed."""

    def start(self) -> None:
        """Start the process while ``multiprocessing`` cannot see which script is running."""
        with _main_lock:
            main = sys.modules["__main__"]
            sys.modules["__main__"] = _HiddenMain(main)
            try:
                super().start()
            finally:
                sys.modules["__main__"] = main


class _SpawnContext(SpawnContext):
    Process = _SpawnProcess
