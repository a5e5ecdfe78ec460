"""Find all authors' pins of a source, for ``withdraw`` and ``publish`` (pins.md, PN8).

These commands do not know the readers' allowlists, and what a name means depends on whose pins count. So the search of
``verify`` is repeated for each known author alone, and for all of them together.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import cache

from glasslog.claims.lineage.pinned_sources import digest_names
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source, is_on_hub
from glasslog_api.publish.author_search import AuthorSearch
from glasslog_api.verify.search.pinned_names import ALL_PINS, HubNames, find_by_names, list_repositories, query_subject
from glasslog_artifacts.hub.hub_errors import Failure
from glasslog_reader.searching.log_entry import Entry, select
from glasslog_reader.searching.query import Query


@dataclass(frozen=True, slots=True)
class _Group:
    """Some authors, by their keys, whom an allowlist may name as its pinners."""

    search: Callable[[Query], Sequence[Entry]]
    authors: Collection[str | None]

    def search_pins(self, query: Query) -> list[Entry]:
        return [entry for entry in self.search(query) if entry.author_key in self.authors]


class SourcePins:
    """The search for one source's pins. The author ``named`` by the user counts as known.

    With ``has_strangers``, the pins of the authors who are not known are found too. They are searched as one group,
    because each group can cost requests to the Hub.
    """

    def __init__(self, search: AuthorSearch, source: str, *, has_strangers: bool, named: str | None = None) -> None:
        self._search, self._source, self._has_strangers = cache(search.search), source, has_strangers
        self._is_known = search.is_known
        self._named = None if named is None else search.lookup.identify(named)

    def find(self, *, asks_hub: bool) -> list[Entry]:
        """Return the pins under all names that pins record or, if ``asks_hub``, the Hub redirects, in log order."""
        key = digest_source(self._source)
        named = [entry for entry in self._search(query_subject(key)) if self._has_strangers or self._is_by_known(entry)]
        found = [entry for entry, pin in select(named, Pin) if digest_source(pin.source) == key]
        if is_on_hub(self._source):
            found += self._find_under_other_names(named, asks_hub=asks_hub)
        by_index = {entry.index: entry for entry in found}
        return [by_index[index] for index in sorted(by_index)]

    def _find_under_other_names(self, named: Sequence[Entry], *, asks_hub: bool) -> list[Entry]:
        repository = self._source[len(HUB_PREFIX) :]
        # One author's pin may record the present name, under which others have pinned without knowing this one.
        known = find_by_names(self._group(filter(self._is_by_known, named)), [repository])
        key = digest_source(self._source)
        recorded = (name for _, pin in known if key in digest_names(pin) for name in list_repositories(pin)[:1])
        names = list(dict.fromkeys([repository, *recorded]))

        entries = [entry for name in names for entry in self._search(query_subject(digest_source(HUB_PREFIX + name)))]
        hub = None
        if asks_hub:
            everything = select(self._search(ALL_PINS), Pin)
            others = [entry for entry, pin in everything if not {*list_repositories(pin)[:1]} <= {*names}]
            hub = HubNames(repository, [Failure.NO_ANSWER]) if others else None
            entries += others
        return [
            entry
            for group in self._list_groups(entries)
            for entry, _ in find_by_names(group, [*names, *(() if hub is None else hub.list_names(group))])
        ]

    def _list_groups(self, entries: Sequence[Entry]) -> list[_Group]:
        known = {entry.author_key: entry for entry in entries if self._is_by_known(entry)}.values()
        strangers = [entry for entry in entries if self._has_strangers and not self._is_by_known(entry)]
        return [self._group(each) for each in (known, *([entry] for entry in known), strangers) if each]

    def _group(self, entries: Iterable[Entry]) -> _Group:
        return _Group(self._search, {entry.author_key for entry in entries})

    def _is_by_known(self, entry: Entry) -> bool:
        return self._is_known(entry.author) or entry.author_key == self._named
