"""Find the training that led to some weights: a run's leading segments, and its predecessor (claims.md, Q20 and Q21).

``segment_tree`` arranges a run's segments, and ``lineage.training_stages.list_stages`` lists a model's stages in order.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, reduce
from typing import NamedTuple

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.run_segments import find_segments, list_committed
from glasslog.claims.index.segment_tree import Break, LateGap, Segment, SegmentTree, Totals
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.coverage import Coverage
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model, RecordedState
from glasslog.predicates.training import Seam, TrainingRun, TrainingSegment
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say

_CYCLE_MAX = 16  # runs; a longer cycle keeps its last link, and every traversal still visits each run once


class End(NamedTuple):
    """The weights after ``step`` of a ``segment``. The log has shown that since index ``logged_at``.

    An end ``is_alternative`` if a later segment of another branch has that step too. The log cannot tell which of them
    had the weights, so the checks read both.
    """

    segment: Segment
    step: int
    logged_at: int
    is_alternative: bool = False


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


@dataclass(frozen=True)
class Stage:
    """The part of one run that led to some weights.

    Attributes:
        run: The run.
        tree: All of its segments.
        ends: Where the run committed to those weights. An average has several. If there is none, the stage is the
            whole run, with all its branches.
    """

    run: Claim[TrainingRun]
    tree: SegmentTree
    ends: Sequence[End] = ()

    @cached_property
    def last_segments(self) -> Sequence[Segment]:
        """The segments at which the stage ends."""
        return [end.segment for end in self.ends] or self.tree.leaves

    @cached_property
    def segments(self) -> Sequence[Segment]:
        """The leading segments, sorted by number and log index."""
        return self.tree.list_path(self.last_segments) if self.ends else self.tree.segments

    def includes(self, segment: Segment) -> bool:
        """Return whether one of the tree's segments led to the weights."""
        return not self.ends or any(self.tree.leads_to(segment, end.segment) for end in self.ends)

    @property
    def totals(self) -> Totals:
        """The sums over the leading segments, including discarded steps."""
        return self.tree.add_up(self.last_segments) if self.ends else self.tree.totals

    @property
    def has_ended(self) -> bool:
        """Whether the log has the stage's last segments: those that commit to the weights, or else that end the run."""
        return bool(self.ends) or self.tree.is_closed

    @property
    def steps(self) -> int:
        """The number of steps that led to the weights, without discarded ones. Of several branches, the longest."""
        return max(self._last_steps.values(), default=0)

    @property
    def restarts(self) -> int:
        """The number of resumes and rollbacks in the leading segments."""
        return sum(1 for _ in self._list_restarts())

    @property
    def discarded_steps(self) -> int:
        """The number of steps that these resumes and rollbacks discarded."""
        return sum(seam.lost for seam in self._list_restarts())

    @property
    def other_branches(self) -> int:
        """The number of the run's branches that left the path to the weights before its end."""
        ends, reaching = set(self.last_segments), set[Segment]()
        for segment in self.tree.segments:
            if segment in ends or self.tree.find_parent(segment) in reaching:
                reaching.add(segment)
        return sum(leaf not in reaching for leaf in self.tree.leaves)

    @cached_property
    def kept_until(self) -> Mapping[Segment, int]:
        """For each leading segment, the highest step number that can have led to the weights. Later ones did not."""
        limits = dict(self._last_steps)
        for segment in reversed(self.segments):
            limit = limits[segment] = min(limits[segment], segment.predicate.last_step)
            if (parent := self.tree.find_parent(segment)) is not None:
                restarts = (seam.step - 1 for seam in segment.predicate.seams if seam.kind != "gap")
                limits[parent] = max(limits.get(parent, 0), min([limit, *restarts]))
        return limits

    @cached_property
    def late_gaps(self) -> Sequence[LateGap]:
        """The gaps that other segments declare over steps that led to the weights (custody.md, C2 and C8)."""
        return [
            gap
            for segment, step in (self.kept_until.items() if self.ends else ())
            for child, gap in self.tree.list_late_gaps(segment)
            if child not in self.kept_until and gap.sound_step < step
        ]

    def find_break(self) -> Break | None:
        """Return the first contradiction in the leading segments, else the first gap in their steps, else None."""
        found = self.tree.find_break(self.segments) if self.ends else self.tree.first_break
        for step, segment, _ in self.late_gaps if found is None else ():
            fact = f"segment {segment.predicate.number} declares a gap that covers the steps after step {max(step, 0)}"
            return Break(False, fact, segment)
        return found

    def find_coverage(self) -> RunCoverage | None:
        """Add up the coverage of the leading segments (C6); None if none of them states it."""
        stated = [
            replace(coverage, gaps=max(coverage.gaps, sum(seam.kind == "gap" for seam in segment.seams)))
            for segment in (claim.predicate for claim in self.segments)
            if (coverage := segment.coverage) is not None
        ]
        if not stated:
            return None
        total = reduce(Coverage.then, stated)
        is_whole = self.has_ended and len(stated) == len(self.segments) and not self.totals.missing
        return RunCoverage(self.run, replace(total, gaps=total.gaps + len(self.late_gaps)), not is_whole)

    def counts_discarded(self, stated: RunCoverage) -> bool:
        """Return whether the stage's coverage also counts steps that a restart discarded."""
        return self.discarded_steps > 0 and stated.coverage.steps > self.steps

    @property
    def _last_steps(self) -> dict[Segment, int]:
        if not self.ends:
            return {leaf: leaf.predicate.last_step for leaf in self.tree.leaves}
        return {end.segment: end.step for end in sorted(self.ends, key=lambda end: end.step)}

    def _list_restarts(self) -> Iterator[Seam]:
        return (seam for segment in self.segments for seam in segment.predicate.seams if seam.kind != "gap")


