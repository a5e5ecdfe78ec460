"""specs/protocol/wire.cddl against real bytes, by a CDDL tool that shares nothing with the code."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from dataclasses import replace
from functools import cache, partial
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from glasslog.consensus import messages as m
from glasslog.consensus import wire
from glasslog.consensus.closing_statement import ClosingStatement, decode_closing
from glasslog.consensus.equivocation_evidence import Evidence, Fault, decode_evidence
from glasslog.crypto import cose
from glasslog.encoding import codec
from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement
from glasslog.ledger import block
from glasslog.ledger.entry import (
    ChangeLeaf,
    Genesis,
    HeaderLeaf,
    HeightEnd,
    Leaf,
    Member,
    MembershipLeaf,
    Role,
    SealedEntry,
    SignedStatementLeaf,
    StatementEntry,
    check_entry,
    decode_leaf,
    encode_leaf,
)
from glasslog.reconfiguration.approvals import (
    Approval,
    ChangeTerms,
    Decision,
    Finality,
    Stopped,
    approval_bytes,
    decode_decision,
)
from glasslog.reconfiguration.bootstrap import Card, founding_bytes
from glasslog.reconfiguration.messages import NO_NETWORK, Candidate, Change, candidate_bytes
from glasslog.reconfiguration_file import AdoptedProposal
from glasslog.rule_versions import KNOWN, NEWEST, Rules
from support.change_files import EMPTY, PRESENT, decide
from support.example_counts import few
from support.golden_log import vary
from support.paths import SPECS
from support.reconfigurations import candidate_of
from support.wire_values import (
    certificates,
    closings,
    code_of,
    decisions,
    hashes,
    headers,
    leaves,
    messages,
    mutations,
    names,
    proposals,
    rules_of,
    uints,
)

cddl = pytest.importorskip("cddl_verifier", reason="the CDDL tool `cddl-verifier` is not installed")
logging.getLogger("cddl_verifier").setLevel(logging.CRITICAL)  # it logs an error for each alternative that does not fit

CDDL = (SPECS / "protocol/wire.cddl").read_text()
ROOT = "any-bytes"
H, S = bytes(32), bytes(64)


@cache
def _schema(text: str) -> Any:
    return cddl.Validator(text)


def _accepts(data: bytes, root: str = ROOT, text: str = CDDL) -> bool:
    return bool(_schema(text).validate(data, root_type=root).valid)


evidence = st.builds(
    lambda fault, epoch, accused, one: Evidence(fault, epoch, accused, one, one + b"\x00").encode(),
    st.sampled_from(Fault),
    uints,
    names,
    st.binary(max_size=20),
)
signed = st.one_of(
    evidence,
    st.builds(m.vote_bytes, hashes, uints, uints, st.sampled_from([m.VoteKind.NOTARIZE, m.VoteKind.FINALIZE]), hashes),
    headers.map(lambda header: cose.to_be_signed(header.encode(), rules_of(header))),
)


LEAVES = {4: "leaf-2", 3: "leaf-2", 2: "leaf-2", 1: "leaf-1"}  # by version of the rules


@settings(max_examples=few(60))
@given(messages)
def test_every_message_is_in_the_grammar(message: m.Message) -> None:
    assert _accepts(wire.encode_message(message), "message")


@settings(max_examples=few(60), suppress_health_check=[HealthCheck.too_slow])
@given(leaves)
def test_every_leaf_is_in_the_grammar_of_its_rules(leaf: Leaf) -> None:
    data = encode_leaf(leaf)
    taken = [rules for rules in KNOWN if code_of(partial(_judge_leaf, data, rules)) == "accepted"]
    assert taken
    assert all(_accepts(data, LEAVES[rules.version]) for rules in taken)


@settings(max_examples=few(30))
@given(
    st.one_of(
        signed,
        proposals.map(m.Proposal.encode),
        certificates.map(wire.encode_certificate),
        decisions.map(Decision.encode),
        closings.map(ClosingStatement.encode),
        closings.map(lambda closing: closing.signed_bytes(H)),
    )
)
def test_everything_that_is_signed_or_stored_is_in_the_grammar(data: bytes) -> None:
    assert _accepts(data)


# Rules that the grammar does not state (wire.cddl, first lines): order, agreement between fields, sizes, roles.
BEYOND_GRAMMAR = (
    "CBOR-",
    "WIRE-03",
    "WIRE-05",
    "WIRE-06",
    "MEMBER-09",
    "STMT-",
    "BLOCK-02",
    "EVIDENCE-03",
    "COSE-04",
    "CHANGE-01",
)


def _agree(data: bytes, root: str, decode: Callable[[bytes], object]) -> None:
    """What the decoder accepts the grammar accepts; what only the grammar accepts breaks a rule beyond it."""
    verdict = code_of(lambda: decode(data))
    assert _accepts(data, root) or verdict != "accepted"
    assert verdict == "accepted" or verdict.startswith(BEYOND_GRAMMAR) or not _accepts(data, root), verdict


@settings(max_examples=few(100))
@given(messages.map(wire.encode_message).flatmap(mutations))
def test_grammar_and_decoder_agree_on_changed_messages(data: bytes) -> None:
    _agree(data, "message", wire.decode_message)


def _judge_leaf(data: bytes, rules: Rules) -> None:
    leaf = decode_leaf(data)
    if isinstance(leaf, StatementEntry):
        check_entry(data, leaf.author, leaf.seq, rules)
    if isinstance(leaf, HeaderLeaf):
        block.decode_header_leaf(data, rules)
    if isinstance(leaf, ChangeLeaf):
        Change.decode(leaf.change)


@settings(max_examples=few(100), suppress_health_check=[HealthCheck.too_slow])
@given(leaves.flatmap(lambda leaf: mutations(encode_leaf(leaf))), st.sampled_from(KNOWN))
def test_grammar_and_decoder_agree_on_changed_leaves(data: bytes, rules: Rules) -> None:
    _agree(data, LEAVES[rules.version], partial(_judge_leaf, rules=rules))


# --- one instance of everything ---------------------------------------------------------------------

_STATEMENT = encode_statement(
    {
        "_type": STATEMENT_TYPE,
        "subject": [{"name": "m", "digest": {"sha256": H, "note": "text"}}],
        "predicateType": "urn:x:y",
        "predicate": {"a": [1, 1.5, "x", True, None, {"digest": {"x": b"\x01", "y": "z", "n": 1}}, {"digest": "text"}]},
    }
)
_ANY_STATEMENT = encode_statement(
    {"_type": STATEMENT_TYPE, "subject": [{"digest": {"sha256": H}}], "predicateType": "urn:x:y", "more": [1]}, NEWEST
)
_HEADER = block.Header(H, "lab", 2, H, 3, 1, H, 7).encode()
_LATER_HEADER = block.Header(H, "lab", 2, H, 3, 1, H, 7, 2).encode()
_REF = block.Ref("lab", 1, H)
_PROPOSAL = m.Proposal(1, 2, 3, 1, H, 4, (_REF,), 5, H)
_CERTIFICATE = m.Certificate(1, 2, m.VoteKind.NOTARIZE, H, (0, 2), (S, S))
_VALIDATOR = Member("v", Role.VALIDATOR, "DE", H, H, H, H, bytes(1312), H, H, 1, 2)
_OBSERVER = Member("o", Role.OBSERVER, "BR", H, None, None, None, None, None, None, 0, 0)
_CHANGE = Change(H, 1, H, H, 2, H, tokens=(("v", H),))
_DECISION = Decision(_CHANGE, (Approval("v", Stopped.CLOSED, S),))
_CLOSING = ClosingStatement("v", 1, True, _CERTIFICATE, 5, H, S)

_LEAVES: list[Leaf] = [
    SealedEntry("lab", 4, H),
    HeightEnd(1, 2, 3, 4, H, 5),
    Genesis("net", "origin.example/1", 6, H),
    MembershipLeaf(1, _VALIDATOR),
    MembershipLeaf(1, _OBSERVER),
    SignedStatementLeaf(codec.encode(codec.Tagged(18, [codec.encode({1: -8, 4: b"k", "x": 1}), {}, None, b"s"]))),
    ChangeLeaf(_CHANGE.encode()),
]
_LEAVES_1: list[Leaf] = [HeaderLeaf(cose.sign1(_HEADER, S)), StatementEntry("lab", 3, _STATEMENT)]
_LEAVES_2: list[Leaf] = [HeaderLeaf(cose.sign1(_LATER_HEADER, S, NEWEST)), StatementEntry("lab", 3, _ANY_STATEMENT)]
_MESSAGES: list[m.Message] = [
    m.SignedProposal(_PROPOSAL, S),
    m.Vote(1, 2, m.VoteKind.NULLIFY, b"", 3, S),
    m.Vote(1, 2, m.VoteKind.FINALIZE, H, 3, S),
    _CERTIFICATE,
    m.Have((_REF,)),
    m.BlockBody(b"h", b"e"),
    m.BlockRequest("lab", 1, 2, H),
    m.CertificateRequest(1, (2, 3)),
    m.RunRequest(4),
    m.FinalizedRun((_PROPOSAL,), _CERTIFICATE),
    m.Cosignature(1, H, 2, S, S, bytes(2420), 3),
    m.Status(1, 2, 3, 4, 5, 6, 7),
    m.RecoveryRequest(bytes(16), "lab"),
    m.RecoveryRequest(bytes(16), None),
    m.RecoveryReply(bytes(16), _CERTIFICATE, _CERTIFICATE, 1, b"h"),
    m.RecoveryReply(bytes(16), None, None, 1, None, 1, m.Vote(1, 2, m.VoteKind.NULLIFY, b"", 3, S)),
    m.ChainRequest(1, 2, H),
    m.Chain((_PROPOSAL,)),
    m.CheckpointMessage(b"note"),
    m.Announcement((b"h",)),
    m.EndingRun((_PROPOSAL,), _DECISION),
    m.NextMembers(2, (b"leaf",)),
    m.NoteRequest(7),
    m.StoredTransitions(b"\x0e"),
    m.TransitionRequest(1),
    m.TransitionCheckpoint(1, b"note"),
]
_TERMS = ChangeTerms.of(_CHANGE, 7)
_APPROVED = m.ApprovedChange(_TERMS, (Approval("v", None, S),), (b"a",))
_READY = m.Readiness(H, "v", 1, 2, S)
_CHANGE_PROPOSAL = replace(_PROPOSAL, change=_CHANGE)
_MESSAGES += [_APPROVED, _READY, m.SignedProposal(_CHANGE_PROPOSAL, S, m.ChangeSupport(_APPROVED, (_READY,)))]
_judge_by_1, _judge_by_2 = (partial(_judge_leaf, rules=rules) for rules in KNOWN[:2])
_EVIDENCE = Evidence(Fault.AUTHOR_FORK, 1, "lab", b"a", b"b").encode()
READ: list[tuple[bytes, Callable[[bytes], object]]] = [
    *((encode_leaf(leaf), _judge_by_1) for leaf in _LEAVES + _LEAVES_1),
    *((encode_leaf(leaf), _judge_by_2) for leaf in _LEAVES_2),
    *((wire.encode_message(message), wire.decode_message) for message in _MESSAGES),
    (_EVIDENCE, decode_evidence),
    (_PROPOSAL.encode(), wire.decode_proposal),
    (wire.encode_certificate(_CERTIFICATE), wire.decode_certificate),
    (_DECISION.encode(), decode_decision),
    (replace(_DECISION, finality=Finality(7, b"p", b"c")).encode(), decode_decision),
    (_CLOSING.encode(), decode_closing),
]
SIGNED = [
    m.vote_bytes(H, 1, 2, m.VoteKind.NULLIFY, b""),
    cose.to_be_signed(_HEADER),
    cose.to_be_signed(_LATER_HEADER, NEWEST),
    candidate_bytes(NO_NETWORK, 0, _OBSERVER),
    approval_bytes(_CHANGE, Stopped.CLOSED),
    Card(Candidate(_VALIDATOR, (S, bytes(2420))), "a:1", None, 1).encode(),
    founding_bytes(H),
    _TERMS.encode(),
    _READY.signed_bytes(),
    _CLOSING.signed_bytes(H),
]
FILES = [
    decide(candidate_of("v9", PRESENT, jurisdiction="ZA"), drop=["v1"]).encode(),
    replace(EMPTY, expires=7).encode(),
    replace(decide(), adopted=AdoptedProposal(_CHANGE_PROPOSAL, (b"a",))).encode(),
]
INSTANCES = [data for data, _ in READ] + SIGNED + FILES


@cache
def _rules(text: str) -> dict[str, str]:
    """Every rule of the grammar by name; a rule begins at the start of a line and ends before the next."""
    bare = re.sub(r"^\s*;.*$", "", text, flags=re.MULTILINE)
    rules = re.finditer(r"^([a-z][a-z0-9-]*) = .*?(?=^[a-z]|\Z)", bare, re.MULTILINE | re.DOTALL)
    return {rule[1]: rule[0] for rule in rules}


GROUPS = {"kind-and-digest", "typed", "block-type", "closing-fields"}


def test_the_grammar_accepts_each_instance() -> None:
    assert [data.hex() for data in INSTANCES if not _accepts(data)] == []


@pytest.mark.extended
@pytest.mark.parametrize("rule", sorted(_rules(CDDL)))
def test_every_rule_decides_about_some_instance(rule: str) -> None:
    """With the rule made unsatisfiable, some instance is no longer accepted: nothing in the grammar is idle."""
    bare = "".join(_rules(CDDL).values())
    broken = bare.replace(_rules(CDDL)[rule], f'{rule} = "no bytes of ours"\n', 1)
    assert broken != bare
    if rule in GROUPS:  # a stand-in is one too
        broken = broken.replace(f"{rule} = ", f"{rule} = (never: ").replace('ours"\n', 'ours")\n')
    own = [(encode_leaf(leaf), LEAVES[1]) for leaf in _LEAVES_1]  # version 2 takes what is left of these as well
    assert any(not _accepts(data, root, broken) for data, root in own + [(data, ROOT) for data in INSTANCES]), rule


PARTS = [codec.decode(part, size_max=1 << 17) for part in (_PROPOSAL.encode(), wire.encode_certificate(_CERTIFICATE))]


@pytest.mark.extended
@pytest.mark.parametrize("data", [data for data, _ in READ], ids=lambda data: data[:3].hex())
def test_grammar_and_decoders_agree_on_every_value_near_an_instance(data: bytes) -> None:
    """The root is the whole grammar: whatever no decoder takes for a reason within the grammar, it must not take."""
    decoders = list(dict.fromkeys(decode for _, decode in READ))
    for other in map(codec.encode, vary(codec.decode(data, size_max=1 << 17, tags=(18,)), PARTS)):
        verdicts = [code_of(partial(decode, other)) for decode in decoders]
        if "accepted" in verdicts:
            assert _accepts(other), other.hex()
        elif not any(verdict.startswith(BEYOND_GRAMMAR) for verdict in verdicts):
            assert not _accepts(other), (verdicts, other.hex())
