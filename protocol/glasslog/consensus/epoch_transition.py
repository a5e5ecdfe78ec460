"""End an epoch and move to the next one (specs/protocol/epochs.md, Y4 to Y10, Y13).

The operator asks the replica to drain. It stops appending blocks, and closes the epoch once the log is idle; after that
it signs nothing more in the epoch. Whether or not it has closed, it learns the decision on a reconfiguration from the
operator, from consensus (RC6) or from a peer in the next epoch. It finalizes the epoch's last height, appends the
reconfiguration and stops. The next epoch has a new replica.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import NamedTuple

from glasslog.consensus.catch_up_sync import Anchor, Ending, check_links
from glasslog.consensus.change_validation import check_decision, is_online, read_following
from glasslog.consensus.checkpoint_publisher import CheckpointPublisher
from glasslog.consensus.closing_statement import ClosingStatement
from glasslog.consensus.durable_state import LastFinalized
from glasslog.consensus.effects import (
    ApplyChange,
    Audience,
    CloseNow,
    Drain,
    EpochBegun,
    EpochClosed,
    EpochEnded,
    FinalHeight,
    HeightFinalized,
    OperatorRequest,
    OwnClosing,
    RequestRefused,
    Undrain,
)
from glasslog.consensus.messages import (
    Announcement,
    BlockBody,
    Certificate,
    EndingRun,
    Have,
    Message,
    NextMembers,
    Participation,
    Proposal,
    VoteKind,
)
from glasslog.consensus.peer_state import VOTING
from glasslog.consensus.replica_state import ReplicaState
from glasslog.crypto.identity import Verify
from glasslog.crypto.merkle import hash_leaves
from glasslog.crypto.tiles import Tile
from glasslog.errors import AdmissionError, ProtocolError
from glasslog.ledger.block import decode_header_leaf
from glasslog.ledger.entry import HeightEnd, encode_leaf
from glasslog.ledger.ledger import LedgerState
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import Decision
from glasslog.reconfiguration.messages import Change
from glasslog.reconfiguration.validation import check_change
from glasslog.rule_versions import Rules

DRAINING_OR_CLOSED = frozenset((Participation.DRAINS, Participation.CLOSED))


@dataclass(frozen=True, slots=True)
class TransitionHeight:
    """The height that records a reconfiguration and begins the next epoch. Its ``proposal`` is never signed."""

    proposal: Proposal
    leaves: tuple[bytes, ...]  # the reconfiguration, the next members and the height-end leaf
    state: LedgerState
    tiles: tuple[Tile, ...]
    last_final: LastFinalized


def build_transition_height(
    tip: LastFinalized, state: LedgerState, change: Change, present: Membership, following: Membership
) -> TransitionHeight:
    """Build the height that an approved reconfiguration appends after *tip*, identically on every node (Y8).

    Raises:
        AdmissionError: CHANGE-05 if the reconfiguration is for another epoch, membership or height.
    """
    check_change(change, present, following)
    if tip.digest != change.tip:
        raise AdmissionError(
            "CHANGE-05", f"the reconfiguration does not extend height {tip.height}, the last local height"
        )
    height, view, time = tip.height + 1, tip.view + 1, tip.time + 1
    ending = encode_leaf(HeightEnd(height, view, present.epoch, time, following.membership_hash, 0))
    leaves = (change.leaf, *following.leaves(), ending)
    edge, tiles = state.edge.extend(hash_leaves(leaves))
    after = LedgerState(height, time, edge, state.frontier, state.paid_until)
    proposal = Proposal(present.epoch, view, height, tip.view, tip.digest, time, (), after.size, after.root)
    last_final = LastFinalized(following.epoch, 0, height, proposal.digest, time)
    return TransitionHeight(proposal, leaves, after, tiles, last_final)


def _block_headers(message: Message) -> tuple[bytes, ...]:
    if isinstance(message, BlockBody):
        return (message.header,)
    return message.headers if isinstance(message, Announcement) else ()


def is_authored(message: Message, members: Membership, verify: Verify) -> bool:
    """Return whether every block that a message refers to is by a valid author of this membership's epoch."""
    if isinstance(message, Have):
        return all(members.author_key(ref.author) is not None for ref in message.refs)
    try:
        for leaf in _block_headers(message):
            members.read_header(leaf, verify)
    except ProtocolError:
        return False
    return isinstance(message, BlockBody | Announcement)


def is_of_later_epoch(message: Message, epoch: int) -> bool:
    """Return whether a message has a block header that names a later epoch, whose authors' keys are not known yet."""
    try:
        return any((decode_header_leaf(leaf)[0].epoch or 1) > epoch for leaf in _block_headers(message))
    except ProtocolError:
        return False


