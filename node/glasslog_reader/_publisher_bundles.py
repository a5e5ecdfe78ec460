"""Extend the bundles of envelopes to publisher bundles, from a copy of the log (specs/protocol/publishers.md, PB12)."""

from __future__ import annotations

from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.bundle.builder import LedgerReader, make_publisher_bundle
from glasslog.statement import ENVELOPE_TYPE

if TYPE_CHECKING:
    from glasslog.publishers.registry import Credit
    from glasslog_reader._lookup import Lookup
    from glasslog_reader._sources import Upstream


class PublisherBundles(ExitStack):
    """Finds envelopes' key sets and admissions. It trusts the log's search index, so verify the resulting bundles."""

    def __init__(self, log: str | Path, source: Upstream, reader: LedgerReader) -> None:
        super().__init__()
        self._log, self._source, self._reader = log, source, reader

    @cached_property
    def lookup(self) -> Lookup:
        """The log's search, which is opened on first use: members' entries need none."""
        from glasslog_reader._log_view import LogView

        return self.enter_context(LogView(str(self._log), None, source=self._source)).lookup

    def credit(self, index: int) -> Credit | None:
        """Return the credit of the envelope at a log index; None for a rejected one, or for any other entry."""
        if ENVELOPE_TYPE.encode() not in (self._reader.entry(index) or b""):
            return None
        return None if (entry := self.lookup.entry(index)) is None else entry.credit

    def extend(self, index: int, bundle: bytes) -> bytes:
        """Return the publisher bundle of a credited envelope, or else the entry's bundle unchanged.

        Raises:
            ProofError: BUNDLE-09, the copy is incomplete.
            OperatingError: as ``Lookup.find``.
        """
        if (credit := self.credit(index)) is None:
            return bundle
        return make_publisher_bundle(self._reader, bundle, credit.key_set_index, credit.admission_index)