def find_stage(claims: Claims, run: Claim[TrainingRun], weights: frozenset[bytes] = frozenset()) -> Stage:
    """Return the part of a run that led to any of these content roots, directly or through its author's derivations."""
    own = claims.by(run.author)
    tree, commitments = _index_run(own, run.digest(HEAD))
    roots = add_sources(own, weights)
    fewer = roots if len(roots) < len(commitments) else commitments
    found = (root for root in fewer if root in roots and root in commitments)
    initial = digest_of(run.predicate.initial_weights, TENSORS)
    ends = (end for root in found if root != initial for end in commitments[root])
    return Stage(run, tree, sorted(ends, key=lambda end: (end.segment.index, end.step)))


def find_tree(claims: Claims, run: Claim[TrainingRun]) -> SegmentTree:
    """Return all of a run's segments as a tree."""
    return _index_run(claims.by(run.author), run.digest(HEAD))[0]


@cached
def add_sources(own: Claims, weights: frozenset[bytes]) -> frozenset[bytes]:
    """Return these content roots, and the recorded states and other tensors from which one author derives them."""
    found, waiting = set(weights), list(weights)
    while waiting:
        for model in (claim.predicate for claim in own.of(Model, TENSORS, waiting.pop())):
            sources = [state.params_root for state in model.recorded]
            sources += () if model.derivation is None else model.derivation.sources
            added = {root for source in sources if (root := digest_of(source, TENSORS)) and root not in found}
            found |= added
            waiting += added
    own.cache.reads += len(found)  # searches that find nothing take time too, and each run asks for this result
    return frozenset(found)


@cached
def _index_run(own: Claims, head: bytes | None) -> tuple[SegmentTree, Mapping[bytes, Sequence[End]]]:
    """Return a run's tree, and where the log first shows that the run committed to each content root."""
    tree = SegmentTree(find_segments(own, head))
    ends = [
        (root, [End(segment, segment.predicate.last_step, segment.index)])
        for segment in tree.segments
        for root in list_committed(segment)
    ]
    models = own.mentioning(Model, HEAD, head)
    states = [(state, model.index) for model in models for state in model.predicate.recorded]
    ends += _place_states(tree, (each for each in states if digest_of(each[0].run, HEAD) == head))
    ends.sort(key=lambda each: (each[1][0].logged_at, each[1][0].segment.index), reverse=True)
    return tree, dict(ends)


