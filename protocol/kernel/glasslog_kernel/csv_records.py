"""Find runs of CSV rows that the native parser can handle, and hash them to record keys (D3)."""

from __future__ import annotations

from glasslog_kernel.boundary import Bytes, call, unpack_numbers
from glasslog_kernel.table_options_and_results import KeyedRows, Wanted, read_answer

type Regular = tuple[bytes, bytes, bytes, bytes, bool, bool]  # the fields of ``Regular`` in src/tables.rs


def find_run(data: Bytes, regular: Regular) -> tuple[int, int, int | None]:
    """Find the leading CSV rows that the native parser handles: their end offset, line count and last row's offset."""
    end, lines, *last = unpack_numbers(call("find_run", data, *regular)[0])
    return end, lines, last[0] if last else None


def key_table(data: Bytes, regular: Regular, wanted: Wanted, *, decimal_comma: bool) -> KeyedRows:
    """Hash natively parsable CSV rows to record keys; a row is identified by its byte offset."""
    return read_answer(call("key_table", data, *regular, decimal_comma, *wanted.list_arguments()))
