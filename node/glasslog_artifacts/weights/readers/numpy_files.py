"""Locate the arrays in NumPy .npy and .npz files. Only numeric arrays are accepted.

The header is a Python literal, which is matched by a pattern and never evaluated. Source: the description in
``numpy.lib.format``, versions 1.0 to 3.0.
"""

from __future__ import annotations

import re
from itertools import accumulate
from pathlib import PurePosixPath
from typing import NamedTuple

from glasslog_artifacts.weights.readers.dtypes import BITS, NUMPY_DTYPES, SWAP, byte_count
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_artifacts.weights.readers.tensor_layout import (
    DIMENSIONS_MAX,
    Container,
    DeflatedBytes,
    Span,
    StridedBytes,
    TensorBytes,
    TensorLocation,
    check_shape,
    list_strides,
)
from glasslog_artifacts.weights.readers.zip_archive import DEFLATED, STORED, ZipEntry, inflate, read_directory
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

MAGIC = b"\x93NUMPY"
HEAD_BYTES = 12 + 65_536
_BAD = "WEIGHTS-60"
_HEADER = re.compile(r"\{(?P<members>(?:[^{}])*)\}\s*")
_MEMBER = re.compile(
    r"\s*'(?:(?P<descr>descr)':\s*'(?P<dtype>[^']*)'|(?P<order>fortran_order)':\s*(?P<fortran>True|False)"
    r"|(?P<shape>shape)':\s*\((?P<sides>[0-9L, ]*)\))\s*(?:,|$)"
)


class _Header(NamedTuple):
    """A .npy header: dtype, whether big-endian, whether column-major, shape, and the data's offset."""

    dtype: str
    swapped: bool
    fortran: bool
    shape: tuple[int, ...]
    start: int


def read_npy(name: str, window: Window) -> Container:
    """Return the array of a .npy file, named after the file without its suffix.

    Raises:
        OperatingError: WEIGHTS-60 not a numeric array, WEIGHTS-61 its length does not match its shape.
    """
    title, whole = PurePosixPath(name).with_suffix("").as_posix(), ZipEntry(name, STORED, 0, window.size, window.size)
    return Container("numpy", (_place(name, title, _parse_header(window.read_at(0, HEAD_BYTES)), whole),))


def read_npz(name: str, window: Window) -> Container:
    """Return the arrays of a .npz file, named after their entries; raises as ``read_npy`` and ``read_directory``."""
    placed = list[TensorLocation]()
    for member in read_directory(window).values():
        head = bytearray()
        for piece in inflate(window, member):
            head += piece[:HEAD_BYTES]
            if len(head) >= HEAD_BYTES:
                break
        placed.append(_place(name, member.name.removesuffix(".npy"), _parse_header(bytes(head[:HEAD_BYTES])), member))
    return Container("numpy", tuple(placed))


def _parse_header(head: bytes) -> _Header:
    if head[:6] != MAGIC or head[6:8] not in (b"\x01\x00", b"\x02\x00", b"\x03\x00"):
        refuse(_BAD, "is not a .npy file of version 1 to 3")
    begin = 10 if head[6] == 1 else 12
    start = begin + int.from_bytes(head[8:begin], "little")
    if start > len(head):
        refuse(_BAD, f"has an oversized header of {start - begin} bytes, or ends early")
    found = _HEADER.fullmatch(head[begin:start].decode("latin-1"))
    stated = dict[str, str]()
    if found is not None:
        text, at = found["members"], 0
        while match := _MEMBER.match(text, at):
            key = match["descr"] or match["order"] or match["shape"]
            if key in stated:
                break
            stated[key] = match["dtype"] or match["fortran"] or match["sides"] or ""
            at = match.end()
        if text[at:].strip():
            stated.clear()
    if stated.keys() != {"descr", "fortran_order", "shape"}:
        refuse(_BAD, "has a header that describes no array of plain numbers (records, or not NumPy's)")
    dtype, swapped = _read_dtype(stated["descr"])
    shape = _read_shape(stated["shape"])
    return _Header(dtype, swapped, stated["fortran_order"] == "True", shape, start)


def _read_dtype(text: str) -> tuple[str, bool]:
    dtype = NUMPY_DTYPES.get(text[1:])
    if dtype is None or text[0] not in "<>|=" or (text[0] in "|=" and BITS[dtype] > 8):
        kind = "Python objects, which only a pickle could restore" if "O" in text[:2] else f"the type {quote(text)}"
        refuse(_BAD, f"is an array of {kind}")
    return dtype, text[0] == ">" and BITS[dtype] > 8


def _read_shape(text: str) -> tuple[int, ...]:
    sides = [side.strip().removesuffix("L") for side in text.split(",")]
    if len(sides) > 1 and not sides[-1]:
        sides.pop()
    if sides == [""]:
        return ()
    if len(sides) > DIMENSIONS_MAX or not all(side.isdigit() and len(side) <= 20 for side in sides):
        refuse(_BAD, "has an impossible shape")
    return tuple(int(side) for side in sides)


def _place(name: str, title: str, header: _Header, member: ZipEntry) -> TensorLocation:
    dtype, shape = header.dtype, header.shape
    item, length = BITS[dtype] // 8, byte_count(dtype, check_shape(title, shape, _BAD))
    if header.start + length != member.size:
        refuse("WEIGHTS-61", f"array {quote(title)} has {member.size - header.start} bytes, its shape needs {length}")
    swap = SWAP.get(dtype, item) if header.swapped else 1
    is_turned = header.fortran and len(shape) > 1 and length > 0
    begin, end = member.begin + header.start, member.end
    source: TensorBytes = Span(name, begin, end)
    if member.method == DEFLATED:
        if is_turned:
            refuse("WEIGHTS-16", f"array {quote(title)} is column-major and compressed, which is not supported")
        source = DeflatedBytes(name, member.begin, end, header.start, length, member.size, swap)
    elif is_turned or (swap > 1 and length):
        strides = tuple(accumulate((1, *shape[:-1]), int.__mul__)) if is_turned else list_strides(shape)
        source = StridedBytes(name, begin, end, item, shape, strides, swap)
    return TensorLocation(title, dtype, shape, source)
