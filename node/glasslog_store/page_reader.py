"""Read the rows of a damaged LMDB file page by page, without LMDB, which trusts its file (storage.md, S25).

This reads LMDB's format 0.9 on a 64-bit machine. A page that is malformed, or is not the one that its parent means, is
skipped with everything below it. A row that is returned can still be wrong, so its reader must verify it.
"""

from __future__ import annotations

import mmap
import os
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import BinaryIO

_PAGE = struct.Struct("=QHHHH")  # number, padding, flags, end of the nodes' offsets, start of the nodes
_NODE = struct.Struct("=HHHH")  # low and high half of the value's size, flags, size of the key
_META = struct.Struct("=II16x48s48sQQ")  # magic, version, the free table, the main table, last page, transaction
_TABLE = struct.Struct("=IHHQQQQQ")  # page size (of the free table), flags, depth, three counts of pages, rows, root
_NUMBER = struct.Struct("=Q")

_MAGIC = 0xBEEFC0DE
_BRANCH = 0x01
_LEAF = 0x02
_OVERFLOW = 0x04
_META_PAGE = 0x08
_BIG_VALUE = 0x01
_NAMED_TABLE = 0x02
_NO_PAGE = (1 << 64) - 1
_DEPTH_MAX = 32  # LMDB's own limit
_VALUE_BYTES_MAX = 64 << 20  # far above any row of a store
_PAGE_SIZES = (4_096, 8_192, 16_384, 32_768)


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state of a file after one transaction. A file has those of its last two."""

    commit: int
    page_size: int
    main_root: int


class PageReader:
    """A reader of one file. It never raises an error for what the file contains, nor for a page that cannot be read."""

    def __init__(self, file: BinaryIO) -> None:
        self._descriptor = file.fileno()

    def list_snapshots(self) -> list[Snapshot]:
        """Return the snapshots whose first page is well formed, the newest first."""
        # The second page begins after one page, whose size the first may no longer tell.
        offsets = dict.fromkeys([0, mmap.PAGESIZE, *_PAGE_SIZES])
        snapshots = [snapshot for offset in offsets if (snapshot := self._read_snapshot(offset)) is not None]
        return sorted(snapshots, key=lambda snapshot: snapshot.commit, reverse=True)

    def _read_snapshot(self, offset: int) -> Snapshot | None:
        data = self._read(offset, _PAGE.size + _META.size)
        if data is None or _PAGE.unpack_from(data)[2] != _META_PAGE:
            return None
        magic, _, free, main, _, commit = _META.unpack_from(data, _PAGE.size)
        page_size = _TABLE.unpack(free)[0]
        if magic != _MAGIC or page_size not in _PAGE_SIZES or offset not in (0, page_size):
            return None
        return Snapshot(commit, page_size, _TABLE.unpack(main)[-1])

    def list_tables(self, snapshot: Snapshot) -> dict[str, tuple[int, int]]:
        """Return the root page and the number of rows of each named table."""
        tables: dict[str, tuple[int, int]] = {}
        for name, value, flags in self._walk(snapshot, snapshot.main_root, b"", None, set(), 0):
            if flags & _NAMED_TABLE and len(value) == _TABLE.size:
                *_, count, root = _TABLE.unpack(value)
                tables[name.decode(errors="replace")] = root, count
        return tables

    def list_rows(self, snapshot: Snapshot, root: int) -> Iterator[tuple[bytes, bytes]]:
        """Yield the readable rows of the table with this root page."""
        for key, value, flags in self._walk(snapshot, root, b"", None, set(), 0):
            if not flags & _NAMED_TABLE:
                yield key, value

    def _walk(
        self, snapshot: Snapshot, number: int, low: bytes, high: bytes | None, branches: set[int], depth: int
    ) -> Iterator[tuple[bytes, bytes, int]]:
        """Yield the key, value and flags of the rows below a page whose keys are from ``low`` and below ``high``."""
        if number == _NO_PAGE or number in branches or depth > _DEPTH_MAX:
            return
        page = self._read(number * snapshot.page_size, snapshot.page_size)
        if page is None:
            return
        own_number, _, kind, offsets_end, _ = _PAGE.unpack_from(page)
        if own_number != number or kind not in (_BRANCH, _LEAF) or not _PAGE.size <= offsets_end <= len(page):
            return
        nodes = list(_list_nodes(page, offsets_end))
        if kind == _LEAF:
            for key, size, flags, at in nodes:
                # A stale page may have the rows of another part of the table.
                if key and low <= key and (high is None or key < high):
                    value = self._read_value(snapshot, page, size, flags, at)
                    if value is not None:
                        yield key, value, flags
            return

        branches.add(number)
        for place, (key, size, flags, _) in enumerate(nodes):
            child = size | flags << 32
            child_low = low if place == 0 else key
            child_high = nodes[place + 1][0] if place + 1 < len(nodes) else high
            yield from self._walk(snapshot, child, child_low, child_high, branches, depth + 1)

    def _read_value(self, snapshot: Snapshot, page: bytes, size: int, flags: int, at: int) -> bytes | None:
        if not flags & _BIG_VALUE:
            return page[at : at + size] if at + size <= len(page) else None
        if at + _NUMBER.size > len(page) or size > _VALUE_BYTES_MAX:
            return None
        (number,) = _NUMBER.unpack_from(page, at)
        data = self._read(number * snapshot.page_size, _PAGE.size + size)
        if data is None:
            return None
        own_number, _, kind, _, _ = _PAGE.unpack_from(data)
        return data[_PAGE.size :] if (own_number, kind) == (number, _OVERFLOW) else None

    def _read(self, offset: int, count: int) -> bytes | None:
        try:
            data = os.pread(self._descriptor, count, offset)
        except OSError, OverflowError:  # a bad sector, or a page number that is far too large
            return None
        return data if len(data) == count else None


def _list_nodes(page: bytes, offsets_end: int) -> Iterator[tuple[bytes, int, int, int]]:
    """Yield the key, size, flags and the offset of the value of each node that lies within its page."""
    count = (offsets_end - _PAGE.size) // 2
    for offset in struct.unpack_from(f"={count}H", page, _PAGE.size):
        if offsets_end <= offset <= len(page) - _NODE.size:
            low, high, flags, key_size = _NODE.unpack_from(page, offset)
            key_end = offset + _NODE.size + key_size
            if key_end <= len(page):
                yield page[offset + _NODE.size : key_end], low | high << 16, flags, key_end
