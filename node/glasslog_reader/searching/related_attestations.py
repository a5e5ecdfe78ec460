"""Collect the attestations that a lineage, or a set of pending attestations, depends on (J16).

The search goes upward only: from a model to its runs, datasets and bases, never to their other users.
It reaches another publisher only through a reference to the ID of one of its envelopes (PB15).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Generator, Iterable, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from itertools import product
from typing import TYPE_CHECKING

from glasslog.claims.index.typed_attestation import digest_of, list_mentions
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.predicates.base import TYPE_PREFIX
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.search_index.search_keys import Role
from glasslog_host.errors import OperatingError
from glasslog_reader.searching.allowance import Purpose, describe_omission
from glasslog_reader.searching.log_entry import Entry, is_publisher, select
from glasslog_reader.searching.query import DIGEST_ROLES, Query
from glasslog_reader.searching.relied_authors import rely_on_lineage, rely_on_works

if TYPE_CHECKING:
    from glasslog_reader.lookup import Lookup

SEGMENT_BUNDLES_MAX = 32  # for other authors' runs, which no verdict needs and which would fill a proof file
EARLIEST_BUNDLES = 4  # read for one search across all authors, unless it is for a verdict
EARLIEST_ENTRIES = 16  # kept of each type and subject from such a search


def _uris(*names: str) -> frozenset[str]:
    return frozenset(f"{TYPE_PREFIX}{name}:v1" for name in names)


_ORIGINS = _uris("model", "dataset", "training-run", "training-segment", "release")
_WORKS, _RIGHTS, _ANY = _uris("model", "dataset"), _uris("rights"), _uris()
_RESULTS = _uris("evaluation", "evaluation-bar", "imprint", "content-summary")
_FOLLOWED = _ORIGINS | _uris("evaluation", "content-summary")
_MODEL, _RELEASE, _RUN, _SEGMENT = _uris("model"), _uris("release"), _uris("training-run"), _uris("training-segment")
_REPLAY, _WITHDRAWAL, _ENVELOPE = _uris("replay"), _uris("withdrawal"), _uris("relayed")
_BASES = (
    "parent",
    "base_model",
    "other_models",
    "generated_by",
)  # fields in which even a Hub base may have been attested by a member
_SUBJECT, _ID, _MENTION = frozenset([Role.SUBJECT]), frozenset([Role.ID]), frozenset([Role.MENTION])


@dataclass(frozen=True, slots=True)
class RelatedEntries:
    """Entries in log order. ``omitted`` is empty unless a limit on other authors' attestations was reached."""

    entries: list[Entry]
    omitted: list[str]


def find_lineage(log: Lookup, root: bytes, author: str | None = None, *, segments: bool = True) -> list[Entry]:
    """Return the attestations that make up the lineage of a content root, in log order (J16).

    The part by ``author``, by default the first member to attest the root or else the first publisher, is
    complete, and so is that of the authors whom it cites. Other authors have an allowance, and
    ``log.omitted`` says if it was reached. Without ``segments``, a run comes with only those segments
    that attest a model of the lineage or from which a run continues, so that its length costs nothing.
    Errors as ``Lookup.find``.
    """
    for types in (_MODEL, _ORIGINS | _RESULTS) if author is None else ():
        query = Query(frozenset([root]), _SUBJECT, types=types)
        first = next(log.read_earliest(query, log.size), None)
        if first is not None:
            author = first.author
            break
    for types in (_MODEL, _ORIGINS | _RESULTS):
        query = Query(frozenset([root]), _SUBJECT, types=types)
        author = author or next((entry.author_key for entry in log.search(query)), None)
    if author is None:
        return []
    log = log.limit_to([author])
    rely_on_works(log, [root], author)
    walk = _Walk(log, author, segments=segments)
    walk.start([root])
    found = walk.finish()
    log.note_omitted(found.omitted)
    return found.entries


