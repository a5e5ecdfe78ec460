"""Decide whether a replay counts for a training run (disputes.md, DS4 and DS6)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Literal

from glasslog.claims.disputes.examiners import Weight, contests, is_on_side_of
from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.compromised_keys import find_enough_validators
from glasslog.claims.index.examiner_checks import list_replays
from glasslog.claims.index.run_history import Stage, find_stage, find_tree
from glasslog.claims.index.run_segments import list_segments
from glasslog.claims.index.segment_tree import Segment, SegmentTree
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import Replay, ReplayedSegment
from glasslog.predicates.field_types import HEAD, STATEMENT
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment

type Fault = Literal["segment", "count", "beacon"]


class WeighedReplay:
    """A replay that is not withdrawn, judged against one author's run. Withdrawn segments still belong to the run.

    With the ``weights`` of a lineage, it is judged for the part of the run that led to them.
    """

    def __init__(
        self, claims: Claims, claim: Claim[Replay], run: Claim[TrainingRun], weights: frozenset[bytes] = frozenset()
    ) -> None:
        self._claims, self._weights = claims.effective().everyone, weights
        self.claim, self.run = claim, run
        self.outcome = claim.predicate.worst_outcome

    @property
    def flags(self) -> bool:
        """Whether it counts against the run."""
        return self.outcome == "diverged" and self.weight is Weight.COUNTS

    @property
    def matches(self) -> bool:
        """Whether it says that every sampled segment was reproduced."""
        return self.outcome in ("exact", "within-tolerance")

    @cached_property
    def weight(self) -> Weight:
        """Whether it counts. A wrong count or beacon removes its credit, but not the divergence of a logged segment."""
        claims, claim, is_adverse = self._claims, self.claim, self.outcome == "diverged"
        if is_adverse and claim.author == self.run.author:
            return Weight.ELSEWHERE if self._is_elsewhere else Weight.COUNTS
        if not is_adverse and is_on_side_of(claims, claim, self.run.author):
            return Weight.PARTY
        if not claims.is_examiner(claim):
            return Weight.UNTRUSTED
        if not self._worst_heads if is_adverse else self.fault is not None:
            return Weight.FAULTY
        if any(since < claim.index for since in _list_contested(claims, claim.author, self.run)):
            return Weight.PARTY
        if self._is_elsewhere:
            return Weight.ELSEWHERE
        if is_adverse and all(find_enough_validators(claims.epoch_history, each) for each in self.opposed):
            return Weight.OUTVOTED
        return Weight.COUNTS

    @property
    def fault(self) -> Fault | None:
        """How it contradicts the log. It is judged against the segments of its branch at the time of its beacon."""
        return self._draw[0]

    @property
    def last_drawn(self) -> Sequence[Segment]:
        """The last of the segments from which the sample was drawn; none if it has a fault.

        Branches of equal length give the same sample, so one in their common part was drawn from each of them.
        """
        return self._draw[1]

    def was_drawn_from(self, segment: Segment) -> bool:
        """Return whether the sample was drawn from segments that include this one."""
        own = self._tree.find_head(digest_of(segment.predicate.head, HEAD))
        return own is not None and any(self._tree.leads_to(own, last) for last in self.last_drawn)

    @cached_property
    def _draw(self) -> tuple[Fault | None, Sequence[Segment]]:
        replay, tree, at = self.claim.predicate, self._tree, self.claim.index
        sampled = list(filter(None, map(self._find_segment, replay.sampled)))
        if not sampled or len(sampled) < len(replay.sampled) or any(segment.index > at for segment in sampled):
            return "segment", ()
        nodes = list(filter(None, (tree.find_head(digest_of(each.predicate.head, HEAD)) for each in sampled)))
        latest = max(nodes, key=lambda segment: segment.predicate.number)
        ends = [
            last
            for last in tree.list_descendants(latest, replay.segments)
            if last.index < at and tree.add_up([last]).with_steps <= (replay.eligible or replay.segments)
        ]
        if not ends or not all(tree.leads_to(segment, latest) for segment in nodes):
            return "count", ()
        if self.beacon_size is None:  # any later branch may have been logged after the beacon
            return None, [min(ends, key=lambda segment: segment.index)]
        size = min(self.beacon_size, at)
        ends = [last for last in ends if last.index < size]
        if not ends or any(segment.index >= size for segment in sampled):
            return "beacon", ()
        ends = [last for last in ends if not tree.was_continued(last, size)]
        return None if ends else "count", ends

    @cached_property
    def beacon_size(self) -> int | None:
        """The size of the log whose root is the beacon; None if this reader knows of no such root."""
        return self._claims.size_at(digest_of(self.claim.predicate.beacon, "sha256"))

    @cached_property
    def total(self) -> int:
        """The number of segments with steps from which it drew, or that led to the weights if those are more.

        A sample on another branch adds to the latter, so that it never takes the place of a leading segment.
        """
        replay, stage = self.claim.predicate, self._stages[0]
        logged = stage.totals.with_steps if stage.ends else stage.tree.most_with_steps
        sampled = map(stage.tree.find_head, self.list_heads(*(each.outcome for each in replay.sampled)))
        elsewhere = sum(segment is not None and not stage.includes(segment) for segment in sampled)
        return max(replay.eligible or replay.segments, logged + elsewhere)

    @property
    def opposed(self) -> list[Sequence[Claim[Replay]]]:
        """For each segment that diverged and led to the weights, other examiners' exact replays of it that count."""
        exact, heads = _index_exact_replays(self._claims, self.run), filter(self._is_leading, self._worst_heads)
        return [[each for each in exact.get(head, ()) if each.author != self.claim.author] for head in heads]

    def list_heads(self, *outcomes: str) -> list[bytes | None]:
        """Return the distinct heads of the logged segments that were sampled with one of these outcomes."""
        sampled = (self._find_segment(each) for each in self.claim.predicate.sampled if each.outcome in outcomes)
        return list(dict.fromkeys(digest_of(each.predicate.head, HEAD) for each in filter(None, sampled)))

    @property
    def _worst_heads(self) -> list[bytes | None]:
        """The segments with the worst outcome. If only the overall outcome reports it, that may be any sampled one."""
        outcomes = {each.outcome for each in self.claim.predicate.sampled}
        return self.list_heads(self.outcome) if self.outcome in outcomes else self.list_heads(*outcomes)

    @property
    def _is_elsewhere(self) -> bool:
        """Whether it diverged or could not run only in logged segments that did not lead to the weights."""
        heads = [] if self.matches else self._worst_heads
        return bool(heads) and not any(map(self._is_leading, heads))

    def _is_leading(self, head: bytes | None) -> bool:
        return any((segment := stage.tree.find_head(head)) and stage.includes(segment) for stage in self._stages)

    @cached_property
    def _stages(self) -> list[Stage]:
        """The stage as it was logged, and without withdrawn segments, so that a withdrawal hides no divergence."""
        views = [self._claims.logged, *([self._claims] if self._claims.has_errors else [])]
        return [find_stage(view, self.run, self._weights) for view in views]

    @cached_property
    def _tree(self) -> SegmentTree:
        return find_tree(self._claims.logged, self.run)

    def _find_segment(self, sampled: ReplayedSegment) -> Claim[TrainingSegment] | None:
        cited = digest_of(sampled.segment, HEAD) or digest_of(sampled.segment, STATEMENT) or b""
        return _index_segments(self._claims.logged, self.run).get(cited)


