"""Hash a PyTorch model's weights with as little work as its steps allow (specs/protocol/custody.md, C2, C14).

A tensor's *stamp* is its version counter and address. It moves with in-place operations and assignments to ``data``,
but not with writes through ``data``, NumPy or a fused optimizer, so only digests of frozen parameters are reused.
Quantization state, such as the scales of a 4-bit weight, counts as a part of its parameter.
"""

from __future__ import annotations

import math
import os
import threading
import time
import weakref
from collections.abc import Callable, Collection, Iterable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import replace
from functools import partial
from importlib import import_module
from itertools import chain
from math import inf
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from glasslog_artifacts.weights.quantization_state import find_quantization_state
from glasslog_lab.recorder._budget import Budget
from glasslog_lab.recorder._pytorch import bitsandbytes
from glasslog_lab.recorder._pytorch.devices import READER_THREAD, Snapshot, on_host, read_sample
from glasslog_lab.recorder._pytorch.module_inspection import find_ties, hash_as_bfloat16, list_tensors
from glasslog_lab.recorder._pytorch.rank_messages import SAVE, STEP
from glasslog_lab.recorder._pytorch.shard_layout import read_together
from glasslog_lab.recorder.digests import Form, Memory, State, make_state, read_state, rename_prefix

if TYPE_CHECKING:
    from glasslog_lab.recorder._pytorch.ranks import Ranks

SMALL_BYTES = 16 << 20  # hashed in about 6 ms, so nothing of such a model is reused
WAIT_SECONDS, SLOWEST_BYTES_PER_SECOND = 30.0, 50e6  # after these, a background hash counts as stopped
_PARAMETER_PROBES = 32  # each costs about 10 µs per step; evenly spread, they reach every block of most models
_BUFFER_PROBES = 3
_CGROUPS = Path("/sys/fs/cgroup")
_MEMBERS = attrgetter("_modules", "_parameters", "_buffers")
_identify = object.__hash__  # as unique as ``id``, which calls the kit's audit hook each time

Stamp = tuple[int, int]
Result = Callable[[], State | None]


class _Frozen(NamedTuple):
    """A frozen tensor's stamp when it was hashed, and its digests if this rank has them."""

    stamp: Stamp
    prefix: bytes = b""
    content: bytes = b""
    cast: bytes | None = None


class _Job(NamedTuple):
    """The tensors of one commitment: those that the next step changes, the others, and what hashes them all."""

    changing: dict[str, Any]
    frozen: dict[str, Any]
    hash: Callable[[Iterable[Memory]], Result]
    steady: Collection[str] | None = None


