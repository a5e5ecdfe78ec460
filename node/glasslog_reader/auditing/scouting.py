"""Audit ranges of a log in parallel, in local processes or on a Dask cluster (specs/auditing.md, Large logs).

A range's result includes its attestations, so only a few ranges are in flight at a time to bound memory.
"""

from __future__ import annotations

import gc
import multiprocessing
import multiprocessing.connection
import os
import pickle
import sys
import threading
import zlib
from collections import deque
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Executor, Future, ProcessPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import lru_cache
from multiprocessing.context import SpawnContext, SpawnProcess
from types import ModuleType
from typing import Any

from glasslog.audit import Errand, Source, Stretch, walk_stretch
from glasslog.audit.listening import AuditedBlock, ClosedHeight
from glasslog.claims.ledger import ClaimsReader
from glasslog.claims.shelf import Batch
from glasslog_host.processors import can_fork, count_processors
from glasslog_reader.sources import open_source

STRETCH_LEAVES = 1 << 16  # leaves per range, or one whole height if that is longer
_SHORTEST = 1 << 13  # starting a range costs as much as auditing 1,500 leaves
_AHEAD_LEAVES = 2 * STRETCH_LEAVES  # leaves in flight per worker; finished results wait in memory for their turn
_PATIENCE_SECONDS = 5.0  # how long to wait before checking that any worker is still alive
WORTH_LEAVES = 1 << 17  # a smaller log is audited faster than a process is spawned


_UNPACKED = 2_048  # rows kept as objects before packing, which makes them ten times smaller


def pack(value: object) -> bytes:
    """Pickle and compress a value for another process of the same audit."""
    return zlib.compress(pickle.dumps(value), level=1)


def unpack(packed: bytes) -> object:
    """Unpickle a packed value. Use this only for data from the audit's own workers."""
    return pickle.loads(zlib.decompress(packed))  # noqa: S301 - executors pickle their messages anyway


class PackingReader(ClaimsReader):
    """A claims reader that compresses its batches to save memory."""

    def __init__(self, up_to: int | None = None) -> None:
        super().__init__(up_to)
        self._packed: list[bytes] = []

    def take_block(self, block: AuditedBlock) -> None:
        """Collect the attestations of the next block."""
        super().take_block(block)
        self._pack()

    def close_height(self, closed: ClosedHeight) -> None:
        """Record a height's log size, time and root."""
        super().close_height(closed)
        self._pack()

    def batches(self) -> Iterator[Batch]:
        """Yield the collected batches in log order."""
        for packed in self._packed:
            batch = unpack(packed)
            assert isinstance(batch, Batch), "packed here"
            yield batch
        yield self.batch

    def _pack(self) -> None:
        if len(self.batch) >= _UNPACKED:
            self._packed.append(pack(self.batch))
            self.batch = Batch()


