"""Hash each batch that a PyTorch ``DataLoader`` returns, and note its indices (specs/protocol/custody.md, C16).

Loaders prefetch, and loops skip and evaluate, so a loaded batch is only a candidate for what a model consumes.
"""

# ruff: noqa: SLF001  a DataLoader has no public way to tell its indices; see ``test_self``
from __future__ import annotations

import weakref
from array import array
from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, fields, is_dataclass
from hashlib import sha256
from importlib import import_module
from itertools import count, pairwise
from typing import Any, cast

from glasslog.encoding import codec
from glasslog_lab.recorder._pytorch.devices import on_host
from glasslog_lab.recorder._pytorch.module_inspection import list_tensors
from glasslog_lab.recorder.digests import new_hasher

BATCHES_MAX = 1024  # kept per pass; a batch that is consumed later than that has no indices
_PASSES_MAX = 8
_DEPTH_MAX = 8
_KNOWN = "torch.utils.data.dataloader"
UNSUPPORTED = "this kind or version of DataLoader does not reveal its indices"


def find_tensors(value: Any, path: str = "", depth: int = _DEPTH_MAX) -> Iterator[tuple[str, Any]]:
    """Yield the path and value of each tensor in nested mappings, lists, tuples and dataclasses."""
    items: Any = ()
    if isinstance(value, import_module("torch").Tensor):
        yield path, value
    elif isinstance(value, Mapping):
        items = cast("Any", value).items()
    elif isinstance(value, list | tuple):
        items = enumerate(cast("Any", value))
    elif is_dataclass(value):
        items = [(one.name, getattr(value, one.name, None)) for one in fields(value)]
    for name, item in items if depth else ():
        if not isinstance(item, int | float | str | None):
            yield from find_tensors(item, f"{path}/{name}", depth - 1)


def hash_tensors(named: Mapping[str, Any]) -> tuple[bytes, dict[str, bytes]]:
    """Return the digest of named tensors, and a key for each that identifies its type and bytes but not its shape."""
    listed, keys, hasher = list[codec.Value](), dict[str, bytes](), new_hasher()
    for name, dtype, shape, data in list_tensors(dict(sorted(named.items()))):
        hasher.reset()
        content = bytes(hasher.update(data).digest())
        listed.append([name, dtype, list[Any](shape), content])
        keys[name] = content + dtype.encode()
    return sha256(codec.encode(listed)).digest(), keys


def digest_batch(batch: Any) -> bytes:
    """Return the digest of all PyTorch tensors in a collated batch, to compare with ``MicroBatch.loaded``."""
    return hash_tensors(dict(find_tensors(batch)))[0]


@dataclass(frozen=True, slots=True, eq=False)
class Loaded:
    """A batch that a loader returned.

    ``keys`` identify its tensors' contents, ``largest`` those of the largest, and ``tokens`` that of its ``input_ids``.
    """

    number: int  # within its pass
    time: int  # among all batches
    indices: array[int] | None
    reason: str  # why there are no indices
    shuffled: bool
    digest: bytes
    keys: frozenset[bytes]
    largest: frozenset[bytes]
    tokens: bytes | None
    tensors: tuple[weakref.ref[Any], ...]


class Pass:
    """One pass over a loader, with its latest batches."""

    def __init__(self, iterator: Any) -> None:
        self.batches = dict[int, Loaded]()
        self.count = 0
        self.iterator = weakref.ref(iterator)
        self.ended = False
        self._previous, self._shuffled = -1, False

    def list_batches(self, first: int, end: int) -> list[Loaded]:
        """Return the batches that are still kept, from number ``first`` to before ``end``."""
        return [batch for number in range(max(first, end - BATCHES_MAX), end) if (batch := self.batches.get(number))]

    def is_shuffled(self, indices: array[int], iterator: Any) -> bool:
        """Return whether the pass has left the dataset's order, up to and including these indices."""
        descents = sum(later <= earlier for earlier, later in pairwise([self._previous, *indices]))
        self._previous = indices[-1] if indices else self._previous
        if descents == 1 and iterator._world_size > 1 and hasattr(iterator._index_sampler, "__len__"):
            descents -= iterator._num_yielded == len(iterator)  # ranks pad their last batch from the dataset's start
        self._shuffled |= descents > 0
        return self._shuffled