class Weights:
    """The tensors of one model, or of ``loose`` tensors that belong to no module.

    Attributes:
        ranks: The ranks that share the hashing, if any.
        updated: The ids of the parameters that optimizers update. All other parameters are frozen.
        step: The number of steps taken in this process.
        read_at: The step, and the seconds of training, at which the frozen tensors were last hashed.
    """

    def __init__(self, model: Any, loose: Iterable[Any] = (), *, local: bool = False) -> None:
        self.model: Callable[[], Any] | None = None if model is None else weakref.ref(model)
        self.loose = {f"optimizer.0.group.0.{number}": weakref.ref(tensor) for number, tensor in enumerate(loose)}
        self.ranks: Ranks | None = None
        self.updated = set[int]()
        self.budget = Budget(None)
        self.step, self.read_at = 0, (0, 0.0)
        self.is_small = self.is_gathered = self._is_derived = False
        self._local = local
        self._named, self._parameters = dict[str, Any](), dict[str, Any]()  # kept, to be hashed if the model is freed
        self._modules, self._members = list[Callable[[], Any]](), list[int]()
        self._quantized = list[Callable[[], Any]]()  # the modules whose quantization state is not among their members
        self._stamps = dict[str, Stamp]()
        self._probed: list[str] | None = None
        self._probes = dict[str, Callable[[], Any]]()
        self._frozen, self._volatile = dict[str, _Frozen](), set[str]()
        self._frozen_names: tuple[int, list[str]] | None = None
        self._latest: tuple[object, State] | None = None
        self._shared: tuple[object, Result] | None = None
        self._seconds_per_byte = 1e-9
        self._snapshot: Snapshot | None = None
        self._thread: threading.Thread | None = None
        self._reads_frozen = False  # the thread hashes frozen tensors in place
        self._has_core: bool | None = None

    @property
    def reuses(self) -> bool:
        """Whether steps may reuse the digests of frozen tensors."""
        return bool(self._frozen) and not self.is_small

    def state(self) -> dict[str, Any]:
        """Return the tensors to hash: the model's state, named as in its checkpoints, or the loose tensors."""
        if self.model is None:
            return {name: value for name, reference in self.loose.items() if (value := reference()) is not None}
        if (model := self.model()) is None or not (self._is_derived or self._is_changed()):
            return self._named
        if self.ranks is not None and self.ranks.sharded:
            named = self._named = self.ranks.state()
            self._is_derived = True
            self._parameters = {name: value for name, value in named.items() if _is_parameter(value)}
        else:
            named = self._read_model(model)
        self._frozen_names = self._probed = None
        return named

    def count_parameters(self) -> int:
        """Return the number of elements in the parameters. Tied ones count once, and quantization state not at all."""
        counted = (value for value in self.parameters().values() if self.model is None or _is_parameter(value))
        return sum({id(value): value.numel() for value in counted}.values())

    def parameters(self) -> dict[str, Any]:
        """Return the parameters and quantization state, without the buffers, which also change in forward passes."""
        if self.model is None:
            named = self.state()
            self.is_small = _count_bytes(named) <= SMALL_BYTES and all(map(on_host, named.values()))
            return named
        if not self._parameters or (not (self.ranks is not None and self.ranks.sharded) and self._is_changed()):
            self.state()
        return self._parameters

    def mark(self) -> None:
        """Note the parameters' stamps, for ``list_moved``, and a few elements, for ``list_written``."""
        if self.step and not (self.is_small and self.budget.percent is None):
            self._probes = self._probe()
        self._stamps = self._read_stamps(self._parameters or self.parameters())

    def unmark(self, updated: set[int]) -> None:
        """Note that an update of these parameters begins. If no ``mark`` follows, they all count as moved."""
        if not updated <= self.updated:
            if self._reads_frozen and self._thread is not None:
                self._thread.join(WAIT_SECONDS)
            self.updated |= updated
            self._probed = None
        self._stamps, self._probes = {}, {}

    def accept_stamps(self) -> None:
        """Note that the stamps have moved although no value changed."""
        self._stamps = self._read_stamps(self.parameters())

    def forget_probes(self) -> None:
        """Note that the weights change in a declared way that moves no stamp."""
        self._probes = {}

    def list_written(self) -> list[str]:
        """Return the parameters that moved since ``mark``, or else the tensors whose probed elements changed.

        This waits for a device. It finds what stamps miss if most tensors were overwritten, as by a moving average.
        """
        if (moved := self.list_moved()) or not self._probes:
            return moved
        before, now = (
            {one.name: bytes(one.data) for one in list_tensors({name: read() for name, read in probes.items()})}
            for probes in (self._probes, self._probe())
        )
        return [name for name, content in before.items() if now.get(name, content) != content]

    def list_moved(self) -> list[str]:
        """Return the parameters that are new, or whose stamps moved since ``mark``."""
        stamps = self._read_stamps(self.parameters())
        return [] if stamps == self._stamps else [name for name in stamps if stamps[name] != self._stamps.get(name)]

    def list_memories(self, named: Mapping[str, Any]) -> Iterable[Memory]:
        """Return tensors in host memory; sharded ones are gathered, unless this rank records only its shards."""
        return list_tensors(named, whole=not self._local and self.ranks is None)

    def read(self, occasion: str, *, reread: bool) -> Result:
        """Hash the weights and their bfloat16 casts on this thread. The result may wait for other ranks."""
        named = self.state()
        key = self.step, self._read_stamps(named)
        if self._shared is not None and self._shared[0] == (occasion, key) and not self.list_written():
            return self._shared[1]
        if self._latest is not None and self._latest[0] == key and not (self.is_small or self.is_gathered):
            latest = self._latest[1]
            if not (reread and latest.frozen_read is False) and not self.list_written():
                return lambda: latest
        job, began = self._plan(named, occasion, reread=reread), time.perf_counter()
        result = job.hash(self.list_memories(tensors := job.changing | job.frozen))
        if (size := _count_bytes(tensors)) > SMALL_BYTES or self.is_small:
            self._seconds_per_byte = (time.perf_counter() - began) / max(size, 1) / 2  # half of it is for the casts

        kept: State | None = None

        def keep() -> State | None:
            nonlocal kept
            if kept is not None:
                return kept
            if (state := result()) is not None:  # otherwise a late rank's share may still arrive
                kept = replace(state, gap="")
                if self.ranks is None:
                    self._latest = key, kept
            return state

        if self.ranks is not None and occasion == SAVE:  # once for each step, or the ranks' messages would not match
            self._shared = (occasion, key), keep
        return keep

    def estimate(self, *, frozen: bool) -> float:
        """Return the seconds that hashing the frozen tensors, or all the others, is likely to take."""
        named = self.state()
        names = set(self._list_frozen(named))
        size = _count_bytes({name: value for name, value in named.items() if (name in names) is frozen})
        return self._seconds_per_byte * size

    def commit(self, *, reread: bool, needed: bool) -> State | Result | None:
        """Hash the weights after a step, in the background if they are on a device or a core is spare.

        If the snapshot is in use, or a device's does not fit, this waits or hashes here only if that is ``needed``.
        """
        began, is_busy = time.perf_counter(), self._thread is not None and self._thread.is_alive()
        if is_busy and not needed:
            return None
        named = self.state()
        if is_busy and self._thread is not None and not all(map(on_host, named.values())):
            self._thread.join(WAIT_SECONDS)  # for the previous step: hashing here would wait for this one's kernels
            began, is_busy = time.perf_counter(), self._thread.is_alive()
        job = self._plan(named, STEP, reread=reread)
        size, is_host = _count_bytes(job.changing), all(map(on_host, chain(job.changing.values(), job.frozen.values())))
        if self._has_core is None:
            self._has_core = has_spare_core(import_module("torch").get_num_threads() if is_host else 1)
        wanted = not self.is_gathered and (not is_host or (self._has_core and size > SMALL_BYTES))
        if wanted and self._snapshot is None and Snapshot.fits(size):
            self._snapshot = Snapshot()
        if wanted and self._snapshot is not None and not is_busy:
            copied = self._snapshot.take(job.changing, job.steady)
            return self._start(job, copied, self._snapshot.read_in_place(job.frozen), time.perf_counter() - began)
        if not (is_host or needed):
            return None
        result = job.hash(self.list_memories(job.changing | job.frozen))
        if not job.frozen:
            self.budget.expect(time.perf_counter() - began)
        return result if self.ranks is not None else result()

    def before_update(self) -> None:
        """Keep a device from changing the weights before it has copied them."""
        if self._snapshot is not None:
            self._snapshot.before_update()

    def release(self) -> None:
        """Drop the tensors and the snapshot."""
        self._named, self._parameters, self._modules, self._snapshot = {}, {}, [], None

    def _read_model(self, model: Any) -> dict[str, Any]:
        """Return the state of a model that is not hashed in shards, and keep it unless it is built anew each time."""
        quantized = [module for module in model.modules() if bitsandbytes.is_quantized(module)]
        with bitsandbytes.keep_packing(quantized):
            named = {name: one for name, one in model.state_dict(keep_vars=True).items() if hasattr(one, "data_ptr")}
        self._modules = [weakref.ref(module) for module in model.modules()]
        self._quantized = [weakref.ref(module) for module in quantized]
        self._members = self._list_members()
        scales = find_quantization_state(named)
        followed = scales if quantized else ()  # ``_list_members`` follows their sources
        others = (value for name, value in named.items() if name not in followed)
        self._is_derived = not set(self._members).issuperset(map(_identify, others))  # by a state_dict hook
        self._named = {} if self._is_derived else named
        self.is_gathered = any(hasattr(value, "to_local") for value in named.values())
        self.is_small = _count_bytes(named) <= SMALL_BYTES and all(map(on_host, named.values()))
        # If the state is built anew at each step, the stamps of its scales move, which would look like a change.
        packed = set[str]() if self._is_derived else {*scales, *scales.values()}
        self._parameters = {name: value for name, value in named.items() if name in packed or _is_parameter(value)}
        return named

    def _probe(self) -> dict[str, Callable[[], Any]]:
        """Start reading the middle elements of some trained parameters and buffers, unless they are sharded."""
        named, probes = self._named, dict[str, Callable[[], Any]]()
        if self.is_gathered or (self.ranks is not None and self.ranks.sharded):
            return probes
        if self._probed is None:
            trained = [name for name, value in named.items() if id(value) in self.updated]
            buffers = [] if self.ranks else [name for name in named if name not in self._parameters]  # DDP copies them
            self._probed = [*_spread(trained, _PARAMETER_PROBES), *_spread(buffers, _BUFFER_PROBES)]
        for name in self._probed:
            with suppress(RuntimeError, KeyError):  # a layout or subclass without a flat view
                probes[name] = read_sample(named[name])
        return probes

    def _start(
        self, job: _Job, copied: Callable[[], Iterable[Memory]], frozen: Iterable[Memory], stall: float
    ) -> Result:
        future, budget, stamps = Future[Result](), self.budget, self._read_stamps(job.frozen)
        deadline = time.monotonic() + WAIT_SECONDS + _count_bytes(job.changing | job.frozen) / SLOWEST_BYTES_PER_SECOND

        def run() -> None:
            try:
                result = job.hash(chain(copied(), frozen))
                if moved := [name for name, stamp in self._read_stamps(job.frozen).items() if stamp != stamps[name]]:
                    raise RuntimeError(f"{moved[0]} was changed outside a step, while it was being hashed")  # noqa: TRY301  as any failure
                seconds = 0.0 if self._has_core else time.thread_time()
                budget.charge(seconds)
                if not job.frozen:
                    budget.expect(stall + seconds)
                future.set_result(result)
            except Exception as error:  # noqa: BLE001  raised to whoever waits
                future.set_exception(error)

        def wait() -> State | None:
            try:
                return future.result(max(0.0, deadline - time.monotonic()))()
            except TimeoutError:
                raise RuntimeError("the thread that hashes the weights did not finish in time") from None

        self._reads_frozen = bool(job.frozen)
        self._thread = threading.Thread(target=run, name=READER_THREAD, daemon=True)
        self._thread.start()
        return wait

    def _plan(self, named: dict[str, Any], occasion: str, *, reread: bool) -> _Job:
        cast = occasion != STEP or (self.is_gathered and not self._local)  # later the ranks cannot gather them again
        if self.is_gathered and not self._local and (together := read_together(named, cast=cast)) is not None:
            return _Job(changing={}, frozen={}, hash=partial(_give, together))
        names = [] if self.is_gathered else self._list_frozen(named)
        stamps = self._read_stamps({name: named[name] for name in names})
        kept = {name: old for name in names if (old := self._frozen.get(name)) and old.stamp == stamps[name]}
        reuse = {} if reread or self.is_small else kept
        is_recent = occasion != STEP and self.read_at[0] == self.step  # then a change came after the last step
        check = partial(self._check, stamps, kept, None if is_recent else self.step - self.read_at[0])
        if not reuse:
            self.read_at = self.step, self.budget.trained
        if (ranks := self.ranks) is not None:
            share = ranks.share(named, occasion, frozen=names, reuse=reuse)

            def hash_share(memories: Iterable[Memory]) -> Result:
                return partial(check, ranks.combine(share, memories))

            # A frozen shard may share its stamp with trained ones in a flat parameter, so it is copied like them.
            in_place = {} if ranks.sharded else {name: one for name, one in share.tensors.items() if name in kept}
            copied = {name: one for name, one in share.tensors.items() if name not in in_place}
            return _Job(copied, in_place, hash_share, share.steady)
        if cast:
            reuse = {name: old for name, old in reuse.items() if old.cast is not None}
        rest = {name: value for name, value in named.items() if name not in reuse}
        ties = find_ties(rest)

        def hash_cast(tensor: Memory, content: bytes) -> bytes:
            old = kept.get(tensor.name)
            return old.cast if old and old.cast and old.content == content else hash_as_bfloat16(tensor)

        def hash_all(memories: Iterable[Memory]) -> Result:
            state = _join(read_state(memories, hash_cast if cast else None), ties, reuse)
            return partial(check, partial(replace, state, frozen_read=not reuse if names else None))

        unique = {name: value for name, value in rest.items() if name not in ties}
        changing = {name: value for name, value in unique.items() if name not in kept}  # a moved one may move again
        return _Job(changing, {name: value for name, value in unique.items() if name in kept}, hash_all)

    def _check(
        self, stamps: dict[str, Stamp], kept: dict[str, _Frozen], steps: int | None, result: Result
    ) -> State | None:
        """Keep the digests of frozen tensors. One that changed under its stamp in the last ``steps`` is a gap."""
        if (state := result()) is None:
            self._frozen = {name: kept.get(name) or _Frozen(stamp) for name, stamp in stamps.items()}
            return None
        frozen, stale = dict[str, _Frozen](), list[str]()
        for name, stamp in stamps.items():
            key, old = name.encode(), kept.get(name)
            if old is not None and old.content not in (b"", state.contents[key]):
                stale.append(name)
            elif state.casts is None and old is not None and old.content:
                frozen[name] = old
            else:
                cast = None if state.casts is None else state.casts.get(key, b"")
                frozen[name] = _Frozen(stamp, state.form[key], state.contents[key], cast)
        self._frozen = frozen
        if not stale or steps is None:
            return state
        self._volatile.update(stale)
        self._frozen_names = None
        return replace(state, gap=f"{describe_change(stale)}, within the last {steps:,} step{'s' * (steps != 1)}")

    def _list_frozen(self, named: Mapping[str, Any]) -> list[str]:
        """Return the parameters that no optimizer updates, also not through shared memory."""
        if self.model is None:
            return []
        if (known := self._frozen_names) is None or known[0] != len(self.updated):
            others = {name: value for name, value in self._parameters.items() if id(value) not in self.updated}
            if others and self.ranks is None:
                written = {_find_storage(value) for name, value in named.items() if name not in others}
                others = {name: value for name, value in others.items() if _find_storage(value) not in written}
            known = self._frozen_names = len(self.updated), [name for name in others if name not in self._volatile]
        return known[1]

    def _read_stamps(self, named: Mapping[str, Any]) -> dict[str, Stamp]:
        has_address = not (self.is_gathered or (self.ranks is not None and self.ranks.sharded))
        return {name: (_read_version(value), value.data_ptr() if has_address else 0) for name, value in named.items()}

    def _is_changed(self) -> bool:
        """Return whether a module or one of its tensors was added, removed or replaced; faster than ``state_dict``."""
        try:
            return not self._modules or self._list_members() != self._members
        except AttributeError:  # a module was freed
            return True

    def _list_members(self) -> list[int]:
        members: list[tuple[Mapping[str, Any], ...]] = [_MEMBERS(module()) for module in self._modules]
        found = [_identify(value) for groups in members for group in groups if group for value in group.values()]
        for module in self._quantized:
            for source in bitsandbytes.list_sources(module()):
                found += _identify(source), _read_version(source)  # the state has copies of some sources
        return found


