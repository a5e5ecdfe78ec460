"""Keep the result of one wide search in memory, so that many narrow searches need not read the log again."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import cached_property

from glasslog_reader._searching.log_entry import Entry
from glasslog_reader._searching.query import Query


class EntryTable:
    """Attestations in log order, by their digests and by the words of their names."""

    def __init__(self, entries: Iterable[Entry]) -> None:
        self._entries = list(entries)

    @cached_property
    def _by_digest(self) -> dict[bytes | str, list[int]]:
        return self._index(lambda entry: (value for _, value in entry.searchable))

    @cached_property
    def _by_word(self) -> dict[bytes | str, list[int]]:
        return self._index(lambda entry: entry.words)

    def _index(self, list_keys: Callable[[Entry], Iterable[bytes | str]]) -> dict[bytes | str, list[int]]:
        places = defaultdict[bytes | str, list[int]](list)
        for place, entry in enumerate(self._entries):
            for key in list_keys(entry):
                places[key].append(place)
        return places

    def select(self, query: Query) -> list[Entry]:
        """Return the attestations that ``query.matches``, in log order."""
        if query.digests:
            places = sorted({place for digest in query.digests for place in self._by_digest.get(digest, ())})
        elif query.words:
            places = min((self._by_word.get(word, []) for word in query.words), key=len)
        else:
            places = list(range(len(self._entries)))
        return [entry for place in places if query.matches(entry := self._entries[place])]
