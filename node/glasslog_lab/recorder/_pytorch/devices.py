"""Read tensors and generators without making the training wait for a GPU (specs/protocol/custody.md, C15).

The training thread only queues copies; the function that it gets back waits for them, on another thread. That holds for
CUDA. Tensors on other accelerators are copied at once, which waits. torch is imported lazily.
"""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import nullcontext, suppress
from functools import wraps
from importlib import import_module
from pathlib import Path
from typing import Any, ClassVar

from glasslog_lab.recorder._pytorch.module_inspection import list_tensors
from glasslog_lab.recorder.digests import Memory, new_hasher

READER_THREAD = "glasslog-hashing"  # threads of this name may read from a device
_READER_SECONDS_MAX = 600
_ALIGNMENT = 64
_SAMPLE_ELEMENTS = 16
_CLONED_MAX = 64 << 20  # device memory that a snapshot may use, in bytes
_CGROUP_FILES = (
    ("/sys/fs/cgroup", "memory.max", "memory.current", "inactive_file"),
    ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"),
)


class _Copies:
    """The copies to the host that were queued on some CUDA streams up to now."""

    unfinished: ClassVar[weakref.WeakSet[_Copies]] = weakref.WeakSet()

    def __init__(self, streams: Iterable[Any] = ()) -> None:
        self._lock = threading.Lock()
        self._events = list[tuple[Any, Any]]()
        for stream in streams:
            event = _torch().cuda.Event(blocking=True)  # a waiting thread sleeps instead of spinning
            event.record(stream)
            self._events.append((stream.device, event))
            self.unfinished.add(self)

    def wait(self) -> None:
        """Block this thread until the copies have arrived."""
        with self._lock:
            for _, event in self._events:
                event.synchronize()
            self._events = []

    def hold_device(self) -> None:
        """Make the device finish the copies before any work that this thread queues from now on."""
        for device, event in self._events:
            _torch().cuda.current_stream(device).wait_event(event)


class OwnTensors(dict[str, Any]):
    """A dictionary of its own type, so that the search for the script's copies does not find it."""