def _is_parameter(value: Any) -> bool:
    return isinstance(value, import_module("torch").nn.Parameter)


def _read_version(tensor: Any) -> int:
    return 0 if tensor.is_inference() else int(tensor._version)  # noqa: SLF001  torch has no public name for it


def _join(hashed: State, ties: Mapping[str, str], reuse: Mapping[str, _Frozen]) -> State:
    """Add to ``hashed`` the tensors that are tied to its own, and the reused ones."""
    if not ties and not reuse:
        return hashed
    form, contents, casts = Form(hashed.form), dict(hashed.contents), dict(hashed.casts or {})
    for name, first in ties.items():
        key, other = name.encode(), first.encode()
        form[key], contents[key] = rename_prefix(form[other], name), contents[other]
        if other in casts:
            casts[key] = casts[other]
    for name, old in reuse.items():
        key = name.encode()
        form[key], contents[key] = old.prefix, old.content
        if old.cast:
            casts[key] = old.cast
    return make_state(form, contents, None if hashed.casts is None else casts)


def _give(state: State, _: Iterable[Memory]) -> Result:
    return lambda: state


def _spread(names: list[str], most: int) -> list[str]:
    """Return at most this many of the names, at equal distances."""
    return names[:: math.ceil(len(names) / most) or 1]


