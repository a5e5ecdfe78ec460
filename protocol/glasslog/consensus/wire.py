"""Encode and decode consensus messages (specs/protocol/wire.md, W4; specs/protocol/wire.cddl).

Every message is one deterministic-CBOR array whose first element is its type. ``decode_message`` is the exact inverse
of ``encode_message``, and raises ``DecodeError`` for anything else. Signatures are *not* checked here: ``Replica.step``
checks them against an epoch.
"""

from __future__ import annotations

from itertools import pairwise

from glasslog.consensus.messages import (
    SIGNATURE_BYTES,
    Announcement,
    ApprovedChange,
    BlockBody,
    BlockRequest,
    Certificate,
    CertificateRequest,
    Chain,
    ChainRequest,
    ChangeSupport,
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
)
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError
from glasslog.ledger.block import Ref
from glasslog.limits import (
    ANNOUNCED_MAX,
    BLOCK_BYTES_MAX,
    HAVES_MAX,
    HEADER_LEAF_BYTES_MAX,
    LEAF_BYTES_MAX,
    MEMBERS_MAX,
    MESSAGE_BYTES_MAX,
    REQUEST_VIEWS_MAX,
    RUN_HEIGHTS_MAX,
    VALIDATORS_MAX,
)
from glasslog.reconfiguration.approvals import ChangeTerms, read_approvals, read_decision
from glasslog.reconfiguration.messages import Change


def _vote_value(vote: Vote) -> list[codec.Value]:
    return [2, vote.epoch, vote.view, int(vote.kind), vote.digest, vote.voter, vote.signature]


def certificate_value(certificate: Certificate) -> codec.Value:
    """Return a certificate as a CBOR array."""
    return [
        certificate.epoch,
        certificate.view,
        int(certificate.kind),
        certificate.digest,
        list(certificate.signers),
        list(certificate.signatures),
    ]


def _refs_value(refs: tuple[Ref, ...]) -> codec.Value:
    return [[ref.author, ref.seq, ref.hash] for ref in refs]


def _approved_fields(approved: ApprovedChange) -> list[codec.Value]:
    return [approved.terms.encode(), [approval.to_value() for approval in approved.approvals], list(approved.leaves)]


def _readiness_fields(ready: Readiness) -> list[codec.Value]:
    return [ready.terms, ready.name, ready.height, ready.time, ready.signature]


def encode_message(message: Message) -> bytes:
    """Return the message's canonical encoding."""
    return codec.encode(_message_value(message))


def _message_value(message: Message) -> list[codec.Value]:  # noqa: C901, PLR0911, PLR0912 - one arm for each message type
    match message:
        case SignedProposal(proposal, signature, support):
            if support is None:
                return [1, proposal.to_value(), signature]
            ready: list[codec.Value] = [_readiness_fields(statement) for statement in support.ready]
            return [22, proposal.to_value(), signature, *_approved_fields(support.approved), ready]
        case ApprovedChange():
            return [20, *_approved_fields(message)]
        case Readiness():
            return [21, *_readiness_fields(message)]
        case Vote():
            return _vote_value(message)
        case Certificate():
            return [3, certificate_value(message)]
        case Have(refs):
            return [4, _refs_value(refs)]
        case BlockBody(header, entries):
            return [5, header, entries]
        case BlockRequest(author, first_seq, last_seq, last_hash):
            return [6, author, first_seq, last_seq, last_hash]
        case CertificateRequest(epoch, views):
            return [7, epoch, list(views)]
        case RunRequest(height):
            return [8, height]
        case FinalizedRun(proposals, certificate):
            return [9, [proposal.to_value() for proposal in proposals], certificate_value(certificate)]
        case EndingRun(proposals, decision):
            return [9, [proposal.to_value() for proposal in proposals], decision.to_value()]
        case ChainRequest(epoch, view, digest):
            return [16, epoch, view, digest]
        case Chain(proposals):
            return [17, [proposal.to_value() for proposal in proposals]]
        case NextMembers(epoch, leaves):
            return [18, epoch, list(leaves)]
        case Cosignature():
            return [
                10,
                message.epoch,
                message.size,
                message.root,
                message.time,
                message.log,
                message.ed25519,
                message.mldsa44,
                message.voter,
            ]
        case Status():
            return [
                11,
                message.epoch,
                message.view,
                message.finalized_view,
                message.height,
                message.size,
                message.published,
                message.clock,
                int(message.participation),
            ]
        case RecoveryRequest():
            return [12, message.epoch, message.nonce, message.author, message.goal]
        case RecoveryReply(nonce, certificate, final, published, tip, epoch, own):
            values = [None if item is None else certificate_value(item) for item in (certificate, final)]
            return [13, epoch, nonce, *values, published, tip, None if own is None else _vote_value(own)]
        case CheckpointMessage(note):
            return [14, note]
        case NoteRequest(size):
            return [19, size]
        case Announcement(headers):
            return [15, list(headers)]
        case StoredTransitions(bits):
            return [23, bits]
        case TransitionRequest(number):
            return [24, number]
        case TransitionCheckpoint(number, note):
            return [25, number, note]