def covers(replays: Sequence[WeighedReplay], stage: Stage) -> bool:
    """Return whether each segment at which a stage ends is among those from which one of these replays drew."""
    return bool(replays) and all(any(each.was_drawn_from(end.segment) for each in replays) for end in stage.ends)


@cached
def _index_segments(logged: Claims, run: Claim[TrainingRun]) -> Mapping[bytes, Claim[TrainingSegment]]:
    """Return each segment's first attestation by its head, and by the ID that cites a publisher's (PB10)."""
    found = dict[bytes, Claim[TrainingSegment]]()
    for segment in sorted(list_segments(logged, run), key=lambda each: each.index):
        for name in filter(None, (digest_of(segment.predicate.head, HEAD), segment.envelope or segment.id)):
            found.setdefault(name, segment)
    return found


@cached
def _index_exact_replays(claims: Claims, run: Claim[TrainingRun]) -> Mapping[bytes | None, Sequence[Claim[Replay]]]:
    """Return each examiner's first exact replay that counts, by the head of the segment."""
    found = defaultdict[bytes | None, dict[str, Claim[Replay]]](dict)
    for claim in filter(claims.is_examiner, list_replays(claims, run.digest(HEAD))):
        replay = WeighedReplay(claims, claim, run)
        if replay.outcome != "diverged" and replay.weight is Weight.COUNTS:
            for head in replay.list_heads("exact"):
                found[head].setdefault(claim.author, claim)
    return {head: list(by_author.values()) for head, by_author in found.items()}


@cached
def _list_contested(claims: Claims, examiner: str, run: Claim[TrainingRun]) -> Sequence[int]:
    """Return the log indices at which a run's author attested the run or its models, if an examiner contests them."""
    own, head = claims.by(run.author).logged, run.digest(HEAD)
    if any(copy.index > run.index for copy in claims.by(examiner).logged.of(TrainingRun, HEAD, head)):
        return [run.index]
    outputs: list[Claim[Predicate]] = [*list_segments(own, run)[-1:], *own.mentioning(Model, HEAD, head)]
    outputs += (*own.mentioning(Release, HEAD, head), *own.mentioning(Release, STATEMENT, run.id))
    return [each.index for each in outputs if each.weights and contests(claims, examiner, each.weights, each.index)]
