"""A claim store that searches the log whenever a rule asks it something (search.md, J23).

This is how the rules get their entries without an audit: for ``verify``, ``publish``, ``pin``, ``withdraw``, and
the commands with ``--indexed``. The rules are those of an audit, and nothing here knows which entries they need.

A rule asks a view (``Claims``), for example for an author's withdrawals of an attestation. The view asks this store for
a key, such as the attestation's ID. ``_list_queries`` turns the key into a ``Query``, and ``Lookup.search`` answers it
from the attested index. The matches are stored, and the view reads them as it reads those of an audit.

Each answer is complete for the authors of the view, within the lookup's allowances (J24). A view of all publishers gets
all matches of those that the store has met, and the earliest matches of the others (PB15).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import islice

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.attestation_reader import ORDER_KEY, UNREADABLE_KEY, ClaimsReader
from glasslog.claims.index.claim_store import (
    ANYWHERE_KEY,
    RETRACTED_KEY,
    Authors,
    ClaimQueries,
    Digest,
    Height,
    MemoryClaimStore,
)
from glasslog.claims.index.result_cache import ResultCache
from glasslog.claims.index.typed_attestation import TITLE_KEY, digest_of, list_mentions
from glasslog.claims.index.weights_identity import WEIGHTS_KEY, WEIGHTS_ROOT_KEY, digest_variant
from glasslog.claims.index.withheld_claims import ID_ROLES, MENTION_ROLES, choose_roles, find_hidden
from glasslog.encoding import codec
from glasslog.ledger.entry import ENDING_START
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import HEAD, SEALED, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingSegment
from glasslog.predicates.withdrawal import WITHDRAWAL_PREFIX, Withdrawal
from glasslog.publishers.statements import ID_BYTES, OUTER_TYPES
from glasslog.search_index.search_keys import Role
from glasslog_host.errors import refuse
from glasslog_reader.lookup import Lookup, query_name
from glasslog_reader.searching.allowance import RESULT_TYPES
from glasslog_reader.searching.indexed_registry import IndexedRegistry
from glasslog_reader.searching.log_entry import Entry, is_publisher
from glasslog_reader.searching.query import DIGEST_ROLES, Query, list_unnamed_files
from glasslog_reader.searching.read_ahead import ReadAhead

ENTRIES_MAX = 250_000  # that one answer may hold in memory
_CHEAP_RESULTS_MAX = 4_096  # even a result that reads few entries takes many queries

# How far to look for a replay's beacon.
_SEGMENTS_TRIED = 16
_HEIGHTS_TRIED = 256
_LEAVES_TRIED = 4_096

_HAVE_WEIGHTS = [kind.type_uri() for kind in (Model, Pin, TrainingSegment)]
_OF_WEIGHTS = frozenset(kind.type_uri() for kind in (Model, Pin, Release))
_ONLY_BY_FILES = "a model without a content root is found only by its files, and not by the digest that combines them"
_ID = frozenset([Role.ID])
_SUBJECT = frozenset([Role.SUBJECT])
_MENTION = frozenset([Role.MENTION])
_WITHDRAWAL = frozenset([Withdrawal.type_uri()])


def open_indexed_claims(lookup: Lookup, files: Sequence[bytes], trust: Iterable[str] = ()) -> Claims:
    """Return the attestations for a command with ``--indexed``. Every query raises as ``Lookup.find``."""
    store = AssessmentStore(lookup)
    for publisher in filter(None, map(lookup.find_holder, [*trust, *lookup.relied_on])):
        store.follow_publisher(publisher)
    for digest in files:
        store.about(("sha256", digest))
    return store.claims


def open_claims(lookup: Lookup, entries: Iterable[Entry] = ()) -> Claims:
    """Return a log's attestations, together with some entries that were found already or are not logged yet.

    Every query raises as ``Lookup.find``, and needs the lookup to be open.
    """
    store = IndexedClaimStore(lookup)
    store.load(entries)
    return store.claims


def open_author_claims(lookup: Lookup, author: str, entries: Iterable[Entry] = (), name: str | None = None) -> Claims:
    """Return one author's view of ``open_claims``. ``author`` is a member's name, or a publisher's name or ID.

    ``name`` is the one under which its attestations are filed, for a publisher that may not have logged any yet.
    """
    key = lookup.identify(author)
    name = name or lookup.find_filed_name(key) or author
    store = IndexedClaimStore(lookup)
    store.identify_author(name, key)
    store.load(entries)
    return store.claims.by(name)


class IndexedClaimStore(MemoryClaimStore):
    """The attestations that searches have found so far. They arrive in any order, so each answer is sorted.

    A query with ``authors`` searches only for their entries. A failed search leaves the store as it was.

    Attributes:
        claims: The view of all members through which the rules read.
        loaded: The entries so far, by log index.
    """

    searches_index = True
    too_many_step = "read the whole log instead, for example with `glasslog model assess`"

    def __init__(self, lookup: Lookup) -> None:
        super().__init__()
        # Only a search could show that the log has neither.
        self.has_publishers = True
        self.has_retractions = True
        self.loaded = dict[int, Entry]()
        self._lookup = lookup
        self._cache = ResultCache(_CHEAP_RESULTS_MAX)
        self._read_ahead = ReadAhead()
        self._answered = set[Hashable]()  # the rules repeat most of their queries many times
        self._searched = defaultdict[Query, set[bytes]](set)  # by a query without its digests: those searched for
        self._searched_envelopes = set[bytes]()
        self._sampled = dict[Query, bool]()  # whether a sample of the publishers had all their matches
        self._publishers = dict[str, None]()  # the IDs of those that were met
        self._author_keys = dict[str, str]()  # the publishers' IDs by their names
        self._aliases = defaultdict[bytes, set[bytes]](set)  # the files that stand for a digest which is not logged
        self._beacons = dict[bytes, Height | None]()
        self._replayed = defaultdict[bytes | None, dict[bytes, int]](dict)  # by beacon: each run, and its replay
        self.claims = Claims(self, registry=IndexedRegistry(lookup, self.follow_publisher), cache=self._cache)
        self.claims.epoch_history = lookup.epochs

    def follow_publisher(self, publisher: bytes) -> None:
        """Make the further answers about all publishers complete for this one."""
        if publisher.hex() not in self._publishers:
            self._publishers[publisher.hex()] = None
            self._answered.clear()
            self._cache.clear()

    def identify_author(self, name: str, key: str) -> None:
        """Search for an author's attestations by ``key``, which is a publisher's ID, whoever the name is bound to."""
        self._author_keys[name] = key

    def forget_searches(self) -> None:
        """Repeat every search when it is next needed, because the lookup now admits more of an author's entries."""
        self._answered.clear()
        self._searched.clear()
        self._searched_envelopes.clear()
        self._sampled.clear()
        self._cache.clear()

    # --- queries ---

    def narrow(self, authors: Authors) -> ClaimQueries:
        """See ``SearchingStore``."""
        return _NarrowQueries(self, authors)

    def about(self, digest: Digest, type_uri: str | None = None, authors: Authors | None = None) -> Sequence[int]:
        """See ``ClaimQueries``."""
        kind, value = digest
        question = (Role.SUBJECT, digest, type_uri, authors, len(self._aliases.get(value, ())))
        if question not in self._answered:
            for query in self._list_queries(kind, value, _as_types(type_uri)):
                self._search(query, authors)
            self._answered.add(question)
        self._check_withheld(type_uri, value, choose_roles(kind), authors)
        if kind == ANYWHERE_KEY:
            return sorted(super().every(type_uri))
        if kind == WEIGHTS_ROOT_KEY:
            return sorted(super().about((WEIGHTS_KEY, value), type_uri))
        return sorted(super().about(digest, type_uri))

    def mentioning(self, digest: Digest, type_uri: str | None = None, authors: Authors | None = None) -> Sequence[int]:
        """See ``ClaimQueries``."""
        question = (Role.MENTION, digest, type_uri, authors)
        if question not in self._answered:
            self._search(Query(frozenset([digest[1]]), _MENTION, types=_as_types(type_uri)), authors)
            self._answered.add(question)
        self._check_withheld(type_uri, digest[1], MENTION_ROLES, authors)
        return sorted(super().mentioning(digest, type_uri))

    def named(self, statement: bytes, authors: Authors | None = None) -> Sequence[int]:
        """See ``ClaimQueries``."""
        question = (Role.ID, statement, authors)
        if question not in self._answered:
            self._search(Query(frozenset([statement]), _ID), authors)
            # An envelope's ID cites the attestation in it, whoever its publisher is.
            if authors is None or authors.has_members:
                self._search_envelopes(statement)
            self._answered.add(question)
        self._check_withheld(None, statement, ID_ROLES, authors)
        return sorted(super().named(statement))

    def _check_withheld(
        self, type_uri: str | None, digest: bytes | None, roles: Collection[int], authors: Authors | None
    ) -> None:
        """Raise OperatingError LOOKUP-05 if a stub may answer a query. The searches are wider, and pass over stubs."""
        withheld = self._lookup.withheld
        if (hidden := find_hidden(withheld.list_hidden(), type_uri, digest, roles, authors)) is not None:
            withheld.refuse(hidden)

    def every(
        self, type_uri: str | None = None, publisher: str | None = None, authors: Authors | None = None
    ) -> Iterator[int]:
        """See ``ClaimQueries``."""
        assert type_uri is not None, "only an audit reads every attestation"
        query = Query(types=frozenset([type_uri]))
        if publisher:
            self._search_author(query, publisher)
        elif authors is not None:
            self._search(query, authors)
        else:
            self._search_author(query, None)
            if publisher is None and self._has_envelopes:
                self.load(self._lookup.search_all_publishers(query))
                for each in filter(is_publisher, self._lookup.relied_on):
                    self._search_author(query, each)
        self._check_withheld(type_uri, None, (), Authors(frozenset([publisher])) if publisher else authors)
        return iter(sorted(super().every(type_uri, publisher)))

    def has(self, index: int) -> bool:
        """See ``ClaimStore``."""
        if index not in self.loaded:
            self.load(filter(None, [self._lookup.entry(index)]))
        return super().has(index)

    def is_foreign(self, statement: bytes) -> bool:
        """See ``ClaimStore``."""
        self.named(statement[:ID_BYTES])  # a publisher's name may follow
        return bool(super().is_foreign(statement))

    def sealed(self, author: str, commitment: bytes) -> int | None:
        """See ``ClaimStore``."""
        self.about((SEALED, commitment))  # a publisher's commitment is an attestation
        return super().sealed(author, commitment) or self._lookup.find_sealed(author, commitment)

    # --- heights ---

    def last_height(self) -> Height | None:
        """See ``ClaimStore``."""
        return self.height_of(self._lookup.size - 1)

    def height_of(self, index: int) -> Height | None:
        """See ``ClaimStore``. The height's root is not computed."""
        end = self._lookup.find_height_end(index)
        return None if end is None else Height(end + 1, self._lookup.time_of(end), b"")

    def height_with(self, root: bytes) -> Height | None:
        """Find a replay's beacon among the heights that ``_list_beacon_heights`` yields."""
        if root not in self._beacons:
            heights = filter(None, map(self.height_of, self._list_beacon_heights(root)))
            matching = (each._replace(root=root) for each in heights if self._lookup.extends(each.size, root))
            self._beacons[root] = next(matching, None)
        return self._beacons[root]

    def _list_beacon_heights(self, root: bytes) -> Iterator[int]:
        """Yield the last segments before a replay, where ``glasslog replay`` draws its beacon, and the last heights."""
        for head, replay in list(self._replayed[root].items()):
            segments = [index for index in self.mentioning((HEAD, head), TrainingSegment.type_uri()) if index < replay]
            yield from reversed(segments[-_SEGMENTS_TRIED:])
            before = reversed(range(max(replay - _LEAVES_TRIED, 0), replay))
            yield from islice((at for at in before if self._lookup.leaf(at).startswith(ENDING_START)), _HEIGHTS_TRIED)

    # --- from a key to searches ---

    def _list_queries(self, kind: str, value: bytes, types: frozenset[str]) -> Iterator[Query]:
        """Yield the searches that find what a claim store has under a key."""
        digests = frozenset([value])
        anywhere = Query(digests, types=types)
        as_subject = Query(digests, _SUBJECT, types=types)
        if kind == TITLE_KEY:
            title = value.decode()
            yield replace(query_name(title, types, None), fragments=frozenset([codec.encode(title)]))
        elif kind == UNREADABLE_KEY:
            yield Query(digests, types=_WITHDRAWAL)
            yield replace(as_subject, type_prefix=WITHDRAWAL_PREFIX)
        elif kind == WEIGHTS_ROOT_KEY and not self._reads_mentions(anywhere):
            yield as_subject
            yield Query(frozenset([digest_variant(value)]), types=types)
        elif kind in (WEIGHTS_KEY, WEIGHTS_ROOT_KEY, RETRACTED_KEY, ORDER_KEY, ANYWHERE_KEY):
            yield anywhere
        else:
            yield as_subject
        if kind in (TENSORS, WEIGHTS_KEY, WEIGHTS_ROOT_KEY) and self._aliases.get(value):
            yield Query(frozenset(self._aliases[value]), types=types)

    def _reads_mentions(self, query: Query) -> bool:
        """Return whether to look for a content root in all fields, which also reads all fine-tunes of those weights."""
        del query
        return False

    def _search(self, query: Query, authors: Authors | None) -> None:
        """Load a query's matches by some authors, or else by all."""
        query = _widen(query, authors)
        if authors is None or authors.has_members:
            self._search_author(query, None)
        if authors is not None:
            for name in sorted(filter(None, authors.names)):
                self._search_author(query, name)
        elif self._has_envelopes and not self._sample_publishers(query):
            for publisher in list(self._publishers):
                self._search_author(query, publisher)

    def _sample_publishers(self, query: Query) -> bool:
        """Load the earliest matches among all publishers' attestations, and return whether there are no others."""
        if not query.digests:
            return False
        if query not in self._sampled:
            found, is_complete = self._lookup.sample_publishers(replace(query, skips_withheld=True))
            self.load(found)
            self._sampled[query] = is_complete
        return self._sampled[query]

    def _search_author(self, query: Query, author: str | None) -> None:
        """Load the matches of one author, or else of all members, unless an earlier search has done that."""
        key = None if author is None else self._author_keys.get(author, author)
        is_of_members = key is None or not is_publisher(key)
        question = replace(query, digests=frozenset(), author=key, members_only=is_of_members, skips_withheld=True)
        if not query.digests:
            if question not in self._answered:
                self.load(self._find(question))
                self._answered.add(question)
            return
        searched = self._searched[question]
        wanted = query.digests - searched
        if key is not None and is_of_members:
            wanted -= self._searched[replace(question, author=None)]
        if wanted:
            digests = frozenset(each for digest in wanted for each in self._read_ahead.extend(digest, searched))
            self.load(self._find(replace(question, digests=digests)))
            searched.update(digests)

    def _search_envelopes(self, identifier: bytes) -> None:
        if identifier not in self._searched_envelopes:
            ids = self._read_ahead.extend(identifier, self._searched_envelopes)
            self.load(self._find_envelopes(ids))
            self._searched_envelopes.update(ids)

    # Subclasses override these three to decide what a limit of the lookup means for their answer.

    def _find(self, query: Query) -> list[Entry]:
        return self._lookup.search(query)

    def _find_envelopes(self, ids: Sequence[bytes]) -> list[Entry]:
        return self._lookup.find_envelopes(ids)

    def _select_settled(self, entries: Sequence[Entry]) -> list[Entry]:
        return self._lookup.select_settled(entries)

    @cached_property
    def _has_envelopes(self) -> bool:
        return self._lookup.has_envelopes()

    # --- from entries to rows ---

    def load(self, entries: Iterable[Entry]) -> None:
        """Store these entries. Errors as ``Lookup.find``."""
        unknown = {entry.index: entry for entry in entries if entry.index not in self.loaded}
        added = self._select_settled(list(unknown.values())) if unknown else []
        if not added:
            return
        if len(self.loaded) + len(added) > ENTRIES_MAX:
            refuse("LOOKUP-03", f"the answer needs more than {ENTRIES_MAX:,} entries", self.too_many_step)
        counted = [entry for entry in added if entry.type not in OUTER_TYPES or self._is_valid_record(entry)]

        # Nothing below searches the log, so the entries are stored completely or not at all.
        reader = ClaimsReader(genesis_hash=self._lookup.genesis_hash)
        for entry in counted:
            reader.take_entry(entry.index, entry.leaf, entry.credit, entry.disowned_at, entry.ids, entry.predicate)
            self._note_digests(entry)
        batch = reader.batch
        for entry in added:
            self.loaded[entry.index] = entry
            if entry.credit is None:
                batch.foreign.append(entry.id)  # matters only if it is not stored
            elif entry.credit.publisher:  # an unsent envelope has no ID before its publisher is admitted
                self._author_keys.setdefault(entry.author, entry.author_key)
                self.follow_publisher(entry.credit.publisher)
        batch.statements += (row for admission in batch.relayed if admission.rows for row in admission.rows.statements)
        self.add(batch)

    def _is_valid_record(self, entry: Entry) -> bool:
        checked = self._lookup.entry(entry.index)
        return checked is not None and checked.rejection is None

    def _note_digests(self, entry: Entry) -> None:
        """Note the digests of an entry that later searches can use."""
        group = (entry.author, entry.type)
        self._read_ahead.add((group, "ids"), entry.ids)
        self._read_ahead.add((group, "contents"), entry.content_digests)
        for mention in list_mentions(entry.predicate) if entry.predicate is not None else ():
            self._read_ahead.add((group, mention.member, mention.algorithm), [mention.digest])

        # The digest of a model without a content root is computed from its files, and is not in the index.
        if entry.files_digest is not None:
            self._aliases[entry.files_digest].add(entry.content_digests[-1])
        if (weights := entry.weights) is not None:
            self._read_ahead.add((group, "roots"), sorted(weights.roots))
            self._read_ahead.add((group, "variants"), map(digest_variant, sorted(weights.roots)))
            self._read_ahead.add((group, "files"), sorted(weights.file_keys))
            if not any(view.variants for view in weights.views):
                for root in weights.roots:
                    self._aliases[root] |= list_unnamed_files(weights)

        if isinstance(replay := entry.predicate, Replay) and (head := digest_of(replay.run, HEAD)):
            self._replayed[digest_of(replay.beacon, "sha256")].setdefault(head, entry.index)