def _count_bytes(named: Mapping[str, Any]) -> int:
    return sum(int(value.nbytes) for value in {id(value): value for value in named.values()}.values())


def _find_storage(tensor: Any) -> object:
    try:
        return tensor.device, tensor.untyped_storage().data_ptr()
    except RuntimeError:  # a subclass without storage of its own
        return id(tensor)


def describe_change(changed: Collection[str]) -> str:
    """Return the reason of a gap or rollback for parameters that changed outside a step."""
    more = f" and {len(changed) - 1:,} more" if len(changed) > 1 else ""
    return f"changed by something other than a recorded step: {next(iter(changed))[:100]}{more}"


def has_spare_core(threads: int) -> bool:
    """Return whether each rank on this machine has a core beside its ``threads``, within affinity and CPU quota."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    names = "LOCAL_WORLD_SIZE", "OMPI_COMM_WORLD_LOCAL_SIZE", "SLURM_NTASKS_PER_NODE", "WORLD_SIZE"
    ranks = next((int(value) for name in names if (value := os.environ.get(name, "")).isdecimal()), 1)
    return min(cores, _read_quota()) >= ranks * (threads + 1)


def _read_quota() -> float:
    """Return the number of cores that this process's control groups allow it."""
    own, quota = "", inf
    with suppress(OSError):
        own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].partition("\n")[0]
    for folder in (Path(own), *Path(own).parents):
        for names in (["cpu.max"], ["cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us"]):
            with suppress(OSError, ValueError):  # no such group, or no limit
                allowed, period = map(int, " ".join((_CGROUPS / folder / name).read_text() for name in names).split())
                quota = min(quota, allowed / period) if allowed > 0 else quota
    return quota
