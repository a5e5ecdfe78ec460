"""The messages that consensus replicas exchange (specs/protocol/wire.md). ``wire`` encodes them."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import IntEnum
from functools import lru_cache
from hashlib import sha256

from glasslog.encoding import codec
from glasslog.ledger.block import Ref
from glasslog.reconfiguration.approvals import Approval, ChangeTerms, Decision
from glasslog.reconfiguration.messages import Change

VOTE_DOMAIN = "glasslog/vote/v1"
PROPOSAL_DOMAIN = b"glasslog/proposal/v1\x00"
READINESS_DOMAIN = "glasslog/readiness/v1"
SIGNATURE_BYTES = 64
NO_DIGEST = b""
LINK_VERSION = 3  # of the peer protocol (W2)


class VoteKind(IntEnum):
    """The three kinds of vote and certificate (specs/protocol/consensus.md, A16)."""

    NOTARIZE = 1
    NULLIFY = 2
    FINALIZE = 3


@dataclass(frozen=True, slots=True)
class Proposal:
    """A leader's proposal for the next height: the authors' new tips, and the resulting Merkle tree.

    ``time`` is in milliseconds since 1970; ``size`` and ``root`` are the log's after this height. Only a
    reconfiguration proposal has a ``change``, and it is never appended or extended (RC4).
    """

    epoch: int
    view: int
    height: int
    parent_view: int
    parent_digest: bytes
    time: int
    advance: tuple[Ref, ...]
    size: int
    root: bytes
    change: Change | None = None
    _digest: bytes = field(default=b"", init=False, repr=False, compare=False)  # needed at every step

    def encode(self) -> bytes:
        """Return the canonical bytes that ``digest`` covers."""
        return codec.encode(self.to_value())

    def to_value(self) -> codec.Value:
        """Return the proposal as a CBOR array."""
        return [
            self.epoch,
            self.view,
            self.height,
            self.parent_view,
            self.parent_digest,
            self.time,
            [[ref.author, ref.seq, ref.hash] for ref in self.advance],
            self.size,
            self.root,
            *([] if self.change is None else [self.change.encode()]),
        ]

    @property
    def digest(self) -> bytes:
        """SHA-256 over the domain and the canonical proposal (specs/protocol/consensus.md, A17)."""
        if not self._digest:
            object.__setattr__(self, "_digest", sha256(PROPOSAL_DOMAIN + self.encode()).digest())
        return self._digest


@dataclass(frozen=True, slots=True)
class ApprovedChange:
    """Terms that a quorum has approved, with the next epoch's membership leaves. It stops no node (RC2)."""

    terms: ChangeTerms
    approvals: tuple[Approval, ...]
    leaves: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Readiness:
    """A next validator's statement that it could start the epoch of the terms with this digest (RC3)."""

    terms: bytes
    name: str
    height: int
    time: int
    signature: bytes = b""

    def signed_bytes(self) -> bytes:
        """Return the message that the validator's next vote key signs."""
        return codec.encode([READINESS_DOMAIN, self.terms, self.name, self.height, self.time])


@dataclass(frozen=True, slots=True)
class ChangeSupport:
    """The approvals and readiness statements that accompany a reconfiguration proposal, outside its digest (RC4)."""

    approved: ApprovedChange
    ready: tuple[Readiness, ...]


@dataclass(frozen=True, slots=True)
class SignedProposal:
    """A proposal with its leader's signature, which is also the leader's notarize vote."""

    proposal: Proposal
    signature: bytes
    support: ChangeSupport | None = None


@dataclass(frozen=True, slots=True)
class Vote:
    """A validator's signed vote in one view. ``digest`` is empty for ``VoteKind.NULLIFY``."""

    epoch: int
    view: int
    kind: VoteKind
    digest: bytes
    voter: int
    signature: bytes


@dataclass(frozen=True, slots=True)
class Certificate:
    """A quorum certificate: distinct signers in ascending order, each with its own attributable signature."""

    epoch: int
    view: int
    kind: VoteKind
    digest: bytes
    signers: tuple[int, ...]
    signatures: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Have:
    """A claim that the sender durably stores these authors' chains, without gaps, up to these blocks (A9)."""

    refs: tuple[Ref, ...]


@dataclass(frozen=True, slots=True)
class BlockBody:
    """A complete block: its header leaf, and its entries as an entry bundle."""

    header: bytes
    entries: bytes


@dataclass(frozen=True, slots=True)
class BlockRequest:
    """A request for an author's blocks ``first_seq..last_seq`` on the chain that ends in ``last_hash``."""

    author: str
    first_seq: int
    last_seq: int
    last_hash: bytes


@dataclass(frozen=True, slots=True)
class CertificateRequest:
    """A request for the certificates and the notarized proposals of these views."""

    epoch: int
    views: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class RunRequest:
    """A request for the finalized heights from ``height`` on."""

    height: int


@dataclass(frozen=True, slots=True)
class FinalizedRun:
    """Consecutive heights' proposals, each the next one's parent, and the finalize certificate of the last."""

    proposals: tuple[Proposal, ...]
    certificate: Certificate


