"""The record that a node may have lost submissions which it acknowledged, with their keys (storage.md, S30)."""

from __future__ import annotations

import struct
import time
from dataclasses import dataclass

from glasslog_store import schema
from glasslog_store.lmdb_environment import Databases, WriteTxn

_ROW = struct.Struct(">QQQQ")


@dataclass(frozen=True, slots=True)
class SpoolLoss:
    """What a spool may lack.

    Attributes:
        noticed_ms: The Unix time of the latest loss. The spool knows every submission since then.
        entries: The numbers of the author's logged entries whose keys may be lost.
        queue_end: The queue's end at that time. An item before it may be among those entries already.
    """

    noticed_ms: int
    entries: range
    queue_end: int

    def encode(self) -> bytes:
        """Encode the ``META_SPOOL_LOSS`` row."""
        return _ROW.pack(self.noticed_ms, self.entries.start, self.entries.stop, self.queue_end)

    @classmethod
    def decode(cls, value: bytes | None) -> SpoolLoss | None:
        """Decode a stored row, or return None if nothing was ever lost."""
        if value is None:
            return None
        noticed_ms, start, stop, queue_end = _ROW.unpack(value)
        return cls(noticed_ms, range(start, stop), queue_end)


def note_loss(txn: WriteTxn, db: Databases, queue_end: int, entries: range) -> None:
    """Record a loss at the present time, together with all earlier ones."""
    earlier = SpoolLoss.decode(txn.get(schema.META_SPOOL_LOSS, db=db.meta))
    if earlier is not None and not entries:
        entries = earlier.entries
    elif earlier is not None and earlier.entries:
        entries = range(min(entries.start, earlier.entries.start), max(entries.stop, earlier.entries.stop))
    loss = SpoolLoss(time.time_ns() // 1_000_000, entries, queue_end)
    txn.put(schema.META_SPOOL_LOSS, loss.encode(), db=db.meta)
