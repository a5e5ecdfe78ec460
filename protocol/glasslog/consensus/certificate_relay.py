"""Forward certificates to validators that may lack them (specs/protocol/consensus.md, A7).

Votes go to every validator, so each forms its own certificates. Forwarding only helps a validator that missed votes. It
happens one message delay later, and only to validators that have not shown progress by then.
"""

from __future__ import annotations

from glasslog.consensus.messages import Certificate, VoteKind
from glasslog.consensus.replica_state import ReplicaState


class Relay:
    """The replica component that queues new certificates and forwards them to lagging validators."""

    def __init__(self, replica: ReplicaState, finalized_view: int) -> None:
        self._r = replica
        self._waiting: list[tuple[int, Certificate, int | None]] = []  # when due; the log's size, where it is known
        self._sizes: dict[str, int] = {}  # by peer: the size that it last cosigned
        self.settled_view = finalized_view  # final for so long that a peer that is behind it has missed it

    def on_certificate(self, certificate: Certificate) -> None:
        """Queue a new certificate. Non-voting members get a finalize certificate at once, as they see no votes."""
        r = self._r
        if certificate.kind is VoteKind.FINALIZE and self._notifies_observers(certificate.view):
            for peer in sorted(r.connected):
                if r.membership.index_of(peer) is None:
                    r.send(peer, certificate)
        proposal = r.branches.proposals.get(certificate.digest)
        due = r.now.mono + r.config.timing.delay
        self._waiting.append((due, certificate, None if proposal is None else proposal.size))

    def _notifies_observers(self, view: int) -> bool:
        """Return whether this validator is the view's leader or one of the next f, a group with an honest member."""
        r = self._r
        if r.index is None:
            return False
        return (r.index - r.membership.leader(view)) % len(r.membership.validators) <= r.membership.faults

    def cosigned(self, peer: str, size: int) -> None:
        """Record a peer's claim to have executed the log up to this size. A false claim harms only that peer."""
        self._sizes[peer] = size

    def forget(self, peer: str) -> None:
        """Forget a reconnecting peer's progress, because it may have lost state."""
        self._sizes.pop(peer, None)

    def send_due(self) -> None:
        """Send the certificates that are due. Only the last finalize certificate is sent, as it proves earlier ones."""
        r, last_final = self._r, self._r.tally.finalized_view
        self._waiting = [
            item for item in self._waiting if item[1].kind is VoteKind.FINALIZE or item[1].view > last_final
        ]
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
        """Return the validators whose later votes show that they already have this certificate."""
        r, is_notarize = self._r, certificate.kind is VoteKind.NOTARIZE
        round_ = r.tally.rounds.get(certificate.view if is_notarize else certificate.view + 1)
        kinds = (VoteKind.FINALIZE,) if is_notarize else (VoteKind.NOTARIZE, VoteKind.NULLIFY)
        return set() if round_ is None else {r.validator_name(voter) for kind in kinds for voter in round_.votes[kind]}

    def _have_executed(self, view: int, size: int | None) -> set[str]:
        r = self._r
        statuses = r.peers.statuses.items()
        reported = {
            peer for peer, status in statuses if status.epoch == r.membership.epoch and status.finalized_view >= view
        }
        return reported | {peer for peer, cosigned in self._sizes.items() if size is not None and cosigned >= size}

    def _send(self, certificate: Certificate, but: set[str]) -> None:
        r = self._r
        if r.index is not None:
            for validator in r.membership.validators:
                if validator.name in r.connected and validator.name not in but:
                    r.send(validator.name, certificate)
