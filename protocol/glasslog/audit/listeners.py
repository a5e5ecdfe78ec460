"""Listeners, which receive the blocks, heights and epochs of a log as an audit reads them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from glasslog.encoding.statement import Statement
from glasslog.ledger.block import Header, Ref
from glasslog.ledger.entry import Genesis, HeightEnd
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.epoch_history import EpochMembership


@dataclass(frozen=True, slots=True)
class ClosedHeight:
    """A completed height, whose height-end leaf ``ending`` is at ``index`` and is None if unreadable.

    ``size`` and ``root`` are the log's after the height. ``is_change`` is True for a reconfiguration, which has no
    votes.
    """

    height: int
    ending: HeightEnd | None
    index: int
    advance: tuple[Ref, ...]
    size: int
    root: bytes
    is_change: bool = False


@dataclass(frozen=True, slots=True)
class AuditedBlock:
    """A block that starts at leaf ``first_index``, with entries that are canonical and by its author, or stubs.

    ``statements`` are the values of its first entries, or of all, from validation. Listeners must not change them.
    """

    first_index: int
    header: Header
    entries: Sequence[bytes]
    statements: Sequence[Statement | None] = ()


class Listener(Protocol):
    """An observer of an audit, called in log order, with each height after its blocks. The defaults do nothing."""

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Receive the genesis and the first epoch's members."""
        del genesis, membership

    def take_block(self, block: AuditedBlock) -> None:
        """Receive the next block."""
        del block

    def close_height(self, closed: ClosedHeight) -> None:
        """Receive the end of a height."""
        del closed

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Receive the new epoch's members, after a reconfiguration's height (specs/protocol/epochs.md, Y8)."""
        del epoch_info
