"""Find a training run's segments, and recognise a model attestation of its first state (Q6, Q15)."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment


def list_segments(claims: Claims, run: Claim[TrainingRun]) -> Sequence[Claim[TrainingSegment]]:
    """Return a run's distinct segments, sorted by number and log index. Only the run's author can attest them."""
    return find_segments(claims.by(run.author), run.digest(HEAD))


def list_committed(segment: Claim[TrainingSegment]) -> list[bytes]:
    """Return the content roots of the weights that a segment commits to at its end."""
    states = (segment.predicate.params_root, segment.predicate.checkpoint)
    return list(filter(None, (*(digest_of(state, TENSORS) for state in states), *segment.digests(TENSORS))))


@cached
def find_segments(own: Claims, head: bytes | None) -> Sequence[Claim[TrainingSegment]]:
    """Return the result of ``list_segments`` for the run with this head, in the view of its author."""
    found: dict[bytes, Claim[TrainingSegment]] = {}
    for claim in own.mentioning(TrainingSegment, HEAD, head):
        if digest_of(claim.predicate.run, HEAD) == head:
            found.setdefault(claim.id, claim)
    return sorted(found.values(), key=lambda claim: (claim.predicate.number, claim.index))


def find_runs(claims: Claims, head: bytes | None) -> list[Claim[TrainingRun]]:
    """Return the runs that a hash-chain head identifies: a run's initial head, or the head of one of its segments."""
    runs = claims.of(TrainingRun, HEAD, head)
    for segment in claims.of(TrainingSegment, HEAD, head):
        runs += claims.by(segment.author).of(TrainingRun, HEAD, digest_of(segment.predicate.run, HEAD))
    return list({run.index: run for run in runs}.values())


def is_first_state(claims: Claims, model: Claim[Model]) -> bool:
    """Return whether a model attestation exists only to derive a run's initial weights from the run's parent.

    The run is by the same author, and no model is published.
    """
    is_derived = model.predicate.derivation is not None and not is_trained(model.predicate)
    return is_derived and _only_starts_run(claims.by(model.author), model.digest(TENSORS))


@cached
def _only_starts_run(own: Claims, root: bytes | None) -> bool:
    return not own.of(Release, TENSORS, root) and any(
        digest_of(run.predicate.initial_weights, TENSORS) == root != digest_of(run.predicate.parent, TENSORS)
        for run in own.logged.mentioning(TrainingRun, TENSORS, root)
    )


def is_trained(model: Model) -> bool:
    """Return whether a model attestation names a state of a run after at least one step."""
    return any(state.step for state in model.recorded)
