"""Produce the canonical bytes of tensors that are stored strided, compressed, big-endian or in pieces (K2)."""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from typing import Literal

from glasslog_artifacts.weights.readers.cursor import Cursor
from glasslog_artifacts.weights.readers.protobuf import CODE, read_varint
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_artifacts.weights.readers.tensor_layout import (
    ChunkedBytes,
    DeflatedBytes,
    ScatteredBytes,
    Span,
    StridedBytes,
    TensorBytes,
    Varints,
)
from glasslog_artifacts.weights.readers.zip_archive import inflate_raw
from glasslog_host.errors import refuse

CHUNK_BYTES = 1 << 20
GATHERED_BYTES_MAX = 64 << 20  # the most of a file to buffer while gathering a strided tensor
_FORMATS: dict[int, Literal["B", "H", "I", "Q"]] = {1: "B", 2: "H", 4: "I", 8: "Q"}


def read_source(source: TensorBytes, window: Window) -> Iterator[bytes]:
    """Yield a tensor's canonical bytes from ``window``, the file that the source names.

    Raises:
        OperatingError: WEIGHTS-16 a strided view too wide to gather, WEIGHTS-25 a zip entry that does not inflate,
            WEIGHTS-50 or WEIGHTS-51 malformed varints or a wrong count.
    """
    match source:
        case Span():
            yield from _read_run(window, source.begin, source.end)
        case ScatteredBytes():
            for begin, end in source.runs:
                yield from _read_run(window, begin, end)
        case StridedBytes():
            shape, strides, item = source.shape, source.strides, source.item
            if item not in _FORMATS:  # treat a 16-byte element as two adjacent halves
                shape, strides, item = (*shape, 2), (*(2 * step for step in strides), 1), item // 2
            for piece in _gather(window, source.begin, shape, strides, item):
                yield _swap(piece, source.swap)
        case DeflatedBytes():
            yield from _inflate(source, window)
        case Varints():
            yield from _read_varints(source, window)
        case ChunkedBytes():
            raise AssertionError("a chunked tensor spans several files")


def _read_run(window: Window, begin: int, end: int) -> Iterator[bytes]:
    for at in range(begin, end, CHUNK_BYTES):
        yield window.read_at(at, min(CHUNK_BYTES, end - at))


def _gather(window: Window, begin: int, shape: tuple[int, ...], strides: tuple[int, ...], item: int) -> Iterator[bytes]:
    """Yield the elements in row-major order, buffering at most ``GATHERED_BYTES_MAX``."""
    reach = _measure_reach(shape, strides) * item
    inner = _measure_reach(shape[1:], strides[1:]) * item
    if reach <= GATHERED_BYTES_MAX:
        data = window.read_at(begin, reach)
        if len(data) == reach:  # otherwise the file is being truncated, which closing it reports
            yield from _pick(memoryview(data).cast(_FORMATS[item]), 0, shape, strides)
    elif len(shape) == 1:
        rows = max(1, GATHERED_BYTES_MAX // (strides[0] * item))
        for row in range(0, shape[0], rows):
            part = (min(rows, shape[0] - row),)
            yield from _gather(window, begin + row * strides[0] * item, part, strides, item)
    elif inner <= reach // 2 and shape[0] * inner <= 4 * reach:
        for row in range(shape[0]):
            yield from _gather(window, begin + row * strides[0] * item, shape[1:], strides[1:], item)
    else:
        refuse("WEIGHTS-16", f"holds a view of {reach} bytes whose rows are interleaved, which is too large to reorder")


def _measure_reach(shape: tuple[int, ...], strides: tuple[int, ...]) -> int:
    return sum((side - 1) * step for side, step in zip(shape, strides, strict=True)) + 1


def _pick(elements: memoryview, at: int, shape: tuple[int, ...], strides: tuple[int, ...]) -> Iterator[bytes]:
    side, step = (shape[0], strides[0]) if shape else (1, 1)
    if len(shape) > 1:
        for row in range(side):
            yield from _pick(elements, at + row * step, shape[1:], strides[1:])
    elif step:
        yield elements[at : at + side * step : step].tobytes()
    else:
        for done in range(0, side, CHUNK_BYTES):
            yield elements[at : at + 1].tobytes() * min(CHUNK_BYTES, side - done)


def _swap(data: bytes, width: int) -> bytes:
    if width == 1:
        return data
    swapped = array(_FORMATS[width], data)
    swapped.byteswap()
    return swapped.tobytes()


def _inflate(source: DeflatedBytes, window: Window) -> Iterator[bytes]:
    """Yield the tensor's part of a DEFLATE stream. The rest is inflated too, to verify the declared size."""
    skip, left, rest = source.skip, source.length, b""
    for piece in inflate_raw(window, source.begin, source.end, source.size):
        dropped = min(skip, len(piece))
        skip -= dropped
        part = rest + piece[dropped : dropped + left]
        left -= len(part) - len(rest)
        whole = len(part) - len(part) % source.swap
        rest = part[whole:]
        yield _swap(part[:whole], source.swap)


def _read_varints(source: Varints, window: Window) -> Iterator[bytes]:
    count = bits = bit_count = 0  # elements so far; the bits not yet written, and their number
    mask, out = (1 << source.bits) - 1, bytearray()
    for begin, end in source.runs:
        cursor = Cursor(window, begin, end, CODE)
        while cursor.offset < end:
            bits |= (read_varint(cursor) & mask) << bit_count
            count, bit_count = count + 1, bit_count + source.bits
            if bit_count % 8 == 0:
                out += bits.to_bytes(bit_count // 8, "little")
                bits = bit_count = 0
            if len(out) >= CHUNK_BYTES:
                yield bytes(out)
                out.clear()
    if count != source.count:
        refuse("WEIGHTS-51", f"a list has {count} elements, its shape needs {source.count}")
    yield bytes(out) + bits.to_bytes(-(-bit_count // 8), "little")
