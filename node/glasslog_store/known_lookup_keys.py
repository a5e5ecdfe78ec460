"""Keep the lookup keys of validated blocks in memory until the search index takes them (storage.md, S13)."""

from __future__ import annotations

from collections.abc import Sequence
from threading import Lock

from glasslog.ledger.block import Ref
from glasslog.ledger.lookup_keys import LookupKeys

SIZE_MAX = 1 << 17  # entries and subjects together: about 10 MiB, or several seconds of a sustained load


class KnownLookupKeys:
    """The keys of the most recent blocks. The event loop adds them, and the index's thread takes them.

    The oldest are dropped when there are too many: their blocks lost to a fork, or the index is behind and must decode.
    """

    def __init__(self) -> None:
        self._lock = Lock()
        self._blocks: dict[Ref, tuple[Sequence[LookupKeys], int]] = {}  # with their sizes, oldest first
        self._size = 0

    def add(self, ref: Ref, keys: Sequence[LookupKeys]) -> None:
        """Keep the keys of a block's entries."""
        size = len(keys) + sum(len(subjects) for _, subjects in keys)
        with self._lock:
            self._remove(ref)
            self._blocks[ref] = keys, size
            self._size += size
            while self._size > SIZE_MAX:
                self._remove(next(iter(self._blocks)))

    def take(self, ref: Ref) -> Sequence[LookupKeys] | None:
        """Return and forget the keys of a block's entries; None if they are not known."""
        with self._lock:
            return self._remove(ref)

    def _remove(self, ref: Ref) -> Sequence[LookupKeys] | None:
        keys, size = self._blocks.pop(ref, (None, 0))
        self._size -= size
        return keys
