"""Processes that walk ahead of an audit, here or on a Dask cluster (specs/auditing.md, Large logs).

Either is a ``concurrent.futures.Executor``, so there is one way to use both. A stretch holds what its statements are
found by, so only a few are under way at a time.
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

STRETCH_LEAVES = 1 << 16  # or one height, where that is longer
_SHORTEST = 1 << 13  # to begin a stretch costs as much as to walk 1,500 leaves
_AHEAD_LEAVES = 2 * STRETCH_LEAVES  # sent out for each who walks; what is found in them waits in memory for its turn
_PATIENCE_SECONDS = 5.0  # then it is asked whether anybody is there at all
WORTH_LEAVES = 1 << 17  # below this a log is audited before another process has been spawned


_UNPACKED = 2_048  # things read that may wait as objects, ten times as large as packed


def pack(value: object) -> bytes:
    """Return any value of ours as bytes for another process of the same audit."""
    return zlib.compress(pickle.dumps(value), level=1)


def unpack(packed: bytes) -> object:
    """Return what was packed. Only for what came from the audit's own processes."""
    return pickle.loads(zlib.decompress(packed))  # noqa: S301 - as an executor's messages are


class PackingReader(ClaimsReader):
    """Reads claims as any reader does, and keeps them packed."""

    def __init__(self, up_to: int | None = None) -> None:
        super().__init__(up_to)
        self._packed: list[bytes] = []

    def take_block(self, block: AuditedBlock) -> None:
        """Take the statements of the next block."""
        super().take_block(block)
        self._pack()

    def close_height(self, closed: ClosedHeight) -> None:
        """Note until which leaf a height goes, and its time."""
        super().close_height(closed)
        self._pack()

    def batches(self) -> Iterator[Batch]:
        """Yield all that was read, in its order."""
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
    """Implements ``Ahead`` for one audit: stretches of a log of ``size`` leaves are walked by ``width`` at a time.

    ``count_others`` says how many there are by now, for an executor that waits until somebody comes.
    """

    target: str
    size: int
    executor: Executor
    width: int
    count_others: Callable[[], int] | None = None
    _taken: int = 0  # where the last stretch that was taken back ends
    _first: int = 0  # leaf of the next one to be sent out
    _least: int = 0  # leaves of one height, where that is more than a stretch has
    _is_deserted: bool = False
    _under_way: deque[tuple[int, Future[bytes] | None]] = field(default_factory=deque[Any])

    def stretches(self, errand: Errand) -> Iterator[tuple[int, Stretch | None]]:
        """Yield every stretch."""
        return self.from_leaf(len(errand.founding), errand)

    def keep(self, walked: Stretch) -> None:
        """Remember nothing."""

    def from_leaf(self, first: int, errand: Errand) -> Iterator[tuple[int, Stretch | None]]:
        """Yield the stretches from ``first`` on, in order; None for what nobody could walk."""
        self._taken = self._first = first
        self._send(errand)  # before anybody asks: the audit has something to do first
        return self._take(errand)

    def _send(self, errand: Errand) -> None:
        while self._first < min(self.size, self._taken + _AHEAD_LEAVES * self.width):
            last = min(self._first + max(self._least, self._length(self.size - self._first)), self.size)
            self._under_way.append((last, self._submit(errand, last)))
            self._first = last

    def _submit(self, errand: Errand, last: int) -> Future[bytes] | None:
        if self._is_deserted:
            return None
        try:
            return self.executor.submit(scout, self.target, errand, self._first, last)
        except Exception:  # noqa: BLE001 - each executor has its own way to say that it is no more
            return None

    def _take(self, errand: Errand) -> Iterator[tuple[int, Stretch | None]]:
        try:
            while self._under_way:
                self._taken, future = self._under_way.popleft()
                stretch = None if future is None else self._wait(future)
                if stretch is not None:
                    leaves = stretch.end.edge.size - stretch.start.edge.size
                    is_one = stretch.end.height == stretch.start.height + 1  # the next ones are as long, most often
                    self._least = leaves if is_one and leaves > STRETCH_LEAVES else 0
                self._send(errand)
                yield self._taken, stretch
        finally:
            for _, future in self._under_way:
                if future is not None:
                    future.cancel()
            self._under_way.clear()

    def _wait(self, future: Future[bytes]) -> Stretch | None:
        """Return what somebody walked. Where nobody could, the audit walks itself, and has its own say."""
        packed: bytes | None = None
        while packed is None and not self._is_deserted:
            try:
                packed = future.result(_PATIENCE_SECONDS)
            except Exception:  # noqa: BLE001 - killed, cut off, out of memory, or not done yet
                if future.done():
                    return None
                self._is_deserted = not self._are_others_there()
        stretch = unpack(packed) if packed else None
        assert stretch is None or isinstance(stretch, Stretch), "as scout packs it"
        return stretch

    def _are_others_there(self) -> bool:
        try:
            return self.count_others is None or self.count_others() > 0
        except Exception:  # noqa: BLE001 - who cannot even be asked is not there
            return False

    def _length(self, rest: int) -> int:
        """Return how long the next stretch is: shorter towards the end, so that nobody is left waiting for the last."""
        return min(STRETCH_LEAVES, max(_SHORTEST, rest // (2 * self.width)))


def scout(target: str, errand: Errand, first: int, last: int) -> bytes:
    """Walk one stretch of the log that ``target`` names, and return it packed: until its turn comes it only waits."""
    stretch = walk_stretch(_open(target), errand, first, last)
    return b"" if stretch is None else pack(stretch)


_held = ExitStack()


@lru_cache(1)
def _open(target: str) -> Source:
    """Open a log once in each process; it ends with the process."""
    return _held.enter_context(open_source(target, is_proven=True))  # by the audit, before it sent anybody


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
