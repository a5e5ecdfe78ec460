"""Keep the result of one wide search in memory, so that many narrow searches need not read the log again."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from glasslog.search_index.search_keys import list_words
from glasslog_reader._searching.log_entry import Entry
from glasslog_reader._searching.query import Query


class EntryTable:
    """Attestations in log order, by their digests and by the words of their names."""

    def __init__(self, entries: Iterable[Entry]) -> None:
        self._entries = list(entries)
        self._places = defaultdict[bytes | str, set[int]](set)
        for place, entry in enumerate(self._entries):
            for _, value in entry.searchable:
                for key in list_words(value) if isinstance(value, str) else (value,):
                    self._places[key].add(place)

    def select(self, query: Query) -> list[Entry]:
        """Return the attestations that ``query.matches``, in log order."""
        if query.digests:
            places = sorted({place for digest in query.digests for place in self._places.get(digest, ())})
        elif query.words:
            places = sorted(min((self._places.get(word, ()) for word in query.words), key=len))
        else:
            places = range(len(self._entries))
        return [entry for place in places if query.matches(entry := self._entries[place])]
