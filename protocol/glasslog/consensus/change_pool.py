"""Collect and spread approved reconfigurations and readiness statements (online-reconfiguration.md, RC2 and RC3)."""

from __future__ import annotations

from dataclasses import dataclass, field

from glasslog.consensus.change_validation import check_approved, check_readiness, is_recent, list_unready
from glasslog.consensus.checkpoint_publisher import TransitionCheckpoints
from glasslog.consensus.effects import Audience, KeepChange, SignReadiness
from glasslog.consensus.messages import ApprovedChange, Readiness
from glasslog.consensus.replica_state import ReplicaState
from glasslog.ledger.membership import Membership
from glasslog.rule_versions import NEWEST

CHANGES_MAX = 16
RESEND_MS_MAX = 60_000
READINESS_KEPT = 10_000  # ms; a validator repeats its statement for as long as it is ready
PROOF_WAIT = 60_000  # ms; the proof of the previous transition may never be completed


@dataclass(slots=True)
class PendingChange:
    """A verified, approved reconfiguration, and what this replica has heard about it. Times are monotonic ms."""

    approved: ApprovedChange
    following: Membership
    ready: dict[str, tuple[Readiness, int]] = field(default_factory=dict[str, tuple[Readiness, int]])  # with arrival
    holders: set[str] = field(default_factory=set[str])  # peers that have sent it
    resend_pause: int = 0
    resend_at: int = 0
    sign_at: int = 0
    empty_heights: int = 0  # finalized while it was work
    paused_until: int = 0  # it is not work before this time (RC5)


class ChangePool:
    """The replica component that keeps the reconfigurations from which a leader may choose."""

    def __init__(self, replica: ReplicaState, handover: TransitionCheckpoints) -> None:
        self._r = replica
        self._handover = handover
        self._pending: dict[bytes, PendingChange] = {}  # by the digest of the terms

    def __bool__(self) -> bool:
        return bool(self._pending)

    def list_unexpired(self) -> list[PendingChange]:
        """Return the reconfigurations that can still be proposed, in the order of their arrival."""
        return [pending for pending in self._pending.values() if self._r.height_time < pending.approved.terms.expires]

    def list_statements(self, pending: PendingChange) -> tuple[Readiness, ...]:
        """Return the readiness statements that would count for a proposal made now, sorted by name."""
        height = self._r.branches.last_final.height + 1
        time = self._r.height_time
        since = self._r.now.mono - READINESS_KEPT
        fresh = [statement for _, (statement, arrival) in sorted(pending.ready.items()) if arrival > since]
        return tuple([statement for statement in fresh if is_recent(statement, height, time)])

    def list_unready(self, pending: PendingChange) -> list[str]:
        """Return the next validators for which a reconfiguration waits."""
        ready = {statement.name for statement in self.list_statements(pending)}
        return list_unready(ready, self._r.membership, pending.following)

    def take(self, peer: str, approved: ApprovedChange) -> bool:
        """Accept an approved reconfiguration and return whether it is new. May raise ``ProtocolError``."""
        r, digest = self._r, approved.terms.digest
        if approved.terms.ends != r.membership.epoch:
            return False
        if digest in self._pending:
            self._pending[digest].holders.add(peer)
            return False
        expiries = [(pending.approved.terms.expires, key) for key, pending in self._pending.items()]
        # All nodes drop the same one, so they do not send it back and forth.
        dropped = min(*expiries, (approved.terms.expires, digest))[1] if len(expiries) >= CHANGES_MAX else None
        if peer != r.config.name and (dropped == digest or approved.terms.expires <= r.height_time):
            return False
        following = check_approved(approved, r.membership, r.config.verify)
        self._pending[digest] = PendingChange(approved, following, holders={peer})
        r.emit(KeepChange(approved))
        if dropped is not None:
            del self._pending[dropped]
        return True

    def take_readiness(self, peer: str, statement: Readiness) -> bool:
        """Accept a statement from its signer and return whether it counts. May raise ``ProtocolError``."""
        r, pending = self._r, self._pending.get(statement.terms)
        if pending is None or statement.name != peer:
            return False
        check_readiness(statement, pending.following, r.config.verify)
        pending.ready[peer] = statement, r.now.mono
        if peer == r.config.name:
            r.broadcast(statement, Audience.MEMBERS)
        return True

    def greet(self, peer: str) -> None:
        """Send the reconfigurations to a peer that has connected, because it may have lost or never received them."""
        for pending in self.list_unexpired():
            pending.holders.discard(peer)
            self._r.send(peer, pending.approved)

    def send_due(self) -> None:
        """Send the reconfigurations that are due."""
        for pending in self.list_unexpired():
            self._spread(pending)

    def report_readiness(self) -> None:
        """Sign this member's readiness statements that are due."""
        for pending in self.list_unexpired():
            self._report_readiness(pending)

    def _spread(self, pending: PendingChange) -> None:
        r = self._r
        if r.now.mono >= pending.resend_at:
            is_first = not pending.resend_pause  # the first copy also acknowledges it to the holders
            for peer in sorted(r.connected if is_first else r.connected - pending.holders):
                r.send(peer, pending.approved)
            pending.resend_pause = r.config.timing.status if is_first else min(2 * pending.resend_pause, RESEND_MS_MAX)
            pending.resend_at = r.now.mono + pending.resend_pause
        r.wake_at(pending.resend_at)

    def _report_readiness(self, pending: PendingChange) -> None:
        r, following = self._r, pending.following
        index = following.index_of(r.config.name)
        if index is None or not self._could_start(following):
            return
        if r.now.mono >= pending.sign_at:
            pending.sign_at = r.now.mono + r.config.timing.status
            statement = Readiness(
                pending.approved.terms.digest, r.config.name, r.branches.last_final.height, r.height_time
            )
            r.emit(SignReadiness(following.validators[index], statement))
        r.wake_at(pending.sign_at)

    def _could_start(self, following: Membership) -> bool:
        """Return whether this member could vote in the next epoch. The I/O layer checks its keys."""
        r = self._r
        if r.recovery is not None or following.version > NEWEST.version:
            return False
        if r.index is not None and not self._handover.is_complete and r.now.mono < r.started_at + PROOF_WAIT:
            return False
        return 1 + sum(member.name in r.connected for member in following.validators) >= following.quorum
