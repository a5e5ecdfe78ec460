"""Lost state (T5): its owner may have signed what it no longer knows (specs/agreement.md, A10), and needs others (A12).

To have signed in view v it held a certificate for v-1, so at least n-2f other honest validators signed in v-1,
and each of them stored a certificate for v-2 first. Replies of n-f others reach one of those: W >= v-2. So it can
have signed up to W+2 at most, and signs nothing up to there any more.

``Recovery`` has what the others answered, ``Asker`` what questions of others cost; ``Healing`` asks, answers and ends.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from glasslog.agreement.effects import Audience, AuthorRecovered, StateRecovered
from glasslog.agreement.messages import RecoveryReply, RecoveryRequest, VoteKind
from glasslog.block import Ref, ref_of
from glasslog.errors import AdmissionError

if TYPE_CHECKING:
    from glasslog.agreement.replica import Replica

VIEWS_ASKED_FOR = 4  # two for the rule, two for answers that come late
PAUSE_DOUBLINGS_MAX = 9  # 8 s become 68 minutes
REST_MS = 86_400_000  # a day without a question, and the pauses are short again


@dataclass(slots=True)
class Recovery:
    """What the others have answered, by validator index. ``needed`` is n - f.

    Only the first n - f answers count: later ones would move the goal on for ever.
    """

    nonce: bytes
    needed: int
    faults: int
    replies: dict[int, RecoveryReply] = field(default_factory=dict[int, RecoveryReply])
    tips: dict[int, Ref] = field(default_factory=dict[int, Ref])

    def add(self, voter: int, reply: RecoveryReply, tip: Ref | None) -> None:
        """Count a reply to this boot's question; its certificates and the header behind ``tip`` are verified."""
        if reply.nonce == self.nonce and not self.is_answered:
            self.replies[voter] = reply
            if tip is not None:
                self.tips[voter] = tip

    @property
    def is_answered(self) -> bool:
        """Whether n - f other validators have answered."""
        return len(self.replies) >= self.needed

    @property
    def goal(self) -> int | None:
        """W + 2: a certificate of this view or a later one ends the recovery. None until enough have answered."""
        if not self.is_answered:
            return None
        certificates = [reply.certificate for reply in self.replies.values() if reply.certificate is not None]
        return max((certificate.view for certificate in certificates), default=0) + 2

    @property
    def published(self) -> int:
        """The highest size that f+1 say is published: one of them is honest, so no liar can silence this member."""
        sizes = sorted((reply.published for reply in self.replies.values()), reverse=True)
        return sizes[self.faults] if len(sizes) > self.faults else 0

    @property
    def final_view(self) -> int:
        """The highest view that anybody proved final: what this author has in the log lies at or below it."""
        return max((reply.final.view for reply in self.replies.values() if reply.final is not None), default=0)

    @property
    def tip(self) -> tuple[int, Ref] | None:
        """A validator and the asking author's highest block, which that validator holds and did not have final."""
        return max(self.tips.items(), key=lambda shown: (shown[1].seq, -shown[0]), default=None)


@dataclass(slots=True)
class Asker:
    """What one validator's questions of lost state cost the others: views, and more and more seldom (A12).

    Whoever never recovers, or only says that it lost its state, costs some 80 views a day. Times are monotonic, in ms.
    """

    until: int = 0  # the others go on until this view has passed
    _asked_at: int = 0
    _pause: int = 0
    _counts_at: int = 0
    _has_named_goal: bool = False

    def take(self, goal: int, highest_left: int, now: int, pace: int) -> None:
        """Take in a question. ``goal`` is the view it waits for, 0 where it does not know; *pace* the first pause."""
        if now - self._asked_at >= REST_MS:
            self._pause = 0
        self._asked_at = now
        if 0 < goal <= highest_left:
            return  # the answer brings what it waits for
        if now >= self._counts_at:
            self._counts_at = now + pace * 2**self._pause
            self._pause = min(self._pause + 1, PAUSE_DOUBLINGS_MAX)
            self._has_named_goal = goal > 0
        elif goal == 0 or self._has_named_goal:
            return
        else:
            self._has_named_goal = True  # enough have answered at last: it must not wait for the pause to end
        self.until = highest_left + VIEWS_ASKED_FOR


