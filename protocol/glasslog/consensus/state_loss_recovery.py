"""Recover a member that lost its state (T5) without risking a double vote (specs/protocol/consensus.md, A10, A12).

To have signed in view v, it held a certificate for v-1. So at least n-2f other honest validators signed in v-1, and
each of them had stored a certificate for v-2. Replies from n-f peers include one of those, so the highest reported view
is W >= v-2. The member can thus have signed up to view W+2 at most, and never signs up to there again.
"""

from __future__ import annotations

from dataclasses import dataclass

from glasslog.consensus.catch_up_mode import CatchUpMode
from glasslog.consensus.checkpoint_publisher import CheckpointPublisher
from glasslog.consensus.effects import Audience, AuthorRecovered, StateRecovered
from glasslog.consensus.epoch_transition import EpochTransition
from glasslog.consensus.messages import RecoveryReply, RecoveryRequest, VoteKind
from glasslog.consensus.replica_state import ReplicaState
from glasslog.errors import AdmissionError
from glasslog.ledger.block import Ref, ref_of
from glasslog.ledger.ledger import Tip

VIEWS_ASKED_FOR = 4  # two for the rule, and two for late replies
PAUSE_DOUBLINGS_MAX = 9  # 8 s become 68 minutes
REST_MS = 86_400_000  # after a day without requests, the backoff is reset
OWN_BLOCKS_MS = 60_000  # after this, a reply whose blocks nobody serves is replaced by another validator's


@dataclass(slots=True)
class RecoveryThrottle:
    """An exponential backoff on the views that one validator's recovery requests make the network skip (A12).

    A validator that never recovers, or only claims state loss, costs about 80 views a day. Times are monotonic ms.
    """

    until: int = 0  # keep advancing until this view has passed
    _asked_at: int = 0
    _pause: int = 0
    _counts_at: int = 0
    _has_named_goal: bool = False

    def take(self, goal: int, highest_certified_view: int, now: int, pace: int) -> None:
        """Record a recovery request. ``goal`` is the view it awaits (0 if unknown); ``pace`` is the initial backoff."""
        if now - self._asked_at >= REST_MS:
            self._pause = 0
        self._asked_at = now
        if 0 < goal <= highest_certified_view:
            return  # the reply already contains what it waits for
        if now >= self._counts_at:
            self._counts_at = now + pace * 2**self._pause
            self._pause = min(self._pause + 1, PAUSE_DOUBLINGS_MAX)
            self._has_named_goal = goal > 0
        elif goal == 0 or self._has_named_goal:
            return
        else:
            self._has_named_goal = True  # it has only now learnt its goal, and need not wait out the pause
        self.until = highest_certified_view + VIEWS_ASKED_FOR


