"""One simulated member: a real ``Replica``, a disk that is a ``DurableState``, and the outbox between them."""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from hashlib import sha256

from glasslog.consensus.config import ReplicaConfig, Timing
from glasslog.consensus.durable_state import DurableState, Epoch
from glasslog.consensus.effects import (
    Effect,
    EpochBegun,
    FinalHeight,
    HeldBlock,
    OperatorRequest,
    PeerMessage,
    Record,
    SavedCertificate,
)
from glasslog.consensus.messages import (
    ApprovedChange,
    BlockBody,
    Certificate,
    Chain,
    EndingRun,
    FinalizedRun,
    Message,
    NextMembers,
    Proposal,
    VoteKind,
)
from glasslog.consensus.replica import Replica
from glasslog.ledger.block_body import Block
from system.simulation.suite import CheapNotes, Network, verify

RUN_MAX = 3  # few, so that whoever lags needs several runs, while the others go on
BRIDGED_MAX = 12  # heights without a certificate of their own that a run leads over: over more one asks downwards
CHAIN_MAX = 8  # few again
BACKLOG_MAX = 1_024


@dataclass
class Disk:
    """Everything that survives a crash: what a replica boots from, and the archive it serves others from."""

    durable: DurableState
    bodies: dict[bytes, HeldBlock] = field(default_factory=dict[bytes, HeldBlock])
    heights: list[Proposal] = field(default_factory=list[Proposal])
    finals: dict[bytes, Certificate] = field(default_factory=dict[bytes, Certificate])
    endings: dict[int, EpochBegun] = field(default_factory=dict[int, EpochBegun])  # by the height of the tip
    generation: int = 0  # number of synced writes (S6)
    approved: dict[bytes, ApprovedChange] = field(default_factory=dict[bytes, ApprovedChange])  # by their terms (RC2)

    def apply(self, record: Record) -> None:
        self.durable.apply(record)
        match record:
            case HeldBlock():
                self.bodies[record.ref.hash] = record
            case FinalHeight():
                self.heights.append(record.proposal)
            case EpochBegun(made_final):
                self.heights += [*(height.proposal for height in made_final), record.proposal]
                self.endings[record.proposal.height - 1] = record
            case SavedCertificate(certificate) if certificate.kind is VoteKind.FINALIZE:
                self.finals[certificate.digest] = certificate
            case _:
                pass

    def copy(self) -> Disk:
        kept = dict(self.bodies), list(self.heights), dict(self.finals), dict(self.endings)
        return Disk(copy_durable(self.durable), *kept, self.generation, dict(self.approved))

    def serve_blocks(self, first_seq: int, last_hash: bytes, blocks: dict[bytes, Block]) -> list[BlockBody]:
        """The stored blocks on the chain that ends in ``last_hash``, oldest first."""
        found = list[BlockBody]()
        while (held := self.bodies.get(last_hash)) is not None and held.ref.seq >= first_seq:
            found.append(BlockBody(held.header, held.entries))
            last_hash = blocks[last_hash].header.prev
        return found[::-1]

    def serve_run(self, height: int, limit: int | None = None) -> list[Message]:
        """Few heights from this one on, up to one that has a certificate of its own; more where none of the few has.

        A run ends with its epoch: then the change stands for the certificate, and the next members follow (Y13).
        ``limit`` replaces the simulator's small limits on the length of a run.
        """
        run_max, bridged_max = limit or RUN_MAX, limit or BRIDGED_MAX
        run = list[Proposal]()
        tip = min((at for at in self.endings if at >= height - 1), default=len(self.heights))
        for proposal in self.heights[height - 1 : min(height - 1 + bridged_max, tip)]:
            if len(run) >= run_max and run[-1].digest in self.finals:
                break
            run.append(proposal)
        while run and run[-1].digest not in self.finals:
            run.pop()
        if run:
            return [FinalizedRun(tuple(run), self.finals[run[-1].digest])]
        if tip not in self.endings:
            return []
        ending = self.endings[tip]
        last = EndingRun(tuple(self.heights[min(height, tip) - 1 : tip][-bridged_max:]), ending.decision)
        return [last, NextMembers(ending.members.epoch, ending.members.leaves())]

    def serve_chain(self, epoch: int, view: int, digest: bytes, limit: int | None = None) -> Chain | None:
        """The heights that end in the one of this view and digest; None where that is not final here."""
        at = bisect_left(self.heights, (epoch, view), key=lambda proposal: (proposal.epoch, proposal.view))
        if at == len(self.heights) or self.heights[at].digest != digest:
            return None
        return Chain(tuple(self.heights[max(0, at + 1 - (limit or CHAIN_MAX)) : at + 1]))


