"""Split a log into ranges, and build each range's shards of search keys (specs/protocol/search.md, J1, J5 and J6)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from operator import itemgetter
from struct import Struct, unpack

from glasslog.crypto import merkle
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.search_index.search_keys import TERM_BYTES

SMALL = 1 << 12
LARGE = 1 << 16
TAIL_FOLDER = "index/tail"
POSTING_ENDS = [bytes([further, 0]) for further in range(TILE_WIDTH)]  # ``post_terms`` fills in the place

_LEAVES_PER_SHARD = 64
# A posting is a term and two bytes: its matching leaves in an entry bundle minus 1, and the bundle's place in a range.
_POSTING = Struct(f"{TERM_BYTES}s2s")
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


def post_terms(span: Range, bundle: int, run: bytes) -> Iterator[tuple[int, bytes]]:
    """Divide a sorted run of an entry bundle's postings among the shards, and yield each part with its shard."""
    size = _POSTING.size
    count = len(run) // size
    placed = bytearray(run)
    placed[size - 1 :: size] = bytes([bundle - span.bundles.start]) * count
    postings = bytes(placed)

    # A key's first two bytes select its shard (J5).
    first_bytes = bytearray(2 * count)
    first_bytes[0::2] = run[0::size]
    first_bytes[1::2] = run[1::size]
    prefixes = unpack(f">{count}H", first_bytes)
    prefixes_per_shard = (1 << 16) // span.shards
    start = 0
    while start < count:
        shard = prefixes[start] // prefixes_per_shard
        end = bisect_left(prefixes, (shard + 1) * prefixes_per_shard, start)
        yield shard, postings[start * size : end * size]
        start = end


def make_rows(postings: bytes) -> bytes:
    """Return a shard's rows, from all its postings joined in any order."""
    parts: list[bytes] = []
    last_term = ends = b""
    for term, end in sorted(_POSTING.iter_unpack(postings), key=itemgetter(0)):
        if term == last_term:
            ends += end
            continue
        if ends:
            parts += last_term[1:], _encode_places(ends)
        last_term, ends = term, end
    if ends:
        parts += last_term[1:], _encode_places(ends)
    return b"".join(parts)


@lru_cache(1024)  # most terms are in a few leaves of one entry bundle, so their rows end alike
def _encode_places(ends: bytes) -> bytes:
    """Return the rest of a term's row, from the last two bytes of each of its postings."""
    further_leaves = ends[0::2]
    leaves = len(further_leaves) + sum(further_leaves)
    places = sorted(set(ends[1::2]))  # an entry bundle with several runs can have a posting in each
    return _COUNTS.pack(leaves - 1, len(places) - 1) + bytes(places)


def make_paths(hashes: bytes) -> tuple[bytes, list[bytes]]:
    """Return a range's Merkle root and each shard's inclusion proof, from the shards' leaf hashes."""
    levels: list[list[bytes]] = []
    count = len(hashes) // merkle.HASH_BYTES
    while len(hashes) > merkle.HASH_BYTES:
        levels.append(merkle.split_path(hashes))
        hashes = merkle.hash_pairs(hashes)
    return hashes, [b"".join(level[shard >> up ^ 1] for up, level in enumerate(levels)) for shard in range(count)]
