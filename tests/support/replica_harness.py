"""A replica on a bench: one situation each, every effect recorded, its disk in memory."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from glasslog.consensus.config import ReplicaConfig, Timing
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.effects import (
    Broadcast,
    Effect,
    Event,
    Now,
    OperatorRequest,
    OwnVote,
    PeerMessage,
    PeerUp,
    Persist,
    Record,
    Send,
    Tick,
)
from glasslog.consensus.messages import (
    BlockBody,
    Certificate,
    Message,
    Proposal,
    SignedProposal,
    Status,
    Vote,
    VoteKind,
    vote_bytes,
)
from glasslog.consensus.replica import Replica
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.ledger.ledger import BlockSummary, ChainOf, HeightPosition, Tip, extend
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import Approval, Decision, Stopped, approval_bytes
from glasslog.reconfiguration.messages import Change
from system.simulation.node import copy_durable
from system.simulation.suite import CheapNotes, make_block, make_member, make_network, public_key, sign, signer, verify

NETWORK = make_network(4)
GENESIS_HASH = NETWORK.membership.genesis_hash
TIMING = Timing()
WALL = 10_000_000
PRESENT = NETWORK.membership
V2 = make_member("v2", PRESENT.validators[2].role, PRESENT.validators[2].jurisdiction, author=True, vote_use="vote 2")
FOLLOWING = Membership(2, PRESENT.genesis_hash, tuple(V2 if each.name == "v2" else each for each in PRESENT.members), 2)


class Bench:
    """A replica on a bench: every effect is recorded, records go to its disk at once."""

    def __init__(self, name: str = "v0", *, lost: bool = False, detects_rollback: bool = False) -> None:
        self.name = name
        self.detects_rollback = detects_rollback
        self.clock = 0
        self.durable = DurableState.fresh(NETWORK.genesis)
        self.durable.lost = lost
        self.notes = CheapNotes(NETWORK.validators)
        self.notes_before: CheapNotes | None = None  # of the epoch before
        self.wishes: tuple[OperatorRequest, ...] = ()  # what a person asks for at the next start
        self.boot()

    def boot(self) -> list[Effect]:
        voting = self.name in NETWORK.validators
        sign_vote = signer(self.name, "vote") if voting else None
        config = ReplicaConfig(
            self.name,
            verify,
            self.notes,
            sign_vote,
            b"n" * 16,
            cosigners_before=self.notes_before,
            detects_rollback=self.detects_rollback,
        )
        self.replica = Replica(config, copy_durable(self.durable))
        effects = self.apply(self.replica.start(self.now, self.wishes))
        for peer in NETWORK.names:
            if peer != self.name:
                effects += self.step(PeerUp(peer)) + self.hear(peer, Status(1, 0, 0, 0, 0, 0, clock=self.now.wall))
        return effects

    @property
    def now(self) -> Now:
        return Now(self.clock, WALL + self.clock)

    def apply(self, effects: list[Effect]) -> list[Effect]:
        for record in records(effects):
            self.durable.apply(record)
        return effects

    def step(self, event: Event) -> list[Effect]:
        return self.apply(self.replica.step(self.now, event))

    def hear(self, peer: str, *messages: Message) -> list[Effect]:
        return [effect for message in messages for effect in self.step(PeerMessage(peer, message))]

    def wait(self, milliseconds: int) -> list[Effect]:
        effects = list[Effect]()
        end = self.clock + milliseconds
        while (deadline := self.replica.deadline) is not None and deadline <= end:
            assert deadline >= self.clock, "a deadline in the past would spin"
            self.clock = max(deadline, self.clock)
            effects += self.step(Tick())
        self.clock = end
        return effects

    def proposal(self, view: int, *blocks: Block, time: int | None = None) -> SignedProposal:
        """A right proposal of that view's leader on the replica's floor."""
        r = self.replica
        floor = r.branches.last_final
        time = max(WALL + self.clock, floor.time + 1) if time is None else time
        advance = tuple(block.ref for block in blocks)
        plan = extend(
            r.branches.state, r.membership, HeightPosition(floor.height + 1, view, 1, time), advance, chain_of(blocks)
        )
        assert plan is not None
        made = Proposal(
            1, view, floor.height + 1, floor.view, floor.digest, time, advance, plan.state.size, plan.state.root
        )
        return SignedProposal(made, vote(view % 4, view, VoteKind.NOTARIZE, made.digest).signature)

    def finalize(self, view: int, *blocks: Block) -> list[Effect]:
        """Let a height become final in that view."""
        signed = self.proposal(view, *blocks)
        certificate = certify(view, VoteKind.FINALIZE, signed.proposal.digest)
        return self.hear("v1", *map(body, blocks), signed, certificate)


def chain_of(blocks: Iterable[Block]) -> ChainOf:
    """All of the blocks, whatever is asked."""

    def find(_tip: Tip, _ref: Ref) -> list[BlockSummary]:
        return [BlockSummary.of(block) for block in blocks]

    return find


def vote(voter: int, view: int, kind: VoteKind, digest: bytes = b"") -> Vote:
    signature = sign(public_key(f"v{voter}", "vote"), vote_bytes(GENESIS_HASH, 1, view, kind, digest))
    return Vote(1, view, kind, digest, voter, signature)


def certify(view: int, kind: VoteKind, digest: bytes = b"", signers: tuple[int, ...] = (1, 2, 3)) -> Certificate:
    signatures = tuple(vote(signer_, view, kind, digest).signature for signer_ in signers)
    return Certificate(1, view, kind, digest, signers, signatures)


def decide(
    tip: bytes,
    approvers: Sequence[str] = ("v1", "v2", "v3"),
    tokens: tuple[tuple[str, bytes], ...] = (),
    following: Membership = FOLLOWING,
    version: int = 2,
    *,
    by_copies: bool = False,
) -> Decision:
    """A change on this tip, approved by these."""
    hashes = PRESENT.membership_hash, following.membership_hash
    change = Change(PRESENT.genesis_hash, 1, *hashes, version, tip, by_copies, tokens)
    signed = approval_bytes(change, Stopped.CLOSED)
    approvals = [Approval(name, Stopped.CLOSED, sign(public_key(name, "governance"), signed)) for name in approvers]
    return Decision(change, tuple(approvals))


def body(block: Block) -> BlockBody:
    return BlockBody(block.leaf, block.entries)


def records(effects: list[Effect]) -> list[Record]:
    return [record for effect in effects if isinstance(effect, Persist) for record in effect.records]


def sent(effects: list[Effect]) -> list[Message]:
    return [effect.message for effect in effects if isinstance(effect, Send | Broadcast)]


def own_kinds(effects: list[Effect]) -> list[VoteKind]:
    return [record.vote.kind for record in records(effects) if isinstance(record, OwnVote)]


ONE = make_block(GENESIS_HASH, "lab", 1, GENESIS_HASH, 0, 1)
TWO = make_block(GENESIS_HASH, "lab", 2, ONE.hash, 1, 1)
THREE = make_block(GENESIS_HASH, "lab", 3, TWO.hash, 2, 1)
