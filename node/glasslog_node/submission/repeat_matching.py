"""Find submitted items among an author's logged entries whose idempotency keys are lost (storage.md, S30).

Without its key, a repeated submission looks like a new one. Its items are therefore looked up in the log, and one that
is there already gets that entry's number instead of a second entry.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Sequence
from functools import cache, partial
from hashlib import sha256

import cbor2
import trio

from glasslog.ledger.entry import SEALED_START, SIGNED_START, SealedEntry, StatementEntry, decode_leaf
from glasslog.ledger.lookup_keys import derive_lookup_keys
from glasslog.ledger.timestamps import format_timestamp
from glasslog.sealing.commitments import SEALED_ITEM
from glasslog_host.errors import RequestError
from glasslog_node.store_io import await_commit
from glasslog_store.search_index import SearchIndex
from glasslog_store.spool import SkipLogged
from glasslog_store.spool_losses import SpoolLoss
from glasslog_store.store import Store

WAIT_SECONDS_MAX = 10.0  # of a submission, for the recovery and the index; enough after the restore of a small log
_POLL_SECONDS = 0.1
_PAGE = 1_000
_REVIEW_BYTES = 4 << 20  # of waiting items, matched in one step
_SEALED_TRIES_MAX = 50_000  # of one batch, beyond one pass over the sealed entries; they take under a second


class _SealedSearch:
    """The search for one batch's sealed items. A commitment depends on its entry's number, so no index has it.

    Each item is tried from the entry after the last match, so a batch that is repeated as it was needs one pass.
    """

    def __init__(self, entries: dict[int, bytes], make_entry: Callable[[bytes, int], bytes]) -> None:
        self._entries = deque(entries.items())
        self._make_entry = make_entry
        self._tries_left = len(entries) + _SEALED_TRIES_MAX

    def find(self, item: bytes) -> int | None:
        """Return the number of an item's entry."""
        for _ in range(min(len(self._entries), self._tries_left)):
            self._tries_left -= 1
            number, entry = self._entries[0]
            self._entries.rotate(-1)
            if self._make_entry(item, number) == entry:
                return number
        return None


