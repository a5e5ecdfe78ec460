"""Validate entries with a faster validator first, and with Python where that accepts nothing (log.md, L6).

A node supplies the native extension as that validator. The outcome and every error are the same without it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import accumulate
from typing import TypeAlias

from glasslog.encoding import codec
from glasslog.ledger.validation_cache import ShapeCache
from glasslog.rule_versions import Rules

Screen: TypeAlias = Callable[[Sequence[bytes], str, int, Rules], tuple[Sequence[int], int]]
"""A function of entries, their author, the first entry's number and the rules.

It returns the ascending positions of the entries that it does not accept, and the number of CBOR tokens that it read.
It must accept no entry that ``check_entry`` refuses.
"""

_STEP_BYTES = 128 << 10  # of entries in one call, which takes about a millisecond if every byte is a token
_CALL_WORK = 100  # in the units of ``statement_scan``
_TOKENS_PER_WORK = 16


class ScreeningCache(ShapeCache):
    """A shape cache that checks only the entries that a ``Screen`` does not accept."""

    def __init__(self, screen: Screen) -> None:
        super().__init__()
        self._screen = screen

    def scan_entries(
        self,
        entries: Sequence[bytes],
        author: str,
        first: int,
        rules: Rules,
        check: Callable[[bytes, str, int, Rules], Iterable[int] | None],
    ) -> Iterator[int]:
        """Do ``ShapeCache.scan_entries``, and also yield the work of each call of the screen."""
        if not codec.is_name(author) or first + len(entries) > codec.INT_MAX:
            yield from super().scan_entries(entries, author, first, rules, check)
            return
        unaccepted: list[int] = []
        for start, stop in _cut_steps(entries):
            positions, tokens = self._screen(entries[start:stop], author, first + start, rules)
            unaccepted += (start + position for position in positions)
            yield _CALL_WORK + tokens // _TOKENS_PER_WORK
        for start, stop in _join_neighbours(unaccepted):
            yield from super().scan_entries(entries[start:stop], author, first + start, rules, check)


def make_validation_cache(screen: Screen | None) -> ShapeCache:
    """Return an empty cache that validates entries, and that uses the screen if there is one."""
    return ShapeCache() if screen is None else ScreeningCache(screen)


def _cut_steps(entries: Sequence[bytes]) -> Iterator[tuple[int, int]]:
    """Yield ranges of positions whose entries have at most ``_STEP_BYTES`` together, or that have one entry."""
    offsets = list(accumulate(map(len, entries), initial=0))
    start = 0
    while start < len(entries):
        stop = max(start + 1, bisect_right(offsets, offsets[start] + _STEP_BYTES) - 1)
        yield start, stop
        start = stop


def _join_neighbours(positions: Iterable[int]) -> list[tuple[int, int]]:
    """Return ascending positions as ranges."""
    ranges: list[tuple[int, int]] = []
    for position in positions:
        start = ranges.pop()[0] if ranges and ranges[-1][1] == position else position
        ranges.append((start, position + 1))
    return ranges
