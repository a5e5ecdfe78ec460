"""Watch the calls of all PyTorch and DeepSpeed optimizers, and read what they hold (specs/protocol/custody.md, C9).

Global optimizer hooks see every call. GradScaler skips one without calling any hook, so its ``step`` is wrapped to
report the skip. So is the ``step`` of DeepSpeed's wrappers, which are no ``torch.optim.Optimizer``.
"""

from __future__ import annotations

import threading
import weakref
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from importlib import import_module
from inspect import currentframe
from types import FrameType
from typing import Any, NamedTuple

from glasslog_lab.recorder._pytorch import deepspeed
from glasslog_lab.recorder._pytorch.devices import is_capturing, on_host
from glasslog_lab.recorder._pytorch.module_inspection import (
    find_ids,
    find_instances,
    list_parameters,
    list_tensors,
    outside_compiler,
)
from glasslog_lab.recorder._pytorch.step_hooks import HOOKS, patch
from glasslog_lab.recorder.digests import root_of

Listener = Callable[[Any], None]
_MODULE = "torch.optim.optimizer"


class _Call(NamedTuple):
    """An optimizer's call in progress. ``root`` is that of its parameters, if the call may prove to be idle."""

    frame: int
    parameters: set[int]
    root: bytes | None


class StepHooks:
    """Reports each call of an optimizer once, however many optimizers are nested in it, until closed.

    A call is *idle* if no backward pass is behind it and it changes no weight. PyTorch's ``get_state_dict`` makes such
    a call to allocate the optimizer's state. Each list has functions, which are called in order with the optimizer.

    Attributes:
        before: Called before a call that has a backward pass behind it.
        before_gradient_free: Called before any other call.
        idle: Called after such a call if it was idle. Otherwise ``before`` and ``after`` are both called then.
        after: Called after a call that was not idle.
        skipped: Called instead of all these if a gradient scaler skips the call.
        before_partition: Called during an update by DeepSpeed, before its wrapped optimizer updates master weights.
        finds_idle_calls: False to report every call as an update, as releases up to 0.7.0 did.
        optimizers: All optimizers that exist, also those that were not called yet.
        has_restored_state: Whether the script has loaded an optimizer's state, as only a resuming one does.
        created: The number of optimizers that were ever added to ``optimizers``.
    """

    def __init__(self) -> None:
        self.before = list[Listener]()
        self.before_gradient_free = list[Listener]()
        self.idle = list[Listener]()
        self.after = list[Listener]()
        self.skipped = list[Listener]()
        self.before_partition = list[Listener]()
        self.finds_idle_calls = True
        self.optimizers = weakref.WeakSet[Any]()
        self.has_restored_state = False
        self.created = 0
        self._undo = ExitStack()
        self._running = threading.local()
        self._watched = set[type]()
        self._consumed = weakref.WeakKeyDictionary[Any, int]()  # the last backward pass at its creation or last call
        self._gradient_free = weakref.WeakSet[Any]()  # those that have changed weights without a backward pass

    def hook(self) -> None:
        """Install the hooks."""
        optimizers: Any = import_module(_MODULE)

        self._undo.enter_context(optimizers.register_optimizer_step_pre_hook(outside_compiler(self._before)))
        self._undo.enter_context(optimizers.register_optimizer_step_post_hook(outside_compiler(self._after)))
        for method in ("__init__", "__setstate__"):  # a copied or unpickled optimizer is created by the second
            self._undo.callback(patch(optimizers.Optimizer, method, self._wrap_creation))
        self._undo.callback(patch(optimizers.Optimizer, "load_state_dict", self._wrap_loading))
        for optimizer in find_instances(optimizers.Optimizer):
            self._add(optimizer)
        self._undo.callback(patch(import_module("torch").amp.GradScaler, "step", self._wrap_scaler))
        self._undo.callback(self._watched.clear)
        # The script may import DeepSpeed later, but a backward pass precedes its first step.
        HOOKS.before_backward.append(self._watch_deepspeed)
        self._undo.callback(HOOKS.before_backward.remove, self._watch_deepspeed)

    def close(self) -> None:
        """Remove the hooks."""
        self._undo.close()

    @property
    def is_in_closure(self) -> bool:
        """Whether the caller runs inside an optimizer's call."""
        call: _Call | None = getattr(self._running, "call", None)
        return call is not None and _is_within(call.frame, currentframe())

    def _add(self, optimizer: Any) -> None:
        with suppress(TypeError):  # a subclass that cannot be hashed
            if optimizer in self.optimizers:
                return
            self.optimizers.add(optimizer)
            self._consumed[optimizer] = HOOKS.last_pass
            self.created += 1

    def _watch_deepspeed(self) -> None:
        for kind in deepspeed.list_wrapper_types():
            if kind not in self._watched and "step" in vars(kind):
                self._watched.add(kind)
                self._undo.callback(patch(kind, "step", self._wrap_deepspeed))

    @property
    def _is_in_deepspeed(self) -> bool:
        return bool(getattr(self._running, "deepspeed", False))

    def _before(self, optimizer: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
        if self._is_in_deepspeed:
            _notify(self.before_partition, optimizer)
            return
        frame = _find_step()
        if deepspeed.is_setting_up(frame):
            return
        ids = find_ids(optimizer)
        outer: _Call | None = getattr(self._running, "call", None)
        if outer is not None and ids <= outer.parameters and _is_within(outer.frame, frame):
            return  # a nested optimizer or superclass step is part of the same call
        has_closure = any(map(callable, (*args[1:], *kwargs.values())))  # its backward pass is still to come
        root = None
        with suppress(Exception):  # the call then counts as an update
            if not has_closure and self._may_be_idle(optimizer):
                root = _hash_parameters(optimizer)
        self._running.call = _Call(id(frame), ids, root)
        _notify(self.before if root is None else self.before_gradient_free, optimizer)

    def _after(self, optimizer: Any, *_: Any) -> None:
        call: _Call | None = getattr(self._running, "call", None)
        if call is None or call.frame != id(_find_step()) or self._is_in_deepspeed:
            return
        self._running.call = None
        self._running.is_called = True
        is_idle = False
        with suppress(Exception):  # as above
            self._add(optimizer)  # a subclass may not have called its superclass
            self._consumed[optimizer] = HOOKS.last_pass
            if call.root is not None:
                is_idle = call.root == _hash_parameters(optimizer)
                if not is_idle:
                    self._gradient_free.add(optimizer)
        if is_idle:
            _notify(self.idle, optimizer)
            return
        if call.root is not None:
            _notify(self.before, optimizer)
        _notify(self.after, optimizer)

    def _may_be_idle(self, optimizer: Any) -> bool:
        if not self.finds_idle_calls or is_capturing():
            return False
        if _is_allocating_state():  # whatever backward passes came before, it has replaced the gradients by zeros
            return True
        if HOOKS.last_pass != self._consumed.get(optimizer, 0) or HOOKS.is_in_backward:
            return False
        if optimizer not in self._gradient_free:
            return True
        # Hashing the weights around each of its calls would cost too much.
        rates = list_rates(optimizer)
        return all((not hasattr(rate, "data_ptr") or on_host(rate)) and not rate for rate in rates)

    def _wrap_creation(self, original: Callable[..., None]) -> Callable[..., None]:
        add = outside_compiler(self._add)

        def create(optimizer: Any, *args: Any, **kwargs: Any) -> None:
            original(optimizer, *args, **kwargs)
            add(optimizer)

        return create

    def _wrap_loading(self, original: Callable[..., None]) -> Callable[..., None]:
        def load_state_dict(optimizer: Any, *args: Any, **kwargs: Any) -> None:
            original(optimizer, *args, **kwargs)
            self.has_restored_state |= bool(optimizer.state)  # Accelerate loads the empty state of a new one

        return load_state_dict

    def _wrap_scaler(self, original: Callable[..., Any]) -> Callable[..., Any]:
        @outside_compiler
        def begin() -> None:
            self._running.is_called = False

        @outside_compiler
        def end(optimizer: Any) -> None:
            if not self._running.is_called and not self._is_in_deepspeed:
                _notify(self.skipped, optimizer)

        def step(scaler: Any, optimizer: Any, *args: Any, **kwargs: Any) -> Any:
            begin()
            result = original(scaler, optimizer, *args, **kwargs)
            end(optimizer)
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
            self._running.is_called = True
            _notify(self.after, wrapper)
            return result

        return step


def _notify(listeners: Iterable[Listener], optimizer: Any) -> None:
    for listener in listeners:
        listener(optimizer)


def _find_step() -> FrameType | None:
    """Return the stack frame that calls both the pre-step and the post-step hook."""
    frame = currentframe()
    while frame is not None and frame.f_globals.get("__name__") != _MODULE:
        frame = frame.f_back
    return frame


def _is_allocating_state() -> bool:
    """Return whether PyTorch's ``get_state_dict`` or ``set_state_dict`` makes the optimizer's call."""
    frame = currentframe()
    while frame is not None and frame.f_code.co_name != "_init_optim_state":
        frame = frame.f_back
    return frame is not None


def _is_within(outer: int, step: FrameType | None) -> bool:
    frame = None if step is None else step.f_back
    while frame is not None and id(frame) != outer:
        frame = frame.f_back
    return frame is not None


def _hash_parameters(optimizer: Any) -> bytes | None:
    """Return a root of this rank's part of an optimizer's parameters."""
    named = {str(number): value for number, value in enumerate(list_parameters(optimizer))}
    return root_of(list_tensors(named))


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
