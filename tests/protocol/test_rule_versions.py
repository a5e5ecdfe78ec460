"""Versions of the rules (epochs.md, Y14 and Y17): what version 2 takes, in which epoch, and that neither takes both."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import Any

import pytest

from glasslog.audit.listeners import AuditedBlock
from glasslog.claims.index.attestation_index import ClaimsReader
from glasslog.crypto import cose
from glasslog.crypto.identity import Ed25519Key, verify_ed25519
from glasslog.crypto.tiles import split_entries
from glasslog.encoding import codec
from glasslog.encoding.statement import STATEMENT_TYPE, Statement, encode_statement
from glasslog.errors import AdmissionError, ProtocolError
from glasslog.ledger.block import decode_header_leaf, encode_header_leaf
from glasslog.ledger.block_body import Block, build_block
from glasslog.ledger.entry import number_entry
from glasslog.ledger.membership import Membership
from glasslog.ledger.timestamps import read_clock_declaration
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.network_members import state_rules
from glasslog.rule_versions import FIRST_TERM, KNOWN, NEWEST, EpochRules, Rules
from support.complete_blocks import verify_block
from support.reconfigurations import key_of, make_governed

KEY = Ed25519Key(b"\x07" * 32)
GENESIS = sha256(b"genesis").digest()
SECOND = EpochRules(2, NEWEST)
PLAIN: Statement = {
    "_type": STATEMENT_TYPE,
    "subject": [{"name": "m", "digest": {"sha256": b"\x01" * 32}}],
    "predicateType": "a:b",
}
UNNAMED: Statement = {**PLAIN, "subject": [{"digest": {"sha256": b"\x01" * 32}}]}


def _build(term: EpochRules, statement: Statement = PLAIN) -> Block:
    entries = [number_entry("lab", 0, encode_statement(statement, NEWEST))]
    return build_block(
        entries, genesis_hash=GENESIS, author="lab", seq=1, prev=GENESIS, first=0, time=5, sign=KEY.sign, term=term
    )


def _judge(leaf: bytes, entries: bytes, term: EpochRules) -> str:
    try:
        verify_block(
            leaf, entries, genesis_hash=GENESIS, author_key={"lab": KEY.public}.get, verify=verify_ed25519, term=term
        )
    except ProtocolError as error:
        return error.code
    return "accepted"


def test_versions_are_known_by_number_and_have_one_algorithm_each() -> None:
    assert [Rules.of(rules.version) for rules in KNOWN] == list(KNOWN)
    assert [(rules.algorithm, rules.header_epoch) for rules in KNOWN] == [(-8, False), *[(-19, True)] * 3]
    with pytest.raises(
        AdmissionError, match="RULES-01 version 5 of the rules is unknown: this software knows versions up to 4"
    ):
        Rules.of(5)


@pytest.mark.parametrize(
    ("made_for", "judged_in", "verdict"),
    [
        (FIRST_TERM, FIRST_TERM, "accepted"),
        (SECOND, SECOND, "accepted"),
        (FIRST_TERM, SECOND, "BLOCK-02"),
        (SECOND, FIRST_TERM, "BLOCK-02"),
        (SECOND, EpochRules(3, NEWEST), "BLOCK-09"),
        (EpochRules(1, NEWEST), SECOND, "BLOCK-09"),
    ],
)
def test_block_counts_in_its_own_epoch_only(made_for: EpochRules, judged_in: EpochRules, verdict: str) -> None:
    block = _build(made_for)
    assert decode_header_leaf(block.leaf)[0] == block.header
    assert block.header.epoch == (made_for.epoch if made_for.rules.header_epoch else None)
    assert _judge(block.leaf, block.entries, judged_in) == verdict


def test_one_signature_never_makes_two_headers() -> None:
    """The other version's algorithm around the same payload and signature is refused, whichever version judges."""
    for made_for in (FIRST_TERM, SECOND):
        block = _build(made_for)
        _, payload, signature = decode_header_leaf(block.leaf)
        for rules in KNOWN:
            leaf = encode_header_leaf(cose.sign1(payload, signature, rules))
            verdicts = {_judge(leaf, block.entries, term) for term in (FIRST_TERM, SECOND)}
            assert ("accepted" in verdicts) is (leaf == block.leaf)


def test_statement_about_an_unnamed_subject_is_taken_by_version_2_alone() -> None:
    block = _build(SECOND, UNNAMED)
    assert _judge(block.leaf, block.entries, SECOND) == "accepted"
    old = _build(FIRST_TERM, UNNAMED)
    assert _judge(old.leaf, old.entries, FIRST_TERM) == "STMT-10"


def test_membership_judges_headers_by_the_rules_of_its_epoch() -> None:
    first = make_governed(4)
    second = Membership(2, first.genesis_hash, first.members, 2)
    sign: Any = key_of("v0", "author").sign
    for members in (first, second):
        build = partial(
            build_block,
            [number_entry("v0", 0, encode_statement(PLAIN))],
            genesis_hash=first.genesis_hash,
            author="v0",
            seq=1,
            prev=first.genesis_hash,
            first=0,
            time=5,
            sign=sign,
        )
        block = build(term=members.term)
        assert members.read_header(block.leaf, verify_ed25519) == block.header
        with pytest.raises(ProtocolError, match="BLOCK-02 the block header uses version"):
            (second if members is first else first).read_header(block.leaf, verify_ed25519)


# --- readers --------------------------------------------------------------------------------------


def test_subject_without_a_name_is_called_by_its_digest() -> None:
    (subject,) = list_subjects(UNNAMED)
    assert (subject.name, subject.called) == ("", "sha256:0101010101010101…")
    assert Subject("", {"tag": "v1"}).called == "tag:v1"
    assert statement_id(UNNAMED) == sha256(codec.encode(UNNAMED)).digest()


def test_member_behind_the_type_hides_no_claim() -> None:
    """In version 1 a statement ends in its type; readers that look there first must not miss those that go on."""
    said = state_rules("v0", b"\x02" * 32)
    longer = {**said, "anExtensionOfOthers": "x"}
    leaves = [number_entry("v0", at, encode_statement(one, NEWEST)) for at, one in enumerate((said, longer, PLAIN))]
    assert [None if (found := read_clock_declaration(leaf)) is None else found.author for leaf in leaves] == [
        "v0",
        "v0",
        None,
    ]
    block = _build(SECOND)
    reader = ClaimsReader()
    reader.take_block(AuditedBlock(7, replace(block.header, author="v0", count=3), leaves))
    assert ([one[0] for one in reader.batch.statements], reader.batch.others) == ([7, 8], 1)
    reader.take_block(AuditedBlock(11, block.header, split_entries(block.entries)))
    assert reader.batch.others == 2
