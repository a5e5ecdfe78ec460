"""A replica's durable state: the pure fold of every record that it has persisted.

``DurableState.apply`` defines what each record means. The simulator uses it as its disk, and a test checks that the
LMDB store loads exactly the same state.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from glasslog.consensus.closing_statement import ClosingStatement
from glasslog.consensus.effects import (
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
from glasslog.consensus.messages import Certificate, SignedProposal, Vote, VoteKind
from glasslog.crypto.tiles import Edge
from glasslog.ledger.block import Ref
from glasslog.ledger.entry import Genesis, decode_leaf
from glasslog.ledger.ledger import Tip, genesis_state
from glasslog.ledger.membership import Membership, read_genesis


@dataclass(frozen=True, slots=True)
class LastFinalized:
    """The last finalized height. Nothing is signed at or below its view (A5). ``time`` is in milliseconds."""

    epoch: int
    view: int
    height: int
    digest: bytes
    time: int


@dataclass(frozen=True, slots=True)
class Epoch:
    """An epoch's members and protocol version (Y1).

    ``size`` and ``root`` are the log's at the start of the epoch. The first epoch has neither.
    """

    members: Membership
    rules: int = 1
    size: int = 0
    root: bytes = b""


@dataclass(slots=True)
class DurableState:
    """The replica state that survives a crash. The leaves themselves stay in the store.

    ``lost`` is True if votes may have been signed that are not recorded here. ``closed`` is the last view that may have
    such votes; nothing more is signed up to it (A10). ``epochs`` lists all epochs, the current one last; a store that
    lists none is in the first (Y15). ``closing`` is this validator's closing statement (Y5). ``handover`` holds the
    signed checkpoints at the start of the current epoch, by the epoch that cosigned them (Y11).
    ``earlier_handovers`` holds those of all earlier transitions, by the ended epoch and the cosigning one.
    """

    genesis: tuple[bytes, ...]
    last_final: LastFinalized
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
    earlier_handovers: dict[tuple[int, int], bytes] = field(default_factory=dict[tuple[int, int], bytes])
    paid_until: dict[str, int] = field(default_factory=dict[str, int])  # the authors' budgets (L18)

    def __post_init__(self) -> None:
        """Default ``epochs`` to the first epoch, read from the genesis leaves."""
        if not self.epochs:
            self.epochs = (Epoch(read_genesis(self.genesis)[1]),)

    @classmethod
    def fresh(cls, genesis: Sequence[bytes]) -> DurableState:
        """Return the state of a replica that has seen nothing but the genesis leaves."""
        founded, membership = read_genesis(genesis)
        state, _ = genesis_state(genesis, founded.time)
        last_final = finalized_at_genesis(membership, founded.time)
        return cls(tuple(genesis), last_final, state.edge, {}, epochs=(Epoch(membership),))

    @property
    def founded(self) -> Genesis:
        """The decoded genesis leaf."""
        genesis = decode_leaf(self.genesis[0])
        assert isinstance(genesis, Genesis), "``read_genesis`` has validated it"
        return genesis

    @property
    def epoch(self) -> Epoch:
        """The current epoch."""
        return self.epochs[-1]

    def apply(self, record: Record) -> None:  # noqa: C901, PLR0912 - one arm for each record
        """Apply one persisted record to the state."""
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
            case HandoverNote(by, note, ended):
                if ended is None:
                    self.handover[by] = note
                else:
                    self.earlier_handovers[ended, by] = note

    def _save_certificate(self, certificate: Certificate) -> None:
        if certificate.view > self.last_final.view:
            self.certificates[certificate.view, certificate.kind] = certificate
        best = self.finalize_certificate
        if certificate.kind is VoteKind.FINALIZE and (best is None or certificate.view > best.view):
            self.finalize_certificate = certificate

    def _finalize(self, record: FinalHeight) -> None:
        proposal = record.proposal
        view = proposal.view
        self.last_final = LastFinalized(proposal.epoch, view, proposal.height, record.digest, proposal.time)
        self.edge = record.edge
        self.frontier.update(dict(record.tips))
        self.paid_until.update(dict(record.paid_until))
        self.votes = {key: vote for key, vote in self.votes.items() if key[0] > view}
        self.certificates = {key: certificate for key, certificate in self.certificates.items() if key[0] > view}
        self.proposals = {digest: signed for digest, signed in self.proposals.items() if signed.proposal.view > view}
        for ref in record.blocks:
            self.blocks.pop(ref, None)

    def _begin_epoch(self, record: EpochBegun) -> None:
        for height in record.made_final:
            self._finalize(height)
        place, change = record.proposal, record.decision.change
        self.last_final = LastFinalized(record.members.epoch, 0, place.height, record.digest, place.time)
        self.edge = record.edge
        self.earlier_handovers.update({(len(self.epochs) - 1, by): note for by, note in self.handover.items()})
        self.epochs += (Epoch(record.members, change.version, place.size, place.root),)
        self.votes, self.proposals, self.certificates, self.blocks = {}, {}, {}, {}
        self.finalize_certificate = self.closing = None
        self.closed, self.handover = 0, {}
        self.lost = (self.lost and not record.is_state_found) or record.is_state_lost


def finalized_at_genesis(membership: Membership, time: int) -> LastFinalized:
    """Return height 0, which counts as finalized and whose digest is the genesis hash (A17)."""
    return LastFinalized(1, 0, 0, membership.genesis_hash, time)
