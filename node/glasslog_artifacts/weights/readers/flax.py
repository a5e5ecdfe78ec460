"""Locate the arrays in a Flax MessagePack checkpoint: nested maps whose leaves are arrays, large ones in parts.

An array is a MessagePack extension with a shape, a dtype name and bytes; all other values are ignored. Sources: the
MessagePack specification and ``flax.serialization``.
"""

from __future__ import annotations

from collections.abc import Iterator

from glasslog_artifacts.weights.readers.cursor import Cursor
from glasslog_artifacts.weights.readers.dtypes import TORCH_DTYPES, byte_count
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_artifacts.weights.readers.state_dict_extraction import AVERAGE, TRAINING, TensorPlace, arrange, find_model
from glasslog_artifacts.weights.readers.tensor_layout import (
    TENSORS_MAX,
    ByteRun,
    Container,
    ScatteredBytes,
    Span,
    TensorBytes,
    TensorLocation,
    check_shape,
)
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_BAD = "WEIGHTS-72"
_ITEMS_MAX = 5_000_000
_DEPTH_MAX = 64
_NAME_BYTES_MAX = 4_096
_ARRAYS = (1, 3)  # extension codes: an array, and a scalar stored as an array
_CHUNKED = "__msgpack_chunked_array__"
_OPTIMIZER = frozenset({"opt", "opt_state"})
# First byte -> the item's kind, and the width of the number that follows.
_HEADS = {
    0xC0: ("plain", 0), 0xC2: ("plain", 0), 0xC3: ("plain", 0), 0xC4: ("bytes", 1), 0xC5: ("bytes", 2),
    0xC6: ("bytes", 4), 0xC7: ("extension", 1), 0xC8: ("extension", 2), 0xC9: ("extension", 4), 0xCA: ("float", 4),
    0xCB: ("float", 8), 0xCC: ("number", 1), 0xCD: ("number", 2), 0xCE: ("number", 4), 0xCF: ("number", 8),
    0xD0: ("float", 1), 0xD1: ("float", 2), 0xD2: ("float", 4), 0xD3: ("float", 8), 0xD9: ("text", 1),
    0xDA: ("text", 2), 0xDB: ("text", 4), 0xDC: ("list", 2), 0xDD: ("list", 4), 0xDE: ("map", 2), 0xDF: ("map", 4),
}  # fmt: skip

Path = tuple[str, ...]


def read_flax(name: str, window: Window) -> Container | None:
    """Return the arrays of a Flax MessagePack file; None if it has none, and so is something else.

    Raises:
        OperatingError: WEIGHTS-72 not MessagePack, truncated or inconsistent; WEIGHTS-15 too many items.
    """
    reader = _Reader(Cursor(window, 0, window.size, _BAD))
    try:
        reader.read_all()
    except OperatingError:
        if reader.has_arrays:
            raise
        return None
    arrays = list(_join(reader))
    if not arrays:
        return None
    places = list[TensorPlace]()
    for path, _, _, _ in arrays:
        head = path[0] if len(path) > 1 else ""
        training = head in _OPTIMIZER or TRAINING.search(head) is not None
        places.append(TensorPlace(path, training, head if AVERAGE.search(head) and not training else None))
    names, metadata = arrange(places, nested=True)
    tensors = list[TensorLocation]()
    for (title, owner), (_, dtype, shape, runs) in zip(names, arrays, strict=True):
        source: TensorBytes = Span(name, *runs[0]) if len(runs) == 1 else ScatteredBytes(name, runs)
        tensors.append(TensorLocation(title, dtype, shape, source, owner))
    return Container("msgpack", tuple(tensors), metadata, find_model(places, names, metadata))


def _join(reader: _Reader) -> Iterator[tuple[Path, str, tuple[int, ...], tuple[ByteRun, ...]]]:
    """Yield each array's path, dtype, shape and byte ranges, with the parts of split arrays joined."""
    parts = dict[Path, list[tuple[int, str, ByteRun]]]()
    for path, dtype, shape, run in reader.arrays:
        whole = path[:-2]
        if path[-2:-1] == ("chunks",) and whole in reader.cut and path[-1].isdecimal():
            parts.setdefault(whole, []).append((int(path[-1]), dtype, run))
        else:
            yield path, dtype, shape, (run,)
    for path, numbered in parts.items():
        dtype, runs = numbered[0][1], tuple(run for _, _, run in sorted(numbered))
        shape = tuple(count for _, count in sorted((int(side), count) for side, count in reader.cut[path].items()))
        length = sum(end - begin for begin, end in runs)
        if any(part[1] != dtype for part in numbered) or length != _measure(path, dtype, shape):
            refuse(_BAD, f"the parts of array {quote('.'.join(path))} do not match its shape or dtype")
        yield path, dtype, shape, runs


def _measure(path: Path, dtype: str, shape: tuple[int, ...]) -> int:
    return byte_count(dtype, check_shape(".".join(path), shape, _BAD))


