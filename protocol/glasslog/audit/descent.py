from __future__ import annotations

from collections.abc import Sequence
from typing import TypeAlias

from glasslog.audit.listening import ClosedHeight, Listener
from glasslog.audit.report import Findings
from glasslog.consensus.messages import Proposal
from glasslog.entry import Genesis
from glasslog.membership import Membership
from glasslog.reconfiguration.epoch_history import EpochMembership

Heard: TypeAlias = Sequence[ClosedHeight | EpochMembership]


class Heights(Listener):
    """An audit listener that records a range's heights and epochs, for ``ProposalChain`` to replay later."""

    def __init__(self) -> None:
        self.events: list[ClosedHeight | EpochMembership] = []

    def close_height(self, closed: ClosedHeight) -> None:
        """Keep a height."""
        self.events.append(closed)

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Keep an epoch."""
        self.events.append(epoch_info)


class Descent(Listener):
    """An audit listener that checks that each reconfiguration extends the height before it (Y8; A17).

    A reconfiguration names its tip by a proposal digest. The leaves determine each proposal except for its parent, so
    the digests can be rebuilt from the first height on, without an archive. Only reconfigured logs need this. ``final``
    is the view and digest of the last height's proposal, if known.
    """

    def __init__(self, findings: Findings) -> None:
        self.final: tuple[int, bytes] | None = None
        self._before: tuple[int, bytes] | None = None  # of the height before the last
        self._findings = findings

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Start from the genesis, which counts as height 0."""
        del genesis
        self.final = (0, membership.genesis_hash)

    def close_height(self, closed: ClosedHeight) -> None:
        """Rebuild a height's proposal and its digest."""
        self._before, ending = self.final, closed.ending
        if ending is None or self.final is None:
            self.final = None
            return
        place, advance = (ending.epoch, ending.view, closed.height), closed.advance
        proposal = Proposal(*place, *self.final, ending.time, advance, closed.size, closed.root)
        self.final = ending.view, proposal.digest

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Check that the reconfiguration that was just read extends the height before it."""
        assert epoch_info.change is not None, "only the first epoch begins without one"
        if self._before is not None and self._before[1] != epoch_info.change.tip:
            fact = "the reconfiguration was approved for another height than the one before it"
            self._findings.at_leaf("AUDIT-25", epoch_info.begins - 1 - len(epoch_info.leaves), fact)
            self.final = None  # avoids reporting every later reconfiguration too
        self.final = None if self.final is None else (0, self.final[1])

    def join(self, events: Heard) -> None:
        """Replay the events of the next range."""
        for event in events:
            if isinstance(event, EpochMembership):
                self.enter_epoch(event)
            else:
                self.close_height(event)
