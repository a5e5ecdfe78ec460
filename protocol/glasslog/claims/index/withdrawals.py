"""Decide whether a release, a model, a pin or a source is withdrawn (verdict.md, VD2). Every reader asks this module.

``Claims.withdrawing`` finds the withdrawals that name one attestation (Q14). This module adds those that reach it from
other attestations, so that withdrawn weights do not stay valid under a second name or in a second form.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple, cast

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.claim_store import Digest
from glasslog.claims.index.file_listing import NO_DOWNLOAD, LocalFiles
from glasslog.claims.index.logged_releases import LoggedRelease, list_releases_of, may_have_same_files, pair_release
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_identity import WEIGHTS_KEY, WEIGHTS_ROOT_KEY, Weights
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import NOT_FOR_CAUSE, Withdrawal

_IDENTITIES_CACHED = 16  # one verdict asks dozens of times about each model in its lineage

type Contents = Claim[Model | Pin]
"""An attestation that lists a model's files."""
type _Sharing = tuple[Claim[Predicate], Weights | None]


class Cause(NamedTuple):
    """A withdrawal for cause that reaches some weights.

    Attributes:
        withdrawal: The withdrawal.
        work: The pin, model attestation or release that it names.
        is_lifted: Whether its author has since overridden it with a pin of these files.
    """

    withdrawal: Claim[Withdrawal]
    work: Claim[Predicate]
    is_lifted: bool


def is_for_cause(withdrawal: Claim[Withdrawal]) -> bool:
    """Return whether a withdrawal objects to the weights or data, and not only to one attestation of them."""
    return withdrawal.predicate.reason not in NOT_FOR_CAUSE


def stands(claims: Claims, result: Claim[Predicate]) -> bool:
    """Return whether an author still stands by a test result or a pin. A withdrawal of it for any reason ends that."""
    return result.disowned_at is None and not claims.withdrawing(result)


def identify_weights(work: Contents, local: LocalFiles = NO_DOWNLOAD) -> Weights:
    """Return the identity of an attestation's weights, or of a download of them."""
    if local is NO_DOWNLOAD:
        return _identify_logged_weights(work)
    return Weights.of(work.predicate, work.subjects, local)


@lru_cache(_IDENTITIES_CACHED)
def _identify_logged_weights(work: Contents) -> Weights:
    return Weights.of(work.predicate, work.subjects)


def list_attestations(claims: Claims, weights: Weights) -> list[Claim[Predicate]]:
    """Return the pins, model attestations and releases whose withdrawal for cause would reach some weights (VD7).

    They are those of the authors in a view, in log order, and include withdrawn ones but no disowned ones.
    """
    return _select_reaching(_find_sharing, claims.logged, weights)


def list_sharing(claims: Claims, weights: Iterable[Weights]) -> list[Claim[Predicate]]:
    """Return the pins, model attestations and releases that share a key with some weights, in log order.

    These are all that a withdrawal of those weights can reach. Withdrawn ones are included, but no disowned ones.
    """
    view = claims.logged
    keys = {key for each in weights for key in _list_keys(view, each)}
    found = {work.index: work for key in sorted(keys) for work, _ in _find_sharing(view, key)}
    return [found[index] for index in sorted(found)]


def _list_keys(view: Claims, weights: Weights) -> list[Digest]:
    """Return ``Weights.keys`` as the keys of a claim store."""
    root_kind = WEIGHTS_ROOT_KEY if view.store.searches_index else WEIGHTS_KEY
    roots = [(root_kind, root) for root in weights.roots - weights.file_keys]
    files = [(WEIGHTS_KEY, file) for file in weights.file_keys]
    return roots + files


def _select_reaching(
    find: Callable[[Claims, Digest], Sequence[_Sharing]], view: Claims, weights: Weights
) -> list[Claim[Predicate]]:
    found = {
        work.index: work
        for key in _list_keys(view, weights)
        for work, listed in find(view, key)
        if (key[1] in weights.roots if listed is None else listed.reaches(weights))
    }
    return [found[index] for index in sorted(found)]


def list_causes(claims: Claims, weights: Weights) -> list[Cause]:
    """Return every withdrawal for cause that reaches some weights, by the authors in a view."""
    view = claims.logged
    return [
        Cause(withdrawal, work, _is_lifted(view.by(work.author), withdrawal, work, weights))
        for work in _select_reaching(_find_withdrawn_for_cause, view, weights)
        for withdrawal in filter(is_for_cause, view.withdrawing(work))
    ]


