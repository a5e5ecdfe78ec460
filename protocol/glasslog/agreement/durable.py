"""What a replica finds on its disk at boot: the pure fold of every record it ever persisted.

``Durable.apply`` is the meaning of a record. The simulator uses it as its disk; the LMDB store must load
exactly what it gives (tests/node/test_store_fold.py).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from glasslog.agreement.closing import ClosingStatement
from glasslog.agreement.effects import (
    CosignIntent,
    DroppedBlocks,
    EpochBegun,
    EvidenceFound,
    FinalHeight,
    HandoverNote,
    HeldBlock,
    OwnClosing,
    OwnVote,
    PublishedNote,
    Record,
    SavedCertificate,
    SavedProposal,
    StateLost,
    StateRecovered,
)
from glasslog.agreement.messages import Certificate, SignedProposal, Vote, VoteKind
from glasslog.block import Ref
from glasslog.entry import Genesis, decode_leaf
from glasslog.ledger import Tip, genesis_state
from glasslog.membership import Membership, read_genesis
from glasslog.tiles import Edge


@dataclass(frozen=True, slots=True)
class Floor:
    """The last finalized height: nothing is ever signed at or below its view (A5). ``time`` in ms."""

    epoch: int
    view: int
    height: int
    digest: bytes
    time: int


@dataclass(frozen=True, slots=True)
class Epoch:
    """Who the members are, and the version of the rules, from one change to the next (Y1).

    The log had ``size`` leaves under ``root`` when it began. The first epoch began with the log, and has neither.
    """

    members: Membership
    rules: int = 1
    size: int = 0
    root: bytes = b""


@dataclass(slots=True)
class Durable:
    """All that outlives a crash, as a replica needs it; the leaves themselves stay in the store.

    ``lost`` says that votes may have been signed which are not here; ``closed`` is the view up to which that was so,
    and where nothing is signed any more (A10). ``epochs`` are all there were, the present one last; a store that names
    none is in the first (Y15). ``closing`` is the own word that ends the present one (Y5), ``handover`` the notes over
    the size at which it began, by the epoch that cosigned (Y11).
    """

    genesis: tuple[bytes, ...]
    floor: Floor
    edge: Edge
    frontier: dict[str, Tip]
    votes: dict[tuple[int, VoteKind], Vote] = field(default_factory=dict[tuple[int, VoteKind], Vote])
    proposals: dict[bytes, SignedProposal] = field(default_factory=dict[bytes, SignedProposal])
    certificates: dict[tuple[int, VoteKind], Certificate] = field(
        default_factory=dict[tuple[int, VoteKind], Certificate]
    )
    finalize_certificate: Certificate | None = None
    blocks: dict[Ref, HeldBlock] = field(default_factory=dict[Ref, HeldBlock])
    intent: CosignIntent | None = None
    published: PublishedNote | None = None
    evidence: list[bytes] = field(default_factory=list[bytes])
    lost: bool = False
    closed: int = 0
    epochs: tuple[Epoch, ...] = ()
    closing: ClosingStatement | None = None
    handover: dict[int, bytes] = field(default_factory=dict[int, bytes])

    def __post_init__(self) -> None:
        """Read the first epoch's members where nobody did."""
        if not self.epochs:
            self.epochs = (Epoch(read_genesis(self.genesis)[1]),)

    @classmethod
    def fresh(cls, genesis: Sequence[bytes]) -> Durable:
        """Return the state of a replica that has seen nothing but the genesis leaves."""
        founded, membership = read_genesis(genesis)
        state, _ = genesis_state(genesis, founded.time)
        floor = genesis_floor(membership, founded.time)
        return cls(tuple(genesis), floor, state.edge, {}, epochs=(Epoch(membership),))

    @property
    def founded(self) -> Genesis:
        """What the first leaf says."""
        genesis = decode_leaf(self.genesis[0])
        assert isinstance(genesis, Genesis), "``read_genesis`` took it for one"
        return genesis

    @property
    def epoch(self) -> Epoch:
        """The present epoch."""
        return self.epochs[-1]

    def apply(self, record: Record) -> None:  # noqa: C901, PLR0912 - one arm for each record
        """Fold one record in."""
        match record:
            case HeldBlock():
                self.blocks[record.ref] = record
            case DroppedBlocks(refs):
                for ref in refs:
                    self.blocks.pop(ref, None)
            case OwnVote(vote):
                self.votes[vote.view, vote.kind] = vote
            case SavedProposal(signed):
                self.proposals[signed.proposal.digest] = signed
            case SavedCertificate(certificate):
                self._save_certificate(certificate)
            case FinalHeight():
                self._finalize(record)
            case CosignIntent():
                self.intent = record
            case PublishedNote():
                self.published = record
            case EvidenceFound(evidence):
                self.evidence.append(evidence)
            case StateLost():
                self.lost = True
            case StateRecovered(view):
                self.lost, self.closed = False, view
            case OwnClosing(statement):
                self.closing = statement
            case EpochBegun():
                self._begin_epoch(record)
            case HandoverNote(by, note):
                self.handover[by] = note

    def _save_certificate(self, certificate: Certificate) -> None:
        if certificate.view > self.floor.view:
            self.certificates[certificate.view, certificate.kind] = certificate
        best = self.finalize_certificate
        if certificate.kind is VoteKind.FINALIZE and (best is None or certificate.view > best.view):
            self.finalize_certificate = certificate

    def _finalize(self, record: FinalHeight) -> None:
        proposal = record.proposal
        view = proposal.view
        self.floor = Floor(proposal.epoch, view, proposal.height, record.digest, proposal.time)
        self.edge = record.edge
        self.frontier.update(dict(record.tips))
        self.votes = {key: vote for key, vote in self.votes.items() if key[0] > view}
        self.certificates = {key: certificate for key, certificate in self.certificates.items() if key[0] > view}
        self.proposals = {digest: signed for digest, signed in self.proposals.items() if signed.proposal.view > view}
        for ref in record.blocks:
            self.blocks.pop(ref, None)

    def _begin_epoch(self, record: EpochBegun) -> None:
        for height in record.made_final:
            self._finalize(height)
        place, change = record.proposal, record.decision.change
        self.floor = Floor(record.members.epoch, 0, place.height, record.digest, place.time)
        self.edge = record.edge
        self.epochs += (Epoch(record.members, change.version, place.size, place.root),)
        self.votes, self.proposals, self.certificates, self.blocks = {}, {}, {}, {}
        self.finalize_certificate = self.closing = None
        self.closed, self.handover = 0, {}
        self.lost = self.lost and not record.is_state_found


def genesis_floor(membership: Membership, time: int) -> Floor:
    """Return the floor before the first view of epoch 1: the genesis hash is its digest (A17)."""
    return Floor(1, 0, 0, membership.genesis_hash, time)
