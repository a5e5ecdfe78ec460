"""What others sign, as they write it: headers in any order, statements with receipts in them."""

from __future__ import annotations

from io import BytesIO
from itertools import permutations

import cbor2
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from glasslog.crypto.cose import parse_signed_statement
from glasslog.encoding import codec
from glasslog.encoding.codec import Tagged, Value
from glasslog.encoding.lenient_cbor import decode_wellformed
from glasslog.errors import DecodeError, ProtocolError
from glasslog.scitt.transparent_statement import RECEIPTS, TransparentStatement, check_claims
from support.wire_values import signed_statements, texts

HEADERS: codec.Map = {1: -7, 4: b"k", 15: {1: "i", 2: "s"}}
PARTS = [codec.encode(label) + codec.encode(value) for label, value in HEADERS.items()]
plain = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(-(1 << 64), (1 << 64) - 1), st.binary(max_size=9), texts),
    lambda inner: st.one_of(
        st.lists(inner, max_size=4),
        st.dictionaries(st.one_of(st.integers(-9, 99), st.text(max_size=3), st.binary(max_size=3)), inner, max_size=4),
    ),
    max_leaves=12,
)


def leaf_with(protected: bytes, unprotected: Value = None, payload: Value = b"p") -> bytes:
    return codec.encode(Tagged(18, [protected, unprotected or {}, payload, b"s"]))


@given(plain)
def test_wellformed_reads_what_another_library_writes(value: object) -> None:
    """cbor2 writes maps in the order of insertion, and shortest lengths; in the second form no length is shortest."""
    assert decode_wellformed(cbor2.dumps(value)) == value
    assert decode_wellformed(write_longest(value)) == value


def write_longest(value: object) -> bytes:
    """Encode with eight bytes for every integer and length."""

    def head(major: int, argument: int) -> bytes:
        return bytes((major << 5 | 27,)) + argument.to_bytes(8)

    match value:
        case None | bool():
            return cbor2.dumps(value)
        case int():
            return head(0, value) if value >= 0 else head(1, -1 - value)
        case bytes():
            return head(2, len(value)) + value
        case str():
            return head(3, len(value.encode())) + value.encode()
        case list():
            return head(4, len(value)) + b"".join(map(write_longest, value))
        case dict():
            return head(5, len(value)) + b"".join(write_longest(k) + write_longest(v) for k, v in value.items())
        case _:
            raise AssertionError(value)


@given(st.binary(max_size=60))
@example(b"\xfb" + b"\x7f\xf0" + bytes(6))
@example(b"\xc1\x1a\x51\x4b\x67\xb0")
def test_wellformed_takes_nothing_that_another_library_refuses(data: bytes) -> None:
    try:
        value = decode_wellformed(data)
    except ProtocolError as error:
        assert error.code.startswith("CBOR-")  # noqa: PT017 - any other exception fails the test
        return
    if "Tagged(" not in repr(value):  # cbor2 asks of a tag's content what it means
        stream = BytesIO(data)
        cbor2.CBORDecoder(stream).decode()
        assert not stream.read()


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (b"", "CBOR-02"),
        (b"\x82\x01", "CBOR-02"),
        (b"\x5a\x00", "CBOR-02"),
        (b"\x62a", "CBOR-02"),
        (b"\x9b" + b"\xff" * 8, "CBOR-16"),
        (b"\x99\x10\x01" + bytes(4_097), "CBOR-16"),
        (b"\xa2\x01\x01\x18\x01\x02", "CBOR-03"),
        (b"\xa1\x80\x01", "CBOR-04"),
        (b"\xa1\xf5\x01", "CBOR-04"),
        (b"\x01\x01", "CBOR-05"),
        (b"\x9f\xff", "CBOR-06"),
        (b"\x1c", "CBOR-07"),
        (b"\x61\xff", "CBOR-10"),
        (b"\x81" * 16 + b"\x80", "CBOR-12"),
        (b"\xf8\x20", "CBOR-13"),
        (b"\xe0", "CBOR-13"),
    ],
)
def test_what_is_not_wellformed_is_refused(data: bytes, code: str) -> None:
    with pytest.raises(DecodeError) as refusal:
        decode_wellformed(data)
    assert refusal.value.code == code


@pytest.mark.parametrize("parts", list(permutations(PARTS)))
def test_protected_header_may_stand_in_the_signer_s_own_order(parts: tuple[bytes, ...]) -> None:
    """E3: the examples of RFC 9943 and SCRAPI are not sorted either, and only the signer can write them anew."""
    leaf = leaf_with(b"\xa3" + b"".join(parts))
    assert parse_signed_statement(leaf).headers == HEADERS
    check_claims(leaf)


@given(signed_statements, st.lists(st.binary(max_size=30), max_size=3))
def test_transparent_statement_comes_apart_as_it_was_put_together(leaf: bytes, receipts: list[bytes]) -> None:
    statement = TransparentStatement(leaf, tuple(receipts))
    assert TransparentStatement.parse(statement.encode()) == statement
    assert TransparentStatement.parse(leaf) == TransparentStatement(leaf, ())


@given(plain.filter(lambda value: isinstance(value, dict)))
def test_unprotected_header_of_any_kind_is_emptied(header: dict[object, object]) -> None:
    """E3: and what is signed stays as it is, to the byte."""
    protected = b"\xa3" + b"".join(reversed(PARTS))
    body = b"\xd2\x84" + codec.encode(protected) + cbor2.dumps(header) + b"\x41p\x58\x01s"
    assert TransparentStatement.parse(body).leaf == leaf_with(protected)


@pytest.mark.parametrize(
    ("body", "code"),
    [
        (leaf_with(b"\xa1\x04\x41k"), "COSE-05"),
        (leaf_with(b""), "CBOR-02"),
        (leaf_with(b"\xa0" * 2), "CBOR-05"),
        (leaf_with(b"\xa1\x01\x26", payload=bytes(65_536)), "CBOR-01"),
        (leaf_with(b"\xa1\x01\x26")[1:], "COSE-02"),
        (leaf_with(b"\xa1\x01\x26")[:-2] + b"\x40", "COSE-04"),
        (leaf_with(b"\xa1\x01\x26", [1]), "COSE-03"),
    ],
)
def test_what_the_log_would_not_take_is_no_transparent_statement(body: bytes, code: str) -> None:
    with pytest.raises(DecodeError) as refusal:
        TransparentStatement.parse(body)
    assert refusal.value.code == code


def test_receipts_that_are_no_byte_strings_are_left_out() -> None:
    """Some write the receipt itself there and not its bytes, which RFC 9942 asks for."""
    header = cbor2.dumps({RECEIPTS: [b"r", 5, cbor2.CBORTag(18, [])], 5: "x"})
    body = b"\xd2\x84\x43\xa1\x01\x26" + header + b"\x41p\x41s"
    assert TransparentStatement.parse(body).receipts == (b"r",)
    assert TransparentStatement.parse(b"\xd2\x84\x43\xa1\x01\x26\xa1\x19\x01\x8a\x05\x41p\x41s").receipts == ()
