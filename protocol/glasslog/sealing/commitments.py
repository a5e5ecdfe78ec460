"""The hash commitment in a sealed entry, and the openings that reveal its content (specs/protocol/log.md, L5)."""

from __future__ import annotations

from dataclasses import dataclass
from hashlib import sha256

from glasslog.crypto import merkle
from glasslog.crypto.merkle import hash_leaf
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.errors import DecodeError
from glasslog.limits import STATEMENT_BYTES_MAX

SEAL_DOMAIN = "glasslog/seal/v1"
SEALED_ITEM = b"\x82\x58\x20"
"""The prefix that tells a sealed submission from a statement (a CBOR map) or a signed statement (a tag) (X2)."""
_ITEM_BYTES = 69  # an array of two byte strings of 32
FIELDS_MAX = 4_096
FIELD_NAME_BYTES_MAX = 1_024


@dataclass(frozen=True, slots=True)
class StatementOpening:
    """The opening of a whole statement: the 32-byte salt and the statement's canonical CBOR."""

    salt: bytes
    statement: bytes


@dataclass(frozen=True, slots=True)
class FieldOpening:
    """The opening of one field, ``[32-byte salt, name, value]``, with its path to the ``root`` of ``count`` leaves."""

    salt: bytes
    count: int
    root: bytes
    place: int
    field: bytes
    path: bytes


type Opening = StatementOpening | FieldOpening


def compute_commitment(genesis_hash: bytes, author: str, number: int, salt: bytes, content_root: bytes) -> bytes:
    """Return a sealed entry's commitment to its content, bound to the network, author and entry number."""
    return sha256(codec.encode([SEAL_DOMAIN, genesis_hash, author, number, salt, content_root])).digest()


def encode_item(salt: bytes, content_root: bytes) -> bytes:
    """Encode the item that a lab submits for a sealed entry: ``[salt, content-root]``, 69 bytes (X2).

    Raises:
        ValueError: either is not 32 bytes.
    """
    if len(salt) != 32 or len(content_root) != 32:
        raise ValueError("the salt or the content root is not 32 bytes")
    return codec.encode([salt, content_root])


def decode_item(item: bytes) -> tuple[bytes, bytes]:
    """Return salt and content root of a sealed item.

    Raises:
        DecodeError: SEAL-01, it is not ``[salt, content-root]`` of 32 bytes each and nothing more.
    """
    if len(item) != _ITEM_BYTES or not item.startswith(SEALED_ITEM) or item[35:37] != b"\x58\x20":
        raise DecodeError("SEAL-01", "a sealed item is not [salt, content-root] of 32 bytes each")
    return item[3:35], item[37:]


def seal_item(item: bytes, genesis_hash: bytes, author: str, number: int) -> bytes:
    """Return the commitment of a sealed item under its entry number.

    Raises:
        DecodeError: SEAL-01 if the item is malformed.
    """
    salt, content_root = decode_item(item)
    return compute_commitment(genesis_hash, author, number, salt, content_root)


def statement_root(statement: bytes) -> bytes:
    """Return the content root of a whole statement."""
    return hash_leaf(statement)


def field_root(count: int, root: bytes) -> bytes:
    """Return the content root of ``count`` fields under an RFC 9162 root.

    The count is hashed with it: an RFC 9162 path alone can also verify for a neighbouring tree size.
    """
    return sha256(b"\x02" + count.to_bytes(8, "big") + root).digest()


def open_field(opening: FieldOpening) -> tuple[bytes, tuple[str, Value]]:
    """Return the content root that a field's opening leads to, and the field's name and value.

    Raises:
        ProtocolError: it is not a field, or its path does not lead to the root beside it.
    """
    reader = ArrayReader.parse(opening.field, "field", size_max=STATEMENT_BYTES_MAX)
    reader.bytes("salt", exactly=32)
    name, value = reader.text("name", most=FIELD_NAME_BYTES_MAX), reader.value("value")
    reader.end()
    if not opening.place < opening.count <= FIELDS_MAX:
        raise DecodeError("BUNDLE-08", f"field {opening.place} of {opening.count}")
    leaf, path = hash_leaf(opening.field), merkle.split_path(opening.path)
    merkle.verify_inclusion(opening.place, opening.count, leaf, path, opening.root)
    return field_root(opening.count, opening.root), (name, value)


def opening_value(opening: Opening) -> Value:
    """Return an opening as a CBOR array."""
    if isinstance(opening, StatementOpening):
        return [0, opening.salt, opening.statement]
    return [1, opening.salt, opening.count, opening.root, opening.place, opening.field, opening.path]


def read_opening(r: ArrayReader) -> Opening:
    """Read an opening from a CBOR array.

    Raises:
        DecodeError: WIRE-01.
    """
    kind, salt = r.uint("kind"), r.bytes("salt", exactly=32)
    opening: Opening
    if kind == 0:
        opening = StatementOpening(salt, r.bytes("statement", most=STATEMENT_BYTES_MAX))
    elif kind == 1:
        count, root, place = r.uint("count"), r.bytes("root", exactly=32), r.uint("place")
        opening = FieldOpening(salt, count, root, place, r.bytes("field", most=STATEMENT_BYTES_MAX), r.path())
    else:
        raise DecodeError("WIRE-01", f"an opening of unknown kind {kind}")
    r.end()
    return opening
