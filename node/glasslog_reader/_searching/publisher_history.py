"""Credit envelopes to their publishers by replaying only the entries that decide each one (I15)."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cache
from typing import Protocol, cast

from glasslog.codec import Map
from glasslog.errors import ProtocolError
from glasslog.predicates.base import read_subjects
from glasslog.predicates.publishers import KeySet, is_publisher_name
from glasslog.publishers.registry import Registry
from glasslog.publishers.statements import (
    ADMISSION_TYPE,
    ENVELOPE_TYPE,
    KEY_SET_TYPE,
    VerifiedEnvelope,
    sponsor_of,
    verify_publisher_entry,
)
from glasslog.search_index.search_keys import Role, list_words
from glasslog.tiles import TILE_WIDTH
from glasslog_reader._searching.query import Entry, Query

# The limits of one search across all publishers
STRANGERS_BUNDLES_MAX = 32
STRANGERS_ENTRIES_MAX = 32
STRANGERS_HISTORY_MAX = 64  # entry bundles with these publishers' earlier envelopes

_END = 1 << 64  # beyond every log index
_HEX_ID = re.compile("[0-9a-fA-F]{64}")
_SUBJECT = frozenset([Role.SUBJECT])


class RawSearcher(Protocol):
    """Searches that see an envelope as the index does: as its sponsor's entry."""

    def plan(self, query: Query) -> tuple[set[int], set[int]]:
        """Return the entry bundles that the search index lists for a query, and the bundles that are not indexed."""
        ...

    def select(self, query: Query, bundles: Iterable[int]) -> Iterator[Entry]:
        """Yield the entries in the given entry bundles that match a query."""
        ...

    def find(self, query: Query, within: range | None = None) -> Iterator[Entry]:
        """Yield all entries that match a query, or all in a range of entry bundles."""
        ...


@dataclass(frozen=True, slots=True)
class PublisherRecord:
    """What the log says about a publisher.

    Attributes:
        id: The publisher ID.
        names: The names that are bound to this ID and that one of its key sets has listed, oldest first.
        admissions: Every admission of this ID or of a name in its key sets, including those for another ID.
        key_sets: Its key sets. Like admissions, they are in log order, and have a ``rejection`` if they do not count.
        registry: The state at the checkpoint. It is complete only for this ID and the names in ``admissions``.
    """

    id: bytes
    names: tuple[str, ...]
    admissions: tuple[Entry, ...]
    key_sets: tuple[Entry, ...]
    registry: Registry


def apply_entry(registry: Registry, entry: Entry, genesis_hash: bytes) -> Entry:
    """Apply the next entry to a registry, and return it credited, rejected or unchanged."""
    try:
        parsed = verify_publisher_entry(entry.statement, genesis_hash)
        credit = None if parsed is None else registry.apply(entry.index, entry.author, parsed)
    except ProtocolError as error:
        return replace(entry, rejection=f"{error.code}: {error.fact}")
    if credit is None or not isinstance(parsed, VerifiedEnvelope):
        return entry
    return Entry(entry.index, credit.author, parsed.id, parsed.statement, entry.leaf, credit, entry.id)