def decode_message(data: bytes) -> Message:
    """Decode a canonically encoded message.

    Raises:
        DecodeError: over MESSAGE_BYTES_MAX, not canonical CBOR, or not one of the messages.
    """
    reader = ArrayReader.parse(data, "message", size_max=MESSAGE_BYTES_MAX)
    message = _read_message(reader.uint("type"), reader)
    reader.end()
    return message


def _read_message(type_: int, r: ArrayReader) -> Message:  # noqa: C901, PLR0911, PLR0912 - one arm for each message type
    match type_:
        case 1:
            return SignedProposal(read_proposal(r.array("proposal")), r.bytes("signature", exactly=SIGNATURE_BYTES))
        case 2:
            return _read_vote(r)
        case 3:
            return read_certificate(r.array("certificate"))
        case 4:
            return Have(_read_refs(r.array("refs"), HAVES_MAX))
        case 5:
            header = r.bytes("header", most=HEADER_LEAF_BYTES_MAX)
            return BlockBody(header, r.bytes("entries", most=BLOCK_BYTES_MAX))
        case 6:
            return BlockRequest(r.name("author"), r.uint("first"), r.uint("last"), r.bytes("hash", exactly=32))
        case 7:
            epoch, views = r.uint("epoch"), r.array("views", most=REQUEST_VIEWS_MAX)
            return CertificateRequest(epoch, tuple(views.uint("view") for _ in range(views.left)))
        case 8:
            return RunRequest(r.uint("height"))
        case 9:
            return _read_run(_read_proposals(r), r.array("certificate"))
        case 10:
            epoch = r.uint("epoch")
            return Cosignature(
                r.uint("size"),
                r.bytes("root", exactly=32),
                r.uint("time"),
                r.bytes("log", exactly=64),
                r.bytes("ed25519", exactly=64),
                r.bytes("mldsa44", exactly=2420),
                r.uint("voter"),
                epoch,
            )
        case 11:
            epoch, view, finalized_view, height = r.uint("epoch"), r.uint("view"), r.uint("floor"), r.uint("height")
            size, published = r.uint("size"), r.uint("published")
            clock, participation = r.uint("clock"), _read_participation(r)
            return Status(epoch, view, finalized_view, height, size, published, clock, participation)
        case 12:
            epoch = r.uint("epoch")
            nonce, author = r.bytes("nonce", exactly=16), None if r.skip_null() else r.name("author")
            return RecoveryRequest(nonce, author, epoch, r.uint("goal"))
        case 13:
            epoch, nonce = r.uint("epoch"), r.bytes("nonce", exactly=16)
            certificate = None if r.skip_null() else read_certificate(r.array("certificate"))
            final = None if r.skip_null() else read_certificate(r.array("final"))
            published = r.uint("published")
            tip = None if r.skip_null() else r.bytes("tip", most=HEADER_LEAF_BYTES_MAX)
            own = None if r.skip_null() else _read_own(r.array("own"))
            return RecoveryReply(nonce, certificate, final, published, tip, epoch, own)
        case 14:
            return CheckpointMessage(r.bytes("note", most=MESSAGE_BYTES_MAX))
        case 15:
            headers = r.array("headers", most=ANNOUNCED_MAX)
            return Announcement(tuple(headers.bytes("header", most=HEADER_LEAF_BYTES_MAX) for _ in range(headers.left)))
        case 16:
            return ChainRequest(r.uint("epoch"), r.uint("view"), r.bytes("digest", exactly=32))
        case 17:
            return Chain(_read_proposals(r))
        case 18:
            return NextMembers(r.uint("epoch"), _read_leaves(r))
        case 19:
            return NoteRequest(r.uint("size"))
        case 20:
            return _read_approved(r)
        case 21:
            return _read_readiness(r)
        case 22:
            proposal = read_proposal(r.array("proposal"), has_change=True)
            return SignedProposal(proposal, r.bytes("signature", exactly=SIGNATURE_BYTES), _read_support(r))
        case 23:
            return StoredTransitions(r.bytes("bits", most=LEAF_BYTES_MAX))
        case 24:
            return TransitionRequest(r.uint("number"))
        case 25:
            return TransitionCheckpoint(r.uint("number"), r.bytes("note", most=MESSAGE_BYTES_MAX))
        case _:
            raise DecodeError("WIRE-02", f"unknown message type {type_}")


def _read_leaves(r: ArrayReader) -> tuple[bytes, ...]:
    leaves = r.array("leaves", most=MEMBERS_MAX)
    return tuple(leaves.bytes("leaf", most=LEAF_BYTES_MAX) for _ in range(leaves.left))


def _read_approved(r: ArrayReader) -> ApprovedChange:
    return ApprovedChange(ChangeTerms.decode(r.bytes("terms", most=LEAF_BYTES_MAX)), read_approvals(r), _read_leaves(r))


