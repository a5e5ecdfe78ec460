"""Commit to the weights of a distributed run: each rank hashes its share, and rank 0 combines the root (C8).

torch is imported lazily.
"""

from __future__ import annotations

import os
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from importlib import import_module
from math import ceil, prod
from typing import Any
from weakref import ref

from glasslog.custody import merge_ranks
from glasslog_lab.recorder._pytorch.module_inspection import ESCAPES, SAVED_ONLY, find_sharding, is_copied
from glasslog_lab.recorder._pytorch.rank_messages import CLOSE, START, STEP, WAIT_SECONDS, LostError, Mailbox, pause
from glasslog_lab.recorder._pytorch.shard_layout import (
    FlatRange,
    Outline,
    Part,
    Piece,
    can_share,
    divide,
    join,
    locate,
    outline,
    read_sharded,
    summarize_part,
)
from glasslog_lab.recorder.digests import Memory, State

_START_SECONDS = 30.0
_NOTICE_SECONDS = 0.1  # how long before a step the other ranks hear that it is due
_NOTICE_STEPS_MAX = 64
_SAMPLES = "samples"
_opened = Counter[str]()  # by sharding and tensor names: all ranks open their runs in the same order


@dataclass
class Share:
    """A rank's part of one commitment. The caller copies or reads ``tensors``; ``steady`` names the parameters."""

    tag: str
    steps: int
    occasion: str
    outlines: dict[str, Outline]
    alone: bool  # this rank hashes everything
    frozen: bool
    tensors: dict[str, Any] = field(default_factory=dict[str, Any])
    steady: set[str] = field(default_factory=set[str])
    reused: list[Piece] = field(default_factory=list[Piece])
    slots: dict[str, tuple[int, list[Piece]]] = field(default_factory=dict[str, tuple[int, list[Piece]]])

    @property
    def layout(self) -> bytes:
        """A digest of the tensors' names, types, shapes and ties, which must be equal on all ranks."""
        return sha256(repr(self.outlines).encode()).digest()


