"""Credit envelopes to their publishers by replaying only the entries that decide each one (PB15)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cache, lru_cache
from typing import Protocol, TypeAlias, cast

from glasslog.codec import Map
from glasslog.errors import ProtocolError
from glasslog.predicates.base import read_subjects
from glasslog.predicates.publishers import KeySet, is_publisher_name
from glasslog.publishers.registry import Credit, Registry
from glasslog.publishers.statements import ADMISSION_TYPE, KEY_SET_TYPE, OUTER_TYPES, sponsor_of, verify_publisher_entry
from glasslog.search_index.search_keys import Role, list_words
from glasslog.statement import ENVELOPE_TYPE
from glasslog.tiles import TILE_WIDTH
from glasslog_host.errors import refuse
from glasslog_reader._searching.query import Entry, Query, is_publisher

# The limits of one search across all publishers
SAMPLE_BUNDLES_MAX = 32
SAMPLE_ENTRIES_MAX = 32
SAMPLE_HISTORY_MAX = 128  # entry bundles with these publishers' earlier envelopes, key sets and admissions

_Outcome: TypeAlias = Credit | str | None  # an envelope's credit, or the reason to reject an entry

_CACHED = 4_096  # publishers and names
_END = 1 << 64  # beyond every log index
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


class Publishers:
    """The publishers of one checkpoint. Each one's history is read when it is first needed, and only that far."""

    def __init__(self, log: RawSearcher, genesis_hash: Callable[[], bytes]) -> None:
        self.log = log
        self.genesis_hash = cache(genesis_hash)
        self.admissions = lru_cache(_CACHED)(self._find_admissions)
        self._history = lru_cache(_CACHED)(self._open_history)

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

    def list_records(self, publisher: bytes) -> list[Entry]:
        """Return a publisher's key sets and the admissions of the names in them, without reading its envelopes."""
        history = self._history(publisher)
        return [*history.key_sets, *(entry for name in sorted(history.listed_names) for entry in self.admissions(name))]

    def credit(self, entry: Entry) -> Entry:
        """Return an envelope as its publisher's attestation, and mark an entry that the acceptance rule rejects."""
        if entry.type not in OUTER_TYPES:
            return entry
        publisher = entry.claimed_publisher
        if publisher is None or (entry.type == ADMISSION_TYPE and sponsor_of(_read_name(entry)) != entry.author):
            return _mark(Registry(), [entry], self.genesis_hash())[0]  # rejected, whatever came before it
        if entry.type == ENVELOPE_TYPE:
            return self._history(publisher).credit(entry)
        others = self._history(publisher).key_sets if entry.type == KEY_SET_TYPE else self.admissions(_read_name(entry))
        earlier = (other for other in others if other.index < entry.index)
        return _mark(Registry(), [*earlier, entry], self.genesis_hash())[-1]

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
        is_complete, left = len(named) <= SAMPLE_BUNDLES_MAX, SAMPLE_ENTRIES_MAX
        for entry in self.log.select(outer, {*sorted(named)[:SAMPLE_BUNDLES_MAX], *unindexed}):
            if not (query.matches(entry) or query.may_match_inside(entry)):
                continue
            if (left := left - 1) < 0:
                return found, False
            needed = set(histories)
            for bundles in self._plan_history(entry):
                needed |= bundles
                if len(needed) > SAMPLE_HISTORY_MAX:
                    is_complete = False
                    break
            else:
                histories, credited = needed, self.credit(entry)
                if query.matches(credited) and query.author in (None, credited.author):
                    found.append(credited)
        return found, is_complete

    def _plan_history(self, envelope: Entry) -> Iterator[set[int]]:
        """Yield the indexed entry bundles that crediting an envelope takes. Each step may read those before it."""
        if (publisher := envelope.claimed_publisher) is not None:
            last = envelope.index // TILE_WIDTH
            yield {number for number in self.log.plan(Query().for_envelopes(publisher))[0] if number <= last}
            yield from (self.log.plan(_query_subject(publisher, kind))[0] for kind in (KEY_SET_TYPE, ADMISSION_TYPE))
            for name in filter(
                is_publisher_name, {_read_claimed_name(envelope), *self._history(publisher).listed_names}
            ):
                yield self.log.plan(_query_admissions(name))[0]

    def _look_up(self, name_or_id: str) -> bytes | None:
        if "@" not in name_or_id:
            return bytes.fromhex(name_or_id) if is_publisher(name_or_id) else None
        return next((entry.claimed_publisher for entry in self.admissions(name_or_id)), None)

    def find_named(self, name: str) -> Iterator[Entry]:
        """Yield a sponsor's admissions of a name, for any ID."""
        found = self.log.find(_query_admissions(name)) if is_publisher_name(name) else ()
        return (entry for entry in found if _read_name(entry) == name)

    def _find_admissions(self, name: str) -> list[Entry]:
        """Return the admissions that can change a name's state: the first valid one, and the others for its ID."""
        first = next(
            (each for each in self.find_named(name) if not _apply(Registry(), each, self.genesis_hash())), None
        )
        if first is None or (publisher := first.claimed_publisher) is None:
            return []
        found = self.log.find(_query_subject(publisher, ADMISSION_TYPE))
        return [first, *(entry for entry in found if entry.index > first.index and _read_name(entry) == name)]

    def _open_history(self, publisher: bytes) -> _History:
        return _History(self, publisher)


