"""List the pins and releases that a withdrawal applies to, whoever logged them (verdict.md, VD2 and VD7)."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order
from glasslog.claims.index.logged_releases import LoggedRelease, list_releases
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import Contents, identify_weights, list_lasting_causes, list_withdrawals
from glasslog.predicates.base import Predicate
from glasslog.predicates.pin import Pin
from glasslog_api.publish.author_search import AuthorSearch, is_search_limit
from glasslog_api.withdraw.veto import PinCopy, name_release
from glasslog_host.errors import OperatingError
from glasslog_reader._entry_claims import make_claims
from glasslog_reader._weights_search import KINDS, complete_weights, split_keys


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
    search: AuthorSearch, own: Claims, index: int, objected: Collection[Weights], vetoed: Sequence[PinCopy] = ()
) -> Stopped:
    """Return what the withdrawal at a log index applies to.

    Args:
        search: The log.
        own: The author's attestations of the same weights, as they are once the withdrawal and its copies are logged.
        index: The withdrawal's log index.
        objected: The weights that it names; none unless it is for cause, because only then does it concern others.
        vetoed: The copies of what it vetoes. Their originals are listed in their place.
    """
    author, others = search.own.author, _find_others(search, objected)

    def is_withdrawn(work: Claim[Predicate]) -> bool:
        return any(withdrawal.index == index for withdrawal in list_withdrawals(own, work))

    def is_refused(work: Claim[Predicate], contents: Contents) -> bool:
        causes = list_lasting_causes(own, identify_weights(contents), [author])
        is_reached = any(cause.withdrawal.index == index for cause in causes)
        return is_reached and work.disowned_at is None and not list_withdrawals(others, work)

    copies, originals = {copy.id for copy in vetoed}, [copy.original for copy in vetoed]
    pins = [each for each in originals if not isinstance(each, LoggedRelease)]
    pins += (pin for pin in own.every(Pin) if pin.id not in copies and is_withdrawn(pin))
    pins += (pin for pin in others.every(Pin) if is_refused(pin, pin))
    releases = [each for each in originals if isinstance(each, LoggedRelease)]
    releases += (each for each in list_releases(own) if is_withdrawn(each.release))
    releases += (each for each in list_releases(others) if is_refused(each.release, each.model))
    return Stopped(author, in_log_order(pins), releases)


def _find_others(search: AuthorSearch, weights: Collection[Weights]) -> Claims:
    """Return the other authors' attestations that may have these weights, with their withdrawals."""
    subjects, anywhere = split_keys(weights)
    found = [*search.find(subjects, *KINDS, subjects_only=True), *search.find(anywhere, *KINDS)]
    entries = [entry for entry in found if entry.author_key != search.own.key]
    try:
        entries = complete_weights(search.lookup, entries)
    except OperatingError as error:
        if not is_search_limit(error):
            raise
        search.is_complete = False
    return make_claims(entries).with_publishers.logged
