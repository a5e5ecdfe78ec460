"""Decide what the network keys in reconfigurations may do (specs/protocol/online-reconfiguration.md, RC2)."""

from __future__ import annotations

from glasslog.consensus.messages import ApprovedChange
from glasslog.ledger.membership import Membership, read_members
from glasslog_node.network.transport import NextKey, Transport


class NextKeys:
    """The keys that a transport uses in one epoch besides those of the log and the configuration."""

    def __init__(self, transport: Transport, present: Membership) -> None:
        self._transport = transport
        self._present = present
        self._pending: dict[bytes, tuple[int, str]] = {}  # by key: the latest expiry, and the name

    def add(self, approved: ApprovedChange, wall: int) -> None:
        """Admit a reconfiguration's keys. If it ends the current epoch, the caller must have verified it."""
        terms = approved.terms
        for member in read_members(approved.leaves, terms.ends + 1):
            name, key = member.name, member.network_key
            if key is None:
                continue
            if terms.ends != self._present.epoch:
                self._transport.admit(name, key, NextKey.UNVERIFIED)
            elif key not in self._pending or self._pending[key][0] < terms.expires:
                self._pending[key] = terms.expires, name
                self._transport.admit(name, key, NextKey.ROTATED if self._present.member(name) else NextKey.NEWCOMER)
        self.expire(wall)

    def expire(self, wall: int) -> None:
        """Move the keys whose reconfigurations have all expired by this time, in ms, to aliases."""
        for key, (expires, name) in list(self._pending.items()):
            if expires <= wall:
                del self._pending[key]
                self._transport.admit(name, key, NextKey.EXPIRED)
