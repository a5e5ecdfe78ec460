"""Arrange a training run's segments as a tree, and find where their chain is broken (claims.md, Q19).

An author can log any number of segments in any order, so no query here walks the tree unless it returns a path.
"""

from __future__ import annotations

import operator
import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import NamedTuple

from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.field_types import HEAD
from glasslog.predicates.training import Seam, TrainingSegment
from glasslog.text.plurals import count_of

type Segment = Claim[TrainingSegment]

# The recorder's reasons for a gap that it found only after the steps that the gap covers (custody.md, C2 and C8).
_COVERS_LAST_STEPS = re.compile(r", within the last ([0-9][0-9,]{0,24}) steps?$")
_COVERS_JOB = "; earlier roots may mix replicas"
# Its reasons for a resume from other weights than the run had committed to (C5).
_OTHER_WEIGHTS = re.compile(r"; its parameters (are none of those recorded|differ from those of step [0-9]+)$")
_SAME_NUMBER_MAX = 64  # branches of one length from which a replay may have been drawn
_SAME_STEP_MAX = 16  # segments with one step, among which a state inside a segment is placed


class Break(NamedTuple):
    """A contradiction or a gap in a chain of segments, with the segment that shows it."""

    is_contradiction: bool
    fact: str
    segment: Segment


class Totals(NamedTuple):
    """The FLOP of some segments, and how many of them have each property. ``missing`` ones are not in the log.

    ``flop`` is what authors stated, and ``estimated_flop`` what the recorder estimated for the other segments.
    """

    segments: int = 0
    missing: int = 0
    with_steps: int = 0
    flop: int = 0
    estimated_flop: int = 0
    without_flop: int = 0
    lower_bounds: int = 0
    with_batches: int = 0
    lacking_batches: int = 0
    shuffled: int = 0

    @classmethod
    def of(cls, segment: TrainingSegment, missing: int) -> Totals:
        """Return the values of one segment, which follows ``missing`` ones."""
        batches = 0 if segment.consumed is None else segment.consumed.batches
        estimate = segment.compute_estimate if segment.flop is None else None
        return cls(
            segments=1,
            missing=missing,
            with_steps=segment.has_steps,
            flop=int(segment.flop or 0),
            estimated_flop=0 if estimate is None else int(estimate.flop),
            without_flop=segment.flop is None and estimate is None and not _is_idle(segment),
            lower_bounds=estimate is not None and estimate.lower_bound,
            with_batches=segment.consumed is not None,
            lacking_batches=segment.coverage is not None and segment.coverage.steps > batches,
            shuffled=bool(segment.consumed and segment.consumed.shuffled),
        )

    def add(self, other: Totals, sign: int = 1) -> Totals:
        """Return the sum of both, or with a ``sign`` of -1 their difference."""
        return Totals._make(map(operator.add if sign > 0 else operator.sub, self, other, strict=True))


def _is_idle(segment: TrainingSegment) -> bool:
    """Return whether a segment used no compute, like one that only closes its run after a checkpoint."""
    has_lost_steps = any(seam.kind == "gap" and seam.lost for seam in segment.seams)
    return not (segment.has_steps or segment.skipped or has_lost_steps)


class LateGap(NamedTuple):
    """A gap that also covers the earlier steps after ``sound_step``."""

    sound_step: int
    segment: Segment
    seam: Seam


