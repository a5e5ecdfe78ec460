"""The members of each epoch of a log, and which epoch a leaf or a checkpoint belongs to (specs/protocol/epochs.md)."""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass
from typing import TYPE_CHECKING

from glasslog.ledger.membership import Membership
from glasslog.ledger.timestamps import Voting

if TYPE_CHECKING:
    from glasslog.reconfiguration.messages import Change


@dataclass(frozen=True, slots=True)
class EpochMembership:
    """An epoch's members, its starting log size, and the reconfiguration that began it (None for the first)."""

    members: Membership
    begins: int = 0
    change: Change | None = None

    @property
    def epoch(self) -> int:
        """The epoch's number."""
        return self.members.epoch

    @property
    def version(self) -> int:
        """The version of the validation rules in this epoch."""
        return self.members.version

    @property
    def is_founding(self) -> bool:
        """Whether the founders began this epoch with the log itself, so that to users nothing has changed (Y19)."""
        if self.change is None:
            return False
        return self.change.tip == self.members.genesis_hash and not self.change.tokens

    @property
    def voting(self) -> Voting:
        """The epoch's validators and quorum size, which determine whether its entries' dates are guaranteed."""
        return Voting(tuple([member.name for member in self.members.validators]), self.members.quorum)

    @property
    def leaves(self) -> tuple[bytes, ...]:
        """The epoch's reconfiguration and membership leaves. They end one leaf before ``begins``."""
        return () if self.change is None else (self.change.leaf, *self.members.leaves())


type EpochHistory = tuple[EpochMembership, ...]
"""All epochs of a log up to some size, from the first one on."""


def epoch_at(epoch_history: EpochHistory, index: int) -> EpochMembership:
    """Return the epoch that contains leaf ``index``. A reconfiguration's height belongs to the epoch that it ends."""
    return epoch_history[bisect_right([epoch_info.begins for epoch_info in epoch_history], index) - 1]


def epoch_by_number(epoch_history: EpochHistory, epoch: int) -> EpochMembership | None:
    """Return the epoch of this number."""
    return epoch_history[epoch - 1] if 0 < epoch <= len(epoch_history) else None


def list_signing(epoch_history: EpochHistory, size: int) -> EpochHistory:
    """Return the epochs whose validators sign a checkpoint of this size: two at an epoch boundary, else one."""
    ends = [*[epoch_info.begins for epoch_info in epoch_history[1:]], size]
    return tuple(
        [epoch_info for epoch_info, end in zip(epoch_history, ends, strict=True) if epoch_info.begins <= size <= end]
    )
