"""Checkpoints and a validator's three lines."""

from __future__ import annotations

import json
from base64 import b64encode

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from glasslog.crypto.checkpoint import (
    TIME_MAX,
    Checkpoint,
    check_line,
    cosignature_lines,
    cosignature_v1_message,
    format_checkpoint,
    subtree_v1_message,
)
from glasslog.crypto.identity import TYPE_ED25519, TYPE_SUBTREE_V1, VerifierKey
from glasslog.crypto.merkle import EMPTY_ROOT
from glasslog.crypto.signed_note import Note, NoteLine, verify_note
from glasslog.errors import DecodeError
from support.small_log import ORIGIN, TIME, make_checkpoint, make_policy, make_validator, make_validators
from support.vector_files import find_vectors

pytestmark = pytest.mark.main

CHECKPOINT = Checkpoint(ORIGIN, 5, bytes(range(32)))
ROOT = b64encode(CHECKPOINT.root).decode()
VALIDATOR = make_validator(0)
LOG, ED25519, MLDSA44 = VALIDATOR.keys.sign(CHECKPOINT, TIME)

checkpoints = st.builds(
    Checkpoint,
    st.text(st.characters(codec="utf-8", exclude_categories=["Cs", "Cc"]), min_size=1, max_size=60),
    st.integers(1, (1 << 63) - 1),
    st.binary(min_size=32, max_size=32),
)


@given(checkpoints)
@example(Checkpoint("go.sum database tree", 1, bytes(32)))
@example(Checkpoint(ORIGIN, 0, EMPTY_ROOT))
def test_checkpoint_round_trips(checkpoint: Checkpoint) -> None:
    assert Checkpoint.parse(checkpoint.text) == checkpoint


@given(checkpoints, st.data())
def test_checkpoint_text_has_one_spelling(checkpoint: Checkpoint, data: st.DataObject) -> None:
    text = checkpoint.text
    place = data.draw(st.integers(0, len(text)))
    changed = text[:place] + data.draw(st.text("\n 0+-1=/A", max_size=2)) + text[place + data.draw(st.integers(0, 1)) :]
    try:
        parsed = Checkpoint.parse(changed)
    except DecodeError:
        return
    assert parsed.text == changed


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("", "CHECKPOINT-01"),
        (f"{ORIGIN}\n5\n", "CHECKPOINT-01"),
        (f"{ORIGIN}\n5\n{ROOT}", "CHECKPOINT-01"),
        (f"{ORIGIN}\n5\n{ROOT}\nan extension\n", "CHECKPOINT-01"),
        (f"{ORIGIN}\n5\n{ROOT}\n\n", "CHECKPOINT-01"),
        (f"\n5\n{ROOT}\n", "CHECKPOINT-02"),
        (f"{'x' * 256}\n5\n{ROOT}\n", "CHECKPOINT-02"),
        (f"{ORIGIN}\n05\n{ROOT}\n", "CHECKPOINT-03"),
        (f"{ORIGIN}\n-5\n{ROOT}\n", "CHECKPOINT-03"),
        (f"{ORIGIN}\n+5\n{ROOT}\n", "CHECKPOINT-03"),
        (f"{ORIGIN}\n \n{ROOT}\n", "CHECKPOINT-03"),
        (f"{ORIGIN}\n5 \n{ROOT}\n", "CHECKPOINT-03"),
        (f"{ORIGIN}\n\u0665\n{ROOT}\n", "CHECKPOINT-03"),
        (f"{ORIGIN}\n{1 << 63}\n{ROOT}\n", "CHECKPOINT-03"),
        (f"{ORIGIN}\n5\n{ROOT[:-1]}\n", "CHECKPOINT-04"),
        (f"{ORIGIN}\n5\nAAAA\n", "CHECKPOINT-04"),
        (f"{ORIGIN}\n5\n{'A' * 42}B=\n", "CHECKPOINT-04"),
        (f"{ORIGIN}\n0\n{ROOT}\n", "CHECKPOINT-04"),
    ],
)
def test_checkpoint_malformed_is_refused(text: str, code: str) -> None:
    with pytest.raises(DecodeError, match=code):
        Checkpoint.parse(text)


# --- messages -------------------------------------------------------------------------------------


def test_cosignature_v1_message_is_the_specifications() -> None:
    assert cosignature_v1_message(TIME, CHECKPOINT.text) == (
        f"cosignature/v1\ntime {TIME}\n{ORIGIN}\n5\n{ROOT}\n".encode()
    )


@pytest.mark.unit  # a checkout does not have these vectors
def test_subtree_v1_message_is_the_demos() -> None:
    folder = find_vectors("derived-demo")
    checkpoint = Checkpoint.parse(Note.parse((folder / "checkpoint").read_bytes()).text)
    message = subtree_v1_message("validator0.example/ledger1", 1_784_764_800, checkpoint)
    assert message.hex() == (folder / "mldsa-v0-cosigned_message.hex").read_text().strip()


@pytest.mark.unit  # a checkout does not have these vectors
def test_checkpoints_of_the_demo_verify() -> None:
    folder = find_vectors("derived-demo")
    keys = [VerifierKey.parse(text) for text in json.loads((folder / "vkeys.json").read_text()).values()]
    for name, count in (("checkpoint", 5), ("checkpoint.with-mldsa", 9)):
        note = Note.parse((folder / name).read_bytes())
        verified = verify_note(note, keys, check=check_line)
        assert len(verified) == len(note.lines) == count
        assert {line.time for key, line in zip(verified, note.lines, strict=True) if key.type != TYPE_ED25519} == {
            1_784_764_800
        }


# --- one validator's lines ------------------------------------------------------------------------