class Recovery:
    """The replica component that recovers from state loss and answers peers' recovery requests."""

    def __init__(
        self, replica: ReplicaState, checkpoints: CheckpointPublisher, transition: EpochTransition, mode: CatchUpMode
    ) -> None:
        self._r = replica
        self._mode = mode
        self._checkpoints = checkpoints
        self._transition = transition
        self._askers: dict[int, RecoveryThrottle] = {}
        self._is_tip_reported = False
        self._fetches_until: int | None = None

    def answer(self, peer: str, request: RecoveryRequest) -> bool:
        """Answer a recovery request. Return True if the requester needs the network to advance through more views."""
        r = self._r
        if (
            r.index is None
            or r.recovery is not None
            or request.epoch != r.membership.epoch
            or not self._transition.is_open
        ):
            return False  # a closed validator no longer hears of all votes (epochs.md, Y5)
        certificates = [c for round_ in r.tally.rounds.values() for c in round_.certificates.values()]
        if r.finalize_certificate is not None:
            certificates.append(r.finalize_certificate)
        highest = max(certificates, key=lambda certificate: certificate.view, default=None)
        tip = None if request.author != peer else self._tip_of(peer)
        published = self._checkpoints.catch_up()
        r.send(peer, RecoveryReply(request.nonce, highest, r.finalize_certificate, published, tip, request.epoch))
        index = r.membership.index_of(peer)
        if index is None:
            return False  # a non-validator needs no views to pass
        asker = self._askers.setdefault(index, RecoveryThrottle())
        asker.take(request.goal, r.tally.highest_certified_view, r.now.mono, r.config.timing.recovery_pace)
        return True

    def _tip_of(self, author: str) -> bytes | None:
        """Return the header leaf of an author's last stored, unfinalized block."""
        r = self._r
        chain = r.block_pool.forward(author, r.branches.tip(author))
        return chain[-1].leaf if chain else None

    @property
    def is_awaited(self) -> bool:
        """Whether a recovering validator is waiting for the current view to end."""
        return any(self._r.view <= asker.until for asker in self._askers.values())

    def question(self) -> RecoveryRequest:
        """Return this member's recovery request."""
        r = self._r
        author = r.config.name if r.membership.author_key(r.config.name) else None
        goal = None if r.recovery is None else r.recovery.goal
        return RecoveryRequest(r.config.boot_nonce, author, r.membership.epoch, goal or 0)

    def take(self, peer: str, reply: RecoveryReply) -> bool:
        """Verify and count a recovery reply, and return whether it was relevant.

        Raises:
            ProtocolError: Its certificates or its block header are invalid.
        """
        r = self._r
        index = r.membership.index_of(peer)
        if r.recovery is None or index is None or reply.epoch != r.membership.epoch:
            return False
        certificates = [candidate for candidate in (reply.certificate, reply.final) if candidate is not None]
        for certificate in certificates:
            if certificate.epoch != r.membership.epoch:
                raise AdmissionError("RECOVER-01", "the certificate is of another epoch")
            r.tally.verify_certificate(certificate)
        if reply.final is not None and reply.final.kind is not VoteKind.FINALIZE:
            raise AdmissionError("RECOVER-02", "the recovery reply's finalize certificate is of another kind")
        r.recovery.add(index, reply, None if reply.tip is None else self._own_tip(reply.tip))
        for certificate in certificates:
            self._mode.take(certificate)
        return True

    def _own_tip(self, leaf: bytes) -> Ref:
        """Verify that this member signed the block in a reply, so that a Byzantine peer cannot stall its recovery."""
        r = self._r
        header = r.read_header(leaf)
        if header.author != r.config.name:
            raise AdmissionError(
                "RECOVER-03", f"the recovery reply contains a block of {header.author}, not of {r.config.name}"
            )
        return ref_of(header, leaf)

    def end(self) -> bool:
        """Finish the recovery once every view in which this validator may have voted has passed."""
        r = self._r
        goal = None if r.recovery is None else r.recovery.goal
        left = r.tally.highest_certified_view
        if r.index is None and r.recovery is not None and goal is not None:
            left = max(left, r.recovery.highest_view)  # catch-up mode may have dropped its certificate (RC8)
            goal = 0  # it never voted, and on an idle log no view would pass
        if r.recovery is None or goal is None or left < goal or not self.report_tip():
            return False
        r.publication.least = r.recovery.published
        r.recovery = None
        r.closed, r.recovered_at = left, r.now.mono
        r.persist(StateRecovered(left))
        r.broadcast(r.status(), Audience.MEMBERS)  # until peers hear this, they nullify the views that it leads
        return True

    def report_tip(self) -> bool:
        """Emit this recovering author's last block once its blocks are available. Return True if nothing is pending."""
        r = self._r
        if self._is_tip_reported or r.recovery is None or r.membership.author_key(r.config.name) is None:
            return True
        if not r.recovery.is_answered or r.branches.last_final.view < r.recovery.final_view:
            return False
        tips = [self._find_stored_tip(shown) for shown in r.recovery.tips.values()]
        stored = [tip for tip in tips if tip is not None]
        if len(stored) < len(tips):  # the block fetcher requests the others
            if self._fetches_until is None:
                self._fetches_until = r.now.mono + OWN_BLOCKS_MS
            if r.now.mono < self._fetches_until:
                r.wake_at(self._fetches_until)
                return False
            if len(stored) < r.recovery.needed:
                return False
        self._is_tip_reported = True
        r.emit(AuthorRecovered(max(stored, key=lambda tip: tip.seq, default=r.branches.tip(r.config.name))))
        return True

    def _find_stored_tip(self, shown: Ref | None) -> Tip | None:
        """Return this author's tip according to one validator, or None while the blocks that it showed are missing."""
        r = self._r
        final = r.branches.tip(r.config.name)
        if shown is None or shown.seq <= final.seq:
            return final
        try:
            chain = r.block_pool.chain_of(final, shown)
        except AdmissionError:
            return final  # its own fork lost
        return None if chain is None else chain[-1].tip
