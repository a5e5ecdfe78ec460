"""Record the queries on which each attestation's results depend (specs/protocol/auditing.md, Large logs).

The rules see the log only through a claim store. A result therefore stands for as long as its queries have the same
answers, whether it comes from an earlier audit or from a worker that had only a part of the log.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from typing import TYPE_CHECKING, NamedTuple, cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.attestation_reader import list_store_keys
from glasslog.claims.index.claim_store import (
    RETRACTED_KEY,
    WHOLE_LOG,
    ClaimStore,
    Digest,
    Height,
    StoredClaim,
    StoreQuery,
)
from glasslog.claims.index.result_cache import CHEAP_RESULTS_MAX, ResultCache
from glasslog.claims.index.typed_attestation import Attribution, Claim
from glasslog.claims.rules.rule_engine import Case
from glasslog.claims.rules.single_pass import Checked, SinglePass
from glasslog.claims.rules.verdicts import list_rules
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS
from glasslog.reconfiguration.epoch_history import EpochHistory

if TYPE_CHECKING:
    from glasslog.audit.report import Report

_ID, _SUBJECT, _MENTION = "id", "subject", "mention"


class RecordedCheck(NamedTuple):
    """An attestation's results, and the queries on which they depend."""

    checked: Checked
    queries: AbstractSet[StoreQuery]


class RecordingStore:
    """A claim store that notes each query in a cache. A method that is not defined here depends on the whole log.

    Each attestation that a check reads is also searched for withdrawals as an error. Those queries are too many to save
    with every result, so ``retraction_queries`` collects them for all checks together, if it is given.
    """

    def __init__(self, store: ClaimStore, cache: ResultCache, retraction_queries: set[StoreQuery] | None) -> None:
        self._store, self._cache, self._retraction_queries = store, cache, retraction_queries
        self.leaf, self.attribution, self.height_of = store.leaf, store.attribution, store.height_of  # never change
        self.has_publishers, self.has_retractions = store.has_publishers, store.has_retractions
        self.searches_index = store.searches_index

    def __getattr__(self, name: str) -> object:
        """Return another attribute of the store."""
        self._cache.queries.add(WHOLE_LOG)
        return getattr(self._store, name)

    def named(self, statement: bytes) -> Sequence[int]:
        """See ``ClaimStore``."""
        self._cache.queries.add((_ID, STATEMENT, statement, None))
        return self._store.named(statement)

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimStore``."""
        noted = self._retraction_queries if digest[0] == RETRACTED_KEY else self._cache.queries
        if noted is not None:
            noted.add((_SUBJECT, *digest, type_uri))
        return self._store.about(digest, type_uri)

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimStore``."""
        self._cache.queries.add((_MENTION, *digest, type_uri))
        return self._store.mentioning(digest, type_uri)

    def height_with(self, root: bytes) -> Height | None:
        """See ``ClaimStore``."""
        if (height := self._store.height_with(root)) is None:
            self._cache.queries.add(WHOLE_LOG)
        return height


class RecordingChecker:
    """Checks the attestations in a store, which must not change meanwhile."""

    def __init__(
        self,
        store: ClaimStore,
        epochs: EpochHistory,
        examiners: frozenset[str],
        retraction_queries: set[StoreQuery] | None = None,
    ) -> None:
        self._cache = ResultCache(CHEAP_RESULTS_MAX)
        recording = cast("ClaimStore", RecordingStore(store, self._cache, retraction_queries))
        self._claims = Claims(recording, cache=self._cache)
        self._claims.epoch_history = epochs
        no_report = cast("Report", None)  # no check of one attestation reads the report
        self._pass = SinglePass(Case(self._claims.with_examiners(examiners).effective(), no_report), list_rules())

    def check(self, index: int) -> RecordedCheck:
        """Check the member's attestation at a log index."""
        self._cache.queries = queries = set[StoreQuery]()
        claim = self._claims.read(index)
        checked = self._pass.check(claim) if self._claims.counts(claim) else Checked(index, (), None)
        return RecordedCheck(checked, queries)


def answer(store: ClaimStore, query: StoreQuery) -> Sequence[int]:
    """Return the log indices that a recorded query finds. It must not be ``WHOLE_LOG``."""
    role, algorithm, digest, type_uri = query
    if role == _ID:
        return store.named(digest)
    return (store.about if role == _SUBJECT else store.mentioning)((algorithm, digest), type_uri)


def list_changes(claims: Claims, added: Iterable[int]) -> Iterator[tuple[int, list[StoreQuery]]]:
    """Yield these new attestations, and those that they may withdraw as errors, each with the queries that find it."""
    store, targets = claims.store, set[bytes]()
    for index in added:
        row = make_row(claims.read(index), b"", store.attribution(index))
        targets.update(digest for algorithm, digest in row.subjects if algorithm == RETRACTED_KEY)
        yield index, _list_queries(row)
    retracted = {index for digest in targets for index in store.named(digest)}
    for algorithm in (TENSORS, RECORDS, HEAD):
        retracted.update(index for digest in targets for index in store.about((algorithm, digest)))
    for index in retracted:
        yield index, _list_queries(make_row(claims.read(index), b"", store.attribution(index)))


def _list_queries(row: StoredClaim) -> list[StoreQuery]:
    envelope = None if row.attribution is None else row.attribution.envelope
    queries: list[StoreQuery] = [(_ID, STATEMENT, each, None) for each in (row.id, envelope) if each is not None]
    for role, keys in ((_SUBJECT, row.subjects), (_MENTION, row.mentions)):
        queries += ((role, *key, type_uri) for key in keys for type_uri in (None, row.type))
    return queries


def make_row(claim: Claim[Predicate], leaf: bytes, by: Attribution | None) -> StoredClaim:
    """Return the row of an attestation that a store has accepted before, without validating it again."""
    keys = list_store_keys(claim.predicate, claim.subjects)
    return StoredClaim(claim.index, leaf, claim.predicate.type_uri(), claim.id, *keys, by)
