"""The keys of records that are lines, of text or of JSON (specs/datasets.md, D3)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from glasslog_kernel.boundary import Bytes, call, pack, unpack_numbers
from glasslog_kernel.normal import describe_unicode


class Wanted(NamedTuple):
    """What is wanted of records. With an empty ``secret`` keys are not blinded; ``outlines``: how many at most."""

    secret: bytes
    normal: bool
    normal_fields: Sequence[str]
    texts: bool
    outlines: int
    unassigned: Callable[[int], bool] | None = None  # as ``describe_unicode`` takes it


class Left(NamedTuple):
    """A line that is left to Python: how many keys and how many lines stand before it, and where it is."""

    keys: int
    lines: int
    start: int
    end: int


class KeyedLines(NamedTuple):
    """What is made of the lines that are neither blank nor ``left``.

    ``texts`` are packed, where they are wanted. ``outlines`` has for each shape of a record a small JSON text of that
    shape, or nothing for a record of bytes.
    """

    exact: bytes
    normal: bytes
    texts: bytes
    without_text: int
    left: list[Left]
    outlines: list[bytes]


def count_lines(data: Bytes) -> tuple[int, int]:
    """Return how many lines end in some bytes, and of how many a comma is the last that is no white space."""
    lines, commas = unpack_numbers(call("count_lines", data)[0])
    return lines, commas


def key_text_lines(data: Bytes, wanted: Wanted) -> KeyedLines:
    """Return the keys of lines of text, each of which has its end."""
    return _key("key_text_lines", data, wanted)


def key_json_lines(data: Bytes, wanted: Wanted, *, field: str | None, above: bytes, commas: bool) -> KeyedLines:
    """Return the keys of lines of JSON, or of one ``field`` of each.

    ``above`` is a flat JSON object, whose members all objects get that lack them; ``commas``: one may end a line.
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
    return pack(name.encode(errors="surrogatepass") for name in names)  # no member that the kernel reads has such a one
