"""Find the withdrawals that may concern a model, and that this release cannot interpret (verdict.md, VD10).

A later release may add a reason or a version. Such a withdrawal is taken to reach as far as one for cause would.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import pair_release
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import Contents, identify_weights, identify_work, list_attestations, stands
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import GIT_COMMIT, HEAD, RECORDS, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import UnreadableWithdrawal


def list_own_unreadable(claims: Claims, work: Claim[Predicate], weights: Weights) -> list[Claim[UnreadableWithdrawal]]:
    """Return the unreadable withdrawals by an attestation's own author that may end it."""
    own = claims.everyone.logged.by(work.author)
    return [each for each in _find(own, [work], weights) if not _is_renewal(own, work, each)]


def list_lasting_unreadable(
    claims: Claims, works: Sequence[Claim[Predicate]], weights: Weights, authors: Collection[str]
) -> Iterator[Claim[UnreadableWithdrawal]]:
    """Yield these authors' unreadable withdrawals of some attestations or weights that they have not approved since."""
    for author in sorted(authors):
        own = claims.everyone.logged.by(author)
        if not (found := _find(own, works, weights)):
            continue
        approvals = [work for work in works if work.author == author]
        for work in list_attestations(own, weights):
            is_approval = isinstance(work.predicate, Pin | Release) and stands(own, work)
            if is_approval and identify_work(own, work).covers(weights):
                approvals.append(work)
        yield from (each for each in found if not any(_is_renewal(own, work, each) for work in approvals))


def _find(own: Claims, works: Sequence[Claim[Predicate]], weights: Weights) -> list[Claim[UnreadableWithdrawal]]:
    if not own.store.searches_index and next(own.store.every(UnreadableWithdrawal.type_uri()), None) is None:
        return []  # as in nearly every log
    named = [*works, *list_attestations(own, weights)]
    releases = (cast("Claim[Release]", work) for work in works if isinstance(work.predicate, Release))
    named += (released.model for release in releases if (released := pair_release(own, release)))
    return own.list_unreadable(weights.main_keys.union(*map(_list_digests, named)))


def _list_digests(work: Claim[Predicate]) -> set[bytes]:
    """Return the digests by which a withdrawal of any version might name an attestation."""
    digests = {digest for algorithm in (TENSORS, RECORDS, HEAD, GIT_COMMIT) for digest in work.identities(algorithm)}
    if isinstance(work.predicate, Model | Pin):
        digests |= identify_weights(cast("Contents", work)).main_keys
    return digests.union(filter(None, (work.id, work.envelope)))


def _is_renewal(own: Claims, work: Claim[Predicate], withdrawal: Claim[UnreadableWithdrawal]) -> bool:
    """Return whether an attestation approves its model again after a withdrawal.

    A veto names its copy of a pin before that copy is logged (PN8), so the copy is no approval.
    """
    is_named = not withdrawal.predicate.named.isdisjoint((work.id, work.envelope))
    is_repeated = any(each.index < withdrawal.index for each in own.entries_of(work.id))
    return withdrawal.index < work.index and (is_repeated or not is_named)
