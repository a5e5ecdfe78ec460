"""Hash the Merkle tree over a dataset's distinct records: a compressed binary trie on their keys (D5).

A leaf is SHA-256(0x00 || key || count), with an 8-byte count. A node is SHA-256(0x01 || depth || left || right), where
the byte ``depth`` is the first bit in which the keys below it differ; keys with a 0 there go left, so the leaves are
sorted. A key's path is fixed by its bits and the nodes' depths, so under one root it ends at one leaf, however the tree
was built: a record can be proved present or absent, never both.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import NamedTuple, TypeAlias

KEY_BYTES = 32
KEY_BITS = 256
EMPTY_TREE = sha256(b"").digest()

Subtree: TypeAlias = tuple[bytes, bytes]
"""Any key below a subtree, and the subtree's hash."""

_leaf = sha256(b"\x00").copy
_NODES = tuple(sha256(bytes((1, depth))) for depth in range(KEY_BITS))


class Branch(NamedTuple):
    """One step of a path from the root: the node's depth, and the hash of the sibling subtree."""

    depth: int
    sibling: bytes


def hash_entry(key: bytes, count: int) -> bytes:
    """Return the hash of a leaf: a key and its record count."""
    state = _leaf()
    state.update(key + count.to_bytes(8, "big"))
    return state.digest()


def hash_node(depth: int, left: bytes, right: bytes) -> bytes:
    """Return the hash of a node whose keys first differ at bit ``depth``."""
    state = _NODES[depth].copy()
    state.update(left + right)
    return state.digest()


def bit_of(key: bytes, depth: int) -> int:
    """Return bit ``depth`` of a key, counting from the most significant bit of its first byte."""
    return key[depth >> 3] >> (7 - (depth & 7)) & 1


def first_difference(left: bytes, right: bytes) -> int:
    """Return the first bit in which two keys differ; 256 if they are equal."""
    return KEY_BITS - (int.from_bytes(left, "big") ^ int.from_bytes(right, "big")).bit_length()


def fold(subtrees: Iterable[Subtree]) -> bytes:
    """Return the root hash over disjoint subtrees in ascending key order; ``EMPTY_TREE`` for none.

    Only one hash per level is held in memory, so the tree can have any size.

    Raises:
        ValueError: the keys do not ascend.
    """
    hashes: list[bytes] = []
    depths: list[int] = []  # the depth at which each hash's keys differ from the next one's
    last = 0
    for key, subtree in subtrees:
        number = int.from_bytes(key, "big")
        if hashes:
            if number <= last:
                raise ValueError("the keys do not ascend")
            depth = KEY_BITS - (number ^ last).bit_length()
            while depths and depths[-1] > depth:
                right = hashes.pop()
                hashes[-1] = hash_node(depths.pop(), hashes[-1], right)
            depths.append(depth)
        hashes.append(subtree)
        last = number
    while depths:
        right = hashes.pop()
        hashes[-1] = hash_node(depths.pop(), hashes[-1], right)
    return hashes[0] if hashes else EMPTY_TREE


def walk(subtrees: Sequence[Subtree], key: bytes) -> tuple[int, list[Branch]]:
    """Return the index of the sorted subtree at which the path of ``key`` ends, and the branches along that path.

    Raises:
        ValueError: there are no subtrees, or the keys do not ascend.
    """
    if not subtrees:
        raise ValueError("no way through an empty tree")
    low, high = 0, len(subtrees)
    branches: list[Branch] = []
    while high - low > 1:
        first = subtrees[low][0]
        depth = first_difference(first, subtrees[high - 1][0])
        if depth == KEY_BITS:
            raise ValueError("the keys do not ascend")
        number = int.from_bytes(first, "big") >> (KEY_BITS - depth - 1) | 1
        split = (number << (KEY_BITS - depth - 1)).to_bytes(KEY_BYTES, "big")
        middle = bisect_left(subtrees, split, low, high, key=lambda subtree: subtree[0])
        if not low < middle < high:
            raise ValueError("the keys do not ascend")
        if bit_of(key, depth):
            branches.append(Branch(depth, fold(subtrees[low:middle])))
            low = middle
        else:
            branches.append(Branch(depth, fold(subtrees[middle:high])))
            high = middle
    return low, branches


def climb(key: bytes, leaf: bytes, branches: Sequence[Branch]) -> bytes:
    """Return the root hash that a leaf and the branches along the path of ``key`` imply."""
    node = leaf
    for depth, sibling in reversed(branches):
        node = hash_node(depth, sibling, node) if bit_of(key, depth) else hash_node(depth, node, sibling)
    return node
