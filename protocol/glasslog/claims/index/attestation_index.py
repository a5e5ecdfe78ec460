"""Query a log's attestations by id, subject, author and type (Q4).

The claim store behind the queries is either filled by an audit, or searches the log for each query (J23).
"""

from __future__ import annotations

import heapq
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import wraps
from typing import TYPE_CHECKING, Any, cast

from glasslog.audit.listeners import AuditedBlock, ClosedHeight, Listener
from glasslog.claims.index.attestation_reader import UNREADABLE_KEY, ClaimsReader, credit_relayed
from glasslog.claims.index.claim_store import (
    ANYWHERE_KEY,
    RETRACTED_KEY,
    WHOLE_LOG,
    Authors,
    Batch,
    ClaimQueries,
    ClaimStore,
    Digest,
    Height,
    SearchingStore,
)
from glasslog.claims.index.result_cache import CHEAP_RESULTS_MAX, COSTLY_READS, ResultCache
from glasslog.claims.index.typed_attestation import Attribution, Claim, list_mentions, read_claim, read_entry
from glasslog.encoding.statement import Statement
from glasslog.ledger.entry import Genesis
from glasslog.ledger.independence import EpochLabels
from glasslog.ledger.membership import Membership
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import EvaluationBar
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, PinnedBase, read_pin
from glasslog.predicates.network_members import CompromiseNotice, SearchIndex, ValidatorRules
from glasslog.predicates.publishers import Admission
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.usage_terms_and_reports import Rights
from glasslog.predicates.withdrawal import Key, UnreadableWithdrawal, Withdrawal, list_targets, reaches
from glasslog.publishers.registry import Registry
from glasslog.publishers.statements import sponsor_of, unwrap
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership, epoch_at
lazy from glasslog.claims.index.withheld_claims import GuardedStore  # most copies have no stub
lazy from glasslog.predicates.withholding import Withholding

if TYPE_CHECKING:
    from glasslog.withholding.withheld_entry import WithheldEntry

__all__ = ["Claims", "ClaimsReader", "cached"]

_BUFFERED = 1_024  # attestations buffered before a write: on-disk stores are faster in batches
_CLAIMS_CACHED = 4_096
_CACHED_LEAF_BYTES_MAX = 4_096  # few larger leaves are cached: 60 kB decode to many objects
_LARGE_CLAIMS_CACHED = 8


def cached[*Arguments, T](
    compute: Callable[[Claims, *Arguments], T],
) -> Callable[[Claims, *Arguments], T]:
    """Decorate a function of a view and of hashable arguments, to cache its costly results. Do not modify those."""

    @wraps(compute)
    def recall(view: Claims, *arguments: *Arguments) -> T:
        return view.cache.get((compute, view.identity, arguments), compute, view, *arguments)

    return recall