class AssessmentStore(IndexedClaimStore):
    """The store of a command with ``--indexed``, which takes the place of an audit and may cost more than a verdict."""

    too_many_step = "leave out --indexed"
    _MENTIONING_BUNDLES_MAX = 16

    def __init__(self, lookup: Lookup) -> None:
        super().__init__(lookup)
        self.has_publishers = self._has_envelopes

    def about(self, digest: Digest, type_uri: str | None = None, authors: Authors | None = None) -> Sequence[int]:
        """See ``ClaimQueries``. The user may have given a digest that no search can find."""
        found = super().about(digest, type_uri, authors)
        if digest[0] == TENSORS and type_uri is None:
            has_weights = any(MemoryClaimStore.about(self, digest, kind) for kind in _HAVE_WEIGHTS)
            self._lookup.note_omitted([] if has_weights else [_ONLY_BY_FILES])
        return found

    def _reads_mentions(self, query: Query) -> bool:
        """An attestation that was written by hand may have its content root only in the predicate."""
        listed, _ = self._lookup.plan(query)
        return len(listed) <= self._MENTIONING_BUNDLES_MAX


class _NarrowQueries:
    """The queries of a store that search only for some authors."""

    def __init__(self, store: IndexedClaimStore, authors: Authors) -> None:
        self._store = store
        self._authors = authors

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        return self._store.about(digest, type_uri, self._authors)

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        return self._store.mentioning(digest, type_uri, self._authors)

    def named(self, statement: bytes) -> Sequence[int]:
        return self._store.named(statement, self._authors)

    def every(self, type_uri: str | None = None, publisher: str | None = None) -> Iterator[int]:
        return self._store.every(type_uri, publisher, self._authors)


def _widen(query: Query, authors: Authors | None) -> Query:
    """Return a query that also answers those which the rules usually ask next, so that one search does for all."""
    if not query.digests or not query.types:
        return query
    if query.types == _WITHDRAWAL:
        return replace(query, roles=DIGEST_ROLES)
    if query.types <= RESULT_TYPES:
        return replace(query, roles=DIGEST_ROLES, types=RESULT_TYPES)
    # Other members may have very many pins of some weights, so those are read only on request.
    is_of_few = authors is not None and not authors.has_members
    if is_of_few and query.types <= _OF_WEIGHTS and query.roles != _MENTION:
        return replace(query, types=_OF_WEIGHTS)
    return query


def _as_types(type_uri: str | None) -> frozenset[str]:
    return frozenset() if type_uri is None else frozenset([type_uri])
