"""Commit to a statement field by field, for selective disclosure (L5; X4 to X6).

A field's name is the RFC 6901 pointer to a scalar value, such as ``/subject/0/digest/sha256``. All salts are derived
from one 32-byte secret, so there is only one secret to keep or erase, and no salt reveals another. Leaves are sorted by
their salted hashes and padded to a power of two, so neither a field's position nor the count reveals the others.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import cast

from glasslog.crypto import merkle
from glasslog.crypto.merkle import hash_leaf, hash_leaves
from glasslog.encoding import codec
from glasslog.encoding.codec import Map, Value
from glasslog.encoding.statement import Statement, check_statement, encode_statement
from glasslog.errors import DecodeError
from glasslog.sealing.commitments import (
    FIELD_NAME_BYTES_MAX,
    FIELDS_MAX,
    FieldOpening,
    StatementOpening,
    decode_item,
    encode_item,
    field_root,
    statement_root,
)

SECRET_BYTES = 32
FIELDS_MIN = 8
_FIELD_SALT = b"glasslog/field-salt/v1\x00"
_ENTRY_SALT = b"glasslog/entry-salt/v1\x00"
PADDING = "padding:"
MEMBER_DOMAIN = "glasslog/period-member/v1"


def list_fields(statement: Statement) -> dict[str, Value]:
    """Flatten a statement into fields by name; the inverse of ``join_fields``. Empty maps and lists are values.

    Raises:
        DecodeError: STMT-nn for an invalid statement. SEAL-02 if a map's keys look like list indexes, or SEAL-03 for
            too many fields or too long a name; such a statement can only be committed as a whole.
    """
    check_statement(statement)
    fields: dict[str, Value] = {}
    _list_into(fields, "", statement)
    if len(fields) > FIELDS_MAX:
        raise DecodeError("SEAL-03", f"{len(fields)} fields, at most {FIELDS_MAX}")
    return fields


def _list_into(fields: dict[str, Value], path: str, value: Value) -> None:
    if isinstance(value, dict) and value:
        names = cast("Mapping[str, Value]", value)
        if _reads_as_list(names):
            raise DecodeError("SEAL-02", f"the keys of {path or 'the statement'} look like list indexes")
        for name, item in names.items():
            _list_into(fields, f"{path}/{name.replace('~', '~0').replace('/', '~1')}", item)
    elif isinstance(value, list) and value:
        for place, item in enumerate(value):
            _list_into(fields, f"{path}/{place}", item)
    else:
        if len(path.encode()) > FIELD_NAME_BYTES_MAX:
            raise DecodeError("SEAL-03", f"a field's name of over {FIELD_NAME_BYTES_MAX} bytes")
        fields[path] = value


def _reads_as_list(names: Mapping[str, object]) -> bool:
    return all(str(place) in names for place in range(len(names)))


def join_fields(fields: Mapping[str, Value]) -> Statement:
    """Rebuild a statement from all of its fields.

    Raises:
        DecodeError: SEAL-05 if the fields do not form one value; STMT-nn if that value is not a statement.
    """
    tree: dict[str, object] = {}
    for name, value in fields.items():
        parts = [part.replace("~1", "/").replace("~0", "~") for part in name.split("/")]
        if parts[0] or len(parts) < 2:
            raise DecodeError("SEAL-05", f"{name[:80]!r} names no field of a statement")
        at = tree
        for part in parts[1:-1]:
            child = at.setdefault(part, {})
            if not isinstance(child, dict):
                raise DecodeError("SEAL-05", f"{name[:80]!r} is inside a field that holds a value")
            at = cast("dict[str, object]", child)
        if parts[-1] in at:
            raise DecodeError("SEAL-05", f"field {name[:80]!r} has both a value and nested fields")
        at[parts[-1]] = _Leaf(value)
    statement = _build(tree)
    check_statement(statement)
    joined = cast("Statement", statement)
    if list_fields(joined) != dict(fields):
        raise DecodeError("SEAL-05", "the field names are not in canonical form")
    return joined


@dataclass(frozen=True, slots=True)
class _Leaf:
    value: Value


def _build(node: object) -> Value:
    if isinstance(node, _Leaf):
        return node.value
    children = cast("dict[str, object]", node)
    if _reads_as_list(children):
        return [_build(children[str(place)]) for place in range(len(children))]
    mapping: Map = {name: _build(child) for name, child in children.items()}
    return mapping


def derive_salt(secret: bytes) -> bytes:
    """Return the salt of the entry's commitment."""
    return hmac.digest(secret, _ENTRY_SALT, "sha256")


