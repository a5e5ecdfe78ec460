"""Evidence of equivocation: two conflicting messages signed by one key (specs/protocol/consensus.md, A14).

Evidence holds only signed bytes, so every node reaches the same verdict on it. It never expires and triggers no
automatic penalty: it is logged like any other attestation, and the members decide what follows.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from glasslog.consensus.messages import Vote, VoteKind, vote_bytes
from glasslog.consensus.wire import decode_message, encode_message
from glasslog.crypto.identity import Verify
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import AdmissionError, DecodeError
from glasslog.ledger.membership import Membership
from glasslog.limits import HEADER_LEAF_BYTES_MAX, LEAF_BYTES_MAX

EVIDENCE_DOMAIN = "glasslog/evidence/v1"
FORK_CAVEAT = "an honest author that lost its disk can also reuse a block number"  # I7


class Fault(Enum):
    """The kind of equivocation."""

    DOUBLE_NOTARIZE = "double-notarize"
    DOUBLE_FINALIZE = "double-finalize"
    NULLIFY_AND_FINALIZE = "nullify-and-finalize"
    AUTHOR_FORK = "author-fork"


@dataclass(frozen=True, slots=True)
class Evidence:
    """Two conflicting signed messages, in bytewise order: encoded votes or block header leaves."""

    fault: Fault
    epoch: int
    accused: str
    first: bytes
    second: bytes

    def encode(self) -> bytes:
        """Return the canonical bytes that enter the ledger."""
        return codec.encode([EVIDENCE_DOMAIN, self.fault.value, self.epoch, self.accused, self.first, self.second])


def add_caveat(accusation: str, fault: str) -> str:
    """Return an accusation for display, with the fault's innocent explanation if it has one."""
    return f"{accusation}; {FORK_CAVEAT}" if fault == Fault.AUTHOR_FORK.value else accusation


def decode_evidence(data: bytes) -> Evidence:
    """Decode evidence, without verifying it."""
    reader = ArrayReader.parse(data, "evidence", size_max=LEAF_BYTES_MAX, domain=EVIDENCE_DOMAIN)
    fault = reader.text("fault", most=32)
    if fault not in {known.value for known in Fault}:
        raise DecodeError("EVIDENCE-02", f"unknown fault {fault!r}")
    epoch, accused = reader.uint("epoch"), reader.name("accused")
    first = reader.bytes("first", most=HEADER_LEAF_BYTES_MAX)
    second = reader.bytes("second", most=HEADER_LEAF_BYTES_MAX)
    reader.end()
    if first >= second:
        raise DecodeError("EVIDENCE-03", "the two messages are identical, or not in bytewise order")
    return Evidence(Fault(fault), epoch, accused, first, second)


def of_votes(fault: Fault, accused: str, vote: Vote, other: Vote) -> Evidence:
    """Return the evidence formed by a validator's two conflicting votes."""
    first, second = sorted((encode_message(vote), encode_message(other)))
    return Evidence(fault, vote.epoch, accused, first, second)


def of_headers(epoch: int, author: str, header: bytes, other: bytes) -> Evidence:
    """Return the evidence formed by an author's two block headers with the same sequence number."""
    first, second = sorted((header, other))
    return Evidence(Fault.AUTHOR_FORK, epoch, author, first, second)


def verify_evidence(evidence: Evidence, membership: Membership, verify: Verify) -> None:
    """Verify that the evidence proves misbehaviour. The log's own leaves are enough to repeat this check.

    Raises:
        DecodeError: A message is of the wrong kind for the fault.
        SignatureError: The accused did not sign a message.
        AdmissionError: An honest key could have signed both.
    """
    if evidence.epoch != membership.epoch:  # for forks too, or one fork would be evidence in every epoch
        raise AdmissionError("EVIDENCE-04", "evidence of another epoch")
    if evidence.fault is Fault.AUTHOR_FORK:
        _verify_fork(evidence, membership, verify)
        return
    votes = [_read_vote(data) for data in (evidence.first, evidence.second)]
    for vote in votes:
        if vote.epoch != evidence.epoch:
            raise AdmissionError("EVIDENCE-04", "a vote of another epoch")
        if vote.voter >= len(membership.validators) or membership.validators[vote.voter].name != evidence.accused:
            raise AdmissionError("EVIDENCE-05", "a vote of another validator")
        message = vote_bytes(membership.genesis_hash, vote.epoch, vote.view, vote.kind, vote.digest)
        if not verify(membership.vote_key(vote.voter), message, vote.signature):
            raise AdmissionError("EVIDENCE-06", "the evidence contains a vote that the accused did not sign")
    vote_a, vote_b = votes
    if vote_a.view != vote_b.view or fault_of(vote_a, vote_b) is not evidence.fault:
        raise AdmissionError(
            "EVIDENCE-07", f"an honest validator may sign both votes, so they do not prove {evidence.fault.value}"
        )


def fault_of(vote: Vote, other: Vote) -> Fault | None:
    """Return the fault that a validator's two votes in one view prove, or None."""
    kinds = {vote.kind, other.kind}
    if kinds == {VoteKind.NULLIFY, VoteKind.FINALIZE}:
        return Fault.NULLIFY_AND_FINALIZE
    if len(kinds) == 1 and vote.digest != other.digest:
        return {VoteKind.NOTARIZE: Fault.DOUBLE_NOTARIZE, VoteKind.FINALIZE: Fault.DOUBLE_FINALIZE}.get(vote.kind)
    return None


def _read_vote(data: bytes) -> Vote:
    message = decode_message(data)
    if not isinstance(message, Vote):
        raise DecodeError("EVIDENCE-08", "the message is not a vote")
    return message


def _verify_fork(evidence: Evidence, membership: Membership, verify: Verify) -> None:
    header, other = [membership.read_header(leaf, verify) for leaf in (evidence.first, evidence.second)]
    if header == other or (header.author, header.seq) != (other.author, other.seq) or header.author != evidence.accused:
        raise AdmissionError(
            "EVIDENCE-09", "the headers are not two different blocks of the accused with the same number"
        )