class Ranks:
    """One rank's view of a run that several ranks train.

    Attributes:
        sharded: Whether no rank has all weights.
        splits: Whether the ranks share the hashing. Otherwise they only exchange chain heads and samples.
        lost: The number of commitments that rank 0 could not complete.
        why: The cause of the last loss.
    """

    def __init__(
        self, model: Any, mailbox: Mailbox, rank: int, world_size: int, *, budgeted: bool, can_hash: bool = True
    ) -> None:
        self.rank, self.sharded = rank, bool(find_sharding(model))
        self.splits, self.lost, self.why = can_hash and (self.sharded or budgeted), 0, ""
        self._model, self._mailbox, self._world_size, self._budgeted = ref(model), mailbox, world_size, budgeted
        self._flat = dict[str, FlatRange]()
        self._frozen = dict[str, list[Piece]]()  # each list is filled when its tensor has been hashed
        self._repeats = Counter[str]()
        self._stepped, self._wishes = time.monotonic(), 0
        self._agreed = self.sharded  # whether the others take part; replicas do so only while they are equal
        self._unchecked = list[tuple[Share, list[Piece]]]()
        self._gap, self._differed = "", False
        mailbox.on_turn = self._compare_replicas

    def state(self) -> dict[str, Any]:
        """Return the sharded model's state: for each name in its checkpoints, the object that optimizers update."""
        model = self._model()
        state = {} if model is None else read_sharded(model)
        self._flat |= {name: value for name, value in state.items() if isinstance(value, FlatRange)}
        return {name: value.owner if isinstance(value, FlatRange) else value for name, value in state.items()}

    def describe(self) -> tuple[int, int, str]:
        """Return the sharded model's numbers of tensors and parameters, and its tied tensors as in C1."""
        state = self.state()
        outlines = outline(self._locate(state))
        own = (one for name, one in outlines.items() if one.first == name and _is_parameter(state[name]))
        pairs = ((one.first, name) for name, one in outlines.items() if one.first != name)
        ties = ("=".join(name.translate(ESCAPES) for name in pair) for pair in pairs)
        return len(state), sum(prod(one.shape) for one in own), ";".join(sorted(ties))

    def count_step(self, wanted: bool) -> bool:
        """Count an optimizer step, and return whether this rank is to hash its share of the weights after it.

        Under a budget, rank 0 announces a step that it wants some steps ahead, so that nobody waits to be told.
        """
        mailbox, now = self._mailbox, time.monotonic()
        mailbox.steps += 1
        self._repeats.clear()
        due = mailbox.steps in mailbox.notice
        if self._budgeted and not self.rank:
            ahead = min(max(2, ceil(_NOTICE_SECONDS / max(now - self._stepped, 1e-6))), _NOTICE_STEPS_MAX)
            self._stepped, self._wishes = now, self._wishes + 1 if wanted else 0
            pending = [step for step in mailbox.notice if step >= mailbox.steps]
            if not self._agreed:
                due, mailbox.notice = wanted, []
            elif wanted and (not pending or self._wishes > ahead + 2):  # still wanted after the last one was charged
                mailbox.notice = sorted({*pending, mailbox.steps + ahead})
        mailbox.wake()
        return due or not self._budgeted

    def share(
        self, named: Mapping[str, Any], occasion: str, *, frozen: Collection[str] = (), reuse: Collection[str] = ()
    ) -> Share:
        """Select what this rank hashes of the state ``named``, without talking to other ranks.

        After a step, each range is hashed once. On other occasions every replica of a parameter is hashed and compared.
        The summaries of ``frozen`` tensors are kept, and those of ``reuse`` are not computed again.
        """
        parts, steps = self._locate(named), self._mailbox.steps
        self._repeats[occasion] += 1
        tag, outlines = f"{steps}/{occasion}/{self._repeats[occasion]}", outline(parts)
        alone = not self.sharded and (occasion != STEP or (not self.rank and steps not in self._mailbox.notice))
        share = Share(tag, steps, occasion, outlines, alone, bool(frozen))
        parts = {name: part for name, part in parts.items() if outlines[name].first == name}
        share.steady = {name for name in parts if _is_parameter(named[name])}
        compared = share.steady if occasion != STEP else ()
        mine = {name: part for name, part in parts.items() if part.leads or not self.rank or name in compared}
        if not self.sharded and not alone:
            trained = dict.fromkeys(name for name in parts if name in share.steady and name not in frozen)
            mine = {name: part for name, part in mine.items() if name not in trained}
            mine |= divide(parts, trained, (self.rank + steps) % self._world_size, self._world_size)
        self._frozen = {name: kept for name, kept in self._frozen.items() if name in reuse}
        for name, part in mine.items():
            kept = self._frozen.get(name)
            if kept and (occasion == STEP or kept[0].cast is not None or not outlines[name].is_wide):
                share.reused += kept
            elif part.local.numel():
                share.tensors[name], share.slots[name] = part.local, (part.offset, [])
                if name in frozen:
                    self._frozen[name] = share.slots[name][1]
        share.steady &= share.tensors.keys()
        if self.rank:
            self._mailbox.promise(tag)
        return share

    def combine(self, share: Share, memories: Iterable[Memory]) -> Callable[[], State | None]:
        """Hash the share's tensors, given as ``memories``, and send the summaries to rank 0.

        Returns:
            A function that waits a bounded time for the other ranks. It returns the whole model's state on rank 0, and
            None on other ranks or if the commitment is lost.
        """
        began, pieces = time.monotonic(), list(share.reused)
        for memory in memories:
            offset, slot = share.slots[memory.name]
            slot.append(summarize_part(memory, offset, share.outlines[memory.name], cast=share.occasion != STEP))
            pieces += slot
        share.tensors = {}
        if self.rank:
            with suppress(RuntimeError):  # the store is gone, which rank 0 reports
                self._mailbox.send(share.tag, [share.layout, bool(share.reused), [list(piece) for piece in pieces]])
            return lambda: None
        now = time.monotonic()
        deadline = now + (now - began) + (_START_SECONDS if share.occasion == START else WAIT_SECONDS)
        if share.alone and share.occasion not in (STEP, CLOSE):  # only rank 0 may be saving, so it does not wait
            self._unchecked = [*self._unchecked[-3:], (share, pieces)]
            self._mailbox.wake()
        return partial(self._finish, share, pieces, deadline)

    def tell_first_step(self, first_step: int) -> None:
        """Tell the other ranks the number of the run's next step, which only rank 0 can find from the weights."""
        with suppress(RuntimeError):
            self._mailbox.send("first-step", first_step)

    def learn_first_step(self) -> int | None:
        """Wait a bounded time for ``tell_first_step``."""
        deadline = time.monotonic() + _START_SECONDS
        with suppress(RuntimeError):
            for _ in pause():
                if (first_step := self._mailbox.read(0, "first-step")) is not None or time.monotonic() > deadline:
                    return None if first_step is None else int(first_step)
        return None

    def send_samples(self, samples: list[Any]) -> None:
        """Send rank 0 the elements that this rank sampled after the current step."""
        tag = f"{self._mailbox.steps}/{_SAMPLES}"
        self._mailbox.promise(tag)
        with suppress(RuntimeError):  # the store is gone, which rank 0 reports
            self._mailbox.send(tag, samples)

    def expect_samples(self, seconds: float = WAIT_SECONDS) -> Callable[[], list[Any]]:
        """Return the function that waits a bounded time for the others' samples of this step; it raises LostError."""
        steps = self._mailbox.steps
        occasion = STEP if steps else START

        def receive() -> list[Any]:
            try:
                return self._mailbox.receive(f"{steps}/{_SAMPLES}", steps, occasion, time.monotonic() + seconds)
            except (LostError, RuntimeError) as error:
                raise LostError("another rank did not send its samples of the weights") from error

        return receive

    def offer_head(self) -> Callable[[bytes], None]:
        """Return the function that gives rank 0 this rank's chain head, once the current step's record is written."""
        return partial(self._mailbox.offer_head, self._mailbox.steps)

    def merge_heads(self) -> Callable[[bytes], bytes | None]:
        """Return the function that merges rank 0's head with the others' after this step; None if one is late."""
        steps, deadline = self._mailbox.steps, time.monotonic() + WAIT_SECONDS

        def merge(head: bytes) -> bytes | None:
            with suppress(LostError, RuntimeError):
                return merge_ranks([head, *self._mailbox.receive_heads(steps, deadline)])
            return None

        return merge

    def close(self) -> None:
        """Stop talking to the other ranks."""
        self._mailbox.close()
        self._flat.clear()

    def _locate(self, named: Mapping[str, Any]) -> dict[str, Part]:
        parts = {name: part for name, value in named.items() if (part := locate(self._flat.get(name, value)))}
        if len(parts) < len(named):
            raise ValueError(f"the sharding of {min(named.keys() - parts.keys())} changed, and it cannot be hashed")
        return parts

    def _finish(self, share: Share, pieces: list[Piece], deadline: float) -> State | None:
        messages = list[Any]()
        try:
            if not share.alone or (self._agreed and share.occasion == CLOSE):
                messages = self._mailbox.receive(share.tag, share.steps, share.occasion, deadline)
            state = self._join(share, pieces, messages)
        except (LostError, RuntimeError, ValueError) as error:
            if not share.alone:
                self.lost += 1
                self.why = "the job's store does not answer" if isinstance(error, RuntimeError) else str(error)[:200]
                return None
            state = self._join(share, pieces, [])
        reused = share.reused or (not share.alone and any(message[1] for message in messages))
        gap, self._gap = self._gap, ""
        return replace(state, frozen_read=not reused if share.frozen else None, gap=gap)

    def _join(self, share: Share, pieces: list[Piece], messages: list[Any]) -> State:
        if any(message[0] != share.layout for message in messages):
            raise LostError("the ranks have different tensors")
        by_rank = [pieces, *([Piece(*piece) for piece in message[2]] for message in messages)]
        state, unequal = join(share.outlines, by_rank, cast=share.occasion != STEP)
        if unequal and not self._differed:
            self._differed, mixed = True, self._agreed and not self.sharded
            self._gap = f"{unequal}; earlier roots may mix replicas" if mixed else unequal if self.sharded else ""
        if messages and not self.sharded:
            self._agreed = not self._differed
        return state

    def _compare_replicas(self) -> None:
        """Compare the replicas for which all summaries have arrived. Until that first succeeds, rank 0 hashes alone."""
        others = range(1, self._world_size)
        for share, pieces in self._unchecked:
            if all(self._mailbox.has(rank, share.tag) for rank in reversed(others)):
                messages = [self._mailbox.read(rank, share.tag, delete=True) for rank in others]
                with suppress(LostError, ValueError):
                    self._join(share, pieces, messages if all(messages) else [])


