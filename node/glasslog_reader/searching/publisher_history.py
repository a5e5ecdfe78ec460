"""Credit envelopes to their publishers by replaying only the entries that decide each one (PB15).

The search index cannot tell a publisher's entries from those that only mention its ID, which anybody can log. So no
limit here counts what the index lists for one publisher: only entries that the publisher really signed are counted.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from typing import Protocol, cast

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding.codec import Map
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.errors import ProtocolError
from glasslog.predicates.base import read_subjects
from glasslog.predicates.publishers import KeySet, is_publisher_name
from glasslog.publishers.registry import Credit, Registry
from glasslog.publishers.statements import ADMISSION_TYPE, KEY_SET_TYPE, OUTER_TYPES, sponsor_of, verify_publisher_entry
from glasslog.search_index.search_keys import Role, list_words
from glasslog_host.errors import refuse
from glasslog_reader.searching.log_entry import ENTRIES_CACHED, Entry, is_publisher
from glasslog_reader.searching.query import Query, read_author
from glasslog_reader.searching.withheld_entries import WithheldEntries

# The limits of one search across all publishers
SAMPLE_BUNDLES_MAX = 32
SAMPLE_ENTRIES_MAX = 32
SAMPLE_HISTORY_MAX = 128  # entry bundles with these publishers' earlier envelopes, key sets and admissions

type Admit = Callable[[int, bytes], bool]  # whether the leaf at a log index may be decoded
type _Outcome = Credit | str | None  # an envelope's credit, or the reason to reject an entry

_CACHED = 4_096  # publishers and names
_END = 1 << 64  # beyond every log index
_SUBJECT = frozenset([Role.SUBJECT])


class RawSearcher(Protocol):
    """Searches that see an envelope as the index does: as its sponsor's entry."""

    withheld: WithheldEntries

    def plan(self, query: Query, authors: Collection[str] | None = None) -> tuple[set[int], set[int]]:
        """Return the entry bundles that the search index lists for a query, and the bundles that are not indexed.

        If the caller needs only the entries of some ``authors``, bundles without any may be left out.
        """
        ...

    def select(self, query: Query, bundles: Iterable[int], admit: Admit | None = None) -> Iterator[Entry]:
        """Yield the entries in the given entry bundles that match a query."""
        ...

    def find(
        self, query: Query, within: range | None = None, authors: Collection[str] | None = None
    ) -> Iterator[Entry]:
        """Yield all entries that match a query, or all in a range of entry bundles. ``authors`` is as for ``plan``."""
        ...

    def check_history(self, bundles: int) -> None:
        """Raise OperatingError LOOKUP-03 if one publisher's own envelopes may not fill this many entry bundles."""
        ...


@dataclass(frozen=True, slots=True)
class Progress:
    """The result of reading a publisher's envelopes below log index ``size``: each signing key's next number."""

    size: int = 0
    numbers: Mapping[bytes, int] = field(default_factory=dict[bytes, int])


_AFTER_ALL_ENVELOPES = Progress(_END * TILE_WIDTH)


