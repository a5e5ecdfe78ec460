"""The state and output buffer that all components of a consensus replica share.

``Replica`` extends ``ReplicaState`` with the voting rules. Its components, such as sync, recovery and checkpoint
publishing, depend on this class instead of ``Replica``, so that imports run one way.
"""

from __future__ import annotations

from abc import ABC, abstractmethod

from glasslog.consensus.block_pool import BlockPool, Support
from glasslog.consensus.block_validation import ValidationQueue
from glasslog.consensus.config import ReplicaConfig
from glasslog.consensus.cosigning import CosignaturePool
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.effects import (
    Audience,
    Broadcast,
    Effect,
    EvidenceFound,
    FinalHeight,
    Halt,
    Now,
    Persist,
    Record,
    Report,
    Send,
)
from glasslog.consensus.equivocation_evidence import Evidence, Fault
from glasslog.consensus.messages import BlockRequest, Certificate, Message, Status
from glasslog.consensus.peer_state import Clocks, PeerTracker, Presence, RecoveryReplies
from glasslog.consensus.proposal_tree import ProposalTree
from glasslog.consensus.request_scheduler import RequestScheduler
from glasslog.consensus.vote_tally import Tally
from glasslog.errors import AdmissionError
from glasslog.ledger.block import Header, Ref
from glasslog.ledger.ledger import HeightPlan, LedgerState
from glasslog.limits import BLOCK_BYTES_MAX, FORK_SIBLINGS_MAX