class _DrainQuorum(NamedTuple):
    """The monotonic time and the view at which a quorum was first seen draining (preparing to end the epoch)."""

    since: int
    view: int


@dataclass(frozen=True, slots=True)
class _ApprovedReconfiguration:
    """A reconfiguration with verified approvals, and its membership, which is None until it has been received."""

    decision: Decision
    members: Membership | None = None
    is_token_shown: bool = False

    @property
    def tip(self) -> bytes:
        """The digest of the epoch's last height."""
        return self.decision.change.tip


class EpochTransition:
    """The replica component that drains and closes an epoch, and applies the reconfiguration."""

    def __init__(
        self, replica: ReplicaState, checkpoints: CheckpointPublisher, closing: ClosingStatement | None
    ) -> None:
        self._r = replica
        self._checkpoints = checkpoints
        self.closing = closing
        self.is_open = closing is None  # this replica still votes in the epoch
        self.is_draining = False
        self.is_over = False  # the replica is finished
        self._token: bytes | None = None  # the hash of the secret that the I/O layer stores
        self._drain_quorum: _DrainQuorum | None = None
        self._is_drained = False  # the empty height that is due once a quorum drains has been finalized
        self._closed: set[int] = set()  # validators that have closed this epoch
        self._approved: _ApprovedReconfiguration | None = None
        self._decided_at = 0  # the monotonic time at which this replica learned the decision
        self._heard_from = 0  # by this monotonic time, every voting validator has been heard
        self._is_forced = False  # close as soon as it is known which validators vote

    def begin(self, requests: Sequence[OperatorRequest]) -> None:
        """After a restart, emit this validator's closing statement again and resume pending operator requests."""
        self._heard_from = self._r.now.mono + self._r.config.timing.inactive
        if self.closing is not None:
            self._r.emit(EpochClosed(self.closing))
        for request in requests:
            self.ask(request)

    # --- operator requests ------------------------------------------------------------------------

    def ask(self, request: OperatorRequest) -> None:
        """Carry out an operator request, or emit the reason for refusing it."""
        try:
            match request:
                case Drain(token):
                    self._drain(token)
                case Undrain():
                    self._undrain()
                case CloseNow(token):
                    self._close_now(token)
                case ApplyChange():
                    self._apply(request)
        except ProtocolError as error:
            self._r.emit(RequestRefused(error.code, error.fact))

    def _drain(self, token: bytes) -> None:
        if self._is_closed_with(token):
            return
        self.is_draining, self._token = self.is_open, token
        self._r.broadcast(self._r.status(), Audience.MEMBERS)

    def _undrain(self) -> None:
        if self.closing is not None:
            raise AdmissionError("CLOSING-03", f"this node has already closed epoch {self.closing.epoch}")
        self.is_draining, self._is_forced, self._token, self._drain_quorum = False, False, None, None
        self._r.broadcast(self._r.status(), Audience.MEMBERS)

    def _close_now(self, token: bytes) -> None:
        if self._is_closed_with(token):
            return
        r, self._token, self._is_forced = self._r, token, False
        others = [index for index in range(len(r.membership.validators)) if index != r.index]
        voting = sum(r.presence.votes(index, r.now.mono) for index in others) + r.may_sign
        if voting >= r.membership.quorum:
            raise AdmissionError("CLOSING-04", f"{voting} of {len(r.membership.validators)} validators vote")
        self._is_forced = r.now.mono < self._heard_from
        if not self._is_forced:
            self._close(token)

    def _is_closed_with(self, token: bytes) -> bool:
        """Return whether this validator already closed the epoch with this token, as operator requests can repeat."""
        if self._r.index is None:
            raise AdmissionError("CLOSING-05", f"{self._r.config.name} does not vote")
        if self.closing is None:
            return False
        if self.closing.token != token:
            raise AdmissionError(
                "CLOSING-03", f"this node has already closed epoch {self.closing.epoch}, with another token"
            )
        self._token = token
        return True

    # --- draining (Y4) ----------------------------------------------------------------------------------

    @property
    def appends(self) -> bool:
        """Whether this replica still proposes and accepts heights with blocks."""
        return self.is_open and not self.is_draining

    def heard(self, index: int, *, is_closed: bool) -> bool:
        """Record whether a validator has closed this epoch, which outlasts its connection.

        Return whether that is new.
        """
        if is_closed == (index in self._closed):
            return False
        (self._closed.add if is_closed else self._closed.discard)(index)
        return True

    @property
    def is_height_due(self) -> bool:
        """Whether one more empty height must be finalized, so that the epoch ends after any state-loss recovery."""
        return self.is_draining and self._drain_quorum is not None and not self._is_drained

    def finalized(self, proposal: Proposal) -> None:
        """Record a height that was finalized while a quorum is draining (preparing to end the epoch)."""
        if self._drain_quorum is not None:
            self._is_drained = not proposal.advance and proposal.view >= self._drain_quorum.view

    def _update_drain_quorum(self) -> None:
        """Update whether a quorum of validators is draining (preparing to end the epoch)."""
        r = self._r
        validators = range(len(r.membership.validators))
        resting = (
            sum(index in self._closed or r.presence.participation(index) in DRAINING_OR_CLOSED for index in validators)
            + 1
        )
        if resting < r.membership.quorum:
            self._drain_quorum = None
        elif self._drain_quorum is None:
            self._drain_quorum, self._is_drained = _DrainQuorum(r.now.mono, r.view), False
        if len(self._closed) > r.membership.faults:
            self._is_drained = True  # one of them is honest, and saw that height

    # --- closing (Y5) -----------------------------------------------------------------------------------

    def close(self) -> bool:
        """Close the epoch once the log is idle or the drain timeout has passed. Return whether there was progress."""
        r = self._r
        if self._is_forced and self.closing is None:
            r.wake_at(self._heard_from)
            if r.now.mono >= self._heard_from and self._token is not None:
                self.ask(CloseNow(self._token))
                return not self.is_open
        if not self.is_draining:
            return False
        was_due = self.is_height_due
        self._update_drain_quorum()
        if self._drain_quorum is None:
            return False
        latest = self._drain_quorum.since + r.config.timing.drain_max
        is_published = r.publication.published_size >= r.branches.state.size
        if r.now.mono < latest and not (self._is_drained and is_published and not r.has_work()):
            r.wake_at(latest)
            return self.is_height_due and not was_due  # there is work now
        assert self._token is not None, "a draining validator has a token"
        self._close(self._token)
        return True

    def _close(self, token: bytes) -> None:
        """Sign and persist the closing statement, after which nothing more is signed in this epoch."""
        r = self._r
        published = self._checkpoints.catch_up()
        self.is_open, self.is_draining, self._token = False, False, token
        self._state(
            ClosingStatement(r.config.name, r.membership.epoch, self._has_kept, self._highest(), published, token)
        )
        r.broadcast(r.status(), Audience.MEMBERS)

    def on_certificate(self, certificate: Certificate) -> None:
        """Update this validator's closing statement if votes in flight have since completed a higher certificate."""
        self._halt_if_final_above_tip()
        known = self.closing
        if known is None or certificate.kind is VoteKind.NULLIFY:
            return
        if known.certificate is None or certificate.view > known.certificate.view:
            self._state(replace(known, certificate=certificate))

    def _state(self, draft: ClosingStatement) -> None:
        sign = self._r.config.sign_vote
        assert sign is not None, "only validators close"
        self.closing = replace(draft, signature=sign(draft.signed_bytes(self._r.membership.genesis_hash)))
        self._r.persist(OwnClosing(self.closing))
        self._r.emit(EpochClosed(self.closing))

    @property
    def _has_kept(self) -> bool:
        """Whether this validator never lost its state, or recovered it before a locally finalized height (Y5)."""
        r = self._r
        return r.recovery is None and (not r.closed or r.branches.last_final.view > r.closed)

    def _highest(self) -> Certificate | None:
        """Return the highest known notarize or finalize certificate, even if its blocks are missing."""
        r = self._r
        certificates = [c for round_ in r.tally.rounds.values() for c in round_.certificates.values()]
        if r.finalize_certificate is not None:
            certificates.append(r.finalize_certificate)
        heights = [certificate for certificate in certificates if certificate.kind is not VoteKind.NULLIFY]
        return max(heights, key=lambda certificate: (certificate.view, certificate.kind), default=None)

    # --- the reconfiguration (Y8, Y9, Y13) --------------------------------------------------------

    def _apply(self, request: ApplyChange) -> None:
        """Accept a reconfiguration from the operator."""
        decision, halted = request.decision, self._r.halted
        if decision.change.ends < self._r.membership.epoch:
            return  # it is past already
        if halted is not None:
            raise AdmissionError(halted.code, halted.fact)
        shown = None if request.token is None else (self._r.config.name, sha256(request.token).digest())
        self._check(decision, request.run)
        following = read_following(decision.change, request.leaves, self._r.membership)
        self._approve(_ApprovedReconfiguration(decision, following, shown in decision.change.tokens), request.run)

    def take_finalized(self, decision: Decision, leaves: tuple[bytes, ...]) -> None:
        """Accept a reconfiguration whose proposal and finalize certificate this replica has verified (RC6)."""
        following = read_following(decision.change, leaves, self._r.membership)
        self._approve(_ApprovedReconfiguration(decision, following), ())

    def take_run(self, run: EndingRun) -> bool:
        """Accept a peer's run of heights that ends this epoch. Return whether it is new.

        Raises:
            ProtocolError: The run is malformed, or its approvals are invalid.
        """
        decision = run.decision
        if decision.change.ends != self._r.membership.epoch or not self._is_news(decision):
            return False
        if not run.proposals and decision.change.tip != self._r.branches.last_final.digest:
            raise AdmissionError("RUN-02", "the epoch's last height is missing")  # only an empty log has none
        self._check(decision, run.proposals)
        self._approve(_ApprovedReconfiguration(decision), run.proposals)
        return True

    def take_members(self, next_: NextMembers) -> bool:
        """Accept the next epoch's members if the approved reconfiguration commits to them.

        Return whether they are new.

        Raises:
            ProtocolError: The members differ from the approved ones.
        """
        known = self._approved
        if known is None or known.members is not None or next_.epoch != self._r.membership.epoch + 1:
            return False
        self._approved = replace(known, members=read_following(known.decision.change, next_.leaves, self._r.membership))
        return True

    def _is_news(self, decision: Decision) -> bool:
        if self._r.halted is not None:
            return False
        known = self._approved
        return known is None or known.decision.change != decision.change or self._path() is None

    def _check(self, decision: Decision, run: tuple[Proposal, ...]) -> None:
        change, present = decision.change, self._r.membership
        if (change.genesis_hash, change.members_before) != (present.genesis_hash, present.membership_hash):
            raise AdmissionError(
                "CHANGE-05", "the reconfiguration is for another network, or starts from other members"
            )
        check_decision(decision, present, self._r.config.verify)
        if run and check_links(run)[-1] != change.tip:
            raise AdmissionError("RUN-02", "the reconfiguration is not for the last height")

    def _approve(self, approved: _ApprovedReconfiguration, run: tuple[Proposal, ...]) -> None:
        """Store an approved reconfiguration and the heights that it finalizes. An epoch has at most one (Y7)."""
        r, known = self._r, self._approved
        if known is not None and known.decision.change != approved.decision.change:
            r.halt("AGREE-04", f"two reconfigurations that end epoch {r.membership.epoch} are approved")
            return
        last_final = r.branches.last_final
        is_past = bool(run) and (run[-1].epoch, run[-1].view) <= (last_final.epoch, last_final.view)
        if is_past and approved.tip != last_final.digest:
            r.halt("AGREE-04", f"height {last_final.height} is final, but the approved reconfiguration omits it")
            return
        for proposal in () if is_past else run:
            r.branches.add(proposal.digest, proposal)
        if known is None:
            self._decided_at = r.now.mono
        else:
            members = approved.members or known.members
            approved = _ApprovedReconfiguration(
                known.decision, members, known.is_token_shown or approved.is_token_shown
            )
        self._approved = approved
        self.is_open = self.is_draining = False  # an approved reconfiguration ends the epoch on every node
        self._halt_if_final_above_tip()

    def _halt_if_final_above_tip(self) -> None:
        """Halt if a height beyond the epoch's approved end has a finalize certificate (Y6).

        That can happen after a repair from copies of the log.
        """
        r, approved, final = self._r, self._approved, self._r.finalize_certificate
        if approved is None or final is None:
            return
        change, certified = approved.decision.change, r.branches.proposals.get(final.digest)
        if is_online(change, r.membership) and (certified is None or certified.change == change):
            return  # the certificate can be for the reconfiguration itself (RC7)
        last_final, tip = r.branches.last_final, r.branches.proposals.get(approved.tip)
        view = last_final.view if approved.tip == last_final.digest else None if tip is None else tip.view
        if view is not None and final.view > view:
            fact = f"view {final.view} is final, but the approved reconfiguration ends the epoch at view {view}"
            r.halt("AGREE-04", fact)

    def _path(self) -> list[bytes] | None:
        """Return the unfinalized heights up to the approved tip, or None while one is missing."""
        return None if self._approved is None else self._r.branches.path_to(self._approved.tip)

    def describe_ending(self) -> Ending:
        """Return what this replica has, and still needs, of the decided end of its epoch."""
        path = self._path()
        has_members = self._approved is not None and self._approved.members is not None
        return Ending(path or [], self._find_missing_height(), path is not None and has_members)

    def _find_missing_height(self) -> Anchor | None:
        """Return the highest ancestor of the approved tip whose proposal is missing, once the tip's own is known."""
        branches = self._r.branches
        lowest = None if self._approved is None else branches.proposals.get(self._approved.tip)
        while lowest is not None and lowest.parent_view > branches.last_final.view:
            parent = branches.proposals.get(lowest.parent_digest)
            if parent is None:
                return Anchor(lowest.parent_view, lowest.parent_digest)
            lowest = parent
        return None

    def wanted(self) -> list[bytes]:
        """Return the heights whose blocks are needed before the reconfiguration can be applied."""
        return [] if self._approved is None or self._r.halted is not None else self._path() or []

    def _waits_for_operator(self, approved: _ApprovedReconfiguration, following: Membership) -> bool:
        """Return whether this recovering node must wait for the operator's token, which lets it vote again (Y10).

        That applies only if the next epoch's quorum needs the node.
        """
        r = self._r
        if r.recovery is None or approved.is_token_shown or self._token is None:
            return False
        there = [
            name
            for name, status in r.peers.statuses.items()
            if status.epoch >= following.epoch
            and status.participation in VOTING
            and following.index_of(name) is not None
        ]
        is_held = (r.config.name, self._token) in approved.decision.change.tokens
        return is_held and len(there) < following.quorum

    def _may_have_crossed(self, change: Change) -> bool:
        """Return whether this member could have been in the next epoch before its last recovery (RC8)."""
        r = self._r
        tip = r.branches.proposals.get(change.tip) or r.branches.last_final
        return is_online(change, r.membership) and r.closed > tip.view

    def _may_vouch(self, change: Change) -> bool:
        """Return whether this validator may cosign the epoch's last checkpoint (Y11)."""
        has_kept = not self._may_have_crossed(change) if is_online(change, self._r.membership) else self._has_kept
        return has_kept and self._r.may_cosign and not change.by_copies

    def _waits_for_clocks(self, change: Change) -> bool:
        """Return whether to wait, for about a minute at most, for peers' clocks before cosigning (O7)."""
        r, latest = self._r, max(self._heard_from, self._decided_at) + self._r.config.timing.drain_max
        if r.now.mono >= latest or r.clocks.is_backed(r.now) or not self._may_vouch(change):
            return False
        r.wake_at(latest)
        return True

    def cross(self) -> bool:
        """Move to the next epoch once a reconfiguration is approved and all heights up to its tip are available."""
        r, approved = self._r, self._approved
        if approved is None or r.halted is not None:
            return False
        try:
            path = self._path()
            if path is None or (path and r.branches.evaluate(path[-1]) is None):
                return False
        except AdmissionError as error:
            r.halt("AGREE-04", f"the approved reconfiguration omits a finalized height, or is invalid: {error}")
            return False
        if approved.members is None or self._waits_for_operator(approved, approved.members):
            return False
        if self._waits_for_clocks(approved.decision.change):
            return False
        try:
            Rules.of(approved.decision.change.version)
        except AdmissionError as error:
            r.halt(error.code, f"the network has moved to {error.fact}")
            return False
        self._cross(approved, approved.members, path)
        return True

    def _cross(self, approved: _ApprovedReconfiguration, following: Membership, path: list[bytes]) -> None:
        """Persist the epoch transition as one record, and stop this replica (Y9)."""
        r = self._r
        vouches = self._may_vouch(approved.decision.change) and r.clocks.is_backed(r.now)
        made_final: list[FinalHeight] = []
        shown: list[HeightFinalized] = []
        for digest in path:
            record, plan = r.final_height(digest)
            made_final.append(record)
            state = plan.state
            shown.append(HeightFinalized(state.height, state.size, state.root, state.time, record.blocks))
        change = approved.decision.change
        first = r.branches.state.size
        end = build_transition_height(r.branches.last_final, r.branches.state, change, r.membership, following)
        state = end.state
        begun = EpochBegun(
            tuple(made_final),
            approved.decision,
            following,
            end.proposal,
            end.last_final.digest,
            first,
            end.leaves,
            end.tiles,
            state.edge,
            approved.is_token_shown,
            self._may_have_crossed(change),
        )
        clock = r.clocks.common(r.now)
        intent = r.publication.intend(state.size, state.root, state.time, clock) if vouches else None
        r.persist(begun, *([] if intent is None else [intent]))
        for height in shown:
            r.emit(height)
        r.emit(HeightFinalized(state.height, state.size, state.root, state.time, ()))
        if intent is not None:
            self._checkpoints.sign(intent)  # a validator's last cosignature in an epoch is on its end (Y11)
        r.emit(EpochEnded(r.membership.epoch))
        self.is_over = True