@dataclass(frozen=True, slots=True)
class WholeContent:
    """A statement committed as a whole, so that it can only be revealed as a whole. The entry's salt hides its root."""

    secret: bytes
    statement: bytes

    @property
    def item(self) -> bytes:
        """The salt and content root to submit to the node."""
        return encode_item(derive_salt(self.secret), statement_root(self.statement))

    @property
    def opening(self) -> StatementOpening:
        """The opening that reveals the statement."""
        return StatementOpening(derive_salt(self.secret), self.statement)


@dataclass(frozen=True, slots=True)
class FieldContent:
    """Fields that are committed individually. The commitment depends only on ``secret`` and ``fields``."""

    secret: bytes
    fields: Mapping[str, Value]

    @property
    def item(self) -> bytes:
        """The salt and content root to submit to the node."""
        leaves = self._leaves()
        root = merkle.root(hash_leaves([leaf for _, leaf in leaves]))
        return encode_item(derive_salt(self.secret), field_root(len(leaves), root))

    def openings(self, names: Iterable[str] | None = None) -> tuple[FieldOpening, ...]:
        """Return the openings of the named fields, in that order; by default, of all fields and the padding.

        Raises:
            DecodeError: SEAL-25, there is no such field.
        """
        leaves = self._leaves()
        places = {name: place for place, (name, _) in enumerate(leaves)}
        hashes = hash_leaves([leaf for _, leaf in leaves])
        root, salt = merkle.root(hashes), derive_salt(self.secret)
        result: list[FieldOpening] = []
        for name in places if names is None else names:
            if name not in places:
                raise DecodeError("SEAL-25", f"there is no field {name[:80]!r}")
            place = places[name]
            path = b"".join(merkle.prove_leaf(place, hashes))
            result.append(FieldOpening(salt, len(leaves), root, place, leaves[place][1], path))
        return tuple(result)

    def _leaves(self) -> list[tuple[str, bytes]]:
        """Return every leaf with its name, padding too, in the order of the hashes (X5)."""
        padding: Map = {f"{PADDING}{place}": None for place in range(padded(len(self.fields)) - len(self.fields))}
        leaves = [
            (
                str(name),
                codec.encode([hmac.digest(self.secret, _FIELD_SALT + str(name).encode(), "sha256"), name, value]),
            )
            for name, value in [*self.fields.items(), *padding.items()]
        ]
        return sorted(leaves, key=lambda leaf: hash_leaf(leaf[1]))


def padded(count: int) -> int:
    """Return the padded number of leaves for ``count`` fields: a power of two, at least 8."""
    return max(FIELDS_MIN, 1 << (count - 1).bit_length()) if count else FIELDS_MIN


def seal_statement(statement: Statement, secret: bytes, *, whole: bool = False) -> WholeContent | FieldContent:
    """Prepare a statement for commitment, field by field or as a whole.

    Raises:
        DecodeError: STMT-nn for an invalid statement; SEAL-02 or SEAL-03 if it can only be committed as a whole.
        ValueError: The secret is not 32 bytes.
    """
    if len(secret) != SECRET_BYTES:
        raise ValueError("the secret is not 32 bytes")
    encoded = encode_statement(statement)
    return WholeContent(secret, encoded) if whole else FieldContent(secret, list_fields(statement))


def commit_member(salt: bytes, content_root: bytes) -> bytes:
    """Return the commitment to one sealed item in a time period's batch: the SHA-256 of its salt and content root."""
    return sha256(codec.encode([MEMBER_DOMAIN, salt, content_root])).digest()


def seal_period(items: Sequence[bytes], secret: bytes) -> FieldContent:
    """Commit to all sealed items of one period as a batch, which may be empty (X10).

    The batch's fields are the items, ``/0``, ``/1`` and so on. An empty batch is all padding, and looks like any other.

    Raises:
        DecodeError: SEAL-03 for too many items; SEAL-01 for a malformed item.
    """
    if len(items) > FIELDS_MAX:
        raise DecodeError("SEAL-03", f"{len(items)} items in one period, at most {FIELDS_MAX}")
    return FieldContent(secret, {f"/{place}": commit_member(*decode_item(item)) for place, item in enumerate(items)})
