"""Encode an admission request: a signed key set on one line of text, which a publisher sends to a sponsor (PB2)."""

from __future__ import annotations

from base64 import b64decode, urlsafe_b64encode

from glasslog.errors import DecodeError
from glasslog.publishers.statements import KEY_SET_TYPE
from glasslog.statement import Statement, decode_statement, encode_statement

REQUEST_PREFIX = "glasslog-publisher-request:"
_NEXT_STEP = "copy the complete line that `glasslog publisher new` printed"


def encode_request(key_set: Statement) -> str:
    """Return the request to admit the name in a key set's subject."""
    return REQUEST_PREFIX + urlsafe_b64encode(encode_statement(key_set)).decode().rstrip("=")


def decode_request(text: str) -> Statement:
    """Return a request's key set, without verifying it. Whitespace is ignored, because mail programs wrap long lines.

    Raises:
        DecodeError: ENVELOPE-01, the text is not a complete request.
    """
    line = "".join(text.split())
    if not line.startswith(REQUEST_PREFIX):
        raise DecodeError("ENVELOPE-01", f"the request does not begin with {REQUEST_PREFIX}", _NEXT_STEP)
    body = line.removeprefix(REQUEST_PREFIX)
    try:
        statement = decode_statement(b64decode(body + "=" * (-len(body) % 4), b"-_", validate=True))
    except (ValueError, DecodeError):
        raise DecodeError("ENVELOPE-01", "the request is incomplete or damaged", _NEXT_STEP) from None
    if statement["predicateType"] != KEY_SET_TYPE:
        raise DecodeError("ENVELOPE-01", "the request does not contain a key set", _NEXT_STEP)
    return statement