class SegmentTree:
    """One run's segments, each below the one whose head it continues.

    If that one is not in the log, the first logged segment with the next lower number takes its place.
    ``segments`` are sorted by number and log index, so each comes after its parent.
    """

    def __init__(self, segments: Sequence[Segment]) -> None:
        self.segments: list[Segment] = []
        self._by_head: dict[bytes | None, Segment] = {}
        self._by_number: dict[int, list[Segment]] = defaultdict(list)
        self._parents: dict[Segment, Segment | None] = {}
        self._children: dict[Segment | None, list[Segment]] = defaultdict(list)
        self._restated: dict[Segment, Segment] = {}  # each of two different segments with one head, and the other
        self._totals: dict[Segment | None, Totals] = {None: Totals()}  # from the run's start
        lower = current = None
        for segment in segments:
            if current is None or current.predicate.number < segment.predicate.number:
                lower, current = current, segment
            self._add(segment, lower)

    def _add(self, segment: Segment, lower: Segment | None) -> None:
        stated = segment.predicate
        first = self._by_head.setdefault(digest_of(stated.head, HEAD), segment)
        if first is not segment:
            if _is_same(first, segment):
                return
            self._restated.setdefault(first, segment)
            self._restated[segment] = first
        parent = self._by_head.get(digest_of(stated.previous_head, HEAD))
        if parent is None or parent.predicate.number != stated.number - 1:
            parent = lower
        self.segments.append(segment)
        self._by_number[stated.number].append(segment)
        self._parents[segment] = parent
        self._children[parent].append(segment)
        missing = max(0, stated.number - 1 - (0 if parent is None else parent.predicate.number))
        self._totals[segment] = self._totals[parent].add(Totals.of(stated, missing))

    # --- structure ---

    def has(self, segment: Segment) -> bool:
        """Return whether an attestation is in the tree."""
        return segment in self._parents

    def find_head(self, head: bytes | None) -> Segment | None:
        """Return the first segment with this head."""
        return self._by_head.get(head)

    def find_parent(self, segment: Segment) -> Segment | None:
        """Return the segment before this one; None for a first segment."""
        return self._parents[segment]

    def list_children(self, segment: Segment | None) -> Sequence[Segment]:
        """Return the continuations of a segment; for None, those of the run's start."""
        return self._children.get(segment, ())

    def was_continued(self, segment: Segment, before: int) -> bool:
        """Return whether the first continuation of a segment was logged before a log index."""
        return any(child.index < before for child in self.list_children(segment)[:1])

    @cached_property
    def leaves(self) -> Sequence[Segment]:
        """The last segment of each branch."""
        return [segment for segment in self.segments if not self.list_children(segment)]

    @cached_property
    def open_leaves(self) -> Sequence[Segment]:
        """The last segments of the branches that do not end with a close."""
        return [leaf for leaf in self.leaves if leaf.predicate.closed not in ("finished", "aborted")]

    @property
    def is_closed(self) -> bool:
        """Whether the run has segments, and every branch ends with a close."""
        return bool(self.leaves) and not self.open_leaves

    def list_path(self, ends: Iterable[Segment]) -> list[Segment]:
        """Return the segments from the run's start up to any of these, sorted by number and log index."""
        found = set[Segment]()
        for end in ends:
            segment: Segment | None = end
            while segment is not None and segment not in found:
                found.add(segment)
                segment = self._parents[segment]
        return sorted(found, key=lambda segment: (segment.predicate.number, segment.index))

    def leads_to(self, earlier: Segment, later: Segment) -> bool:
        """Return whether a segment is on the path from the run's start to another, which includes that one."""
        return self._spans[later].start in self._spans[earlier]

    def list_descendants(self, segment: Segment, number: int) -> Sequence[Segment]:
        """Return the first segments with this number to which a segment leads."""
        candidates, span = self._in_depth_order.get(number, ()), self._spans[segment]
        start, stop = (bisect_left(candidates, place, key=self._locate) for place in (span.start, span.stop))
        return candidates[start : min(stop, start + _SAME_NUMBER_MAX)]

    def list_latest(self, segments: Sequence[Segment], before: int) -> list[Segment]:
        """Return each branch's last of some segments before a log index, newest first; or else the first one after it.

        The segments are given in log order.
        """
        count = max(1, bisect_left(segments, before, key=lambda segment: segment.index))
        latest = list[Segment]()
        for segment in reversed(segments[max(0, count - _SAME_STEP_MAX) : count]):
            if not any(self.leads_to(segment, later) for later in latest):
                latest.append(segment)
        return latest

    def add_up(self, ends: Iterable[Segment]) -> Totals:
        """Return the sums over ``list_path(ends)``."""
        totals, previous = Totals(), None
        for end in sorted(ends, key=self._locate):
            totals = totals.add(self._totals[end]).add(self._totals[self._find_common(previous, end)], -1)
            previous = end
        return totals

    @cached_property
    def totals(self) -> Totals:
        """The sums over all branches."""
        return self.add_up(self.leaves)

    @cached_property
    def most_with_steps(self) -> int:
        """The largest number of segments with steps on one branch."""
        return max((self._totals[leaf].with_steps for leaf in self.leaves), default=0)

    def _locate(self, segment: Segment) -> int:
        return self._spans[segment].start

    @cached_property
    def _spans(self) -> dict[Segment, range]:
        """The positions that each segment and its descendants have in a depth-first order."""
        sizes = defaultdict[Segment | None, int](lambda: 1)
        for segment in reversed(self.segments):
            sizes[self._parents[segment]] += sizes[segment]
        spans, free = dict[Segment, range](), defaultdict[Segment | None, int](int)
        for segment in self.segments:
            start = free[self._parents[segment]]
            spans[segment] = range(start, start + sizes[segment])
            free[self._parents[segment]], free[segment] = spans[segment].stop, start + 1
        return spans

    @cached_property
    def _in_depth_order(self) -> dict[int, list[Segment]]:
        return {number: sorted(segments, key=self._locate) for number, segments in self._by_number.items()}

    @cached_property
    def _jumps(self) -> dict[Segment | None, Segment | None]:
        """Skew-binary jump pointers, with which any ancestor is a logarithmic number of moves away."""
        jumps: dict[Segment | None, Segment | None] = {None: None}
        for segment in self.segments:
            parent = self._parents[segment]
            near, far = jumps[parent], jumps[jumps[parent]]
            low, middle, high = (self._totals[each].segments for each in (parent, near, far))
            jumps[segment] = far if low - middle == middle - high else parent
        return jumps

    def _find_common(self, one: Segment | None, other: Segment) -> Segment | None:
        """Return the last segment that leads to both."""
        while one is not None and not self.leads_to(one, other):
            jump = self._jumps[one]
            one = self._parents[one] if jump is None or self.leads_to(jump, other) else jump
        return one

    # --- breaks ---

    def find_break(self, segments: Iterable[Segment]) -> Break | None:
        """Return the first contradiction at any of these segments, else the first gap, else None."""
        found = list(filter(None, map(self._check, segments)))
        return next((each for each in found if each.is_contradiction), found[0] if found else None)

    @cached_property
    def first_break(self) -> Break | None:
        """The result of ``find_break`` for all branches."""
        return self.find_break(self.segments)

    def list_contradicting(self, segment: Segment) -> list[Segment]:
        """Return another segment that cannot be true together with this one, if there is any."""
        if segment in self._restated:
            return [self._restated[segment]]
        unexplained = self._unexplained.get(_name_fork(segment), [])
        is_fork = len(unexplained) > 1 and not self._may_be_resumed(segment)
        return [unexplained[segment is unexplained[0]]] if is_fork else []

    def is_linked(self, segment: Segment) -> bool:
        """Return whether the log has the segment that this one continues, or this one is the run's first."""
        stated, parent = segment.predicate, self._parents[segment]
        number, head = (0, stated.run) if parent is None else (parent.predicate.number, parent.predicate.head)
        return stated.number == number + 1 and digest_of(stated.previous_head, HEAD) == digest_of(head, HEAD)

    def _check(self, segment: Segment) -> Break | None:
        stated, parent = segment.predicate, self._parents[segment]
        number, previous = stated.number, 0 if parent is None else parent.predicate.number
        for other in self.list_contradicting(segment):
            fact = f"the run has two different segments with number {number}, and no resume explains that"
            return Break(True, fact, max(segment, other, key=lambda each: each.index))
        if number > previous + 1:
            return Break(False, f"segment {previous + 1} is not in the log, but segment {number} is", segment)
        if not self.is_linked(segment):
            if parent is not None and parent.index > segment.index:  # that one may belong to a later branch
                return Break(False, f"the segment that segment {number} continues is not in the log", segment)
            return Break(True, f"segment {number} does not continue the previous segment's hash chain", segment)
        return _check_steps(segment, 0 if parent is None else parent.predicate.last_step)

    @cached_property
    def _unexplained(self) -> dict[tuple[int, bytes | None], list[Segment]]:
        """The continuations of each segment that no resume explains. Only the original job can have written one."""
        found = defaultdict[tuple[int, bytes | None], list[Segment]](list)
        for siblings in self._by_number.values():
            for segment in siblings if len(siblings) > 1 else ():
                if not self._may_be_resumed(segment):
                    found[_name_fork(segment)].append(segment)
        return found

    def _may_be_resumed(self, segment: Segment) -> bool:
        """Return whether a job may have written a segment when it resumed from a copy of the journal.

        If the copy's open segment was full, that job ends it first, and declares its resume at the start of the next.
        If the resume itself fills a segment, that segment can be the same in every copy.
        """
        if any(seam.kind == "resume" for seam in segment.predicate.seams):
            return True
        if (parent := self._parents[segment]) is not None and _ends_with_resume(parent.predicate):
            return True
        following = [child.predicate for child in self.list_children(segment)]
        return segment.predicate.closed == "continues" and (not following or any(map(_begins_with_resume, following)))

    def list_late_gaps(self, segment: Segment) -> Iterator[tuple[Segment, LateGap]]:
        """Yield the continuations of a segment in or after which a gap is declared that covers earlier steps."""
        return ((child, self._late_gaps[child]) for child in self.list_children(segment) if child in self._late_gaps)

    @cached_property
    def _late_gaps(self) -> dict[Segment, LateGap]:
        """For each segment, the gap in it or in a descendant that reaches back furthest before that segment."""
        found = dict[Segment, LateGap]()
        for segment in reversed(self.segments):
            gaps = [found[child] for child in self.list_children(segment) if child in found]
            gap = min(gaps, key=lambda each: each.sound_step, default=None)
            for seam in reversed(segment.predicate.seams):
                if seam.kind == "gap":
                    step = _read_sound_step(segment.predicate, seam)
                    if step is not None and (gap is None or step <= gap.sound_step):
                        gap = LateGap(step, segment, seam)
                elif gap is not None and (seam.kind == "resume" or gap.sound_step >= seam.step - 1):
                    gap = None  # it covers only what was trained after this restart
            if gap is not None:
                found[segment] = gap
        return found


