from __future__ import annotations

from dataclasses import dataclass

from glasslog import codec
from glasslog.change.forms import Approval, Change, read_approval
from glasslog.codec import ArrayReader
from glasslog.limits import LEAF_BYTES_MAX, MESSAGE_BYTES_MAX, VALIDATORS_MAX


@dataclass(frozen=True, slots=True)
class Decision:
    """A reconfiguration with a quorum's approvals. Like a certificate, it finalizes the epoch's last height (Y6)."""

    change: Change
    approvals: tuple[Approval, ...]

    def to_value(self) -> codec.Value:
        """Return the reconfiguration and its approvals as a CBOR array."""
        return [self.change.encode(), [approval.to_value() for approval in self.approvals]]

    def encode(self) -> bytes:
        """Return the canonical bytes (stores and files keep it this way)."""
        return codec.encode(self.to_value())


def read_decision(r: ArrayReader) -> Decision:
    """Read a reconfiguration with its approvals, without verifying them."""
    change, approvals = Change.decode(r.bytes("change", most=LEAF_BYTES_MAX)), r.array("approvals", most=VALIDATORS_MAX)
    found = tuple([read_approval(approvals.array("approval")) for _ in range(approvals.left)])
    r.end()
    return Decision(change, found)


def decode_decision(data: bytes) -> Decision:
    """Decode a stored reconfiguration with its approvals."""
    return read_decision(ArrayReader.parse(data, "approved reconfiguration", size_max=MESSAGE_BYTES_MAX))
