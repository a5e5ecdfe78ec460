"""Encode an admission request: a signed key set on one line of text, which a publisher sends to a sponsor (PB2)."""

from __future__ import annotations

from base64 import b64decode, urlsafe_b64encode

from glasslog.encoding.statement import Statement, decode_statement, encode_statement
from glasslog.errors import DecodeError
from glasslog.publishers.statements import KEY_SET_TYPE
from glasslog.text.encoded_values import find_encoded

REQUEST_PREFIX = "glasslog-publisher-request:"
_NEXT_STEP = "copy the complete line that `glasslog publisher new` printed"


def encode_request(key_set: Statement) -> str:
    """Return the request to admit the name in a key set's subject."""
    return REQUEST_PREFIX + urlsafe_b64encode(encode_statement(key_set)).decode().rstrip("=")


def decode_request(text: str) -> Statement:
    """Return the key set of the one request in a text, without verifying it.

    The text may be a mail, or all that `glasslog publisher new` printed.

    Raises:
        DecodeError: ENVELOPE-01, the text has no complete request, or several different ones.
    """
    found = find_encoded(text, REQUEST_PREFIX, _decode_body)
    if len(found) > 1:
        raise DecodeError("ENVELOPE-01", f"the text has {len(found)} different requests", "give one at a time")
    if not found and REQUEST_PREFIX not in "".join(text.split()):
        raise DecodeError("ENVELOPE-01", f"the request does not begin with {REQUEST_PREFIX}", _NEXT_STEP)
    if not found:
        raise DecodeError("ENVELOPE-01", "the request is incomplete or damaged", _NEXT_STEP)
    (statement,) = found
    if statement["predicateType"] != KEY_SET_TYPE:
        raise DecodeError("ENVELOPE-01", "the request does not contain a key set", _NEXT_STEP)
    return statement


def _decode_body(body: str) -> Statement:
    return decode_statement(b64decode(body + "=" * (-len(body) % 4), b"-_", validate=True))
