"""A fake CUDA device for the CPU build of torch, which is as late as CUDA's rules allow.

Kernels compute at once, with the CPU's results. A copy to the host arrives only when something waits for it, and a side
stream reads its source only then. So code that omits a wait gets wrong bytes, as it sometimes would on a GPU.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
import torch
import torch.utils._device
from torch.overrides import TorchFunctionMode
from torch.utils._pytree import tree_leaves, tree_map_only

from support.waiting import PATIENCE

CUDA = torch.device("cuda", 0)
aten = torch.ops.aten


class Gpu:
    """The device's state, and what was done to it."""

    current: Gpu

    def __init__(self) -> None:
        self.thread = threading.current_thread()
        self.main, self.selected = Stream(), threading.local()
        self.clock = self.updates = self.offset = self.seed = 0
        self.written = dict[int, int]()  # the clock of each storage's last write
        self.pinned = dict[int, Any]()
        self.synchronisations = list[str]()  # of the training thread
        self.stalls = 0  # the blocking reads that other threads put on the training's stream
        self.capture: list[Callable[[], object]] | None = None
        self.captured = list[str]()  # every call during a capture, from any thread
        self.behind = False  # if so, other threads see an event only after the next update
        self.changed = threading.Condition()

    @property
    def stream(self) -> Stream:
        """The calling thread's current stream. As in CUDA, that of a new thread is the training's."""
        stream: Stream = getattr(self.selected, "stream", self.main)
        return stream

    def note(self, call: str, *, waits: bool = False) -> None:
        if self.capture is not None:
            self.captured.append(call)
        if waits and threading.current_thread() is self.thread:
            self.synchronisations.append(call)

    def is_capturing(self) -> bool:
        return self.capture is not None and threading.current_thread() is self.thread

    def advance(self, *_: object, behind: bool = True) -> None:
        """Report an update, which lets earlier events complete."""
        with self.changed:
            self.updates += 1
            self.behind = behind
            self.changed.notify_all()


class Stream:
    device = CUDA

    def __init__(self, _device: object = None) -> None:
        self.queue = list[Callable[[], object]]()
        self.done = self.seen = 0  # ``seen`` is the clock of the training's work that this stream has waited for
        self.after: tuple[Stream, int] | None = None

    def run(self, count: int) -> None:
        with Gpu.current.changed, torch.no_grad():
            while self.done < count:
                self.queue[self.done]()
                self.done += 1

    def wait_stream(self, other: Stream) -> None:
        Gpu.current.note("wait_stream")
        self.seen = Gpu.current.clock
        self.queue.append(partial(other.run, len(other.queue)))

    def wait_event(self, event: Event) -> None:
        Gpu.current.note("wait_event")
        event.stream.run(event.count)


class Event:
    def __init__(self, *, blocking: bool = False) -> None:
        self.blocking = blocking

    def record(self, stream: Stream) -> None:
        Gpu.current.note("record")
        self.stream, self.count, self.updates = stream, len(stream.queue), Gpu.current.updates

    def synchronize(self) -> None:
        gpu = Gpu.current
        with gpu.changed:
            if threading.current_thread() is not gpu.thread and not gpu.changed.wait_for(
                lambda: not gpu.behind or gpu.updates > self.updates, PATIENCE
            ):
                gpu.synchronisations.append("through another thread")
                gpu.behind = False
            gpu.note("synchronize", waits=True)
            self.stream.run(self.count)


class Graph:
    def capture_begin(self) -> None:
        Gpu.current.capture = self.kernels = []

    def capture_end(self) -> None:
        Gpu.current.capture = None

    def replay(self) -> None:
        with torch.no_grad():
            for kernel in self.kernels:
                kernel()


class OnGpu(torch.Tensor):
    """A tensor that Python sees on ``cuda:0``. torch's C++ sees the CPU, so that autograd runs."""

    __torch_function__ = torch._C._disabled_torch_function_impl
    device, is_cuda, is_cpu = CUDA, True, False
    plain: Any

    def __new__(cls, plain: Any) -> Any:
        tensor = cls._make_wrapper_subclass(cls, plain.shape, plain.stride(), plain.storage_offset(), dtype=plain.dtype)
        tensor.plain = plain
        return tensor

    def data_ptr(self) -> int:
        return int(self.plain.data_ptr())

    def record_stream(self, _stream: Stream) -> None:
        Gpu.current.note("record_stream")

    def cpu(self) -> Any:
        gpu = Gpu.current
        gpu.note("cpu", waits=True)
        if gpu.stream is gpu.main:
            gpu.stalls += threading.current_thread() is not gpu.thread
        elif gpu.written.get(_find_storage(self.plain), 0) > gpu.stream.seen:  # the kernel that writes it has not run
            return torch.zeros_like(self.plain)
        return self.plain.clone()

    def tolist(self) -> Any:
        return self.cpu().tolist()

    def to(self, *args: Any, **kwargs: Any) -> Any:
        device, dtype, *_ = torch._C._nn._parse_to(*args, **{key: kwargs[key] for key in kwargs.keys() - {"copy"}})
        moved = self.cpu() if device is not None and device.type == "cpu" else self
        return torch.Tensor.to(moved, dtype or self.dtype, copy=kwargs.get("copy", False))

    @classmethod
    def __torch_dispatch__(cls, func: Any, _types: Any, args: Any = (), kwargs: Any = None) -> Any:
        gpu = Gpu.current
        if func is aten.copy_.default and not isinstance(args[0], OnGpu):
            return _copy_to_host(*args)
        gpu.note(str(func), waits=func in (aten._local_scalar_dense.default, aten.equal.default, aten.nonzero.default))
        unwrapped, options = tree_map_only(OnGpu, lambda tensor: tensor.plain, (args, kwargs or {}))
        kernel = partial(func, *unwrapped, **options)
        if func._schema.is_mutable:
            written = [
                value for value, formal in zip(unwrapped, func._schema.arguments, strict=False) if formal.is_write
            ]
            _mark(written)
            kernel() if gpu.capture is None else gpu.capture.append(kernel)
            return args[0] if func._schema.returns else None
        result = kernel()
        if not func.is_view:
            _mark(result)
            if gpu.capture is not None:
                gpu.capture.append(partial(_redo, kernel, result))
        return tree_map_only(torch.Tensor, OnGpu, result)


