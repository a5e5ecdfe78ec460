"""Validate one entry in steps of bounded work, for a replica that also has to vote (specs/protocol/log.md, L6)."""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.crypto import cose
from glasslog.encoding.codec import Tagged, Value
from glasslog.encoding.statement_scan import scan_statement
from glasslog.ledger.entry import SIGNED_START, LeafKind, check_entry, entry_prefix
from glasslog.rule_versions import Rules

_SIGNED_ITEMS_MAX = 64  # a valid signed statement has five outside its protected header
_ENTRY_WORK, _HEADER_ITEM_WORK = 40, 8


def scan_entry(data: bytes, author: str, seq: int, rules: Rules) -> Iterator[int]:
    """Accept exactly what ``check_entry`` accepts, and yield the work as ``scan_statement`` does.

    Raises:
        DecodeError: as ``check_entry``.
    """
    prefix = entry_prefix(LeafKind.STATEMENT, author, seq)
    if data.startswith(prefix):
        yield from scan_statement(data[len(prefix) :], rules)
    elif data.startswith(SIGNED_START):
        headers = cose.parse_signed_statement(data, items_max=_SIGNED_ITEMS_MAX).headers
        yield _ENTRY_WORK + len(data) // 64 + _HEADER_ITEM_WORK * _count_items(headers)
    else:
        check_entry(data, author, seq, rules)
        yield _ENTRY_WORK


def _count_items(value: Value) -> int:
    items, keys = [value], 0
    for item in items:
        if isinstance(item, dict):
            items.extend(item.values())
            keys += len(item)
        elif isinstance(item, list):
            items.extend(item)
        elif isinstance(item, Tagged):
            items.append(item.value)
    return len(items) + keys
