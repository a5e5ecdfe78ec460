"""Preview the exact bytes that an item will make public in the log (specs/protocol/secrecy.md, X3).

Values that are not known yet appear as placeholders: ``<number>``, which the node assigns; ``<author>``; and
``<commitment>``, which depends on the number and reveals nothing.
"""

from __future__ import annotations

import json
from hashlib import sha256
from typing import Any

from glasslog.crypto.cose import SIGNED_START, parse_signed_statement
from glasslog.encoding import codec
from glasslog.encoding.statement import decode_statement, to_json
from glasslog.sealing.commitments import SEALED_ITEM

AS_IS_ENDING = ".as-is"
"""The file name marker, before the suffix, that exempts a spool file from the pre-submission check (V14)."""


def show_entry(item: bytes, author: str | None) -> tuple[str, str]:
    """Return an item's log entry in hexadecimal, and a description of what it reveals.

    Raises:
        DecodeError: CBOR-nn, STMT-nn or COSE-nn, the item is invalid.
    """
    name = "<author>" if author is None else codec.encode(author).hex()
    if item.startswith(SEALED_ITEM):
        description = (
            "a sealed entry: only its kind, author, number and a 32-byte commitment, not the attestation's size or type"
        )
        return f"8401{name}<number>5820<commitment>", description
    if item.startswith(SIGNED_START):
        parse_signed_statement(item)
        return item.hex(), "a third party's signed statement, public in full with the signature"
    return f"8400{name}<number>{item.hex()}", f"an attestation, public in full: {to_json(decode_statement(item))}"


def describe_item(item: bytes) -> dict[str, Any]:
    """Describe an item as JSON, with ``id`` and ``statement`` None if it is sealed or signed.

    Raises ``DecodeError``.
    """
    text = None if item.startswith((SEALED_ITEM, SIGNED_START)) else to_json(decode_statement(item))
    return {
        "id": None if text is None else sha256(item).hexdigest(),  # specs/protocol/attestations.md, V6
        "bytes": len(item),
        "statement": None if text is None else json.loads(text),
    }
