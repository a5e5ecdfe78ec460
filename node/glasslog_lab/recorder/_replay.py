"""Replay sampled segments of a recorded run and compare every step (specs/protocol/custody.md, C10).

The lab supplies a function ``replay(first_step, last_step)``. It restores the state after ``first_step - 1``, yields it
as a ``Replayed``, then runs each step and yields the resulting state.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from fractions import Fraction
from importlib import import_module
from pathlib import Path
from typing import Literal, NamedTuple, cast

from glasslog.custody import EventKind, Record, Segment, choose_segments, detection_probability
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder._journal import Journal

State = Literal["exact", "within-tolerance", "diverged", "unable"]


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


@dataclass(frozen=True, slots=True)
class SegmentOutcome:
    """The result of replaying one segment. ``first_diverged`` is a step; ``bound`` is the largest deviation."""

    index: int
    first_step: int
    last_step: int
    state: State
    steps: int
    first_diverged: int | None = None
    bound: float | None = None
    reason: str = ""


@dataclass(frozen=True, slots=True)
class ReplayOutcome:
    """The result of a replay. ``detection`` is the probability that the sample includes one falsified segment."""

    beacon: bytes
    segments: int
    sampled: tuple[int, ...]
    state: State
    first_diverged: int | None
    tolerance: float
    detection: Fraction
    outcomes: tuple[SegmentOutcome, ...]


def replay_run(
    journal: Journal, function: ReplayFunction, *, beacon: bytes, count: int, tolerance: float = 0.0
) -> ReplayOutcome:
    """Replay ``count`` segments sampled by ``beacon``: randomness published after the run's last head was logged.

    Raises:
        OperatingError: REPLAY-01 if ``count`` is not between 1 and the number of segments.
    """
    total = len(journal.segments)
    if not 1 <= count <= total:
        raise OperatingError("REPLAY-01", f"the run has {total} segments")
    sampled = choose_segments(beacon, journal.chain.start.run, total, count)
    before = [journal.chain.start.initial_params, *[segment.params for segment, _ in journal.segments]]
    outcomes = tuple(_replay_segment(*journal.segments[index], function, tolerance, before[index]) for index in sampled)
    order: tuple[State, ...] = ("diverged", "unable", "within-tolerance", "exact")
    worst = order[min(order.index(outcome.state) for outcome in outcomes)]
    diverged = [outcome.first_diverged for outcome in outcomes if outcome.first_diverged is not None]
    return ReplayOutcome(
        beacon, total, sampled, worst, min(diverged, default=None), tolerance,
        detection_probability(total, 1, count), outcomes,
    )  # fmt: skip


def _replay_segment(
    segment: Segment, records: list[bytes], function: ReplayFunction, tolerance: float, before: bytes | None
) -> SegmentOutcome:
    """Replay one segment, restarting at each gap, resume or rollback.

    If ``function`` fails, the state is ``unable``.

    ``before`` is the recorded root at the segment's start. The restored state must match it, or a segment could be
    replayed exactly from substituted parameters.
    """
    states, first, bounds, steps = set[State](), list[int](), list[float](), 0
    outcome = SegmentOutcome(segment.index, segment.first_step, segment.last_step, "unable", 0)
    reason = ""
    for span in _split_ranges(records, before):
        begin, end = min(span.steps), max(span.steps)
        steps += end - begin + 1
        try:
            found = {result.step: result for result in function(begin, end)}
        except Exception as error:  # noqa: BLE001  the lab's own function may fail in any way, and that is the outcome
            return replace(outcome, steps=steps, reason=f"{type(error).__name__}: {error}"[:200])
        recorded = span.steps if span.before is None else {begin - 1: span.before, **span.steps}
        for step, root in sorted(recorded.items()):
            replayed = found.get(step)
            same_batch = replayed is None or replayed.batch in (None, span.batches.get(step, replayed.batch))
            if replayed is not None and replayed.params == root and same_batch:
                continue
            deviation = replayed.deviation if replayed and same_batch else None
            if deviation is not None and deviation <= tolerance:
                bounds.append(deviation)
                states.add("within-tolerance")
                continue
            states.add("diverged")
            first.append(max(step, begin))
            reason = reason or ("" if same_batch else f"step {step} was done with another batch")
            break
    if not steps:
        without = any(Record.decode(data).event.kind in (EventKind.STEP, EventKind.GAP) for data in records)
        return replace(outcome, reason="no step with its parameters") if without else replace(outcome, state="exact")
    state: State = "diverged" if first else "within-tolerance" if states else "exact"
    return replace(
        outcome, state=state, steps=steps, first_diverged=min(first, default=None), bound=max(bounds, default=None),
        reason=reason,
    )  # fmt: skip


class _StepRange(NamedTuple):
    """A range of consecutive steps to replay: the weights' root before it, and each step's root and batch digest."""

    before: bytes | None
    steps: dict[int, bytes]
    batches: dict[int, bytes]


def _split_ranges(records: list[bytes], before: bytes | None) -> list[_StepRange]:
    found = [_StepRange(before, {}, {})]
    for data in records:
        event = Record.decode(data).event
        if event.kind in (EventKind.GAP, EventKind.RESUME, EventKind.ROLLBACK):
            found.append(_StepRange(event.params, {}, {}))
        elif event.kind is EventKind.STEP and event.params is not None:
            found[-1].steps[event.step] = event.params
            if event.batch is not None:
                found[-1].batches[event.step] = event.batch
    return [span for span in found if span.steps]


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