class _Reader:
    """A streaming MessagePack parser that collects arrays; ``cut`` has the dimensions of each split array."""

    def __init__(self, cursor: Cursor) -> None:
        self._cursor = cursor
        self.arrays = list[tuple[Path, str, tuple[int, ...], ByteRun]]()
        self.has_arrays = False
        self.cut = dict[Path, dict[str, int]]()

    def read_all(self) -> None:
        """Parse the file's single top-level item."""
        open_items: list[tuple[Path, int, bool, int]] = [((), 1, False, 0)]  # path, items left, whether a map, index
        for _ in range(_ITEMS_MAX):
            while open_items and not open_items[-1][1]:
                open_items.pop()
            if not open_items:
                break
            path, left, is_map, at = open_items.pop()
            open_items.append((path, left - 1, is_map, at + 1))
            here = (*path, self._read_key() if is_map else str(at)) if len(open_items) > 1 else ()
            kind, number = self._read_head()
            if kind in ("map", "list"):
                if len(open_items) > _DEPTH_MAX or number > self._cursor.end - self._cursor.offset:
                    refuse(_BAD, f"nests too deep, or ends early, at byte {self._cursor.offset}")
                open_items.append((here, number, kind == "map", 0))
            else:
                self._take(here, kind, number)
        else:
            refuse("WEIGHTS-15", f"has more than {_ITEMS_MAX} items")
        if self._cursor.offset != self._cursor.end:
            refuse(_BAD, f"has {self._cursor.end - self._cursor.offset} bytes after its end")

    def _take(self, path: Path, kind: str, number: int) -> None:
        if kind == "extension":
            code = self._cursor.read(1)[0]
            end = self._cursor.offset + number
            if code in _ARRAYS:
                self.has_arrays = True
                self.arrays.append((path or ("array",), *self._read_array(path, end)))
                if len(self.arrays) > TENSORS_MAX:
                    refuse("WEIGHTS-15", f"holds more than {TENSORS_MAX} arrays")
            self._cursor.skip(end - self._cursor.offset)
        elif kind in ("text", "bytes"):
            self._cursor.skip(number)
        elif path[-1:] == (_CHUNKED,):
            self.cut.setdefault(path[:-1], {})
        elif kind == "number" and path[-2:-1] == ("shape",) and path[:-2] in self.cut and path[-1].isdecimal():
            self.cut[path[:-2]][path[-1]] = number

    def _read_head(self) -> tuple[str, int]:
        """Return the next item's kind and number: its value, or the count of bytes or items that follow."""
        first = self._cursor.read(1)[0]
        if first < 0x80 or first >= 0xE0:
            return "number", first
        if first < 0xC0:
            return ("text", first & 0x1F) if first >= 0xA0 else ("map" if first < 0x90 else "list", first & 0x0F)
        if 0xD4 <= first <= 0xD8:
            return "extension", 1 << (first - 0xD4)
        if first not in _HEADS:
            refuse(_BAD, f"is not MessagePack at byte {self._cursor.offset - 1}")
        kind, width = _HEADS[first]
        return kind, int.from_bytes(self._cursor.read(width), "big")

    def _read_key(self) -> str:
        kind, length = self._read_head()
        if kind == "number":
            return str(length)
        if kind not in ("text", "bytes") or length > _NAME_BYTES_MAX:
            refuse(_BAD, f"has a map key that is not a valid name before byte {self._cursor.offset}")
        try:
            return self._cursor.read(length).decode("utf-8")
        except UnicodeDecodeError as error:
            raise OperatingError(_BAD, f"has a key that is not UTF-8 before byte {self._cursor.offset}") from error

    def _read_array(self, path: Path, end: int) -> tuple[str, tuple[int, ...], ByteRun]:
        """Return the dtype, shape and byte range of the array in an extension that ends at ``end``."""
        title = quote(".".join(path))
        if end > self._cursor.end or self._read_head() != ("list", 3):
            refuse(_BAD, f"the array {title} is cut short or malformed")
        kind, count = self._read_head()
        sides = [self._read_head() for _ in range(count)] if kind == "list" and count <= _DEPTH_MAX else [("", 0)]
        name = self._read_key()
        kind, length = self._read_head()
        if any(side[0] != "number" for side in sides) or kind != "bytes" or self._cursor.offset + length != end:
            refuse(_BAD, f"the array {title} has no shape, or its data does not end where its header says")
        if name not in TORCH_DTYPES:
            refuse("WEIGHTS-16", f"the array {title} has the unsupported dtype {quote(name)}")
        dtype, shape = TORCH_DTYPES[name], tuple(side for _, side in sides)
        if length != _measure(path, dtype, shape):
            refuse(_BAD, f"the array {title} has {length} bytes, which does not match its shape")
        return dtype, shape, (self._cursor.offset, end)
