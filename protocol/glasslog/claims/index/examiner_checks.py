"""Find the replays and findings that their authors still stand by (verdict.md, VD4)."""

from __future__ import annotations

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import stands
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import Finding, GradedFinding, Replay
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS
from glasslog.predicates.watermark import WatermarkCommitment, WatermarkPlan

type AnyFinding = Claim[GradedFinding | Finding]
WORK_DIGESTS = (TENSORS, RECORDS, "sha256")  # the last names a model without a content root, or an API by its outputs


def list_replays(claims: Claims, head: bytes | None) -> list[Claim[Replay]]:
    """Return the replays of a run that are not withdrawn, by the authors in a view, in log order."""
    found = [*claims.of(Replay, HEAD, head), *claims.mentioning(Replay, HEAD, head)]
    by_index = {replay.index: replay for replay in found if stands(claims, replay)}
    return [by_index[index] for index in sorted(by_index)]


def is_statement(claim: Claim[Predicate]) -> bool:
    """Return whether an attestation is an accusation or a refusal that reports no test, and so is no check (Q12)."""
    return isinstance(claim.predicate, Finding) and claim.predicate.outcome == "inconclusive"


def list_findings(claims: Claims, digest: bytes) -> list[AnyFinding]:
    """Return the findings that have a work as their suspect or reference and are not withdrawn, in log order."""
    found = list[AnyFinding]()
    kinds: list[type[GradedFinding | Finding]] = [GradedFinding, Finding]
    for kind in kinds:
        for algorithm in WORK_DIGESTS:
            found += claims.of(kind, algorithm, digest)
            mentioning = claims.mentioning(kind, algorithm, digest)
            found += [each for each in mentioning if digest_of(each.predicate.reference, algorithm) == digest]
    by_index = {finding.index: finding for finding in found if stands(claims, finding)}
    return [by_index[index] for index in sorted(by_index)]


def list_watermark_tests(claims: Claims, root: bytes, owner: str | None) -> list[Claim[GradedFinding]]:
    """Return the findings that tested other models for a model's text watermark, which they name only by its key."""
    own = claims.by(owner).logged
    plans = own.of(WatermarkPlan, TENSORS, root)
    keys = [key for plan in plans for key in own.mentioning(WatermarkCommitment, STATEMENT, plan.id)]
    return [finding for key in keys for finding in claims.mentioning(GradedFinding, STATEMENT, key.id)]
