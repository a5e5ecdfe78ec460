"""Compute the record keys of Arrow record batches directly from their buffers (specs/protocol/datasets.md, D3).

Each buffer is passed with its size, so a bad offset in a file cannot read out of bounds. Arrow's C data interface has
no sizes.
"""

from __future__ import annotations

import importlib
from array import array
from collections.abc import Iterable
from typing import Any

from glasslog_kernel.boundary import Bytes, call
from glasslog_kernel.table_options_and_results import KeyedRows, Wanted, read_answer

type ArrowObject = Any  # pyarrow has no types

_NANOSECONDS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
# By pyarrow type name: the layout's letter in src/arrow.rs, and the byte width of a number or an offset.
_LAYOUTS = {
    "NA": ("n", 0), "BOOL": ("b", 0), "FLOAT": ("f", 4), "DOUBLE": ("f", 8),
    "INT8": ("i", 1), "INT16": ("i", 2), "INT32": ("i", 4), "INT64": ("i", 8),
    "UINT8": ("u", 1), "UINT16": ("u", 2), "UINT32": ("u", 4), "UINT64": ("u", 8),
    "DATE32": ("d", 4), "DATE64": ("d", 8), "TIME32": ("t", 4), "TIME64": ("t", 8),
    "TIMESTAMP": ("m", 8), "DURATION": ("p", 8),
    "STRING": ("S", 4), "LARGE_STRING": ("S", 8), "STRING_VIEW": ("V", 0),
    "BINARY": ("s", 4), "LARGE_BINARY": ("s", 8), "FIXED_SIZE_BINARY": ("s", 0), "BINARY_VIEW": ("v", 0),
    "LIST": ("l", 4), "LARGE_LIST": ("l", 8), "FIXED_SIZE_LIST": ("l", 0), "STRUCT": ("o", 0), "DICTIONARY": ("k", 0),
}  # fmt: skip


class _OtherTypeError(Exception):
    pass


def key_batches(batches: Iterable[ArrowObject], wanted: Wanted) -> KeyedRows | None:
    """Return the record keys of the batches' rows, numbered consecutively; None if a column's type is unsupported."""
    description = _Description()
    try:
        for batch in batches:
            description.numbers.extend((batch.num_rows, batch.num_columns))
            for column in batch.columns:
                description.add(column)
    except _OtherTypeError:
        return None
    return read_answer(
        call("key_batches", *wanted.list_arguments(), description.numbers.tobytes(), *description.buffers)
    )


class _Description:
    """The columns' layout, in the form that ``Description`` in src/arrow.rs reads."""

    def __init__(self) -> None:
        library = importlib.import_module("pyarrow").lib
        self._layouts = {getattr(library, f"Type_{name}", None): layout for name, layout in _LAYOUTS.items()}
        self.numbers = array("Q")
        self.buffers = list[Bytes]()

    def add(self, column: ArrowObject) -> None:
        kind = column.type
        if kind.id not in self._layouts:
            raise _OtherTypeError
        letter, width = self._layouts[kind.id]
        valid, *own = (b"" if buffer is None else buffer for buffer in column.buffers())
        self.numbers.extend((ord("z" if letter == "m" and kind.tz else letter), column.offset, len(column)))
        self.buffers.append(valid)
        if letter in "lok":
            self._add_nested(column, letter, width, own)
            return
        self.buffers += own
        if letter in "Vv":
            self.numbers.append(len(own) - 1)
        elif letter in "Ss":
            self.numbers.extend([width] if width else [0, kind.byte_width])
        elif letter == "d":
            self.numbers.extend((width, 1 if width == 4 else 86_400_000))
        elif width:
            self.numbers.extend([width, _NANOSECONDS[kind.unit]] if letter in "tmp" else [width])

    def _add_nested(self, column: ArrowObject, letter: str, width: int, buffers: list[Bytes]) -> None:
        if letter == "k":
            self.add(column.indices)
            self.add(column.dictionary)
        elif letter == "l":
            self.numbers.extend([width] if width else [0, column.type.list_size])
            self.buffers += buffers[: bool(width)]
            self.add(column.values)
        else:
            names = [(field.name, at) for at, field in enumerate(column.type)]
            if any(name.startswith("$") for name, _ in names):
                raise _OtherTypeError
            self.numbers.append(len(names))
            for name, at in sorted(names, key=lambda field: field[0].encode("utf-16-be")):
                self.buffers.append(name.encode())
                self.add(column.field(at))
