"""Hooks on PyTorch's loaders, backward passes and compiled modules (specs/protocol/custody.md, C16)."""

from __future__ import annotations

import threading
import time
import weakref
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial, wraps
from importlib import import_module
from inspect import currentframe
from types import FrameType, ModuleType
from typing import Any

from glasslog_lab.recorder._pytorch import deepspeed
from glasslog_lab.recorder._pytorch.devices import is_capturing, read_later
from glasslog_lab.recorder._pytorch.loaders import Loaders
from glasslog_lab.recorder._pytorch.module_inspection import outside_compiler

_LOSSES_MAX = 65_536


class Losses:
    """One thread's backward passes since the last step of any model."""

    def __init__(self) -> None:
        self.reads = dict[int, Callable[[], Any] | None]()  # by the pass's number; None if its loss is unknown
        self.number = 0
        self.taken = self.running = False
        self._scaled = list[tuple[weakref.ref[Any], Any]]()

    def note_scaled(self, loss: Any, scaled: Any) -> None:
        """Remember the loss behind a gradient scaler's result."""
        if scaled is not loss and hasattr(loss, "detach"):
            self._begin()
            # DeepSpeed may pass on the result of a GradScaler, which then is noted twice.
            others = [pair for pair in self._scaled if pair[0]() is not None and pair[0]() is not scaled]
            self._scaled = [*others, (weakref.ref(scaled), loss.detach())]

    def note_backward(self, tensors: Any, grad_tensors: Any = None, *_: Any, **__: Any) -> None:
        """Start reading the loss of a backward pass. One with explicit gradients starts from no loss."""
        if grad_tensors is not None:
            return
        self._begin()
        self.number += 1
        self.reads[self.number] = None
        self.reads.pop(self.number - _LOSSES_MAX, None)
        (loss,) = [tensors] if hasattr(tensors, "detach") else tensors
        if self._scaled:  # anything else that was computed from a scaled loss has an unknown scale
            (loss,) = [plain for scaled, plain in self._scaled if scaled() is loss]
        self.reads[self.number] = read_later(loss)

    def _begin(self) -> None:
        if self.taken:
            self.reads, self._scaled, self.taken = {}, [], False


