"""Find a key's path in the records tree, from a table of subtrees and from sorted entries (D5, D12).

A *prefix table* has a row for each value of some bits of a key: where the entries with that prefix end, and the hash of
their subtree, which is zero if there are none. The nodes above its rows are hashed once, so that a further proof costs
only the entries of one row.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable
from itertools import groupby
from struct import iter_unpack, pack
from typing import NamedTuple

from glasslog.records import Branch, Subtree, fold
from glasslog.records.proof import KEY_BITS, KEY_BYTES, bit_of, first_difference, hash_node
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES, read_prefix
from glasslog_artifacts.datasets.index.tree_hashing import hash_subtrees

TABLE_BITS_MAX = 16
ROW_BYTES = 40
_ROW = ">Q32s"
_ENTRIES_AT_ONCE = 1 << 17  # anyone who contributes plain records can put any number of keys under one prefix

type ReadEntries = Callable[[int, int], bytes]
"""A function that returns the sorted entries from one index up to another."""


class BuiltTable(NamedTuple):
    """A prefix table's rows, with the hash and the number of all entries below it."""

    rows: bytes
    tree: bytes
    entries: int


def build_table(subtrees: Iterable[tuple[bytes, int, bytes]], bits: int, depth: int = 0) -> BuiltTable:
    """Build the table by the ``bits`` bits of a key that follow its first ``depth``, which all keys share.

    Each subtree is a key, a number of entries and a hash. They are in order, and each is within one row.
    """
    rows = bytearray()
    tops = list[Subtree]()
    end = 0
    for row, group in groupby(subtrees, key=lambda subtree: read_prefix(subtree[0], depth + bits) % (1 << bits)):
        below = list(group)
        rows += pack(_ROW, end, b"") * (row - len(rows) // ROW_BYTES)
        end += sum(count for _, count, _ in below)
        top = fold((key, subtree) for key, _, subtree in below)
        rows += pack(_ROW, end, top)
        tops.append((below[0][0], top))
    rows += pack(_ROW, end, b"") * ((1 << bits) - len(rows) // ROW_BYTES)
    return BuiltTable(bytes(rows), fold(tops), end)


class TableRow(NamedTuple):
    """The row at which a key's path ends, the indices of that row's entries, and the branches that lead to it."""

    number: int
    entries: range
    branches: list[Branch]


class PrefixTable:
    """A prefix table with all nodes above its rows. Its keys share their first ``depth`` bits.

    Raises:
        ValueError: the rows do not have ``entries`` entries in all, or none.
    """

    def __init__(self, rows: bytes, entries: int, depth: int = 0) -> None:
        self._depth = depth
        self._bounds = [0]
        level = list[bytes]()
        for end, subtree in iter_unpack(_ROW, rows):
            level.append(subtree if end > self._bounds[-1] else b"")
            self._bounds.append(end)
        if not entries or self._bounds[-1] != entries or self._bounds != sorted(self._bounds):
            raise ValueError("its prefix table does not match its number of entries")
        self._levels = list[list[bytes]]()  # from the root's children down; an empty subtree is b""
        for node_depth in reversed(range(depth, depth + len(level).bit_length() - 1)):
            self._levels.insert(0, level)
            children = zip(level[::2], level[1::2], strict=True)
            level = [
                hash_node(node_depth, left, right) if left and right else left or right for left, right in children
            ]

    def find(self, key: bytes) -> TableRow:
        """Follow a key's path. Where one side is empty, the tree has no node, and the path takes the other side."""
        number = 0
        branches = list[Branch]()
        for depth, level in enumerate(self._levels, self._depth):
            own = 2 * number + bit_of(key, depth)
            other = own ^ 1
            if level[own] and level[other]:
                branches.append(Branch(depth, level[other]))
            number = own if level[own] else other
        return TableRow(number, range(self._bounds[number], self._bounds[number + 1]), branches)


def find_entry(read: ReadEntries, entries: range, key: bytes) -> tuple[bytes, list[Branch]]:
    """Return the entry at which a key's path through these entries ends, and the branches along that path.

    Raises:
        ValueError: the keys do not ascend.
    """
    branches = list[Branch]()
    while len(entries) > _ENTRIES_AT_ONCE:
        depth, entries, other = _descend(read, entries, key)
        branches.append(Branch(depth, _hash_entries(read, other)))

    # The remaining entries fit in memory, so all subtrees beside the path are hashed in one call.
    loaded = entries
    read = _read_once(read, loaded)
    depths = list[int]()
    firsts = list[int]()
    while len(entries) > 1:
        depth, entries, other = _descend(read, entries, key)
        depths.append(depth)
        firsts.append(other.start - loaded.start)
    *siblings, _ = hash_subtrees(read(loaded.start, loaded.stop), [*firsts, entries.start - loaded.start])
    branches += map(Branch, depths, siblings, strict=True)
    return read(entries.start, entries.stop), branches


def _descend(read: ReadEntries, entries: range, key: bytes) -> tuple[int, range, range]:
    """Return the depth of the node above two or more entries, the entries on the key's side, and the others."""
    depth, left, right = _split(read, entries)
    return (depth, right, left) if bit_of(key, depth) else (depth, left, right)


def _read_once(read: ReadEntries, entries: range) -> ReadEntries:
    """Return a reader of these entries from memory, because each read may be a request to an object store."""
    data = read(entries.start, entries.stop)
    return lambda start, stop: data[(start - entries.start) * ENTRY_BYTES : (stop - entries.start) * ENTRY_BYTES]


def _split(read: ReadEntries, entries: range) -> tuple[int, range, range]:
    """Return the depth of the node above two or more entries, and the entries on either side of it."""
    first, last = (read(index, index + 1)[:KEY_BYTES] for index in (entries[0], entries[-1]))
    depth = first_difference(first, last)
    if depth == KEY_BITS or first > last:
        raise ValueError("the keys are not in ascending order")
    middle = bisect_left(entries, 1, 1, len(entries) - 1, key=lambda index: bit_of(read(index, index + 1), depth))
    return depth, entries[:middle], entries[middle:]


def _hash_entries(read: ReadEntries, entries: range, above: int = -1) -> bytes:
    """Return the hash of the subtree of these entries, whose parent has the depth ``above``."""
    if len(entries) > _ENTRIES_AT_ONCE:
        depth, left, right = _split(read, entries)
        if depth <= above:
            raise ValueError("the keys are not in ascending order")
        return hash_node(depth, _hash_entries(read, left, depth), _hash_entries(read, right, depth))
    return hash_subtrees(read(entries.start, entries.stop), [0])[0]
