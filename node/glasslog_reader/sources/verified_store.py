"""Read a node's own store through its verified reader, for whatever passes the log on to others (storage.md, S20)."""

from __future__ import annotations

from glasslog.crypto.tiles import TILE_WIDTH, join_entries, split_entries
from glasslog_reader.sources.lmdb_store import ReplicaFolder
from glasslog_store.leaf_reader import LeafReader
from glasslog_store.verified_reader import VerifiedLedger


class VerifiedReplica(ReplicaFolder):
    """A snapshot of a store whose checkpoint, entries and tiles are right, or else raise ``StoreError``."""

    def __init__(self, leaves: LeafReader, *, is_live: bool = False) -> None:
        log = leaves if isinstance(leaves, VerifiedLedger) else VerifiedLedger(leaves.environment)
        published = log.published()  # first, so that the snapshot covers it
        super().__init__(log, is_live=is_live)
        self._note = None if published is None else published.note
        self.size = log.size
        self._orders = log.orders

    def entries(self, index: int, width: int) -> bytes | None:
        """See ``ReplicaFolder``. A withheld entry is a stub, even before the node has rewritten its store (WH9)."""
        bundle = super().entries(index, width)
        if bundle is None or not self._orders.read():
            return bundle
        return join_entries(self._orders.apply(index * TILE_WIDTH, split_entries(bundle)))
