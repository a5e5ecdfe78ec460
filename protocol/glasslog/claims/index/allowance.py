"""Give an audit's rules a bounded number of one author's attestations of one work (auditing.md, Allowance).

Attestations that are equal in all that the rules compare form a group, and a few of them stand for the group. Groups
beyond the allowance are left out, and the check that asked for them is told so.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left, bisect_right
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import fields
from itertools import islice
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple, cast

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.claim_store import Digest
from glasslog.claims.index.result_cache import Overflow
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, STATEMENT, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.predicates.usage_terms_and_reports import Rights
from glasslog.predicates.withdrawal import NOT_FOR_CAUSE, Key, Withdrawal, list_targets

ALLOWANCE = 16
"""How many different attestations of one type and one work the rules get from one author."""

_LIMITED = {kind.type_uri() for kind in (Model, Dataset, TrainingRun, TrainingSegment, Release, Rights, Pin)}
_COMPARED: Mapping[type[Predicate], Sequence[str]] = {
    Dataset: ("license", "source_category", "languages", "generated_by", "derived_from", "sources"),
    Release: ("license", "model", "runs"),
}
_LABELS = ("name", "version", "description", "started", "ended")  # all other fields of the other types are compared
_index_of = attrgetter("index")

type _Find = Callable[..., Iterable[Claim[Any]]]


class LimitedClaims(Claims):
    """A view whose answers about one work do not grow with the number of one author's attestations of it."""

    @classmethod
    def over(cls, claims: Claims) -> LimitedClaims:
        """Return the limited form of a view."""
        view = object.__new__(cls)
        vars(view).update(vars(claims))
        return view

    @property
    def identity(self) -> Hashable:
        """See ``Claims``."""
        return super().identity, ALLOWANCE

    @property
    def logged(self) -> Claims:
        """See ``Claims``."""
        view = self.over(self)
        view._is_effective = False  # noqa: SLF001 - a copy of this object
        return view

    def limit(self, find: _Find, *arguments: Hashable) -> list[Claim[Any]]:
        """Return the attestations that stand for ``find(self, *arguments)``, and record each author's overflow."""
        whole = self._whole.with_publishers if self._publishers is None else self._whole.trusting(self._publishers)
        found: list[Claim[Any]] = []
        for author, selections in _select(whole.by(self.author), self._is_effective, find, arguments).items():
            cited_at = None if author == self.author else (self._publishers or {}).get(author)
            end = min((end for end in (self.before, cited_at) if end is not None), default=inf)
            if place := bisect_left(selections, end, key=attrgetter("since")):
                found += selections[place - 1].attestations
                if (overflow := selections[place - 1].overflow) is not None:
                    self.cache.overflows.add(overflow)
        return sorted(filter(self.counts, found), key=_index_of)

    def entries_of(self, statement: bytes | str | None) -> list[Claim[Predicate]]:
        """See ``Claims``. Copies of one statement form one group."""
        if isinstance(statement, bytes) and len(self.store.named(statement)) > ALLOWANCE:
            return self.limit(Claims.entries_of, statement)
        return super().entries_of(statement)

    def withdrawing(self, claim: Claim[Predicate]) -> list[Claim[Withdrawal]]:
        """See ``Claims``. The first and the last stand for all withdrawals with one target and reason."""
        if self.author not in (None, claim.author):
            return []
        return _list_withdrawing(self._whole, claim, inf if self.before is None else self.before)

    def _find(self, key: Digest, types: tuple[str | None, ...], *, is_subject: bool) -> list[Claim[Any]]:
        # Apart from a model's releases, what refers to a work is about another one, such as a fine-tune.
        is_limited = types[0] in _LIMITED if is_subject else types == Release.type_uris() and self._is_model(key)
        if not is_limited:
            return super()._find(key, types, is_subject=is_subject)
        indices = (self.store.about if is_subject else self._list_mentioning)(key, types[0])
        if len(indices) <= ALLOWANCE:
            return list(self._read_all(indices))
        return self.limit(LimitedClaims._find_all, key, types, is_subject)

    def _is_model(self, key: Digest) -> bool:
        cited = self.store.named(key[1])[:1] if key[0] == STATEMENT else ()
        return any(isinstance(self.read(index).predicate, Model) for index in cited)

    @staticmethod
    def _find_all(whole: Claims, key: Digest, types: tuple[str | None, ...], is_subject: bool) -> list[Claim[Any]]:
        return whole._find(key, types, is_subject=is_subject)  # noqa: SLF001 - of the base class


class _Selection(NamedTuple):
    """The attestations that the rules get from one author once the entry at log index ``since`` is logged."""

    since: int
    attestations: tuple[Claim[Predicate], ...]
    overflow: Overflow | None


class _Ranks(NamedTuple):
    """An attestation's place in each order whose first attestation can decide a rule."""

    earliest: float
    latest: float
    collected_last: float
    withdrawn_last: float
    withdrawn_first_for_cause: float