class Publishers:
    """The publishers of one checkpoint. Each one's history is read when it is first needed, and only that far."""

    def __init__(self, log: RawSearcher, genesis_hash: Callable[[], bytes]) -> None:
        self.log = log
        self.genesis_hash = cache(genesis_hash)
        self.admissions = cache(self._find_admissions)
        self._history = cache(self._open_history)

    def resolve(self, author: str | None) -> bytes | None:
        """Return the ID of the publisher with this name or hexadecimal ID; None if no key set confirms it."""
        publisher = None if author is None else self._look_up(author)
        if author is None or publisher is None:
            return None
        names = self._history(publisher).listed_names
        return publisher if names and (author in names or sponsor_of(author) is None) else None

    def record(self, name_or_id: str) -> PublisherRecord | None:
        """Return a publisher's record; None if the name was never admitted, or the log has nothing about the ID."""
        publisher = self._look_up(name_or_id)
        record = None if publisher is None else self._history(publisher).finish()
        return record if record is not None and (record.admissions or record.key_sets) else None

    def credit(self, entry: Entry) -> Entry:
        """Return an envelope as its publisher's attestation, or marked as rejected; any other entry unchanged."""
        if entry.type != ENVELOPE_TYPE:
            return entry
        if (publisher := entry.claimed_publisher) is None:
            return apply_entry(Registry(), entry, self.genesis_hash())  # which gives the reason
        return self._history(publisher).credit(entry)

    def read(self, query: Query, publisher: bytes, bundles: Iterable[int]) -> list[Entry]:
        """Return one publisher's matching attestations in these entry bundles."""
        envelopes = self.log.select(query.for_envelopes(publisher), bundles)
        found = (self.credit(entry) for entry in envelopes if query.may_match_inside(entry))
        return [entry for entry in found if entry.credit is not None and query.matches(entry)]

    def sample(self, query: Query, outer: Query) -> tuple[list[Entry], bool]:
        """Return the earliest matches among the envelopes that match ``outer``, and whether there are no others.

        The work is bounded, because anybody can become a publisher and add envelopes about any digest.
        """
        named, unindexed = self.log.plan(outer)
        found: list[Entry] = []
        histories: set[int] = set()
        is_complete, left = len(named) <= STRANGERS_BUNDLES_MAX, STRANGERS_ENTRIES_MAX
        for entry in self.log.select(outer, {*sorted(named)[:STRANGERS_BUNDLES_MAX], *unindexed}):
            if not (query.matches(entry) or query.may_match_inside(entry)):
                continue
            if (left := left - 1) < 0:
                return found, False
            publisher = entry.claimed_publisher
            needed = set[int]() if publisher is None else self.log.plan(Query().for_envelopes(publisher))[0]
            needed = histories | {number for number in needed if number <= entry.index // TILE_WIDTH}
            if len(needed) > STRANGERS_HISTORY_MAX:
                is_complete = False
                continue
            histories, credited = needed, self.credit(entry)
            if query.matches(credited) and query.author in (None, credited.author):
                found.append(credited)
        return found, is_complete

    def _look_up(self, name_or_id: str) -> bytes | None:
        if sponsor_of(name_or_id) is None:
            return bytes.fromhex(name_or_id) if _HEX_ID.fullmatch(name_or_id) else None
        registry = Registry()
        for entry in self.admissions(name_or_id):
            apply_entry(registry, entry, self.genesis_hash())
        return None if (record := registry.name(name_or_id)) is None else record.publisher

    def _find_admissions(self, name: str) -> list[Entry]:
        """Return a sponsor's admissions of a name, for any ID. The index has only the name's words."""
        words = frozenset(list_words(name.partition("@")[0]))
        query = Query(words=words, types=frozenset([ADMISSION_TYPE]), author=sponsor_of(name), text=name.encode())
        return [entry for entry in self.log.find(query) if _read_name(entry) == name]

    def _open_history(self, publisher: bytes) -> _History:
        return _History(self, publisher)


class _History:
    """One publisher's entries, applied to a registry of their own in log order.

    An envelope depends only on its publisher's key sets and earlier envelopes, and on the admissions of its name.
    """

    def __init__(self, publishers: Publishers, publisher: bytes) -> None:
        self._publishers, self._id, self._genesis_hash = publishers, publisher, publishers.genesis_hash()
        self._registry = Registry()
        self._applied: dict[int, Entry] = {}
        self._next_bundle = 0
        self._admissions: dict[str, deque[Entry]] = {}
        logged = [entry for entry in self._find_about(KEY_SET_TYPE) if entry.claimed_publisher == publisher]
        self._waiting_key_sets = deque(logged)
        self._latest = Registry()  # of all key sets, because a later one can disown an envelope
        self._key_sets = tuple(apply_entry(self._latest, entry, self._genesis_hash) for entry in logged)
        counted = (entry.predicate for entry in self._key_sets if entry.rejection is None)
        self.listed_names = {name for key_set in counted if isinstance(key_set, KeySet) for name in key_set.names}

    def credit(self, envelope: Entry) -> Entry:
        self._replay(envelope.index // TILE_WIDTH + 1)
        entry = self._applied[envelope.index]
        if entry.credit is None:
            return entry
        return replace(entry, disowned_at=self._latest.disowned_at(self._id, entry.credit.key, entry.index))

    def finish(self) -> PublisherRecord:
        self._replay(_END)
        self._apply(self._waiting_key_sets, _END)
        claimed = {entry.index: entry for entry in self._find_about(ADMISSION_TYPE)}
        for name in {*self.listed_names, *map(_read_name, claimed.values())}:
            self._apply_admissions(name, _END)
        applied = {at: entry for at, entry in self._applied.items() if entry.type == ADMISSION_TYPE}
        for at in claimed.keys() - applied.keys():  # not by the name's sponsor
            applied[at] = apply_entry(Registry(), claimed[at], self._genesis_hash)
        bound = ((self._registry.name(name), name) for name in self.listed_names)
        own = sorted((record.first_index, name) for record, name in bound if record and record.publisher == self._id)
        admissions = tuple(applied[at] for at in sorted(applied))
        return PublisherRecord(self._id, tuple(name for _, name in own), admissions, self._key_sets, self._registry)

    def _find_about(self, kind: str) -> Iterator[Entry]:
        return self._publishers.log.find(Query(frozenset([self._id]), _SUBJECT, types=frozenset([kind])))

    def _replay(self, end: int) -> None:
        """Apply the envelopes in the entry bundles below ``end``. After an error, the next call continues."""
        if end <= self._next_bundle:
            return
        for entry in self._publishers.log.find(Query().for_envelopes(self._id), range(self._next_bundle, end)):
            if entry.index not in self._applied:
                self._apply(self._waiting_key_sets, entry.index)
                self._apply_admissions(str(cast("Map", entry.statement["predicate"]).get("name")), entry.index)
                self._applied[entry.index] = apply_entry(self._registry, entry, self._genesis_hash)
        self._next_bundle = end

    def _apply_admissions(self, name: str, end: int) -> None:
        if name not in self._admissions:
            self._admissions[name] = deque(self._publishers.admissions(name) if is_publisher_name(name) else ())
        self._apply(self._admissions[name], end)

    def _apply(self, waiting: deque[Entry], end: int) -> None:
        while waiting and waiting[0].index < end:
            entry = waiting.popleft()
            self._applied[entry.index] = apply_entry(self._registry, entry, self._genesis_hash)


def _read_name(admission: Entry) -> str:
    return read_subjects(admission.statement)[0].name
