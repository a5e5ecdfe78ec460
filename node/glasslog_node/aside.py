from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TypeVar

import trio

from glasslog_store.ledger import Ledger

_T = TypeVar("_T")
_CLIENTS = trio.CapacityLimiter(4)  # a separate limit, so that archive reads cannot use up the node's other threads


async def read_aside(read: Callable[[], _T], *, is_archived: bool) -> _T:
    """Run a client's read, in a thread if it may touch the archive: votes must not wait for slow storage (S16)."""
    return await trio.to_thread.run_sync(read, limiter=_CLIENTS) if is_archived else read()


async def read_entry(log: Ledger, index: int) -> bytes | None:
    """Return a leaf, reading it in a thread if it is archived."""
    return await read_aside(partial(log.entry, index), is_archived=index < log.archived_size)
