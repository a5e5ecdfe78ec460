"""Check a work and its weights for withdrawals (specs/protocol/verdict.md, VD2 and VD10).

``glasslog.claims.index.withdrawals`` finds the withdrawals that apply. This module turns them into objections. It also
notes what a new release of the same weights could otherwise hide: earlier withdrawals, and other licences.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from typing import cast

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.file_listing import NO_DOWNLOAD, LocalFiles
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.unreadable_withdrawals import list_lasting_unreadable, list_own_unreadable
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import (
    Cause,
    Contents,
    identify_weights,
    index_withdrawals,
    list_attestations,
    list_causes,
    list_related_withdrawals,
    list_withdrawals,
    stands,
)
from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Objection
from glasslog.predicates.base import Predicate
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal

_NO_WEIGHTS = Weights(frozenset())


def weights_of(attestation: Claim[Predicate], local: LocalFiles = NO_DOWNLOAD) -> Weights:
    """Return the weights of a model attestation or a pin. Any other attestation, such as a dataset, has none."""
    if isinstance(attestation.predicate, Model | Pin):
        return identify_weights(cast("Contents", attestation), local)
    return _NO_WEIGHTS


def check_withdrawals(
    claims: Claims, work: Claim[Predicate], weights: Weights, local: LocalFiles
) -> Iterator[Objection]:
    """Refuse a work that its author has withdrawn, and name the replacement if there is one."""
    withdrawals = list_withdrawals(claims, work, local)
    if not withdrawals:
        return

    # The causes decide only the wording. Each says through which attestation a withdrawal reaches these weights.
    causes_by_withdrawal: dict[int, list[Cause]] = defaultdict(list)
    for cause in list_causes(claims.by(work.author), weights):
        causes_by_withdrawal[cause.withdrawal.index].append(cause)

    for withdrawal in withdrawals:
        causes = causes_by_withdrawal[withdrawal.index]
        if _is_withdrawn_under_another_name(claims, work, causes):
            yield objections.weights_withdrawn(claims, work, causes[0])
        else:
            yield objections.withdrawn(claims, work, withdrawal)
        yield from note_successor(claims, work, withdrawal)


def _is_withdrawn_under_another_name(claims: Claims, work: Claim[Predicate], causes: Sequence[Cause]) -> bool:
    title = objections.name_work(claims, work)
    if not causes:
        return False
    return all(objections.name_work(claims, cause.work) != title for cause in causes)


def note_successor(claims: Claims, work: Claim[Predicate], withdrawal: Claim[Withdrawal]) -> Iterator[Objection]:
    """Note the replacement that a withdrawal names, if the same author has logged it."""
    replacement = objections.find_successor(claims, withdrawal)
    if replacement is not None:
        yield objections.successor(claims, work, replacement)


def check_unreadable(
    claims: Claims, work: Claim[Predicate], weights: Weights, accepted: Collection[str]
) -> Iterator[Objection]:
    """Report the author's and the accepted authors' withdrawals that cannot be interpreted (VD10)."""
    # The author's own may be final, in a newer format, so it prevents a verdict. A reader can accept another author's.
    for withdrawal in list_own_unreadable(claims, work, weights):
        yield objections.own_unreadable_withdrawal(work, withdrawal)
    for withdrawal in list_lasting_unreadable(claims, [work], weights, accepted):
        yield objections.unreadable_withdrawal(work, withdrawal, is_of_source=False)


def check_other_authors(
    claims: Claims, work: Claim[Predicate], weights: Weights, accepted: Collection[str]
) -> Iterator[Objection]:
    """Report accepted authors' withdrawals of these weights. For a pin, also note those of any other member."""
    view = claims.trusting(accepted)
    if not isinstance(work.predicate, Pin):
        view = view.for_authors(accepted)
    for cause in list_causes(view, weights):
        if cause.work.author == work.author:
            continue  # `check_withdrawals` has decided on the author's own.
        if cause.is_lifted:
            continue  # That author has since accepted the weights again (VD8).
        is_accepted = cause.work.author in accepted
        if is_accepted or isinstance(work.predicate, Pin):
            yield objections.other_author_withdrew(claims, cause.work, cause.withdrawal, is_accepted=is_accepted)


def note_other_releases(claims: Claims, released: LoggedRelease) -> Iterator[Objection]:
    """Note what the author has withdrawn of the same weights, so that releasing them again does not hide it."""
    of_this_release = index_withdrawals(claims, released.release)
    for withdrawal in list_related_withdrawals(claims, released.model):
        if withdrawal.index not in of_this_release:
            yield objections.other_release_withdrawn(released.release, withdrawal)


def note_other_licences(
    claims: Claims, work: Claim[Predicate], weights: Weights, accepted: frozenset[str]
) -> list[Objection]:
    """Note each other licence under which the author or an accepted author has pinned or released these weights."""
    authors = accepted | {work.author}
    view = claims.trusting(accepted).for_authors(authors)
    return _list_other_licences(view, weights, _find_licence(work), authors)


@cached
def _list_other_licences(
    claims: Claims, weights: Weights, own_licence: str | None, authors: frozenset[str]
) -> list[Objection]:
    """Return one note for each licence, about the first pin or release that has it and that is not withdrawn."""
    notes: dict[str, Objection] = {}
    for other in list_attestations(claims, weights):
        if other.author not in authors:
            continue
        licence = _find_licence(other)
        if licence is None or licence == own_licence or licence in notes:
            continue
        if stands(claims, other):
            notes[licence] = objections.other_license(claims, other, licence)
    return list(notes.values())


def _find_licence(work: Claim[Predicate]) -> str | None:
    if isinstance(work.predicate, Pin):
        return work.predicate.card_license
    if isinstance(work.predicate, Release):
        return work.predicate.license
    return None