@cache
def _fresh(genesis: tuple[bytes, ...]) -> DurableState:
    return DurableState.fresh(genesis)


def fresh_disk(network: Network) -> Disk:
    """The disk of a member that has seen nothing but the genesis leaves."""
    durable = copy_durable(_fresh(network.genesis))
    durable.epochs = (Epoch(network.membership, network.membership.version),)
    durable.paid_until.update(network.paid_until)
    return Disk(durable)


def member_of(seat: str) -> str:
    """The member that sits there: twins are two seats of one member."""
    return seat.rstrip("'")


def copy_durable(durable: DurableState) -> DurableState:
    return replace(
        durable,
        frontier=dict(durable.frontier),
        paid_until=dict(durable.paid_until),
        votes=dict(durable.votes),
        proposals=dict(durable.proposals),
        certificates=dict(durable.certificates),
        blocks=dict(durable.blocks),
        evidence=list(durable.evidence),
        handover=dict(durable.handover),
        earlier_handovers=dict(durable.earlier_handovers),
    )


@dataclass
class Node:
    """A member between crashes. ``life`` counts its starts, so that what was meant for an earlier one is dropped.

    A twin has its member's name with a prime: the same keys, another disk.
    """

    name: str
    network: Network
    notes: CheapNotes
    timing: Timing
    disk: Disk
    make_replica: Callable[[ReplicaConfig, DurableState], Replica]
    sign_vote: Callable[[bytes], bytes]
    skew: int = 0  # of the wall clock
    rate: int = 1_000  # of the monotonic clock, per thousand
    mark: int | None = 0  # the high-water mark, outside the disk: the generation of the last synced write (S6)
    life: int = 0
    alive: bool = False
    booted_at: int = 0
    replica: Replica = field(init=False)
    outbox: deque[Effect] = field(default_factory=deque[Effect])
    in_sync: list[Effect] | None = None  # the batch that is being made durable
    tick_at: int | None = None
    slow_until: int = 0  # until when the disk is slow
    full_until: int = 0  # and until when it is full
    backlog: list[Callable[[], None]] | None = None  # what waits while the node is stopped
    inbox: list[PeerMessage] = field(default_factory=list[PeerMessage])  # what waits while it is busy
    peers: set[str] = field(default_factory=set[str])
    notes_before: CheapNotes | None = None
    detects_rollback: bool = False
    wishes: list[OperatorRequest] = field(
        default_factory=list[OperatorRequest]
    )  # what a person asked for and is not done yet

    @property
    def member(self) -> str:
        return member_of(self.name)

    @property
    def index(self) -> int | None:
        names = self.network.validators
        return names.index(self.member) if self.member in names else None

    def boot(self, now: int) -> None:
        """Start from the disk alone."""
        self.life += 1
        self.alive, self.booted_at = True, now
        if self.is_lost:
            self.disk.durable.lost = True
            self.disk.generation = max(self.disk.generation, self.mark or 0)
        self.outbox.clear()
        self.in_sync = self.tick_at = None
        self.peers.clear()
        self.begin_epoch()

    def begin_epoch(self) -> None:
        """Make a replica from the disk alone, for the epoch that the disk is in."""
        start = f"{self.name} {self.life}" + " in the next epoch" * (len(self.disk.durable.epochs) - 1)
        config = ReplicaConfig(
            self.member,
            verify,
            self.notes,
            None if self.index is None else self.sign_vote,
            sha256(start.encode()).digest()[:16],
            self.timing,
            self.notes_before,
            self.detects_rollback,
        )
        self.replica = self.make_replica(config, copy_durable(self.disk.durable))

    def crash(self) -> None:
        """Lose everything that is not on the disk."""
        self.alive = False
        self.inbox.clear()
        self.outbox.clear()
        self.in_sync = self.backlog = None

    @property
    def is_lost(self) -> bool:
        """Whether the disk is older than it was, as far as anybody can tell (S7)."""
        return self.mark is None or self.disk.generation < self.mark or self.disk.durable.lost

    def persist(self, records: Sequence[Record]) -> None:
        """One synced write, and then the mark, unless state is lost: another old copy must not pass (S7)."""
        for record in records:
            self.disk.apply(record)
        self.disk.generation += 1
        if not self.disk.durable.lost:
            self.mark = self.disk.generation

    @property
    def is_full(self) -> bool:
        """Whether so much waits for a stopped node that its peers' queues are full."""
        return self.backlog is not None and len(self.backlog) >= BACKLOG_MAX
