"""What replicas say to one another (specs/wire.md); ``wire`` has the bytes that it is said in."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache
from hashlib import sha256
from typing import TypeAlias

from glasslog import codec
from glasslog.block import Ref
from glasslog.change.decision import Decision as Decision  # noqa: PLC0414 - a part of messages, imported from here
from glasslog.change.decision import decode_decision as decode_decision  # noqa: PLC0414 - the same

VOTE_DOMAIN = "glasslog/vote/v1"
PROPOSAL_DOMAIN = b"glasslog/proposal/v1\x00"
SIGNATURE_BYTES = 64
NO_DIGEST = b""
LINK_VERSIONS = (2, 1)  # newest first
LINK_VERSION = LINK_VERSIONS[0]


class VoteKind(IntEnum):
    """The three kinds of vote and certificate (specs/agreement.md, A16)."""

    NOTARIZE = 1
    NULLIFY = 2
    FINALIZE = 3


@dataclass(frozen=True, slots=True)
class Proposal:
    """What a leader asks a view to agree on: where every author's chain now ends, and the tree after it.

    ``time`` is in milliseconds since 1970; ``size`` and ``root`` are the log's after this height.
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

    def encode(self) -> bytes:
        """Return the canonical bytes that ``digest`` covers."""
        return codec.encode(self.to_value())

    def to_value(self) -> codec.Value:
        """Return the nine fields as they are encoded."""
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
        ]

    @property
    def digest(self) -> bytes:
        """SHA-256 over the domain and the canonical proposal (specs/agreement.md, A17)."""
        return _digest_of(self)


@lru_cache(1024)  # asked for at every step, encoded once
def _digest_of(proposal: Proposal) -> bytes:
    return sha256(PROPOSAL_DOMAIN + proposal.encode()).digest()


@dataclass(frozen=True, slots=True)
class SignedProposal:
    """A proposal under its leader's signature, which is the leader's notarize vote."""

    proposal: Proposal
    signature: bytes


@dataclass(frozen=True, slots=True)
class Vote:
    """One validator's word on one view. ``digest`` is empty for ``VoteKind.NULLIFY``."""

    epoch: int
    view: int
    kind: VoteKind
    digest: bytes
    voter: int
    signature: bytes


@dataclass(frozen=True, slots=True)
class Certificate:
    """A quorum of votes: distinct signers, ascending, each with its own signature (attributable)."""

    epoch: int
    view: int
    kind: VoteKind
    digest: bytes
    signers: tuple[int, ...]
    signatures: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Have:
    """The sender's word that it durably holds these authors' chains, without a gap, up to here (A9)."""

    refs: tuple[Ref, ...]


@dataclass(frozen=True, slots=True)
class BlockBody:
    """A whole attestation block: its entries as an entry bundle, and its header leaf."""

    header: bytes
    entries: bytes


@dataclass(frozen=True, slots=True)
class BlockRequest:
    """Asks for an author's blocks ``first_seq..last_seq``, on the chain that ends in ``last_hash``."""

    author: str
    first_seq: int
    last_seq: int
    last_hash: bytes


@dataclass(frozen=True, slots=True)
class CertificateRequest:
    """Asks for every certificate, and the notarized proposal, of these views."""

    epoch: int
    views: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class RunRequest:
    """Asks for the finalized heights from ``height`` on."""

    height: int


@dataclass(frozen=True, slots=True)
class FinalizedRun:
    """Consecutive heights' proposals, each the next one's parent, and the finalize certificate of the last."""

    proposals: tuple[Proposal, ...]
    certificate: Certificate


@dataclass(frozen=True, slots=True)
class EndingRun:
    """A run up to an epoch's last height: the decided change makes that one final (Y13). ``NextMembers`` follows it."""

    proposals: tuple[Proposal, ...]
    decision: Decision


@dataclass(frozen=True, slots=True)
class NextMembers:
    """The membership leaves of an epoch, sent after the run that ends the one before it (Y13)."""

    epoch: int
    leaves: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class ChainRequest:
    """Asks for the final heights that end in the one with this digest, of which only a certificate is here (A18).

    ``view`` is that proposal's: heights are stored in the order of views, so it is found without an index of digests.
    """

    epoch: int
    view: int
    digest: bytes


@dataclass(frozen=True, slots=True)
class Chain:
    """Consecutive proposals, each the next one's parent. The last has the digest asked for, which proves them all."""

    proposals: tuple[Proposal, ...]


@dataclass(frozen=True, slots=True)
class Cosignature:
    """One validator's lines on one checkpoint (specs/log.md, L9). ``time`` is in seconds."""

    size: int
    root: bytes
    time: int
    log: bytes  # 0x01: Ed25519 over the note text
    ed25519: bytes  # 0x04: cosignature/v1
    mldsa44: bytes  # 0x06: subtree/v1
    voter: int
    epoch: int = 1


class Participation(IntEnum):
    """What a replica takes part in: only who votes counts towards a quorum that could still come about."""

    VOTES = 0
    DRAINS = 1
    CLOSED = 2  # votes no more: its epoch is over, or it halted
    LOST = 3


@dataclass(frozen=True, slots=True)
class Status:
    """Where a replica stands. Sent on connecting, every few seconds, and never trusted: it only prompts.

    ``clock`` is the sender's wall clock in milliseconds, None over link version 1, which does not carry it (O2).
    """

    epoch: int
    view: int
    floor_view: int
    height: int
    size: int
    published: int
    clock: int | None = None
    standing: Participation = Participation.VOTES


@dataclass(frozen=True, slots=True)
class RecoveryRequest:
    """A member that may have lost state asks what it must not contradict (A10). ``nonce``: this boot's.

    ``goal`` is the view it waits for, once it knows; 0 before.
    """

    nonce: bytes
    author: str | None
    epoch: int = 1
    goal: int = 0


@dataclass(frozen=True, slots=True)
class RecoveryReply:
    """The answer, of things that can be checked: the asker must not have to believe anybody (A10).

    ``certificate`` is the highest held, ``final`` the highest finalize certificate, ``tip`` the header leaf of the
    asking author's last block that is held and not final here. ``own`` is read, and not used.
    """

    nonce: bytes
    certificate: Certificate | None
    final: Certificate | None
    published: int
    tip: bytes | None
    epoch: int = 1
    own: Vote | None = None


@dataclass(frozen=True, slots=True)
class Published:
    """A published checkpoint, the whole signed note: q distinct validators' lines."""

    note: bytes


@dataclass(frozen=True, slots=True)
class NoteRequest:
    """Asks for the published checkpoint, if it is larger than the one of ``size`` that the asker has."""

    size: int


@dataclass(frozen=True, slots=True)
class Announcement:
    """Gossip: header leaves of new blocks, so that whoever was not told directly may ask for the bodies."""

    headers: tuple[bytes, ...]


Message: TypeAlias = (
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
    | Published
    | NoteRequest
    | Announcement
)


@lru_cache(64)  # all voters of a view sign the same
def vote_bytes(genesis_hash: bytes, epoch: int, view: int, kind: VoteKind, digest: bytes) -> bytes:
    """Return the bytes a vote signs: domain, network, epoch, view, kind, digest (specs/agreement.md, A16)."""
    return codec.encode([VOTE_DOMAIN, genesis_hash, epoch, view, int(kind), digest])