def _check_steps(segment: Segment, step: int) -> Break | None:
    """Check that a segment continues the training after ``step``, or declares why it does not."""
    stated, number = segment.predicate, segment.predicate.number
    if (gap := next((seam for seam in stated.seams if seam.kind == "gap"), None)) is not None:
        return Break(False, f"segment {number} declares {_describe_gap(gap)}", segment)
    if stated.first_step > step + 1:
        return Break(True, f"segment {number} skips from step {step} to step {stated.first_step}", segment)
    if stated.first_step <= step < stated.last_step and stated.records and not stated.seams:
        fact = f"segment {number} repeats step {stated.first_step} without declaring a rollback"
        return Break(True, fact, segment)
    if (swap := _find_unreported_swap(stated)) is not None:
        fact = f"segment {number} resumes at step {swap.step} from other weights than the run had recorded"
        return Break(False, fact, segment)
    return None


def _is_same(one: Segment, other: Segment) -> bool:
    """Return whether two attestations differ only in the end time, as when two copies of a journal end one segment."""
    return one.subjects == other.subjects and one.predicate == replace(other.predicate, ended=one.predicate.ended)


def _name_fork(segment: Segment) -> tuple[int, bytes | None]:
    return segment.predicate.number, digest_of(segment.predicate.previous_head, HEAD)


