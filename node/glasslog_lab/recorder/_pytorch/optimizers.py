"""Watch the steps of all PyTorch and DeepSpeed optimizers, and read what they hold (specs/protocol/custody.md, C9).

Global optimizer hooks see every step. GradScaler skips a step without calling any hook, so its ``step`` is wrapped to
report the skip. So is the ``step`` of DeepSpeed's wrappers, which are no ``torch.optim.Optimizer``.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from importlib import import_module
from inspect import currentframe
from types import FrameType
from typing import Any

from glasslog_lab.recorder._pytorch import deepspeed
from glasslog_lab.recorder._pytorch.module_inspection import find_ids, list_parameters
from glasslog_lab.recorder._pytorch.step_hooks import HOOKS, patch

Listener = Callable[[Any], None]


class StepHooks:
    """Reports each update of an optimizer once, however many optimizers are nested in it, until closed.

    Each attribute is a list of functions, which are called in order with the optimizer.

    Attributes:
        before: Called before an update.
        after: Called after an update.
        skipped: Called instead of both if a gradient scaler skips the update.
        before_partition: Called during an update by DeepSpeed, before its wrapped optimizer updates master weights.
    """

    def __init__(self) -> None:
        self.before, self.after = list[Listener](), list[Listener]()
        self.skipped, self.before_partition = list[Listener](), list[Listener]()
        self._undo = ExitStack()
        self._running = threading.local()  # the optimizer step in progress
        self._watched = set[type]()
        self._count = 0

    def hook(self) -> None:
        """Install the hooks."""
        optimizers: Any = import_module("torch.optim.optimizer")

        self._undo.enter_context(optimizers.register_optimizer_step_pre_hook(self._before))
        self._undo.enter_context(optimizers.register_optimizer_step_post_hook(self._after))
        self._undo.callback(patch(import_module("torch").amp.GradScaler, "step", self._wrap_scaler))
        self._undo.callback(self._watched.clear)
        # The script may import DeepSpeed later, but a backward pass precedes its first step.
        HOOKS.before_backward.append(self._watch_deepspeed)
        self._undo.callback(HOOKS.before_backward.remove, self._watch_deepspeed)

    def close(self) -> None:
        """Remove the hooks."""
        self._undo.close()

    def _watch_deepspeed(self) -> None:
        for kind in deepspeed.list_wrapper_types():
            if kind not in self._watched and "step" in vars(kind):
                self._watched.add(kind)
                self._undo.callback(patch(kind, "step", self._wrap_deepspeed))

    @property
    def _is_in_deepspeed(self) -> bool:
        return bool(getattr(self._running, "deepspeed", False))

    def _before(self, optimizer: Any, *_: Any) -> None:
        if self._is_in_deepspeed:
            _notify(self.before_partition, optimizer)
            return
        step, ids = _find_step(), find_ids(optimizer)
        if deepspeed.is_setting_up(step):
            return
        outer: tuple[int, set[int]] | None = getattr(self._running, "step", None)
        if outer is not None and ids <= outer[1] and _is_within(outer[0], step):
            return  # a nested optimizer or superclass step is part of the same update
        self._running.step = id(step), ids
        _notify(self.before, optimizer)

    def _after(self, optimizer: Any, *_: Any) -> None:
        step: tuple[int, set[int]] | None = getattr(self._running, "step", None)
        if step is not None and step[0] == id(_find_step()) and not self._is_in_deepspeed:
            self._running.step = None
            self._count += 1
            _notify(self.after, optimizer)

    def _wrap_scaler(self, original: Callable[..., Any]) -> Callable[..., Any]:
        def step(scaler: Any, optimizer: Any, *args: Any, **kwargs: Any) -> Any:
            before = self._count
            result = original(scaler, optimizer, *args, **kwargs)
            if self._count == before and not self._is_in_deepspeed:
                _notify(self.skipped, optimizer)
            return result

        return step

    def _wrap_deepspeed(self, original: Callable[..., Any]) -> Callable[..., Any]:
        def step(wrapper: Any, *args: Any, **kwargs: Any) -> Any:
            if self._is_in_deepspeed:  # a superclass's step
                return original(wrapper, *args, **kwargs)
            _notify(self.before, wrapper)
            self._running.deepspeed = True
            try:
                result = original(wrapper, *args, **kwargs)
            finally:
                self._running.deepspeed = False
            self._count += 1
            _notify(self.after, wrapper)
            return result

        return step


def _notify(listeners: Iterable[Listener], optimizer: Any) -> None:
    for listener in listeners:
        listener(optimizer)


def _find_step() -> FrameType | None:
    """Return the stack frame that calls both the pre-step and the post-step hook: the caller's caller."""
    here = currentframe()
    hook = None if here is None else here.f_back
    return None if hook is None else hook.f_back


def _is_within(outer: int, step: FrameType | None) -> bool:
    frame = None if step is None else step.f_back
    while frame is not None and id(frame) != outer:
        frame = frame.f_back
    return frame is not None


def list_rates(optimizer: Any) -> list[Any]:
    """Return the learning rate of each parameter group."""
    inner = optimizer.optimizer if deepspeed.is_wrapper(optimizer) else optimizer
    return [group.get("lr", 0.0) for group in inner.param_groups]


def find_overflow(optimizer: Any) -> Any:
    """Return the flag which says that the last step changed nothing: a bool, a tensor, or None if there is no flag."""
    # A fused optimizer is called although the gradients overflowed, and so is DeepSpeed's wrapper.
    return getattr(optimizer, "overflow" if deepspeed.is_wrapper(optimizer) else "found_inf", None)


def read_optimizer(optimizer: Any) -> dict[int, Mapping[str, Any]]:
    """Return an optimizer's state, numbered as by ``state_dict``, which some optimizers gather from all ranks.

    Under DeepSpeed, it is the state of this rank's partitions, and includes their master weights.
    """
    if deepspeed.is_wrapper(optimizer):
        inner = optimizer.optimizer
        masters = enumerate(list_parameters(inner))
        return {number: {**inner.state.get(master, {}), "master": master} for number, master in masters}
    numbered = enumerate(list_parameters(optimizer))
    return {number: optimizer.state[value] for number, value in numbered if value in optimizer.state}
