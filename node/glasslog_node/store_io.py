"""Await store commits and clients' reads without holding up votes (specs/protocol/storage.md, S4, S16)."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from time import perf_counter, sleep, thread_time
from typing import Any

import trio

from glasslog_node.network.socket_io import acquire
from glasslog_store.finalized_log_reader import Ledger

_CLIENTS = trio.CapacityLimiter(4)  # a separate limit, so that archive reads cannot use up the node's other threads
_BURST_SECONDS = 0.002  # of reading without a pause; shorter sleeps would cost more than the reads
_LEAF_SECONDS = 0.0001  # of indexing without a pause: several times what an ordinary leaf takes
_INDEX_PAUSE, _INDEX_PAUSE_SECONDS_MAX = 2, 0.25  # a multiple of the excess; more would let the index fall behind


class ReadBudget:
    """A limit on clients' reads to half of an event loop's time, however many clients there are.

    Reads take turns, and pause for as long as they ran. So any other task waits for one read at most. A thread would
    not achieve that: while it computes, the loop waits for the interpreter's lock after each system call.
    """

    def __init__(self) -> None:
        self._turn = trio.Lock()
        self._owed = 0.0  # seconds of pause
        self._last_ended = 0.0

    async def run[T](self, read: Callable[[], T]) -> T:
        """Wait for a turn, then read."""
        await acquire(self._turn)
        try:
            self._owed = max(0.0, self._owed - (perf_counter() - self._last_ended))
            if self._owed > _BURST_SECONDS:
                await trio.sleep(self._owed)
                self._owed = 0.0
            begun = perf_counter()
            try:
                return read()
            finally:
                self._last_ended = perf_counter()
                self._owed += self._last_ended - begun
        finally:
            self._turn.release()


class IndexPacer:
    """A limit on the indexing of expensive leaves to about a third of the time, because its thread holds the GIL."""

    def __init__(self) -> None:
        self._last: float | None = None
        self._owed = 0.0

    def pace(self, leaves: int) -> None:
        """Pause the calling trio worker thread if these leaves were expensive. Raises if its task is cancelled."""
        now = thread_time()
        spent = 0.0 if self._last is None else now - self._last
        # Cheap leaves earn a credit, which pays for writing their rows.
        self._last, self._owed = now, max(self._owed + spent - leaves * _LEAF_SECONDS, -_INDEX_PAUSE_SECONDS_MAX)
        if self._owed > _BURST_SECONDS:
            trio.from_thread.check_cancelled()
            sleep(min(self._owed * _INDEX_PAUSE, _INDEX_PAUSE_SECONDS_MAX))
            self._owed = 0.0


_budget = trio.lowlevel.RunVar[ReadBudget | None]("read budget", None)


def limit_client_reads() -> None:
    """Put the reads of this event loop's clients under one ``ReadBudget``, because the loop also runs consensus."""
    _budget.set(ReadBudget())


async def read_without_blocking[T](read: Callable[[], T], *, is_archived: bool) -> T:
    """Run a client's read, in a thread if it may touch the archive: votes must not wait for slow storage (S16)."""
    if is_archived:
        return await trio.to_thread.run_sync(read, limiter=_CLIENTS)
    budget = _budget.get()
    return read() if budget is None else await budget.run(read)


async def read_entry(log: Ledger, index: int) -> bytes | None:
    """Return a leaf, reading it in a thread if it is archived."""
    return await read_without_blocking(partial(log.entry, index), is_archived=index < log.archived_size)


def call_when_done(future: Future[Any], callback: Callable[[], None]) -> None:
    """Call a function on the running event loop once a commit has ended, unless the loop has stopped by then."""
    token = trio.lowlevel.current_trio_token()

    def schedule(_future: Future[Any]) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(callback)

    future.add_done_callback(schedule)


async def await_commit[T](future: Future[T]) -> T:
    """Return a commit's result once it is durable, or raise its error. Does not yield if the commit is already done."""
    if not future.done():
        done = trio.Event()
        call_when_done(future, done.set)
        await done.wait()
    return future.result()
