"""Tables of text: where regular rows end, and their keys (specs/datasets.md, D3)."""

from __future__ import annotations

from typing import TypeAlias

from glasslog_kernel.boundary import Bytes, call, unpack_numbers
from glasslog_kernel.rows import KeyedRows, Wanted, read_answer

Regular: TypeAlias = tuple[bytes, bytes, bytes, bytes, bool, bool]  # the members of ``Regular`` in src/tables.rs


def find_run(data: Bytes, regular: Regular) -> tuple[int, int, int | None]:
    """Return where the regular rows end that bytes begin with, how many lines they are, and where the last begins."""
    end, lines, *last = unpack_numbers(call("find_run", data, *regular)[0])
    return end, lines, last[0] if last else None


def key_table(data: Bytes, regular: Regular, wanted: Wanted, *, decimal_comma: bool) -> KeyedRows:
    """Return the keys of regular rows, each of which is known by the place of its first byte."""
    return read_answer(call("key_table", data, *regular, decimal_comma, *wanted.list_arguments()))
