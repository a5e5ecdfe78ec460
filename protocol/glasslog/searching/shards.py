"""Ranges of leaves, and the shards in which their keys stand (specs/search.md, J1, J5 and J6)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from struct import Struct

from glasslog import merkle
from glasslog.searching.keys import MARK_BYTES, list_marks
from glasslog.tiles import TILE_WIDTH

SMALL = 1 << 12
LARGE = 1 << 16

_LEAVES_PER_SHARD = 64
_POSTING = Struct(f">{MARK_BYTES}sBB")  # a mark, an entry bundle within the range, and its leaves with the mark less 1
_COUNTS = Struct(">HB")


@dataclass(frozen=True, slots=True, order=True)
class Range:
    """``SMALL`` or ``LARGE`` leaves from a multiple of that number on."""

    start: int
    leaves: int

    @property
    def end(self) -> int:
        """The index of the first leaf behind it."""
        return self.start + self.leaves

    @property
    def bundles(self) -> range:
        """The numbers of its entry bundles."""
        return range(self.start // TILE_WIDTH, self.end // TILE_WIDTH)

    @property
    def shards(self) -> int:
        """How many shards it has."""
        return self.leaves // _LEAVES_PER_SHARD

    @property
    def folder(self) -> str:
        """Where its shards lie, each under its number."""
        return f"index/{self.leaves}/{self.start // self.leaves}"


def cut_ranges(size: int) -> list[Range]:
    """Return the ranges of a log of so many leaves, in its order. Fewer than ``SMALL`` leaves are left over."""
    large = size - size % LARGE
    return [
        *(Range(start, LARGE) for start in range(0, large, LARGE)),
        *(Range(start, SMALL) for start in range(large, size - SMALL + 1, SMALL)),
    ]


def post_bundle(span: Range, bundle: int, leaves: Sequence[bytes]) -> Iterator[tuple[int, bytes]]:
    """Yield what an entry bundle adds to its range: postings, each with the number of its shard."""
    counts: Counter[bytes] = Counter()
    for leaf in leaves:
        counts.update(list_marks(leaf))
    place, shards = bundle - span.bundles.start, span.shards
    for mark, count in counts.items():
        yield (mark[0] << 8 | mark[1]) * shards >> 16, _POSTING.pack(mark, place, count - 1)


def make_rows(postings: bytes) -> bytes:
    """Return a shard's rows, from all its postings joined in any order."""
    rows = bytearray()
    for mark, group in groupby(sorted(_POSTING.iter_unpack(postings)), key=lambda posting: posting[0]):
        _, places, counts = zip(*group, strict=True)
        rows += mark[1:] + _COUNTS.pack(sum(counts) + len(places) - 1, len(places) - 1) + bytes(places)
    return bytes(rows)


def make_paths(hashes: bytes) -> tuple[bytes, list[bytes]]:
    """Return a range's root and what each shard begins with, from the leaf hashes of the shards' rows."""
    levels: list[list[bytes]] = []
    count = len(hashes) // merkle.HASH_BYTES
    while len(hashes) > merkle.HASH_BYTES:
        levels.append(merkle.split_path(hashes))
        hashes = merkle.hash_pairs(hashes)
    return hashes, [b"".join(level[shard >> up ^ 1] for up, level in enumerate(levels)) for shard in range(count)]
