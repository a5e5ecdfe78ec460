"""Hash the records tree and the order tree, like ``glasslog_lab.datasets.index.index_file.tree_hashing``."""

from __future__ import annotations

from glasslog_kernel.boundary import Bytes, call


def hash_tiles(keys: Bytes, tile: int) -> bytes:
    """Return the RFC 9162 root of each group of ``tile`` keys."""
    return call("hash_tiles", keys, tile)[0]


def fold_entries(entries: Bytes, bits: int) -> bytes:
    """Return the first key, entry count and subtree hash for each ``bits``-bit prefix among sorted entries."""
    return call("fold_entries", entries, bits)[0]
