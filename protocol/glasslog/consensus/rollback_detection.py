"""Detect that a validator's disk was rolled back, from votes that its peers remember (A20, A21).

A machine restored from an image has an old store and a matching rollback guard, so only its peers can tell. Each peer
keeps every validator's highest vote and sends it to that validator on connecting. A validator that has just started
waits for these votes before it signs anything.
"""

from __future__ import annotations

from glasslog.consensus.effects import RollbackDetected, StateLost
from glasslog.consensus.messages import Certificate, Vote
from glasslog.consensus.replica_state import ReplicaState
from glasslog.consensus.vote_tally import votes_of


class RollbackDetector:
    """The replica component that keeps peers' highest votes and checks that its own votes are in its store."""

    def __init__(self, replica: ReplicaState, voted_until: int) -> None:
        """Start with ``voted_until``, the highest view in which the store says this validator may have voted."""
        self._r = replica
        self._voted_until = voted_until
        self._highest: dict[int, Vote] = {}  # by voter
        self._forgotten: Vote | None = None
        self._heard: set[int] = set()
        self._listens_until = 0
        self.is_listening = False
        self.is_over = False  # the replica is finished

    def begin(self) -> None:
        """Start waiting for peers to report this validator's highest vote, unless this member does not vote."""
        r = self._r
        self.is_listening = r.config.detects_rollback and r.may_sign
        self._listens_until = r.now.mono + r.config.timing.inactive

    def signed(self, vote: Vote) -> None:
        """Record a vote that this validator has just signed."""
        self._voted_until = max(self._voted_until, vote.view)

    def note(self, vote: Vote) -> None:
        """Record any validator's verified vote."""
        if vote.voter == self._r.index:
            if self.is_unknown(vote):
                self._forgotten = vote
            return
        known = self._highest.get(vote.voter)
        if known is None or vote.view > known.view or (vote.view == known.view and vote.kind > known.kind):
            self._highest[vote.voter] = vote

    def note_all(self, certificate: Certificate) -> None:
        """Record the votes of a verified certificate."""
        for vote in votes_of(certificate):
            self.note(vote)

    def is_unknown(self, vote: Vote) -> bool:
        """Return whether a vote of this epoch in this validator's name is missing from its store."""
        r = self._r
        if not r.config.detects_rollback or r.recovery is not None or vote.view <= r.closed:
            return False
        if vote.view <= r.tally.finalized_view:
            return vote.view > self._voted_until  # own votes of finalized views are pruned
        round_ = r.tally.rounds.get(vote.view)
        own = None if round_ is None else round_.own.get(vote.kind)
        return own is None or own.digest != vote.digest

    def highest_of(self, voter: int) -> Vote | None:
        """Return a connecting validator's own highest known vote, to send back to it."""
        return self._highest.get(voter) if self._r.config.detects_rollback else None

    def heard(self, voter: int) -> bool:
        """Record that a validator has sent its status, which follows its vote report. Return whether that is new."""
        is_news = self.is_listening and voter not in self._heard
        self._heard.add(voter)
        return is_news

    def stop_listening(self) -> bool:
        """Allow voting once a quorum has reported this validator's earlier votes, or after a timeout (A21)."""
        r = self._r
        if not self.is_listening:
            return False
        if len(self._heard) + 1 < r.membership.quorum and r.now.mono < self._listens_until:
            r.wake_at(self._listens_until)
            return False
        self.is_listening = False
        return True

    def stop_on_rollback(self) -> bool:
        """Persist a detected rollback and stop this replica (A20). The next replica recovers (A10)."""
        vote = self._forgotten
        if vote is None:
            return False
        self._r.persist(StateLost(vote.epoch, vote.view))
        self._r.emit(RollbackDetected(vote.epoch, vote.view))
        self.is_over = True
        return True
