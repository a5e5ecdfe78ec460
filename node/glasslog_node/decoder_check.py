"""Refuse to run a node whose CBOR library would give other verdicts than its peers' (specs/protocol/log.md, L4).

The validator of statements relies on how cbor2 decodes and encodes. The cases here touch each such behaviour, and their
verdicts are frozen: a node that differs on one would vote against the other validators.
"""

from __future__ import annotations

from importlib.metadata import version

from glasslog.encoding import codec
from glasslog.encoding.statement import STATEMENT_TYPE, decode_statement
from glasslog.errors import DecodeError
from glasslog_host.errors import OperatingError

# Each case is the only value in the predicate of a statement, in hexadecimal CBOR.
_ACCEPTED = {
    "the smallest and largest integers": "82 3b7fffffffffffffff 1bffffffffffffffff",
    "integers of every width": "85 17 1818 190100 1a00010000 1b0000000100000000",
    "floats of every width": "85 f98000 f90001 f97bff fa47800000 fb3ff199999999999a",
    "simple values": "83 f4 f5 f6",
    "text of every width": "6b 00 61 c3a9 efbfbf f48fbfbf",
    "keys that are sorted by size": "a3 617a00 627a7a00 62c3a900",
    "sorted keys beside a float": "a3 617a00 627a7a00 62c3a9f93e00",
    "a digest": "a1 66646967657374 a1 6161 4101",
    "the deepest nesting": "81" * 12 + "80",
}
_REFUSED = {
    "an integer below -2^63": "3b8000000000000000",
    "an integer that is too long": "1817",
    "a big number": "c249010000000000000000",
    "a float that is too long": "fa3fc00000",
    "NaN": "f97e00",
    "undefined": "f7",
    "a surrogate": "63eda080",
    "an indefinite length": "9f00ff",
    "a duplicate key": "a2 616100 616100",
    "unsorted keys": "a2 616200 616100",
    "an integer key": "a1 0100",
    "a tag without a meaning": "d9d9f700",
    "a shared value": "82 d81c80 d81d00",
    "too deep a nesting": "81" * 13 + "80",
}
_PLACEHOLDER = "the case"


def check_decoder() -> None:
    """Raise ``OperatingError`` EXTRA-02 if the verdict on one of the frozen cases differs."""
    template = codec.encode(
        {
            "_type": STATEMENT_TYPE,
            "subject": [{"name": "a", "digest": {"sha256": bytes(32)}}],
            "predicateType": "urn:a",
            "predicate": {"a": _PLACEHOLDER},
        }
    )
    for name, value in (_ACCEPTED | _REFUSED).items():
        data = template.replace(codec.encode(_PLACEHOLDER), bytes.fromhex(value))
        difference = _describe_difference(data, is_valid=name in _ACCEPTED)
        if difference is not None:
            fact = f"with cbor2 {version('cbor2')}, this node {difference} a statement with {name}"
            raise OperatingError("EXTRA-02", fact)


def _describe_difference(data: bytes, *, is_valid: bool) -> str | None:
    try:
        decode_statement(data)
    except DecodeError:
        return "wrongly refuses" if is_valid else None
    except Exception as error:  # noqa: BLE001 - another release of the library may raise anything
        return f"fails ({error!r}) on"
    return None if is_valid else "wrongly accepts"
