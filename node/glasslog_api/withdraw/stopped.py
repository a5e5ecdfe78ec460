"""List the pins and releases that a withdrawal applies to, whoever logged them (verdict.md, VD2 and VD7)."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order
from glasslog.claims.index.logged_releases import LoggedRelease, list_releases_of, pair_release
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import (
    Contents,
    identify_weights,
    is_for_cause,
    list_sharing,
    list_withdrawals,
)
from glasslog.claims.lineage.lineage_parts import group_cited, list_parts
from glasslog.claims.verdict.withdrawal_checks import check_other_authors
from glasslog.predicates.base import Predicate
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_api.publish.author_search import AuthorSearch
from glasslog_api.withdraw.veto import PinCopy, name_release
from glasslog_reader.searching.log_entry import Entry, select
from glasslog_reader.searching.query import split_keys


@dataclass(frozen=True, slots=True)
class Stopped:
    """The pins and releases that a withdrawal by ``author`` applies to."""

    author: str
    pins: Sequence[Claim[Pin]]
    releases: Sequence[LoggedRelease]

    @property
    def contents(self) -> list[Contents]:
        """The attestations that list their files."""
        return [*self.pins, *(released.model for released in self.releases)]

    @property
    def addresses(self) -> tuple[str, ...]:
        """Each pinned ``SOURCE[@COMMIT]``."""
        return tuple(dict.fromkeys(pin.predicate.address for pin in self.pins))

    @property
    def titles(self) -> tuple[str, ...]:
        """Each ``NAME@VERSION``, after its author unless that is the one who withdraws."""
        titles = (
            "@".join(each.name_and_version) if each.author == self.author else name_release(each)
            for each in self.releases
        )
        return tuple(dict.fromkeys(titles))


def find_stopped(
    search: AuthorSearch,
    own: Claims,
    withdrawal: Claim[Withdrawal],
    named: Sequence[Contents],
    vetoed: Sequence[PinCopy] = (),
) -> Stopped:
    """Return what a withdrawal applies to.

    Args:
        search: The log.
        own: The author's view of the log, as it is once the withdrawal and its copies are logged.
        withdrawal: The withdrawal.
        named: The pins that it names, or the model attestations of the releases that it names.
        vetoed: The copies of what it vetoes. Their originals are listed in their place.
    """
    author = search.own.author
    weights = [identify_weights(work) for work in named]
    originals = [copy.original for copy in vetoed]
    pins = [each for each in originals if not isinstance(each, LoggedRelease)]
    releases = [each for each in originals if isinstance(each, LoggedRelease)]

    copies = {copy.id for copy in vetoed}
    for work in list_related(own, named):
        if work.id in copies or withdrawal not in list_withdrawals(own, work):
            continue
        if isinstance(work.predicate, Pin):
            pins.append(cast("Claim[Pin]", work))
        elif (released := as_release(own, work)) is not None:
            releases.append(released)

    # Only a withdrawal for cause concerns other authors.
    entries = _find_others(search, weights) if is_for_cause(withdrawal) else []
    others, other_pins = search.read(entries, Pin)

    def is_refused(work: Claim[Predicate], contents: Contents) -> bool:
        # This is the verdict's own step for a reader who accepts the author who withdraws.
        objections = check_other_authors(own.everyone, work, identify_weights(contents), [author])
        is_reached = any(withdrawal.index in objection.indices for objection in objections)
        return is_reached and work.disowned_at is None and not list_withdrawals(others, work)

    pins += (pin for pin in other_pins if is_refused(pin, pin))
    other_releases = _list_releases(others, entries)
    for each in other_releases:
        if is_refused(each.release, each.model) and not _cites(others, each.model, named):
            releases.append(each)
    return Stopped(author, in_log_order(pins), releases)


def _cites(claims: Claims, model: Claim[Model], named: Sequence[Contents]) -> bool:
    """Return whether a model contains withdrawn weights and cites them, as a pipeline does with a component.

    It is then a dependent, which every reader refuses, and not only those who accept the author who withdraws.
    """
    if model.weights is None or any(work.weights == model.weights for work in named):
        return False
    cited = group_cited(list_parts(claims.effective().by(model.author), Model, model.weights))
    return any((work.weights, work.author) in cited for work in named if isinstance(work.predicate, Model))


def list_related(own: Claims, named: Sequence[Contents]) -> list[Claim[Predicate]]:
    """Return some of an author's pins or model attestations, their releases, and all with related weights."""
    found: list[Claim[Predicate]] = [*named, *list_sharing(own, map(identify_weights, named))]
    for work in named:
        if isinstance(work.predicate, Model):
            found += (each.release for each in list_releases_of(own, cast("Claim[Model]", work)))
    by_index = {work.index: work for work in found}
    return [by_index[index] for index in sorted(by_index)]


def as_release(claims: Claims, work: Claim[Predicate]) -> LoggedRelease | None:
    """Return a release with its model attestation; None for any other attestation."""
    if not isinstance(work.predicate, Release):
        return None
    return pair_release(claims, cast("Claim[Release]", work))


def _find_others(search: AuthorSearch, weights: Collection[Weights]) -> list[Entry]:
    """Return the other authors' pins and model attestations that may have these weights."""
    subjects, anywhere = split_keys(weights)
    found = [*search.find(subjects, Model, Pin, subjects_only=True), *search.find(anywhere, Model, Pin)]
    return [entry for entry in found if entry.author_key != search.own.key]


def _list_releases(claims: Claims, entries: Sequence[Entry]) -> list[LoggedRelease]:
    """Return the releases of the model attestations among some entries, in log order."""
    found = dict[int, LoggedRelease]()
    for entry, _ in select(entries, Model):
        for released in list_releases_of(claims, cast("Claim[Model]", claims.read(entry.index))):
            found[released.release.index] = released
    return [found[index] for index in sorted(found)]
