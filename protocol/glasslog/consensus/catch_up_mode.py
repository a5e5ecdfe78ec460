"""Decide whether a replica only catches up, and which messages it counts (specs/protocol/consensus.md, A27).

Most rules look at every unfinalized view of which the replica has a record. A replica that has missed many views must
therefore not get records of them, although any peer can replay their genuine votes and certificates.

The mode only drops messages and withholds votes. A lossy network can do the same, so safety does not depend on it.
"""

from __future__ import annotations

from glasslog.consensus.block_download import BlockDownload
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.messages import Announcement, Certificate, Have, Message, SignedProposal, Vote, VoteKind
from glasslog.consensus.replica_state import ReplicaState
from glasslog.consensus.rollback_detection import RollbackDetector
from glasslog.consensus.vote_tally import VIEWS_AHEAD_MAX

VIEWS_BEHIND_MAX = 128  # twice as many as can be nullified before an empty height is due (A12)
ROUNDS_MAX = 16  # records of views; more need the word of f+1 validators


class CatchUpMode:
    """The replica component that derives the mode from verified finalize certificates, and from nothing else."""

    def __init__(
        self, replica: ReplicaState, download: BlockDownload, rollback_detector: RollbackDetector, durable: DurableState
    ) -> None:
        self._r = replica
        self._download = download
        self._rollback_detector = rollback_detector
        self._withheld: Certificate | None = None  # the highest finalize certificate, if the tally does not have it
        # The last view in which this validator signed N, for which it had to execute every earlier height.
        self.notarized_view = max((view for view, kind in durable.votes if kind is VoteKind.NOTARIZE), default=0)

    @property
    def is_active(self) -> bool:
        """Whether this replica is too far behind to take part in the current views."""
        return self._download.backlog > self._r.config.timing.far_behind or self._is_far(self._highest_final_view)

    @property
    def _counted_final_view(self) -> int:
        certificate = self._r.finalize_certificate
        return 0 if certificate is None else certificate.view

    @property
    def _highest_final_view(self) -> int:
        return max(self._counted_final_view, 0 if self._withheld is None else self._withheld.view)

    def _is_far(self, view: int) -> bool:
        return view > max(self._r.tally.finalized_view, self.notarized_view) + VIEWS_BEHIND_MAX

    def admits(self, message: Message) -> bool:
        """Return whether a message is worth verifying."""
        match message:
            case Vote() if message.voter == self._r.index:
                return True  # it is never counted, but may reveal a rollback (A20)
            case Certificate() if message.kind is VoteKind.FINALIZE and message.view > self._highest_final_view:
                return True
            case Vote() | Certificate():
                return self._admits_view(message.view)
            case SignedProposal():
                return self._admits_view(message.proposal.view)
            case Have() | Announcement():
                return not self.is_active
            case _:
                return True

    def _admits_view(self, view: int) -> bool:
        tally = self._r.tally
        if self.is_active:
            return False
        has_room = len(tally.rounds) < ROUNDS_MAX or view in tally.rounds or view <= tally.finalized_view
        return has_room or self._is_unfinalized_elsewhere(view)

    def _is_unfinalized_elsewhere(self, view: int) -> bool:
        """Return whether an honest validator reports that it is near this view, and has not finalized much more.

        Without that, a long series of unfinalized views cannot be told from a replay of the log's past.
        """
        r = self._r
        statuses = [r.peers.statuses.get(validator.name) for validator in r.membership.validators]
        witnesses = [
            status
            for status in statuses
            if status is not None
            and status.epoch == r.membership.epoch
            and view <= max(status.view, r.tally.finalized_view) + VIEWS_AHEAD_MAX  # a status can be old
            and not self._is_far(status.finalized_view)
        ]
        return len(witnesses) > r.membership.faults

    def take(self, certificate: Certificate) -> None:
        """Count a peer's verified certificate. In the mode, only keep it if it is the highest finalize certificate."""
        if not self.admits(certificate):
            return
        if self.is_active:
            self._rollback_detector.note_all(certificate)
            self._withheld = certificate
        else:
            self._r.learn_certificate(certificate)

    def release(self) -> bool:
        """Count the withheld certificate once the replica is near the previous one. Return whether that happened."""
        certificate = self._withheld
        if certificate is None or self._is_far(self._counted_final_view):
            return False
        self._withheld = None
        self._r.learn_certificate(certificate)
        return True
