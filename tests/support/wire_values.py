"""Hypothesis strategies for every message, every leaf and the values inside them, within the protocol's limits."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from hypothesis import strategies as st

from glasslog.consensus import messages as m
from glasslog.consensus.closing_statement import ClosingStatement
from glasslog.crypto import cose
from glasslog.encoding import codec, statement
from glasslog.errors import DecodeError
from glasslog.ledger.block import Header, Ref, encode_header_leaf
from glasslog.ledger.entry import (
    ChangeLeaf,
    Genesis,
    HeightEnd,
    Leaf,
    Member,
    MembershipLeaf,
    Role,
    SealedEntry,
    SignedStatementLeaf,
    StatementEntry,
    decode_leaf,
)
from glasslog.reconfiguration.approvals import Approval, ChangeTerms, Decision, Finality, Stopped
from glasslog.reconfiguration.messages import TIME_MAX, Change
from glasslog.rule_versions import FIRST, NEWEST, Rules

uints = st.one_of(
    st.integers(0, 30),
    st.sampled_from([0x17, 0x18, 0xFF, 0x100, 0xFFFF, 0x1_0000, 0xFFFF_FFFF, 1 << 32, codec.INT_MAX]),
    st.integers(0, codec.INT_MAX),
)
names = st.from_regex(r"[a-z0-9](?:[a-z0-9.-]{0,20}[a-z0-9])?", fullmatch=True)
hashes = st.binary(min_size=32, max_size=32)
signatures = st.binary(min_size=64, max_size=64)
texts = st.text(max_size=12)
finite = st.floats(allow_nan=False, allow_infinity=False)
integers = st.one_of(uints, uints.map(lambda value: -1 - min(value, (1 << 63) - 1)))

# --- statements -----------------------------------------------------------------------------------

_digest_texts = texts.filter(lambda text: not statement._HEX.fullmatch(text))
_digest_values = st.one_of(st.binary(min_size=1, max_size=34), _digest_texts)
_digest_keys = st.sampled_from(["sha256", "gitCommit", "x"])
digests = st.dictionaries(
    _digest_keys, st.one_of(st.binary(min_size=1, max_size=34), _digest_texts.filter(bool)), min_size=1, max_size=2
)
_scalars = st.one_of(integers, finite, texts, st.booleans(), st.none())
json_values: st.SearchStrategy[codec.Value] = st.recursive(
    _scalars,
    lambda inner: st.one_of(
        st.lists(inner, max_size=3),
        st.dictionaries(texts.filter(lambda key: key != "digest"), inner, max_size=3),
        st.fixed_dictionaries({"digest": st.dictionaries(_digest_keys, _digest_values, max_size=2)}),
    ),
    max_leaves=6,
)
_more_of_subject = {"uri": texts, "annotations": json_values}


def _statements_about(
    subject: st.SearchStrategy[Any], more: dict[str, st.SearchStrategy[Any]]
) -> st.SearchStrategy[Any]:
    return st.fixed_dictionaries(
        {
            "_type": st.just(statement.STATEMENT_TYPE),
            "subject": st.lists(subject, min_size=1, max_size=3),
            "predicateType": st.sampled_from(["https://slsa.dev/provenance/v1", "urn:glasslog:predicate:model:v1"]),
        },
        optional={
            "predicate": st.dictionaries(texts.filter(lambda key: key != "digest"), json_values, max_size=3),
            **more,
        },
    )


statements = _statements_about(
    st.fixed_dictionaries({"name": texts.filter(bool), "digest": digests}, optional=_more_of_subject), {}
)
statement_bytes = statements.map(statement.encode_statement)
later_statements = _statements_about(  # version 2 of the rules takes them, and may be the only one
    st.fixed_dictionaries({"digest": digests}, optional={"name": texts, **_more_of_subject}),
    {"more": json_values, "digest": st.one_of(texts, digests)},
)
later_statement_bytes = later_statements.map(lambda one: statement.encode_statement(one, NEWEST))

# --- leaves ---------------------------------------------------------------------------------------

headers = st.builds(  # of either version of the rules
    lambda genesis, author, seq, prev, first, count, root, time, epoch: Header(
        genesis, author, seq, genesis if seq == 1 else prev, 0 if seq == 1 else first, count, root, time, epoch
    ),
    hashes,
    names,
    st.integers(1, 1 << 40),
    hashes,
    st.integers(0, 1 << 40),
    st.integers(1, 4096),
    hashes,
    uints,
    st.one_of(st.none(), uints),
)


def rules_of(header: Header) -> Rules:
    return FIRST if header.epoch is None else NEWEST


def close(header: Header, signature: bytes) -> bytes:
    return encode_header_leaf(cose.sign1(header.encode(), signature, rules_of(header)))


header_leaves = st.builds(close, headers, signatures)


def _member(name: str, role: Role, place: str, keys: list[bytes], optional: bool, quota: int) -> Member:
    voting = role is Role.VALIDATOR
    authors = role is Role.AUTHOR or (optional and voting)
    vote, log, cosign = keys[1:4] if voting else (None, None, None)
    pq = keys[4] * 41 if voting else None
    author, governance = keys[5] if authors else None, keys[6] if optional else None
    return Member(name, role, place, keys[0], vote, log, cosign, pq, author, governance, quota, quota)


members = st.builds(
    _member,
    names,
    st.sampled_from(Role),
    st.from_regex("[A-Z]{2,8}", fullmatch=True),
    st.lists(hashes, min_size=7, max_size=7),
    st.booleans(),
    st.integers(0, (1 << 32) - 1),
)
signed_statements = st.builds(
    lambda alg, more, payload, signature: codec.encode(
        codec.Tagged(18, [codec.encode({1: alg, **more}), {}, payload, signature])
    ),
    st.one_of(st.sampled_from([-8, -7, -48]), texts),
    st.dictionaries(st.one_of(st.integers(4, 400), texts), st.one_of(st.binary(max_size=8), texts), max_size=3),
    st.one_of(st.none(), st.binary(max_size=40)),
    st.binary(min_size=1, max_size=70),
)
changes = st.builds(
    Change,
    hashes,
    uints,
    hashes,
    hashes,
    uints.map(lambda value: max(value, 2)),
    hashes,
    st.booleans(),
    st.dictionaries(names, hashes, max_size=3).map(lambda tokens: tuple(sorted(tokens.items()))),
)
leaves: st.SearchStrategy[Leaf] = st.one_of(
    st.builds(StatementEntry, names, uints, st.one_of(statement_bytes, later_statement_bytes)),
    st.builds(SealedEntry, names, uints, hashes),
    st.builds(HeightEnd, uints, uints, uints, uints, hashes, uints),
    header_leaves.map(decode_leaf),
    st.builds(Genesis, names, st.from_regex(r"[!-*,-~]{1,40}", fullmatch=True), uints, hashes),
    st.builds(MembershipLeaf, uints, members),
    changes.map(lambda change: ChangeLeaf(change.encode())),
    st.builds(SignedStatementLeaf, signed_statements),
)

# --- messages -------------------------------------------------------------------------------------

refs = st.builds(Ref, names, uints, hashes)
ascending_refs = st.lists(refs, max_size=4, unique_by=lambda ref: ref.author).map(
    lambda many: tuple(sorted(many, key=lambda ref: ref.author))
)
kinds_and_digests = st.one_of(
    st.tuples(st.sampled_from([m.VoteKind.NOTARIZE, m.VoteKind.FINALIZE]), hashes),
    st.just((m.VoteKind.NULLIFY, m.NO_DIGEST)),
)
proposals = st.builds(m.Proposal, uints, uints, uints, uints, hashes, uints, ascending_refs, uints, hashes)
votes = st.builds(
    lambda epoch, view, kind, voter, signature: m.Vote(epoch, view, kind[0], kind[1], voter, signature),
    uints,
    uints,
    kinds_and_digests,
    uints,
    signatures,
)
certificates = st.builds(
    lambda epoch, view, kind, signed: m.Certificate(
        epoch, view, kind[0], kind[1], tuple(sorted(signed)), tuple(signed[index] for index in sorted(signed))
    ),
    uints,
    uints,
    kinds_and_digests,
    st.dictionaries(uints, signatures, max_size=5),
)
approvals = st.lists(st.builds(Approval, names, st.sampled_from([*Stopped, None]), signatures), max_size=3).map(tuple)
expiries = st.integers(0, TIME_MAX)
decisions = st.builds(
    Decision,
    changes,
    approvals,
    st.none() | st.builds(Finality, expiries, st.binary(max_size=40), st.binary(max_size=40)),
)
terms = st.builds(ChangeTerms.of, changes, expiries)
approved_changes = st.builds(
    m.ApprovedChange, terms, approvals, st.lists(st.binary(max_size=40), max_size=2).map(tuple)
)
readiness = st.builds(m.Readiness, hashes, names, uints, uints, signatures)
supports = st.builds(m.ChangeSupport, approved_changes, st.lists(readiness, max_size=2).map(tuple))
closings = st.builds(
    ClosingStatement, names, uints, st.booleans(), st.one_of(st.none(), certificates), uints, hashes, signatures
)
nonces = st.binary(min_size=16, max_size=16)
big_signatures = st.integers(0, 255).map(lambda byte: bytes([byte]) * 2420)
messages: st.SearchStrategy[m.Message] = st.one_of(
    st.builds(m.SignedProposal, proposals, signatures),
    votes,
    certificates,
    st.builds(m.Have, ascending_refs),
    st.builds(m.BlockBody, header_leaves, st.binary(max_size=40)),
    st.builds(m.BlockRequest, names, uints, uints, hashes),
    st.builds(m.CertificateRequest, uints, st.lists(uints, max_size=4).map(tuple)),
    st.builds(m.RunRequest, uints),
    st.builds(m.FinalizedRun, st.lists(proposals, max_size=2).map(tuple), certificates),
    st.builds(
        m.Cosignature,
        uints,
        hashes,
        uints,
        signatures,
        signatures,
        big_signatures,
        uints,
        uints,
    ),
    st.builds(
        m.Status,
        uints,
        uints,
        uints,
        uints,
        uints,
        uints,
        uints,
        st.sampled_from(m.Participation),
    ),
    st.builds(m.RecoveryRequest, nonces, st.one_of(st.none(), names), uints, uints),
    st.builds(
        m.RecoveryReply,
        nonces,
        st.one_of(st.none(), certificates),
        st.one_of(st.none(), certificates),
        uints,
        st.one_of(st.none(), header_leaves),
        uints,
        st.one_of(st.none(), votes),
    ),
    st.builds(m.ChainRequest, uints, uints, hashes),
    st.builds(m.NoteRequest, uints),
    st.builds(m.StoredTransitions, st.binary(max_size=4)),
    st.builds(m.TransitionRequest, uints),
    st.builds(m.TransitionCheckpoint, uints, st.binary(max_size=40)),
    approved_changes,
    readiness,
    st.builds(m.SignedProposal, st.builds(replace, proposals, change=changes), signatures, supports),
    st.builds(m.Chain, st.lists(proposals, max_size=2).map(tuple)),
    st.builds(m.EndingRun, st.lists(proposals, max_size=2).map(tuple), decisions),
    st.builds(m.NextMembers, uints, st.lists(st.binary(max_size=40), max_size=2).map(tuple)),
    st.builds(m.CheckpointMessage, st.binary(max_size=40)),
    st.builds(m.Announcement, st.lists(header_leaves, max_size=2).map(tuple)),
)


def code_of(decode: Callable[[], object]) -> str:
    """The code of the DecodeError that ``decode`` raises, or "accepted"; any other exception is the test's failure."""
    try:
        decode()
    except DecodeError as error:
        return error.code
    return "accepted"


def mutations(data: bytes) -> st.SearchStrategy[bytes]:
    """Byte strings near ``data``: one byte changed, taken out or put in, or the end cut off or added to."""
    places = st.integers(0, max(0, len(data) - 1))
    return st.one_of(
        st.builds(lambda at, byte: data[:at] + bytes([byte]) + data[at + 1 :], places, st.integers(0, 255)),
        st.builds(lambda at: data[:at] + data[at + 1 :], places),
        st.builds(lambda at, byte: data[:at] + bytes([byte]) + data[at:], places, st.integers(0, 255)),
        places.map(lambda at: data[:at]),
        st.binary(min_size=1, max_size=3).map(lambda more: data + more),
    )