@dataclass(slots=True)
class Scouts:
    """A scheduler that audits ranges of a log of ``size`` leaves on ``width`` workers, ahead of the main audit.

    ``count_others`` returns the current number of workers, for an executor that would otherwise wait for one forever.
    """

    target: str
    size: int
    executor: Executor
    width: int
    count_others: Callable[[], int] | None = None
    _taken: int = 0  # the end of the last range whose result was consumed
    _first: int = 0  # the first leaf of the next range to submit
    _least: int = 0  # the length of the last height, if that exceeds a normal range
    _has_no_workers: bool = False
    _in_flight: deque[tuple[int, Future[bytes] | None]] = field(default_factory=deque[Any])

    def stretches(self, task: Errand) -> Iterator[tuple[int, Stretch | None]]:
        """Yield the end and result of every range after the genesis."""
        return self.from_leaf(len(task.founding), task)

    def keep(self, walked: Stretch) -> None:
        """Do nothing: progress is not saved without a state file."""

    def from_leaf(self, first: int, task: Errand) -> Iterator[tuple[int, Stretch | None]]:
        """Yield the end and result of each range from leaf ``first`` on, in order; the result is None if a worker failed."""
        self._taken = self._first = first
        self._send(task)  # submit now, so that the workers run while the caller does other work
        return self._take(task)

    def _send(self, task: Errand) -> None:
        while self._first < min(self.size, self._taken + _AHEAD_LEAVES * self.width):
            last = min(self._first + max(self._least, self._length(self.size - self._first)), self.size)
            self._in_flight.append((last, self._submit(task, last)))
            self._first = last

    def _submit(self, task: Errand, last: int) -> Future[bytes] | None:
        if self._has_no_workers:
            return None
        try:
            return self.executor.submit(scout, self.target, task, self._first, last)
        except Exception:  # noqa: BLE001 - each executor reports its shutdown differently
            return None

    def _take(self, task: Errand) -> Iterator[tuple[int, Stretch | None]]:
        try:
            while self._in_flight:
                self._taken, future = self._in_flight.popleft()
                result = None if future is None else self._wait(future)
                if result is not None:
                    leaves = result.end.edge.size - result.start.edge.size
                    is_one = result.end.height == result.start.height + 1  # the next heights are probably as long
                    self._least = leaves if is_one and leaves > STRETCH_LEAVES else 0
                self._send(task)
                yield self._taken, result
        finally:
            for _, future in self._in_flight:
                if future is not None:
                    future.cancel()
            self._in_flight.clear()

    def _wait(self, future: Future[bytes]) -> Stretch | None:
        """Wait for a worker's result. Return None if it failed, so that the main audit checks the range itself."""
        packed: bytes | None = None
        while packed is None and not self._has_no_workers:
            try:
                packed = future.result(_PATIENCE_SECONDS)
            except Exception:  # noqa: BLE001 - killed, cut off, out of memory, or not done yet
                if future.done():
                    return None
                self._has_no_workers = not self._has_workers()
        result = unpack(packed) if packed else None
        assert result is None or isinstance(result, Stretch), "the worker packs a range result"
        return result

    def _has_workers(self) -> bool:
        try:
            return self.count_others is None or self.count_others() > 0
        except Exception:  # noqa: BLE001 - an unreachable scheduler has no usable workers
            return False

    def _length(self, rest: int) -> int:
        """Return the next range's length, which shrinks towards the end so that all workers finish together."""
        return min(STRETCH_LEAVES, max(_SHORTEST, rest // (2 * self.width)))


def scout(target: str, task: Errand, first: int, last: int) -> bytes:
    """Audit one range of the log at ``target`` in a worker, and return the result packed to save memory."""
    result = walk_stretch(_open(target), task, first, last)
    return b"" if result is None else pack(result)


_open_sources = ExitStack()


@lru_cache(1)
def _open(target: str) -> Source:
    """Open a log once per worker process, and keep it open until the process exits."""
    return _open_sources.enter_context(open_source(target, is_proven=True))  # the main process has validated the store


class _HiddenMain(ModuleType):
    """Stands in for ``__main__`` without naming its file. Other threads still find the module's other attributes."""

    def __init__(self, main: ModuleType) -> None:
        super().__init__("__main__")
        self._main = main

    def __getattr__(self, name: str) -> object:
        if name == "__file__":
            raise AttributeError(name)
        return getattr(self._main, name)


_main_lock = threading.Lock()


class _Worker(SpawnProcess):
    """A spawned process that does not run the caller's script again, so that no ``__main__`` guard is needed."""

    def start(self) -> None:
        """Start it while ``multiprocessing`` cannot see which script is running."""
        with _main_lock:
            main = sys.modules["__main__"]
            sys.modules["__main__"] = _HiddenMain(main)
            try:
                super().start()
            finally:
                sys.modules["__main__"] = main


class _WorkerContext(SpawnContext):
    Process = _Worker


@contextmanager
def open_processes(count: int) -> Generator[Executor | None]:
    """Give ``count`` processes of this machine, or None where it does not allow for them.

    They are forked, and at once, where that is safe: a new Python needs as long to begin as to read 100,000 leaves.
    Else they are spawned.
    """
    if multiprocessing.current_process().daemon:  # such as a worker of the caller's pool, which may have no children
        yield None
        return
    others = multiprocessing.active_children()
    context = multiprocessing.get_context("fork") if can_fork() else _WorkerContext()
    try:
        pool = ProcessPoolExecutor(count, mp_context=context, initializer=_begin)
        pool.submit(count_processors)  # anything: with the first they begin
    except (OSError, RuntimeError, ImportError):  # no process, thread or semaphore more: a container's limits
        for started in set(multiprocessing.active_children()).difference(others):
            started.kill()  # nobody would ever tell it to end
            started.join()
        yield None
        return
    with pool:
        try:
            yield pool
        finally:
            pool.shutdown(wait=False, cancel_futures=True)


def _begin() -> None:
    """Prepare a process for walking stretch after stretch."""
    _end_with_parent()
    gc.freeze()  # what it inherited: the collector would copy every page of that by looking
    bytes(1 << 24)  # freed at once: from then on glibc keeps that much, and does not give it back after each stretch


def _end_with_parent() -> None:
    """End this process when the one that started it has: killed, it cannot say so, and this one would wait for good."""
    parent = multiprocessing.parent_process()
    assert parent is not None, "in a process of a pool"

    def watch() -> None:
        multiprocessing.connection.wait([parent.sentinel])
        os._exit(1)

    threading.Thread(target=watch, daemon=True).start()
