"""Validate a block's entries: first with a faster validator, if there is one, and then in Python (log.md, L6).

The native extension is that faster validator. Python checks each entry that it does not accept, so the outcome and
every error are the same without it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate

from glasslog.encoding import codec
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import check_entry
from glasslog.ledger.entry_scan import scan_entry
from glasslog.rule_versions import Rules

type Screen = Callable[[Sequence[bytes], str, int, Rules], tuple[Sequence[int], int]]
"""A function of entries, their author, the first entry's number and the rules.

It returns the ascending positions of the entries that it does not accept, and the number of CBOR tokens that it read.
It must accept no entry that ``check_entry`` refuses.
"""

_STEP_BYTES = 128 << 10  # of entries in one call, which takes about a millisecond if every byte is a token
_CALL_WORK = 100  # in the units of ``statement_scan``
_TOKENS_PER_WORK = 16


def check_entries(
    entries: Sequence[bytes], author: str, first: int, rules: Rules, screen: Screen | None = None
) -> None:
    """Check that ``entries`` are valid entries of ``author`` under these rules, numbered from ``first`` on.

    Raises:
        DecodeError: as ``check_entry``, with the number of the entry.
    """
    for unaccepted, _work in _screen_in_steps(entries, author, first, rules, screen):
        for position in unaccepted:
            seq = first + position
            try:
                check_entry(entries[position], author, seq, rules)
            except ProtocolError as error:
                raise _name_entry(error, author, seq) from error


def scan_entries(
    entries: Sequence[bytes], author: str, first: int, rules: Rules, screen: Screen | None = None
) -> Iterator[int]:
    """Do ``check_entries`` as the iterator is consumed. Each value is the work done since the previous one.

    Raises:
        DecodeError: as ``scan_entry``, with the number of the entry.
    """
    for unaccepted, work in _screen_in_steps(entries, author, first, rules, screen):
        yield work
        for position in unaccepted:
            seq = first + position
            try:
                yield from scan_entry(entries[position], author, seq, rules)
            except ProtocolError as error:
                raise _name_entry(error, author, seq) from error


def _screen_in_steps(
    entries: Sequence[bytes], author: str, first: int, rules: Rules, screen: Screen | None
) -> Iterator[tuple[Sequence[int], int]]:
    """Yield, for each step, the positions of the entries that Python must check, and the work of the screen."""
    # The screen is given only a valid name, and numbers that fit 64 bits.
    if screen is None or not codec.is_name(author) or first + len(entries) > codec.INT_MAX:
        yield range(len(entries)), 0
        return
    for start, stop in _cut_steps(entries):
        positions, tokens = screen(entries[start:stop], author, first + start, rules)
        unaccepted = [start + position for position in positions]
        yield unaccepted, _CALL_WORK + tokens // _TOKENS_PER_WORK


def _cut_steps(entries: Sequence[bytes]) -> Iterator[tuple[int, int]]:
    """Yield ranges of positions whose entries have at most ``_STEP_BYTES`` together, or that have one entry."""
    offsets = list(accumulate(map(len, entries), initial=0))
    start = 0
    while start < len(entries):
        stop = max(start + 1, bisect_right(offsets, offsets[start] + _STEP_BYTES) - 1)
        yield start, stop
        start = stop


def _name_entry(error: ProtocolError, author: str, seq: int) -> ProtocolError:
    return type(error)(error.code, f"entry {seq} of {author}: {error.fact}", error.next_step)
