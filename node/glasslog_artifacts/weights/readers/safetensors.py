"""Locate the tensors in a safetensors file, validating everything in its header.

A file is ``u64 LE N || N bytes of JSON || data``. The JSON maps each tensor's name to its dtype, shape and byte range
in ``data``, little-endian and row-major. A file is accepted only if every data byte belongs to exactly one tensor and
every header field is understood, so two readers cannot see two different models in it. Sources: the format's
description and reference implementation, release 0.8.
"""

from __future__ import annotations

import json
import math
from collections import Counter
from typing import NoReturn, cast

from glasslog_artifacts.weights.readers.dtypes import SAFETENSORS_BITS
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_artifacts.weights.readers.tensor_layout import (
    DIMENSIONS_MAX,
    TENSORS_MAX,
    Container,
    Span,
    TensorLocation,
)
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

HEADER_BYTES_MAX = 20_000_000  # a fifth of the reference implementation's limit: parsing takes ten times the memory
PREFIX_BYTES = 8
_U64_MAX = 2**64 - 1
_BRACKETS_MAX = 3 * TENSORS_MAX + 2


def read_safetensors(name: str, window: Window) -> Container:
    """Return the tensors of a safetensors file, and its ``__metadata__``.

    Raises:
        OperatingError: TENSOR-01 to TENSOR-09.
    """
    length = parse_length(window.read_at(0, PREFIX_BYTES), window.size)
    return parse_header(name, window.read_at(PREFIX_BYTES, length), PREFIX_BYTES + length, window.size)


def parse_length(prefix: bytes, file_size: int) -> int:
    """Return the header's length from the first eight bytes of a file.

    Raises:
        OperatingError: TENSOR-01 the file ends before its header does, TENSOR-02 the header is too large.
    """
    length = int.from_bytes(prefix, "little")
    if len(prefix) < PREFIX_BYTES or length > file_size - PREFIX_BYTES:
        refuse("TENSOR-01", f"the header declares {length} bytes, too many for a file of {file_size}")
    if length > HEADER_BYTES_MAX:
        refuse("TENSOR-02", f"the header has {length} bytes, at most {HEADER_BYTES_MAX} are read")
    return length


def parse_header(name: str, header: bytes, start: int, size: int) -> Container:
    """Parse a header into tensors, in byte order; they must cover exactly the bytes from ``start`` to ``size``.

    Raises:
        OperatingError: TENSOR-02 to TENSOR-09.
    """
    described = _parse_json(header)
    metadata = described.pop("__metadata__", {})
    texts = cast("dict[str, object]", metadata).values() if isinstance(metadata, dict) else [None]
    if not all(isinstance(text, str) for text in texts):
        refuse("TENSOR-05", "__metadata__ is not a map from text to text")
    placed, last = list[TensorLocation](), 0
    for begin, end, title, dtype, shape in sorted(_parse_tensor(title, entry) for title, entry in described.items()):
        if begin != last:
            kind = "overlaps the tensor before it" if begin < last else "leaves a hole before it"
            refuse("TENSOR-09", f"tensor {quote(title)} at byte {begin} {kind}, which ends at {last}")
        placed.append(TensorLocation(title, dtype, shape, Span(name, start + begin, start + end)))
        last = end
    if start + last != size:
        refuse("TENSOR-09", f"the tensors end at byte {last}, but the data has {size - start} bytes")
    return Container("safetensors", tuple(placed), cast("dict[str, str]", metadata))


def _parse_json(header: bytes) -> dict[str, object]:
    if not header.startswith(b"{"):
        refuse("TENSOR-03", "the header does not start with a brace")
    if header.count(b"[") + header.count(b"{") > _BRACKETS_MAX:
        refuse("TENSOR-02", f"the header has more brackets than {TENSORS_MAX} tensors need")
    try:
        value: object = json.loads(
            header.decode("utf-8").rstrip(" "),
            object_pairs_hook=_build_map,
            parse_float=_refuse_number,
            parse_constant=_refuse_number,
        )
    except (ValueError, RecursionError) as error:
        raise OperatingError("TENSOR-03", f"the header is not JSON in UTF-8: {type(error).__name__}") from error
    return cast("dict[str, object]", value)  # it starts with a brace


def _build_map(pairs: list[tuple[str, object]]) -> dict[str, object]:
    built = dict(pairs)
    if len(built) != len(pairs):
        twice = Counter(key for key, _ in pairs).most_common(1)[0][0]
        refuse("TENSOR-04", f"the header has the key {quote(twice)} twice")
    return built


def _refuse_number(text: str) -> NoReturn:
    refuse("TENSOR-03", f"the header holds the number {text[:20]}, but only integers are allowed")


def _parse_tensor(name: str, entry: object) -> tuple[int, int, str, str, tuple[int, ...]]:
    """Return a tensor's begin and end offsets in the data, and its name, dtype and shape."""
    if not isinstance(entry, dict) or cast("dict[str, object]", entry).keys() != {"dtype", "shape", "data_offsets"}:
        refuse("TENSOR-06", f"tensor {quote(name)} is not described by dtype, shape and data_offsets alone")
    described = cast("dict[str, object]", entry)
    dtype = described["dtype"]
    shape, offsets = _parse_sizes(name, described["shape"]), _parse_sizes(name, described["data_offsets"])
    try:
        name.encode("utf-8")
    except UnicodeEncodeError as error:
        raise OperatingError("TENSOR-06", f"the tensor name {quote(name)} has no UTF-8 form") from error
    if not isinstance(dtype, str) or dtype not in SAFETENSORS_BITS:
        refuse("TENSOR-07", f"tensor {quote(name)} has the unknown dtype {quote(dtype)}")
    if len(offsets) != 2 or offsets[0] > offsets[1]:
        refuse("TENSOR-06", f"the data_offsets of tensor {quote(name)} are not a valid [begin, end] pair")
    bits = math.prod(shape) * SAFETENSORS_BITS[dtype]
    if bits != 8 * (offsets[1] - offsets[0]):
        stated = f"{bits} bits" if bits < 1 << 70 else "too many bits"
        have = offsets[1] - offsets[0]
        refuse("TENSOR-08", f"tensor {quote(name)} needs {stated} by its shape and has {have} bytes")
    return offsets[0], offsets[1], name, dtype, shape


def _parse_sizes(name: str, value: object) -> tuple[int, ...]:
    sizes = cast("list[object]", value) if isinstance(value, list) else [None]
    if len(sizes) > DIMENSIONS_MAX or not all(type(size) is int and 0 <= size <= _U64_MAX for size in sizes):
        refuse("TENSOR-06", f"a shape or offset of tensor {quote(name)} is not a list of at most 64 sizes")
    return tuple(cast("list[int]", sizes))
