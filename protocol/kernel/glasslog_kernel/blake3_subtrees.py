"""Hash and merge BLAKE3 subtrees (custody.md, C8). The reference is ``glasslog_lab.recorder._blake3_numpy``."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog_kernel.boundary import Bytes, call


def hash_subtrees(data: Bytes, first: int) -> bytes:
    """Return the chaining values of the largest subtrees of ``data``, which begins at chunk number ``first``."""
    return call("hash_subtrees", data, first)[0]


def merge_subtrees(values: bytes, starts: Sequence[int]) -> bytes:
    """Return the BLAKE3 digest from the chaining values of two or more subtrees, given each one's first chunk."""
    return call("merge_subtrees", values, *starts)[0]
