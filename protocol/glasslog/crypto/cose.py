"""COSE_Sign1 (RFC 9052 section 4.2) for block headers and for third-party SCITT signed statements.

In each version of the rules a block header has one layout: a fixed protected header, an empty unprotected header and an
Ed25519 signature. So it is validated by rebuilding it from payload and signature. A third party's Signed Statement (RFC
9943) is checked only for canonical encoding and a protected header that names an algorithm. Its readers verify its
signature.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from glasslog.encoding import codec
from glasslog.encoding.codec import Map, Tagged
from glasslog.errors import DecodeError
from glasslog.limits import LEAF_BYTES_MAX
from glasslog.rule_versions import FIRST, KNOWN, Rules

TAG = 18
SIGNED_START: bytes = b"\xd2"  # that tag, with which a signed statement begins
SIGNATURE_BYTES = 64
HEADER_TYPE = "application/vnd.glasslog.block+cbor"

_ALG, _TYP = 1, 16  # RFC 9052 section 3.1; RFC 9596
_BEFORE_SIGNATURE = codec.encode_head(2, SIGNATURE_BYTES)


class _Frame(NamedTuple):
    """The bytes that precede a block header's payload, in its COSE_Sign1 and in the signed message."""

    in_sign1: bytes
    in_signed: bytes


def protected_header(rules: Rules) -> bytes:
    """Return the fixed protected header of a block header."""
    return codec.encode({_ALG: rules.algorithm, _TYP: HEADER_TYPE})


def _make_frame(protected: bytes) -> _Frame:
    return _Frame(
        codec.encode_head(6, TAG) + codec.encode_head(4, 4) + codec.encode(protected) + codec.encode({}),
        codec.encode_head(4, 4) + codec.encode("Signature1") + codec.encode(protected) + codec.encode(b""),
    )


_FRAMES = {rules.version: _make_frame(protected_header(rules)) for rules in KNOWN}


def signature_structure(protected: bytes, payload: bytes, external_aad: bytes = b"") -> bytes:
    """Return the bytes a COSE_Sign1 signature covers (Sig_structure, RFC 9052 section 4.4)."""
    return codec.encode(["Signature1", protected, external_aad, payload])


def to_be_signed(payload: bytes, rules: Rules = FIRST) -> bytes:
    """Return the bytes an author signs for a block header with this payload."""
    return _FRAMES[rules.version].in_signed + codec.encode(payload)


def sign1(payload: bytes, signature: bytes, rules: Rules = FIRST) -> bytes:
    """Return the tagged COSE_Sign1 of a block header.

    Raises:
        ValueError: the signature is not SIGNATURE_BYTES long.
    """
    if len(signature) != SIGNATURE_BYTES:
        raise ValueError(f"a signature has {SIGNATURE_BYTES} bytes")
    return _FRAMES[rules.version].in_sign1 + codec.encode(payload) + _BEFORE_SIGNATURE + signature


def parse_sign1(data: bytes, rules: Rules = FIRST) -> tuple[bytes, bytes]:
    """Return the payload and signature of a block header's COSE_Sign1.

    Raises:
        DecodeError: COSE-01 if the data differs from what ``sign1`` builds from that payload and signature.
    """
    rest = data[len(_FRAMES[rules.version].in_sign1) : -SIGNATURE_BYTES - len(_BEFORE_SIGNATURE)]
    payload = rest[1 if len(rest) < 25 else 2 if len(rest) < 258 else 3 :]
    signature = data[-SIGNATURE_BYTES:]
    if len(signature) != SIGNATURE_BYTES or sign1(payload, signature, rules) != data:
        raise DecodeError("COSE-01", "not a COSE_Sign1 with the one protected header of a block")
    return payload, signature


def find_rules(data: bytes) -> Rules | None:
    """Return the first rules version whose block headers begin like this COSE_Sign1, or None."""
    return next((rules for rules in KNOWN if data.startswith(_FRAMES[rules.version].in_sign1)), None)


def is_newer(data: bytes) -> bool:
    """Return whether this block header uses a signature algorithm that no known protocol version has."""
    try:
        headers = parse_signed_statement(data).headers
    except DecodeError:
        return False
    return headers.get(_TYP) == HEADER_TYPE and headers[_ALG] not in [rules.algorithm for rules in KNOWN]


@dataclass(frozen=True, slots=True)
class SignedStatement:
    """A parsed third-party COSE_Sign1. ``payload`` is None if it is detached."""

    protected: bytes
    headers: Map
    payload: bytes | None
    signature: bytes


def parse_signed_statement(
    data: bytes, *, size_max: int = LEAF_BYTES_MAX, items_max: int | None = None
) -> SignedStatement:
    """Parse a third party's tagged COSE_Sign1 and check that the log may accept it (RFC 9943; specs/protocol/log.md).

    Raises:
        DecodeError: CBOR-nn if it is not canonical; COSE-02 to COSE-05 if it is not an acceptable signed statement.
    """
    from glasslog.encoding.lenient_cbor import decode_wellformed  # lazy: a model's proof needs only the strict decoder

    value = codec.decode(data, size_max=size_max, tags=(TAG,), items_max=items_max)
    if not isinstance(value, Tagged) or not isinstance(value.value, list) or len(value.value) != 4:
        raise DecodeError("COSE-02", "the signed statement is not tag 18 on an array of four items")
    protected, unprotected, payload, signature = value.value
    if unprotected != {} or not isinstance(unprotected, dict):
        raise DecodeError("COSE-03", "the unprotected header of a signed statement is not an empty map")
    if not isinstance(signature, bytes) or not signature or not isinstance(payload, bytes | None):
        raise DecodeError("COSE-04", "payload or signature of a signed statement is not a byte string")
    if not isinstance(protected, bytes):
        raise DecodeError("COSE-05", "the protected header of a signed statement is not a byte string")
    headers = decode_wellformed(protected)  # signed as written, so its keys may be in any order
    if not isinstance(headers, dict) or type(headers.get(_ALG)) not in (int, str):
        raise DecodeError("COSE-05", "the protected header of a signed statement names no algorithm")
    return SignedStatement(protected, headers, payload, signature)