def find_origins(log: Lookup, works: Sequence[Entry], author: str, *, segments: bool) -> RelatedEntries:
    """Return the lineage of an author's logged or unsubmitted models, with or without a content root.

    Unlike ``find_lineage``, this includes the releases of the sources. It gives the ``statements`` of a verdict's
    result. ``log`` is the lookup of that verdict, which already relies on the authors whom the lineage cites.
    """
    walk = _Walk(log, author, segments=segments, releases=True)
    whole = [entry for entry in works if entry.type not in _SEGMENT]
    walk.start([digest for entry in whole for digest in entry.content_digests])
    for entry in works:
        walk.follow(entry, is_pending=True)
    return walk.finish()


def find_related(log: Lookup, pending: Sequence[Entry], author: str) -> RelatedEntries:
    """Return the logged attestations needed to check unsubmitted ones for consistency, and their logged copies."""
    log = log.limit_to([author], notes := list[str]())
    rely_on_lineage(log, pending)
    walk = _Walk(log, author, segments=True)
    ids, types = frozenset(entry.id for entry in pending), frozenset(entry.type for entry in pending)
    walk.add(log.search(Query(ids, _ID, types=types, author=author)))
    whole = [entry for entry in pending if entry.type not in _SEGMENT]
    walk.start([digest for entry in whole for digest in entry.content_digests])
    if datasets := frozenset(digest for entry in whole for digest in entry.digests(RECORDS)):
        walk.add(log.search(Query(datasets, types=_RUN, author=author)))  # its terms may forbid an earlier run
    for entry in pending:
        walk.follow(entry, is_pending=True)
    found = walk.finish()
    return replace(found, omitted=[*found.omitted, *notes])


@dataclass(slots=True)
class _Frontier:
    """The digests that one author's attestations refer to and that are still to be searched.

    ``subjects`` are searched among that author's attestations, ``shared`` among everybody's, and ``heads`` and ``ids``
    among everybody's if the author has none. ``runs`` are the runs whose segments and replays are needed, and
    ``starts`` their initial weights, which a segment of an earlier run may commit to.
    """

    subjects: set[bytes] = field(default_factory=set[bytes])
    shared: set[bytes] = field(default_factory=set[bytes])
    heads: set[bytes] = field(default_factory=set[bytes])
    ids: set[bytes] = field(default_factory=set[bytes])
    runs: set[bytes] = field(default_factory=set[bytes])
    starts: set[bytes] = field(default_factory=set[bytes])


