"""Find the replays and graded findings that examiners still stand by (verdict.md, VD4)."""

from __future__ import annotations

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.withdrawals import stands
from glasslog.predicates.examiner_results import GradedFinding, Replay
from glasslog.predicates.field_types import HEAD, TENSORS


def list_replays(claims: Claims, head: bytes | None) -> list[Claim[Replay]]:
    """Return the replays of a run that are not withdrawn, by the authors in a view, in log order."""
    found = [*claims.of(Replay, HEAD, head), *claims.mentioning(Replay, HEAD, head)]
    by_index = {replay.index: replay for replay in found if stands(claims, replay)}
    return [by_index[index] for index in sorted(by_index)]


def list_linking_findings(claims: Claims, algorithm: str, digest: bytes) -> list[Claim[GradedFinding]]:
    """Return the findings that link a model or dataset to something else and are not withdrawn."""
    found = claims.of(GradedFinding, algorithm, digest)
    if algorithm == TENSORS:  # an examiner names a model without a content root by its file
        found += [each for each in claims.of(GradedFinding, "sha256", digest) if each not in found]
    return [finding for finding in found if finding.predicate.outcome == "linked" and stands(claims, finding)]
