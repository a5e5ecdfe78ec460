"""Validate a block's entries (specs/protocol/log.md, L6), and derive their LMDB keys (storage.md, S13)."""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from typing import NamedTuple

from glasslog_kernel.boundary import Bytes, call, unpack_numbers


class LookupKeys(NamedTuple):
    """A number of consecutive leaves, and their keys for two tables. The keys have the format of an entry bundle."""

    leaves: int
    subjects: bytes
    predicates: bytes


def screen_entries(entries: Sequence[bytes], author: str, first: int, *, any_statement: bool) -> tuple[list[int], int]:
    """Return the positions of the entries that Python must check, and the number of CBOR tokens that were read."""
    sizes = array("Q", map(len, entries)).tobytes()
    unaccepted, tokens = call("screen_entries", b"".join(entries), sizes, author.encode(), first, any_statement)
    return unpack_numbers(unaccepted), unpack_numbers(tokens)[0]


def list_lookup_keys(bundle: Bytes, first: int, partition_leaves: int, group_bytes: int) -> list[LookupKeys] | None:
    """Return the keys of the leaves from log index ``first`` on, in groups; None if Python must read the leaves."""
    parts = call("list_lookup_rows", bundle, first, partition_leaves, group_bytes)
    groups = [LookupKeys(unpack_numbers(parts[at])[0], parts[at + 1], parts[at + 2]) for at in range(0, len(parts), 3)]
    return groups or None
