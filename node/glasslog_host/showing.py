"""What others will see of an item that is to be submitted: the exact bytes of its entry (specs/secrecy.md, X3).

The number is the node's to give, so it stands as ``<number>``, as does ``<author>`` where that is not known. A
commitment covers the number, so it stands as ``<commitment>``, 32 bytes that tell nobody anything.
"""

from __future__ import annotations

import json
from hashlib import sha256
from typing import Any

from glasslog import codec
from glasslog.cose import SIGNED_START, parse_signed_statement
from glasslog.sealing.sealed import SEALED_ITEM
from glasslog.statement import decode_statement, to_json

AS_IS_ENDING = ".as-is"
"""How the name of a spool's file ends, before its suffix, where what it holds is meant as it stands (V14)."""


def show_entry(item: bytes, author: str | None) -> tuple[str, str]:
    """Return the bytes of an item's entry in hexadecimal, and what they say.

    Raises:
        DecodeError: CBOR-nn, STMT-nn or COSE-nn, it is nothing that a node takes.
    """
    name = "<author>" if author is None else codec.encode(author).hex()
    if item.startswith(SEALED_ITEM):
        says = "a sealed entry: kind, author, number, and 32 bytes; not how large, nor what kind of, statement it holds"
        return f"8401{name}<number>5820<commitment>", says
    if item.startswith(SIGNED_START):
        parse_signed_statement(item)
        return item.hex(), "a statement that somebody signed, public in full with the signature"
    return f"8400{name}<number>{item.hex()}", f"a statement, public in full: {to_json(decode_statement(item))}"


def describe_item(item: bytes) -> dict[str, Any]:
    """Return an item for programs: ``id`` and ``statement`` are None where it is sealed or signed; errors as above."""
    said = None if item.startswith((SEALED_ITEM, SIGNED_START)) else to_json(decode_statement(item))
    return {
        "id": None if said is None else sha256(item).hexdigest(),  # specs/statements.md, V6
        "bytes": len(item),
        "statement": None if said is None else json.loads(said),
    }