def _list_tensors(values: Any) -> list[Any]:
    return [value for value in tree_leaves(values) if isinstance(value, torch.Tensor)]


def _redo(kernel: Callable[[], object], result: Any) -> None:
    for old, new in zip(_list_tensors(result), _list_tensors(kernel()), strict=True):
        old.copy_(new)


def _find_storage(tensor: Any) -> int:
    return int(tensor.untyped_storage().data_ptr())


def _mark(values: Any) -> None:
    gpu = Gpu.current
    gpu.clock += 1
    gpu.written.update((_find_storage(tensor), gpu.clock) for tensor in _list_tensors(values))


def _copy_to_host(target: Any, source: Any, non_blocking: bool = False) -> Any:
    gpu, value = Gpu.current, source.plain
    waits = not non_blocking or _find_storage(target) not in gpu.pinned
    gpu.note("copy to the host", waits=waits)
    if gpu.stream is gpu.main:
        value = value.clone()
    elif gpu.written.get(_find_storage(value), 0) > gpu.stream.seen:  # the kernel that writes it has not run
        value = torch.zeros_like(value)
    gpu.stream.queue.append(partial(target.data.copy_, value))
    if waits:
        gpu.stream.run(len(gpu.stream.queue))
    return target


def _allocate(empty: Callable[..., Any], *args: Any, pin_memory: bool = False, **kwargs: Any) -> Any:
    """Stand in for ``torch.empty``. A function mode would not do, because ``backward`` suspends it."""
    tensor = empty(*args, **kwargs)
    if pin_memory:
        Gpu.current.note("pin")
        Gpu.current.pinned[_find_storage(tensor)] = tensor.fill_(77)
    return tensor


class _Factories(TorchFunctionMode):
    """Create tensors on the fake device."""

    def __torch_function__(self, func: Any, _types: Any, args: Any = (), kwargs: Any = None) -> Any:
        options = dict(kwargs or {})
        if options.get("device") == CUDA and func is not torch._C._nn._parse_to:
            tensor = func(*args, **{**options, "device": "cpu"})
            return tensor if isinstance(tensor, OnGpu) else OnGpu(tensor)
        return func(*args, **options)


@contextmanager
def _select(stream: Stream) -> Generator[None]:
    gpu = Gpu.current
    before, gpu.selected.stream = gpu.stream, stream
    try:
        yield
    finally:
        gpu.selected.stream = before


@contextmanager
def plug_in() -> Generator[Gpu]:
    """Replace ``torch.cuda``'s streams, events, graphs and generator by those of a new fake device."""
    gpu = Gpu.current = Gpu()
    group = torch.optim.Optimizer._group_tensors_by_device_and_dtype

    def get_offset() -> int:
        gpu.note("get_offset")
        return gpu.offset

    def group_on_gpu(lists: Any, *args: Any, **kwargs: Any) -> Any:
        device = CUDA if isinstance(lists[0][0], OnGpu) else torch.device("cpu")
        return {(device, dtype): found for (_, dtype), found in group(lists, *args, **kwargs).items()}

    replaced = {
        "Stream": Stream,
        "Event": Event,
        "CUDAGraph": Graph,
        "stream": _select,
        "is_initialized": lambda: True,
        "current_stream": lambda _device=None: gpu.stream,
        "current_device": lambda: 0,
        "synchronize": lambda _device=None: gpu.note("synchronize", waits=True),
        "is_current_stream_capturing": gpu.is_capturing,
        "default_generators": (SimpleNamespace(get_offset=get_offset, initial_seed=lambda: gpu.seed),),
    }
    # PyTorch lists its tensor factories once per process. If it listed the replacement of `torch.empty`,
    # `with torch.device("meta")` would ignore the real one in every later test.
    torch.utils._device._device_constructors()
    with pytest.MonkeyPatch.context() as patch, _Factories():
        for name, value in replaced.items():
            patch.setattr(torch.cuda, name, value)
        patch.setattr(torch, "empty", partial(_allocate, torch.empty))
        patch.setattr(torch.cuda.amp.common, "amp_definitely_not_available", lambda: False)
        patch.setattr(torch.optim.Optimizer, "_group_tensors_by_device_and_dtype", staticmethod(group_on_gpu))
        try:
            yield gpu
        finally:
            gpu.advance(behind=False)


def move(model: Any) -> Any:
    """Put a module's parameters and buffers on the fake device."""
    for module in model.modules():
        for name, value in list(module.named_parameters(recurse=False)):
            setattr(module, name, torch.nn.Parameter(OnGpu(value.detach()), value.requires_grad))
        for name, value in list(module.named_buffers(recurse=False)):
            setattr(module, name, OnGpu(value))
    return model
