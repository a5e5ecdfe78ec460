"""Closing statements, and where they say that an epoch ends (specs/protocol/epochs.md, Y5 and Y6)."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given

from glasslog.consensus.closing_statement import (
    ClosingStatement,
    EpochTip,
    check_closing,
    check_tip,
    decode_closing,
    find_tip,
    list_claims,
)
from glasslog.consensus.messages import Certificate, VoteKind
from glasslog.errors import ProtocolError
from support.replica_harness import GENESIS_HASH, NETWORK, certify
from support.wire_values import closings
from system.simulation.suite import public_key, sign, verify

pytestmark = pytest.mark.main

PRESENT = NETWORK.membership
LOW, HIGH = certify(3, VoteKind.FINALIZE, b"a" * 32), certify(5, VoteKind.NOTARIZE, b"b" * 32)


def close(
    name: str, certificate: Certificate | None = LOW, *, kept: bool = True, epoch: int = 1, published: int = 9
) -> ClosingStatement:
    draft = ClosingStatement(name, epoch, kept, certificate, published, bytes(32))
    return replace(draft, signature=sign(public_key(name, "vote"), draft.signed_bytes(GENESIS_HASH)))


@given(closings)
def test_statements_survive_in_stores_and_files(statement: ClosingStatement) -> None:
    assert decode_closing(statement.encode()) == statement


def test_a_statement_is_by_a_validator_of_the_epoch_and_its_certificate_holds() -> None:
    check_closing(close("v1"), PRESENT, verify)
    check_closing(close("v1", None), PRESENT, verify)
    for wrong, code in (
        (close("v1", epoch=2), "CLOSING-01"),
        (close("lab"), "CLOSING-01"),
        (replace(close("v1"), published=10), "CLOSING-01"),
        (replace(close("v1"), name="v2"), "CLOSING-01"),
        (close("v1", certify(3, VoteKind.NULLIFY)), "CLOSING-01"),
        (close("v1", replace(LOW, epoch=2)), "CLOSING-01"),
        (close("v1", certify(3, VoteKind.FINALIZE, b"a" * 32, (1, 2))), "CERT-01"),
        (close("v1", replace(LOW, digest=b"c" * 32)), "VOTE-02"),
    ):
        with pytest.raises(ProtocolError) as caught:
            check_closing(wrong, PRESENT, verify)
        assert caught.value.code == code


def test_the_tip_is_the_highest_certified_height_of_any_statement() -> None:
    """Also where it is notarized alone, and the last final height lies below it."""
    statements = [close("v0"), close("v1", HIGH), close("v2", None)]
    assert find_tip(statements, PRESENT) == EpochTip(HIGH, by_copies=False)
    assert find_tip([close("v0", None), close("v1", None)], PRESENT) == EpochTip(None, by_copies=False)


def test_the_tip_is_found_by_copies_where_too_few_kept_their_state() -> None:
    lost = [close("v0", HIGH), close("v1", LOW, kept=False), close("v2", LOW, kept=False)]
    assert find_tip(lost, PRESENT) == EpochTip(HIGH, by_copies=True)
    twice = [close("v0"), close("v0", HIGH)]
    assert find_tip(twice, PRESENT).by_copies, "one validator kept its state, whatever it says twice"


def test_what_lies_above_the_tip_shows_that_a_statement_is_missing() -> None:
    tip = EpochTip(LOW, by_copies=False)
    check_tip(tip, None)
    check_tip(tip, LOW)
    check_tip(EpochTip(LOW, by_copies=True), HIGH)
    with pytest.raises(ProtocolError, match="CLOSING-02"):
        check_tip(tip, HIGH)
    assert list_claims([close("v0"), close("v2", published=10), close("v1", published=11)], 9) == ("v1", "v2")
