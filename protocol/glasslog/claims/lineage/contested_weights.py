"""Find the attestations that contest another author's weights, and choose whose claim to trace (Q6)."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.publisher_names import find_author
from glasslog.claims.index.root_commitments import only_dates
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import Claimant, group_claims, list_conflicts
from glasslog.errors import ProtocolError
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingSegment
from glasslog.publishers.statements import sponsor_of

_AUTHORS_LISTED = 20


def is_contesting(claims: Claims, claim: Claim[Predicate]) -> bool:
    """Return whether an attestation is the first by a second author of contested weights, models before releases."""
    if not isinstance(claim.predicate, Model | Release) or (root := claim.weights) is None:
        return False
    is_alone = len(claims.store.about((TENSORS, root))) == 1  # saves reading this attestation again
    return not is_alone and _find_contesting(claims, root) == claim.index


@cached
def _find_contesting(claims: Claims, root: bytes) -> int | None:
    works = [work for kind in (Model, Release) for work in claims.of(kind, TENSORS, root) if work.weights == root]
    second = next((work for work in works if work.author != works[0].author), None)
    return second.index if second is not None and list_conflicts(group_claims(claims.everyone, root)) else None


def list_contesting(claims: Claims, claimants: Sequence[Claimant], author: str | None) -> list[Claimant]:
    """Return an author's claim and those that can contest it. A later one can only if the reader trusts its author."""
    place = next((place for place, each in enumerate(claimants) if each.author == author), len(claimants))
    return [each for other, each in enumerate(claimants) if other <= place or each.author in claims.examiners]


def choose_publisher(claims: Claims, root: bytes, claimants: Sequence[Claimant], publisher: str | None) -> str | None:
    """Return the author whose claim to trace: ``publisher``, else the earliest; None if the weights are unattested.

    Authors that have only a segment, or only attestations withdrawn as errors, rank after the claimants. Publishers
    that ``claims`` omits rank last, so that none can displace a member (PB11). ``publisher`` may be a publisher's ID.

    Raises:
        ProtocolError: ASSESS-03, other authors attest the weights and ``publisher`` does not.
    """
    wanted = None if publisher is None else find_author(claims, publisher)
    authors = [claimant.author for claimant in claimants]
    everyone = claims.effective().everyone
    members = everyone.logged
    for view in (members, everyone.with_publishers, everyone.with_publishers.logged):
        attested = view.about(TENSORS, root)
        works = [each for each in attested if isinstance(each.predicate, Model | Release | TrainingSegment)]
        authors += [each.author for each in works if each.author == wanted or not only_dates(claims, each, root)]
        if wanted is None and view is members and all(map(sponsor_of, authors)):
            authors = []  # trusting a publisher does not put it before an earlier one
        if authors and wanted in (None, *authors):
            return wanted or authors[0]
    if not authors:
        return None
    authors = list(dict.fromkeys(authors))
    listed = ", ".join(authors[:_AUTHORS_LISTED]) + (" and others" if len(authors) > _AUTHORS_LISTED else "")
    raise ProtocolError("ASSESS-03", f"{publisher} has not attested these weights; attested by: {listed}")
