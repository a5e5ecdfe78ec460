"""Find each withholding notice in a node's log once, as soon as it is final."""

from __future__ import annotations

from glasslog.crypto.tiles import split_entries
from glasslog.withholding.notices import NOTICE_MARK, NOTICE_TYPE, Notice, read_notice
from glasslog_store.leaf_reader import LeafReader
from glasslog_store.search_index import SearchIndex
from glasslog_store.store import Store


class NoticeFeed:
    """The notices of one runtime. The index has the old ones, and it lags too much to be asked for new ones."""

    def __init__(self, store: Store, index: SearchIndex) -> None:
        self._store = store
        self._index = index
        self._unverified = LeafReader(store.environment)  # a search for bytes, without hashing every entry again
        self._indexed_end = max(index.covered(store), store.archived_size)
        self._has_indexed = False
        self._scanned = self._indexed_end

    @property
    def has_news(self) -> bool:
        """Whether ``take`` has anything to read."""
        return not self._has_indexed or self._scanned < self._store.size

    def take(self) -> list[Notice]:
        """Return the notices that no call has returned yet, in no order. This blocks.

        Raises:
            UnreadableLogError: the next call tries again.
        """
        has_index = self._has_indexed or self._index.size >= self._indexed_end
        indices = self._list_indexed() if has_index and not self._has_indexed else []
        size = self._store.size
        for span in self._unverified.spans(self._scanned, size):
            if NOTICE_MARK in span.bundle:
                leaves = enumerate(split_entries(span.bundle), span.first_index)
                indices += [index for index, leaf in leaves if NOTICE_MARK in leaf and index >= self._scanned]
        notices = [read_notice(index, self._store.entry(index) or b"") for index in indices]
        self._has_indexed = has_index
        self._scanned = max(size, self._scanned)
        return [notice for notice in notices if notice is not None]

    def _list_indexed(self) -> list[int]:
        indices = list[int]()
        before = self._indexed_end
        while found := self._index.newest_by_predicate(NOTICE_TYPE, before):
            indices += found
            before = found[-1]
        return indices
