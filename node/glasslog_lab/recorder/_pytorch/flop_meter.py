"""Estimate the compute of each training step from a sample of its backward passes (custody.md, C9)."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from math import log, prod
from typing import Any, NamedTuple

from glasslog_lab.recorder._pytorch.flop_formulas import Shape
from glasslog_lab.recorder._pytorch.graph_flop import count_graph
from glasslog_lab.recorder._pytorch.step_hooks import HOOKS

# Counting a graph costs a fraction of its pass, so it is rationed. No clock is used, so that a run's estimate repeats.
_PASSES_PER_COUNT = 100
_COUNTS_AT_ONCE = 16
_COMPILED_COST = 16  # in counts of an eager graph
_KINDS_MAX = 32
_SHAPES_MAX = 32  # of each kind
_CALLS_MAX = 64


class Compute(NamedTuple):
    """An estimate of FLOP. It is a lower bound if some operations could not be counted."""

    flop: int = 0
    is_lower_bound: bool = False

    def plus(self, other: Compute) -> Compute:
        """Return the sum of both."""
        return Compute(self.flop + other.flop, self.is_lower_bound or other.is_lower_bound)


class FlopMeter:
    """The compute of this process's backward passes, and of their forward passes, since the last step of any model.

    Passes are of one *kind* if they call the same models and end in the same operation. A pass that is not counted
    takes the count of the pass of its kind with the closest input size, in proportion to their sizes.
    """

    def __init__(self) -> None:
        self._is_grad_enabled = import_module("torch").is_grad_enabled
        self._counts = dict[object, dict[tuple[Shape, ...], Compute]]()
        self._credit = _COUNTS_AT_ONCE * _PASSES_PER_COUNT
        self._tokens = weakref.WeakKeyDictionary[Any, object]()  # a sweep's next model may get a freed one's id
        self._calls = list[object]()
        self._shapes = list[Shape]()
        self._total = Compute()
        self._counting: tuple[dict[tuple[Shape, ...], Compute], tuple[Shape, ...]] | None = None
        self._thread: int | None = None
        self._is_shared = False  # threads train at once, so a pass cannot be assigned to a step
        self._has_unseen_work = False
        self._is_tensor_parallel = False

    def note_any_call(self, module: Any, output: Any) -> None:
        """Note a module's call that no backward pass will show, as of a teacher, a frozen encoder or a rollout."""
        if self._has_unseen_work or getattr(output, "requires_grad", self._is_grad_enabled()):
            return
        weight = module._parameters.get("weight")  # noqa: SLF001  the attribute may be computed
        if weight is not None and weight.ndim > 1 and not hasattr(module, "num_embeddings"):
            self._has_unseen_work = True

    def note_forward(self, module: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
        """Note the input shapes of a call of a model that is being trained."""
        if not self._is_grad_enabled():
            self._has_unseen_work = True
        elif len(self._calls) < _CALLS_MAX and not HOOKS.is_in_backward:
            self._calls.append(self._tokens.setdefault(module, object()))
            for argument in (*args, *kwargs.values()):
                self._shapes += _list_shapes(argument)

    def note_backward(self, tensors: Any, _gradients: Any = None, retain_graph: Any = None, *_: Any, **__: Any) -> None:
        """Add a backward pass, given the arguments of ``torch.autograd.backward``."""
        outputs = [tensors] if hasattr(tensors, "grad_fn") else tensors
        if not isinstance(outputs, list | tuple):  # reading an iterator would use it up
            self._has_unseen_work = True
            return
        try:
            if HOOKS.is_in_backward:
                self._add_nested(outputs)
            else:
                self._add(outputs, is_retained=bool(retain_graph))
        except Exception:  # noqa: BLE001  the training goes on, and its figure says that something is missing
            self._has_unseen_work = True

    def take(self, replicas: int | None) -> Compute:
        """Return a step's compute, and begin the next.

        ``replicas`` is the number of ranks that each compute such a step for this run; None if it is unknown.
        """
        total, self._total = self._total, Compute()
        if self._is_shared:
            return Compute()
        if replicas is None or self._is_tensor_parallel:
            return Compute(total.flop, is_lower_bound=True)
        return Compute(total.flop * replicas, total.is_lower_bound or self._has_unseen_work)

    def drop(self) -> None:
        """Forget the compute since the last step. It may have been partly for a recorded model."""
        self._has_unseen_work |= bool(self._total.flop)
        self._total = Compute()

    def _add(self, outputs: Sequence[Any], *, is_retained: bool) -> None:
        thread = threading.get_ident()
        self._is_shared |= self._thread not in (None, thread)
        self._thread = thread
        kind = tuple(self._calls), tuple(type(output.grad_fn) for output in outputs), is_retained
        shapes = (*self._shapes, *(tuple(output.shape) for output in outputs))
        self._calls, self._shapes, self._counting = [], [], None
        most = _COUNTS_AT_ONCE * _PASSES_PER_COUNT
        self._credit = min(self._credit + 1, most)
        if kind not in self._counts and len(self._counts) >= _KINDS_MAX:
            if self._credit < _PASSES_PER_COUNT:
                self._total = self._total._replace(is_lower_bound=True)
                return
            del self._counts[next(iter(self._counts))]
        known = self._counts.setdefault(kind, {})

        # Known shapes are counted again only with spare credit, in case the graph depends on something else.
        if known and self._credit < (most if shapes in known else _PASSES_PER_COUNT):
            self._total = self._total.plus(known.get(shapes) or _scale(known, shapes))
            return
        known.pop(shapes, None)
        if len(known) >= _SHAPES_MAX:
            del known[next(iter(known))]
        self._credit -= _PASSES_PER_COUNT
        known[shapes] = self._count(outputs, is_retained=is_retained)
        self._counting = known, shapes
        self._total = self._total.plus(known[shapes])

    def _add_nested(self, outputs: Sequence[Any]) -> None:
        """Add the pass of a reentrant checkpoint to the pass around it, if that one is being counted."""
        if self._counting is not None:
            known, shapes = self._counting
            nested = self._count(outputs, is_retained=False)
            known[shapes] = known[shapes].plus(nested)
            self._total = self._total.plus(nested)

    def _count(self, outputs: Sequence[Any], *, is_retained: bool) -> Compute:
        count = count_graph(outputs)
        self._is_tensor_parallel |= count.is_tensor_parallel
        if count.is_compiled:
            self._credit -= _COMPILED_COST * _PASSES_PER_COUNT
        if is_retained:  # a later pass may count the same forward operations
            return Compute(count.backward, is_lower_bound=True)
        return Compute(count.forward + count.backward, count.is_partial)


def _list_shapes(argument: Any) -> list[Shape]:
    """Return the shapes of a tensor, or of the tensors in a batch."""
    values = [argument]
    if isinstance(argument, dict):
        values = list(argument.values())
    elif isinstance(argument, list | tuple):
        values = list(argument[:_CALLS_MAX])
    shapes = list[Shape]()
    for value in values:
        if hasattr(value, "grad_fn"):
            with suppress(RuntimeError, TypeError):  # a nested tensor has no one shape
                shapes.append(tuple(map(int, value.shape)))
    return shapes


def _scale(known: Mapping[tuple[Shape, ...], Compute], shapes: tuple[Shape, ...]) -> Compute:
    size = _measure(shapes)
    closest = min(known, key=lambda other: abs(log(_measure(other) / size)))
    return known[closest]._replace(flop=known[closest].flop * size // _measure(closest))


def _measure(shapes: Sequence[Shape]) -> int:
    return max(1, sum(map(prod, shapes)))
