"""Hash record keys into the subtrees of the records tree (D5) and of the order tree (D7), natively if possible."""

from __future__ import annotations

from hashlib import sha256
from itertools import chain, islice

from glasslog.crypto import merkle
from glasslog.records import BUCKETS, Blinding
from glasslog.records.proof import KEY_BITS, KEY_BYTES
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES, cut
from glasslog_host.native_extension import has_native_extension

TILE = 4_096  # keys in dataset order under each stored hash of the order tree
SUBTREE = ">32sQ32s"  # any key below the subtree, its number of entries, and its hash

_ENTRY_BITS = 8 * ENTRY_BYTES
# Hash states by node height: the number of an entry's bits from the node's depth on.
_NODES = {_ENTRY_BITS - depth: sha256(bytes((1, depth))).copy for depth in range(KEY_BITS)}


def hash_tiles(keys: bytes) -> bytes:
    """Return the RFC 9162 root of each tile (fixed-size group) of record keys; the last may be short (D7)."""
    if has_native_extension():
        from glasslog_kernel import key_sorting_and_merkle

        return key_sorting_and_merkle.hash_tiles(keys, TILE)
    size = TILE * KEY_BYTES
    tiles = (cut(keys[at : at + size], KEY_BYTES) for at in range(0, len(keys), size))
    return b"".join([merkle.root(merkle.hash_leaves(tile)) for tile in tiles])


def hash_bucket_keys(blinding: Blinding | None) -> bytes | None:
    """Return the Merkle root over the per-bucket blinding keys derived from a secret (D4); None without one."""
    if blinding is not None and has_native_extension():
        from glasslog_kernel import key_sorting_and_merkle

        return key_sorting_and_merkle.hash_tiles(key_sorting_and_merkle.list_bucket_keys(blinding.secret), BUCKETS)
    return None if blinding is None else blinding.keys_root()


def fold_entries(entries: bytes, bits: int) -> bytes:
    """Hash sorted, distinct entries into one Merkle subtree per ``bits``-bit key prefix, packed as ``SUBTREE`` (D5)."""
    if has_native_extension():
        from glasslog_kernel import key_sorting_and_merkle

        return key_sorting_and_merkle.fold_entries(entries, bits)
    listed = cut(entries, ENTRY_BYTES)
    numbers = [*map(int.from_bytes, listed)]
    between = chain(
        map(int.bit_length, map(int.__xor__, numbers, islice(numbers, 1, None), strict=False)), [_ENTRY_BITS + 1]
    )
    highest, found, first = _ENTRY_BITS - bits, list[bytes](), 0
    lefts, heights, lowest = list[bytes](), list[int](), _ENTRY_BITS + 1  # of nodes that wait for their right child
    for end, (leaf, height) in enumerate(zip(cut(merkle.hash_leaves(listed), 32), between, strict=False), 1):
        node = leaf
        while lowest < height:
            state = _NODES[lowest]()
            state.update(lefts.pop() + node)
            node, lowest = state.digest(), heights.pop()
        if height > highest:
            found.append(listed[first][:KEY_BYTES] + (end - first).to_bytes(8, "big") + node)
            first = end
        else:
            lefts.append(node)
            heights.append(lowest)
            lowest = height
    return b"".join(found)
