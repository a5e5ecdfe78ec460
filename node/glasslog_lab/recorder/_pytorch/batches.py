"""Commit to the batches that a PyTorch model consumed in a step, and to their loss (specs/protocol/custody.md, C16)."""

from __future__ import annotations

import sys
import threading
import weakref
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from importlib import import_module
from typing import Any, NamedTuple

from glasslog.custody.run_records import LOSS, ROWS, SHUFFLED
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder._pytorch.devices import is_capturing, on_host, read_later
from glasslog_lab.recorder._pytorch.loaders import Loaded, Pass, find_tensors, hash_tensors
from glasslog_lab.recorder._pytorch.step_hooks import HOOKS, watch_training
from glasslog_lab.recorder._recording import Recorder
from glasslog_lab.recorder.data_order import FORMAT, MicroBatch, OrderFile, commit_batch
from glasslog_lab.recorder.environment import BATCH_FORMAT, BATCH_LINKS, JOINED_CALLS, STEP_RULE

__all__ = ["Inputs", "watch_training"]

CALLS_MAX = 16_384  # in one step; more have no commitment
_LINKS_VERSION = "2"  # raise it whenever ``_match`` changes, or a replay of an earlier run may diverge
_UNREAD_BYTES_MAX = 1 << 28  # of copies from a device that wait to be hashed
NO_LOADER = "no DataLoader returned these tensors on the host"
AMBIGUOUS = "the model's arguments do not identify one batch of a DataLoader"
UNSEEN = "the model's forward pass was not seen, so these batches are only known to be loaded"


class _Seen(NamedTuple):
    """A pass over a loader at the time of a call."""

    source: Pass
    size: int
    ended: bool
    batches: list[Loaded]


class _Call:
    """One forward call. Host tensors are hashed at once; others when their copies have arrived."""

    def __init__(self, named: dict[str, Any], passes: list[_Seen]) -> None:
        self.passes = passes
        self.reached = set[int]()  # the backward passes that went through its output
        self.traced = False
        self._rows = [name for name, tensor in named.items() if tensor.ndim and tensor.numel()]
        bases = {name: base for name in self._rows if (base := _find_base(named[name])) is not None}
        self.tensors = {id(own): own for own in map(weakref.ref, (*named.values(), *bases.values()))}  # one per tensor
        self.unread = sum(tensor.nbytes for tensor in (*named.values(), *bases.values()) if not on_host(tensor))
        self._read: Callable[[], tuple[bytes, list[set[bytes]]]] = partial(
            self._hash, self._copy(named), self._copy(bases)
        )
        if not self.unread:
            self.read()

    def _copy(self, named: dict[str, Any]) -> Callable[[], dict[str, Any]]:
        reads = {name: read_later(tensor) for name, tensor in named.items()} if self.unread else None
        return lambda: named if reads is None else {name: read() for name, read in reads.items()}

    def _hash(self, named: Callable[[], Any], bases: Callable[[], Any]) -> tuple[bytes, list[set[bytes]]]:
        (digest, keys), (_, base_keys) = hash_tensors(named()), hash_tensors(bases())
        return digest, [{keys[name], base_keys.get(name, keys[name])} for name in self._rows]

    def read(self) -> tuple[bytes, list[set[bytes]]]:
        """Return the arguments' digest, and for each argument with rows the keys of its content."""
        found = self._read()
        self._read = lambda: found  # frees the tensors
        return found


def _find_base(tensor: Any) -> Any:
    """Return the tensor of which this is a view with all rows, such as ``tokens[:, :-1]``, or None."""
    base = tensor._base  # noqa: SLF001  torch has no public name for it
    rows = base is not None and base.ndim and (len(base), base.stride(0)) == (len(tensor), tensor.stride(0))
    return base if rows else None


class _Step(NamedTuple):
    micro_batches: list[MicroBatch]
    shuffled: bool | None