@dataclass(frozen=True, slots=True)
class EndingRun:
    """The heights up to an epoch's end, finalized by the decision on a reconfiguration (Y13).

    A ``NextMembers`` message follows this one.
    """

    proposals: tuple[Proposal, ...]
    decision: Decision


@dataclass(frozen=True, slots=True)
class NextMembers:
    """The log leaves that list an epoch's members, sent after the last heights of the previous epoch (Y13)."""

    epoch: int
    leaves: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class ChainRequest:
    """A request for the finalized heights that end in this digest, of which the sender has only a certificate (A18).

    ``view`` is that proposal's. Heights are stored in view order, so no index of digests is needed.
    """

    epoch: int
    view: int
    digest: bytes


@dataclass(frozen=True, slots=True)
class Chain:
    """Consecutive proposals that end in the requested digest, which authenticates them all."""

    proposals: tuple[Proposal, ...]


@dataclass(frozen=True, slots=True)
class Cosignature:
    """A validator's three signatures on a checkpoint (specs/protocol/log.md, L9). ``time`` is in seconds."""

    size: int
    root: bytes
    time: int
    log: bytes  # 0x01: Ed25519 over the note text
    ed25519: bytes  # 0x04: cosignature/v1
    mldsa44: bytes  # 0x06: subtree/v1
    voter: int
    epoch: int = 1


class Participation(IntEnum):
    """A replica's participation in consensus. Only voting replicas count towards a possible quorum."""

    VOTES = 0
    DRAINS = 1
    CLOSED = 2  # votes no more: its epoch is over, or it halted
    LOST = 3


@dataclass(frozen=True, slots=True)
class Status:
    """A replica's progress, sent on connecting and every few seconds. Receivers treat it only as a hint.

    ``clock`` is the sender's wall clock in milliseconds (O2).
    """

    epoch: int
    view: int
    finalized_view: int
    height: int
    size: int
    published: int
    clock: int
    participation: Participation = Participation.VOTES


@dataclass(frozen=True, slots=True)
class RecoveryRequest:
    """A request by a member that may have lost state, to learn what it may already have signed (A10).

    ``nonce`` identifies this start. ``goal`` is the view that the member waits for, or 0 while that is unknown.
    """

    nonce: bytes
    author: str | None
    epoch: int = 1
    goal: int = 0


@dataclass(frozen=True, slots=True)
class RecoveryReply:
    """The reply to a recovery request, made of verifiable data so that no peer has to be trusted (A10).

    ``certificate`` is the sender's highest certificate, and ``final`` its highest finalize certificate. ``tip`` is the
    header leaf of the requester's last unfinalized block that the sender stores. ``own`` is decoded but unused.
    """

    nonce: bytes
    certificate: Certificate | None
    final: Certificate | None
    published: int
    tip: bytes | None
    epoch: int = 1
    own: Vote | None = None


@dataclass(frozen=True, slots=True)
class CheckpointMessage:
    """A published checkpoint with the signatures of a quorum of validators."""

    note: bytes


@dataclass(frozen=True, slots=True)
class NoteRequest:
    """A request for the published checkpoint, if it is larger than ``size``."""

    size: int


@dataclass(frozen=True, slots=True)
class Announcement:
    """Gossiped header leaves of new blocks, so that members without a direct connection can request the bodies."""

    headers: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class StoredTransitions:
    """The checkpoints of epoch transition proofs that the sender stores, as a little-endian bitmap (Y11).

    Number ``2e - 2`` closes epoch ``e``, and number ``2e - 1`` opens the next epoch.
    """

    bits: bytes


@dataclass(frozen=True, slots=True)
class TransitionRequest:
    """A request for a checkpoint of an epoch transition proof, by its number in ``StoredTransitions``."""

    number: int


@dataclass(frozen=True, slots=True)
class TransitionCheckpoint:
    """A requested signed checkpoint of an epoch transition proof."""

    number: int
    note: bytes


type Message = (
    SignedProposal
    | Vote
    | Certificate
    | Have
    | BlockBody
    | BlockRequest
    | CertificateRequest
    | RunRequest
    | FinalizedRun
    | EndingRun
    | ChainRequest
    | Chain
    | NextMembers
    | Cosignature
    | Status
    | RecoveryRequest
    | RecoveryReply
    | CheckpointMessage
    | NoteRequest
    | Announcement
    | ApprovedChange
    | Readiness
    | StoredTransitions
    | TransitionRequest
    | TransitionCheckpoint
)


@lru_cache(64)  # all voters in a view sign the same message
def vote_bytes(genesis_hash: bytes, epoch: int, view: int, kind: VoteKind, digest: bytes) -> bytes:
    """Return the bytes a vote signs: domain, network, epoch, view, kind, digest (specs/protocol/consensus.md, A16)."""
    return codec.encode([VOTE_DOMAIN, genesis_hash, epoch, view, int(kind), digest])
