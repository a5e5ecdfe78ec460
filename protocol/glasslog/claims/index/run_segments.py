"""Find a training run's segments, its first state, its coverage, and the weights that it produced (Q6, Q15)."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import reduce
from itertools import accumulate
from typing import TypeVar

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.coverage import Coverage
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say

_T = TypeVar("_T")


def list_segments(claims: Claims, run: Claim[TrainingRun]) -> Sequence[Claim[TrainingSegment]]:
    """Return a run's distinct segments, sorted by number and log index. Only the run's author can attest them."""
    return find_segments(claims.by(run.author), run.digest(HEAD))


def list_committed(segment: Claim[TrainingSegment]) -> list[bytes]:
    """Return the content roots of the weights that a segment commits to at its end."""
    states = (segment.predicate.params_root, segment.predicate.checkpoint)
    return list(filter(None, (*(digest_of(state, TENSORS) for state in states), *segment.digests(TENSORS))))


def summarise_segments(
    claims: Claims, run: Claim[TrainingRun], summarise: Callable[[Sequence[Claim[TrainingSegment]]], _T]
) -> _T:
    """Return a module-level function's result for a run's segments. It is cached, because no allowance limits them."""
    own = claims.by(run.author)
    return own.cache.get((summarise, own.identity, run.digest(HEAD)), lambda: summarise(list_segments(own, run)))


@cached
def find_segments(own: Claims, head: bytes | None) -> Sequence[Claim[TrainingSegment]]:
    found: dict[bytes, Claim[TrainingSegment]] = {}
    for claim in own.mentioning(TrainingSegment, HEAD, head):
        if digest_of(claim.predicate.run, HEAD) == head:
            found.setdefault(claim.id, claim)
    return sorted(found.values(), key=lambda claim: (claim.predicate.number, claim.index))


class SegmentNumbers:
    """The numbers of a run's segments as they were at any log index. No query reads all the segments."""

    def __init__(self, segments: Sequence[Claim[TrainingSegment]]) -> None:
        ordered = sorted(segments, key=lambda segment: segment.index)
        self._indices = [segment.index for segment in ordered]
        self._highest = list(accumulate((segment.predicate.number for segment in ordered), max, initial=0))
        first = dict[int, int]()
        for segment in ordered:
            if segment.predicate.has_steps:
                first.setdefault(segment.predicate.number, segment.index)
        numbers, self._first_indices = list(first), list(first.values())
        # A Fenwick tree of sorted lists, because an author can log its segments in any order.
        self._tree = [sorted(numbers[end & (end - 1) : end]) for end in range(len(numbers) + 1)]

    def find_highest(self, before: int) -> int:
        """Return the highest number that was logged before a log index; 0 if there is none."""
        return self._highest[bisect_left(self._indices, before)]

    def count_with_steps(self, before: int, highest: int) -> int:
        """Count the numbers up to ``highest`` for which a segment with steps was logged before a log index."""
        count, end = 0, bisect_left(self._first_indices, before)
        while end:
            count += bisect_right(self._tree[end], highest)
            end &= end - 1
        return count


def find_runs(claims: Claims, head: bytes | None) -> list[Claim[TrainingRun]]:
    """Return the runs that a hash-chain head identifies: a run's initial head, or the head of one of its segments."""
    runs = claims.of(TrainingRun, HEAD, head)
    for segment in claims.of(TrainingSegment, HEAD, head):
        runs += claims.by(segment.author).of(TrainingRun, HEAD, digest_of(segment.predicate.run, HEAD))
    return list({run.index: run for run in runs}.values())


def list_outputs(claims: Claims, run: Claim[TrainingRun]) -> frozenset[bytes]:
    """Return the content roots that a run produced: after a segment, at a checkpoint, or at a step inside a segment.

    A root inside a segment comes from a model attestation by the run's author.
    """
    return _find_outputs(claims.by(run.author), run.digest(HEAD))


@cached
def _find_outputs(own: Claims, head: bytes | None) -> frozenset[bytes]:
    found: set[bytes | None] = set()
    segments = find_segments(own, head)
    for segment in segments:
        found |= {digest_of(segment.predicate.params_root, TENSORS), digest_of(segment.predicate.checkpoint, TENSORS)}
        found |= set(segment.digests(TENSORS))
    recorded = (state for model in own.mentioning(Model, HEAD, head) for state in model.predicate.recorded)
    states = sorted((state for state in recorded if digest_of(state.run, HEAD) == head), key=lambda state: state.step)
    place = 0
    for stated in sorted((segment.predicate for segment in segments), key=lambda stated: stated.first_step):
        place = bisect_left(states, stated.first_step, place, key=lambda state: state.step)
        while place < len(states) and stated.may_commit(states[place].step):
            found.add(digest_of(states[place].params_root, TENSORS))
            place += 1
    return frozenset(root for root in found if root is not None)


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


def is_closed(segments: Sequence[Claim[TrainingSegment]]) -> bool:
    """Return whether the last of a run's segments ends the run."""
    return bool(segments) and segments[-1].predicate.closed in ("finished", "aborted")


def lacks_segments(segments: Sequence[Claim[TrainingSegment]]) -> bool:
    """Return whether a segment before the last one is not in the log."""
    return bool(segments) and len({segment.predicate.number for segment in segments}) < segments[-1].predicate.number


@dataclass(frozen=True, slots=True)
class RunCoverage:
    """The weight commitments that a run's segments state. ``is_partial`` if the run may have further steps."""

    run: Claim[TrainingRun]
    coverage: Coverage
    is_partial: bool

    def describe(self) -> str:
        """Return the coverage as a sentence that names the run and its author."""
        clauses = self.coverage.describe(is_partial=self.is_partial)
        return say("coverage.run", author=self.run.author, name=truncate(self.run.predicate.name), coverage=clauses)


def find_coverage(claims: Claims, run: Claim[TrainingRun]) -> RunCoverage | None:
    """Add up the coverage of a run's segments, one for each number (C6); None if no segment states it."""
    segments = list_segments(claims, run)
    stated = {
        segment.number: replace(coverage, gaps=max(coverage.gaps, sum(seam.kind == "gap" for seam in segment.seams)))
        for segment in (claim.predicate for claim in segments)
        if (coverage := segment.coverage) is not None
    }
    if not stated:
        return None
    is_whole = is_closed(segments) and len(stated) == len(segments) and not lacks_segments(segments)
    return RunCoverage(run, reduce(Coverage.then, stated.values()), not is_whole)
