"""The reasons why a result may not count, and whether its author is a party to a dispute (disputes.md, DS4)."""

from __future__ import annotations

from enum import Enum

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.root_commitments import asserts_authorship, group_commitments
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import Finding
from glasslog.predicates.field_types import RECORDS, TENSORS
from glasslog.publishers.statements import sponsor_of


class Weight(Enum):
    """Whether a result counts, or else the first reason why it does not."""

    ITSELF = "itself"  # it compares one author's works with each other
    FAULTY = "faulty"  # it contradicts the log
    PARTY = "party"
    UNTRUSTED = "untrusted"
    DECLARED = "declared"
    REPLACED = "replaced"
    OUTVOTED = "outvoted"
    COMMON_BASE = "common-base"
    UNORDERED = "unordered"
    UNCITED = "uncited"  # it is about a work that the lineage does not cite
    ELSEWHERE = "elsewhere"  # it is about segments that did not lead to the model
    COUNTS = "counts"


QUOTED = (Weight.FAULTY, Weight.PARTY, Weight.UNTRUSTED)  # such a result is only its author's claim


def is_on_side_of(claims: Claims, result: Claim[Predicate], author: str | None) -> bool:
    """Return whether a result is by an author, by its sponsor or by its publisher.

    Any member can admit a publisher's ID, so an examiner's only sponsor is the one under whose name it signed.
    """
    if author is None:
        return False
    sponsor = None if result.credit is None else sponsor_of(result.credit.name)
    return author in (result.author, sponsor) or result.author in claims.sponsors(author)


def claims_work(claims: Claims, examiner: str, digest: bytes, since: int = -1) -> bool:
    """Return whether an examiner has attested a model or dataset as its own, and had not logged it by ``since``."""
    entries = group_commitments(claims, digest).get(examiner, ())
    return any(asserts_authorship(claims, entry) for entry in entries) and entries[0].index > since


@cached
def contests(claims: Claims, examiner: str, digest: bytes, since: int) -> bool:
    """Return whether an examiner has claimed another author's work, or accused it of deriving from its own.

    Only what the examiner did after that author's entry at ``since`` counts. Otherwise a lab could disqualify an
    examiner by naming one of the examiner's works as its own.
    """
    own = claims.everyone.by(examiner).logged
    for accusation in (*own.of(Finding, TENSORS, digest), *own.of(Finding, RECORDS, digest)):
        reference = accusation.predicate.reference
        cited = digest_of(reference, TENSORS) or digest_of(reference, RECORDS) or b""
        is_raised = accusation.index > since and accusation.predicate.outcome != "not-linked"
        if is_raised and claims_work(claims, examiner, cited):
            return True
    return claims_work(claims, examiner, digest, since)