class _Walk:
    """A traversal that collects one author's attestations completely, and others' as far as the lookup admits."""

    def __init__(self, log: Lookup, author: str, *, segments: bool, releases: bool = False) -> None:
        self._log = log
        self._wants_segments, self._wants_releases = segments, releases
        self._author = author = log.identify(author)
        self._names: dict[str, str] = {}  # of publishers, by ID
        self._entries: dict[int, Entry] = {}
        self._waiting: dict[str, _Frontier] = defaultdict(_Frontier)
        self._known: set[tuple[str, bytes]] = set()  # the ids and heads of the entries so far
        self._own: dict[tuple[str, bytes], int] = {}  # their first log index, by author and id
        self._first_cited: dict[tuple[str, bytes], int] = {}  # the log index of each author's first citation of an id
        self._pending: set[bytes] = set()  # the ids of the entries that the traversal was given
        self._shared: set[bytes] = set()  # of these, others' model and dataset attestations are the earliest only
        self._cited_ids: set[bytes] = set()  # what the author cites by id, and what those whom it cites do
        self._cited_at: dict[bytes, int] = defaultdict(int)  # the log index of each id's latest citation
        self._cited: dict[str, None] = {author: None}
        self._recorded = defaultdict[tuple[str, bytes], set[bytes]](set)  # the runs that models name for some weights
        self._starts = set[tuple[str, bytes]]()  # the initial weights that were searched, by author
        self._asked: set[tuple[Query, bytes]] = set()
        self._omitted: list[str] = []
        self._segment_bundles: set[int] = set()

    def start(self, subjects: Sequence[bytes]) -> None:
        """Start the traversal at these models or datasets, and also collect their evaluations and fingerprints."""
        self.add(self._by_author(self._author, subjects, _SUBJECT, _RESULTS))
        self._waiting[self._author].subjects.update(subjects)
        self._waiting[self._author].shared.update(subjects)

    def add(self, entries: Iterable[Entry]) -> None:
        """Add entries to the result, and queue the digests that they refer to for searching."""
        for entry in entries:
            if entry.index not in self._entries:
                self._entries[entry.index] = entry
                self.follow(entry)
            identifier = entry.envelope or entry.id
            if identifier in self._cited_ids and entry.index < self._cited_at[identifier]:  # a later copy is not cited
                self._cited[entry.author_key] = None

    def follow(self, entry: Entry, *, is_pending: bool = False) -> None:
        """Queue the digests that an entry refers to. A pending entry is the author's, and not among the results."""
        author = self._author if is_pending else entry.author_key
        predicate, frontier, self._names[author] = entry.predicate, self._waiting[author], entry.author
        self._known.add((STATEMENT, entry.envelope or entry.id))
        if entry.credit is None or author == self._author:  # another publisher's copy never stands for a member's
            self._known |= {(STATEMENT, entry.id), *((HEAD, head) for head in entry.digests(HEAD))}
        if is_pending:
            self._pending.add(entry.id)
        for key in () if is_pending else product([author], entry.ids):
            self._own[key] = min(entry.index, self._own.get(key, entry.index))
        if predicate is None or not (is_pending or entry.type in _FOLLOWED):
            return
        if isinstance(predicate, TrainingRun):
            frontier.runs.update(entry.digests(HEAD))
            frontier.starts.update(filter(None, [digest_of(predicate.initial_weights, TENSORS)]))
        self._note_recorded(author, entry)
        if self._wants_releases and entry.type in _WORKS:
            # A reference by id has no digest, and others' withdrawals of the same weights are found only by that.
            frontier.subjects.update(entry.content_digests)
            frontier.shared.update(entry.content_digests)
        for mention in list_mentions(predicate):
            if mention.algorithm == STATEMENT:
                self._cited_at[mention.digest] = max(self._cited_at[mention.digest], entry.index)
                key = author, mention.digest
                self._first_cited[key] = min(entry.index, self._first_cited.get(key, entry.index))
            is_inside_run = isinstance(predicate, TrainingSegment) and mention.member != "run"
            if mention.algorithm == HEAD and (is_pending or not is_inside_run):
                frontier.heads.add(mention.digest)
            if not is_inside_run:  # a run's states and heads come with its segments
                (frontier.ids if mention.algorithm == STATEMENT else frontier.subjects).add(mention.digest)
            if mention.algorithm in (TENSORS, RECORDS) and (mention.names or mention.member in _BASES):
                frontier.shared.add(mention.digest)

    def _note_recorded(self, author: str, entry: Entry) -> None:
        for state in entry.predicate.recorded if isinstance(entry.predicate, Model) else ():
            root, head = digest_of(state.params_root, TENSORS), digest_of(state.run, HEAD)
            if root is not None and head is not None:
                self._recorded[author, root].add(head)

    def finish(self) -> RelatedEntries:
        """Follow all references, then add the withdrawals of what was found."""
        while self._waiting:
            author = next(name for name in (*self._cited, *self._waiting) if name in self._waiting)
            frontier = self._waiting.pop(author)
            # The references of an author beyond its allowance are not followed.
            if frontier != _Frontier() and not self._log.is_exhausted(author, Purpose.WORKS):
                self._expand(author, frontier)
        for author in self._cited if self._wants_releases else ():
            self._add_same_files(author)
        by_author: dict[str, list[Entry]] = defaultdict(list)
        for entry in self._entries.values():
            by_author[entry.author_key].append(entry)
        found: dict[int, Entry] = {}
        for author, entries in by_author.items():
            digests = {each for entry in entries for each in entry.ids}
            digests.update(
                digest for entry in entries if entry.type not in _SEGMENT for digest in entry.content_digests
            )
            withdrawals = self._search_within_limits(Query(frozenset(digests), types=_WITHDRAWAL, author=author))
            if withdrawals is not None:  # an attestation is never returned without its withdrawal
                found |= {entry.index: entry for entry in (*entries, *withdrawals)}
        ordered = [found[index] for index in sorted(found)]
        return RelatedEntries(ordered, list(dict.fromkeys(self._omitted)))

    def _add_same_files(self, author: str) -> None:
        """Add an author's other attestations of its models' weights, with their releases, but not their lineage.

        They may have another content root (K23), and their withdrawals count all the same (VD2).
        """
        own = [entry.weights for entry in self._entries.values() if entry.author_key == author]
        files = {key for weights in filter(None, own) for key in weights.keys - weights.roots}
        models = [
            entry for entry in self._by_author(author, files, _SUBJECT, _MODEL) if entry.index not in self._entries
        ]
        releases = self._by_author(author, [each for model in models for each in model.ids], DIGEST_ROLES, _RELEASE)
        self._entries |= {entry.index: entry for entry in (*models, *releases)}

    def _expand(self, author: str, frontier: _Frontier) -> None:
        self._shared |= frontier.shared
        shared = set[bytes]() if author in self._cited else frontier.subjects & self._shared
        self.add(self._by_author(author, frontier.subjects - shared, _SUBJECT, _ORIGINS))
        self.add(self._by_author(author, shared, _SUBJECT, _ORIGINS - _WORKS))
        self.add(self._by_author(author, frontier.subjects, DIGEST_ROLES, _RIGHTS))
        self._add_predecessors(author, frontier.starts)
        runs = frontier.runs | self._waiting[author].runs  # now, so that their segments' heads are known below
        self.add(self._by_author(author, runs if self._wants_segments else (), DIGEST_ROLES, _SEGMENT))
        self._cited_ids |= frontier.ids if author in self._cited else set()
        self.add([entry for entry in self._entries.values() if (entry.envelope or entry.id) in frontier.ids])
        ids = [digest for digest in frontier.ids if (author, digest) not in self._own]  # another's copy is not enough
        self.add(self._by_author(author, ids, _ID, _ORIGINS | _RESULTS | _RIGHTS))
        foreign = {digest for digest in frontier.ids if not self._cites_own(author, digest)}
        searches = (
            (frontier.shared, _SUBJECT, _WORKS | _RELEASE if self._wants_releases else _WORKS),
            (frontier.shared, DIGEST_ROLES, _RIGHTS),
            ({digest for digest in frontier.heads if (HEAD, digest) not in self._known}, _SUBJECT, _ANY),
            (foreign, _ID, _ANY),
            (runs, DIGEST_ROLES, _REPLAY),
        )
        for digests, roles, types in searches:
            for digest in sorted(digests):
                if query := self._new_query([digest], roles, types, None):
                    self.add(self._search_others(query))
        self._add_publishers_works(frontier.shared, _SUBJECT, _WORKS, author)
        self._add_publishers_works(foreign, _ID, _ORIGINS, author)
        unknown = (digest for digest in ids if (STATEMENT, digest) not in self._known)
        if query := self._new_query(unknown, _ID, _ENVELOPE, None):
            with self._omitting_long_histories(author):
                self.add(self._log.find_envelopes(query.digests))

    def _add_predecessors(self, author: str, starts: set[bytes]) -> None:
        """Add the segments that commit to runs' initial weights (Q21).

        If only a model attestation names the weights, finding their segment takes all the segments of its run.
        """
        starts = {start for start in starts if (author, start) not in self._starts}
        self._starts.update(product([author], starts))
        segments = self._by_author(author, starts, _MENTION, _SEGMENT)
        self.add(segments)
        stated = (segment for _, segment in select(segments, TrainingSegment))
        ends = {(digest_of(segment.run, HEAD), digest_of(segment.params_root, TENSORS)) for segment in stated}
        runs = {head for start in starts for head in self._recorded[author, start] if (head, start) not in ends}
        self.add(self._by_author(author, runs, DIGEST_ROLES, _SEGMENT))

    def _cites_own(self, author: str, identifier: bytes) -> bool:
        """Return whether an author attested an id before citing it, so that nobody else's entry can be meant (Q6)."""
        if (key := (author, identifier)) in self._own:
            return self._own[key] < self._first_cited[key]
        return author == self._author and identifier in self._pending

    def _add_publishers_works(
        self, digests: set[bytes], roles: frozenset[Role], types: frozenset[str], referrer: str
    ) -> None:
        """Add what the author and cited publishers attested with these digests. They count like members (VD5)."""
        publishers = [each for each in self._cited if each != referrer and is_publisher(each)]
        for publisher, digest in product(publishers if self._wants_releases else (), sorted(digests)):
            if query := self._new_query([digest], roles, types, publisher):
                self.add(self._search_others(query))

    def _new_query(
        self, digests: Iterable[bytes], roles: frozenset[Role], types: frozenset[str], author: str | None
    ) -> Query | None:
        """Return a query for the digests not yet searched with these roles, types and author, if there are any."""
        kind = Query(roles=roles, types=types, author=author)
        new = frozenset(digest for digest in digests if (kind, digest) not in self._asked)
        self._asked.update((kind, digest) for digest in new)
        return Query(new, roles, types=types, author=author) if new else None

    def _by_author(
        self, author: str, digests: Iterable[bytes], roles: frozenset[Role], types: frozenset[str]
    ) -> list[Entry]:
        query = self._new_query(digests, roles, types, author)
        return [] if query is None else self._search_within_limits(query) or []

    def _search_within_limits(self, query: Query) -> list[Entry] | None:
        """Return all of one author's matches, or None if they exceed the limits.

        A partial result is never returned, because omitted segments of a training run would look like a gap in the run.
        """
        if query.author == self._author:
            return self._log.search(query)
        author = str(query.author)
        if query.types == _SEGMENT and query.roles == DIGEST_ROLES:  # all segments of a run
            bundles = self._segment_bundles | self._log.plan(query)[0]
            if len(bundles) > SEGMENT_BUNDLES_MAX:
                self._omit(author)
                return None
            self._segment_bundles = bundles
        found: list[Entry] | None = None
        with self._omitting_long_histories(author):
            found = self._log.search(query)
        return None if self._log.is_exhausted(author, Purpose.of(query)) else found

    def _omit(self, author: str) -> None:
        self._omitted.append(describe_omission(self._names.get(author, author)))

    @contextmanager
    def _omitting_long_histories(self, author: str) -> Generator[None]:
        """Leave out what another author cites or attests if a publisher's history is too long to check."""
        try:
            yield
        except OperatingError as error:
            if error.code != "LOOKUP-03" or author == self._author:
                raise
            self._omit(author)

    def _search_others(self, query: Query) -> list[Entry]:
        """Return any author's matches. A proof file or a precheck gets only the earliest, to stay small."""
        named, unindexed = self._log.plan(query)
        if self._wants_releases:
            return self._log.read(query, named | unindexed)
        known = {index // TILE_WIDTH for index in self._entries}
        unread = sorted(named - known)
        found = self._log.read(query, {*unread[:EARLIEST_BUNDLES], *(named & known), *unindexed})
        by_type: dict[str, list[Entry]] = defaultdict(list)
        for entry in found:
            if entry.index not in self._entries:
                by_type[entry.type].append(entry)
        if unread[EARLIEST_BUNDLES:] or any(entries[EARLIEST_ENTRIES:] for entries in by_type.values()):
            digest = min(query.digests).hex()[:16]
            self._omitted.append(f"many attestations refer to {digest}; only the earliest are included")
        return [entry for entries in by_type.values() for entry in entries[:EARLIEST_ENTRIES]]
