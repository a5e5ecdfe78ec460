"""What ``glasslog_lab.datasets.sorting`` makes of keys and entries."""

from __future__ import annotations

from glasslog_kernel.boundary import Bytes, call


def sort_keys(keys: Bytes) -> bytes:
    """Return the entries of keys: each key once, in ascending order, with its count."""
    return call("sort_keys", keys)[0]


def merge_entries(entries: Bytes) -> bytes:
    """Return entries in ascending order, those of one key as one."""
    return call("merge_entries", entries)[0]
