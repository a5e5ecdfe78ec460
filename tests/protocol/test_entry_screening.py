"""All validators of entries accept the same ones, because a difference would split the network (L6)."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.encoding import codec
from glasslog.encoding.codec import Value
from glasslog.encoding.statement import STATEMENT_TYPE, Statement, encode_statement
from glasslog.errors import DecodeError
from glasslog.ledger.entry import SIGNED_START, SealedEntry, check_entry, encode_leaf, number_entry
from glasslog.ledger.entry_screening import Screen, check_entries, scan_entries
from glasslog.rule_versions import FIRST, KNOWN, Rules
from glasslog_host.native_extension import find_entry_screen
from support.example_counts import few
from support.wire_values import (
    json_values,
    later_statement_bytes,
    mutations,
    signed_statements,
    statement_bytes,
)

AUTHOR = "lab-1.example"
SCREEN = find_entry_screen()


def _scan_all(run: list[bytes], author: str, first: int, rules: Rules, screen: Screen | None = None) -> None:
    list(scan_entries(run, author, first, rules, screen))


def _compare_validators(data: bytes, seq: int, rules: Rules = FIRST) -> None:
    """Assert that the scan, and the native extension if it is installed, accept what ``check_entry`` accepts."""
    is_valid = _passes(lambda: check_entry(data, AUTHOR, seq, rules))
    assert _passes(lambda: _scan_all([data], AUTHOR, seq, rules)) == is_valid, data.hex()
    if SCREEN is not None and not data.startswith(SIGNED_START):  # it leaves signed statements to Python
        unaccepted, _ = SCREEN([data], AUTHOR, seq, rules)
        assert (not unaccepted) == is_valid, data.hex()


def _passes(check: Callable[[], None]) -> bool:
    try:
        check()
    except DecodeError:
        return False
    return True


def _entry(seq: int, predicate: Value) -> bytes:
    statement: Statement = {
        "_type": STATEMENT_TYPE,
        "subject": [{"name": "m", "digest": {"sha256": b"\xaa" * 32, "git": "HEAD"}}],
        "predicateType": "urn:x:step:v1",
        "predicate": {"p": predicate},
    }
    return number_entry(AUTHOR, seq, encode_statement(statement))


entries = st.one_of(
    statement_bytes.map(lambda data: number_entry(AUTHOR, 300, data)),
    json_values.map(lambda value: _entry(300, value)),
    st.binary(min_size=32, max_size=32).map(lambda data: encode_leaf(SealedEntry(AUTHOR, 300, data))),
    signed_statements,
)


@pytest.mark.journey
@settings(max_examples=few(200))
@given(
    st.one_of(entries, later_statement_bytes.map(lambda data: number_entry(AUTHOR, 300, data))).flatmap(
        lambda data: st.tuples(st.just(data), mutations(data))
    ),
    st.sampled_from([299, 300, 301, 1000, 23, 1 << 33]),
)
def test_validators_agree_on_any_changed_byte(pair: tuple[bytes, bytes], seq: int) -> None:
    original, changed = pair
    for data in (original, changed):
        for number in (300, seq):
            for rules in KNOWN:
                _compare_validators(data, number, rules)


@pytest.mark.extended
@pytest.mark.parametrize(
    "predicate",
    [
        0,
        15,
        16,
        23,
        24,
        31,
        32,
        255,
        256,
        0x8000,
        0xFFFF,
        0x1_0000,
        0xFFFF_FFFF,
        1 << 32,
        codec.INT_MAX,
        -1,
        -24,
        -25,
        -256,
        -257,
        -65537,
        -(1 << 32),
        -(1 << 32) - 1,
        codec.INT_MIN,
        0.0,
        -0.0,
        1.5,
        65504.0,
        5.960464477539063e-08,
        100000.0,
        1.0009765625,
        3.4028234663852886e38,
        1.401298464324817e-45,
        1.1,
        -4.1,
        5e-324,
        1.7976931348623157e308,
        1e300,
        2.0**200,
        2.0**100,
        True,
        None,
        "text",
        "\u00fc\u6c34a",
        "",
        ["a", 1],
        {"digest": {"a": b"\x01", "b": "text", "c": ["x"]}},
        {"digest": "abcd"},
        {"_type": "x", "digest": {"digest": {"x": "y"}}},
        "ab",
    ],
)
def test_validators_agree_on_every_value_of_every_byte(predicate: Value) -> None:
    """All 256 values of each byte of the predicate, one at a time: exhaustive where Hypothesis samples."""
    data = _entry(5, predicate)
    at = data.index(b"ipredicate") + len("ipredicate")
    end = data.index(b"predicateType", at) - 1
    for place in range(at, end):
        for byte in range(256):
            changed = data[:place] + bytes([byte]) + data[place + 1 :]
            _compare_validators(changed, 5)


@pytest.mark.extended
def test_validators_agree_on_every_value_of_every_byte_of_an_entry() -> None:
    """All of one entry: prefix, keys, ``_type``, subject, digest, ``predicateType``."""
    data = _entry(5, "x")
    for place in range(len(data)):
        for byte in range(256):
            changed = data[:place] + bytes([byte]) + data[place + 1 :]
            _compare_validators(changed, 5)


@pytest.mark.parametrize("sign", [0x00, 0x20])
@pytest.mark.parametrize(("info", "size"), [(24, 1), (25, 2), (26, 4), (27, 8)])
def test_validators_agree_at_the_bounds_of_integers(sign: int, info: int, size: int) -> None:
    least = 24 if size == 1 else 1 << 4 * size
    middle = -1 - least if sign else least
    data = _entry(5, middle)
    head = bytes((sign | info,))
    for value in (
        0,
        least // 2,
        least - 1,
        least,
        least + 1,
        (1 << 8 * size - 1) - 1,
        1 << 8 * size - 1,
        (1 << 8 * size) - 1,
    ):
        changed = data.replace(head + least.to_bytes(size, "big"), head + value.to_bytes(size, "big"))
        _compare_validators(changed, 5)


@given(st.floats(allow_nan=False, width=64), st.binary(min_size=8, max_size=8))
def test_validators_agree_on_floats(number: float, raw: bytes) -> None:
    if number - number != 0:
        return
    data = _entry(5, number)
    for initial, length in ((b"\xf9", 2), (b"\xfa", 4), (b"\xfb", 8)):
        changed = data.replace(codec.encode(number), initial + raw[:length])
        _compare_validators(changed, 5)


@given(st.integers(0, 300), st.integers(1, 60), st.lists(st.sampled_from([1, 30, "a", "b", 1.5, 1.1, [1]]), min_size=1))
def test_check_entries_follows_the_numbers_across_their_widths(first: int, count: int, kinds: list[Value]) -> None:
    run = [_entry(first + index, kinds[index % len(kinds)]) for index in range(count)]
    check_entries(run, AUTHOR, first, FIRST, SCREEN)
    if count > 1:
        with pytest.raises(DecodeError, match=f"ENTRY-03 entry {first} of {AUTHOR}"):
            check_entries(run[1:], AUTHOR, first, FIRST, SCREEN)
        with pytest.raises(DecodeError, match="ENTRY-03"):
            check_entries([*run[:-1], run[0]], AUTHOR, first, FIRST, SCREEN)


@pytest.mark.parametrize("first", [20, 250, 65_530, (1 << 32) - 3, (1 << 64) - 4])
def test_check_entries_at_the_widths_of_numbers(first: int) -> None:
    run = [_entry(seq, "x") for seq in range(first, min(first + 8, 1 << 64))]
    check_entries(run, AUTHOR, first, FIRST, SCREEN)
    for place in range(len(run)):
        wrong = [*run[:place], run[place - 1], *run[place + 1 :]]
        with pytest.raises(DecodeError, match="ENTRY-03"):
            check_entries(wrong, AUTHOR, first, FIRST, SCREEN)


@pytest.mark.parametrize("validate", [check_entries, _scan_all])
def test_python_checks_exactly_the_entries_that_the_screen_does_not_accept(validate) -> None:
    """The entries are so large that the screen gets them in two calls, and the last two are invalid."""
    run = [_entry(7 + position, "x" * 50_000) for position in range(4)]
    run[2:] = [data[:-1] for data in run[2:]]

    def accept_all_but_entry_10(part: list[bytes], author: str, first: int, rules: Rules) -> tuple[list[int], int]:
        return [position for position in range(len(part)) if first + position == 10], 0

    with pytest.raises(DecodeError, match=f"entry 10 of {AUTHOR}"):
        validate(run, AUTHOR, 7, FIRST, accept_all_but_entry_10)
    with pytest.raises(DecodeError, match=f"entry 9 of {AUTHOR}"):
        validate(run, AUTHOR, 7, FIRST)