@dataclass(frozen=True, slots=True)
class PublisherRecord:
    """What the log says about a publisher.

    Attributes:
        id: The publisher ID.
        names: The names that are bound to this ID and that one of its key sets has listed, oldest first.
        admissions: The sponsors' admissions of the names in its key sets, and of the name that it was looked up by,
            including those for another ID. Any member can log further ones that mention the ID; they are left out.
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
        self.admissions_by_name = lru_cache(_CACHED)(self._group_admissions)
        self.credited = lru_cache(ENTRIES_CACHED)(Entry.credited)
        self._history = lru_cache(_CACHED)(self._open_history)

    def resolve(self, author: str | None) -> bytes | None:
        """Return the ID of the publisher with this name or hexadecimal ID; None if no key set confirms it."""
        publisher = None if author is None else self.look_up(author)
        if author is None or publisher is None:
            return None
        names = self._history(publisher).listed_names
        return publisher if names and (author in names or sponsor_of(author) is None) else None

    def list_sponsors(self, author: str) -> Collection[str]:
        """Return the sponsors of the names in a publisher's key sets; none for any other author."""
        return () if (publisher := self.resolve(author)) is None else self._history(publisher).sponsors

    def record(self, name_or_id: str) -> PublisherRecord | None:
        """Return a publisher's record; None if the name was never admitted, or the log has nothing about the ID."""
        if (publisher := self.look_up(name_or_id)) is None:
            return None
        record = self._history(publisher).finish([name_or_id] if is_publisher_name(name_or_id) else [])
        return record if record.admissions or record.key_sets else None

    def read_registry(self, name_or_id: str, end: int | None) -> tuple[bytes, Registry] | None:
        """Return a publisher's ID, and the state of its names and keys before a log index. No envelope is read."""
        if (publisher := self.look_up(name_or_id)) is None:
            return None
        history = _History(self, publisher, _AFTER_ALL_ENVELOPES)
        names = [name_or_id] if is_publisher_name(name_or_id) else []
        record = history.finish(names, _END if end is None else end)
        return (publisher, record.registry) if record.admissions or record.key_sets else None

    def follow(
        self, publisher: bytes, name: str, since: Progress, is_wanted: Callable[[Credit], bool]
    ) -> tuple[PublisherRecord, list[Entry]]:
        """Return a publisher's record, and the wanted ones among its attestations after ``since``.

        This serves the publisher's own client, so it has no limit: a long history must not prevent a withdrawal.
        The publisher's first name is unknown after ``since``, so ``author`` may be one of its later names.
        """
        history = _History(self, publisher, since)
        credited = ((entry, outcome) for entry, outcome in history.replay(_END) if isinstance(outcome, Credit))
        wanted = [entry.credited(credit) for entry, credit in credited if is_wanted(credit)]
        return history.finish([name]), wanted

    def list_records(self, publisher: bytes) -> list[Entry]:
        """Return a publisher's valid key sets and the valid admissions of their names, without reading envelopes."""
        history = self._history(publisher)
        admissions = (entry for name in sorted(history.listed_names) for entry in self.admissions(name))
        return [*history.counted_key_sets, *admissions]

    def find_first_name(self, publisher: bytes) -> str | None:
        """Return the name in a publisher's first credited envelope, without reading its later ones."""
        return self._history(publisher).find_first_name()

    def credit(self, entry: Entry) -> Entry:
        """Return an envelope as its publisher's attestation, and mark an entry that the acceptance rule rejects."""
        if entry.type not in OUTER_TYPES:
            return entry
        publisher = entry.claimed_publisher
        if publisher is None or (entry.type != KEY_SET_TYPE and sponsor_of(_read_name(entry)) != entry.author):
            return self._mark_after([], entry)  # rejected, whatever came before it
        if entry.type == ADMISSION_TYPE:
            return self._mark_after(self.admissions(_read_name(entry))[:1], entry)  # only the first binds the name
        history = self._history(publisher)
        if entry.type == KEY_SET_TYPE:
            return self._mark_after(history.counted_key_sets, entry)
        if history.may_count(entry):
            return history.credit(entry)
        return self._mark_after([*self.admissions(_read_name(entry)), *history.counted_key_sets], entry)

    def _mark_after(self, others: Iterable[Entry], entry: Entry) -> Entry:
        """Return an entry with the reason to reject it, if it has one after the earlier ones among ``others``."""
        earlier = (other for other in others if other.index < entry.index)
        return _mark(Registry(), [*earlier, entry], self.genesis_hash())[-1]

    def plan(self, query: Query, publisher: bytes) -> tuple[set[int], set[int]]:
        """Return the listed and the unindexed entry bundles that can have one publisher's matching attestations."""
        return self.log.plan(query.for_envelopes(publisher), self._history(publisher).sponsors)

    def read(self, query: Query, publisher: bytes, bundles: Iterable[int], admit: Admit) -> list[Entry]:
        """Return one publisher's matching attestations in these entry bundles."""
        history = self._history(publisher)
        envelopes = self.log.select(
            query.for_envelopes(publisher),
            bundles,
            lambda index, leaf: read_author(leaf) in history.sponsors and admit(index, leaf),
        )
        found = (
            history.credit(entry) for entry in envelopes if history.may_count(entry) and query.may_match_inside(entry)
        )
        return [entry for entry in found if entry.credit is not None and query.matches(entry)]

    def sample(self, query: Query, outer: Query, admit: Admit) -> tuple[list[Entry], bool]:
        """Return the earliest matches among the envelopes that match ``outer``, and whether there are no others.

        The work is bounded, because anybody can become a publisher and add envelopes about any digest.
        """
        named, unindexed = self.log.plan(outer)
        found: list[Entry] = []
        histories: set[int] = set()
        is_complete, left = len(named) <= SAMPLE_BUNDLES_MAX, SAMPLE_ENTRIES_MAX
        for entry in self.log.select(outer, {*sorted(named)[:SAMPLE_BUNDLES_MAX], *unindexed}, admit):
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
            for name in filter(is_publisher_name, {_read_name(envelope), *self._history(publisher).listed_names}):
                yield self.log.plan(_query_admissions(name))[0]

    def look_up(self, name_or_id: str) -> bytes | None:
        """Return the ID to which a name is bound, or a hexadecimal ID as bytes; None for anything else."""
        if "@" not in name_or_id:
            return bytes.fromhex(name_or_id) if is_publisher(name_or_id) else None
        return next((entry.claimed_publisher for entry in self.admissions(name_or_id)), None)

    def find_named(self, name: str) -> Iterator[Entry]:
        """Yield a sponsor's admissions of a name, for any ID."""
        found = self.log.find(_query_admissions(name)) if is_publisher_name(name) else ()
        return (entry for entry in found if _read_name(entry) == name)

    def _find_admissions(self, name: str) -> list[Entry]:
        """Return the admissions that change a name's state: the first valid one, and the later ones for its ID."""
        first = next(filter(self._is_valid, self.find_named(name)), None)
        if first is None or (publisher := first.claimed_publisher) is None:
            return []
        same_name = self.admissions_by_name(publisher).get(name, ())
        return [first, *(entry for entry in same_name if entry.index > first.index and self._is_valid(entry))]

    def _group_admissions(self, publisher: bytes) -> Mapping[str, list[Entry]]:
        """Return the admissions of an ID that the sponsor of their name logged. They may be invalid otherwise."""
        by_name: dict[str, list[Entry]] = defaultdict(list)
        for entry in self.log.find(_query_subject(publisher, ADMISSION_TYPE)):
            if entry.claimed_publisher == publisher and sponsor_of(name := _read_name(entry)) == entry.author:
                by_name[name].append(entry)
        return dict(by_name)

    def _is_valid(self, admission: Entry) -> bool:
        return _apply(Registry(), admission, self.genesis_hash()) is None

    def _open_history(self, publisher: bytes) -> _History:
        return _History(self, publisher, Progress())