def _read_readiness(r: ArrayReader) -> Readiness:
    terms, name = r.bytes("terms", exactly=32), r.name("name")
    ready = Readiness(terms, name, r.uint("height"), r.uint("time"), r.bytes("signature", exactly=SIGNATURE_BYTES))
    r.end()
    return ready


def _read_support(r: ArrayReader) -> ChangeSupport:
    approved, listed = _read_approved(r), r.array("readiness statements", most=VALIDATORS_MAX)
    return ChangeSupport(approved, tuple(_read_readiness(listed.array("readiness")) for _ in range(listed.left)))


def _read_vote(r: ArrayReader) -> Vote:
    epoch, view, kind = r.uint("epoch"), r.uint("view"), _read_kind(r)
    return Vote(epoch, view, kind, _read_digest(r, kind), r.uint("voter"), r.bytes("signature", exactly=64))


def _read_own(r: ArrayReader) -> Vote:
    if r.uint("type") != 2:
        raise DecodeError("WIRE-02", "the requester's own vote is not a vote message")
    vote = _read_vote(r)
    r.end()
    return vote


def _read_proposals(r: ArrayReader) -> tuple[Proposal, ...]:
    proposals = r.array("proposals", most=RUN_HEIGHTS_MAX)
    return tuple(read_proposal(proposals.array("proposal")) for _ in range(proposals.left))


def _read_run(proposals: tuple[Proposal, ...], proof: ArrayReader) -> FinalizedRun | EndingRun:
    """Read consecutive heights and their finality proof: a decision (two or five fields) or a certificate (six)."""
    if proof.left in (2, 5):
        return EndingRun(proposals, read_decision(proof))
    return FinalizedRun(proposals, read_certificate(proof))


def _read_participation(r: ArrayReader) -> Participation:
    value = r.uint("standing")
    if value > max(Participation):
        raise DecodeError("WIRE-08", f"unknown standing {value}")
    return Participation(value)


def read_proposal(r: ArrayReader, *, has_change: bool = False) -> Proposal:
    """Read the nine fields of a proposal (A17), or the ten of a reconfiguration proposal (RC4)."""
    proposal = Proposal(
        r.uint("epoch"),
        r.uint("view"),
        r.uint("height"),
        r.uint("parent view"),
        r.bytes("parent digest", exactly=32),
        r.uint("time"),
        _read_refs(r.array("advance"), MEMBERS_MAX),
        r.uint("size"),
        r.bytes("root", exactly=32),
        Change.decode(r.bytes("change", most=LEAF_BYTES_MAX)) if has_change else None,
    )
    r.end()
    return proposal


def read_certificate(r: ArrayReader) -> Certificate:
    """Read a certificate; signers must ascend strictly and match the signatures one to one."""
    epoch, view, kind = r.uint("epoch"), r.uint("view"), _read_kind(r)
    digest = _read_digest(r, kind)
    signers = r.array("signers", most=VALIDATORS_MAX)
    indices = tuple(signers.uint("signer") for _ in range(signers.left))
    signatures = r.array("signatures", most=VALIDATORS_MAX)
    sigs = tuple(signatures.bytes("signature", exactly=SIGNATURE_BYTES) for _ in range(signatures.left))
    r.end()
    if len(indices) != len(sigs) or any(a >= b for a, b in pairwise(indices)):
        raise DecodeError("WIRE-03", "certificate signers not ascending, or not one signature each")
    return Certificate(epoch, view, kind, digest, indices, sigs)


def decode_proposal(data: bytes, *, has_change: bool = False) -> Proposal:
    """Return the proposal these canonical bytes encode (stores keep proposals this way)."""
    return read_proposal(ArrayReader.parse(data, "proposal", size_max=MESSAGE_BYTES_MAX), has_change=has_change)


def encode_certificate(certificate: Certificate) -> bytes:
    """Return the certificate's canonical bytes (stores keep certificates this way)."""
    return codec.encode(certificate_value(certificate))


def decode_certificate(data: bytes) -> Certificate:
    """Return the certificate these canonical bytes encode."""
    return read_certificate(ArrayReader.parse(data, "certificate", size_max=MESSAGE_BYTES_MAX))


def _read_kind(r: ArrayReader) -> VoteKind:
    value = r.uint("kind")
    if value not in (1, 2, 3):
        raise DecodeError("WIRE-04", f"unknown vote kind {value}")
    return VoteKind(value)


def _read_digest(r: ArrayReader, kind: VoteKind) -> bytes:
    return r.bytes("digest", exactly=0 if kind is VoteKind.NULLIFY else 32)


def _read_ref(r: ArrayReader) -> Ref:
    ref = Ref(r.name("author"), r.uint("seq"), r.bytes("hash", exactly=32))
    r.end()
    return ref


def _read_refs(r: ArrayReader, most: int) -> tuple[Ref, ...]:
    if r.left > most:
        raise DecodeError("WIRE-05", f"{r.left} references, at most {most}")
    refs = tuple(_read_ref(r.array("reference")) for _ in range(r.left))
    if any(a.author.encode() >= b.author.encode() for a, b in pairwise(refs)):
        raise DecodeError("WIRE-06", "references not strictly ascending by author")
    return refs