@cached
def _find_withdrawn(view: Claims, key: Digest) -> Sequence[_Sharing]:
    if view.before is None:
        return [(work, listed) for work, listed in _find_sharing(view, key) if view.withdrawing(work)]
    return [  # views that end at different log indices share one cached list
        (work, listed)
        for work, listed in _find_withdrawn(view.everyone.by(view.author), key)
        if view.counts(work) and view.withdrawing(work)
        if listed is None or not isinstance(work.predicate, Release) or pair_release(view, cast("Claim[Release]", work))
    ]


@cached
def _find_withdrawn_for_cause(view: Claims, key: Digest) -> Sequence[_Sharing]:
    return [each for each in _find_withdrawn(view, key) if any(map(is_for_cause, view.withdrawing(each[0])))]


def list_lasting_causes(claims: Claims, weights: Weights, authors: Collection[str]) -> list[Cause]:
    """Return these authors' withdrawals for cause that reach some weights, and that they have not overridden."""
    causes = list_causes(claims.everyone.trusting(authors).for_authors(authors), weights)
    return [cause for cause in causes if cause.work.author in authors and not cause.is_lifted]


@cached
def _find_sharing(view: Claims, key: Digest) -> Sequence[_Sharing]:
    """Return what one of ``Weights.keys`` finds, each with its weights; with None for a release of that root."""
    found: list[_Sharing] = [(release, None) for release in view.of(Release, TENSORS, key[1])]
    found += ((pin, identify_weights(pin)) for pin in view.of(Pin, *key))
    for model in view.of(Model, *key):
        weights = identify_weights(model)
        found += [(model, weights), *((released.release, weights) for released in list_releases_of(view, model))]
    return [(work, listed) for work, listed in found if work.disowned_at is None]


@cached
def _find_overrides(own: Claims, key: Digest) -> Sequence[Claim[Pin]]:
    return [pin for pin in own.of(Pin, *key) if pin.predicate.overrides and not own.is_retracted(pin)]


def _is_lifted(own: Claims, withdrawal: Claim[Withdrawal], work: Claim[Predicate], weights: Weights) -> bool:
    """Return whether a pin of these files overrides a withdrawal of ``work``.

    A later pin is not enough: it may have been prepared before the withdrawal was logged. ``overrides`` names only one
    withdrawal, so it also stands for the earlier ones, which the pinner must have seen with that one.
    """
    for pin in {pin.index: pin for key in _list_keys(own, weights) for pin in _find_overrides(own, key)}.values():
        named = own.entries_of(digest_of(pin.predicate.overrides, STATEMENT))
        if any(isinstance(each.predicate, Withdrawal) and withdrawal.index <= each.index < pin.index for each in named):
            # One withdrawal can name pins of different weights, and an override accepts only those that it pins.
            pinned = identify_weights(pin)
            if pinned.accepts(weights, identify_work(own, work)) and work in list_attestations(own, pinned):
                return True
    return False


def identify_work(own: Claims, work: Claim[Predicate]) -> Weights:
    """Return the weights of a pin or a model attestation, or of the model attestation that a release cites."""
    if not isinstance(work.predicate, Release):
        return identify_weights(cast("Contents", work))
    released = pair_release(own, cast("Claim[Release]", work))
    return Weights(frozenset()) if released is None else identify_weights(released.model)


def list_withdrawals(
    claims: Claims, work: Claim[Predicate], local: LocalFiles = NO_DOWNLOAD
) -> list[Claim[Withdrawal]]:
    """Return the withdrawals that end the author's endorsement of an attestation, in log order.

    ``local`` is a download of it. A withdrawn variant that is not there does not affect the others.
    """
    own = claims.by(work.author).logged  # nobody can withdraw what another author attested
    found = own.withdrawing(work)
    if isinstance(work.predicate, Model | Pin):
        causes = list_causes(own, identify_weights(cast("Contents", work), local))
        found += (cause.withdrawal for cause in causes if _ends(cause, work))
    elif isinstance(work.predicate, Release) and (released := pair_release(own, cast("Claim[Release]", work))):
        found += list_withdrawals(own, released.model, local)
        found += _list_for_files(own, released)
    elif isinstance(work.predicate, Dataset):
        for root in work.digests(RECORDS):
            found += _list_for_records(own, root)
    return _in_log_order(found)


@cached
def _list_for_records(own: Claims, root: bytes) -> Sequence[Claim[Withdrawal]]:
    """Return an author's withdrawals for cause of any of its attestations of a records root."""
    found: list[Claim[Withdrawal]] = []
    for dataset in own.of(Dataset, RECORDS, root):
        if dataset.disowned_at is None:
            found += filter(is_for_cause, own.withdrawing(dataset))
    return _in_log_order(found)