def holds(**changed: object) -> bool:
    arguments: dict[str, object] = {"time": TIME, "log": LOG, "ed25519": ED25519, "mldsa44": MLDSA44, **changed}
    lines = cosignature_lines(VALIDATOR.cosigner, **arguments)  # type: ignore[arg-type]  # a test of wrong ones
    return all(
        check_line(key, CHECKPOINT.text, line.signature) for key, line in zip(VALIDATOR.cosigner, lines, strict=True)
    )


def test_cosignature_signed_holds_and_changed_does_not() -> None:
    assert holds()
    for changed in (
        {"time": 0},
        {"time": TIME_MAX + 1},
        {"time": TIME + 1},
        {"log": ED25519},
        {"log": b""},
        {"ed25519": LOG},
        {"ed25519": bytes(72)},
        {"mldsa44": bytes(2420)},
        {"mldsa44": MLDSA44[:-1]},
    ):
        assert not holds(**changed), changed


def test_cosignature_of_a_time_beyond_the_last_does_not_hold() -> None:
    """Each line is signed for the very time that it states."""
    keys = VALIDATOR.keys
    for time, holds_then in ((TIME_MAX, True), (TIME_MAX + 1, False)):
        signed = (
            keys.ed25519.sign(cosignature_v1_message(time, CHECKPOINT.text)),
            keys.mldsa44.sign(subtree_v1_message(keys.name, time, CHECKPOINT)),
        )
        for key, raw in zip(VALIDATOR.cosigner[1:], signed, strict=True):
            assert check_line(key, CHECKPOINT.text, time.to_bytes(8, "big") + raw) is holds_then


@pytest.mark.parametrize(
    "other",
    [
        Checkpoint(ORIGIN, 6, CHECKPOINT.root),
        Checkpoint(ORIGIN, 5, bytes(32)),
        Checkpoint(ORIGIN + "x", 5, CHECKPOINT.root),
    ],
)
def test_cosignature_of_another_checkpoint_does_not_verify(other: Checkpoint) -> None:
    lines = cosignature_lines(VALIDATOR.cosigner, time=TIME, log=LOG, ed25519=ED25519, mldsa44=MLDSA44)
    for key, line in zip(VALIDATOR.cosigner, lines, strict=True):
        assert check_line(key, CHECKPOINT.text, line.signature)
        assert not check_line(key, other.text, line.signature)
        assert not check_line(key, CHECKPOINT.text, line.signature[:-1])
        assert not check_line(key, CHECKPOINT.text, b"")


def test_cosignature_0x06_commits_to_its_name_and_0x04_does_not() -> None:
    renamed = VerifierKey.build("another/small", TYPE_SUBTREE_V1, VALIDATOR.cosigner.mldsa44.key)
    lines = cosignature_lines(VALIDATOR.cosigner, time=TIME, log=LOG, ed25519=ED25519, mldsa44=MLDSA44)
    assert not check_line(renamed, CHECKPOINT.text, lines[2].signature)


def test_cosignature_0x06_of_time_0_does_not_count_in_a_note() -> None:
    message = subtree_v1_message(VALIDATOR.keys.name, 0, CHECKPOINT)
    signature = bytes(8) + VALIDATOR.keys.mldsa44.sign(message)
    assert not check_line(VALIDATOR.cosigner.mldsa44, CHECKPOINT.text, signature)


def test_cosignature_0x06_over_extension_lines_does_not_hold() -> None:
    lines = cosignature_lines(VALIDATOR.cosigner, time=TIME, log=LOG, ed25519=ED25519, mldsa44=MLDSA44)
    assert not check_line(VALIDATOR.cosigner.mldsa44, CHECKPOINT.text + "extension\n", lines[2].signature)


def test_signing_at_no_time_is_our_bug() -> None:
    with pytest.raises(ValueError, match="time 0"):
        VALIDATOR.keys.sign(CHECKPOINT, 0)


# --- the note -------------------------------------------------------------------------------------


def test_checkpoint_note_has_three_lines_a_validator_in_order() -> None:
    data = make_checkpoint(CHECKPOINT, make_validators(4))
    note = Note.parse(data)
    expected = [(key.name, key.key_id) for key in make_policy(4).bft().keys]
    assert [(line.name, line.key_id) for line in note.lines] == expected
    assert {line.name for line in note.lines[::3]} == {ORIGIN}
    # 4 x (Ed25519 log line + 0x04 + 0x06), as reckoned in the study of formats: about 3.5 kB a validator.
    assert len(data) < 15_000


def test_checkpoint_note_of_the_largest_network_fits_stock_clients() -> None:
    groups = [
        (
            NoteLine(ORIGIN, number.to_bytes(4, "big"), bytes(64)),
            NoteLine(f"v{number}", bytes(4), bytes(72)),
            NoteLine(f"v{number}", b"\x01\x00\x00\x00", bytes(2428)),
        )
        for number in range(64)
    ]
    note = Note.parse(format_checkpoint(CHECKPOINT, groups))
    assert len(note.lines) <= 100
    assert [line.name for line in note.lines].count(ORIGIN) == 1
    cosigners = {line.name for line in note.lines} - {ORIGIN}
    assert len(cosigners) >= 64 - 63 // 3
    own = Note.parse(format_checkpoint(CHECKPOINT, groups[:43], own=40))
    assert [line for line in own.lines if line.name == ORIGIN] == [groups[40][0]]
    exact = Note.parse(format_checkpoint(CHECKPOINT, groups[:33]))
    assert len(exact.lines) == 99


def test_checkpoint_note_without_signatures_is_our_bug() -> None:
    with pytest.raises(ValueError, match="at least one signature"):
        format_checkpoint(CHECKPOINT, [])
