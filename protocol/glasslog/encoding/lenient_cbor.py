"""Decode non-canonical CBOR, with keys in any order and lengths in any form (RFC 8949 section 3).

This is only for the headers of third-party Signed Statements, which RFC 9052 does not require to be canonical and which
cannot be re-encoded once signed. Everything else uses ``glasslog.encoding.codec``. All replicas must read a header
alike, so no library is used. Indefinite lengths and duplicate keys are rejected, and depth and size are limited.
"""

from __future__ import annotations

import struct

from glasslog.encoding.codec import Map, Tagged, Value
from glasslog.errors import DecodeError
from glasslog.limits import CBOR_DEPTH_MAX

ITEMS_MAX = 4_096  # per header, keys included, so that a crafted header cannot keep a replica busy
_FLOATS = {25: ">e", 26: ">f", 27: ">d"}
_SIMPLE: dict[int, bool | None] = {20: False, 21: True, 22: None, 23: None}  # 23 is undefined


def decode_wellformed(data: bytes, *, items_max: int = ITEMS_MAX) -> Value:
    """Decode exactly one well-formed CBOR item, which contains at most ``items_max`` items.

    Raises:
        DecodeError: CBOR-02 to CBOR-16, as ``codec.decode``.
    """
    value, end = _Reader(data, items_max).read(0, 0)
    if end != len(data):
        raise DecodeError("CBOR-05", f"{len(data) - end} bytes after the end of the item at byte {end}")
    return value


def read_wellformed(data: bytes, at: int) -> tuple[Value, int]:
    """Return the item that begins at ``at`` and where it ends. Raises as ``decode_wellformed``."""
    return _Reader(data, ITEMS_MAX).read(at, 0)


class _Reader:
    """A CBOR reader that limits the number of nested items."""

    def __init__(self, data: bytes, items_max: int) -> None:
        self._data = data
        self._items_left = self._items_max = items_max

    def read(self, at: int, depth: int) -> tuple[Value, int]:
        if at >= len(self._data):
            raise DecodeError("CBOR-02", f"the data ends inside an item, at byte {at}")
        major, info = self._data[at] >> 5, self._data[at] & 0x1F
        argument, after = self._read_argument(at, info)
        match major:
            case 0:
                return argument, after
            case 1:
                return -1 - argument, after
            case 2 | 3:
                return self._read_string(at, after, argument, is_text=major == 3)
            case 7:
                return self._read_simple(at, info, after), after
            case _:
                pass
        self._check_container(at, {4: argument, 5: 2 * argument, 6: 1}[major], depth)
        if major == 4:
            items: list[Value] = []
            for _ in range(argument):
                item, after = self.read(after, depth + 1)
                items.append(item)
            return items, after
        if major == 5:
            return self._read_map(after, argument, depth)
        value, end = self.read(after, depth + 1)
        return Tagged(argument, value), end

    def _read_argument(self, at: int, info: int) -> tuple[int, int]:
        if info < 24:
            return info, at + 1
        if info > 27:
            code, what = ("CBOR-06", "indefinite length") if info == 31 else ("CBOR-07", "reserved initial byte")
            raise DecodeError(code, f"{what} at byte {at}")
        after = at + 1 + (1 << (info - 24))
        if after > len(self._data):
            raise DecodeError("CBOR-02", f"the data ends inside an item, at byte {len(self._data)}")
        return int.from_bytes(self._data[at + 1 : after], "big"), after

    def _check_container(self, at: int, items: int, depth: int) -> None:
        if depth >= CBOR_DEPTH_MAX:
            raise DecodeError("CBOR-12", f"nested deeper than {CBOR_DEPTH_MAX} at byte {at}")
        self._items_left -= items
        if self._items_left < 0:
            raise DecodeError("CBOR-16", f"more than {self._items_max} items, at byte {at}")

    def _read_string(self, at: int, after: int, length: int, *, is_text: bool) -> tuple[Value, int]:
        end = after + length
        if end > len(self._data):
            raise DecodeError("CBOR-02", f"the data ends inside the string at byte {at}")
        try:
            return self._data[after:end].decode() if is_text else self._data[after:end], end
        except UnicodeDecodeError as error:
            raise DecodeError("CBOR-10", f"text is not UTF-8 at byte {after + error.start}") from None

    def _read_map(self, after: int, count: int, depth: int) -> tuple[Map, int]:
        fields: Map = {}
        for _ in range(count):
            start = after
            key, after = self.read(start, depth + 1)
            if type(key) is not int and not isinstance(key, str | bytes):
                raise DecodeError("CBOR-04", f"map key is not an integer, text or bytes at byte {start}")
            if key in fields:
                raise DecodeError("CBOR-03", f"duplicate map key at byte {start}")
            fields[key], after = self.read(after, depth + 1)
        return fields, after

    def _read_simple(self, at: int, info: int, after: int) -> Value:
        if info in _FLOATS:
            return float(struct.unpack(_FLOATS[info], self._data[at + 1 : after])[0])
        if info not in _SIMPLE:
            raise DecodeError("CBOR-13", f"unsupported CBOR simple value at byte {at}")
        return _SIMPLE[info]


def count_items(value: Value) -> int:
    """Return the number of items in a decoded value, including keys and the value itself."""
    items, keys = [value], 0
    for item in items:  # grows while it is walked
        if isinstance(item, dict):
            items.extend(item.values())
            keys += len(item)
        elif isinstance(item, list):
            items.extend(item)
        elif isinstance(item, Tagged):
            items.append(item.value)
    return len(items) + keys
