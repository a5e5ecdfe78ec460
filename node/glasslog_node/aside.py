"""Reading from an archive beside the node's loop: cheap storage is slow, and votes must not wait (storage.md, S16)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TypeVar

import trio

from glasslog_store.ledger import Ledger

_T = TypeVar("_T")
_CLIENTS = trio.CapacityLimiter(4)  # their own threads: however many ask, the node's other work finds one


async def read_aside(read: Callable[[], _T], *, is_archived: bool) -> _T:
    """Return what a client asked for: from a thread where it may lie in the archive, else at once."""
    return await trio.to_thread.run_sync(read, limiter=_CLIENTS) if is_archived else read()


async def read_entry(log: Ledger, index: int) -> bytes | None:
    """Return a leaf for a client."""
    return await read_aside(partial(log.entry, index), is_archived=index < log.archived_size)
