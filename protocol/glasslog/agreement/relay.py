"""Passing certificates on, to those who may lack them (specs/agreement.md, A7).

Votes go to every validator, so each makes its certificates itself. They are passed on for the one that missed votes:
a message delay later, and only to whoever has not shown by then that it needs them no more.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from glasslog.agreement.messages import Certificate, VoteKind

if TYPE_CHECKING:
    from glasslog.agreement.replica import Replica


class Relay:
    """The certificates that are new here, and what the other validators have shown of themselves."""

    def __init__(self, replica: Replica, floor_view: int) -> None:
        self._r = replica
        self._waiting: list[tuple[int, Certificate, int | None]] = []  # when due; the log's size, where it is known
        self._sizes: dict[str, int] = {}  # by peer: what it has cosigned
        self.settled_view = floor_view  # final for so long that whoever does not know has missed it

    def learnt(self, certificate: Certificate) -> None:
        """Take a new certificate. Members without a vote have no other way to it, and get a final one at once."""
        r = self._r
        if certificate.kind is VoteKind.FINALIZE and self._is_herald(certificate.view):
            for peer in sorted(r.connected):
                if r.membership.index_of(peer) is None:
                    r.send(peer, certificate)
        proposal = r.branches.proposals.get(certificate.digest)
        due = r.now.mono + r.config.timing.delay
        self._waiting.append((due, certificate, None if proposal is None else proposal.size))

    def _is_herald(self, view: int) -> bool:
        """Whether this is one of f+1 validators from the view's leader on: one is honest, and one in any quorum."""
        r = self._r
        if r.index is None:
            return False
        return (r.index - r.membership.leader(view)) % len(r.membership.validators) <= r.membership.faults

    def cosigned(self, peer: str, size: int) -> None:
        """Note a peer's word that it has executed the log up to this size. A lie costs only itself."""
        self._sizes[peer] = size

    def forget(self, peer: str) -> None:
        """A peer that connects anew may have lost what it had."""
        self._sizes.pop(peer, None)

    def pass_on(self) -> None:
        """Send what is due. Of what is final only the last certificate matters: it proves all before it."""
        r, floor = self._r, self._r.tally.floor_view
        self._waiting = [one for one in self._waiting if one[1].kind is VoteKind.FINALIZE or one[1].view > floor]
        final: tuple[Certificate, int | None] | None = None
        while self._waiting and self._waiting[0][0] <= r.now.mono:
            _, certificate, size = self._waiting.pop(0)
            if certificate.kind is not VoteKind.FINALIZE:
                self._send(certificate, self._have_passed(certificate))
            elif certificate.view > self.settled_view:
                self.settled_view, final = certificate.view, (certificate, size)
        if final is not None:
            self._send(final[0], self._have_executed(final[0].view, final[1]))
        r.wake_at(self._waiting[0][0] if self._waiting else None)

    def _have_passed(self, certificate: Certificate) -> set[str]:
        """Who has voted to finalize what the certificate notarizes, or in the view after one that it nullifies."""
        r, is_notarize = self._r, certificate.kind is VoteKind.NOTARIZE
        round_ = r.tally.rounds.get(certificate.view if is_notarize else certificate.view + 1)
        kinds = (VoteKind.FINALIZE,) if is_notarize else (VoteKind.NOTARIZE, VoteKind.NULLIFY)
        return set() if round_ is None else {r.validator_name(voter) for kind in kinds for voter in round_.votes[kind]}

    def _have_executed(self, view: int, size: int | None) -> set[str]:
        r = self._r
        statuses = r.catchup.statuses.items()
        said = {peer for peer, status in statuses if status.epoch == r.membership.epoch and status.floor_view >= view}
        return said | {peer for peer, cosigned in self._sizes.items() if size is not None and cosigned >= size}

    def _send(self, certificate: Certificate, but: set[str]) -> None:
        r = self._r
        if r.index is not None:
            for validator in r.membership.validators:
                if validator.name in r.connected and validator.name not in but:
                    r.send(validator.name, certificate)
