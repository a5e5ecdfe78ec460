"""A claim store that searches the attested index when it is asked, so that the rules need no audit (search.md, J23).

The rules are those of an audit, and nothing here knows which entries they need. Each query is complete for all members
and for every publisher that the answer has met, within the lookup's allowances (J24). Of other publishers it has the
earliest matches (PB15).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import islice

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.attestation_reader import ORDER_KEY, UNREADABLE_KEY, ClaimsReader
from glasslog.claims.index.claim_store import RETRACTED_KEY, Digest, Height, MemoryClaimStore
from glasslog.claims.index.result_cache import ResultCache
from glasslog.claims.index.typed_attestation import TITLE_KEY, digest_of
from glasslog.claims.index.weights_identity import WEIGHTS_KEY, digest_variant
from glasslog.encoding import codec
from glasslog.ledger.entry import ENDING_START
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import HEAD, SEALED, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.training import TrainingSegment
from glasslog.predicates.withdrawal import WITHDRAWAL_PREFIX, Withdrawal
from glasslog.publishers.registry import KeySetRecord, NameRecord, Registry
from glasslog.publishers.statements import ID_BYTES, OUTER_TYPES
from glasslog.search_index.search_keys import Role
from glasslog_host.errors import refuse
from glasslog_reader._lookup import Lookup, query_name
from glasslog_reader._searching.log_entry import Entry, is_publisher
from glasslog_reader._searching.query import DIGEST_ROLES, Query
from glasslog_reader._weights_search import split_keys

ENTRIES_MAX = 250_000  # that one answer may hold in memory
_MENTIONING_BUNDLES_MAX = 16  # beyond that, a root is sought only where `verify` seeks it, and not in all fine-tunes
_SEGMENTS_TRIED, _HEIGHTS_TRIED, _LEAVES_TRIED = 16, 256, 4_096  # to find a beacon
_HAVE_WEIGHTS = [kind.type_uri() for kind in (Model, Pin, TrainingSegment)]
_ONLY_BY_FILES = "a model without a content root is found only by its files, and not by the digest that combines them"
_ID, _SUBJECT, _MENTION = (frozenset([role]) for role in (Role.ID, Role.SUBJECT, Role.MENTION))
_WITHDRAWAL = frozenset([Withdrawal.type_uri()])


def open_indexed_claims(lookup: Lookup, files: Sequence[bytes], trust: Iterable[str] = ()) -> Claims:
    """Return a log's attestations, which are read when they are needed. Every query raises as ``Lookup.find``."""
    cache = ResultCache()
    store = IndexedClaimStore(lookup, cache)
    for publisher in filter(None, map(lookup.find_holder, [*trust, *lookup.relied_on])):
        store.follow_publisher(publisher)
    for digest in files:
        store.about(("sha256", digest))
    claims = Claims(store, registry=_IndexedRegistry(lookup, store), cache=cache)
    claims.epoch_history = lookup.epochs
    return claims


