"""A training run's segments and outputs. Only the run's own author can attest them (Q6)."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.claims.claim import Claim, digest_of
from glasslog.claims.ledger import Claims
from glasslog.predicates.model import Model
from glasslog.predicates.training_run import TrainingRun
from glasslog.predicates.training_segment import TrainingSegment
from glasslog.predicates.values import HEAD, TENSORS


def list_segments(claims: Claims, run: Claim[TrainingRun]) -> list[Claim[TrainingSegment]]:
    """Return a run's distinct segments, sorted by number and log index. Only the run's author can attest them."""
    found: dict[bytes, Claim[TrainingSegment]] = {}
    for claim in claims.by(run.author).mentioning(TrainingSegment, HEAD, run.digest(HEAD)):
        if digest_of(claim.predicate.run, HEAD) == run.digest(HEAD):
            found.setdefault(claim.id, claim)
    return sorted(found.values(), key=lambda claim: (claim.predicate.number, claim.index))


def is_closed(segments: Sequence[Claim[TrainingSegment]]) -> bool:
    """Return whether the last of a run's segments ends the run."""
    return bool(segments) and segments[-1].predicate.closed in ("finished", "aborted")


def lacks_segments(segments: Sequence[Claim[TrainingSegment]]) -> bool:
    """Return whether a segment before the last one is not in the log."""
    return bool(segments) and len({segment.predicate.number for segment in segments}) < segments[-1].predicate.number


def find_runs(claims: Claims, head: bytes | None) -> list[Claim[TrainingRun]]:
    """Return the runs that a hash-chain head identifies: a run's initial head, or the head of one of its segments."""
    runs = claims.of(TrainingRun, HEAD, head)
    for segment in claims.of(TrainingSegment, HEAD, head):
        owners = claims.by(segment.author).of(TrainingRun, HEAD, digest_of(segment.predicate.run, HEAD))
        runs += [run for run in owners if run not in runs]
    return runs


def list_outputs(claims: Claims, run: Claim[TrainingRun]) -> set[bytes]:
    """Return the content roots that a run produced: after a segment, at a checkpoint, or at a step inside a segment.

    A root inside a segment comes from a model attestation by the run's author.
    """
    found: set[bytes | None] = set()
    segments = list_segments(claims, run)
    for segment in segments:
        found |= {digest_of(segment.predicate.params_root, TENSORS), digest_of(segment.predicate.checkpoint, TENSORS)}
        found |= set(segment.digests(TENSORS))
    for model in claims.by(run.author).mentioning(Model, HEAD, run.digest(HEAD)):
        for state in model.predicate.recorded:
            is_inside = any(
                segment.predicate.first_step <= state.step < segment.predicate.last_step for segment in segments
            )
            if is_inside and digest_of(state.run, HEAD) == run.digest(HEAD):
                found.add(digest_of(state.params_root, TENSORS))
    return {root for root in found if root is not None}
