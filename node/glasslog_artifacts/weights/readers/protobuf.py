"""Parse as much of the protobuf wire format as ONNX needs, leaving field contents in the file.

Groups, which ONNX does not use, are refused. Source: the Protocol Buffers encoding guide.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from glasslog_artifacts.weights.readers.cursor import Cursor
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_host.errors import OperatingError, refuse

CODE = "WEIGHTS-50"
FIELDS_MAX = 5_000_000
_TEXT_BYTES_MAX = 65_536
VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5


class Field(NamedTuple):
    """A protobuf field: its ``value`` if it is a varint, and its byte range ``[begin, end)`` in the file."""

    number: int
    kind: int
    value: int
    begin: int
    end: int


class Message:
    """A protobuf message at ``[begin, end)`` of a file. ``budget`` counts down fields across the whole file."""

    def __init__(self, window: Window, begin: int, end: int, budget: list[int]) -> None:
        self.window = window
        self.begin = begin
        self.end = end
        self.budget = budget

    def fields(self) -> Iterator[Field]:
        """Yield the fields in order; raises OperatingError WEIGHTS-50 if malformed, WEIGHTS-15 for too many fields."""
        cursor = Cursor(self.window, self.begin, self.end, CODE)
        while cursor.offset < self.end:
            self.budget[0] -= 1
            if self.budget[0] < 0:
                refuse("WEIGHTS-15", f"has more than {FIELDS_MAX} fields")
            tag = read_varint(cursor)
            number, kind = tag >> 3, tag & 7
            if number == 0:
                refuse(CODE, f"has a field of number 0 before byte {cursor.offset}")
            value, begin = 0, cursor.offset
            if kind == VARINT:
                value = read_varint(cursor)
            elif kind == BYTES:
                length = read_varint(cursor)
                begin = cursor.offset
                cursor.skip(length)
            elif kind in (FIXED64, FIXED32):
                cursor.skip(8 if kind == FIXED64 else 4)
            else:
                refuse(CODE, f"has a field of the unsupported wire type {kind} before byte {cursor.offset}")
            yield Field(number, kind, value, begin, cursor.offset)

    def inner(self, field: Field) -> Message:
        """Return the message in a field; raises OperatingError WEIGHTS-50 if it has another type."""
        if field.kind != BYTES:
            refuse(CODE, f"field {field.number} at byte {field.begin} is not a message")
        return Message(self.window, field.begin, field.end, self.budget)

    def text(self, field: Field) -> str:
        """Return the string in a field; raises OperatingError WEIGHTS-50 if it has another type or is very long."""
        if field.kind != BYTES or field.end - field.begin > _TEXT_BYTES_MAX:
            refuse(CODE, f"field {field.number} at byte {field.begin} is not a string, or is very long")
        try:
            return self.window.read_at(field.begin, field.end - field.begin).decode("utf-8")
        except UnicodeDecodeError as error:
            raise OperatingError(CODE, f"the text at byte {field.begin} is not UTF-8") from error

    def integers(self, field: Field, most: int) -> list[int]:
        """Return a field's signed integers, packed or single; raises WEIGHTS-50 for another type or over ``most``."""
        if field.kind == VARINT:
            return [_sign(field.value)]
        if field.kind != BYTES:
            refuse(CODE, f"field {field.number} at byte {field.begin} is not a list of integers")
        cursor, found = Cursor(self.window, field.begin, field.end, CODE), list[int]()
        while cursor.offset < field.end:
            found.append(_sign(read_varint(cursor)))
            if len(found) > most:
                refuse(CODE, f"the list at byte {field.begin} has more than {most} integers")
        return found


def read_varint(cursor: Cursor) -> int:
    """Read an unsigned 64-bit varint; raises OperatingError WEIGHTS-50 if it is malformed."""
    value = 0
    for shift in range(0, 70, 7):
        byte = cursor.read(1)[0]
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            if value >= 1 << 64:
                break
            return value
    raise OperatingError(CODE, f"has a varint of more than 64 bits before byte {cursor.offset}")


def _sign(value: int) -> int:
    return value - (1 << 64) if value >= 1 << 63 else value