class Claims(Listener):
    """The attestations of glasslog's types below log index ``up_to``, in a claim store.

    ``reader`` is the listener class for parallel workers. ``effective`` and ``by`` return read-only views, which hide
    attestations withdrawn as errors, by other authors than ``author``, or logged at or after index ``before``.

    Queries omit publishers' attestations, because anybody can have any number of publishers (PB11). They include a
    publisher's in the views ``by`` and ``trusting`` it, in ``with_publishers``, and when given its envelope's ID.
    A reader that has only some of a publisher's envelopes passes its own ``registry``.
    """

    def __init__(
        self,
        store: ClaimStore,
        up_to: int | None = None,
        reader: type[ClaimsReader] = ClaimsReader,
        *,
        registry: Registry | None = None,
        cache: ResultCache | None = None,
    ) -> None:
        self._registry = registry or Registry(store.registry)
        self._publishers: Mapping[str, int | None] | None = {}  # those included, each below a log index; None: all
        self.epoch_history: EpochHistory = ()  # the membership of each epoch
        self.up_to = up_to
        self._store = store
        self._reader = ClaimsReader(up_to)
        self._is_flushed = True
        self._decoded: dict[int, Claim[Predicate]] = {}  # by log index; all views share this cache
        self._large: list[int] = []  # the large leaves in it, oldest first
        self._part = reader(up_to)
        # The last leaf that was looked up, and its height: lookups tend to be adjacent.
        self._near: tuple[int, Height | None] = (0, None)
        self._whole = self  # the unfiltered claims behind this view
        self._is_effective = False
        self._retracted_at: dict[tuple[int, bytes], int | None] = {}  # by log index and ID
        self._cache = cache or ResultCache()
        self.examiners = frozenset[str]()  # whom the reader names with --trust
        self.proved_validators = frozenset[tuple[str, int]]()  # in a proof file: validators, with their log indices
        self.records_registry = False  # whether the store notes what is read of the registry, as it does for queries
        self.author: str | None = None
        self.before: int | None = None
        self._needed_authors: frozenset[str] | None = None  # see ``for_authors``
        self.withheld: Sequence[WithheldEntry] = ()  # see ``guard``
        self._is_guarded = False
        self._twin = self  # of the whole: the same claims with the guard if these have none, and the reverse

    # --- audit listener ---

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Record the first epoch's members."""
        self._reader.founded(genesis, membership)
        self.epoch_history = (EpochMembership(membership),)

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Record the next epoch's members."""
        self.epoch_history += (epoch_info,)

    @property
    def membership(self) -> Membership | None:
        """The current membership; None before the genesis was read."""
        return self.epoch_history[-1].members if self.epoch_history else None

    @property
    def labels(self) -> EpochLabels:
        """The independence of each epoch's validators (L17)."""
        return EpochLabels.of(self.epoch_history)

    def take_block(self, block: AuditedBlock) -> None:
        """Collect the attestations of the next block."""
        self._reader.take_block(block)
        self.flush(_BUFFERED)

    def close_height(self, closed: ClosedHeight) -> None:
        """Record a height's log size, time and root."""
        self._reader.close_height(closed)
        self.flush(_BUFFERED)

    def part(self) -> ClaimsReader:
        """Return a listener for a worker that audits another range of the log."""
        return self._part.part()

    def join(self, part: ClaimsReader) -> None:
        """Add the attestations that a worker collected from the next range."""
        self.flush()
        for batch in part.batches():
            self.add(batch)

    def add(self, batch: Batch) -> None:
        """Store a reader's next batch, crediting its envelopes by the acceptance rule."""
        self._store.add(credit_relayed(batch, self._registry))
        self._decoded.clear()  # a later entry can date an attestation, or disown it
        self._retracted_at.clear()
        self._cache.clear()

    def flush(self, least: int = 1) -> None:
        """Write the buffered batch to the store if it has at least ``least`` items."""
        if len(self._reader.batch) >= least:
            self.add(self._reader.batch)
            self._reader.batch = Batch()
        self._is_flushed = not self._reader.batch

    def guard(self, withheld: Sequence[WithheldEntry]) -> None:
        """After an audit, make each query raise ``WithheldError`` if one of these entries may match (WH4)."""
        if not withheld:
            return
        store = self.store
        self.withheld = withheld
        twin = self._view(None, None)
        twin._whole = twin  # noqa: SLF001 - a copy of this object
        twin._twin = self  # noqa: SLF001 - a copy of this object
        self._twin = twin
        self._store = cast("ClaimStore", GuardedStore(store, withheld))
        self._is_guarded = True
        self._cache = ResultCache(CHEAP_RESULTS_MAX)
        self._retracted_at = {}

    @property
    def unguarded(self) -> Claims:
        """The same view, in which withheld entries count as absent. Nothing favourable may be concluded from it."""
        return self._switch() if self._is_guarded else self

    @property
    def guarded(self) -> Claims:
        """The reverse of ``unguarded``."""
        return self._switch() if self.withheld and not self._is_guarded else self

    def _switch(self) -> Claims:
        view = self._view(self.author, self.before)
        for name in ("_whole", "_store", "_cache", "_retracted_at", "_is_guarded"):
            setattr(view, name, getattr(self._whole._twin, name))  # noqa: SLF001 - the original of this object
        return view

    @property
    def has_foreign(self) -> bool:
        """Whether the log has attestations that are not indexed here: of third-party types, or malformed."""
        counts = self.store.counts()
        return counts.others + counts.unreadable > 0

    def is_absent(self, statement: bytes) -> bool:
        """Return whether an id that is not in the store is certainly not in the log either."""
        return self.store.is_foreign(statement) is False or not self.has_foreign

    @property
    def store(self) -> ClaimStore:
        """The claim store, after flushing the buffered batch."""
        if not self._whole._is_flushed:  # noqa: SLF001 - the original of this object
            self._whole.flush()
        return self._store

    @property
    def queries(self) -> ClaimQueries:
        """The store's queries. They are complete for the authors of this view, and may return others' entries too."""
        store = self.store
        if not store.searches_index and not self._is_guarded:
            return store
        if self.author is not None:
            authors = Authors(frozenset([self.author]))
        elif self._needed_authors is not None:
            authors = Authors(self._needed_authors)
        elif self._publishers is not None:
            authors = Authors(frozenset(self._publishers), has_members=True)
        else:
            return store
        return cast("SearchingStore", store).narrow(authors)

    @property
    def cache(self) -> ResultCache:
        """The cache of ``cached`` functions, after flushing the buffered batch."""
        if not self._whole._is_flushed:  # noqa: SLF001 - the original of this object
            self._whole.flush()
        return self._cache

    @property
    def registry(self) -> Registry:
        """The publishers' names and key sets at the end of the log."""
        queries = self.cache.queries
        if not self.records_registry:
            queries.add(WHOLE_LOG)
        return self._registry

    # --- views (Q6, Q14) ------------------------------------------------------------------------

    def effective(self) -> Claims:
        """Return this view without the attestations that their authors withdrew as errors, or disowned."""
        if self._is_effective:
            return self
        view = self._view(self.author, self.before)
        view._is_effective = True  # noqa: SLF001 - a copy of this object
        return view

    @property
    def identity(self) -> Hashable:
        """A value that is equal only for views of the same attestations."""
        publishers = None if self._publishers is None else tuple(self._publishers.items())
        return self.author, self.before, self._is_effective, publishers, self.examiners, self._needed_authors

    @property
    def logged(self) -> Claims:
        """The same view, including attestations that were withdrawn as errors or disowned."""
        has_all_members = self.author is None and self._needed_authors is None
        if has_all_members and self.before is None and self._publishers == {} and not self.examiners:
            return self._whole
        view = self._view(self.author, self.before)
        view._is_effective = False  # noqa: SLF001 - a copy of this object
        view._needed_authors = self._needed_authors  # noqa: SLF001 - a copy of this object
        return view

    def by(self, author: str | None, before: int | None = None) -> Claims:
        """Return a view of one author's attestations (None: all authors') logged before index ``before``.

        The result never reaches further into the log than this view does.
        """
        limits = [limit for limit in (before, self.before) if limit is not None]
        return self._view(author, min(limits, default=None))

    @property
    def everyone(self) -> Claims:
        """The same view of the attestations, widened to all members and included publishers, and to the log's end."""
        return self._view(None, None)

    @property
    def with_publishers(self) -> Claims:
        """The same view, including every publisher. No verdict on another author may depend on it."""
        view = self._view(self.author, self.before)
        view._publishers = None  # noqa: SLF001 - a copy of this object
        return view

    def trusting(self, authors: Iterable[str]) -> Claims:
        """Return this view, in which the publishers among these authors count like members."""
        view = self._view(self.author, self.before)
        if self._publishers is not None:
            added = dict.fromkeys(filter(sponsor_of, authors))
            view._publishers = {**self._publishers, **added}  # noqa: SLF001 - a copy of this object
        return view

    def for_authors(self, authors: Iterable[str]) -> Claims:
        """Return this view for a caller that discards the attestations of all but these authors.

        A store that searches the log then does not look for the others', so a rival's flood costs nothing, and a
        rival's withheld entry is no obstacle. Their attestations may still be returned. Of the views that are made
        from the result, only ``logged`` stays narrow.
        """
        if not (self._store.searches_index or self._is_guarded) or self.before is not None:
            return self
        view = self._view(self.author, None)
        view._needed_authors = frozenset(authors)  # noqa: SLF001 - a copy of this object
        return view

    def with_examiners(self, authors: Collection[str]) -> Claims:
        """Return this view for a reader who trusts the results of these members and publishers (disputes.md, DS4)."""
        view = self.trusting(authors)
        view.examiners = self.examiners.union(authors)
        return view

    def is_examiner(self, claim: Claim[Predicate]) -> bool:
        """Return whether the reader trusts an attestation's author, or that author was a validator at the time."""
        if claim.author in self.examiners or (claim.author, claim.index) in self.proved_validators:
            return True
        return bool(self.epoch_history) and claim.author in epoch_at(self.epoch_history, claim.index).voting.validators

    def citing(self, claim: Claim[Predicate]) -> Claims:
        """Return this view, including the publishers whose envelopes an attestation cites."""
        if not self.store.has_publishers:
            return self
        cited = [mention.digest for mention in list_mentions(claim.predicate) if mention.algorithm == STATEMENT]
        found = (self.store.attribution(index) for identifier in cited for index in self.store.named(identifier))
        return self.trusting(by.author for by in found if by is not None and by.envelope in cited)

    def select(self, indices: Iterable[int], cited: bytes = b"") -> Iterator[int]:
        """Yield the stored attestations of members and included publishers, and the one in the envelope ``cited``."""
        for index in indices:
            by = self._store.attribution(index)
            if by is None or by.envelope == cited or self.includes(by.author, index):
                yield index

    def includes(self, author: str, index: int = 0) -> bool:
        """Return whether an author is a member, or a publisher whose attestation at ``index`` queries return."""
        if self._publishers is None or author == self.author or sponsor_of(author) is None:
            return True
        limit = self._publishers.get(author, 0)
        return limit is None or index < limit

    def _view(self, author: str | None, before: int | None) -> Claims:
        view = object.__new__(type(self))
        vars(view).update(vars(self))
        view.author, view.before = author, before
        view._needed_authors = None
        if self._publishers is not None and self.author and author != self.author and sponsor_of(self.author):
            view._publishers = {self.author: self.before, **self._publishers}  # a cited publisher, up to the citation
        return view

    def sponsors(self, author: str) -> set[str]:
        """Return every member that admitted a publisher, under any name; none for a member."""
        sponsor = sponsor_of(author)
        if sponsor is None:
            return set()
        record = self.registry.name(author)
        return {sponsor, *(() if record is None else self.registry.sponsors(record.publisher))}

    def counts(self, claim: Claim[Predicate]) -> bool:
        """Return whether an attestation is by this view's author, within its range, and not withdrawn in it."""
        if self.author not in (None, claim.author) or not self._reaches(claim.index):
            return False
        if isinstance(claim.predicate, UnreadableWithdrawal):  # only ``list_unreadable`` and its like return these
            return False
        if claim.disowned_at is not None and isinstance(claim.predicate, Withdrawal):
            return not self._is_effective
        if not self._is_effective:
            return True
        ends = (claim.disowned_at, self.find_retraction(claim)) if self.has_errors or claim.credit else ()
        return not any(index is not None and self._reaches(index) for index in ends) or _is_irrevocable(claim.predicate)

    def find_retraction(self, claim: Claim[Predicate]) -> int | None:
        """Return the log index at which an attestation's author first withdrew it as an error."""
        if not self.store.has_retractions:
            return None
        if (place := (claim.index, claim.id)) not in self._retracted_at:
            whole = self._whole.for_authors([claim.author])
            found = (_list_retractions(whole, key).get(claim.author, ()) for key in claim.withdrawal_keys)
            later = (
                indices[bisect_right(indices, claim.index)]
                for indices in found
                if indices and indices[-1] > claim.index
            )
            self._retracted_at[place] = min(later, default=None)
        return self._retracted_at[place]

    def _reaches(self, index: int) -> bool:
        return self.before is None or index < self.before

    @property
    def has_errors(self) -> bool:
        """Whether this view may hide attestations that their authors withdrew as errors, or disowned."""
        return self._is_effective and (self.store.has_retractions or self._store.has_publishers)

    # --- queries ---

    @property
    def size(self) -> int:
        """The log size at the end of the last height; 0 before the first."""
        last = self.store.last_height()
        return 0 if last is None else last.size

    @property
    def now(self) -> int:
        """The time of the view's last height in ms since 1970, against which deadlines are checked; 0 if none."""
        if self.before is not None:
            return self.time_of(self.before - 1)
        last = self.store.last_height()
        return 0 if last is None else last.time

    def time_of(self, index: int) -> int:
        """Return the time of the height that contains a leaf, in milliseconds since 1970."""
        if self is not self._whole:
            return self._whole.time_of(index)
        first, height = self._near
        if height is None or not first <= index < height.size:
            height = self.store.height_of(index)
            self._near = index, height
        return self.now if height is None else height.time

    def __len__(self) -> int:
        """Count the attestations, except validators' voting rules (V10), index attestations, notices and admissions."""
        apart = (ValidatorRules, SearchIndex, Withholding, Admission, UnreadableWithdrawal)
        store = self.unguarded.store
        return store.counts().statements - sum(1 for kind in apart for _ in store.every(kind.type_uri()))

    @property
    def sealed_entries(self) -> int:
        """The number of sealed commitments."""
        return self.store.counts().sealed

    @property
    def others(self) -> int:
        """The number of attestations of types that no custody rule checks."""
        return self.store.counts().others

    def every[P: Predicate](self, predicate: type[P]) -> Iterator[Claim[P]]:
        """Yield every attestation of one predicate type, in log order."""
        indices = heapq.merge(*map(self._list_every, predicate.type_uris()))
        return cast("Iterator[Claim[P]]", self._read_all(indices))

    def by_id(self, statement: bytes | str | None) -> Claim[Predicate] | None:
        """Return the first attestation with this id."""
        return next(iter(self.entries_of(statement)), None)

    def entries_of(self, statement: bytes | str | None) -> list[Claim[Predicate]]:
        """Return every attestation with this id: any author can log the same statement again.

        An envelope's ID finds the attestation in it, whoever its publisher is.
        """
        if not isinstance(statement, bytes):
            return []
        return list(self._read_all(self.queries.named(statement), cited=statement))

    def at(self, index: int) -> Claim[Predicate] | None:
        """Return the attestation at a log index; None if it is another kind of entry, or outside this view."""
        return next(self._read_all([index]), None) if self.store.has(index) else None

    def stated[P: Predicate](self, predicate: type[P], statement: bytes | str | None) -> Claim[P] | None:
        """Return the first attestation with this id, if it has the given predicate type."""
        found = self.by_id(statement)
        return None if found is None or not isinstance(found.predicate, predicate) else cast("Claim[P]", found)

    def about(self, algorithm: str, digest: bytes) -> list[Claim[Predicate]]:
        """Return the attestations whose subject has this digest, in log order."""
        return self._find((algorithm, digest), (None,), is_subject=True)

    def of[P: Predicate](self, predicate: type[P], algorithm: str, digest: bytes | str | None) -> list[Claim[P]]:
        """Return the attestations of one predicate type whose subject has this digest."""
        if not isinstance(digest, bytes):
            return []
        return self._find((algorithm, digest), predicate.type_uris(), is_subject=True)

    def mentioning[P: Predicate](
        self, predicate: type[P], algorithm: str, digest: bytes | str | None
    ) -> list[Claim[P]]:
        """Return the attestations of one predicate type that refer to this digest, in log order."""
        if not isinstance(digest, bytes):
            return []
        return self._find((algorithm, digest), predicate.type_uris(), is_subject=False)

    def naming(self, algorithm: str, digest: bytes) -> list[Claim[Predicate]]:
        """Return the attestations of any type that refer to this digest, in log order."""
        return self._find((algorithm, digest), (None,), is_subject=False)

    def containing[P: Predicate](self, predicate: type[P], digest: bytes) -> list[Claim[P]]:
        """Return the attestations of one predicate type that have a digest in any field, and possibly others too."""
        if self._store.searches_index:
            return self.of(predicate, ANYWHERE_KEY, digest)
        return list(self.every(predicate))

    def limit(self, find: Callable[..., Iterable[Claim[Any]]], *arguments: Hashable) -> list[Claim[Any]]:
        """Return ``find(self, *arguments)``, some attestations of one work. Only ``LimitedClaims`` omits any."""
        return list(find(self, *arguments))

    def withdrawing(self, claim: Claim[Predicate]) -> list[Claim[Withdrawal]]:
        """Return the withdrawals that name an attestation (Q14), in log order. See also ``list_withdrawals``."""
        own = self.trusting([claim.author]).for_authors([claim.author])
        found = {
            withdrawal.index: withdrawal
            for key in claim.withdrawal_keys
            for withdrawal in (*own.of(Withdrawal, *key), *own.mentioning(Withdrawal, *key))
            if withdrawal.author == claim.author
            and withdrawal.disowned_at is None
            and reaches(withdrawal.predicate, withdrawal.index, claim.index)
            and key in list_targets(withdrawal.predicate, withdrawal.subjects)
        }
        return [found[index] for index in sorted(found)]

    def list_unreadable(self, digests: Iterable[bytes] | None = None) -> list[Claim[UnreadableWithdrawal]]:
        """Return the unreadable withdrawals that are not disowned, or those that name one of these digests (VD10)."""
        if digests is None:
            indices = set(self.queries.every(UnreadableWithdrawal.type_uri()))
        else:
            indices = {index for digest in digests for index in self.queries.about((UNREADABLE_KEY, digest))}
        found = filter(None, map(self.unreadable_at, self.select(filter(self._reaches, sorted(indices)))))
        return [each for each in found if self.author in (None, each.author) and each.disowned_at is None]

    def unreadable_at(self, index: int) -> Claim[UnreadableWithdrawal] | None:
        """Return the unreadable withdrawal at a log index, whoever its author is; None if it is another entry."""
        claim = self.read(index) if self.store.has(index) else None
        is_unreadable = claim is not None and isinstance(claim.predicate, UnreadableWithdrawal)
        return cast("Claim[UnreadableWithdrawal]", claim) if is_unreadable else None

    def is_retracted(self, claim: Claim[Predicate]) -> bool:
        """Return whether an attestation was disowned or withdrawn as an error, so that it no longer counts."""
        index = self.find_retraction(claim) if self.author in (None, claim.author) else None
        return claim.disowned_at is not None or (index is not None and self._reaches(index))

    def find_pin(self, author: str, root: bytes) -> tuple[Claim[Predicate], PinnedBase] | None:
        """Return an author's first run or model with a Hub reference to a content root, and that reference (Q13)."""
        return _find_hub_reference(self, self._whole, author, root)

    def all(self) -> Iterator[Claim[Predicate]]:
        """Yield every attestation in this view, in log order."""
        return self._read_all(self._list_every(None))

    def statement(self, claim: Claim[Predicate]) -> Statement:
        """Return an attestation's complete in-toto statement, including fields that its predicate does not declare."""
        statement = read_entry(self.store.leaf(claim.index))[2]
        return statement if claim.credit is None else unwrap(statement)

    def seals(self) -> Iterator[tuple[str, int, bool]]:
        """Yield what ``ClaimStore.seals`` does, for the members and the included publishers."""
        return (seal for seal in self.store.seals() if self.includes(*seal[:2]))

    def size_at(self, root: bytes | str | None) -> int | None:
        """Return the log size of the height that ended with this root; None if there is none."""
        height = self.store.height_with(root) if isinstance(root, bytes) else None
        return None if height is None else height.size

    def _find(self, key: Digest, types: tuple[str | None, ...], *, is_subject: bool) -> list[Claim[Any]]:
        """Return the attestations of these types that have a digest as a subject, or else that refer to it."""
        find = self.queries.about if is_subject else self._list_mentioning
        indices = find(key, types[0]) if len(types) == 1 else sorted(at for each in types for at in find(key, each))
        if not indices:  # most are searches for objections that nobody has made
            return []
        if len(indices) < COSTLY_READS:
            return list(self._read_all(indices))
        # Views that end at different log indices share one cached list.
        whole = self if self.before is None else self._view(self.author, None).logged
        unread = whole._read_all(indices)  # noqa: SLF001 - the original of this object
        found = self._cache.get((is_subject, key, types, whole.identity), list[Claim[Any]], unread)
        if self.before is None:
            return list(found)
        found = found[: bisect_left(found, self.before, key=lambda claim: claim.index)]
        return list(filter(self.counts, found)) if self.has_errors else found

    def _list_every(self, type_uri: str | None) -> Iterator[int]:
        queries = self.queries
        if self.author and sponsor_of(self.author):
            return queries.every(type_uri, self.author)
        if self._publishers is None or not self.store.has_publishers:
            return queries.every(type_uri)
        return heapq.merge(*(queries.every(type_uri, publisher) for publisher in ("", *self._publishers)))

    def _list_mentioning(self, key: Digest, type_uri: str | None) -> Sequence[int]:
        """Return the attestations that refer to a digest. An included publisher's is cited by either of its IDs."""
        algorithm, digest = key
        queries = self.queries
        if algorithm != STATEMENT or not self._store.has_publishers:
            return queries.mentioning(key, type_uri)
        ids = self._list_ids(digest)
        return sorted({index for each in ids for index in queries.mentioning((STATEMENT, each), type_uri)})

    def _list_ids(self, identifier: bytes) -> set[bytes]:
        """Return an ID together with the other ID of each included publisher's attestation that has it."""
        view = self.everyone
        if view._publishers is not None:  # noqa: SLF001 - a copy of this object
            view = view.for_authors(view._publishers)  # noqa: SLF001 - a copy of this object
        ids = {identifier}
        for index in view.queries.named(identifier):
            by = self._store.attribution(index)
            if by is not None and self.includes(by.author, index):
                ids.update(filter(None, (by.id, by.envelope)))
        return ids

    def _read_all(self, indices: Iterable[int], cited: bytes = b"") -> Iterator[Claim[Predicate]]:
        return filter(self.counts, map(self.read, self.select(filter(self._reaches, indices), cited)))

    def read(self, index: int) -> Claim[Predicate]:
        """Return a stored attestation, whether or not it is in this view."""
        self.cache.reads += 1
        claim = self._decoded.get(index) or self._decode(index)
        if claim.credit is not None and not self.records_registry:
            self._cache.queries.add(WHOLE_LOG)  # a later key set can disown it
        return claim

    def _decode(self, index: int) -> Claim[Predicate]:
        store = self._store
        by: Attribution | None = store.attribution(index)
        if by is not None and by.credit is not None and by.disowned_at is None:
            by = by._replace(disowned_at=self._registry.disowned_at(by.credit.publisher, by.credit.key, index))
        leaf = store.leaf(index)
        claim = read_claim(index, leaf, self.time_of(index), by)
        if len(self._decoded) >= _CLAIMS_CACHED:
            self._decoded.clear()
            self._retracted_at.clear()
        if len(leaf) > _CACHED_LEAF_BYTES_MAX:
            self._large.append(index)
            if len(self._large) > _LARGE_CLAIMS_CACHED:
                self._decoded.pop(self._large.pop(0), None)
        self._decoded[index] = claim
        return claim


