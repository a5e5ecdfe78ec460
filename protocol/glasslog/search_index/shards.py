"""Split a log into ranges, and build each range's shards of search keys (specs/protocol/search.md, J1, J5 and J6)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, groupby
from operator import itemgetter
from struct import Struct

from glasslog.crypto import merkle
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.ledger.entry import DecodedEntry
from glasslog.search_index.search_keys import TERM_BYTES, list_terms

SMALL = 1 << 12
LARGE = 1 << 16
TAIL_FOLDER = "index/tail"

_LEAVES_PER_SHARD = 64
_POSTING = Struct(f">{TERM_BYTES}sBB")  # a term, an entry bundle within the range, and its matching leaves minus 1
_COUNTED_TERM = Struct(f">{TERM_BYTES}sB")  # a term, and its matching leaves in an entry bundle minus 1
_COUNTS = Struct(">HB")


@dataclass(frozen=True, slots=True, order=True)
class Range:
    """An aligned range of ``SMALL`` or ``LARGE`` leaves, or a tail range: the first entry bundles of a small one."""

    start: int
    leaves: int

    @property
    def end(self) -> int:
        """The index of the first leaf after the range."""
        return self.start + self.leaves

    @property
    def bundles(self) -> range:
        """The numbers of the entry bundles (tlog-tiles files of leaves) in this range."""
        return range(self.start // TILE_WIDTH, self.end // TILE_WIDTH)

    @property
    def is_tail(self) -> bool:
        """Whether this is a tail range (J22), which no list contains and which has no name list."""
        return self.leaves < SMALL

    @property
    def shards(self) -> int:
        """The range's number of shards."""
        return max(self.leaves, SMALL) // _LEAVES_PER_SHARD

    @property
    def folder(self) -> str:
        """The folder of the range's shards, which are named by number."""
        return f"{TAIL_FOLDER}/{self.end}" if self.is_tail else f"index/{self.leaves}/{self.start // self.leaves}"


def cut_ranges(size: int) -> list[Range]:
    """Split a log of this size into ranges, in log order. Fewer than ``SMALL`` leaves are left over."""
    large = size - size % LARGE
    return [
        *(Range(start, LARGE) for start in range(0, large, LARGE)),
        *(Range(start, SMALL) for start in range(large, size - SMALL + 1, SMALL)),
    ]


def cut_tail(size: int) -> Range | None:
    """Return the range of the complete entry bundles that ``cut_ranges`` leaves over; None if there are none."""
    start, end = size - size % SMALL, size - size % TILE_WIDTH
    return Range(start, end - start) if 0 < start < end else None


def count_terms(leaves: Sequence[bytes], entries: Sequence[DecodedEntry | None]) -> bytes:
    """Return an entry bundle's terms with their counts, packed. They are the same in a small and a large range."""
    counts = Counter(chain.from_iterable(map(list_terms, leaves, entries, strict=False)))
    return b"".join(_COUNTED_TERM.pack(term, count - 1) for term, count in counts.items())


def post_terms(span: Range, bundle: int, counted: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield an entry bundle's postings from ``count_terms``, each with the number of its shard."""
    place, shards = bundle - span.bundles.start, span.shards
    for term, further in _COUNTED_TERM.iter_unpack(counted):
        yield (term[0] << 8 | term[1]) * shards >> 16, _POSTING.pack(term, place, further)


def make_rows(postings: bytes) -> bytes:
    """Return a shard's rows, from all its postings joined in any order."""
    rows = bytearray()
    for term, group in groupby(sorted(_POSTING.iter_unpack(postings)), key=itemgetter(0)):
        places, leaves = bytearray(), 0
        for _, place, further in group:
            places.append(place)
            leaves += 1 + further
        rows += term[1:] + _COUNTS.pack(leaves - 1, len(places) - 1) + places
    return bytes(rows)


def make_paths(hashes: bytes) -> tuple[bytes, list[bytes]]:
    """Return a range's Merkle root and each shard's inclusion proof, from the shards' leaf hashes."""
    levels: list[list[bytes]] = []
    count = len(hashes) // merkle.HASH_BYTES
    while len(hashes) > merkle.HASH_BYTES:
        levels.append(merkle.split_path(hashes))
        hashes = merkle.hash_pairs(hashes)
    return hashes, [b"".join(level[shard >> up ^ 1] for up, level in enumerate(levels)) for shard in range(count)]
