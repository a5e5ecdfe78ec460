"""Decide whether a release, a model, a pin or a source is withdrawn (verdict.md, VD2). Every reader asks this module.

``Claims.withdrawing`` finds the withdrawals that name one attestation (Q14). This module adds those that reach it from
other attestations, so that withdrawn weights do not stay valid under a second name.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import cast

from glasslog.claims import logged_pins
from glasslog.claims.attestation_index import Claims
from glasslog.claims.logged_releases import (
    LoggedRelease,
    have_same_files,
    list_releases_of,
    list_same_weights,
    pair_release,
)
from glasslog.claims.typed_attestation import Claim
from glasslog.predicates.base import Predicate
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import NOT_FOR_CAUSE, Withdrawal


def is_for_cause(withdrawal: Claim[Withdrawal]) -> bool:
    """Return whether a withdrawal objects to the weights or data, and not only to one attestation of them."""
    return withdrawal.predicate.reason not in NOT_FOR_CAUSE


def stands(claims: Claims, result: Claim[Predicate]) -> bool:
    """Return whether an author still stands by a test result or a pin. A withdrawal of it for any reason ends that."""
    return result.disowned_at is None and not claims.withdrawing(result)


def list_withdrawals(claims: Claims, work: Claim[Predicate]) -> list[Claim[Withdrawal]]:
    """Return the withdrawals that end the author's endorsement of an attestation, in log order."""
    own = claims.by(work.author).logged  # nobody can withdraw what another author attested
    found = own.withdrawing(work)
    if isinstance(work.predicate, Model):
        found += _list_for_weights(own, cast("Claim[Model]", work))
    elif isinstance(work.predicate, Release) and (released := pair_release(own, cast("Claim[Release]", work))):
        found += list_withdrawals(own, released.model)
        found += _list_for_files(own, released)
    elif isinstance(work.predicate, Pin):
        # A later pin is the pinner's decision to accept the weights again.
        found += (each for each in _list_for_pins(own, cast("Claim[Pin]", work)) if work.index < each.index)
    return _in_log_order(found)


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
    releases = (released for other in list_same_weights(own, model) for released in list_releases_of(own, other))
    found = (
        each
        for released in releases
        if released.release.disowned_at is None
        for each in own.withdrawing(released.release)
    )
    return _in_log_order(filter(is_for_cause, found))


def list_lasting_withdrawals(claims: Claims, pin: Claim[Pin]) -> list[Claim[Withdrawal]]:
    """Return the pinner's withdrawals for cause of a pin's weights, unless it has pinned them again since (PN4)."""
    own = claims.by(pin.author).logged
    same = logged_pins.list_same_weights(own, pin)
    accepted_at = max((other.index for other in same if stands(own, other)), default=-1)
    return _in_log_order(each for each in _list_for_pins(own, pin) if each.index > accepted_at)


def _list_for_pins(own: Claims, pin: Claim[Pin]) -> Iterator[Claim[Withdrawal]]:
    """Yield the withdrawals for cause of the pinner's pins of the same weights, from any source and commit."""
    for other in logged_pins.list_same_weights(own, pin):
        if other.disowned_at is None:
            yield from filter(is_for_cause, own.withdrawing(other))


def _list_for_weights(own: Claims, model: Claim[Model]) -> Iterator[Claim[Withdrawal]]:
    """Yield the withdrawals for cause of the same weights under any name, whenever they were logged."""
    for other in list_same_weights(own, model):
        if other.disowned_at is None:
            yield from filter(is_for_cause, own.withdrawing(other))


def _list_for_files(own: Claims, released: LoggedRelease) -> Iterator[Claim[Withdrawal]]:
    """Yield the withdrawals of other releases of the same files that also apply to this release."""
    for model in list_same_weights(own, released.model):
        for other in list_releases_of(own, model) if have_same_files(model, released.model) else ():
            if other.release.disowned_at is not None:
                continue
            # Adding an evaluation logs a version's release again. Withdrawing either entry retires the version.
            is_same_version = model.id == released.model.id and other.name_and_version == released.name_and_version
            for withdrawal in own.withdrawing(other.release):
                retires_version = is_same_version and withdrawal.predicate.reason != "error"
                # A release after the withdrawal is the author's decision to endorse the files again.
                condemns_files = is_for_cause(withdrawal) and released.release.index < withdrawal.index
                if retires_version or condemns_files:
                    yield withdrawal


def _list_for_source_releases(claims: Claims, model: Claim[Model]) -> Iterator[Claim[Withdrawal]]:
    """Yield the withdrawals of a cited model attestation's releases, and of its author's others of these weights."""
    citing = [released.release for released in list_releases_of(claims, model) if released.release.disowned_at is None]
    for release in citing:
        yield from list_withdrawals(claims, release)

    # A derived model inherits the weights, whichever release they came in. Only a later release endorses them again.
    endorsed_at = max((release.index for release in citing), default=-1)
    yield from (each for each in list_related_withdrawals(claims, model) if each.index > endorsed_at)


def _in_log_order(withdrawals: Iterable[Claim[Withdrawal]]) -> list[Claim[Withdrawal]]:
    by_index = {withdrawal.index: withdrawal for withdrawal in withdrawals}
    return [by_index[index] for index in sorted(by_index)]
