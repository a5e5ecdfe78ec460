"""Count and bound the work of a replica's steps, without knowing its code and without timing it.

The unit is an event of Python's tracer: a line, a call or a return.
"""

from __future__ import annotations

import sys
from types import FrameType
from typing import Any

from glasslog.consensus import effects as fx
from glasslog.consensus.messages import BlockBody
from glasslog.consensus.replica import Replica
from glasslog.consensus.wire import encode_message
from system.simulation.oracles.violation import Violation

# Each step has an allowance. What steps need beyond it adds up, and what they leave unused takes that down again.
# A step may consider each validator as a source for each of its requests, of which A22 allows a fixed number.
WORK_PER_VALIDATOR = 1_250
WORK_PER_HEIGHT = 2_500  # that the step finalizes,
HEIGHTS_MAX = 512  # up to this many: two responses
WORK_PER_BYTE = 4  # of the step's message, unless that is a block, whose entries are validated in slices
EXCESS_MAX = 90_000  # enough to plan a response's heights, and less than a single loop over a gap's views


class WorkMeter:
    """The oracle for the steps of one node."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.total = 0
        self._excess = 0

    def step(self, replica: Replica, now: fx.Now, event: fx.Event) -> list[fx.Effect]:
        """Return the effects of a step. Raise ``Violation`` if it, or a series of steps, needs too much work."""
        work = 0

        def count(frame: FrameType, kind: str, argument: object) -> Any:
            nonlocal work
            work += 1
            return count

        previous = sys.gettrace()
        sys.settrace(count)
        try:
            effects = replica.step(now, event)
        finally:
            sys.settrace(previous)
        self.total += work
        allowed = _compute_allowance(len(replica.membership.validators), event, effects)
        self._excess = max(self._excess + work - allowed, 0)
        if self._excess > EXCESS_MAX:
            cause = type(event.message if isinstance(event, fx.PeerMessage) else event).__name__
            step = f"{work} units for a {cause}, where {allowed} are allowed"
            raise Violation(f"WORK {self.name} needs {step}; its recent steps needed {self._excess} too many")
        return effects


def _compute_allowance(validators: int, event: fx.Event, effects: list[fx.Effect]) -> int:
    records = [record for effect in effects if isinstance(effect, fx.Persist) for record in effect.records]
    heights = sum(isinstance(record, fx.FinalHeight) for record in records)
    heights += sum(len(record.made_final) for record in records if isinstance(record, fx.EpochBegun))
    allowed = WORK_PER_VALIDATOR * validators + WORK_PER_HEIGHT * min(heights, HEIGHTS_MAX)
    if isinstance(event, fx.PeerMessage) and not isinstance(event.message, BlockBody):
        allowed += WORK_PER_BYTE * len(encode_message(event.message))
    return allowed
