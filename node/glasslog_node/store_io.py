"""Await store commits and clients' reads without holding up votes (specs/protocol/storage.md, S4, S16)."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from time import perf_counter
from typing import Any, TypeVar

import trio

from glasslog_node.network.socket_io import acquire
from glasslog_store.finalized_log_reader import Ledger

_T = TypeVar("_T")
_CLIENTS = trio.CapacityLimiter(4)  # a separate limit, so that archive reads cannot use up the node's other threads
_BURST_SECONDS = 0.002  # of reading without a pause; shorter sleeps would cost more than the reads


class ReadBudget:
    """A limit on clients' reads to half of an event loop's time, however many clients there are.

    Reads take turns, and pause for as long as they ran. So any other task waits for one read at most. A thread would
    not achieve that: while it computes, the loop waits for the interpreter's lock after each system call.
    """

    def __init__(self) -> None:
        self._turn = trio.Lock()
        self._owed = 0.0  # seconds of pause
        self._last_ended = 0.0

    async def run(self, read: Callable[[], _T]) -> _T:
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


_budget = trio.lowlevel.RunVar[ReadBudget | None]("read budget", None)


def limit_client_reads() -> None:
    """Put the reads of this event loop's clients under one ``ReadBudget``, because the loop also runs consensus."""
    _budget.set(ReadBudget())


async def read_without_blocking(read: Callable[[], _T], *, is_archived: bool) -> _T:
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


async def await_commit(future: Future[_T]) -> _T:
    """Return a commit's result once it is durable, or raise its error. Does not yield if the commit is already done."""
    if not future.done():
        done = trio.Event()
        call_when_done(future, done.set)
        await done.wait()
    return future.result()
