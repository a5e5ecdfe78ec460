"""The registry of publishers for a claim store that searches the log (search.md, J23)."""

from __future__ import annotations

from collections.abc import Callable

from glasslog.publishers.registry import KeySetRecord, NameRecord, Registry
from glasslog_reader.lookup import Lookup


class IndexedRegistry(Registry):
    """Reads a publisher's key sets and admissions when a rule asks about it, and then calls ``on_read`` with its ID.

    Nothing is applied to this registry, because a search returns each envelope together with its credit.
    """

    def __init__(self, lookup: Lookup, on_read: Callable[[bytes], None]) -> None:
        super().__init__()
        self._lookup = lookup
        self._on_read = on_read
        self._known = dict[str, Registry]()

    def name(self, name: str) -> NameRecord | None:
        """See ``Registry``."""
        return self._read(name).name(name)

    def key_set(self, publisher: bytes) -> KeySetRecord | None:
        """See ``Registry``."""
        return self._read(publisher.hex()).key_set(publisher)

    def sponsors(self, publisher: bytes) -> list[str]:
        """See ``Registry``."""
        return self._read(publisher.hex()).sponsors(publisher)

    def author(self, publisher: bytes) -> str | None:
        """See ``Registry``."""
        self._read(publisher.hex())
        return self._lookup.find_filed_name(publisher.hex())

    def _read(self, name_or_id: str) -> Registry:
        if name_or_id not in self._known:
            found = self._lookup.read_registry(name_or_id)
            if found is None:
                self._known[name_or_id] = Registry()
            else:
                publisher, registry = found
                self._known[name_or_id] = registry
                self._on_read(publisher)
        return self._known[name_or_id]
