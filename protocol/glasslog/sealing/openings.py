"""Combine the openings that reveal a sealed entry, and encode them as a file (specs/protocol/secrecy.md, X6)."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import DecodeError, ProofError, ProtocolError
from glasslog.sealing.commitments import (
    FieldOpening,
    Opening,
    StatementOpening,
    open_field,
    opening_value,
    read_opening,
    statement_root,
)
from glasslog.sealing.field_commitments import PADDING, commit_member, join_fields, list_fields

OPENINGS_DOMAIN = "glasslog/openings/v1"
OPENINGS_BYTES_MAX = 8 << 20
_PLACE = re.compile(r"/[0-9]+")


@dataclass(frozen=True, slots=True)
class RevealedContent:
    """The content revealed by an entry's openings. The caller must check ``content_root`` against the commitment.

    ``count`` is the number of leaves in the field tree, padding included, or 0 for a statement committed as a whole.
    ``complete`` is True if every leaf is revealed; ``statement`` is then their statement, unless they are a period's
    batch.
    """

    salt: bytes
    content_root: bytes
    count: int
    fields: Mapping[str, Value]
    complete: bool
    statement: Statement | None

    def render(self) -> str:
        """Format the revealed fields, one per line."""
        if not self.count:
            return f"{len(self.fields)} fields, all opened"
        lines = [f"{name} = {_show(value)}" for name, value in sorted(self.fields.items())]
        closed = "all opened" if self.complete else f"{len(self.fields)} opened; the rest may be padding"
        return "\n".join([f"{self.count} fields, {closed}", *lines])


def _show(value: Value) -> str:
    return value.hex() if isinstance(value, bytes) else repr(value) if not isinstance(value, str) else value


def read_openings(openings: Sequence[StatementOpening | FieldOpening]) -> RevealedContent:
    """Verify that openings belong to one entry, and return the content that they reveal.

    Raises:
        ProtocolError: SEAL-05 for mixed entries or a repeated field; PROOF-nn, CBOR-nn or WIRE-01 for an invalid
            opening; STMT-nn if the revealed content is not a statement.
    """
    first = openings[0] if openings else None
    if first is None:
        raise DecodeError("SEAL-05", "no opening")
    if isinstance(first, StatementOpening):
        if len(openings) > 1:
            raise DecodeError("SEAL-05", "an opening of the whole statement cannot be combined with other openings")
        statement = decode_statement(first.statement)
        return RevealedContent(
            first.salt, statement_root(first.statement), 0, _fields_if_any(statement), True, statement
        )
    fields: dict[str, Value] = {}
    places: set[int] = set()
    padding = 0
    root = b""
    for opening in openings:
        if not isinstance(opening, FieldOpening) or (opening.salt, opening.count, opening.root) != (
            first.salt,
            first.count,
            first.root,
        ):
            raise DecodeError("SEAL-05", "the openings are not of one entry")
        root, (name, value) = open_field(opening)
        if name in fields or opening.place in places:
            raise DecodeError("SEAL-05", f"the field {name[:80]!r} appears twice")
        places.add(opening.place)
        if name.startswith(PADDING) and value is None:
            padding += 1
        else:
            fields[name] = value
    complete = padding + len(fields) == first.count
    return RevealedContent(first.salt, root, first.count, fields, complete, _join_if_any(fields) if complete else None)


def open_member(period: RevealedContent, openings: Sequence[Opening]) -> RevealedContent:
    """Return the revealed content of one item of a period's batch; ``period`` is the batch's verified content.

    Raises:
        ProtocolError: SEAL-15 if no revealed field of the batch is this item; otherwise as ``read_openings``.
    """
    opened = read_openings(openings)
    member = commit_member(opened.salt, opened.content_root)
    # A statement's field may have any value, so only a field with the name of a batch's place counts.
    if not any(_PLACE.fullmatch(name) and value == member for name, value in period.fields.items()):
        raise ProofError("SEAL-15", "the period's batch does not contain this content")
    return opened


def _join_if_any(fields: Mapping[str, Value]) -> Statement | None:
    try:
        return join_fields(fields)
    except DecodeError:
        return None


def _fields_if_any(statement: Statement) -> Mapping[str, Value]:
    try:
        return list_fields(statement)
    except DecodeError:
        return {}


def encode_openings(openings: Sequence[Opening]) -> bytes:
    """Return openings of one entry as a file."""
    return codec.encode([OPENINGS_DOMAIN, *[opening_value(opening) for opening in openings]])


def decode_openings(data: bytes) -> tuple[Opening, ...]:
    """Decode a file of one or more openings of the same entry.

    Raises:
        DecodeError: SEAL-04 if the file is malformed or an opening is invalid.
    """
    try:
        reader = ArrayReader.parse(data, "openings", size_max=OPENINGS_BYTES_MAX, domain=OPENINGS_DOMAIN)
        openings = tuple(read_opening(reader.array("opening")) for _ in range(reader.left))
        read_openings(openings)
    except ProtocolError as error:
        raise DecodeError("SEAL-04", f"not a file of openings: {error.fact}") from error
    return openings


def select_opening(openings: Sequence[Opening], field: str | None) -> Opening:
    """Return the one opening that a bundle can carry: the only one, or that of the named field.

    Raises:
        ProtocolError: SEAL-25, several and none named, or none of that name.
    """
    if field is None and len(openings) == 1:
        return openings[0]
    for opening in openings:
        if field is not None and isinstance(opening, FieldOpening) and open_field(opening)[1][0] == field:
            return opening
    fact = (
        f"{len(openings)} fields are revealed, but a bundle can carry only one"
        if field is None
        else f"{field[:80]!r} is not open"
    )
    raise DecodeError("SEAL-25", fact)
