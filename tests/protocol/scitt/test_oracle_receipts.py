"""Strangers' verifiers accept our receipts: PyPI's scitt-cose whole, cwt the signature; pycose writes the statement.

They run in an environment of their own (``cose_judges``).
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from glasslog.crypto.cose import parse_signed_statement
from glasslog.scitt.receipt import CONSISTENCY, INCLUSION, sign_root, with_proof
from glasslog.scitt.receipt_keys import EdDsaSigner, Es256Signer, ReceiptSigner
from support.cose_libraries import find_judges, judge, make_statement
from support.small_log import SmallLog, seed

pytestmark = [pytest.mark.extended, pytest.mark.xdist_group("cose-oracle")]

SIGNERS: list[ReceiptSigner] = [Es256Signer(seed("receipt", 0)), EdDsaSigner(seed("receipt", 1))]


@pytest.fixture(scope="session")
def oracle(pytestconfig: pytest.Config) -> Path:
    return find_judges(pytestconfig)


@pytest.fixture(scope="session")
def statement(oracle: Path) -> bytes:
    return make_statement(oracle)


@pytest.mark.extended
@pytest.mark.parametrize("signer", SIGNERS)
def test_strangers_accept_our_receipt_of_a_stranger_s_statement(
    oracle: Path, statement: bytes, signer: ReceiptSigner
) -> None:
    """R2 and R3: the leaf is the statement byte for byte, and the receipt holds elsewhere as it does here."""
    assert parse_signed_statement(statement).payload == b"a statement of somebody else's"
    log = SmallLog()
    log.append([b"genesis", b"policy", statement, b"after"])
    path = log.reader.inclusion_proof(2)
    receipt = with_proof(sign_root(log.checkpoint, "institute-0", signer), INCLUSION, (4, 2), path)
    receipt.verify_inclusion(statement, signer.public)
    answer = judge(oracle, receipt, statement, signer.public)
    assert (answer["scitt_cose"], answer["cwt"]) == (True, True), answer
    forged = replace(receipt, signature=bytes(63) + b"\x01")
    wrong = judge(oracle, forged, statement, signer.public)
    assert (wrong["scitt_cose"], wrong["cwt"]) == (False, False), wrong
    other = judge(oracle, receipt, statement[:-1] + b"x", signer.public)
    assert not other["scitt_cose"], other


@pytest.mark.parametrize("signer", SIGNERS)
def test_cwt_accepts_the_signature_of_a_consistency_receipt(oracle: Path, signer: ReceiptSigner) -> None:
    log = SmallLog()
    log.append([b"0", b"1", b"2"])
    older = log.checkpoint
    log.append([b"3", b"4"])
    path = log.reader.consistency_proof(3)
    receipt = with_proof(sign_root(log.checkpoint, "institute-0", signer), CONSISTENCY, (3, 5), path)
    receipt.verify_consistency(older, signer.public)
    answer = judge(oracle, receipt, b"0", signer.public)
    assert (answer["scitt_cose"], answer["cwt"]) == (False, True), answer
