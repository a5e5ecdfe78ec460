"""Decide whether a replay counts for a training run (disputes.md, DS4 and DS6)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Literal, TypeAlias

from glasslog.claims.disputes.examiners import Weight, contests, is_on_side_of
from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.compromised_keys import find_enough_validators
from glasslog.claims.index.examiner_checks import list_replays
from glasslog.claims.index.run_segments import SegmentNumbers, list_segments, summarise_segments
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import Replay, ReplayedSegment
from glasslog.predicates.field_types import HEAD, STATEMENT
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment

Fault: TypeAlias = Literal["segment", "count", "beacon"]


class WeighedReplay:
    """A replay that is not withdrawn, judged against one author's run. Withdrawn segments still belong to the run."""

    def __init__(self, claims: Claims, claim: Claim[Replay], run: Claim[TrainingRun]) -> None:
        self._claims = claims.effective().everyone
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
            return Weight.COUNTS
        if not is_adverse and is_on_side_of(claims, claim, self.run.author):
            return Weight.PARTY
        if not claims.is_examiner(claim):
            return Weight.UNTRUSTED
        if not self._diverged if is_adverse else self.fault is not None:
            return Weight.FAULTY
        if any(since < claim.index for since in _list_contested(claims, claim.author, self.run)):
            return Weight.PARTY
        if is_adverse and all(find_enough_validators(claims.epoch_history, each) for each in self.opposed):
            return Weight.OUTVOTED
        return Weight.COUNTS

    @cached_property
    def fault(self) -> Fault | None:
        """How it contradicts the log. It is judged against the segments that were logged at its beacon."""
        replay = self.claim.predicate
        sampled = [self._find_segment(each) for each in replay.sampled]
        if not sampled or any(segment is None or segment.index > self.claim.index for segment in sampled):
            return "segment"
        logged = summarise_segments(self._claims.logged, self.run, SegmentNumbers)
        last = max(segment.predicate.number for segment in filter(None, sampled))
        is_too_few = (replay.eligible or replay.segments) < logged.count_with_steps(self.claim.index, replay.segments)
        if is_too_few or not last <= replay.segments <= logged.find_highest(self.claim.index):
            return "count"
        if self.beacon_size is None:
            return None
        at_beacon = logged.find_highest(min(self.beacon_size, self.claim.index))
        if at_beacon < replay.segments or any(each.index >= self.beacon_size for each in filter(None, sampled)):
            return "beacon"
        return "count" if at_beacon > replay.segments else None

    @cached_property
    def beacon_size(self) -> int | None:
        """The size of the log whose root is the beacon; None if this reader knows of no such root."""
        return self._claims.size_at(digest_of(self.claim.predicate.beacon, "sha256"))

    @cached_property
    def total(self) -> int:
        """The number of the run's segments with steps, whether the log or the examiner counts more."""
        replay = self.claim.predicate
        return max(
            replay.eligible or replay.segments, summarise_segments(self._claims.logged, self.run, _count_with_steps)
        )

    @property
    def opposed(self) -> list[Sequence[Claim[Replay]]]:
        """For each segment that diverged, other examiners' exact replays of it that count."""
        exact = _index_exact_replays(self._claims, self.run)
        return [[each for each in exact.get(head, ()) if each.author != self.claim.author] for head in self._diverged]

    def list_heads(self, *outcomes: str) -> list[bytes | None]:
        """Return the distinct heads of the logged segments that were sampled with one of these outcomes."""
        sampled = (self._find_segment(each) for each in self.claim.predicate.sampled if each.outcome in outcomes)
        return list(dict.fromkeys(digest_of(each.predicate.head, HEAD) for each in filter(None, sampled)))

    @property
    def _diverged(self) -> list[bytes | None]:
        """If only the overall outcome reports a divergence, it may be in any sampled segment."""
        outcomes = {each.outcome for each in self.claim.predicate.sampled}
        return self.list_heads("diverged") if "diverged" in outcomes else self.list_heads(*outcomes)

    def _find_segment(self, sampled: ReplayedSegment) -> Claim[TrainingSegment] | None:
        cited = digest_of(sampled.segment, HEAD) or digest_of(sampled.segment, STATEMENT) or b""
        return _index_segments(self._claims.logged, self.run).get(cited)


def _count_with_steps(segments: Sequence[Claim[TrainingSegment]]) -> int:
    return len({each.predicate.number for each in segments if each.predicate.has_steps})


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
