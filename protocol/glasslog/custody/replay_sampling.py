"""Choose the segments of a run to replay, and combine the roots of distributed ranks (C8, C10)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fractions import Fraction
from hashlib import sha256
from math import comb

from glasslog import codec, merkle

RANK_DOMAIN = b"glasslog/rank/v1\x00"
BEACON_DOMAIN = b"glasslog/replay/v1\x00"


@dataclass(frozen=True, slots=True)
class Shard:
    """A rank's piece of a tensor: ``offset`` in elements, ``content`` the BLAKE3 of its bytes."""

    rank: int
    name: str
    offset: int
    content: bytes


def shards_root(shards: Iterable[Shard]) -> bytes:
    """Return the RFC 9162 root over shards sorted by rank, name and offset (C8).

    Raises:
        ValueError: Two shards have the same rank, name and offset.
    """
    ordered = sorted(shards, key=lambda shard: (shard.rank, shard.name.encode(), shard.offset))
    if len({(shard.rank, shard.name, shard.offset) for shard in ordered}) != len(ordered):
        raise ValueError("two shards have the same rank, name and offset")
    leaves = [RANK_DOMAIN + codec.encode([shard.rank, shard.name, shard.offset]) + shard.content for shard in ordered]
    return merkle.root(merkle.hash_leaves(leaves))


def merge_ranks(roots: Sequence[bytes]) -> bytes:
    """Return the one root over the 32-byte roots (or heads) of ranks 0, 1, ... (C8)."""
    return shards_root([Shard(rank, "", 0, root) for rank, root in enumerate(roots)])


def choose_segments(beacon: bytes, run: bytes, segments: int, count: int) -> tuple[int, ...]:
    """Sample ``count`` of ``segments`` indices, ascending, from a randomness beacon published after the run (C10).

    Each choice is equally likely for a uniform beacon: a partial Fisher-Yates shuffle over rejection-sampled numbers.

    Raises:
        ValueError: more segments asked for than there are.
    """
    if not 0 <= count <= segments:
        raise ValueError(f"{count} of {segments} segments")
    order, counter = list(range(segments)), 0
    for place in range(count):
        left = segments - place
        limit = (1 << 64) - (1 << 64) % left
        while True:
            seed = sha256(BEACON_DOMAIN + codec.encode([beacon, run, segments, count, counter])).digest()
            counter += 1
            if (drawn := int.from_bytes(seed[:8], "big")) < limit:
                break
        other = place + drawn % left
        order[place], order[other] = order[other], order[place]
    return tuple(sorted(order[:count]))


def detection_probability(segments: int, bad: int, sampled: int) -> Fraction:
    """Return the probability that ``sampled`` of ``segments`` include one of ``bad``: 1 - C(S-k, s) / C(S, s) (C10).

    Raises:
        ValueError: more bad or sampled segments than there are.
    """
    if not (0 <= bad <= segments and 0 <= sampled <= segments):
        raise ValueError("more bad or sampled segments than there are segments in the run")
    return 1 - Fraction(comb(segments - bad, sampled), comb(segments, sampled))
