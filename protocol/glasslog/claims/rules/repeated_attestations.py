"""Check a reference against one author's many attestations of a digest, without reading each of them again.

A rule names the fields that it compares in a *key*. Attestations with equal keys have the same outcome. The groups are
cached under the key function, so it must be the same object in every call.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, TypeAlias

from glasslog.claims.index.attestation_index import Claims, cached, extend_view
from glasslog.claims.index.result_cache import COSTLY_READS
from glasslog.claims.index.typed_attestation import Claim, P
from glasslog.claims.index.weights_attribution import ALGORITHMS, Candidate
from glasslog.claims.rules.rule_engine import KEPT_MAX, Case, Outcome, RuleInstance
from glasslog.predicates.base import Predicate

_Key: TypeAlias = Callable[[Claim[P]], Hashable]
_Groups: TypeAlias = Mapping[Hashable, Sequence[Claim[P]]]


def check_each(
    case: Case, source: Candidate[P], key: _Key[P], check: Callable[[Claim[P]], RuleInstance | None]
) -> list[RuleInstance]:
    """Return the outcome for each attestation, in log order. Those that no result could list are only counted."""
    # An assessment removes duplicate instances, so it needs each of them.
    if case.scope is not None or len(source.attestations) == 1:
        return list(filter(None, map(check, source.attestations)))
    listed, counted = list[Claim[P]](), list[RuleInstance]()
    for group, count in _list_groups(source, key):
        if (instance := check(group[0])) is not None:
            listed_count = min(count, KEPT_MAX) if instance.outcome in (Outcome.FAIL, Outcome.UNABLE) else 1
            listed += group[:listed_count]
            if count > listed_count:
                counted.append(replace(instance, count=count - listed_count))
    return [*filter(None, map(check, sorted(listed, key=_index_of))), *counted]


def select_matching(source: Candidate[P], key: _Key[P], matches: Callable[[Claim[P]], bool]) -> list[Claim[P]]:
    """Return the attestations that meet a condition on their key, in log order."""
    found = (work for group, count in _list_groups(source, key) if matches(group[0]) for work in group[:count])
    return sorted(found, key=_index_of)


def has_key(source: Candidate[P], key: _Key[P], value: Hashable) -> bool:
    """Return whether any of the attestations has this value as its key."""
    group = _find_groups(source, key).get(value)
    return group is not None and group[0].index <= source.attestations[-1].index


def _list_groups(source: Candidate[P], key: _Key[P]) -> Iterator[tuple[Sequence[Claim[P]], int]]:
    """Yield each group, with the number of its leading attestations that are the candidate's."""
    for group in _find_groups(source, key).values():
        if not (count := bisect_right(group, source.attestations[-1].index, key=_index_of)):
            return
        yield group, count


def _find_groups(source: Candidate[P], key: _Key[P]) -> _Groups[P]:
    """Return a candidate's attestations by key. The groups may also have attestations after the candidate's last."""
    works = source.attestations
    if len(works) >= COSTLY_READS:
        kind = next(kind for kind in ALGORITHMS if isinstance(works[0].predicate, kind))
        view = extend_view(source.view, kind, ALGORITHMS[kind], source.digest)
        indices, groups = _group_all(view, kind, source.digest, key)
        if len(works) <= len(indices) and indices[len(works) - 1] == works[-1].index:  # the reference omits none
            return groups
    return _group(works, key)


@cached
def _group_all(own: Claims, kind: type[Predicate], digest: bytes, key: _Key[Any]) -> tuple[Sequence[int], _Groups[Any]]:
    works = own.of(kind, ALGORITHMS[kind], digest)
    return [work.index for work in works], _group(works, key)


def _group(works: Iterable[Claim[P]], key: _Key[P]) -> _Groups[P]:
    groups: dict[Hashable, list[Claim[P]]] = {}
    for work in works:
        groups.setdefault(key(work), []).append(work)
    return groups


def _index_of(claim: Claim[Predicate]) -> int:
    return claim.index