def _ends_with_resume(segment: TrainingSegment) -> bool:
    return any(seam.kind == "resume" and seam.step > segment.last_step for seam in segment.seams[-1:])


def _begins_with_resume(segment: TrainingSegment) -> bool:
    return any(seam.kind == "resume" and seam.step == segment.first_step for seam in segment.seams[:1])


def _find_unreported_swap(segment: TrainingSegment) -> Seam | None:
    """Return a resume from other weights, unless the segment's coverage reports it as unbound."""
    seams = segment.seams if segment.coverage is None else ()
    return next((seam for seam in seams if seam.kind == "resume" and _OTHER_WEIGHTS.search(seam.reason or "")), None)


def _read_sound_step(segment: TrainingSegment, gap: Seam) -> int | None:
    """Return the last step that a gap does not cover; None if it covers no earlier steps."""
    if (found := _COVERS_LAST_STEPS.search(gap.reason or "")) is not None:
        return min(gap.step, segment.last_step) - int(found[1].replace(",", ""))
    return 0 if (gap.reason or "").endswith(_COVERS_JOB) else None


def _describe_gap(gap: Seam) -> str:
    if gap.lost:
        return f"{count_of(gap.lost, 'update')} before step {gap.step} as lost"
    return f"a gap before step {gap.step}, in which the weights may have changed outside training"
