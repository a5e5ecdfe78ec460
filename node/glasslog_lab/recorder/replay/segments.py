"""Replay sampled segments of a recorded run and compare every step (specs/protocol/custody.md, C10).

A replay runs either the recorded command (``command.py``) or a function ``replay(first_step, last_step)``. The
function restores the state after ``first_step - 1``, yields it as a ``Replayed``, then runs each step and yields the
resulting state.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from fractions import Fraction
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Literal, cast

from glasslog.custody.replay_sampling import DRAW, detection_probability, draw_segments
from glasslog.text.plurals import count_of
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder.journal import Journal
from glasslog_lab.recorder.replay.plan import History, Span, UnableError

State = Literal["exact", "within-tolerance", "diverged", "unable"]
_WORST_FIRST: tuple[State, ...] = ("diverged", "unable", "within-tolerance", "exact")


@dataclass(frozen=True, slots=True)
class Replayed:
    """The replayed state after ``step``; ``deviation`` is its largest absolute difference from the original run.

    ``batch`` is the step's ``digests.batch_digest``. If given, it must equal the recorded digest.
    """

    step: int
    params: bytes
    deviation: float | None = None
    batch: bytes | None = None


ReplayFunction = Callable[[int, int], Iterable[Replayed]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The result of replaying some steps. ``first_diverged`` is a step; ``bound`` is the largest deviation.

    ``reason`` is published. ``detail`` is not, because it may quote paths and the output of the lab's code.
    ``batches`` says whether every step's batch commitment was reproduced.
    """

    state: State
    steps: int = 0
    first_diverged: int | None = None
    bound: float | None = None
    reason: str = ""
    detail: str = ""
    batches: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentOutcome(Verdict):
    """The result of replaying one segment."""

    index: int
    first_step: int
    last_step: int


@dataclass(frozen=True, slots=True)
class ReplayOutcome:
    """The result of a replay that sampled among the ``eligible`` of a run's ``segments``: those with steps.

    ``detection`` is the probability that the segments which could be replayed include one falsified segment.
    """

    beacon: bytes
    segments: int
    sampled: tuple[int, ...]
    state: State
    first_diverged: int | None
    tolerance: float
    detection: Fraction
    outcomes: tuple[SegmentOutcome, ...]
    eligible: int
    draw: str = DRAW

    @property
    def batches(self) -> bool:
        """Whether the batch commitment of every replayed step was reproduced."""
        return all(outcome.batches for outcome in self.outcomes)


def replay_run(
    journal: Journal, function: ReplayFunction, *, beacon: bytes, count: int, tolerance: float = 0.0
) -> ReplayOutcome:
    """Replay ``count`` segments with ``function``, sampled by ``beacon``. Raises as ``draw_sample``."""
    history, replay = History(journal), partial(_call_function, function, tolerance)
    return replay_sample(journal, lambda index: map(replay, history.list_spans(index)), beacon, count, tolerance)


def list_eligible(journal: Journal) -> list[int]:
    """Return the indices of the segments that have steps."""
    return [segment.index for segment, _ in journal.segments if segment.counts.steps]


def draw_sample(journal: Journal, beacon: bytes, count: int) -> tuple[int, ...]:
    """Return the indices of ``count`` segments with steps, or of all of them if there are fewer.

    Raises:
        OperatingError: REPLAY-01 if ``count`` is not between 1 and the number of segments, or if none has steps.
    """
    eligible = list_eligible(journal)
    if not eligible:
        raise OperatingError("REPLAY-01", "no segment of the run has a step", "replay a run that trained")
    if not 1 <= count <= len(journal.segments):
        raise OperatingError(
            "REPLAY-01", f"the run has {count_of(len(journal.segments), 'segment')}, {len(eligible)} with steps"
        )
    return draw_segments(beacon, journal.chain.start.run, eligible, min(count, len(eligible)))


def replay_sample(
    journal: Journal, replay: Callable[[int], Iterable[Verdict]], beacon: bytes, count: int, tolerance: float
) -> ReplayOutcome:
    """Draw a sample and ``replay`` each of its segments, by index. Raises as ``draw_sample``."""
    sampled, eligible = draw_sample(journal, beacon, count), len(list_eligible(journal))
    outcomes = list[SegmentOutcome]()
    for index in sampled:
        segment, verdicts = journal.segments[index][0], list[Verdict]()
        try:
            for verdict in replay(index):
                verdicts.append(verdict)
        except UnableError as error:
            verdicts.append(Verdict(state="unable", reason=error.reason, detail=error.detail))
        worst = _find_worst(verdicts)
        outcomes.append(
            SegmentOutcome(
                index=index,
                first_step=segment.first_step,
                last_step=segment.last_step,
                state=worst.state,
                steps=sum(verdict.steps for verdict in verdicts),
                first_diverged=worst.first_diverged,
                bound=max((verdict.bound for verdict in verdicts if verdict.bound is not None), default=None),
                reason=worst.reason,
                detail=worst.detail,
                batches=all(verdict.batches for verdict in verdicts),
            )
        )
    replayed = sum(outcome.state != "unable" for outcome in outcomes)
    worst, detection = _find_worst(outcomes), detection_probability(eligible, 1, replayed)
    return ReplayOutcome(
        beacon,
        len(journal.segments),
        sampled,
        worst.state,
        worst.first_diverged,
        tolerance,
        detection,
        tuple(outcomes),
        eligible,
    )


def _find_worst(verdicts: Sequence[Verdict]) -> Verdict:
    return min(verdicts, key=lambda verdict: (_WORST_FIRST.index(verdict.state), verdict.first_diverged or 0))


def _call_function(function: ReplayFunction, tolerance: float, span: Span) -> Verdict:
    """Replay a span. The restored state must be the recorded one, or other parameters could be substituted."""
    try:
        found = {result.step: result for result in function(span.first, span.last)}
    except Exception as error:  # the lab's own function may fail in any way, and that is the outcome
        raise UnableError(f"the replay function raised {type(error).__name__[:100]}", str(error)) from error
    steps, bounds, batches = span.last - span.first + 1, list[float](), 0
    for step in range(span.first - 1, span.last + 1):
        root, batch = span.roots.get(step), span.batches.get(step) if step >= span.first else None
        replayed, at = found.get(step), max(step, span.first)
        if replayed is not None and batch is not None and replayed.batch is not None:
            if replayed.batch != batch:
                reason = f"step {step} was done with another batch"
                return Verdict(state="diverged", steps=steps, first_diverged=at, reason=reason)
            batches += 1
        if root is None or (replayed is not None and replayed.params == root):
            continue
        if replayed is None or replayed.deviation is None or not replayed.deviation <= tolerance:
            return Verdict(state="diverged", steps=steps, first_diverged=at)
        bounds.append(replayed.deviation)
    state: State = "within-tolerance" if bounds else "exact"
    return Verdict(state=state, steps=steps, bound=max(bounds, default=None), batches=batches == steps)


def load_function(name: str) -> ReplayFunction:
    """Import ``module:function``, also searching the current folder; raise REPLAY-02 if that fails."""
    module, _, attribute = name.partition(":")
    here = str(Path.cwd())
    if here not in sys.path:
        sys.path.insert(0, here)
    try:
        function: object = getattr(import_module(module), attribute)
    except (ImportError, AttributeError, ValueError) as error:
        raise OperatingError("REPLAY-02", f"{name} cannot be loaded: {error}") from error
    if not callable(function):
        raise OperatingError("REPLAY-02", f"{name} is not a function")
    return cast("ReplayFunction", function)