class Snapshot:
    """A copy of tensors in one reused host buffer, which is pinned if any of them is on a GPU."""

    def __init__(self) -> None:
        self._buffer: Any = None
        self._pinned = False
        self._streams = dict[Any, Any]()  # the side stream of each device
        self._copies = _Copies()
        self._versions = dict[str, tuple[Any, int]]()  # the tensors that a side stream reads in place
        self._written = list[str]()  # those that changed before the copy was known to be complete
        self._unsteady = set[str]()  # all that ever did, as with a clamp after each step; treated as buffers
        self._lock = threading.Lock()

    @staticmethod
    def fits(nbytes: int) -> bool:
        """Return whether a new snapshot of this size takes at most half of this process's share of free memory."""
        if _torch().cuda.is_initialized():
            nbytes = 1 << (nbytes - 1).bit_length()  # as torch rounds pinned memory
        ranks = os.environ.get("LOCAL_WORLD_SIZE", "")
        return 2 * nbytes * (int(ranks) if ranks.isdecimal() else 1) <= _find_free_memory()

    def take(self, named: Mapping[str, Any], steady: Collection[str] | None = None) -> Callable[[], Iterator[Memory]]:
        """Start copying tensors as they are after all work queued so far; a sharded one gives its local part.

        Args:
            named: Tensors by name.
            steady: The names of those that only change after ``before_update``; by default the parameters.

        Returns:
            A function that waits for the copy and yields it. The next ``take`` overwrites what it yielded. It raises
            ``RuntimeError`` if a steady tensor was written to while a GPU may still have been copying it.
        """
        torch = _torch()
        if steady is None:
            steady = {name for name, value in named.items() if isinstance(value, torch.nn.Parameter)}
        self.before_update()
        with torch.inference_mode(mode=False), torch.no_grad():
            tensors = {name: _local(value) for name, value in named.items()}
            on_gpu = {name: tensor for name, tensor in tensors.items() if tensor.device.type == "cuda"}
            places = self._reserve(tensors, pinned=self._pinned or bool(on_gpu))
            targets = OwnTensors(
                (name, self._buffer[places[name]].view(tensor.dtype).view(tensor.shape))
                for name, tensor in on_gpu.items()
            )
            copies = self._copies = self._queue(on_gpu, targets, set(steady) - self._unsteady)
        copied, buffer = dict[str, Memory](), _view(self._buffer)
        for name, dtype, shape, data in list_tensors({name: tensors[name] for name in tensors if name not in on_gpu}):
            buffer[places[name]] = memoryview(data)
            copied[name] = Memory(name, dtype, shape, buffer[places[name]])

        def read() -> Iterator[Memory]:
            copies.wait()
            if self._copies is not copies:
                raise RuntimeError("the copy of the weights was replaced before it was read")
            if written := self._check_writes():
                raise RuntimeError(f"{written[0]} was changed outside a step, while it was being copied from the GPU")
            copied.update((memory.name, memory) for memory in list_tensors(targets))
            return (copied[name] for name in places)

        return read

    def read_in_place(self, named: Mapping[str, Any]) -> Iterator[Memory]:
        """Return an iterator that reads tensors which do not change, one at a time and without a copy in the buffer.

        Call this on the training thread, and iterate on another. A GPU is read on the side stream, after the training's
        work so far: a read on the training's own stream would delay every kernel that is queued behind it.
        """
        devices = {tensor.device for tensor in named.values() if tensor.device.type == "cuda"}
        streams = {device: self._follow_training(device) for device in devices}

        def read() -> Iterator[Memory]:
            for name, tensor in named.items():
                side = streams.get(tensor.device)
                with nullcontext() if side is None else _torch().cuda.stream(side):
                    memories = list(list_tensors({name: tensor}))
                yield from memories

        return read()

    def before_update(self) -> None:
        """Make the device, not this thread, wait for the copy. Call it before anything changes the steady tensors."""
        self._copies.hold_device()
        self._check_writes()

    def _check_writes(self) -> list[str]:
        """Return the steady tensors that changed under the copy, and stop watching: from now on they may."""
        with self._lock:
            self._written += [name for name, (tensor, was) in self._versions.items() if _get_version(tensor) != was]
            self._unsteady.update(self._written)
            self._versions = {}
            return self._written

    def _reserve(self, tensors: Mapping[str, Any], *, pinned: bool) -> dict[str, slice]:
        """Return each tensor's place in the buffer, which is replaced only if it is too small or not pinned."""
        ranges, size = dict[str, slice](), 0
        for name, tensor in tensors.items():
            ranges[name] = slice(size, size + _count_bytes(tensor))
            size = -(-ranges[name].stop // _ALIGNMENT) * _ALIGNMENT
        if self._buffer is None or len(self._buffer) < size or pinned != self._pinned:
            self._buffer = None  # so that there are never two
            self._buffer = _torch().empty(size or 1, dtype=_torch().uint8, device="cpu", pin_memory=pinned)
            self._pinned = pinned
        return ranges

    def _follow_training(self, device: Any) -> Any:
        """Return a device's side stream, after making it wait for the work that the training has queued so far."""
        cuda = _torch().cuda
        if device not in self._streams:
            self._streams[device] = cuda.Stream(device)
        side = self._streams[device]
        side.wait_stream(cuda.current_stream(device))
        return side

    def _queue(self, tensors: Mapping[str, Any], targets: Mapping[str, Any], steady: Collection[str]) -> _Copies:
        """Queue the copies on each device's side stream, behind the training's work so far."""
        cuda, room = _torch().cuda, _CLONED_MAX
        sources = {tensor.device: dict[str, Any]() for tensor in tensors.values()}
        for name, tensor in tensors.items():
            if name in steady:
                sources[tensor.device][name] = tensor
            elif _count_bytes(tensor) <= room:  # the next forward pass may change it
                room -= _count_bytes(tensor)
                sources[tensor.device][name] = tensor.clone()
            else:
                targets[name].copy_(tensor, non_blocking=True)  # in order with the training, which delays the device
        for device, found in sources.items():
            side = self._follow_training(device)
            with cuda.stream(side):
                for name, tensor in found.items():
                    targets[name].copy_(tensor, non_blocking=True)
                    tensor.record_stream(side)  # if it is freed, its memory is not reused before the copy ends
        self._versions = {name: (tensor, _get_version(tensor)) for name, tensor in tensors.items() if name in steady}
        self._written = []
        return _Copies(self._streams[device] for device in sources)


def on_host(tensor: Any) -> bool:
    """Return whether a tensor can be read without waiting for a device."""
    return bool(tensor.device.type == "cpu")


def read_later(tensor: Any) -> Callable[[], Any]:
    """Start copying a small tensor as it is now; return a function that waits for the copy and returns it."""
    torch, source = _torch(), _local(tensor).detach()
    if source.device.type != "cuda":
        copy = source.to("cpu", copy=True)
        return lambda: copy
    copy = torch.empty(source.shape, dtype=source.dtype, device="cpu", pin_memory=True)
    copy.copy_(source, non_blocking=True)  # on the training's stream, so that later writes cannot overtake it
    copies = _Copies([torch.cuda.current_stream(source.device)])

    def read() -> Any:
        copies.wait()
        return copy

    return read


def read_sample(tensor: Any) -> Callable[[], Any]:
    """As ``read_later``, for a few elements from the middle of a tensor; raises RuntimeError if it has no flat view."""
    flat = tensor.detach().view(-1)
    return read_later(flat[len(flat) // 2 : len(flat) // 2 + _SAMPLE_ELEMENTS])


def is_capturing() -> bool:
    """Return whether this thread's stream is capturing a CUDA graph, in which case nothing may touch the device."""
    cuda = _torch().cuda
    return bool(cuda.is_initialized() and cuda.is_current_stream_capturing())


def rng_digest() -> bytes:
    """Return the commitment to the state of torch's CPU generator and, once CUDA is in use, of its generators.

    These are the current device's and any other that has drawn a number. Their seed and offset are kept on the host.
    """
    torch, hasher = _torch(), new_hasher()
    hasher.update(_view(torch.get_rng_state()))
    if torch.cuda.is_initialized():
        for index, generator in enumerate(torch.cuda.default_generators):
            if (offset := generator.get_offset()) or index == torch.cuda.current_device():
                hasher.update(generator.initial_seed().to_bytes(8, "big") + offset.to_bytes(8, "big"))
    return bytes(hasher.digest())


def watch_graph_replays(on_steps: Callable[[list[Any]], None]) -> Callable[[], None]:
    """Report the optimizer steps in CUDA graphs, which call no hook when they are replayed.

    Args:
        on_steps: Called just before a graph that holds steps is replayed, with the optimizer of each step.

    Returns:
        The function that stops watching.
    """
    graphs = _torch().cuda.CUDAGraph
    captured: weakref.WeakKeyDictionary[Any, list[Any]] = weakref.WeakKeyDictionary()
    steps = list[Any]()  # of the latest capture; a process has one at a time

    def before_capture(graph: Any) -> None:
        nonlocal steps
        captured[graph] = steps = []
        for copies in list(_Copies.unfinished):  # a thread that waited for one during the capture would make it fail
            copies.wait()
        for thread in threading.enumerate():
            if thread.name == READER_THREAD:
                thread.join(_READER_SECONDS_MAX)

    def after_step(optimizer: Any, *_: Any) -> None:
        if is_capturing():
            steps.append(weakref.ref(optimizer))

    def before_replay(graph: Any) -> None:
        if optimizers := [found for reference in captured.get(graph, ()) if (found := reference()) is not None]:
            on_steps(optimizers)

    hook = import_module("torch.optim.optimizer").register_optimizer_step_post_hook(after_step)
    undo = [hook.remove, _precede(graphs, "capture_begin", before_capture), _precede(graphs, "replay", before_replay)]

    def stop() -> None:
        for restore in undo:
            restore()

    return stop


def _precede(owner: Any, method: str, notify: Callable[[Any], None]) -> Callable[[], None]:
    """Call ``notify`` with the instance before each call of a method; return the function that undoes this."""
    original = getattr(owner, method)

    @wraps(original)
    def watched(this: Any, *args: Any, **kwargs: Any) -> Any:
        with suppress(Exception):  # a device's error reaches the training through its own call
            notify(this)
        return original(this, *args, **kwargs)

    setattr(owner, method, watched)
    return lambda: setattr(owner, method, original) if getattr(owner, method) is watched else None


def _find_free_memory() -> int:
    """Return the bytes available to this machine and container; a quarter of all memory where that is not reported."""
    try:
        free = 1024 * _read_field(Path("/proc/meminfo"), "MemAvailable:")
    except OSError, ValueError:
        free = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 4
    for folder, limit, used, reclaimable in _CGROUP_FILES:
        with suppress(OSError, ValueError):  # no container, or no limit
            left = int(Path(folder, limit).read_bytes()) - int(Path(folder, used).read_bytes())
            free = min(free, left + _read_field(Path(folder, "memory.stat"), reclaimable))
    return free


def _read_field(path: Path, name: str) -> int:
    words = path.read_text(encoding="ascii").split()
    return int(words[words.index(name) + 1])


def _local(value: Any) -> Any:
    return value.detach().to_local() if hasattr(value, "to_local") else value


def _view(tensor: Any) -> memoryview:
    return memoryview(next(list_tensors({"": tensor})).data)


def _count_bytes(tensor: Any) -> int:
    return int(tensor.numel() * tensor.element_size())


def _get_version(tensor: Any) -> int:
    return int(tensor._version)  # noqa: SLF001  torch's count of in-place writes has no public name


def _torch() -> Any:
    return import_module("torch")
