"""Listeners that an audit can combine, and split among workers that each read a range of the log."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any, Protocol, cast

from glasslog.audit.listeners import AuditedBlock, ClosedHeight, Listener
from glasslog.ledger.entry import Genesis
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.epoch_history import EpochMembership


class SplittableListener(Listener, Protocol):
    """A listener that can process ranges of the log separately and merge the results in log order."""

    def part(self) -> SplittableListener:
        """Return a new, picklable listener for another range."""
        ...

    def join(self, part: Any) -> None:  # noqa: ANN401 - what its own ``part`` returned
        """Merge the listener of the next range."""
        ...


class ListenerGroup(Listener):
    """A listener that forwards every call to several listeners."""

    def __init__(self, listeners: Sequence[Listener]) -> None:
        self._listeners = listeners

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Forward the genesis to each listener."""
        for listener in self._listeners:
            listener.founded(genesis, membership)

    def take_block(self, block: AuditedBlock) -> None:
        """Forward a block to each listener."""
        for listener in self._listeners:
            listener.take_block(block)

    def close_height(self, closed: ClosedHeight) -> None:
        """Forward a height to each listener."""
        for listener in self._listeners:
            listener.close_height(closed)

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Forward an epoch to each listener."""
        for listener in self._listeners:
            listener.enter_epoch(epoch_info)

    def part(self) -> ListenerGroup:
        """Return a group of new listeners for another range."""
        return ListenerGroup([cast("SplittableListener", listener).part() for listener in self._listeners])

    def join(self, part: ListenerGroup) -> None:
        """Merge each listener's results for the next range."""
        for listener, result in zip(self._listeners, part._listeners, strict=True):
            cast("SplittableListener", listener).join(result)


class GrowthCounter(Listener):
    """A listener that counts the heights, and the entries by author, added since the log had ``size`` leaves."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.entries: Counter[str] = Counter()
        self.heights = 0

    def take_block(self, block: AuditedBlock) -> None:
        """Count a block's entries if it is new. A block is always entirely before or after a checkpoint."""
        if block.first_index >= self.size:
            self.entries[block.header.author] += len(block.entries)

    def close_height(self, closed: ClosedHeight) -> None:
        """Count a height if it ends after the first ``size`` leaves."""
        self.heights += closed.size > self.size

    def part(self) -> GrowthCounter:
        """Return a new counter for another range."""
        return GrowthCounter(self.size)

    def join(self, part: GrowthCounter) -> None:
        """Add the counts of the next range."""
        self.entries += part.entries
        self.heights += part.heights

    def to_value(self) -> dict[str, object]:
        """Return the counts as JSON for a report."""
        return {"size": self.size, "heights": self.heights, "entries": dict(sorted(self.entries.items()))}