def find_ranks() -> dict[str, Any]:
    """Return the world size, rank and run name as ``Recorder`` options; empty outside a distributed job."""
    distributed: Any = import_module("torch.distributed")

    if not (distributed.is_available() and distributed.is_initialized()):
        return {}
    rank = distributed.get_rank()
    return {"world_size": distributed.get_world_size(), "rank": rank, "name": f"rank{rank}"}


def open_ranks(model: Any, *, budgeted: bool) -> Ranks | None:
    """Join the other ranks that train ``model``; None if there are none, or if not even its saves can be hashed."""
    distributed: Any = import_module("torch.distributed")

    if model is None or not (distributed.is_available() and distributed.is_initialized()):
        return None
    rank, world_size = distributed.get_rank(), distributed.get_world_size()
    sharding = find_sharding(model)
    can_hash = not sharding or can_share(model)
    if not (can_hash or sharding in SAVED_ONLY) or (not sharding and (world_size == 1 or not is_copied(model))):
        return None
    budgeted &= can_hash
    tensors = read_sharded(model) if can_hash else ()  # pipeline stages have different ones
    names = sha256(" ".join([sharding, *tensors]).encode()).hexdigest()[:16]
    _opened[names] += 1
    prefix = f"glasslog/{os.environ.get('TORCHELASTIC_RESTART_COUNT', '0')}/{names}/{_opened[names]}/"
    store = distributed.distributed_c10d._get_default_store()
    mailbox = Mailbox(store, prefix, rank, world_size, listens=budgeted)
    return Ranks(model, mailbox, rank, world_size, budgeted=budgeted, can_hash=can_hash)


def _is_parameter(value: Any) -> bool:
    return isinstance(value, import_module("torch").nn.Parameter)
