"""Follow a node's logged notices: withhold what they name, and fetch again what they no longer name (WH9, WH11)."""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress

import structlog
import trio

from glasslog.claims.index.stub_description import make_stub
from glasslog.errors import DecodeError
from glasslog.ledger.entry import STATEMENT_START
from glasslog.ledger.stub import Stub, read_stub
from glasslog.withholding.notices import Notice
from glasslog_host.errors import StoreError
from glasslog_node.runtime import Runtime
from glasslog_node.withholding.confirmation import Confirmer
from glasslog_node.withholding.erasure import Erasure
from glasslog_node.withholding.notice_feed import NoticeFeed
from glasslog_store.damage import UnreadableLogError
from glasslog_store.leaf_replacement import check_replaceable, list_unerased
from glasslog_store.withholding_orders import Order

_POLL_SECONDS = 0.5
_FETCH_SECONDS = 2.0  # before peers are asked for an entry again; it doubles
_FETCH_SECONDS_MAX = 3_600.0


class WithholdingService:
    """The task that applies the notices in one runtime, and ends the runtime when files must be rewritten.

    ``fetch`` returns the entry with a log index and a leaf hash from another copy, and blocks.
    """

    def __init__(self, runtime: Runtime, erasure: Erasure, fetch: Callable[[int, bytes], bytes]) -> None:
        assert runtime.index is not None, "the caller has opened it"
        self._runtime = runtime
        self._store = runtime.store
        self._erasure = erasure
        self._fetch = fetch
        self._feed = NoticeFeed(runtime.store, runtime.index)
        self._unread = deque[Notice]()  # those whose entries have not been read yet
        self._orders = dict(self._store.orders.read())
        self._lifted: dict[int, int] = {}  # by entry: the log index of the last notice that lifted an order
        self._unchecked = set(self._orders)  # the withheld entries whose bytes the store may have, or get
        self._wanted: dict[int, Stub] = {}  # the store's stubs without an order: lifted, or from another node's copy
        self._fetched: dict[int, bytes] = {}
        self._is_wanted = trio.Event()
        is_validator = runtime.replica.index is not None
        self._confirmer = Confirmer(self._store, runtime.author) if is_validator and runtime.author else None
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("withholding")

    async def run(self) -> None:
        """Run until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._fetch_wanted)
            while not self._runtime.over.is_set():
                with suppress(UnreadableLogError, DecodeError):  # the block is damaged, and is being repaired
                    if self._feed.has_news or self._unread:
                        await self._take(await trio.to_thread.run_sync(self._feed.take))
                await self._apply_orders()
                if self._confirmer is not None:
                    await self._confirmer.confirm_next()
                await trio.sleep(_POLL_SECONDS)

    async def _take(self, notices: list[Notice]) -> None:
        for notice in sorted(notices, key=lambda notice: notice.at):
            is_own = notice.author == self._runtime.name
            if self._confirmer is not None:
                self._confirmer.add(notice, is_own=is_own)
            if notice.says.index < notice.at:
                self._unread.append(notice)
        wanted = set(self._wanted)
        for _ in range(len(self._unread)):
            notice = self._unread.popleft()
            try:
                await trio.to_thread.run_sync(self._take_notice, notice)
            except UnreadableLogError:  # one damaged entry must not hold back the order about another
                self._unread.append(notice)
        if self._wanted.keys() - wanted:
            self._is_wanted.set()

    def _take_notice(self, notice: Notice) -> None:
        index = notice.says.index
        action = notice.says.action
        leaf = self._store.entry(index) or b""
        stored = read_stub(leaf)
        known = self._orders.get(index)
        is_newest = notice.at > max(self._lifted.get(index, 0), 0 if known is None else known.notice)
        if notice.author == self._runtime.name and action != "confirm" and is_newest:
            stub = make_stub(leaf, self._store.genesis_hash) if leaf.startswith(STATEMENT_START) else stored
            if stub is None or not notice.describes(index, stub):
                self._log.error("a notice does not describe its entry", code="WITHHOLD-04", notice=notice.at)
            elif action == "withhold":
                self._orders[index] = Order(stub, notice.at)
                self._unchecked.add(index)
            else:
                self._orders.pop(index, None)
                self._lifted[index] = notice.at
        if stored is not None and index not in self._orders:
            self._wanted[index] = stored

    async def _apply_orders(self) -> None:
        """Store the orders, which stops the serving, and end the runtime if the store must be rewritten."""
        erasure = self._erasure
        store = self._store
        try:
            if store.orders.read() != self._orders:
                await trio.to_thread.run_sync(store.orders.write, self._orders)
            # An older backup may lack an entry, which a peer then sends.
            arrived = {index for index in self._unchecked if index < store.size}
            if not (arrived or self._fetched) or time.monotonic() < erasure.retry_at:
                return
            leaves = {index: leaf for index, leaf in self._fetched.items() if index not in self._orders}
            leaves |= await trio.to_thread.run_sync(list_unerased, store)
            if not leaves:
                self._unchecked -= arrived
                self._fetched.clear()
                erasure.problem = None
                return
            await trio.to_thread.run_sync(check_replaceable, store, leaves)
        except StoreError as error:
            if erasure.problem is None:
                self._log.error("an order is not carried out yet", code=error.code, fact=error.fact)
            erasure.problem = StoreError("WITHHOLD-03", error.fact)
            return
        erasure.leaves = leaves
        erasure.problem = None
        self._runtime.over.set()

    async def _fetch_wanted(self) -> None:
        """Ask the other copies for the entries that the store lacks without an order. They may all withhold them."""
        seconds = _FETCH_SECONDS
        while True:
            with trio.move_on_after(seconds if self._wanted else math.inf):
                await self._is_wanted.wait()
                self._is_wanted = trio.Event()
                seconds = _FETCH_SECONDS / 2
            seconds = min(2 * seconds, _FETCH_SECONDS_MAX)
            for index, stub in list(self._wanted.items()):
                with suppress(UnreadableLogError):
                    if index not in self._orders:
                        self._fetched[index] = await trio.to_thread.run_sync(self._fetch, index, stub.leaf_hash)
                    del self._wanted[index]