class Inputs:
    """The micro-batches that one model consumed since its last step."""

    def __init__(self) -> None:
        self._calls, self._unread = list[_Call](), deque[_Call]()
        self._failed = False
        self._output: Callable[[], Any] = lambda: None
        self._loaded = -1  # the last batch that a step has covered
        self._loss: object = None  # and the last backward pass
        self._places = weakref.WeakKeyDictionary[Pass, tuple[int, int]]()  # last consumed; the pass's count by then
        self._files = weakref.WeakKeyDictionary[Recorder, OrderFile]()
        self._lock = threading.Lock()

    def describe(self) -> dict[str, str]:
        """Return the environment keys for the run's start record."""
        return {BATCH_FORMAT: FORMAT, BATCH_LINKS: _LINKS_VERSION, STEP_RULE: JOINED_CALLS}

    def feed(self, args: Sequence[Any], kwargs: Mapping[str, Any], output: Any = None) -> None:
        """Note a forward call, unless it cannot contribute gradients. After a failure the step has no commitment."""
        if self._failed or not import_module("torch").is_grad_enabled() or is_capturing():
            return
        self._failed = True
        outputs = [tensor for _, tensor in find_tensors(output) if tensor.grad_fn is not None]
        named = dict(find_tensors({**dict(enumerate(args)), **kwargs}))
        if named and not (outputs and outputs[0] is self._output()):  # a compiled module may report its call twice
            HOOKS.watch_scalers()
            call, losses = _Call(named, [self._look(one) for one in HOOKS.loaders.passes]), HOOKS.losses
            for tensor in outputs:
                tensor.grad_fn.register_prehook(partial(_mark, call.reached, losses))
                call.traced, self._output = True, weakref.ref(outputs[0])
            self._calls.append(call)
            if call.unread:
                while self._unread and sum(one.unread for one in self._unread) > _UNREAD_BYTES_MAX:
                    self._unread.popleft().read()  # an earlier micro-batch, whose copy is normally complete
                self._unread.append(call)
        self._failed = len(self._calls) > CALLS_MAX

    def take(self, recorder: Recorder) -> tuple[Callable[[], bytes | None], dict[str, Callable[[], float | None]]]:
        """Return the batch commitment and the values of the record that ``recorder`` writes next.

        Each is a function for a background thread, and returns None if the value is unknown.
        """
        calls, failed, self._calls, self._failed = self._calls, self._failed, [], False
        self._unread.clear()
        reached = {number for call in calls for number in call.reached}
        calls = [call for call in calls if call.reached or not (reached and call.traced)]
        unseen = self._list_unseen(seen=bool(calls))
        step, salt = recorder.steps + 1, recorder.start.salt
        resolve = cache(lambda: _Step([], None) if failed else self._resolve(calls, unseen, recorder))

        def consumed() -> _Step:
            with self._lock:
                return resolve()

        def commit() -> bytes | None:
            return commit_batch(salt, found) if (found := consumed().micro_batches) else None

        def count_rows() -> float | None:
            return sum(len(one.indices or ()) for one in found) if (found := consumed().micro_batches) else None

        if (calls or unseen) and not failed:
            file = self._files.setdefault(recorder, OrderFile())
            recorder.write_beside(lambda path: file.append(path, step, consumed().micro_batches))
        return commit, {LOSS: self._take_loss(reached), ROWS: count_rows, SHUFFLED: lambda: consumed().shuffled}

    def _take_loss(self, reached: set[int]) -> Callable[[], float | None]:
        losses = HOOKS.losses
        fresh = (losses, losses.number) != self._loss
        reads = [read for number, read in losses.reads.items() if fresh and (number in reached or not reached)]
        self._loss, losses.taken = (losses, losses.number), True
        known = [read for read in reads if read is not None]
        return lambda: sum(float(read()) for read in known) if known and len(known) == len(reads) else None

    def _list_unseen(self, *, seen: bool) -> list[MicroBatch]:
        """Without a forward call, as inside a compiled function, return what the last loader loaded for this step."""
        for last in HOOKS.loaders.passes[-1:]:
            after, first = self._loaded, last.count - 1 if seen else 0
            if batches := [one for one in last.list_batches(first, last.count) if one.time > after]:
                self._loaded = batches[-1].time
                return [] if seen else [MicroBatch(None, one.digest, None, UNSEEN) for one in batches]
        return []

    def _look(self, source: Pass) -> _Seen:
        size, ended = source.count, source.ended or source.iterator() is None
        return _Seen(source, size, ended, source.list_batches(self._find_first(source, size), size))

    def _find_first(self, source: Pass, size: int) -> int:
        """Return the first batch that may be consumed: the last consumed one, until its loader returns another."""
        consumed, size_then = self._places.get(source, (-1, -1))
        return consumed + (size != size_then)

    def _match(self, call: _Call) -> tuple[MicroBatch, bool | None]:
        """Find the one loaded batch whose tensors the call received."""
        digest, arguments = call.read()
        given, equal = set[bytes]().union(*arguments), dict[Loaded, _Seen]()
        for seen in call.passes:
            first = self._find_first(seen.source, seen.size)
            for one in seen.batches:
                shares = one.number >= first and not given.isdisjoint(one.keys)
                # Token ids identify a batch even if the loop turns its masks into labels, as preference training does.
                has_main_part = one.tokens in given or one.largest <= given
                if shares and (has_main_part or all(keys & one.keys for keys in arguments)):
                    equal[one] = seen
        found = [one for one in equal if any(id(own) in call.tensors for own in one.tensors)] or list(equal)
        certain = len({(one.digest, one.indices and one.indices.tobytes()) for one in found}) == 1
        chosen = equal[found[-1]] if certain else None
        for seen in call.passes[:-1]:
            if (
                seen.ended
                and seen is not chosen
                and (not found or all(one.time < found[0].time for one in seen.batches))
            ):
                self._places[seen.source] = seen.size, seen.size  # an evaluation or an earlier epoch
        if chosen is None:
            return MicroBatch(
                None, None, digest, AMBIGUOUS if any(seen.size for seen in call.passes) else NO_LOADER
            ), None
        batch = next(one for one in found if equal[one] is chosen)
        self._places[chosen.source] = batch.number, chosen.size
        if batch.indices is None:
            return MicroBatch(None, batch.digest, digest, batch.reason), None
        return MicroBatch(tuple(batch.indices), batch.digest, digest), batch.shuffled

    def _resolve(self, calls: Sequence[_Call], unseen: list[MicroBatch], recorder: Recorder) -> _Step:
        matched = [self._match(call) for call in calls]
        found, orders = [one for one, _ in matched] or unseen, {shuffled for _, shuffled in matched}
        if reason := next((one.reason for one in found if one.reason not in ("", NO_LOADER)), ""):
            fact = f"some steps commit to their tensors but not to dataset indices: {reason}"
            _warn(fact, "none is needed; the run's attestations state what was committed")
        if True in orders and recorder.start.data_order is not None:
            fact = "a data order was declared, but the sampler shuffles; the steps commit to the order really consumed"
            _warn(fact, "unless it is the digest of this shuffled order, record again without --data-order")
        return _Step(found, True if True in orders else False if orders == {False} else None)


def _warn(fact: str, next_step: str) -> None:
    if fact not in HOOKS.warned:
        HOOKS.warned.add(fact)
        with suppress(OSError, ValueError):
            sys.stderr.write(f"{OperatingError('RECORD-16', fact, next_step)}\n")


def _mark(reached: set[int], losses: Any, _: Any) -> None:
    reached.add(losses.number)
