"""Join the optimizer calls that consume the same backward passes into one step (specs/protocol/custody.md, C9).

A script does not say when its step is complete. So a step stays open only while another optimizer has gradients that
it may still apply, as AdamW has after Muon's call.
"""

from __future__ import annotations

import weakref
from collections import deque
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Any

from glasslog_lab.recorder._pytorch.module_inspection import find_ids, list_parameters
from glasslog_lab.recorder._pytorch.step_hooks import HOOKS
from glasslog_lab.recorder.digests import State

type _Value = float | Callable[[], float | None]
_PATTERNS_MAX = 16  # a script may create new optimizers all the time


@dataclass
class OpenStep:
    """What is known of a step after one or more of its optimizer calls.

    Attributes:
        last_pass: The number of the last backward pass before it.
        parameters: The ids of the called optimizers' parameters.
        is_applied: Whether some call is known to have updated the weights.
        overflows: For each call on a device, the function that tells whether it was skipped.
        is_marked: Whether the weights' stamps are those after its latest call.
        hashed: The parameters after its latest call, if the model is compared by content (C2).
        is_overwritten: Whether its weights were replaced before it was recorded, so that it cannot commit to them.
        has_fault: Whether the recorder failed to note one of its calls.
    """

    last_pass: int
    batch: Callable[[], bytes | None] | None = None
    values: dict[str, _Value] = field(default_factory=dict[str, _Value])
    optimizers: weakref.WeakSet[Any] = field(default_factory=weakref.WeakSet[Any])
    parameters: set[int] = field(default_factory=set[int])
    gradients: list[State] = field(default_factory=list[State])
    rng: bytes | None = None
    tokens: int = 0
    flop: int = 0
    epoch: int = 0
    is_applied: bool = False
    overflows: list[Callable[[], Any]] = field(default_factory=list[Callable[[], Any]])
    is_marked: bool = False
    hashed: State | None = None
    is_overwritten: bool = False
    has_fault: bool = False

    def takes(self, optimizer: Any) -> bool:
        """Return whether a call of this optimizer, made now, belongs to the step."""
        return self.last_pass == HOOKS.last_pass and optimizer not in self.optimizers

    def has_overflowed(self) -> bool:
        """Return whether every call was skipped. This may wait for a device."""
        return not self.is_applied and all(read() for read in self.overflows)


class ModelOptimizers:
    """The optimizers that hold parameters of one model."""

    def __init__(self) -> None:
        self._all = weakref.WeakSet[Any]()
        self._created = -1
        self._last_called: weakref.WeakSet[Any] | None = None
        self._patterns = deque[frozenset[int]](maxlen=_PATTERNS_MAX)  # the ids of the optimizers of earlier steps

    def update(self, optimizers: Iterable[Any], created: int, list_ids: Callable[[], Collection[int]]) -> None:
        """Choose the model's among the process's ``optimizers``, if any were ``created`` since the last time."""
        if created == self._created:
            return
        self._created = created
        ids = list_ids()
        having_groups = (optimizer for optimizer in list(optimizers) if hasattr(optimizer, "param_groups"))
        self._all = weakref.WeakSet(one for one in having_groups if not find_ids(one).isdisjoint(ids))

    def note_recorded(self, step: OpenStep) -> None:
        """Note which optimizers a complete step called."""
        self._last_called = step.optimizers
        called = frozenset(map(id, step.optimizers))
        if called not in self._patterns:
            self._patterns.append(called)

    def is_usual(self, step: OpenStep) -> bool:
        """Return whether an earlier step called just this step's optimizers, and none called further ones with them."""
        called = frozenset(map(id, step.optimizers))
        return called in self._patterns and not any(called < pattern for pattern in self._patterns)

    def may_continue(self, step: OpenStep) -> bool:
        """Return whether an optimizer that the step has not called yet has gradients to apply."""
        for optimizer in self._all:
            if optimizer in step.optimizers:
                continue
            waiting = {id(value) for value in list_parameters(optimizer) if value.grad is not None}
            # One that shares all these parameters is usually a wrapper, or is no longer used.
            is_in_use = self._last_called is None or optimizer in self._last_called
            if waiting and (is_in_use or not waiting <= step.parameters):
                return True
        return False