@cached
def index_withdrawals(claims: Claims, work: Claim[Predicate]) -> frozenset[int]:
    """Return the log indices of ``list_withdrawals``, for callers that ask about each of many withdrawals."""
    return frozenset(withdrawal.index for withdrawal in list_withdrawals(claims, work))


def list_all_withdrawals(claims: Claims, works: Iterable[Claim[Predicate]]) -> list[Claim[Withdrawal]]:
    """Return the union of ``list_withdrawals`` for some attestations. An author's equal weights count once."""
    found, examined = list[Claim[Withdrawal]](), set[str]()
    for work in works:
        if isinstance(work.predicate, Model):
            if (weights := repr((work.author, identify_weights(cast("Contents", work))))) in examined:
                found += claims.by(work.author).logged.withdrawing(work)
                continue
            examined.add(weights)
        found += list_withdrawals(claims, work)
    return _in_log_order(found)


def _ends(cause: Cause, work: Claim[Predicate]) -> bool:
    """Return whether a withdrawal of the same weights ends one of its author's pins or model attestations."""
    withdrawn = cause.work.predicate
    if isinstance(work.predicate, Pin):
        # An override is a new pin. The pins that the withdrawal of a pin ended stay withdrawn.
        return not cause.is_lifted or (isinstance(withdrawn, Pin) and work.index < cause.withdrawal.index)
    # The withdrawal of a model attestation is final for releases. That of a release concerns only its files.
    return isinstance(withdrawn, Model) or (isinstance(withdrawn, Pin) and not cause.is_lifted)


def list_source_withdrawals(claims: Claims, cited: Iterable[Claim[Predicate]]) -> list[Claim[Withdrawal]]:
    """Return the withdrawals of the attestations that a lineage cites for one source, and of their releases."""
    found: list[Claim[Withdrawal]] = []
    for source in cited:
        found += list_withdrawals(claims, source)
        if isinstance(source.predicate, Model):
            found += _list_for_source_releases(claims, cast("Claim[Model]", source))
    return _in_log_order(found)


def list_related_withdrawals(claims: Claims, model: Claim[Model]) -> list[Claim[Withdrawal]]:
    """Return the withdrawals for cause that name any of the author's releases of a model's weights."""
    own = claims.by(model.author).logged
    found = (each for other in _list_withdrawn_releases(own, model) for each in own.withdrawing(other.release))
    return _in_log_order(filter(is_for_cause, found))


def _list_withdrawn_releases(own: Claims, model: Claim[Model]) -> Sequence[LoggedRelease]:
    """Return the author's withdrawn releases of a model's weights, under any name, except disowned ones."""
    withdrawn = _select_reaching(_find_withdrawn, own, identify_weights(model))
    releases = (work for work in withdrawn if isinstance(work.predicate, Release))
    return [released for release in releases if (released := pair_release(own, cast("Claim[Release]", release)))]


def _list_for_files(own: Claims, released: LoggedRelease) -> Iterator[Claim[Withdrawal]]:
    """Yield the withdrawals of other releases of the same files that also apply to this release."""
    for other in _list_withdrawn_releases(own, released.model):
        if not may_have_same_files(other.model, released.model):
            continue
        # Adding an evaluation logs a version's release again. Withdrawing either entry retires the version.
        is_same_version = other.model.id == released.model.id and other.name_and_version == released.name_and_version
        for withdrawal in own.withdrawing(other.release):
            retires_version = is_same_version and withdrawal.predicate.reason != "error"
            # A release after the withdrawal is the author's decision to endorse the files again.
            condemns_files = is_for_cause(withdrawal) and released.release.index < withdrawal.index
            if retires_version or condemns_files:
                yield withdrawal


@cached
def _list_for_source_releases(claims: Claims, model: Claim[Model]) -> Sequence[Claim[Withdrawal]]:
    """Return the withdrawals of a cited model attestation's releases, and of its author's others of these weights."""
    citing = [released.release for released in list_releases_of(claims, model) if released.release.disowned_at is None]
    found = [withdrawal for release in citing for withdrawal in list_withdrawals(claims, release)]

    # A derived model inherits the weights, whichever release they came in. Only a later release endorses them again.
    endorsed_at = max((release.index for release in citing), default=-1)
    return found + [each for each in list_related_withdrawals(claims, model) if each.index > endorsed_at]


def _in_log_order(withdrawals: Iterable[Claim[Withdrawal]]) -> list[Claim[Withdrawal]]:
    by_index = {withdrawal.index: withdrawal for withdrawal in withdrawals}
    return [by_index[index] for index in sorted(by_index)]
