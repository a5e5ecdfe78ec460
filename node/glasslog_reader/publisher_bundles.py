"""Extend the bundles of envelopes to publisher bundles, from a copy of the log (specs/protocol/publishers.md, PB12)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from glasslog.bundle.builder import LedgerReader, make_publisher_bundle
from glasslog.encoding.statement import ENVELOPE_TYPE

if TYPE_CHECKING:
    from glasslog.publishers.registry import Credit
    from glasslog_reader.log_view import LogView


def find_credit(view: LogView, reader: LedgerReader, index: int) -> Credit | None:
    """Return the credit of the envelope at a log index; None for a rejected one, or for any other entry."""
    if ENVELOPE_TYPE.encode() not in (reader.entry(index) or b""):
        return None  # a member's entry needs no search
    return None if (entry := view.lookup.entry(index)) is None else entry.credit


def extend_bundle(view: LogView, reader: LedgerReader, index: int, bundle: bytes) -> bytes:
    """Return the publisher bundle of a credited envelope, or else the entry's bundle unchanged.

    The view needs no trust policy, because whoever uses the bundle verifies it.

    Raises:
        ProofError: BUNDLE-09, the copy is incomplete.
        OperatingError: as ``Lookup.find``.
    """
    if (credit := find_credit(view, reader, index)) is None:
        return bundle
    return make_publisher_bundle(reader, bundle, credit.key_set_index, credit.admission_index)