class _History:
    """One publisher's entries, applied to a registry of their own in log order.

    An envelope depends only on its publisher's key sets and earlier envelopes, and on the admissions of its name.
    """

    def __init__(self, publishers: Publishers, publisher: bytes) -> None:
        self._publishers, self._id, self._genesis_hash = publishers, publisher, publishers.genesis_hash()
        self._registry = Registry()
        self._outcomes: dict[int, _Outcome] = {}  # of the envelopes so far
        self._next_bundle = 0
        self._latest = Registry()  # of all key sets, because a later one can disown an envelope
        self.key_sets = _mark(self._latest, self._find_about(KEY_SET_TYPE), self._genesis_hash)
        counted = [entry.predicate for entry in self.key_sets if entry.rejection is None]
        self.listed_names = {name for key_set in counted if isinstance(key_set, KeySet) for name in key_set.names}
        self._waiting_key_sets = deque(self.key_sets)
        self._waiting_admissions: dict[str, deque[Entry]] = {}

    def credit(self, envelope: Entry) -> Entry:
        self._replay(envelope.index // TILE_WIDTH + 1)
        if (outcome := self._outcomes.get(envelope.index)) is None:
            refuse("LOOKUP-02", f"the search index omits the envelope at log index {envelope.index}")
        if isinstance(outcome, str):
            return replace(envelope, rejection=outcome)
        return envelope.credited(outcome, self._latest.disowned_at(self._id, outcome.key, envelope.index))

    def finish(self) -> PublisherRecord:
        self._replay(_END)
        self._apply(self._waiting_key_sets, _END)
        admissions = {entry.index: self._publishers.credit(entry) for entry in self._find_about(ADMISSION_TYPE)}
        for name in {*self.listed_names, *map(_read_name, admissions.values())}:
            self._apply_admissions(name, _END)
            admissions |= {entry.index: self._publishers.credit(entry) for entry in self._publishers.find_named(name)}
        bound = ((self._registry.name(name), name) for name in self.listed_names)
        own = sorted((record.first_index, name) for record, name in bound if record and record.publisher == self._id)
        ordered = tuple(admissions[index] for index in sorted(admissions))
        return PublisherRecord(self._id, tuple(name for _, name in own), ordered, self.key_sets, self._registry)

    def _find_about(self, kind: str) -> Iterator[Entry]:
        found = self._publishers.log.find(_query_subject(self._id, kind))
        return (entry for entry in found if entry.claimed_publisher == self._id)

    def _replay(self, end: int) -> None:
        """Apply the envelopes in the entry bundles below ``end``. After an error, the next call continues."""
        if end <= self._next_bundle:
            return
        for entry in self._publishers.log.find(Query().for_envelopes(self._id), range(self._next_bundle, end)):
            if entry.index not in self._outcomes:
                self._apply(self._waiting_key_sets, entry.index)
                self._apply_admissions(_read_claimed_name(entry), entry.index)
                self._outcomes[entry.index] = _apply(self._registry, entry, self._genesis_hash)
        self._next_bundle = end

    def _apply_admissions(self, name: str, end: int) -> None:
        if name not in self._waiting_admissions:
            self._waiting_admissions[name] = deque(self._publishers.admissions(name))
        self._apply(self._waiting_admissions[name], end)

    def _apply(self, waiting: deque[Entry], end: int) -> None:
        while waiting and waiting[0].index < end:
            _apply(self._registry, waiting.popleft(), self._genesis_hash)


def _apply(registry: Registry, entry: Entry, genesis_hash: bytes) -> _Outcome:
    try:
        parsed = verify_publisher_entry(entry.statement, genesis_hash)
        return None if parsed is None else registry.apply(entry.index, entry.author, parsed)
    except ProtocolError as error:
        return f"{error.code}: {error.fact}"


def _mark(registry: Registry, entries: Iterable[Entry], genesis_hash: bytes) -> tuple[Entry, ...]:
    """Apply entries to a registry, and return them with the rejected ones marked."""
    outcomes = ((entry, _apply(registry, entry, genesis_hash)) for entry in entries)
    return tuple(replace(entry, rejection=why) if isinstance(why, str) else entry for entry, why in outcomes)


def _query_subject(publisher: bytes, kind: str) -> Query:
    return Query(frozenset([publisher]), _SUBJECT, types=frozenset([kind]), text=publisher)


def _query_admissions(name: str) -> Query:
    """Return a query that finds a name's admissions among others: the index has only a name's words."""
    label, _, sponsor = name.partition("@")
    types = frozenset([ADMISSION_TYPE])
    return Query(words=frozenset(list_words(label)), types=types, author=sponsor, text=f"{label}@".encode())


def _read_claimed_name(envelope: Entry) -> str:
    return str(cast("Map", envelope.statement["predicate"]).get("name"))


def _read_name(admission: Entry) -> str:
    return read_subjects(admission.statement)[0].name
