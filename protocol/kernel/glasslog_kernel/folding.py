"""What ``glasslog_lab.datasets.folding`` makes of keys and entries."""

from __future__ import annotations

from glasslog_kernel.boundary import Bytes, call


def hash_tiles(keys: Bytes, tile: int) -> bytes:
    """Return the RFC 9162 root over each ``tile`` keys."""
    return call("hash_tiles", keys, tile)[0]


def fold_entries(entries: Bytes, bits: int) -> bytes:
    """Return the first key, the number and the hash of the sorted entries of each beginning of ``bits`` bits."""
    return call("fold_entries", entries, bits)[0]
