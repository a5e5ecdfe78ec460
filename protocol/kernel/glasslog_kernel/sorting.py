"""Sort and merge record keys, like ``glasslog_lab.datasets.index.index_file.sorting``."""

from __future__ import annotations

from glasslog_kernel.boundary import Bytes, call


def sort_keys(keys: Bytes) -> bytes:
    """Return sorted entries for keys: each distinct key with its count."""
    return call("sort_keys", keys)[0]


def merge_entries(entries: Bytes) -> bytes:
    """Sort entries, and merge those with the same key."""
    return call("merge_entries", entries)[0]