@cached
def _list_retractions(claims: Claims, target: Key) -> Mapping[str, Sequence[int]]:
    """Return the log indices of each author's withdrawals of a target as an error."""
    found = defaultdict[str, list[int]](list)
    for withdrawal in map(claims.read, claims.queries.about((RETRACTED_KEY, target[1]), Withdrawal.type_uri())):
        notice = cast("Withdrawal", withdrawal.predicate)
        if (
            notice.reason == "error"
            and withdrawal.disowned_at is None
            and target in list_targets(notice, withdrawal.subjects)
        ):
            found[withdrawal.author].append(withdrawal.index)
    return found


@cached
def _find_hub_reference(
    view: Claims, whole: Claims, author: str, root: bytes
) -> tuple[Claim[Predicate], PinnedBase] | None:
    references = _list_hub_references(whole.with_publishers.for_authors([author]), root).get(author, ())
    return next((found for found in references if view.counts(found[0])), None)


@cached
def _list_hub_references(claims: Claims, root: bytes) -> Mapping[str, list[tuple[Claim[Predicate], PinnedBase]]]:
    """Return each author's runs and models with a Hub reference to a content root, in log order."""
    runs, models = claims.mentioning(TrainingRun, TENSORS, root), claims.mentioning(Model, TENSORS, root)
    bases: list[tuple[Claim[Predicate], Resource | None]] = [(run, run.predicate.parent) for run in runs]
    bases += [(model, base) for model in models for base in model.predicate.base_model]
    found = defaultdict[str, list[tuple[Claim[Predicate], PinnedBase]]](list)
    for claim, base in sorted(bases, key=lambda pair: pair[0].index):
        if (pin := read_pin(base)) is not None and pin.root == root:
            found[claim.author].append((claim, pin))
    return found


def _is_irrevocable(predicate: Predicate) -> bool:
    """Return whether an attestation keeps counting after a withdrawal, because others rely on it (Q14)."""
    is_contract = isinstance(predicate, Rights) and predicate.kind == "agreement"
    return is_contract or isinstance(predicate, EvaluationBar | CompromiseNotice | Withdrawal | Admission)
