"""List what the two remedies against a stolen key cost: disowning a signing key (PB7), and marking a name (PB2)."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import list_releases
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.withdrawals import identify_weights, list_lasting_causes, list_withdrawals
from glasslog.claims.verdict.objections import name_work
from glasslog.predicates.base import Predicate
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_api.withdraw.veto import name_release
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.lookup import Entry, Lookup
from glasslog_reader.searching.query import Query, split_keys


@dataclass(frozen=True, slots=True)
class Work:
    """One of a publisher's attestations: its log index, its type and a title that is safe to print."""

    index: int
    type: str
    title: str


@dataclass(frozen=True, slots=True)
class LapsedWithdrawal:
    """A withdrawal at log index ``index`` that no longer applies to ``works``.

    ``vetoed`` has the ``SOURCE[@COMMIT]`` of other authors' pins, and the ``AUTHOR/NAME@VERSION`` of their releases,
    that it refused through a work that is now disowned.
    """

    index: int
    reason: str
    since: str
    works: tuple[Work, ...]
    vetoed: tuple[str, ...] = ()


def list_lapsed(lookup: Lookup, publisher: bytes, keys: Collection[bytes], start: int) -> list[LapsedWithdrawal]:
    """Return the withdrawals that lapse because the log now disowns these keys from log index ``start`` on.

    Raises:
        OperatingError: as ``Lookup.search``.
    """

    def is_affected(entry: Entry | Claim[Predicate]) -> bool:
        credit = entry.credit
        return credit is not None and credit.key in keys and entry.index >= start and entry.disowned_at is not None

    author = publisher.hex()
    if not lookup.search(Query(types=_list_uris(Withdrawal), author=author)):
        return []
    entries = lookup.search(Query(author=author))
    after = _make_own_claims(entries)
    before = _make_own_claims([replace(each, disowned_at=None) if is_affected(each) else each for each in entries])

    # A withdrawal lapses if it is disowned, and also if it reached a work only through a disowned attestation (VD2).
    lost: dict[int, list[Work]] = {each.index: [] for each in after.every(Withdrawal) if is_affected(each)}
    for entry in entries:
        earlier, work = before.at(entry.index), after.at(entry.index)
        if earlier is None or work is None or work.disowned_at is not None:
            continue
        remaining = {withdrawal.index for withdrawal in list_withdrawals(after, work)}
        for withdrawal in list_withdrawals(before, earlier):
            if withdrawal.index not in remaining:
                lost.setdefault(withdrawal.index, []).append(_describe(after, work))
    vetoed = _list_vetoed(lookup, author, before, [entry for entry in entries if is_affected(entry)])
    return [
        LapsedWithdrawal(
            each.index,
            each.predicate.reason,
            each.predicate.since,
            tuple(lost.get(each.index, ())),
            tuple(dict.fromkeys(address for index, address in vetoed if index == each.index)),
        )
        for each in after.every(Withdrawal)
        if each.index in lost or any(index == each.index for index, _ in vetoed)
    ]


def _list_vetoed(lookup: Lookup, author: str, before: Claims, disowned: Sequence[Entry]) -> list[tuple[int, str]]:
    """Return others' pins and releases that were refused through disowned works, each after the withdrawal's index."""
    indices, names = {entry.index for entry in disowned}, {entry.author for entry in disowned}
    subjects, anywhere = split_keys([entry.weights for entry in disowned if entry.weights is not None])
    kinds = (Model, Pin, Release)
    found = [*lookup.find(subjects, types=kinds, subjects_only=True), *lookup.find(anywhere, types=kinds)]
    entries = [entry for entry in found if entry.author_key != author and entry.disowned_at is None]
    others = _make_own_claims(entries)
    vetoed = [(pin.predicate.address, identify_weights(pin)) for pin in others.every(Pin)]
    vetoed += [(name_release(released), identify_weights(released.model)) for released in list_releases(others)]
    return [
        (cause.withdrawal.index, address)
        for address, weights in vetoed
        for cause in list_lasting_causes(before, weights, names)
        if cause.work.index in indices
    ]


def list_releases_since(lookup: Lookup, name: str, start: int) -> list[Work]:
    """Return the releases that were signed under a name from log index ``start`` on.

    These are the ones that the next admission refuses if it marks the name from ``start`` (VD3).

    Raises:
        OperatingError: as ``Lookup.search``.
    """
    claims = _make_own_claims(lookup.search(Query(types=_list_uris(Model, Release), author=name)))
    return [
        _describe(claims, release)
        for release in claims.every(Release)
        if release.credit is not None and release.credit.name == name and release.index >= start
    ]


def _make_own_claims(entries: Sequence[Entry]) -> Claims:
    return make_claims(entries).with_publishers


def _list_uris(*kinds: type[Predicate]) -> frozenset[str]:
    return frozenset(uri for kind in kinds for uri in kind.type_uris())


def _describe(claims: Claims, work: Claim[Predicate]) -> Work:
    return Work(work.index, work.predicate.NAME, name_work(claims, work))
