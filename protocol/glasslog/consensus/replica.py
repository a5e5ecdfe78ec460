"""A consensus replica as a pure state machine: ``step(now, event) -> effects``.

The protocol is Simplex (Chan & Pass 2023) by the rules A1 to A27 of consensus.md. In each view one leader
proposes the next height on top of a notarized parent. Upon the proposal, validators that hold its blocks and can
recompute its root sign *notarize*. Upon q notarize votes, everybody enters the next view and signs *finalize*. Upon q
finalize votes the height and all its ancestors are final. A validator whose timer ends first signs *nullify*; upon q of
those, everybody enters the next view and a later parent may skip this one.

Every step does the same two things, so that what a replica does depends on what it knows, not on the order in which it
came to know it:

1. ``_handle_event`` for each event. ``_handle_message`` has an arm for each message, which is verified before use.
2. ``_drive``: act on the first rule that applies, until none does. In this order:
   ``rollback_detector.stop_on_rollback`` when a peer showed this validator an own vote that it lacks (A20);
   ``rollback_detector.stop_listening`` when peers have reported since its start whether there is such a vote (A21);
   ``catch_up.release`` when a finalize certificate that was withheld while catching up can be counted (A27);
   ``_enter_view`` when a certificate lets everybody leave the view (A6);
   ``recovery_protocol.end`` when this validator had lost its state, and may vote again (A10);
   ``_execute`` the heights that are final and whose blocks are stored (A8, A18);
   ``change_proposals.decide`` when a reconfiguration proposal is final (online-reconfiguration.md, RC6);
   ``transition.cross`` into the next epoch, once a reconfiguration is decided (epochs.md, Y9);
   ``_execute_decided`` heights, while the epoch's last blocks are still missing (epochs.md, Y13);
   ``_sign_finalize`` when a proposal is notarized (A3);
   ``_propose`` when it is this validator's turn and there is work (A9, A12, A17);
   ``_sign_notarize`` when the leader's proposal is valid (A2);
   ``_sign_nullify`` when the timer ended, or the leader is absent (A4, A6);
   ``transition.close`` when the epoch is draining and the log is idle (epochs.md, Y5).
   Then publish what a quorum cosigned (log.md, L9), resend lost messages (A7) and request missing data (A23).

Validators vote; any other member runs the same code without a vote key and only follows. A replica that is far behind
is in catch-up mode (``catch_up``, A27), in which it neither counts nor casts votes.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain, takewhile

from glasslog.consensus.block_budget import BlockBudget
from glasslog.consensus.block_download import BlockDownload
from glasslog.consensus.block_exchange import BlockExchange
from glasslog.consensus.block_fetcher import BlockFetcher
from glasslog.consensus.catch_up_mode import CatchUpMode
from glasslog.consensus.catch_up_sync import SyncClient
from glasslog.consensus.certificate_relay import Relay
from glasslog.consensus.change_pool import ChangePool
from glasslog.consensus.change_proposals import ChangeProposals
from glasslog.consensus.checkpoint_publisher import CheckpointPublisher, TransitionCheckpoints
from glasslog.consensus.config import ReplicaConfig
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.effects import (
    ApplyChange,
    Audience,
    CloseNow,
    CosignatureMade,
    Drain,
    DroppedBlocks,
    Effect,
    Event,
    HeightFinalized,
    Now,
    OperatorRequest,
    OwnBlock,
    OwnVote,
    PeerDown,
    PeerMessage,
    PeerMisbehaved,
    PeerUp,
    Record,
    RefusedAsDuplicate,
    Report,
    SavedCertificate,
    SavedProposal,
    Serve,
    Tick,
    Undrain,
)
from glasslog.consensus.epoch_transition import EpochTransition, is_authored, is_of_later_epoch
from glasslog.consensus.equivocation_evidence import decode_evidence
from glasslog.consensus.messages import (
    NO_DIGEST,
    Announcement,
    ApprovedChange,
    BlockBody,
    BlockRequest,
    Certificate,
    CertificateRequest,
    Chain,
    ChainRequest,
    CheckpointMessage,
    Cosignature,
    EndingRun,
    FinalizedRun,
    Have,
    Message,
    NextMembers,
    NoteRequest,
    Participation,
    Proposal,
    Readiness,
    RecoveryReply,
    RecoveryRequest,
    RunRequest,
    SignedProposal,
    Status,
    StoredTransitions,
    TransitionCheckpoint,
    TransitionRequest,
    Vote,
    VoteKind,
    vote_bytes,
)
from glasslog.consensus.proposal_tree import check_names
from glasslog.consensus.proposer import Proposer
from glasslog.consensus.replica_state import ReplicaState
from glasslog.consensus.rollback_detection import RollbackDetector
from glasslog.consensus.state_loss_recovery import Recovery
from glasslog.consensus.transition_sync import TransitionSync
from glasslog.consensus.view_timer import ViewTimer
from glasslog.consensus.vote_tally import Round
from glasslog.errors import AdmissionError, ProtocolError
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import authenticate_body
from glasslog.ledger.ledger import BlockSummary, HeightPlan
from glasslog.limits import CLOCK_SKEW_MS_MAX, WAY_MS_MAX

PROPOSALS_PER_VIEW_MAX = 2  # a second proposal proves that the leader equivocated; more add nothing
VIEWS_GIVEN_UP_MAX = 64  # unfinalized views after which an empty height is due, so that certificates can be pruned
_ROUTINE_MESSAGES = (SignedProposal, Vote, Certificate, Have, BlockBody, Cosignature)
_SOURCE_MESSAGES = (Vote, Certificate, Have, Status)  # which can show that their sender has missing data
_SYNC_RESPONSES = (BlockBody, FinalizedRun, EndingRun, Chain, NextMembers)


class Replica(ReplicaState):
    """A member's consensus state machine. It is not thread-safe, and never raises because of a peer's message."""

    def __init__(self, config: ReplicaConfig, durable: DurableState) -> None:
        super().__init__(config, durable)
        self._earlier = durable.epochs[:-1]
        self.signatures: dict[bytes, bytes] = {}
        self._saved: set[bytes] = set(durable.proposals)
        self._resent_at = 0
        self._status_at = 0
        self._greeted_in_epoch: set[str] = set()  # the peers whose present link has had a status of this epoch
        self._cosignature: Cosignature | None = None
        self.relay = Relay(self, durable.last_final.view)
        self.rollback_detector = RollbackDetector(
            self, max([durable.last_final.view, *[view for view, _ in durable.votes]])
        )
        self.download = BlockDownload(self)
        self.catch_up = CatchUpMode(self, self.download, self.rollback_detector, durable)
        self.sync = SyncClient(self, self.download, self.catch_up)
        self.handover = TransitionCheckpoints(self, durable)
        self.transition_sync = TransitionSync(self, self.handover, durable)
        self.checkpoints = CheckpointPublisher(self, self.handover)
        self.transition = EpochTransition(self, self.checkpoints, durable.closing)
        self.recovery_protocol = Recovery(self, self.checkpoints, self.transition, self.catch_up)
        self.budget = BlockBudget(self)
        self.block_fetcher = BlockFetcher(self, self.transition, self.download, self.budget)
        self.blocks = BlockExchange(self, self.block_fetcher, self.download, self.budget)
        self.change_pool = ChangePool(self, self.handover)
        self.change_proposals = ChangeProposals(self, self.change_pool, self.sync, self.transition)
        self.proposer = Proposer(self, self.transition, self.change_proposals)
        self.timer = ViewTimer(self, self.change_proposals)
        self._restore(durable)

    def _restore(self, durable: DurableState) -> None:
        """Rebuild the in-memory state from the durable state, counting own votes again (A8)."""
        for stored in durable.blocks.values():
            header = self.read_header(stored.header)
            block = authenticate_body(header, stored.header, stored.entries)[0]  # validated before it was stored
            self.block_pool.store(BlockSummary.of(block))
        for digest, signed in durable.proposals.items():
            self.change_proposals.admit(signed)
            self.signatures[digest] = signed.signature
            self.branches.add(digest, signed.proposal)
            self.tally.round(signed.proposal.view).proposals.append(signed)
        for certificate in durable.certificates.values():
            self.tally.add_certificate(certificate)
        for vote in durable.votes.values():
            self.tally.round(vote.view).own[vote.kind] = vote
            completed, _ = self.tally.add_vote(vote)
            if completed is not None:  # a single validator crashed between its vote and the certificate
                self.learn_certificate(completed)
        for known_certificate in (*durable.certificates.values(), durable.finalize_certificate):
            if known_certificate is not None:
                self.rollback_detector.note_all(known_certificate)
        for data in durable.evidence:
            self._note_accused(decode_evidence(data))
            self.emit(Report(data))  # the crash may have come before it was logged

    # --- public interface -------------------------------------------------------------------------

    def start(self, now: Now, requests: Sequence[OperatorRequest] = ()) -> list[Effect]:
        """Return the first effects after a start. Call it once, before any ``step``.

        ``requests`` are the pending operator requests, which take effect before anything is signed.
        """
        self.now = now
        self.started_at = self.recovered_at = now.mono
        self.entered_at = self.progress_at = self.finalized_at = self._resent_at = now.mono
        self._status_at = now.mono + self.config.timing.status  # peers are told when they connect
        self.transition.begin(requests)
        self.rollback_detector.begin()
        self.blocks.announce()
        self._drive()
        return self._flush_effects()

    def step(self, now: Now, event: Event) -> list[Effect]:
        """Process one event and return the effects to carry out, in order (effects.py has the contract)."""
        return self.step_all(now, (event,))

    def step_all(self, now: Now, events: Sequence[Event]) -> list[Effect]:
        """Process a batch of events like ``step``, but run the consensus rules once per run of routine messages."""
        self.now = now
        is_news = False
        for event in events:
            if is_news and not (isinstance(event, PeerMessage) and isinstance(event.message, _ROUTINE_MESSAGES)):
                self._drive()  # so that requests are answered from up-to-date state
                is_news = False
            if self._is_over:
                return self._flush_effects()  # the next replica takes over
            is_news |= self._handle_or_report(event)
        if is_news or (self._deadline is not None and now.mono >= self._deadline):
            self._drive()
        return self._flush_effects()

    def _handle_or_report(self, event: Event) -> bool:
        try:
            return self._handle_event(event)
        except ProtocolError as error:
            if not isinstance(event, PeerMessage):
                self.emit(PeerMisbehaved(self.config.name, error.code, error.fact))
            elif not self._is_of_another_epoch(event.peer, event.message):
                self.emit(PeerMisbehaved(event.peer, error.code, error.fact))
                if isinstance(event.message, _SYNC_RESPONSES):
                    self.requests.fail(event.peer, self.now.mono)
            return True

    @property
    def deadline(self) -> int | None:
        """The monotonic time, in ms, by which to step with ``Tick``; None if no timer is pending."""
        return self._deadline

    @property
    def _is_over(self) -> bool:
        return self.transition.is_over or self.rollback_detector.is_over

    @property
    def may_sign(self) -> bool:
        """Whether this replica may vote: it may cosign, and has not closed its epoch (epochs.md, Y5)."""
        return self.transition.is_open and self.may_cosign

    @property
    def accepts_blocks(self) -> bool:
        """Whether this replica has neither begun to end the epoch (draining) nor closed it (epochs.md, Y4)."""
        return self.transition.appends

    def _is_of_another_epoch(self, peer: str, message: Message) -> bool:
        """Return whether a rejected message may be valid in the sender's epoch or another one (epochs.md, Y13)."""
        status = self.peers.statuses.get(peer)
        epoch = self.membership.epoch
        if (status is not None and status.epoch != epoch) or is_of_later_epoch(message, epoch):
            return True
        return any(is_authored(message, earlier.members, self.config.verify) for earlier in self._earlier)

    def _flush_effects(self) -> list[Effect]:
        out, self._out = self._out, []
        return out

    # --- events: verified before use, so that an invalid message changes no state -----------------

    def _handle_event(self, event: Event) -> bool:
        """Process one event, and return whether the rules must run again.

        Most events need no run: a vote that completes no certificate, or routine Haves and statuses.

        Raises:
            ProtocolError: The event's message broke a rule, and was discarded.
        """
        match event:
            case PeerMessage(peer, message):
                index = self.membership.index_of(peer)
                if index is not None:
                    self.presence.heard(index, self.now.mono)
                if not self.catch_up.admits(message):
                    return False
                may_name_source = self.requests.is_waiting and isinstance(message, _SOURCE_MESSAGES)
                return self._handle_message(peer, message) or may_name_source
            case OwnBlock(block):
                return self.blocks.take_own(block)
            case PeerUp(peer):
                self._greet(peer)
            case PeerDown(peer):
                self._on_peer_down(peer)
            case RefusedAsDuplicate(peer):
                if self.membership.index_of(peer) is not None:
                    self.duplicate_reporters.add(peer)
            case CosignatureMade(cosignature):
                self._on_own_cosignature(cosignature)
            case Tick():
                self.blocks.validate_slice()
            case Drain() | Undrain() | CloseNow() | ApplyChange():
                self.transition.ask(event)
        return True

    def _handle_message(self, peer: str, message: Message) -> bool:  # noqa: C901, PLR0911, PLR0912 - one arm for each message type
        match message:
            case SignedProposal():
                return self._on_proposal(message)
            case Vote():
                return self._on_vote(peer, message)
            case Certificate():
                return self._on_certificate(peer, message)
            case Have(refs):
                return self.blocks.take_haves(peer, refs)
            case BlockBody():
                return self.blocks.take(peer, message)
            case BlockRequest():
                self.blocks.answer(peer, message)
            case CertificateRequest():
                self._answer_certificates(peer, message)
            case RunRequest(height):
                if height <= self.branches.last_final.height:
                    self.emit(Serve(peer, message))
            case FinalizedRun():
                return self.sync.take_run(peer, message)
            case EndingRun():
                return self.transition.take_run(message)
            case NextMembers():
                return self.transition.take_members(message)
            case ChainRequest():
                self.emit(Serve(peer, message))
            case Chain():
                return self.sync.take_chain(peer, message)
            case Cosignature():
                return self._on_cosignature(peer, message)
            case Status():
                return self._on_status(peer, message)
            case RecoveryRequest():
                return self.recovery_protocol.answer(peer, message)
            case RecoveryReply():
                return self.recovery_protocol.take(peer, message)
            case CheckpointMessage(note):
                return self._on_published(note)
            case NoteRequest(size):
                self.checkpoints.answer(peer, size)
            case Announcement(headers):
                return self.blocks.take_announcement(peer, headers)
            case ApprovedChange():
                return self.change_pool.take(peer, message)
            case Readiness():
                return self.change_pool.take_readiness(peer, message)
            case StoredTransitions() | TransitionRequest() | TransitionCheckpoint():
                return self.transition_sync.take(peer, message)
        return False

    # --- proposals, votes and certificates --------------------------------------------------------

    def _on_proposal(self, signed: SignedProposal) -> bool:
        proposal = signed.proposal
        digest = proposal.digest
        leader = self.membership.leader(proposal.view)
        vote = Vote(proposal.epoch, proposal.view, VoteKind.NOTARIZE, digest, leader, signed.signature)
        if not self.tally.is_relevant(vote, self.view) or self.signatures.get(digest) == signed.signature:
            return False
        self.tally.verify_vote(vote)
        round_ = self.tally.round(proposal.view)
        certified = any(certificate.digest == digest for certificate in round_.certificates.values())
        if digest not in self.signatures and (certified or len(round_.proposals) < PROPOSALS_PER_VIEW_MAX):
            self._keep_proposal(round_, signed)
        self.count_vote(vote)
        return True

    def _keep_proposal(self, round_: Round, signed: SignedProposal) -> None:
        """Keep a leader's proposal, unless it names an author or a parent view that cannot exist (A24)."""
        try:
            check_names(signed.proposal, self.membership)
        except AdmissionError as error:
            self._refuse(round_, error)
            return
        self.change_proposals.admit(signed)
        self.learn_proposal(signed.proposal.digest, signed)

    def _on_vote(self, peer: str, vote: Vote) -> bool:
        if vote.epoch == self.membership.epoch and vote.voter == self.index:
            return self._on_own_vote(vote)
        if vote.epoch == self.membership.epoch and vote.view <= self.tally.finalized_view:
            is_stale = vote.view <= self.relay.settled_view  # otherwise it merely arrived after the quorum
            if is_stale and self.finalize_certificate and self.peers.may_answer_stale(peer, self.now.mono):
                self.send(peer, self.finalize_certificate)
            return False
        if not self.tally.is_relevant(vote, self.view) or self.tally.is_known(vote):
            return False
        self.tally.verify_vote(vote)
        return self.count_vote(vote) or vote.kind is VoteKind.NULLIFY

    def _on_own_vote(self, vote: Vote) -> bool:
        """Check a vote in this validator's name for a disk rollback (A20). Own votes count only from the store."""
        if not self.rollback_detector.is_unknown(vote):
            return False
        self.tally.verify_vote(vote)
        self.rollback_detector.note(vote)
        return True

    def _on_certificate(self, peer: str, certificate: Certificate) -> bool:
        if certificate.epoch != self.membership.epoch or certificate.view <= self.tally.finalized_view:
            return False
        round_ = self.tally.rounds.get(certificate.view)  # not created before the signatures are verified
        known = None if round_ is None else round_.certificates.get(certificate.kind)
        is_new = known is None or known.digest != certificate.digest
        if is_new:
            self.tally.verify_certificate(certificate)
            self.catch_up.take(certificate)
        if certificate.kind is VoteKind.FINALIZE:
            self.sync.note_sender(peer, certificate)
        return is_new

    def _answer_certificates(self, peer: str, request: CertificateRequest) -> None:
        if request.epoch != self.membership.epoch:
            return
        if any(view <= self.tally.finalized_view for view in request.views) and self.finalize_certificate is not None:
            self.send(peer, self.finalize_certificate)
        for view in dict.fromkeys(request.views):
            round_ = self.tally.rounds.get(view)
            if round_ is None:
                continue
            for certificate in round_.certificates.values():
                self.send(peer, certificate)
            certified = {certificate.digest for certificate in round_.certificates.values()}
            for signed in round_.proposals:
                if signed.proposal.digest in certified:
                    self.send(peer, signed)

    # --- peers and status -------------------------------------------------------------------------

    def status(self) -> Status:
        """Return this replica's status message."""
        last_final, state = self.branches.last_final, self.branches.state
        return Status(
            self.membership.epoch,
            self.view,
            last_final.view,
            last_final.height,
            state.size,
            self.publication.published_size,
            clock=self.now.wall,
            participation=self._participation(),
        )

    def _participation(self) -> Participation:
        if self.halted is not None or not self.transition.is_open:
            return Participation.CLOSED
        if self.recovery is not None:
            return Participation.LOST
        return Participation.DRAINS if self.transition.is_draining else Participation.VOTES

    def _greet(self, peer: str) -> None:
        self.connected.add(peer)
        self.duplicate_reporters.discard(peer)
        self.blocks.sent.forget(peer)
        self.relay.forget(peer)
        index = self.membership.index_of(peer)
        if index is not None:
            self.presence.heard(index, self.now.mono)
            self.block_pool.forget_haves(index)
            if (vote := self.rollback_detector.highest_of(index)) is not None:
                self.send(peer, vote)  # before the status, which ends the peer's rollback check (A21)
        self.send(peer, self.status())
        self.change_pool.greet(peer)
        self.transition_sync.greet(peer)
        for cosignature in self.handover.lines():
            self.send(peer, cosignature)
        if self._cosignature is not None:
            self.send(peer, self._cosignature)
        if self.recovery is not None:
            self.send(peer, self.recovery_protocol.question())
        if index is not None:
            haves = self.blocks.list_haves()
            if haves:
                self.send(peer, Have(haves))
            if self.index is not None:
                for message in self.unfinalized_messages():
                    self.send(peer, message)

    def _on_peer_down(self, peer: str) -> None:
        self.connected.discard(peer)
        self._greeted_in_epoch.discard(peer)
        self.peers.lost(peer)
        self.requests.fail(peer, self.now.mono)
        index = self.membership.index_of(peer)
        if index is not None:
            self.presence.lost(index, self.now.mono)

    def _on_status(self, peer: str, status: Status) -> bool:
        epoch, before = self.membership.epoch, self.peers.statuses.get(peer)
        is_news = before is None or status.height > self.branches.last_final.height
        self.peers.heard(peer, status)
        index = self.membership.index_of(peer)
        if index is not None:
            participation = (
                status.participation if status.epoch == epoch else Participation.CLOSED
            )  # it votes in another epoch
            is_closed = participation is Participation.CLOSED and status.epoch >= epoch
            is_news |= not self.clocks.is_backed(self.now)  # a cosignature may wait for this clock (O7)
            self.clocks.heard(index, status.clock, self.now)
            is_news |= self.presence.set_participation(index, participation) | self.transition.heard(
                index, is_closed=is_closed
            )
            is_news |= self.timer.note_height(index, status.height)
        if status.epoch != epoch:
            return is_news
        if index is not None:
            is_news |= self.rollback_detector.heard(index)
        if epoch > 1 and peer not in self._greeted_in_epoch:
            self._greeted_in_epoch.add(peer)
            self._greet(peer)  # it ignored the earlier greeting, which was for another epoch (epochs.md, Y13)
        if status.finalized_view < self.relay.settled_view and self.finalize_certificate is not None:
            self.send(peer, self.finalize_certificate)
        is_news |= self.checkpoints.heard(peer, status)
        lacks_views = (
            status.finalized_view == self.branches.last_final.view
            and max(status.view, status.finalized_view + 1) < self.view
        )
        if lacks_views and self.peers.may_answer_stale(peer, self.now.mono):
            for round_ in self.tally.rounds.values():
                for certificate in round_.certificates.values():
                    self.send(peer, certificate)
        return is_news

    def _on_published(self, note: bytes) -> bool:
        """Verify and count the cosignatures of a peer's published checkpoint."""
        is_news = False
        for cosignature in self.config.cosigners.read_note(note):
            is_news |= self.publication.add(cosignature)
        return is_news

    def _on_cosignature(self, peer: str, cosignature: Cosignature) -> bool:
        if cosignature.epoch == self.membership.epoch:
            self.relay.cosigned(peer, cosignature.size)
        is_news = self.handover.add(cosignature)
        if cosignature.epoch != self.membership.epoch:
            return is_news
        return self.checkpoints.take(peer, cosignature) or is_news

    def _on_own_cosignature(self, cosignature: Cosignature) -> None:
        self.handover.add(cosignature)
        if cosignature.epoch == self.membership.epoch:
            self._cosignature = cosignature
            self.publication.add(cosignature, made_here=True)
        self.broadcast(cosignature, Audience.MEMBERS)

    # --- periodic work ----------------------------------------------------------------------------

    def _send_periodic(self) -> None:
        """Send status messages and repeated cosignatures (proofs of life) when they are due."""
        now, timing = self.now.mono, self.config.timing
        if now >= self._status_at:
            self._status_at = now + timing.status
            self.broadcast(self.status(), Audience.MEMBERS)
            if not self.catch_up.is_active:
                self.blocks.repeat_haves()
            if self.recovery is not None:
                self.broadcast(self.recovery_protocol.question())
        self.wake_at(self._status_at)
        self.change_pool.send_due()
        self.transition_sync.announce()
        self.checkpoints.cosign_heartbeat()
        if self.recovery is not None:
            self.recovery_protocol.report_tip()

    # --- recording verified data ------------------------------------------------------------------

    def count_vote(self, vote: Vote) -> bool:
        """Count a verified or own vote, and return whether it completes a certificate."""
        self.rollback_detector.note(vote)
        self.timer.note_voters(vote.view, [vote.voter])
        certificate, evidence = self.tally.add_vote(vote)
        if evidence is not None:
            self.accuse(evidence)
        if certificate is not None:
            self.learn_certificate(certificate)
        return certificate is not None

    def learn_certificate(self, certificate: Certificate) -> None:
        """Record a verified certificate; if it is new, persist and forward it (A7)."""
        is_final = certificate.kind is VoteKind.FINALIZE
        if certificate.view <= self.tally.finalized_view:
            return
        self.rollback_detector.note_all(certificate)
        self.timer.note_voters(certificate.view, certificate.signers)
        for evidence in self.tally.evidence_in(certificate):
            self.accuse(evidence)
        is_new, contradiction = self.tally.add_certificate(certificate)
        if contradiction is not None:
            self.halt("AGREE-01", f"view {certificate.view} has {contradiction}: more than f validators are faulty")
        if not is_new:
            return
        best = self.finalize_certificate
        if is_final and (best is None or certificate.view > best.view):
            self.finalize_certificate = certificate
        if certificate.kind is VoteKind.NULLIFY:
            self.blocks.blame_authors(certificate.view)
        self.transition.on_certificate(certificate)
        self._save_proposal(certificate.view, certificate.digest)
        self.persist(SavedCertificate(certificate))
        self.relay.on_certificate(certificate)

    def learn_proposal(self, digest: bytes, signed: SignedProposal) -> None:
        """Record a proposal with its leader's verified signature."""
        self.signatures[digest] = signed.signature
        self.branches.add(digest, signed.proposal)
        round_ = self.tally.round(signed.proposal.view)
        round_.proposals.append(signed)
        if any(certificate.digest == digest for certificate in round_.certificates.values()):
            self._save_proposal(round_.view, digest)

    def _save_proposal(self, view: int, digest: bytes) -> None:
        """Persist a certified proposal, so that the next leader can build on it even if all validators crash."""
        signed = self.tally.read(view).find_proposal(digest)
        if signed is not None and digest not in self._saved:
            self._saved.add(digest)
            self.persist(SavedProposal(signed))

    # --- the rules, in order ----------------------------------------------------------------------

    def _drive(self) -> None:
        self._deadline = self.now.mono if self.validation.has_work else None
        self.requests.begin(self.now.mono)
        if self.catch_up.is_active:
            self.timer.stop()
        elif self.blocks.has_new_blocks:
            self.blocks.announce()
        if self.halted is None:
            while (
                self.rollback_detector.stop_on_rollback()
                or self.rollback_detector.stop_listening()
                or self.catch_up.release()
                or self._enter_view()
                or self.recovery_protocol.end()
                or self._execute()
                or self.change_proposals.decide()
                or self.transition.cross()
                or self._execute_decided()
                or (not self.rollback_detector.is_listening and self._vote())
                or self.transition.close()
            ):
                if self._is_over:
                    self._deadline = None
                    return
            self.checkpoints.publish()
            self.handover.publish()
        self.relay.send_due()  # including the certificate that caused a halt
        if self.halted is None:
            self._resend()
            self._send_periodic()
            if not self.catch_up.is_active:
                self._follow_current_views()
            self._request_missing()

    def _follow_current_views(self) -> None:
        """Do the upkeep that is of no use in catch-up mode."""
        self.wake_at(self.block_pool.next_pardon(self.now.mono))
        self.wake_at(self.budget.next_due())
        self.change_pool.report_readiness()
        self.blocks.drop_unneeded()

    def _request_missing(self) -> None:
        """Declare all missing data to the request scheduler, and send the requests that are due (A23)."""
        self.sync.want_missing(self.transition.describe_ending(), self.signatures)
        self.checkpoints.want_missed()
        self.transition_sync.want_missing()
        self.download.want_open()
        if not self.catch_up.is_active:
            self.block_fetcher.want_missing()
        self._out += self.requests.send_due()
        while self.download.want_next():
            self._out += self.requests.send_due()
        self.wake_at(self.requests.deadline)

    def _vote(self) -> bool:
        if self.index is None or self.catch_up.is_active:
            return False
        return self._sign_finalize() or self._propose() or self._sign_notarize() or self._sign_nullify()

    def _enter_view(self) -> bool:
        """Enter the view after the highest one with a certificate (A6)."""
        view = self.tally.highest_certified_view + 1
        if view <= self.view:
            return False
        self.timer.leave_view()
        self.view = view
        self.entered_at = self.progress_at = self.now.mono
        return True

    def _sign(self, kind: VoteKind, view: int, digest: bytes) -> Vote:
        """Sign a vote, asserting the voting rules that the callers checked (A1-A5, A10).

        No other method signs votes.
        """
        assert self.may_sign
        assert self.index is not None
        assert self.config.sign_vote is not None
        round_ = self.tally.round(view)  # asserts A5
        assert view > self.closed, "this validator may have voted in this view before it lost its state (A10)"
        assert kind not in round_.own, "this vote is already signed: it must be resent, never signed again"
        assert kind is not VoteKind.NOTARIZE or round_.may_notarize(digest)
        assert kind is not VoteKind.FINALIZE or round_.may_finalize()
        assert kind is not VoteKind.NULLIFY or round_.may_nullify()
        epoch = self.membership.epoch
        message = vote_bytes(self.membership.genesis_hash, epoch, view, kind, digest)
        vote = Vote(epoch, view, kind, digest, self.index, self.config.sign_vote(message))
        round_.own[kind] = vote
        self.rollback_detector.signed(vote)
        if kind is VoteKind.NOTARIZE:
            self.catch_up.notarized_view = view
        return vote

    def _cast(self, vote: Vote, *records: Record) -> None:
        """Make a vote durable, then send and count it (A8)."""
        self.persist(*records, OwnVote(vote))
        self.broadcast(vote)
        self.count_vote(vote)

    def _sign_finalize(self) -> bool:
        """Vote to finalize a notarized view that this validator has not nullified, even without notarizing it (A3)."""
        if not self.may_sign:
            return False
        for view, round_ in sorted(self.tally.rounds.items()):
            is_done = view <= self.closed or VoteKind.FINALIZE in round_.own or VoteKind.NULLIFY in round_.certificates
            if is_done or not round_.may_finalize():
                continue
            self._cast(self._sign(VoteKind.FINALIZE, view, round_.certificates[VoteKind.NOTARIZE].digest))
            return True
        return False

    def _sign_notarize(self) -> bool:
        """Vote to notarize the first valid proposal of the current view (A2)."""
        round_ = self.tally.read(self.view)
        if not self.may_sign or VoteKind.NOTARIZE in round_.own:
            return False
        for signed in round_.proposals:
            digest = signed.proposal.digest
            if digest in round_.refused or not round_.may_notarize(digest):
                continue
            if signed.proposal.advance and not self.transition.appends:
                round_.expired = True  # not misbehaviour: the leader may not be draining yet (epochs.md, Y4)
                continue
            try:
                if signed.support is None:
                    is_valid = self._validate(digest, signed.proposal) is not None
                else:
                    is_valid = self.change_proposals.may_notarize(signed.proposal, signed.support)
            except AdmissionError as error:
                round_.refused.add(digest)
                self._refuse(round_, error)
                continue
            if is_valid:
                self._saved.add(digest)
                self._cast(self._sign(VoteKind.NOTARIZE, self.view, digest), SavedProposal(signed))
                return True
        return False

    def _refuse(self, round_: Round, error: AdmissionError) -> None:
        """Reject an invalid proposal: report its leader, and expire the view without waiting for the timer."""
        round_.expired = True
        leader = self.validator_name(self.membership.leader(round_.view))
        self.emit(PeerMisbehaved(leader, error.code, error.fact))

    def _validate(self, digest: bytes, proposal: Proposal) -> HeightPlan | None:
        """Return the proposal's execution result if it may be notarized, or None while data is missing (A2).

        Raises:
            AdmissionError: The proposal is invalid, whatever else arrives.
        """
        if not self._is_justified(proposal):
            return None
        clock = self.clocks.common(self.now)
        if self.branches.is_ahead(proposal, clock):
            return None  # a wrong clock on either side costs one view at most
        if proposal.time < clock - CLOCK_SKEW_MS_MAX - min(self.view_time(), WAY_MS_MAX):
            round_ = self.tally.round(proposal.view)
            round_.refused.add(digest)
            round_.expired = True  # too old, but not misbehaviour: it may have been delayed in transit
            return None
        return self.branches.evaluate(digest)

    def _is_justified(self, proposal: Proposal) -> bool:
        """Return whether the proposal's parent is certified and every skipped view is nullified (A2)."""
        last_final = self.branches.last_final
        parent = proposal.parent_view
        if parent < last_final.view:
            raise AdmissionError("PROPOSAL-06", f"the parent is below the finalized view {last_final.view}")
        if parent == last_final.view and proposal.parent_digest != last_final.digest:
            raise AdmissionError("PROPOSAL-07", "the parent is not the finalized proposal of its view")
        lacking: list[int] = []
        if parent > last_final.view:
            certificate = self.tally.read(parent).parent_certificate
            if certificate is None:
                lacking.append(parent)
            elif certificate.digest != proposal.parent_digest:
                raise AdmissionError("PROPOSAL-07", "the parent is not the certified proposal of its view")
        skipped = range(parent + 1, proposal.view)
        unproven = (view for view in skipped if not self.tally.is_nullified(view))
        leader = self.validator_name(self.membership.leader(proposal.view))
        return not self.sync.want_views(chain(lacking, unproven), leader)

    def _propose(self) -> bool:
        """Propose a height if this validator leads the view; its signature is its notarize vote (A17)."""
        round_ = self.tally.read(self.view)
        if not self.may_sign or self.membership.leader(self.view) != self.index:
            return False
        if VoteKind.NOTARIZE in round_.own or VoteKind.NULLIFY in round_.own:
            return False
        draft = self.proposer.draft()
        if draft is None:
            return False
        proposal, support = draft
        digest = proposal.digest
        vote = self._sign(VoteKind.NOTARIZE, proposal.view, digest)
        signed = SignedProposal(proposal, vote.signature, support)
        self.learn_proposal(digest, signed)
        self._saved.add(digest)
        self.persist(SavedProposal(signed), OwnVote(vote))
        self.broadcast(signed, Audience.MEMBERS)
        self.count_vote(vote)
        return True

    # --- timers -----------------------------------------------------------------------------------

    def has_work(self) -> bool:
        """Return whether to run the view timer: for pending heights, f+1 nullify votes or a recovering peer (A12)."""
        if self._has_heights_to_finish() or self.recovery_protocol.is_awaited:
            return True
        nullify = self.tally.read(self.view).votes[VoteKind.NULLIFY]
        return len(nullify) > self.membership.faults

    def _has_heights_to_finish(self) -> bool:
        """Return whether validators store new blocks (unless the epoch ends, Y4) or a view is unfinished (A12)."""
        if any(round_.is_unfinished for round_ in self.tally.rounds.values()):
            return True
        if self.change_proposals.is_height_due:
            return True
        return (
            self.block_pool.has_work(self.branches.tip, self.now.mono, self.budget.is_due)
            if self.transition.appends
            else self.transition.is_height_due
        )

    def is_height_due(self) -> bool:
        """Return whether an empty height is due: after many nullified views (A12), or to end the epoch (Y4, RC5)."""
        ends_epoch = self.transition.is_height_due or self.change_proposals.is_height_due
        return self.view > self.branches.last_final.view + VIEWS_GIVEN_UP_MAX or ends_epoch

    def view_time(self) -> int:
        """Return the current view's timeout (A6)."""
        return self.timer.timeout

    def _sign_nullify(self) -> bool:
        """Vote to nullify the view if its timer has ended, or its leader has nullified it or is absent (A4, A6)."""
        round_ = self.tally.read(self.view)
        if not self.may_sign or VoteKind.NULLIFY in round_.own or not round_.may_nullify():
            return False
        if not self.has_work():
            self.timer.stop()
            return False
        is_idle = not self._has_heights_to_finish() and not self.is_height_due()  # others wait for the view to pass
        if not self.timer.is_over(round_, is_idle=is_idle):
            return False
        self._cast(self._sign(VoteKind.NULLIFY, self.view, NO_DIGEST))
        return True

    # --- finality ---------------------------------------------------------------------------------

    def _execute(self) -> bool:
        """Append the finalized heights that extend the local log, as far as their blocks are available."""
        try:
            path = self.final_path()
            moved = False
            for digest in path:
                plan = self.branches.evaluate(digest)
                if plan is None:
                    return moved
                self._finalize(digest)
                moved = True
        except AdmissionError as error:
            self.halt("AGREE-02", f"a quorum finalized an invalid proposal: {error}")
            return False
        return moved

    def _execute_decided(self) -> bool:
        """Append the available heights below the epoch's decided tip while later blocks are missing (Y13).

        The download stays a limited distance ahead of the executed heights, so it might never reach the tip otherwise.
        """
        path = self.transition.wanted()
        if len(path) < 2 or not self.branches.is_executed(path[0]) or self.branches.is_executed(path[-1]):
            return False
        for digest in list(takewhile(self.branches.is_executed, path)):
            self._finalize(digest)
        return True

    def final_path(self) -> list[bytes]:
        """Return the digests of finalized but unexecuted heights, up to the highest whose ancestors are known (A18)."""
        anchor, best = self.sync.backfill.next_anchor, self.finalize_certificate
        if anchor is None and (best is None or best.view <= self.tally.finalized_view):
            return []
        finals = [certificate.digest for certificate in self.tally.finals]
        path = self.branches.first_path([*finals, *([anchor.digest] if anchor else [])])
        ends_epoch = bool(path) and self.branches.proposals[path[-1]].change is not None
        return path[:-1] if ends_epoch else path  # the epoch transition appends a reconfiguration (RC6)

    def _finalize(self, digest: bytes) -> None:
        record, plan = self.final_height(digest)
        proposal, blocks = record.proposal, record.blocks
        lost: list[Ref] = []
        for author, tip in plan.tips:
            lost += self.block_pool.finalize(author, tip)
            if author == self.config.name:
                self.checkpoints.deferred.awaited = plan.state.size
        self.persist(record, *([DroppedBlocks(tuple(lost))] if lost else []))
        self.tally.prune(proposal.view)
        self.signatures = {d: s for d, s in self.signatures.items() if d in self.branches.proposals}
        self._saved &= self.branches.proposals.keys()
        self.progress_at = self.finalized_at = self.now.mono
        self.timer.finalized(proposal.view)
        self.transition.finalized(proposal)
        self.change_proposals.finalized(proposal)
        self.sync.backfill.drop_finalized(self.branches.last_final)
        state = plan.state
        self.emit(HeightFinalized(state.height, state.size, state.root, proposal.time, blocks))
        self.publication.executed(state.size, state.root)
        if not self.catch_up.is_active:  # otherwise the stored blocks are final, and a later checkpoint covers this one
            self.blocks.announce()
            self.checkpoints.cosign(state, proposal.time)

    # --- resending ----------------------------------------------------------------------------------

    def _resend(self) -> None:
        """Rebroadcast all unfinalized messages after a standstill (A7)."""
        if self.index is None or not (self.catch_up.is_active or self.has_work()):
            self._resent_at = self.now.mono
            return
        timing = self.config.timing
        due = max(self.progress_at, self._resent_at) + timing.standstill
        if self.now.mono < due:
            self.wake_at(due)
            return
        self._resent_at = self.now.mono
        for message in self.unfinalized_messages():
            self.broadcast(message)
        self.wake_at(self.now.mono + timing.standstill)

    def unfinalized_messages(self) -> list[Message]:
        """Return the latest finalize certificate and the proposals, certificates and own votes of unfinalized views."""
        latest: list[Message] = [] if self.finalize_certificate is None else [self.finalize_certificate]
        return latest + [message for _, round_ in sorted(self.tally.rounds.items()) for message in round_.to_resend()]
