"""Keep the lookup keys of submitted statements until they are in a block, so that the index need not decode them."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256

from glasslog.ledger.entry import STATEMENT_START
from glasslog.ledger.lookup_keys import LookupKeys, derive_lookup_keys
from glasslog_store.known_lookup_keys import SIZE_MAX


class QueuedLookupKeys:
    """The keys of recently submitted statements, by the statements' IDs.

    They fill one table and then another, which replaces the first when it is full. So the keys of refused batches, and
    of a queue that is too long for memory, are dropped without any bookkeeping.
    """

    def __init__(self) -> None:
        self._older: dict[bytes, LookupKeys] = {}
        self._newer: dict[bytes, LookupKeys] = {}
        self._size = 0  # of the newer table, in statements and subjects

    def add(self, item: bytes, keys: LookupKeys) -> None:
        """Keep the keys of a valid statement, whose encoding is ``item``."""
        if self._size > SIZE_MAX // 2:
            self._older, self._newer, self._size = self._newer, {}, 0
        self._newer[sha256(item).digest()] = keys
        self._size += 1 + len(keys[1])

    def find(self, items: Sequence[bytes], entries: Sequence[bytes]) -> list[LookupKeys] | None:
        """Return the keys of a block's entries, which were made from these items; None unless all are known."""
        found: list[LookupKeys] = []
        for item, entry in zip(items, entries, strict=True):
            if not entry.startswith(STATEMENT_START):
                found.append(derive_lookup_keys(entry, None))
                continue
            identifier = sha256(item).digest()
            keys = self._newer.get(identifier) or self._older.get(identifier)
            if keys is None:
                return None
            found.append(keys)
        return found