class _History:
    """One publisher's entries, applied to a registry of their own in log order.

    An envelope depends only on its publisher's key sets and earlier envelopes, and on the admissions of its name.
    """

    def __init__(self, publishers: Publishers, publisher: bytes, since: Progress) -> None:
        self._publishers, self._id, self._genesis_hash = publishers, publisher, publishers.genesis_hash()
        self._registry = Registry()
        for key, number in since.numbers.items():
            self._registry.resume(publisher, key, number)
        self._start, self._next_bundle = since.size, since.size // TILE_WIDTH
        self._outcomes: dict[int, _Outcome] = {}  # of the envelopes so far
        self._own_bundles: set[int] = set()  # the entry bundles with a credited envelope

        found = publishers.log.find(_query_subject(publisher, KEY_SET_TYPE))
        claimed = (entry for entry in found if entry.claimed_publisher == publisher)
        self._latest = Registry()  # of all key sets, because a later one can disown an envelope
        self.key_sets = _mark(self._latest, claimed, self._genesis_hash)
        self.counted_key_sets = [entry for entry in self.key_sets if entry.rejection is None]
        predicates = [entry.predicate for entry in self.counted_key_sets]
        self.listed_names = {name for key_set in predicates if isinstance(key_set, KeySet) for name in key_set.names}
        self.sponsors = {name.partition("@")[2] for name in self.listed_names}
        self._waiting_key_sets = deque(self.counted_key_sets)
        self._waiting_admissions: dict[str, deque[Entry]] = {}

    def may_count(self, envelope: Entry) -> bool:
        """Return whether an envelope is under one of the publisher's names, and was logged by that name's sponsor.

        All others are rejected and change nothing, so they cost neither a signature check nor a search for their name.
        """
        name = _read_name(envelope)
        return name in self.listed_names and sponsor_of(name) == envelope.author

    def credit(self, envelope: Entry) -> Entry:
        """Return an envelope that ``may_count`` as its publisher's attestation, or marked as rejected."""
        self._replay_within_limit(envelope.index // TILE_WIDTH + 1)
        if (outcome := self._outcomes.get(envelope.index)) is None:
            refuse("LOOKUP-02", f"the search index omits the envelope at log index {envelope.index}")
        if isinstance(outcome, str):
            return replace(envelope, rejection=outcome)
        disowned_at = self._latest.disowned_at(self._id, outcome.key, envelope.index)
        return self._publishers.credited(envelope, outcome, disowned_at)

    def find_first_name(self) -> str | None:
        """Return the name in the first credited envelope; None if there is none."""
        if self._registry.author(self._id) is None:
            next((entry for entry, outcome in self.replay(_END) if isinstance(outcome, Credit)), None)
        return self._registry.author(self._id)

    def finish(self, other_names: Iterable[str], end: int = _END) -> PublisherRecord:
        """Read the rest of the history, and the admissions of the listed names and ``other_names``.

        The registry gets only the key sets and admissions before log index ``end``.
        """
        self._replay_within_limit(_END)
        self._apply(self._waiting_key_sets, end)
        admissions: list[Entry] = []
        for name in {*self.listed_names, *other_names}:
            self._apply_admissions(name, end)
            admissions += map(self._publishers.credit, self._publishers.find_named(name))
        # Every member that admitted the ID is a sponsor (PB13). One name shows that, however many it has admitted.
        for name in self._publishers.admissions_by_name(self._id):
            if sponsor_of(name) not in self._registry.sponsors(self._id):
                self._apply_admissions(name, end)
        bound = ((self._registry.name(name), name) for name in self.listed_names)
        own = sorted((record.first_index, name) for record, name in bound if record and record.publisher == self._id)
        ordered = tuple(sorted(admissions, key=lambda entry: entry.index))
        return PublisherRecord(self._id, tuple(name for _, name in own), ordered, self.key_sets, self._registry)

    def replay(self, end: int) -> Iterator[tuple[Entry, _Outcome]]:
        """Apply and yield the further envelopes in the entry bundles below ``end``. An interrupted call is repeated."""
        if end <= self._next_bundle:
            return
        query = Query(skips_withheld=True).for_envelopes(self._id)
        bundles = range(self._next_bundle, end)
        for entry in self._publishers.log.find(query, bundles, self.sponsors):
            self._apply_withheld(entry.index + 1)
            if entry.index < self._start or not self.may_count(entry):
                continue
            if entry.index not in self._outcomes:
                self._apply(self._waiting_key_sets, entry.index)
                self._apply_admissions(_read_name(entry), entry.index)
                self._outcomes[entry.index] = _apply(self._registry, entry, self._genesis_hash)
            yield entry, self._outcomes[entry.index]
        self._apply_withheld(end * TILE_WIDTH)
        self._next_bundle = end

    def _apply_withheld(self, end: int) -> None:
        """Apply the withheld envelopes below a log index, which the search has met by now (WH6)."""
        for entry in self._publishers.log.withheld.list_explained():
            envelope = entry.stub.envelope
            is_due = self._start <= entry.index < end and entry.index not in self._outcomes
            if not is_due or envelope is None or envelope.publisher != self._id:
                continue
            self._apply(self._waiting_key_sets, entry.index)
            for name in self.listed_names:
                self._apply_admissions(name, entry.index)
            try:
                self._outcomes[entry.index] = self._registry.apply(entry.index, entry.author, envelope)
            except ProtocolError as error:
                self._outcomes[entry.index] = f"{error.code}: {error.fact}"

    def _replay_within_limit(self, end: int) -> None:
        for entry, outcome in self.replay(end):
            if isinstance(outcome, Credit):
                self._own_bundles.add(entry.index // TILE_WIDTH)
                self._publishers.log.check_history(len(self._own_bundles))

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


def _read_name(entry: Entry) -> str:
    """Return the unverified publisher name in an admission, or in an envelope that has a publisher ID."""
    if entry.type == ENVELOPE_TYPE:
        return str(cast("Map", entry.statement["predicate"]).get("name"))
    return read_subjects(entry.statement)[0].name
