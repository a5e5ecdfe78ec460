"""Choose the segments of a run to replay, and combine the roots of distributed ranks (C8, C10)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from fractions import Fraction
from hashlib import sha256
from math import comb

from glasslog.crypto import merkle
from glasslog.encoding import codec

RANK_DOMAIN = b"glasslog/rank/v1\x00"
BEACON_DOMAIN = b"glasslog/replay/v1\x00"
DRAW = "glasslog/replay/v2"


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


def draw_segments(beacon: bytes, run: bytes, eligible: Sequence[int], count: int) -> tuple[int, ...]:
    """Sample ``count`` of the ``eligible`` segment indices, those with steps, by the draw ``DRAW`` (C10).

    A larger sample contains every smaller one, so an examiner cannot avoid a segment by choosing ``count``.

    Raises:
        ValueError: more segments asked for than are eligible.
    """
    domain = DRAW.encode() + b"\x00"
    return _sample(
        sorted(eligible), count, lambda counter: domain + codec.encode([beacon, run, len(eligible), counter])
    )


def choose_segments(beacon: bytes, run: bytes, segments: int, count: int) -> tuple[int, ...]:
    """Sample ``count`` of all ``segments`` indices by version 1 of the draw, to check a replay that names none (C10).

    Raises:
        ValueError: more segments asked for than there are.
    """
    order = list(range(segments))
    return _sample(order, count, lambda counter: BEACON_DOMAIN + codec.encode([beacon, run, segments, count, counter]))


def _sample(order: list[int], count: int, seed: Callable[[int], bytes]) -> tuple[int, ...]:
    """Return a uniform sample, ascending: a partial Fisher-Yates shuffle over rejection-sampled numbers."""
    if not 0 <= count <= len(order):
        raise ValueError(f"{count} of {len(order)} segments")
    counter = 0
    for place in range(count):
        left = len(order) - place
        limit = (1 << 64) - (1 << 64) % left
        while True:
            drawn = int.from_bytes(sha256(seed(counter)).digest()[:8], "big")
            counter += 1
            if drawn < limit:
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
