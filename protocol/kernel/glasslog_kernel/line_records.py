"""Compute the keys of records that are lines of text or JSON (specs/protocol/datasets.md, D3)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from glasslog_kernel.boundary import Bytes, call, pack, unpack_numbers
from glasslog_kernel.text_normalization import describe_unicode


class Wanted(NamedTuple):
    """The options for hashing lines as dataset records.

    An empty ``secret`` turns blinding off; ``outlines`` limits how many distinct record structures are reported.
    """

    secret: bytes
    normal: bool
    normal_fields: Sequence[str]
    texts: bool
    outlines: int
    unassigned: Callable[[int], bool] | None = None  # as ``describe_unicode`` takes it


class Left(NamedTuple):
    """A line that the Python fallback must hash: the counts of keys and lines before it, and its byte range."""

    keys: int
    lines: int
    start: int
    end: int


class KeyedLines(NamedTuple):
    """The record keys (hashes) of the lines that are neither blank nor ``left`` for the Python fallback.

    ``texts`` are packed, if requested. ``outlines`` has a small JSON example for each record structure, or an empty
    string for a record of bytes.
    """

    exact: bytes
    normal: bytes
    texts: bytes
    without_text: int
    left: list[Left]
    outlines: list[bytes]


def count_lines(data: Bytes) -> tuple[int, int]:
    """Return the number of line ends, and the number of lines that end with a comma before any white space."""
    lines, commas = unpack_numbers(call("count_lines", data)[0])
    return lines, commas


def key_text_lines(data: Bytes, wanted: Wanted) -> KeyedLines:
    """Hash text lines to record keys; every line must end with a line terminator."""
    return _key("key_text_lines", data, wanted)


def key_json_lines(data: Bytes, wanted: Wanted, *, field: str | None, above: bytes, commas: bool) -> KeyedLines:
    """Return the keys of JSON lines, or of one ``field`` of each.

    ``above`` is a flat JSON object of default fields for every record. ``commas`` allows a trailing comma.
    """
    return _key("key_json_lines", data, wanted, _pack_names([] if field is None else [field]), above, commas)


def _key(name: str, data: Bytes, wanted: Wanted, *more: bytes | int) -> KeyedLines:
    unicode = describe_unicode(wanted.unassigned) if wanted.normal else b""
    fields = _pack_names(wanted.normal_fields)
    parts = call(name, data, wanted.secret, unicode, fields, wanted.texts, wanted.outlines, *more)
    [without_text], left = map(unpack_numbers, parts[3:5])
    lines = [Left(*left[at : at + 4]) for at in range(0, len(left), 4)]
    return KeyedLines(parts[0], parts[1], parts[2], without_text, lines, parts[5:])


def _pack_names(names: Sequence[str]) -> bytes:
    return pack(name.encode(errors="surrogatepass") for name in names)  # a name with a surrogate matches no field
