"""Parse the low-level structures of HDF5: datatype, dataspace and link messages, and the link heaps of large groups."""

from __future__ import annotations

import struct
from collections.abc import Iterator

from glasslog_artifacts.weights.readers.dtypes import BITS
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_host.errors import OperatingError, refuse

BAD = "WEIGHTS-71"
NOWHERE = (1 << 64) - 1  # HDF5's undefined address
_BYTES_MAX = 256 << 20  # of all metadata read
_READS_MAX = 2_000_000
NAME_BYTES_MAX = 4_096
_FLOATS = {(2, 5, 10): "F16", (2, 8, 7): "BF16", (4, 8, 23): "F32", (8, 11, 52): "F64"}  # bytes, exponent, mantissa
_COMPLEX = {"F32": "C64", "F64": "C128"}
_TEXT, _OPAQUE, _COMPOUND, _ENUM, _VARIABLE, _COMPLEX_NUMBER = 3, 5, 6, 8, 9, 11
_BY_NAME = 5  # the B-tree type whose records are a name's hash and a heap ID
_DEPTH_MAX = 16

Kind = tuple[str, bool]  # the dtype, and whether it is big-endian


class UnreadError(Exception):
    """The file is valid, but uses an HDF5 feature that is not supported."""


class MetadataReader:
    """A reader of the HDF5 metadata in bytes ``[begin, end)`` of a file, with a limit on the total bytes read."""

    def __init__(self, window: Window, begin: int, end: int) -> None:
        self._window = window
        self.begin = begin
        self._bytes_left = _BYTES_MAX
        self._reads_left = _READS_MAX
        self.size = end - begin

    def read(self, at: int, count: int) -> bytes:
        """Read ``count`` bytes; raises OperatingError WEIGHTS-70 past the end, WEIGHTS-15 past the budget."""
        if at + count > self.size:
            refuse("WEIGHTS-70", f"ends early: {count} bytes are needed at byte {at} of {self.size}")
        self._bytes_left -= count
        self._reads_left -= 1
        if self._bytes_left < 0 or self._reads_left < 0:
            refuse("WEIGHTS-15", f"describes its datasets in more than {_BYTES_MAX >> 20} MiB")
        return self._window.read_at(self.begin + at, count)

    def expect(self, at: int, signature: bytes, count: int) -> bytes:
        """Read a structure that must begin with ``signature``; raises WEIGHTS-71 if it does not, or as ``read``."""
        data = self.read(at, count)
        if not data.startswith(signature):
            refuse(BAD, f"has no {signature.decode()} at byte {at}, where a link points")
        return data

    def number(self, at: int, width: int = 8) -> int:
        """Read an unsigned little-endian integer."""
        return int.from_bytes(self.read(at, width), "little")

    @staticmethod
    def text(raw: bytes) -> str:
        """Decode a name; raises OperatingError WEIGHTS-71 if it is not UTF-8, empty or very long."""
        try:
            name = raw.decode("utf-8")
        except UnicodeDecodeError as error:
            raise OperatingError(BAD, f"has the name {raw[:40]!r}, which is not UTF-8") from error
        if not name or len(raw) > NAME_BYTES_MAX:
            refuse(BAD, "has an object without a name, or with a very long one")
        return name


def read_type(data: bytes, *, named: bool) -> Kind | None:
    """Parse a datatype message; return None for text. ``named`` is true if an attribute names an opaque type.

    Raises:
        OperatingError: WEIGHTS-71 the message is truncated.
        UnreadError: the elements are not plain numbers.
    """
    if len(data) < 8:
        refuse(BAD, "has a type that is cut short")
    family, bits = data[0] & 0x0F, int.from_bytes(data[1:4], "little")
    size, rest = int.from_bytes(data[4:8], "little"), data[8:]
    if family == _TEXT or (family == _VARIABLE and bits & 0x0F == 1):
        return None
    if family == _OPAQUE and size == 2 and named:  # as Keras writes bfloat16, for which h5py has no type
        return "BF16", False
    if family == _ENUM:
        truth = b"FALSE\0" in rest and b"TRUE\0" in rest and size == 1
        return ("BOOL", False) if truth else read_type(rest, named=False)
    if family == _COMPLEX_NUMBER:
        return _double(read_type(rest, named=False), size)
    if family == _COMPOUND:
        return _read_complex(data[0] >> 4, bits & 0xFFFF, size, rest)
    return _read_number(family, bits, size, rest)


