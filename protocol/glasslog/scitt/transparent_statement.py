"""Transparent Statements (RFC 9943 section 7): Signed Statements with receipts in their unprotected header.

The log stores only the signed parts, with an empty unprotected header, so a statement is the same leaf with or without
receipts.
"""

from __future__ import annotations

from dataclasses import dataclass
from hashlib import sha256

from glasslog.crypto.cose import TAG, SignedStatement, parse_signed_statement
from glasslog.encoding import codec
from glasslog.encoding.codec import Value
from glasslog.encoding.lenient_cbor import read_wellformed
from glasslog.errors import DecodeError
from glasslog.limits import LEAF_BYTES_MAX, VALIDATORS_MAX
from glasslog.scitt.receipt import RECEIPT_BYTES_MAX

RECEIPTS = 394
RECEIPTS_MAX = VALIDATORS_MAX  # one per validator, since more add nothing
TRANSPARENT_BYTES_MAX = LEAF_BYTES_MAX + RECEIPTS_MAX * RECEIPT_BYTES_MAX
CWT_CLAIMS, ISS, SUB = 15, 1, 2
_BEGINNING = codec.encode_head(6, TAG) + codec.encode_head(4, 4)


@dataclass(frozen=True, slots=True)
class TransparentStatement:
    """A Signed Statement as the log stores it (``leaf``), with its unverified ``receipts``."""

    leaf: bytes
    receipts: tuple[bytes, ...]

    @property
    def id(self) -> bytes:
        """SHA-256 of the leaf's bytes: the entry's id (specs/protocol/scrapi.md, E2)."""
        return sha256(self.leaf).digest()

    def encode(self) -> bytes:
        """Return the statement with its receipts; without any, the leaf itself."""
        if not self.receipts:
            return self.leaf
        signed = parse_signed_statement(self.leaf)
        header = codec.encode({RECEIPTS: list[Value](self.receipts)})
        return _join(signed, header)

    @classmethod
    def parse(cls, data: bytes) -> TransparentStatement:
        """Parse a COSE_Sign1, keeping only the receipts from its unprotected header (E3).

        Raises:
            DecodeError: CBOR-nn, not well-formed; COSE-02 to COSE-05, not a signed statement that the log takes.
        """
        if len(data) > TRANSPARENT_BYTES_MAX:
            raise DecodeError("CBOR-01", f"{len(data)} bytes, at most {TRANSPARENT_BYTES_MAX} allowed")
        if not data.startswith(_BEGINNING):
            raise DecodeError("COSE-02", "the signed statement is not tag 18 on an array of four items")
        parts: list[Value] = []
        at = len(_BEGINNING)
        for _ in range(4):
            part, at = read_wellformed(data, at)
            parts.append(part)
        if at != len(data):
            raise DecodeError("CBOR-05", f"{len(data) - at} bytes after the end of the item at byte {at}")
        protected, unprotected, payload, signature = parts
        if not isinstance(unprotected, dict):
            raise DecodeError("COSE-03", "the unprotected header of a signed statement is not a map")
        if not isinstance(payload, bytes | None) or not isinstance(signature, bytes):
            raise DecodeError("COSE-04", "payload or signature of a signed statement is not a byte string")
        if not isinstance(protected, bytes):
            raise DecodeError("COSE-05", "the protected header of a signed statement is not a byte string")
        leaf = _join(SignedStatement(protected, {}, payload, signature), codec.encode({}))
        parse_signed_statement(leaf)
        return cls(leaf, _receipts(unprotected.get(RECEIPTS)))


def _join(signed: SignedStatement, unprotected: bytes) -> bytes:
    parts = (codec.encode(signed.protected), unprotected, codec.encode(signed.payload), codec.encode(signed.signature))
    return _BEGINNING + b"".join(parts)


def _receipts(listed: Value) -> tuple[bytes, ...]:
    """Return the receipts that are byte strings (RFC 9942 section 4.1), and ignore other items."""
    items = listed if isinstance(listed, list) else []
    return tuple(item for item in items[:RECEIPTS_MAX] if isinstance(item, bytes))


def check_claims(leaf: bytes) -> None:
    """Check that a Signed Statement's protected header names an issuer and a subject, as RFC 9943 requires.

    Raises:
        DecodeError: COSE-06, no CWT claims (RFC 9597) with an issuer and a subject.
    """
    claims = parse_signed_statement(leaf).headers.get(CWT_CLAIMS)
    named = [claims.get(label) for label in (ISS, SUB)] if isinstance(claims, dict) else []
    if not named or not all(isinstance(name, str) and name for name in named):
        fact = "the protected header has no CWT claims (label 15) with an issuer (1) and a subject (2)"
        raise DecodeError("COSE-06", fact)
