"""Await store commits and archive reads without blocking the event loop (specs/protocol/storage.md, S4, S16)."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import TypeVar

import trio

from glasslog_store.finalized_log_reader import Ledger

_T = TypeVar("_T")
_CLIENTS = trio.CapacityLimiter(4)  # a separate limit, so that archive reads cannot use up the node's other threads


async def read_without_blocking(read: Callable[[], _T], *, is_archived: bool) -> _T:
    """Run a client's read, in a thread if it may touch the archive: votes must not wait for slow storage (S16)."""
    return await trio.to_thread.run_sync(read, limiter=_CLIENTS) if is_archived else read()


async def read_entry(log: Ledger, index: int) -> bytes | None:
    """Return a leaf, reading it in a thread if it is archived."""
    return await read_without_blocking(partial(log.entry, index), is_archived=index < log.archived_size)


async def await_commit(future: Future[_T]) -> _T:
    """Return a commit's result once it is durable, or raise its error. Does not yield if the commit is already done."""
    if not future.done():
        done, token = trio.Event(), trio.lowlevel.current_trio_token()

        def wake(_future: Future[_T]) -> None:
            with suppress(trio.RunFinishedError):  # the node has already stopped
                token.run_sync_soon(done.set)

        future.add_done_callback(wake)
        await done.wait()
    return future.result()