def _double(part: Kind | None, size: int) -> Kind:
    """Return the complex dtype whose real and imaginary parts have the type ``part``."""
    if part is None or part[0] not in _COMPLEX or BITS[part[0]] * 2 != 8 * size:
        raise UnreadError
    return _COMPLEX[part[0]], part[1]


def _read_number(family: int, bits: int, size: int, rest: bytes) -> Kind:
    offset, precision = struct.unpack("<2H", rest[:4].ljust(4, b"\0"))
    if family > 1 or offset or precision != 8 * size:
        raise UnreadError
    swapped = bool(bits & 1) and size > 1
    if family == 0 and size in (1, 2, 4, 8):
        return f"{'I' if bits & 8 else 'U'}{8 * size}", swapped
    form = (size, rest[5], rest[7]) if family == 1 and len(rest) >= 12 else (0, 0, 0)
    if form not in _FLOATS or bits & 0x40:  # VAX byte order
        raise UnreadError
    return _FLOATS[form], swapped


def _read_complex(version: int, members: int, size: int, rest: bytes) -> Kind:
    """Parse a compound of two numbers named ``r`` and ``i``, h5py's form of complex numbers."""
    if members != 2 or rest[:2] != b"r\0":
        raise UnreadError
    # Skip the name (padded before version 3), the field's offset and, in version 1, its dimensions.
    start = {1: 8 + 4 + 28, 2: 8 + 4}.get(version, 2 + (size.bit_length() + 7) // 8)
    return _double(read_type(rest[start:], named=False), size)


def read_shape(data: bytes) -> tuple[int, ...] | None:
    """Parse a dataspace message into a shape; return None for a null dataspace.

    Raises:
        OperatingError: WEIGHTS-71 the message is truncated.
        UnreadError: an unsupported version.
    """
    head = {1: 8, 2: 4}.get(data[0] if data else 0)
    if head is None or len(data) < 4:
        raise UnreadError
    if head == 4 and data[3] == 2:
        return None
    count = data[1]
    if len(data) < head + 8 * count:
        refuse(BAD, "has a shape that is cut short")
    return struct.unpack(f"<{count}Q", data[head : head + 8 * count])


def read_link(data: bytes) -> tuple[str, int]:
    """Parse a link message into a name and an offset.

    Raises:
        OperatingError: WEIGHTS-71 the message is truncated.
        UnreadError: a soft or external link.
    """
    flags, at = data[1] if len(data) > 1 else 0, 2
    kind = data[at] if flags & 8 and len(data) > at else 0
    at += (1 if flags & 8 else 0) + (8 if flags & 4 else 0) + (1 if flags & 16 else 0)
    if kind:
        raise UnreadError
    width = 1 << (flags & 3)
    length = int.from_bytes(data[at : at + width], "little")
    end = at + width + length
    if len(data) < end + 8:
        refuse(BAD, "has a link that is cut short")
    return MetadataReader.text(data[at + width : end]), int.from_bytes(data[end : end + 8], "little")


class LinkHeap:
    """A fractal heap of links: rows of blocks that double in size, addressed by heap offset."""

    def __init__(self, parts: MetadataReader, at: int) -> None:
        self._parts = parts
        head = parts.expect(at, b"FRHP", 144)
        self._id_bytes, filters, _, object_max = struct.unpack("<2HBI", head[5:14])
        self._width, self._first, block_max, heap_bits = struct.unpack("<H2QH", head[110:130])
        self._root, self._rows = struct.unpack("<QH", head[132:142])
        if filters:
            raise UnreadError
        if not (self._width and self._first and block_max >= self._first and heap_bits <= 64):
            refuse(BAD, f"has a heap of links at byte {at} that contradicts itself")
        self._offset_bytes = -(-heap_bits // 8)
        self._length_bytes = _count_bytes(min(block_max, object_max))
        self._direct_rows = (block_max // self._first).bit_length() + 1

    def list_links(self, tree: int) -> Iterator[tuple[str, int]]:
        """Yield the name and offset of every link in the B-tree at ``tree``."""
        head = self._parts.expect(tree, b"BTHD", 38)
        kind, node_bytes, record_bytes, depth = head[5], *struct.unpack("<I2H", head[6:14])
        root, count = struct.unpack("<QH", head[16:26])
        if kind != _BY_NAME or depth > _DEPTH_MAX or record_bytes != 4 + self._id_bytes or node_bytes < 64:
            refuse(BAD, f"has an index of links at byte {tree} that contradicts itself")
        if root == NOWHERE:
            return
        levels = _measure_levels(node_bytes, record_bytes, depth)
        waiting = [(root, count, depth)]
        while waiting:
            at, records, level = waiting.pop()
            pointer, most = levels[level]
            if records > most:
                refuse(BAD, f"has a B-tree node of {records} links at byte {at}, but only {most} fit")
            children = (records + 1) * pointer if level else 0
            node = self._parts.expect(at, b"BTIN" if level else b"BTLF", 6 + records * record_bytes + children)
            for k in range(6, 6 + records * record_bytes, record_bytes):
                yield read_link(self._read(node[k + 4 : k + record_bytes]))
            narrow = _count_bytes(levels[0][1])
            for k in range(6 + records * record_bytes, len(node), pointer or 1):
                there, inside = node[k : k + 8], node[k + 8 : k + 8 + narrow]
                waiting.append((int.from_bytes(there, "little"), int.from_bytes(inside, "little"), level - 1))

    def _read(self, name: bytes) -> bytes:
        """Return an object by its heap ID."""
        kind = name[0] & 0x30
        if kind == 0x20:  # a tiny object, stored in its ID
            return name[1 : 2 + (name[0] & 0x0F)]
        if kind:
            raise UnreadError
        offset = int.from_bytes(name[1 : 1 + self._offset_bytes], "little")
        start = 1 + self._offset_bytes
        length = int.from_bytes(name[start : start + self._length_bytes], "little")
        return self._parts.read(self._locate(offset), length)

    def _locate(self, offset: int) -> int:
        """Convert a heap offset to a file offset."""
        block: int = self._root
        rows: int = self._rows
        for _ in range(_DEPTH_MAX):
            if not rows:
                return block + offset
            row, size = 0, self._first
            while offset >= size * self._width:
                offset -= size * self._width
                row += 1
                size = self._first << max(row - 1, 0)
                if row >= rows:
                    refuse(BAD, "has a link outside its heap")
            column, offset = divmod(offset, size)
            place = block + 13 + self._offset_bytes + 8 * (row * self._width + column)
            block = self._parts.number(place)
            # A block in a later row is itself a table, with as many rows as fill its size.
            rows = 0 if row < self._direct_rows else (size // (self._first * self._width)).bit_length()
        raise UnreadError


def _count_bytes(most: int) -> int:
    return max(most.bit_length() - 1, 0) // 8 + 1


def _measure_levels(node_bytes: int, record_bytes: int, depth: int) -> list[tuple[int, int]]:
    """Return the child pointer's size and the record capacity of a B-tree node, per level from the leaves up."""
    most = (node_bytes - 10) // record_bytes
    levels, total, narrow = [(0, most)], most, _count_bytes(most)
    for level in range(1, depth + 1):
        pointer = 8 + narrow + (_count_bytes(total) if level > 1 else 0)
        most = (node_bytes - 10 - pointer) // (record_bytes + pointer)
        if most < 1:
            refuse(BAD, "has a link index whose B-tree nodes are too small to hold a link")
        levels.append((pointer, most))
        total = (most + 1) * total + most
    return levels
