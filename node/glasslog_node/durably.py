"""Making a commit (specs/storage.md, S4): in place while the node has time to spare, else in the store's thread.

Waking that thread, sharing the interpreter with it and being woken cost as much as a small commit. But who commits in
place does nothing else meanwhile, and lets no second commit join the group. So a busy node never does it.
"""

from __future__ import annotations

import time
from concurrent.futures import Future
from contextlib import suppress
from typing import Protocol, TypeVar

import trio

T = TypeVar("T")
What_contra = TypeVar("What_contra", contravariant=True)

BUSY = 0.7  # of the time, at work or waiting for the disk in place
SPAN_SECONDS = 0.1  # over which that is measured


class Submit(Protocol[What_contra, T]):
    """``Store.submit`` or ``Store.spool_submit``."""

    def __call__(self, what: What_contra, /, *, may_block: bool) -> Future[T]:
        """Begin the commit."""
        ...


class Leisure:
    """Whether the thread that asks has had time to spare lately."""

    def __init__(self) -> None:
        self._since, self._worked, self._waited = time.monotonic(), time.thread_time(), 0.0
        self._is_busy = False

    def submit(self, submit: Submit[What_contra, T], what: What_contra) -> Future[T]:
        """Begin a commit, which may block unless this thread is busy."""
        now, worked = time.monotonic(), time.thread_time()
        if now - self._since >= SPAN_SECONDS:
            self._is_busy = worked - self._worked + self._waited > BUSY * (now - self._since)
            self._since, self._worked, self._waited = now, worked, 0.0
        future = submit(what, may_block=not self._is_busy)
        self._waited += time.monotonic() - now - (time.thread_time() - worked)
        return future


_LEISURE = trio.lowlevel.RunVar[Leisure | None]("leisure", None)


async def durably(submit: Submit[What_contra, T], what: What_contra) -> T:
    """Return the result of a commit once it is on stable storage, or raise what it raised. May be no checkpoint."""
    if (leisure := _LEISURE.get()) is None:
        _LEISURE.set(leisure := Leisure())
    future = leisure.submit(submit, what)
    if not future.done():
        await _wait(future)
    return future.result()


async def _wait(future: Future[T]) -> None:
    done = trio.Event()
    token = trio.lowlevel.current_trio_token()

    def tell(_future: Future[T]) -> None:
        with suppress(trio.RunFinishedError):  # the node ended first; nobody waits any more
            token.run_sync_soon(done.set)

    future.add_done_callback(tell)
    await done.wait()
