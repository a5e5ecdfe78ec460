"""Compare the search index with the log from which it was derived (specs/protocol/storage.md, S13, S26)."""

from __future__ import annotations

import struct
from contextlib import closing
from pathlib import Path

import lmdb

from glasslog_host.errors import StoreError
from glasslog_store import schema
from glasslog_store.leaf_reader import LeafReader, Span
from glasslog_store.search_index import _AIM, _MERGED, _NEXT, _SMALL, _SUBJECTS, SearchIndex, _name_partition, _rows_of

_PARTITION_BYTES = len(_name_partition(_SMALL, 0))


def is_index_right(folder: Path, log: LeafReader) -> bool:
    """Return whether searches of an index find every leaf that it claims to cover, also while a node writes it.

    Raises:
        StoreError: the log cannot be read, or the index cannot be opened although it is not damaged.
    """
    try:
        index = _CheckedIndex(folder, readonly=True)
    except StoreError as error:
        if error.code != "STORE-03" and not isinstance(error.__cause__, lmdb.NotFoundError):
            raise
        return False
    with closing(index):
        try:
            return index.is_right(log)
        except lmdb.Error, struct.error:
            return False


class _CheckedIndex(SearchIndex):
    def is_right(self, log: LeafReader) -> bool:
        if self._has_other_format():
            return True  # no reader uses it, and the node builds it again
        with self._env.begin() as txn:
            size = self._read_number(txn, _NEXT)
            aim = txn.get(_AIM, schema.u64(0), db=self._meta)
        if size > schema.read_u64(aim[:8]) or (size > 0 and not self._belongs_to(log)):
            return False
        return all(self._has_rows(span) for span in log.spans(0, size))

    def _has_rows(self, span: Span) -> bool:
        with self._env.begin() as txn:
            if not self._has_sane_partitions(txn):
                return False
            searched = set(self._list_partitions(txn))
            merged = sorted((name for name in searched if not name.startswith(_SMALL)), reverse=True)
            for kind, key in _rows_of(span, lambda _leaves: None):
                candidates = [key]
                if kind == _SUBJECTS:
                    partition = key[:_PARTITION_BYTES]
                    rest = key[_PARTITION_BYTES:]
                    candidates = [key] if partition in searched else []
                    candidates += [name + rest for name in merged]
                if all(txn.get(candidate, db=self._rows[kind]) is None for candidate in candidates):
                    return False
        return True

    def _has_sane_partitions(self, txn: lmdb.Transaction[bytes]) -> bool:
        """Return whether the number of merged leaves is possible. A huge one would make every search endless."""
        return self._read_number(txn, _MERGED) <= self._read_number(txn, _NEXT)