class Hooks:
    """The process-wide hooks, installed while any recorder needs them. A failure in one never reaches the training."""

    def __init__(self) -> None:
        self.loaders = Loaders()
        self.seconds = 0.0  # spent in hooks and not yet charged to a run
        self._local, self._undo, self._users = threading.local(), ExitStack(), 0
        self._scalers, self.warned = set[type](), set[str]()
        self.before_backward = list[Callable[[], None]]()
        self.graph_readers = list[Callable[..., None]]()  # get the arguments of each backward pass, nested ones too
        self.after_backward = list[Callable[[], None]]()
        self._passes = 0  # of all threads

    @property
    def is_in_backward(self) -> bool:
        """Whether the caller runs inside a backward pass, which has its own threads for devices."""
        return self._is_in_engine() or self.losses.running

    def _is_in_engine(self) -> bool:
        task: int = import_module("torch")._C._current_graph_task_id()  # noqa: SLF001  it has no public name
        return task != -1

    @property
    def last_pass(self) -> int:
        """The number of the backward pass that is running, or else of the calling thread's last."""
        return self._passes if self.is_in_backward else getattr(self._local, "last_pass", 0)

    @property
    def losses(self) -> Losses:
        """The calling thread's losses."""
        losses: Losses = vars(self._local).get("losses") or vars(self._local).setdefault("losses", Losses())
        return losses

    def acquire(self) -> None:
        """Install the hooks, unless they are installed."""
        self._users += 1
        if self._users == 1:
            torch: Any = import_module("torch")
            self.loaders, self.warned = Loaders(), set[str]()
            self._undo.callback(patch(torch.autograd, "backward", self._wrap_backward))
            self.watch_scalers()
            with suppress(AttributeError):  # the self-test then fails
                iterators = torch.utils.data.dataloader._BaseDataLoaderIter  # noqa: SLF001  self-tested
                self._undo.callback(patch(iterators, "__next__", self._wrap_next))
                self._undo.callback(patch(iterators, "_next_index", partial(self._wrap, self.loaders.note_drawn)))
            self.loaders.test_self()

    def release(self) -> None:
        """Remove the hooks if no other recorder needs them."""
        self._users -= 1
        if not self._users:
            self._undo.close()
            self._scalers.clear()
            self._local = threading.local()

    def watch_scalers(self) -> None:
        """Watch each gradient scaler class that exists by now; FSDP's does not call its superclass."""
        base = import_module("torch").amp.GradScaler
        methods = dict.fromkeys((base, *base.__subclasses__()), "scale")
        methods |= dict.fromkeys(deepspeed.list_wrapper_types(), "scale_if_loss")
        for kind, method in methods.items():
            if self._users and kind not in self._scalers and method in vars(kind):
                self._scalers.add(kind)
                self._undo.callback(patch(kind, method, partial(self._wrap, self._note_scaled)))

    def _note_scaled(self, _: Any, scaled: Any, outputs: Any) -> None:
        self.losses.note_scaled(outputs, scaled)

    def _note(self, note: Callable[..., None], *args: Any, **kwargs: Any) -> None:
        if not import_module("torch").compiler.is_compiling():
            began = time.perf_counter()
            with suppress(Exception):  # the step then has no indices or no loss, and says so
                if not is_capturing():
                    note(*args, **kwargs)
            self.seconds += time.perf_counter() - began

    def _wrap(self, note: Callable[..., None], original: Callable[..., Any]) -> Callable[..., Any]:
        is_compiling = import_module("torch").compiler.is_compiling

        def method(this: Any, *args: Any, **kwargs: Any) -> Any:
            result = original(this, *args, **kwargs)
            if not is_compiling():
                self._note(note, this, result, *args, **kwargs)
            return result

        return method

    def _wrap_next(self, original: Callable[..., Any]) -> Callable[..., Any]:
        torch: Any = import_module("torch")

        def next_batch(iterator: Any) -> Any:
            try:
                batch = original(iterator)
            except StopIteration:
                self._note(self.loaders.note_ended, iterator)
                raise
            if not torch.compiler.is_compiling() and torch.is_grad_enabled():
                dispatched = _is_dispatcher(currentframe())
                self._note(self.loaders.note_loaded, iterator, batch, dispatched=dispatched)
            return batch

        return next_batch

    def _count_pass(self) -> None:
        if not self.is_in_backward:  # activation checkpointing nests passes
            self._passes += 1
            self._local.last_pass = self._passes

    def _wrap_backward(self, original: Callable[..., Any]) -> Callable[..., Any]:
        is_compiling = import_module("torch").compiler.is_compiling
        count_pass = outside_compiler(self._count_pass)

        def backward(*args: Any, **kwargs: Any) -> Any:
            if is_compiling():
                count_pass()
                return original(*args, **kwargs)
            losses = self.losses
            if not losses.running or self._is_in_engine():
                for read in self.graph_readers:
                    self._note(read, *args, **kwargs)
            if losses.running:  # a function mode calls it a second time
                return original(*args, **kwargs)
            self._count_pass()
            for notify in self.before_backward:
                self._note(notify)
            self._note(losses.note_backward, *args, **kwargs)
            losses.running = True
            try:
                result = original(*args, **kwargs)
            finally:
                losses.running = False
            for notify in self.after_backward:
                notify()
            return result

        return backward


HOOKS = Hooks()


def _is_dispatcher(here: FrameType | None) -> bool:
    caller = None if here is None else here.f_back
    return caller is not None and caller.f_code.co_qualname.startswith("DataLoaderDispatcher.")  # of Accelerate


def patch(owner: Any, name: str, wrap: Callable[[Any], Callable[..., Any]]) -> Callable[[], None]:
    """Replace a function by its wrapped form; the result restores it, unless other code has replaced it since."""
    original = getattr(owner, name)
    wrapped = wraps(original)(wrap(original))
    if isinstance(owner, ModuleType):  # pickle looks for it there, as for ``pool.submit(torch.save, ...)``
        wrapped.__module__ = owner.__name__
        wrapped.__qualname__ = name
    setattr(owner, name, wrapped)
    return lambda: setattr(owner, name, original) if getattr(owner, name) is wrapped else None


def watch_training(before: Callable[..., None], after: Callable[..., None], model: Any = None) -> Callable[[], None]:
    """Install the loader and loss hooks, and return the function that removes them.

    ``Module.compile`` hides a module's calls from the global forward hooks ``before`` and ``after``, so they are called
    around the compiled code instead, also for a ``model`` that is already compiled.
    """
    undo, active = ExitStack(), [True]

    def follow(module: Any) -> None:
        if (compiled := getattr(module, "_compiled_call_impl", None)) is None:
            return

        def call(*args: Any, **kwargs: Any) -> Any:
            if active:
                before(module, args)
            output = compiled(*args, **kwargs)
            if active:
                after(module, args, kwargs, output)
            return output

        module._compiled_call_impl = call  # noqa: SLF001  torch leaves it out of copies and pickles

    def wrap_compile(original: Callable[..., None]) -> Callable[..., None]:
        def compile_module(module: Any, *args: Any, **kwargs: Any) -> None:
            original(module, *args, **kwargs)
            follow(module)

        return compile_module

    HOOKS.acquire()
    undo.callback(HOOKS.release)
    undo.callback(active.clear)
    undo.callback(patch(import_module("torch").nn.Module, "compile", wrap_compile))
    follow(model)
    return undo.close