class RepeatMatcher:
    """The matcher of one author. ``make_entry`` returns the entry that an item has under a number."""

    def __init__(
        self, store: Store, index: SearchIndex, author: str, make_entry: Callable[[bytes, int], bytes]
    ) -> None:
        self._store = store
        self._index = index
        self._author = author
        self._make_entry = make_entry
        self._thread = trio.CapacityLimiter(1)
        self._reviewed: SpoolLoss | None = None
        self._sealed: tuple[range, dict[int, bytes]] = range(0), {}  # such entries among some numbers

    async def match(self, items: Sequence[bytes]) -> dict[int, int]:
        """Return the entry numbers of the items that may be repeated, by their places.

        Raises:
            RequestError: SUBMIT-15 (503), the log or its index does not have those entries yet.
            UnreadableLogError: one of the candidates is damaged.
        """
        deadline = trio.current_time() + WAIT_SECONDS_MAX
        while (loss := self._store.spool_loss()) is not None and not self._is_ready(loss):
            if trio.current_time() < deadline:
                await trio.sleep(_POLL_SECONDS)
                continue
            fact = (
                f"this node may have lost the keys of submissions before {format_timestamp(loss.noticed_ms)}, and "
                "cannot recognise a repeated one until it has recovered and indexed the log"
            )
            raise RequestError("SUBMIT-15", fact, "send the same submission with the same key later", status=503)
        return {} if loss is None else await self._find(items, loss.entries)

    async def review_queue(self) -> bool:
        """Let blocks skip the items that waited during a loss and are logged. Return False if it is too early for that.

        Raises:
            UnreadableLogError: one of the candidates is damaged.
        """
        loss = self._store.spool_loss()
        if loss is None or loss == self._reviewed:
            return True
        position = self._store.spool_waiting_range().start
        if loss.entries and position < loss.queue_end and not self._is_ready(loss):
            return False
        while loss.entries and position < loss.queue_end:
            position, waiting = self._store.spool_waiting(position, _REVIEW_BYTES)
            positions = [at for at in waiting if at < loss.queue_end]
            found = await self._find([waiting[at] for at in positions], loss.entries)
            if found:
                record = SkipLogged({positions[place]: number for place, number in found.items()})
                await await_commit(self._store.submit((record,)))
            position = max(position, self._store.spool_waiting_range().start)
        self._reviewed = loss
        return True

    def _is_ready(self, loss: SpoolLoss) -> bool:
        """Return whether all entries without keys are known, stored and indexed."""
        final = self._store.tip(self._author)
        if self._store.state_lost or (final is not None and final.seq > self._store.own_tip().seq):
            return False
        if not loss.entries:
            return True
        last = self._store.entry_index(self._author, loss.entries[-1])
        return last is not None and last < self._index.size

    async def _find(self, items: Sequence[bytes], numbers: range) -> dict[int, int]:
        if not numbers:
            return {}
        return await trio.to_thread.run_sync(self._find_all, items, numbers, limiter=self._thread)

    def _find_all(self, items: Sequence[bytes], numbers: range) -> dict[int, int]:
        list_candidates = cache(partial(self._list_candidates, numbers))  # many items may have the same subject
        sealed: _SealedSearch | None = None
        found: dict[int, int] = {}
        for place, item in enumerate(items):
            trio.from_thread.check_cancelled()
            if item.startswith(SEALED_ITEM):
                sealed = sealed or _SealedSearch(self._list_sealed(numbers), self._make_entry)
                number = sealed.find(item)
            else:
                statement = None if item.startswith(SIGNED_START) else cbor2.loads(item)
                _, subjects = derive_lookup_keys(item, statement)
                number = self._find_number(list_candidates(subjects[0]).get(sha256(item).digest(), ()), numbers)
            if number is not None:
                found[place] = number
        return found

    def _locate(self, number: int) -> int:
        index = self._store.entry_index(self._author, number)
        assert index is not None, "the log has all entries without keys"
        return index

    def _find_number(self, indices: Sequence[int], numbers: range) -> int | None:
        """Return the number of the last of these entries that is this author's."""
        for index in reversed(indices):
            place = bisect_left(numbers, index, key=self._locate)
            if self._locate(numbers[place]) == index:
                return numbers[place]
        return None

    def _list_candidates(self, numbers: range, subject: bytes) -> dict[bytes, list[int]]:
        """Return the log indices of the entries about a subject that may have these numbers, by their items' hashes."""
        candidates: dict[bytes, list[int]] = {}
        start, last = self._locate(numbers[0]), self._locate(numbers[-1])
        while start <= last and (page := self._index.by_lookup_key(subject, start=start, limit=_PAGE)):
            for index in (each for each in page if each <= last):
                leaf = self._store.entry(index) or b""
                entry = decode_leaf(leaf)
                item = entry.statement if isinstance(entry, StatementEntry) else leaf
                candidates.setdefault(sha256(item).digest(), []).append(index)
            start = page[-1] + 1
        return candidates

    def _list_sealed(self, numbers: range) -> dict[int, bytes]:
        """Return the author's sealed entries among some numbers, in order. They are read only once."""
        if self._sealed[0] != numbers:
            first = self._locate(numbers[0])
            entries: dict[int, bytes] = {}
            for block in self._store.blocks_of(self._author):
                if block.stop <= first:
                    break
                for leaf in self._store.leaves(block.start, block.stop):
                    entry = decode_leaf(leaf) if leaf.startswith(SEALED_START) else None
                    if isinstance(entry, SealedEntry) and entry.seq in numbers:
                        entries[entry.seq] = leaf
            self._sealed = numbers, dict(sorted(entries.items()))
        return self._sealed[1]