class IndexedClaimStore(MemoryClaimStore):
    """The attestations that searches have found so far. They arrive in any order, so each answer is sorted."""

    searches_index = True

    def __init__(self, lookup: Lookup, cache: ResultCache) -> None:
        super().__init__()
        self.has_publishers, self.has_retractions = lookup.has_envelopes(), True
        self._lookup, self._cache = lookup, cache
        self.loaded = dict[int, Entry]()
        self._beacons = dict[bytes, Height | None]()
        self._publishers = dict[str, None]()
        self._searched = dict[Query, bool]()  # whether the result is complete for all publishers
        self._aliases = defaultdict[bytes, set[bytes]](set)  # the files that stand for a digest which is not logged
        self._weights_roots = set[bytes]()
        self._replayed = defaultdict[bytes | None, dict[bytes, int]](dict)  # by beacon: each run, and its replay

    def follow_publisher(self, publisher: bytes) -> None:
        """Make all further answers complete for a publisher."""
        if publisher.hex() not in self._publishers:
            self._publishers[publisher.hex()] = None
            self._cache.clear()

    def has(self, index: int) -> bool:
        """See ``ClaimStore``."""
        if index not in self.loaded:
            self.load(filter(None, [self._lookup.entry(index)]))
        return super().has(index)

    def every(self, type_uri: str | None = None, publisher: str | None = None) -> Iterator[int]:
        """See ``ClaimStore``."""
        assert type_uri is not None, "only an audit reads every attestation"
        query = Query(types=frozenset([type_uri]), author=publisher or None)
        self._search_author(query)
        if publisher is None and self.has_publishers:
            self.load(self._lookup.search_all_publishers(query))
            for each in filter(is_publisher, self._lookup.relied_on):
                self._search_author(replace(query, author=each))
        return iter(sorted(super().every(type_uri, publisher)))

    def named(self, statement: bytes) -> Sequence[int]:
        """See ``ClaimStore``."""
        if not self._search(Query(frozenset([statement]), _ID)):
            self.load(self._lookup.find_envelopes([statement]))
        return sorted(super().named(statement))

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimStore``."""
        for query in self._list_queries(*digest, frozenset(filter(None, [type_uri]))):
            self._search(query)
        if (
            digest[0] == TENSORS
            and type_uri is None
            and not any(MemoryClaimStore.about(self, digest, kind) for kind in _HAVE_WEIGHTS)
        ):
            self._lookup.note_omitted([_ONLY_BY_FILES])
        return sorted(super().about(digest, type_uri))

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimStore``."""
        self._search(Query(frozenset([digest[1]]), _MENTION, types=frozenset(filter(None, [type_uri]))))
        return sorted(super().mentioning(digest, type_uri))

    def is_foreign(self, statement: bytes) -> bool:
        """See ``ClaimStore``."""
        self.named(statement[:ID_BYTES])  # a publisher's name may follow
        return bool(super().is_foreign(statement))

    def sealed(self, author: str, commitment: bytes) -> int | None:
        """See ``ClaimStore``."""
        self.about((SEALED, commitment))  # a publisher's commitment is an attestation
        return super().sealed(author, commitment) or self._lookup.find_sealed(author, commitment)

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

    @property
    def beacons(self) -> list[Height]:
        """The heights that ``height_with`` has found."""
        return list(filter(None, self._beacons.values()))

    def _list_beacon_heights(self, root: bytes) -> Iterator[int]:
        """Yield the last segments before a replay, where ``glasslog replay`` draws its beacon, and the last heights."""
        for head, replay in list(self._replayed[root].items()):
            segments = [index for index in self.mentioning((HEAD, head), TrainingSegment.type_uri()) if index < replay]
            yield from reversed(segments[-_SEGMENTS_TRIED:])
            before = reversed(range(max(replay - _LEAVES_TRIED, 0), replay))
            yield from islice((at for at in before if self._lookup.leaf(at).startswith(ENDING_START)), _HEIGHTS_TRIED)

    def _list_queries(self, kind: str, value: bytes, types: frozenset[str]) -> Iterator[Query]:
        """Yield the searches that find what a claim store has under a key."""
        digests = frozenset([value])
        anywhere, as_subject = Query(digests, types=types), Query(digests, _SUBJECT, types=types)
        if kind == TITLE_KEY:
            yield replace(query_name(title := value.decode(), types, None), fragments=frozenset([codec.encode(title)]))
        elif kind == UNREADABLE_KEY:
            yield from (Query(digests, types=_WITHDRAWAL), replace(as_subject, type_prefix=WITHDRAWAL_PREFIX))
        elif kind == WEIGHTS_KEY and value in self._weights_roots and self._is_popular(anywhere):
            yield from (as_subject, Query(frozenset([digest_variant(value)]), types=types))
        else:
            yield anywhere if kind in (WEIGHTS_KEY, RETRACTED_KEY, ORDER_KEY) else as_subject
        if kind in (TENSORS, WEIGHTS_KEY) and value in self._aliases:
            yield Query(frozenset(self._aliases[value]), types=types)

    def _is_popular(self, query: Query) -> bool:
        return len(self._lookup.plan(query)[0]) > _MENTIONING_BUNDLES_MAX

    def _search(self, query: Query) -> bool:
        """Load a query's matches, and return whether those are all publishers' too."""
        if query.types == _WITHDRAWAL:  # the rules ask for them in every role
            query = replace(query, roles=DIGEST_ROLES)
        if query not in self._searched:
            self._search_author(query)
            self._searched[query] = not self.has_publishers
            if self.has_publishers and query.digests:
                found, self._searched[query] = self._lookup.sample_publishers(query)
                self.load(found)
        for publisher in () if self._searched[query] else list(self._publishers):
            self._search_author(replace(query, author=publisher))
        return self._searched[query]

    def _search_author(self, query: Query) -> None:
        """Load the matches of the query's publisher, or else of all members."""
        if (query := replace(query, members_only=query.author is None)) not in self._searched:
            self.load(self._lookup.search(query))
            self._searched[query] = True

    def load(self, entries: Iterable[Entry]) -> None:
        """Store these entries. Errors as ``Lookup.find``."""
        reader = ClaimsReader(genesis_hash=self._lookup.genesis_hash)
        for entry in self._lookup.select_settled([each for each in entries if each.index not in self.loaded]):
            if entry.index in self.loaded:
                continue
            self.loaded[entry.index] = entry
            if len(self.loaded) > ENTRIES_MAX:
                refuse("LOOKUP-03", f"the answer needs more than {ENTRIES_MAX:,} entries", "leave out --indexed")
            if entry.credit is None:
                reader.batch.foreign.append(entry.id)  # matters only if it is not stored
            else:
                self.follow_publisher(entry.credit.publisher)
            if entry.type not in OUTER_TYPES or self._is_valid_record(entry):
                reader.take_entry(entry.index, entry.leaf, entry.credit, entry.disowned_at, entry.ids)
                self._note_aliases(entry)
            if isinstance(replay := entry.predicate, Replay) and (head := digest_of(replay.run, HEAD)):
                self._replayed[digest_of(replay.beacon, "sha256")].setdefault(head, entry.index)
        batch = reader.batch
        batch.statements += (row for admission in batch.relayed if admission.rows for row in admission.rows.statements)
        self.add(batch)

    def _is_valid_record(self, entry: Entry) -> bool:
        checked = self._lookup.entry(entry.index)
        return checked is not None and checked.rejection is None

    def _note_aliases(self, entry: Entry) -> None:
        """Note the files of a model without a content root. Its digest is computed from them, and is not indexed."""
        if (files := entry.files_digest) is not None:
            self._aliases[files].add(entry.content_digests[-1])
        if (weights := entry.weights) is not None:
            self._weights_roots |= weights.roots
            for root in () if any(view.variants for view in weights.views) else weights.roots:
                self._aliases[root] |= split_keys([weights])[1]


class _IndexedRegistry(Registry):
    """The registry of publishers, whose records are read when they are needed. Entries come with their credit."""

    def __init__(self, lookup: Lookup, store: IndexedClaimStore) -> None:
        super().__init__()
        self._lookup, self._store = lookup, store
        self._known = dict[str | bytes, Registry]()

    def name(self, name: str) -> NameRecord | None:
        return self._read(name).name(name)

    def key_set(self, publisher: bytes) -> KeySetRecord | None:
        return self._read(publisher).key_set(publisher)

    def author(self, publisher: bytes) -> str | None:
        return self._read(publisher).author(publisher)

    def sponsors(self, publisher: bytes) -> list[str]:
        return self._read(publisher).sponsors(publisher)

    def _read(self, name_or_id: str | bytes) -> Registry:
        if name_or_id not in self._known:
            record = self._lookup.publisher(name_or_id)
            self._known[name_or_id] = Registry() if record is None else record.registry
            if record is not None:
                self._store.follow_publisher(record.id)
        return self._known[name_or_id]
