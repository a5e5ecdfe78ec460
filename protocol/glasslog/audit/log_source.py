"""The interface through which an audit reads a snapshot of a log, however it is stored.

A source is untrusted. It may raise anything if it cannot be read, and everything that it returns is verified.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from glasslog.crypto.tiles import split_entries
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import ENDING_START, FOUNDING_STARTS, HeightEnd, decode_leaf
from glasslog.ledger.ledger import Tip
from glasslog.ledger.membership import read_genesis
from glasslog.reconfiguration.epoch_history import EpochHistory
from glasslog.reconfiguration.epoch_reader import find_epochs, is_reconfigured


@dataclass(frozen=True, slots=True)
class LeafRun:
    """Consecutive leaves from log index ``first_index`` on, as an entry bundle (C2SP tlog-tiles)."""

    first_index: int
    bundle: bytes


class Source(Protocol):
    """A snapshot of a copy of the log. Methods return None for data that the copy lacks."""

    @property
    def label(self) -> str:
        """The copy's name in reports: a path or an address."""
        ...

    @property
    def size(self) -> int:
        """The number of leaves that the copy claims to have."""
        ...

    def checkpoint(self) -> bytes | None:
        """Return the published signed checkpoint."""
        ...

    def runs(self, start: int = 0) -> Iterator[LeafRun]:
        """Yield every leaf from ``start`` on, in log order; the first run may begin before it.

        Runs may be cut anywhere between leaves.
        """
        ...

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        """Return a tile's first ``width`` hashes, of the tree of ``size`` leaves."""
        ...

    def approved(self, epoch: int) -> bytes | None:
        """Return the encoded reconfiguration that ended an epoch, with its approvals, if it is stored."""
        ...

    def archive(self) -> Archive | None:
        """Return the node's consensus archive, or None if the copy has only the log."""
        ...


class Archive(Protocol):
    """A node's consensus records, which are not part of the log."""

    def proposal(self, height: int) -> tuple[bytes, bytes] | None:
        """Return digest and canonical bytes of a height's proposal."""
        ...

    def certificates(self, epoch: int, after_view: int, up_to_view: int | None) -> Sequence[bytes]:
        """Return the certificates of views above ``after_view``, in the order of their views."""
        ...

    def tips(self) -> Mapping[str, Tip]:
        """Return the tip of every author's chain."""
        ...

    def paid_until(self) -> Mapping[str, int]:
        """Return the budget of every author that has been charged (L18)."""
        ...

    def evidence(self) -> Sequence[bytes]:
        """Return the evidence of misbehaviour that the node found."""
        ...


def read_genesis_leaves(source: Source) -> tuple[bytes, ...]:
    """Return the genesis and membership leaves at the start of a log, as far as they are readable."""
    found: list[bytes] = []
    for run in source.runs():
        try:
            leaves = split_entries(run.bundle)
        except ProtocolError:
            return tuple(found)
        for leaf in leaves:
            if leaf[:2] not in FOUNDING_STARTS:
                return tuple(found)
            found.append(leaf)
    return tuple(found)


def estimate_epochs(source: Source) -> EpochHistory | None:
    """Return a log's epochs from a few unverified leaves, for use before the scan that verifies them.

    The result is empty for a log in its first epoch, and None if a reconfigured log's members cannot be determined.
    """

    def next_ending(index: int) -> tuple[int, HeightEnd] | None:
        for run in runs_from(source, index):
            if ENDING_START in run.bundle:
                for at, leaf in enumerate(split_entries(run.bundle), run.first_index):
                    ending = decode_leaf(leaf) if leaf[:2] == ENDING_START else None
                    if isinstance(ending, HeightEnd):
                        return at, ending
        return None

    def leaf(index: int) -> bytes | None:
        run = next(runs_from(source, index), None)
        leaves = [] if run is None or run.first_index != index else split_entries(run.bundle)
        return leaves[0] if leaves else None

    try:
        tail = [leaf for run in runs_from(source, max(0, source.size - 2)) for leaf in split_entries(run.bundle)]
        if len(tail) < 2 or not is_reconfigured(tail[-2], tail[-1]):
            return ()
    except ProtocolError:
        return ()  # the scan reports the error
    try:
        return find_epochs(lambda: read_genesis(read_genesis_leaves(source))[1], source.size, next_ending, leaf)
    except ProtocolError, IndexError:
        return None


def runs_from(source: Source, start: int) -> Iterator[LeafRun]:
    """Yield the leaves from ``start`` on in batches, dropping any earlier leaves from the first batch."""
    runs = source.runs(start)
    first = next(runs, None)
    if first is not None:
        yield first if first.first_index >= start else _drop(first, start - first.first_index)
    yield from runs


def _drop(run: LeafRun, count: int) -> LeafRun:
    """Return a batch of consecutive leaves without its first ``count``."""
    at = 0
    for _ in range(count):
        at += 2 + int.from_bytes(run.bundle[at : at + 2], "big")
    return LeafRun(run.first_index + count, run.bundle[at:])
