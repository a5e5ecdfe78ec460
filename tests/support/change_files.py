"""Change files of a network of four, up to a decided one, with real keys (``changing``)."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256

from glasslog.consensus.closing_statement import ClosingStatement
from glasslog.consensus.messages import Certificate, Proposal, VoteKind, vote_bytes
from glasslog.ledger.entry import Genesis, encode_leaf
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.messages import Candidate
from glasslog.reconfiguration_file import ChangeFile
from support.reconfigurations import key_of, make_governed

FOUNDED = encode_leaf(Genesis("net", "origin.example/1", 5, make_governed(4).membership_hash))
PRESENT = make_governed(4, sha256(FOUNDED).digest())
EMPTY = ChangeFile(FOUNDED, PRESENT, 2)
TIP = Proposal(1, 7, 3, 6, bytes(32), 9, (), 40, bytes(32))


def certify(proposal: Proposal, present: Membership = PRESENT) -> Certificate:
    """Return the finalize certificate of a height."""
    place = present.epoch, proposal.view, VoteKind.FINALIZE, proposal.digest
    message = vote_bytes(present.genesis_hash, *place)
    signers = tuple(range(present.quorum))
    signatures = tuple([key_of(present.validators[index].name, "vote").sign(message) for index in signers])
    return Certificate(*place, signers, signatures)


def close(name: str, tip: Proposal | None = TIP, *, kept: bool = True) -> ClosingStatement:
    """Return a validator's closing statement, which names this height."""
    token = sha256(f"{name} {kept}".encode()).digest()
    certificate, size = (None, 0) if tip is None else (certify(tip), tip.size)
    blank = ClosingStatement(name, 1, kept, certificate, size, token)
    signature = key_of(name, "vote").sign(blank.signed_bytes(PRESENT.genesis_hash))
    return ClosingStatement(name, 1, kept, certificate, size, token, signature)


def decide(*candidates: Candidate, drop: Sequence[str] = (), lost: Sequence[str] = ()) -> ChangeFile:
    """Return a decided change, after all four closed."""
    file = EMPTY.ask(*candidates, drop=drop)
    for member in PRESENT.validators:
        file = file.join(ChangeFile(FOUNDED, PRESENT, 2, closings=(close(member.name, kept=member.name not in lost),)))
    return file.decide((TIP,))


def decide_after(heights: int) -> ChangeFile:
    """Return a change that was decided after this many unfinalized heights."""
    run = [TIP]
    while len(run) < heights:
        last = run[-1]
        run.append(
            Proposal(1, last.view + 1, last.height + 1, last.view, last.digest, last.time + 1, (), 40, bytes(32))
        )
    closings = tuple(close(member.name, run[-1]) for member in PRESENT.validators)
    return ChangeFile(FOUNDED, PRESENT, 2, closings=closings).decide(tuple(run))