class _Group:
    """Some attestations by log index, with a heap for each of the ``_Ranks``."""

    def __init__(self) -> None:
        self.members = OrderedDict[int, Claim[Predicate]]()
        self.leaders = set[Claim[Predicate]]()
        self._heaps = [list[tuple[float, int]]() for _ in _Ranks._fields]

    def toggle(self, claim: Claim[Predicate], ranks: _Ranks) -> None:
        """Add an attestation, or remove it if it is a member."""
        if self.members.pop(claim.index, None) is None:
            self.members[claim.index] = claim
            for heap, rank in zip(self._heaps, ranks, strict=True):
                heapq.heappush(heap, (rank, claim.index))
        for heap in self._heaps:
            while heap and heap[0][1] not in self.members:
                heapq.heappop(heap)
        self.leaders = {self.members[heap[0][1]] for heap in self._heaps if heap}


@cached
def _select(
    whole: Claims, is_effective: bool, find: _Find, arguments: tuple[Hashable, ...]
) -> Mapping[str, Sequence[_Selection]]:
    """Return each author's selections in log order, so that views of every length share one result."""
    events = defaultdict[str, list[tuple[int, Claim[Predicate]]]](list)
    effective = whole.effective()
    for claim in find(whole, *arguments):
        events[claim.author].append((claim.index, claim))
        if is_effective and not effective.counts(claim):
            end = min(end for end in (claim.disowned_at, whole.find_retraction(claim)) if end is not None)
            events[claim.author].append((max(end, claim.index), claim))
    return {author: list(_list_selections(whole, own)) for author, own in events.items()}


def _list_selections(whole: Claims, events: Sequence[tuple[int, Claim[Predicate]]]) -> Iterator[_Selection]:
    """Yield a selection for each log index at which one of an author's attestations begins or ceases to count."""
    everything, groups = _Group(), OrderedDict[str, _Group]()
    for at, claim in sorted(events, key=lambda event: event[0]):
        key, ranks = _describe(whole, claim), _rank(whole, claim)
        everything.toggle(claim, ranks)
        groups.setdefault(key, _Group()).toggle(claim, ranks)
        if not groups[key].members:
            del groups[key]
        if len(everything.members) <= ALLOWANCE:
            yield _Selection(at, tuple(everything.members.values()), None)
            continue
        remaining = iter(groups.values())
        leaders = everything.leaders.union(*(group.leaders for group in islice(remaining, ALLOWANCE)))
        omitted = next(remaining, None)
        overflow = None if omitted is None else Overflow(next(iter(omitted.members)), claim.author)
        yield _Selection(at, tuple(leaders), overflow)


def _describe(whole: Claims, claim: Claim[Predicate]) -> str:
    """Return a text that is equal for attestations that the rules need not distinguish."""
    stated = claim.predicate
    names = _COMPARED.get(type(stated)) or [each.name for each in fields(stated) if each.name not in _LABELS]
    subjects = claim.digests(RECORDS) if isinstance(stated, Dataset) else [each.digest for each in claim.subjects]
    return repr((subjects, [_describe_field(whole, getattr(stated, name)) for name in names]))


def _describe_field(whole: Claims, value: object) -> object:
    """Replace each citation of a work by its author and digests, because a nightly job cites a new ID each night."""
    if isinstance(value, tuple):
        return [_describe_field(whole, item) for item in cast("tuple[object, ...]", value)]
    if not isinstance(value, Resource) or (identifier := digest_of(value, STATEMENT)) is None:
        return value
    cited = next(map(whole.read, whole.store.named(identifier)), None)
    if cited is None or not isinstance(cited.predicate, Model | Dataset | TrainingRun):
        return value
    digests = {name: digest for name, digest in (value.digest or {}).items() if name != STATEMENT}
    return cited.author, [each.digest for each in cited.subjects], digests, value.uri


def _rank(whole: Claims, claim: Claim[Predicate]) -> _Ranks:
    period = claim.predicate.collected if isinstance(claim.predicate, Dataset) else None
    collected = 0 if period is None or period.end is None else int(period.end.replace("-", ""))
    withdrawals = _list_withdrawing(whole, claim, inf)
    withdrawn = withdrawals[0].index if withdrawals else inf
    for_cause = next((each.index for each in withdrawals if each.predicate.reason not in NOT_FOR_CAUSE), inf)
    return _Ranks(claim.index, -claim.index, -collected, -withdrawn, for_cause)


def _list_withdrawing(whole: Claims, claim: Claim[Predicate], before: float) -> list[Claim[Withdrawal]]:
    own, found = whole.by(claim.author), set[Claim[Withdrawal]]()
    for key in claim.withdrawal_keys:
        for reason, alike in _group_withdrawals(own, key).items():
            start = bisect_right(alike, claim.index, key=_index_of) if reason == "error" else 0
            if start < (end := bisect_left(alike, before, key=_index_of)):
                found |= {alike[start], alike[end - 1]}
    return sorted(found, key=_index_of)


@cached
def _group_withdrawals(own: Claims, target: Key) -> Mapping[str, Sequence[Claim[Withdrawal]]]:
    """Return an author's withdrawals of a target by reason, in log order."""
    found = defaultdict[str, list[Claim[Withdrawal]]](list)
    for each in sorted({*own.of(Withdrawal, *target), *own.mentioning(Withdrawal, *target)}, key=_index_of):
        if each.disowned_at is None and target in list_targets(each.predicate, each.subjects):
            found[each.predicate.reason].append(each)
    return found
