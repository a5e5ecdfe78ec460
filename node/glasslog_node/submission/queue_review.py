"""Reject the queued entries that the current epoch cannot log, so that they hold up no others (storage.md, S12).

Quotas and authors change only between epochs, so the queue is reviewed once, before the node serves clients.
"""

from __future__ import annotations

import structlog

from glasslog.limits import LEAF_BYTES_MAX
from glasslog.publishers.statements import VerifiedEnvelope
from glasslog_node.relay.state import read_queued_item
from glasslog_node.store_io import await_commit
from glasslog_node.submission.service import Author
from glasslog_store.spool_rejections import Reason
from glasslog_store.store import Store


class _Judge:
    """Decides about each waiting item, in the queue's order."""

    def __init__(self, author: Author | None, genesis_hash: bytes) -> None:
        self._author = author
        self._genesis_hash = genesis_hash
        self._interrupted = set[tuple[bytes, bytes | None]]()  # a publisher's ID, and one key or None for all

    def __call__(self, item: bytes) -> Reason | None:
        if self._author is None:
            return Reason.NOT_AN_AUTHOR
        reason = Reason.OVER_QUOTA if len(item) > self._author.item_bytes_max else None
        relayed = read_queued_item(item, self._genesis_hash) if reason or self._interrupted else None
        if relayed is None:
            return reason
        publisher = relayed.entry.publisher
        key = relayed.entry.key if isinstance(relayed.entry, VerifiedEnvelope) else None
        if reason is not None:
            self._interrupted.add((publisher, key))
        elif key is not None and self._interrupted & {(publisher, key), (publisher, None)}:
            # Readers credit an envelope only after its predecessor, its key set and its admission (PB6).
            return Reason.AFTER_REJECTED
        return reason


async def review_queue(store: Store, author: Author | None, epoch: int) -> None:
    """Reject what ``author`` cannot log; everything if the node's member is not an author.

    Raises:
        StoreError: the commit failed.
    """
    if not store.spool_depth().unfinal:
        return
    if store.spool_epoch() > epoch:  # the log is being fetched again, and this epoch's quotas are history (S29)
        return
    if store.oldest_waiting_ms() is None:  # releases up to 0.6.0 did not record when they accepted an entry
        await await_commit(store.spool_date())
    if author is not None and author.item_bytes_max >= LEAF_BYTES_MAX:
        return
    if count := await await_commit(store.spool_reject(_Judge(author, store.genesis_hash), epoch)):
        event = "acknowledged entries can no longer be logged, and are set aside"
        structlog.get_logger("author").error(event, code="SUBMIT-12", count=count, epoch=epoch)
