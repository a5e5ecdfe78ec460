"""Whose receipt keys are whose: what members declare, what a keys file says, and what neither can be made to say."""

from __future__ import annotations

import base64
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.encoding import codec
from glasslog.encoding.statement import Statement
from glasslog.errors import DecodeError
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import Commitment
from glasslog.predicates.network_members import CompromiseNotice, DeclaredReceiptKey
from glasslog.scitt.receipt_keys import (
    EdDsaSigner,
    Es256Signer,
    ReceiptSigner,
    declare,
    format_keyring,
    parse_keyring,
    read_declaration,
    read_receipt_keys,
)
from support.small_log import ORIGIN, seed

SIGNERS: list[ReceiptSigner] = [Es256Signer(seed(0)), EdDsaSigner(seed(1)), Es256Signer(seed(2))]
KEYS = [signer.public for signer in SIGNERS]


def notice(owner: str, kid: bytes, use: str = "receipts") -> Statement:
    said = CompromiseNotice(
        key=Commitment(digest={"sha256": kid}),
        use=use,
        since="2026-01-02T03:04:05Z",
        cause="theft",  # type: ignore[arg-type] # one of its words
    )
    return said.statement(Subject(owner, {"sha256": kid}))


@pytest.mark.parametrize("signer", SIGNERS)
def test_member_s_declaration_names_its_key(signer: ReceiptSigner) -> None:
    """E9."""
    assert read_declaration(declare(signer, ORIGIN, "a"), ORIGIN, "a") == signer.public


def test_nobody_declares_another_s_key() -> None:
    """E9: copied word for word, or with a proof for another log, it is not theirs; the owner's stays the owner's."""
    own = declare(SIGNERS[0], ORIGIN, "a")
    with pytest.raises(
        DecodeError, match="RECEIPT-07 the receipt key that b declares has no valid proof of possession"
    ):
        read_declaration(own, ORIGIN, "b")
    with pytest.raises(DecodeError, match="RECEIPT-07"):
        read_declaration(declare(SIGNERS[0], "elsewhere.example/log", "a"), ORIGIN, "a")
    assert read_receipt_keys([("b", own), ("a", own)], ORIGIN) == {"a": (KEYS[0],)}


def test_keys_of_the_past_stay_and_stolen_ones_go() -> None:
    """E9: a notice of somebody else, or about another use of a key, takes nothing away."""
    stated = [("a", declare(signer, ORIGIN, "a")) for signer in SIGNERS]
    assert read_receipt_keys([*stated, stated[0]], ORIGIN) == {"a": tuple(KEYS)}
    others = [("b", notice("a", KEYS[0].kid)), ("a", notice("a", KEYS[0].kid, "blocks"))]
    assert read_receipt_keys([*others, *stated], ORIGIN) == {"a": tuple(KEYS)}
    assert read_receipt_keys([("a", notice("a", KEYS[0].kid)), *stated], ORIGIN) == {"a": tuple(KEYS[1:])}
    assert read_receipt_keys([*stated[:1], ("a", notice("a", KEYS[0].kid))], ORIGIN) == {}


@pytest.mark.parametrize("spoilt", ["", "AAAA", base64.b64encode(codec.encode({1: 2})).decode()])
def test_declaration_without_a_key_declares_nothing(spoilt: str) -> None:
    said = replace(DeclaredReceiptKey.read(declare(SIGNERS[0], ORIGIN, "a")), key=spoilt or "AA==")
    assert read_receipt_keys([("a", said.statement(Subject("a", {"sha256": b"x"})))], ORIGIN) == {}


@given(st.lists(st.sampled_from([("a", 0), ("b.example", 1), ("a", 2)]), min_size=1, unique=True))
def test_keys_file_is_read_as_it_was_written(chosen: list[tuple[str, int]]) -> None:
    keys = {name: tuple(KEYS[i] for other, i in chosen if other == name) for name, _ in chosen}
    text = format_keyring(keys)
    assert parse_keyring(text) == keys
    assert parse_keyring(b"# mine\n\n" + text.replace(b"\n", b"\r\n") + text) == keys


@pytest.mark.parametrize(
    ("text", "code"),
    [
        (b"", "RECEIPT-08"),
        (b"# nothing\n", "RECEIPT-08"),
        (b"a\n", "RECEIPT-08"),
        (b"A! pg==\n", "RECEIPT-08"),
        (b"a !!!\n", "RECEIPT-08"),
        (b"a \xff\n", "RECEIPT-08"),
        (b"a oA==\n", "RECEIPT-07"),
        (b"a /w==\n", "CBOR-06"),
        (format_keyring({"a": KEYS[:1], "b": KEYS[:1]}), "RECEIPT-08"),
        (b"#" * (1 << 20 | 1), "RECEIPT-08"),
    ],
)
def test_what_is_no_keys_file_is_refused(text: bytes, code: str) -> None:
    with pytest.raises(DecodeError) as refusal:
        parse_keyring(text)
    assert refusal.value.code == code