class Loaders:
    """The recent passes of all loaders in this process, the one that loaded last at the end."""

    def __init__(self) -> None:
        self.passes = tuple[Pass, ...]()  # replaced, never changed: other threads read it
        self.supported = True
        self._times = count()
        self._drawn = weakref.WeakKeyDictionary[Any, deque["array[int] | None"]]()

    def note_drawn(self, iterator: Any, index: Any) -> None:
        """Note the indices that an iterator took from its sampler; workers return their batch later."""
        drawn = self._drawn.setdefault(iterator, deque(maxlen=BATCHES_MAX))
        drawn.append(None)  # keeps the count if the indices are not integers
        is_batch = bool(getattr(index, "ndim", 0)) or issubclass(type(index), list | tuple | range)
        listed: Any = index if is_batch else [index]
        if not hasattr(listed[0], "is_cpu") or on_host(listed[0]):
            drawn[-1] = array("q", listed)

    def note_ended(self, iterator: Any) -> None:
        """Note that an iterator's pass returns no more batches."""
        for one in self.passes:
            one.ended |= one.iterator() is iterator

    def note_loaded(self, iterator: Any, batch: Any, *, dispatched: bool) -> None:
        """Hash the batch that an iterator is returning, before the script moves it to a device."""
        if iterator._num_yielded == 1:  # persistent workers reuse their iterator
            self.note_ended(iterator)
        current = next((one for one in self.passes if one.iterator() is iterator and not one.ended), None)
        current = current or Pass(iterator)
        self.passes = (*[one for one in self.passes if one is not current][1 - _PASSES_MAX :], current)
        named = dict(find_tensors(batch))
        if not named or not all(map(on_host, named.values())):
            return
        digest, keys = hash_tensors(named)
        size = max(tensor.nbytes for tensor in named.values())
        indices, reason = self._find_indices(iterator, dispatched=dispatched)
        current.batches[current.count] = Loaded(
            current.count,
            next(self._times),
            indices,
            reason,
            indices is not None and current.is_shuffled(indices, iterator),
            digest,
            frozenset(keys.values()),
            frozenset(keys[name] for name, tensor in named.items() if tensor.nbytes == size),
            keys.get("/input_ids"),
            tuple(map(weakref.ref, named.values())),
        )
        current.batches.pop(current.count - BATCHES_MAX, None)
        current.count += 1

    def _find_indices(self, iterator: Any, *, dispatched: bool) -> tuple[array[int] | None, str]:
        if not self.supported or type(iterator).__module__ != _KNOWN:
            return None, UNSUPPORTED
        if isinstance(iterator._dataset, import_module("torch").utils.data.IterableDataset):
            return None, "the dataset is streamed"
        if dispatched:
            return None, "one process loads the batches and dispatches them to the others"
        ahead = 0
        if iterator._num_workers:
            if not getattr(iterator, "_in_order", True):
                return None, "the loader returns batches out of order"
            ahead = iterator._send_idx - iterator._rcvd_idx  # counted from the end, so a failed batch shifts nothing
        if len(drawn := self._drawn.get(iterator, ())) <= ahead:
            return None, "the loader drew the indices before recording began"
        indices = drawn[-1 - ahead]
        return indices, "" if indices is not None else "the sampler's indices are not integers on the host"

    def test_self(self) -> None:
        """Check on a tiny loader that the hooks on torch's private methods yield the right indices."""
        torch: Any = import_module("torch")

        order, passes = [[2, 0], [3, 1]], self.passes
        try:
            with torch.device("cpu"), torch.enable_grad():  # its own generator leaves the script's random numbers alone
                list(torch.utils.data.DataLoader(range(4), batch_sampler=order, generator=torch.Generator()))
                found = [(list(one.indices or ()), one.digest) for one in self.passes[-1].batches.values()]
                self.supported = found == [(rows, digest_batch(torch.tensor(rows))) for rows in order]
        except Exception:  # noqa: BLE001  whatever changed in torch, the tensors can still be hashed
            self.supported = False
        self.passes = passes
