"""Await store commits and archive reads without blocking the event loop (specs/storage.md, S4, S16)."""

from __future__ import annotations

from concurrent.futures import Future
from contextlib import suppress
from typing import TypeVar

import trio

T = TypeVar("T")


async def await_commit(future: Future[T]) -> T:
    """Return a commit's result once it is durable, or raise its error. Does not yield if the commit is already done."""
    if not future.done():
        done, token = trio.Event(), trio.lowlevel.current_trio_token()

        def wake(_future: Future[T]) -> None:
            with suppress(trio.RunFinishedError):  # the node has already stopped
                token.run_sync_soon(done.set)

        future.add_done_callback(wake)
        await done.wait()
    return future.result()
