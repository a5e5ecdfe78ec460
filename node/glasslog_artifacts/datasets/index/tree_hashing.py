"""Hash record keys into the subtrees of the records tree (D5) and of the order tree (D7).

Nodes that do not depend on each other are hashed together, as the rows of a byte matrix.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from itertools import pairwise
from typing import TYPE_CHECKING

from glasslog.crypto.merkle import HASH_BYTES
from glasslog.records import Blinding
from glasslog.records.proof import KEY_BYTES
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES

if TYPE_CHECKING:
    from numpy.typing import NDArray

lazy import numpy as np

type _Matrix = NDArray[np.uint8]

TILE = 4_096  # keys in dataset order under each stored hash of the order tree
SUBTREE = ">32sQ32s"  # any key below the subtree, its number of entries, and its hash

_LEAF = b"\x00"
_NODE = b"\x01"
_HASH = f"V{HASH_BYTES}"
_ROWS_AT_ONCE = 1_024  # their Python objects then stay in the processor's cache
_LEADING_ZEROS = bytes(8 - byte.bit_length() for byte in range(256))


def hash_tiles(keys: bytes) -> bytes:
    """Return the RFC 9162 root of each tile (fixed-size group) of record keys; the last may be short (D7)."""
    level = _hash_rows(_LEAF, _view_rows(keys, KEY_BYTES))
    # A tile's size is a power of two, so no pair spans two tiles, and only the last tile can have an odd node.
    for _ in range(TILE.bit_length() - 1):
        paired = len(level) - len(level) % 2
        parents = _hash_rows(_NODE, level[:paired].reshape(-1, 2 * HASH_BYTES))
        level = np.concatenate([parents, level[paired:]])
    return level.tobytes()


def hash_bucket_keys(blinding: Blinding | None) -> bytes | None:
    """Return the Merkle root over the per-bucket blinding keys derived from a secret (D4); None without one."""
    return None if blinding is None else blinding.keys_root()


def fold_entries(entries: bytes, bits: int) -> bytes:
    """Hash sorted, distinct entries into one Merkle subtree per ``bits``-bit key prefix, packed as ``SUBTREE`` (D5).

    Raises:
        ValueError: the keys do not ascend.
    """
    if not entries:
        return b""
    rows = _view_rows(entries, ENTRY_BYTES)
    depths = _find_depths(rows)
    is_joined = depths >= bits
    firsts = np.flatnonzero(np.concatenate([[True], ~is_joined]))
    counts = np.diff(firsts, append=len(rows)).astype(">u8")
    hashes = _join_neighbours(rows, depths, is_joined)
    return np.hstack([rows[firsts, :KEY_BYTES], _view_rows(counts.tobytes(), 8), hashes[firsts]]).tobytes()


def hash_subtrees(entries: bytes, firsts: Sequence[int]) -> list[bytes]:
    """Return the hashes of the subtrees that begin at the indices ``firsts``, and together have all these entries.

    Raises:
        ValueError: the keys do not ascend.
    """
    rows = _view_rows(entries, ENTRY_BYTES)
    is_joined = np.ones(len(rows) - 1, bool)
    is_joined[[first - 1 for first in firsts if first]] = False
    hashes = _join_neighbours(rows, _find_depths(rows), is_joined)
    return [hashes[first].tobytes() for first in firsts]


def _find_depths(rows: _Matrix) -> NDArray[np.int64]:
    """Return the depth of the node between each entry and the next: the first bit in which their keys differ."""
    keys = rows[:, :KEY_BYTES]
    byte = (keys[:-1] != keys[1:]).argmax(axis=1)
    gaps = np.arange(len(byte))
    left = keys[gaps, byte]
    right = keys[gaps + 1, byte]
    if (left >= right).any():
        raise ValueError("the keys are not in ascending order")
    return 8 * byte + np.frombuffer(_LEADING_ZEROS, np.uint8)[left ^ right]


def _join_neighbours(rows: _Matrix, depths: NDArray[np.int64], is_joined: NDArray[np.bool_]) -> _Matrix:
    """Hash the entries, and the nodes in the gaps that ``is_joined`` selects. Gap i follows entry i.

    In the result, the row of a subtree's first entry has the subtree's hash. The nodes of one depth are independent, so
    the deepest are hashed first, in at most 256 rounds whatever the keys are.
    """
    hashes = _hash_rows(_LEAF, rows)
    gaps = np.flatnonzero(is_joined)
    if not len(gaps):
        return hashes
    gap_depths = depths[gaps].astype(np.uint8)
    order = gap_depths.argsort(kind="stable")[::-1]
    gaps = gaps[order]
    gap_depths = gap_depths[order]
    round_starts = np.flatnonzero(gap_depths[1:] != gap_depths[:-1]) + 1

    # For the first entry of each subtree so far, this is the index of its last entry, and the other way round.
    other_end = np.arange(len(rows))
    all_right_firsts = gaps + 1
    nodes = hashes.view(_HASH).ravel()  # whole hashes are faster to index than rows of bytes
    for start, stop in pairwise([0, *round_starts.tolist(), len(gaps)]):
        left_firsts = other_end[gaps[start:stop]]
        right_firsts = all_right_firsts[start:stop]
        right_lasts = other_end[right_firsts]
        children = np.empty((stop - start, 2), _HASH)
        children[:, 0] = nodes[left_firsts]
        children[:, 1] = nodes[right_firsts]
        parents = _hash_rows(_NODE + bytes([gap_depths[start]]), children.view(np.uint8))
        nodes[left_firsts] = parents.view(_HASH).ravel()
        other_end[left_firsts] = right_lasts
        other_end[right_lasts] = left_firsts
    return hashes


def _hash_rows(prefix: bytes, rows: _Matrix) -> _Matrix:
    """Return the SHA-256 of the prefix followed by each row."""
    column = rows.view(f"V{rows.shape[1]}").ravel()
    copy_state = sha256(prefix).copy
    hashes = bytearray()
    for start in range(0, len(column), _ROWS_AT_ONCE):
        for row in column[start : start + _ROWS_AT_ONCE].tolist():
            state = copy_state()
            state.update(row)
            hashes += state.digest()
    return _view_rows(hashes, HASH_BYTES)


def _view_rows(packed: bytes | bytearray, width: int) -> _Matrix:
    return np.frombuffer(packed, np.uint8).reshape(-1, width)