class Healing:
    """The questions of a member that lost its state, and the answers to others'."""

    def __init__(self, replica: Replica) -> None:
        self._r = replica
        self._askers: dict[int, Asker] = {}
        self._is_tip_told = False

    # --- others' questions --------------------------------------------------------------------------------

    def answer(self, peer: str, request: RecoveryRequest) -> bool:
        """Answer with what proves itself. True: the asker waits for views to pass, so there may be work now."""
        r = self._r
        if r.index is None or r.recovery is not None or request.epoch != r.membership.epoch or not r.ending.is_open:
            return False  # who closed could not tell a vote that it no longer hears of (epochs.md, Y5)
        certificates = [c for round_ in r.tally.rounds.values() for c in round_.certificates.values()]
        if r.finalize_certificate is not None:
            certificates.append(r.finalize_certificate)
        highest = max(certificates, key=lambda certificate: certificate.view, default=None)
        tip = None if request.author != peer else self._tip_of(peer)
        published = r.checkpoints.catch_up()
        r.send(peer, RecoveryReply(request.nonce, highest, r.finalize_certificate, published, tip, request.epoch))
        index = r.membership.index_of(peer)
        if index is None:
            return False  # who votes in no view waits for none to pass
        asker = self._askers.setdefault(index, Asker())
        asker.take(request.goal, r.tally.highest_left, r.now.mono, r.config.timing.recovery_pace)
        return True

    def _tip_of(self, author: str) -> bytes | None:
        """Return the header leaf of an author's last block that is held here and not final."""
        r = self._r
        chain = r.shelf.forward(author, r.branches.tip(author))
        return chain[-1].leaf if chain else None

    @property
    def is_awaited(self) -> bool:
        """Whether a validator waits for the current view to pass."""
        return any(self._r.view <= asker.until for asker in self._askers.values())

    # --- the own loss ---------------------------------------------------------------------------------------

    def question(self) -> RecoveryRequest:
        """Return what to ask the others."""
        r = self._r
        author = r.config.name if r.membership.author_key(r.config.name) else None
        goal = None if r.recovery is None else r.recovery.goal
        return RecoveryRequest(r.config.boot_nonce, author, r.membership.epoch, goal or 0)

    def take(self, peer: str, reply: RecoveryReply) -> bool:
        """Take in an answer. False: it is of no use here.

        Raises:
            ProtocolError: its certificates or its block's header do not hold.
        """
        r = self._r
        index = r.membership.index_of(peer)
        if r.recovery is None or index is None or reply.epoch != r.membership.epoch:
            return False
        certificates = [each for each in (reply.certificate, reply.final) if each is not None]
        for certificate in certificates:
            if certificate.epoch != r.membership.epoch:
                raise AdmissionError("RECOVER-01", "the certificate is of another epoch")
            r.tally.verify_certificate(certificate)
        if reply.final is not None and reply.final.kind is not VoteKind.FINALIZE:
            raise AdmissionError("RECOVER-02", "the certificate of what is final is none")
        r.recovery.add(index, reply, None if reply.tip is None else self._own_tip(reply.tip))
        for certificate in certificates:
            r.learn_certificate(certificate)
        return True

    def _own_tip(self, leaf: bytes) -> Ref:
        """Return which own block a reply names: one that this member signed, or a liar could make it wait for ever."""
        r = self._r
        header = r.read_header(leaf)
        if header.author != r.config.name:
            raise AdmissionError("RECOVER-03", f"a block of {header.author}, not of {r.config.name}")
        return ref_of(header, leaf)

    def end(self) -> bool:
        """Vote again, once every view that it can have signed in is left: it signs nothing more there."""
        r = self._r
        goal = None if r.recovery is None else r.recovery.goal
        left = r.tally.highest_left
        if r.index is None and goal is not None:
            goal = 0  # it signed in no view, and on a quiet log none passes for it
        if r.recovery is None or goal is None or left < goal or not self.tell_tip():
            return False
        r.publication.least = r.recovery.published
        r.recovery = None
        r.closed, r.recovered_at = left, r.now.mono
        r.persist(StateRecovered(left))
        r.broadcast(r.status(), Audience.MEMBERS)  # until they hear it, they give up the views that it leads
        return True

    def tell_tip(self) -> bool:
        """Tell the author's side where its chain ends, once it is here; True when there is nothing to wait for."""
        r = self._r
        if self._is_tip_told or r.recovery is None or r.membership.author_key(r.config.name) is None:
            return True
        if not r.recovery.is_answered or r.branches.floor.view < r.recovery.final_view:
            return False
        tip = r.branches.tip(r.config.name)
        shown = r.recovery.tip
        if shown is not None and shown[1].seq > tip.seq:
            try:
                chain = r.shelf.chain_of(tip, shown[1])
            except AdmissionError:
                chain = []  # a fork of its own that lost: it goes on from what is final
            if chain is None:
                return False  # ``Wants`` asks for it
            tip = chain[-1].tip if chain else tip
        self._is_tip_told = True
        r.emit(AuthorRecovered(tip))
        return True
