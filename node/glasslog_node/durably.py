"""Waiting for a commit (specs/storage.md, S4): in place while the node has time to spare, else as a task among others.

A task that waits leaves the interpreter to be shared with the store's thread, which gives it up at every call into
LMDB, and has to be woken from there. That costs more than a small commit. But a thread that waits in place does nothing
else, and lets no second commit join the group. So a busy node never does it, and no node for long.
"""

from __future__ import annotations

import time
from concurrent.futures import Future
from contextlib import suppress
from typing import TypeVar

import trio

T = TypeVar("T")

IN_PLACE_SECONDS = 0.005
BUSY = 0.7  # of the time, at work or waiting in place
_SPAN_SECONDS = 0.1  # over which that is measured


class Leisure:
    """Whether the thread that asks has had time to spare lately."""

    def __init__(self) -> None:
        self._since, self._used, self._waited = time.monotonic(), time.thread_time(), 0.0
        self._is_busy = False

    def wait(self, future: Future[T]) -> None:
        """Wait a moment for the future, and let nothing else run meanwhile; a busy thread returns at once."""
        now = time.monotonic()
        if now - self._since >= _SPAN_SECONDS:
            used = time.thread_time()
            self._is_busy = used - self._used + self._waited > BUSY * (now - self._since)
            self._since, self._used, self._waited = now, used, 0.0
        if not self._is_busy:
            with suppress(TimeoutError):
                future.exception(IN_PLACE_SECONDS)
            self._waited += time.monotonic() - now


_LEISURE = trio.lowlevel.RunVar[Leisure | None]("leisure", None)


async def durably(future: Future[T]) -> T:
    """Wait until a write is on stable storage and return its result, or raise what it raised. May be no checkpoint."""
    if (leisure := _LEISURE.get()) is None:
        _LEISURE.set(leisure := Leisure())
    leisure.wait(future)
    if not future.done():
        await _wait_as_task(future)
    return future.result()


async def _wait_as_task(future: Future[T]) -> None:
    done = trio.Event()
    token = trio.lowlevel.current_trio_token()

    def tell(_future: Future[T]) -> None:
        with suppress(trio.RunFinishedError):  # the node ended first; nobody waits any more
            token.run_sync_soon(done.set)

    future.add_done_callback(tell)
    await done.wait()