def _place_states(tree: SegmentTree, states: Iterable[tuple[RecordedState, int]]) -> Iterator[tuple[bytes, list[End]]]:
    """Yield the states that models attest inside a segment, given with the log indices of those models.

    A restart repeats step numbers, so a state belongs to each branch's last segment with its step before the model.
    """
    waiting = sorted(tree.segments, key=lambda segment: segment.predicate.first_step, reverse=True)
    covering, expiries = list[Segment](), list[tuple[int, int]]()
    for state, index in sorted(states, key=lambda each: each[0].step):
        while waiting and waiting[-1].predicate.first_step <= state.step:
            if (segment := waiting.pop()).predicate.may_commit(state.step):
                insort(covering, segment, key=lambda each: each.index)
                heapq.heappush(expiries, (segment.predicate.last_step, segment.index))
        while expiries and expiries[0][0] <= state.step:
            del covering[bisect_left(covering, heapq.heappop(expiries)[1], key=lambda each: each.index)]
        if covering and (root := digest_of(state.params_root, TENSORS)) is not None:
            latest = tree.list_latest(covering, index)
            yield root, [End(each, state.step, max(index, each.index), each is not latest[0]) for each in latest]


def list_outputs(claims: Claims, run: Claim[TrainingRun]) -> frozenset[bytes]:
    """Return the content roots that a run produced: after a segment, at a checkpoint, or at a step inside a segment.

    A root inside a segment comes from a model attestation by the run's author.
    """
    return _list_outputs(claims.by(run.author), run.digest(HEAD))


@cached
def _list_outputs(own: Claims, head: bytes | None) -> frozenset[bytes]:
    return frozenset(_index_run(own, head)[1])


# --- predecessors ---


class Predecessor(NamedTuple):
    """The ``run`` whose ``segment`` commits to the ``weights`` from which another run starts.

    The log has shown that since index ``logged_at``.
    """

    run: Claim[TrainingRun]
    segment: Segment
    weights: bytes
    logged_at: int


def find_predecessor(claims: Claims, run: Claim[TrainingRun]) -> Predecessor | None:
    """Return the author's earlier run that trained a run's initial weights, if there is one.

    The first that the log shows counts, even if it is withdrawn as an error, so that no later entry changes the answer.
    Of links that form a cycle, the one that was logged last does not count.
    """
    own = claims.by(run.author).logged
    link = found = _find_producer(own, digest_of(run.predicate.initial_weights, TENSORS))
    if found is None or (found.logged_at < run.index and found.run.digest(HEAD) != run.digest(HEAD)):
        return found  # in a cycle, the link into this run would be logged no earlier
    later, logged_at = run, max(run.index, found.logged_at)
    for _ in range(_CYCLE_MAX):
        if link is None or max(later.index, link.logged_at) > logged_at:
            break
        if link.run.digest(HEAD) == run.digest(HEAD):
            return None
        later, link = link.run, _find_producer(own, digest_of(link.run.predicate.initial_weights, TENSORS))
    return found


def find_first_parent(claims: Claims, run: Claim[TrainingRun]) -> bytes | None:
    """Return the content root of the parent that the nearest of a run's predecessors declares, if any does."""
    for _ in range(_CYCLE_MAX):
        if (found := find_predecessor(claims, run)) is None:
            break
        if (run := found.run).predicate.parent is not None:
            return digest_of(run.predicate.parent, TENSORS)
    return None


@cached
def _find_producer(own: Claims, root: bytes | None) -> Predecessor | None:
    if root is None:
        return None
    segments = (*own.of(TrainingSegment, TENSORS, root), *own.mentioning(TrainingSegment, TENSORS, root))
    ends = [End(each, each.predicate.last_step, each.index) for each in segments if root in list_committed(each)]
    states = (state for model in own.of(Model, TENSORS, root) for state in model.predicate.recorded)
    heads = dict.fromkeys(digest_of(each.run, HEAD) for each in states if digest_of(each.params_root, TENSORS) == root)
    for head in heads:  # the weights are those of a step inside a segment
        ends += _index_run(own, head)[1].get(root, ())[:1]
    found = (
        Predecessor(run, end.segment, root, max(run.index, end.logged_at))
        for end in ends
        for run in own.of(TrainingRun, HEAD, digest_of(end.segment.predicate.run, HEAD))[:1]
        if digest_of(run.predicate.initial_weights, TENSORS) != root
    )
    return min(found, key=lambda each: (each.logged_at, each.segment.index), default=None)