class ReplicaState(ABC):
    """A replica's view of the log and its peers, and the effects that the current step has produced."""

    def __init__(self, config: ReplicaConfig, durable: DurableState) -> None:
        self.config = config
        self.genesis, self.membership = durable.founded, durable.epoch.members
        self.index = None if config.sign_vote is None else self.membership.index_of(config.name)
        quorum, some = self.membership.quorum, self.membership.faults + 1
        self.block_pool = BlockPool(Support(quorum, some, config.timing.have_wait, config.timing.without_haves))
        self.validation = ValidationQueue(self.membership)
        last = durable.last_final
        state = LedgerState(last.height, last.time, durable.edge, dict(durable.frontier), dict(durable.paid_until))
        self.branches = ProposalTree(self.membership, self.block_pool, durable.last_final, state)
        self.tally = Tally(self.membership, config.verify, durable.last_final.view)
        self.finalize_certificate: Certificate | None = durable.finalize_certificate
        self.publication = CosignaturePool(
            self.membership, self.index, config.cosigners, durable.intent, durable.published
        )
        self.publication.executed(state.size, state.root)
        self.publication.begun = durable.epoch.size
        self.peers = PeerTracker(config.timing)
        self.clocks = Clocks(self.membership.faults)
        self.recovery = RecoveryReplies(config.boot_nonce, quorum, self.membership.faults) if durable.lost else None
        self.closed = durable.closed
        self.duplicate_reporters: set[str] = set()  # validators that are connected to another process with our keys
        self.halted: Halt | None = None
        self.connected: set[str] = set()
        self.requests = RequestScheduler(self.membership, config.timing, self.connected)
        self.accused: set[tuple[str, str, int]] = set()
        self.presence = Presence(config.timing.inactive)
        self.view = 0
        self.now = Now(0, 0)
        self.started_at = 0
        self.entered_at = 0  # when the current view began
        self.progress_at = 0
        self.finalized_at = 0
        self.recovered_at = 0
        self._deadline: int | None = None
        self._out: list[Effect] = []

    @property
    def may_cosign(self) -> bool:
        """Whether this replica may cosign: it is a validator, not halted or recovering (A10), and no duplicate node."""
        is_alone = len(self.duplicate_reporters) <= self.membership.faults  # f Byzantine peers cannot silence it
        return self.index is not None and self.halted is None and self.recovery is None and is_alone

    @property
    def height_time(self) -> int:
        """The time that a height would have if it were proposed now, on the last finalized one."""
        return max(self.clocks.common(self.now), self.branches.last_final.time + 1)

    def emit(self, effect: Effect) -> None:
        """Append an effect to the current step's output."""
        self._out.append(effect)

    def persist(self, *records: Record) -> None:
        """Append records that must be durable before any later effect."""
        self.emit(Persist(records))

    def send(self, peer: str, message: Message) -> None:
        """Send to one member."""
        self.emit(Send(peer, message))

    def broadcast(self, message: Message, audience: Audience = Audience.VALIDATORS) -> None:
        """Send a message to all validators or all members."""
        self.emit(Broadcast(audience, message))

    def wake_at(self, mono: int | None) -> None:
        """Request a step no later than this monotonic time."""
        if mono is not None and (self._deadline is None or mono < self._deadline):
            self._deadline = mono

    def validator_name(self, index: int) -> str:
        """Return a validator's member name."""
        return self.membership.validators[index].name

    def halt(self, code: str, fact: str) -> None:
        """Stop signing permanently, after a safety violation caused by more than f faulty validators or by a bug."""
        if self.halted is None:
            self.halted = Halt(code, fact)
            self.emit(self.halted)
            self.broadcast(self.status(), Audience.MEMBERS)

    def read_header(self, leaf: bytes) -> Header:
        """Return an admitted author's block header; raises as ``block.verify_header``."""
        return self.membership.read_header(leaf, self.config.verify)

    def find_unstored_blocks(self, first_seq: int, last: Ref) -> BlockRequest | None:
        """Return the unfinalized blocks from number *first_seq* to *last* that are not stored, if there are any."""
        try:
            return self.block_pool.missing_from(max(first_seq, self.branches.tip(last.author).seq + 1), last)
        except AdmissionError:
            return None  # the chain can never link, and is rejected where it is used

    def find_missing_blocks(self, first_seq: int, last: Ref) -> BlockRequest | None:
        """Return the request for those unstored blocks, except the last ones if they are waiting for validation."""
        while (request := self.find_unstored_blocks(first_seq, last)) is not None:
            if Ref(last.author, request.last_seq, request.last_hash) not in self.validation:
                return request if self.validation.has_room(last.author, request.first_seq) else None
            queued = self.validation.find(last.author, request.last_hash)
            if queued is None:
                return None  # it is invalid
            last = Ref(last.author, request.last_seq - 1, queued.header.prev)
        return None

    def block_bytes_max(self, author: str) -> int:
        """Return the size of the largest block that an author's quota allows."""
        member = self.membership.member(author)
        return BLOCK_BYTES_MAX if member is None else min(member.quota_bytes, BLOCK_BYTES_MAX)

    def needs_name(self, ref: Ref) -> bool:
        """Return whether a block is accepted only if a proposal needs it (A9).

        That applies to a third fork. It also applies while a provably faulty author has a block waiting for
        validation, or that author could keep its queue busy with blocks that nobody needs.
        """
        queued = self.validation.refs(ref.author)
        if queued and (ref.author in self.block_pool.forked or self.validation.has_invalid(ref.author)):
            return True
        return len(self.block_pool.siblings(ref)) + sum(other.seq == ref.seq for other in queued) >= FORK_SIBLINGS_MAX

    def accuse(self, evidence: Evidence) -> bool:
        """Persist and report evidence, once per accused, fault and epoch (A14). Return whether it is new."""
        if not self._note_accused(evidence):
            return False
        data = evidence.encode()
        self.persist(EvidenceFound(data))
        self.emit(Report(data))
        return True

    def _note_accused(self, evidence: Evidence) -> bool:
        key = (evidence.accused, evidence.fault.value, evidence.epoch)
        if key in self.accused:
            return False
        self.accused.add(key)
        if evidence.fault is Fault.AUTHOR_FORK and evidence.epoch == self.membership.epoch:
            self.block_pool.forked.add(evidence.accused)
        return True

    def final_height(self, digest: bytes) -> tuple[FinalHeight, HeightPlan]:
        """Finalize the next height, and return its state changes as one record (A8)."""
        proposal, first = self.branches.proposals[digest], self.branches.state.size
        plan = self.branches.finalize(digest)
        blocks = tuple(block.ref for block in plan.blocks)
        leaves = tuple(block.count + 1 for block in plan.blocks)
        record = FinalHeight(
            proposal,
            digest,
            first,
            blocks,
            leaves,
            plan.ending,
            plan.tips,
            plan.tiles,
            plan.state.edge,
            paid_until=plan.paid_until,
        )
        return record, plan

    # --- defined by ``Replica``, because they need its components ---------------------------------

    @property
    @abstractmethod
    def may_sign(self) -> bool:
        """Whether this replica may vote."""

    @property
    @abstractmethod
    def accepts_blocks(self) -> bool:
        """Whether this replica has neither begun to end the epoch (draining) nor closed it."""

    @abstractmethod
    def status(self) -> Status:
        """Return this replica's status message."""

    @abstractmethod
    def has_work(self) -> bool:
        """Return whether the view timer has to run."""

    @abstractmethod
    def is_height_due(self) -> bool:
        """Return whether a height is needed even if it has no blocks."""

    @abstractmethod
    def view_time(self) -> int:
        """Return the current view's timeout."""

    @abstractmethod
    def final_path(self) -> list[bytes]:
        """Return the digests of the heights that are final but not yet executed."""

    @abstractmethod
    def learn_certificate(self, certificate: Certificate) -> None:
        """Record a verified certificate."""
