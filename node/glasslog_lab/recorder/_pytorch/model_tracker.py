"""Track one PyTorch model during training: its weights, its optimizers and the recorder of its run (C9)."""

from __future__ import annotations

import time
import weakref
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from glasslog_lab.recorder._checkpoint_files import commit_checkpoint
from glasslog_lab.recorder._digests import Deferred, Later, State, make_state, read_state, root_of
from glasslog_lab.recorder._environment import BUDGET, SAME_RUN, TIED, UNWATCHED, WEIGHTS
from glasslog_lab.recorder._journal_writer import OVERFLOW, MergeHeads
from glasslog_lab.recorder._pytorch import deepspeed
from glasslog_lab.recorder._pytorch.batches import Inputs
from glasslog_lab.recorder._pytorch.devices import on_host, read_later, rng_digest
from glasslog_lab.recorder._pytorch.loaded_checkpoints import hash_loaded
from glasslog_lab.recorder._pytorch.module_inspection import (
    NOT_GATHERED,
    describe_tied,
    find_ids,
    find_sharding,
    is_copied,
    list_parameters,
    list_tensors,
    name_model,
)
from glasslog_lab.recorder._pytorch.optimizers import find_overflow, list_rates, read_optimizer
from glasslog_lab.recorder._pytorch.rank_messages import CLOSE, START
from glasslog_lab.recorder._pytorch.ranks import Ranks, open_ranks
from glasslog_lab.recorder._pytorch.saved_checkpoints import SavedCheckpoints
from glasslog_lab.recorder._pytorch.unrecorded_training import UnseenUpdates
from glasslog_lab.recorder._pytorch.weight_hashing import Result, Weights, describe_change
from glasslog_lab.recorder._recording import Recorder
from glasslog_lab.recorder._run_summary import ClosedRun

_TIED_MAX = 30_000  # the start record has a size limit
_GROUPS_MAX = 16
_STREAK_MAX = 8  # a call made after more steps in a row than this is part of the loop, such as a moving average
_BUDGETED_STREAK_MAX = 2
_SAVE, _CHANGE = "checkpoint", "change"  # further occasions for hashing, which all ranks name alike


class Training:
    """The recording state of one model, or of ``loose`` tensors that belong to no module.

    It does not keep the model alive, so the training ends when the script frees it. With ``local``, sharded tensors are
    recorded as this process's shards. ``options`` are those of its ``Recorder``.

    Attributes:
        ranks: The other ranks that train the model, if any.
        saves: The script's own saves since the last step.
        earlier: The seconds that recording took before the run began.
        is_watched: Whether the run has begun and commits to the weights.
    """

    def __init__(
        self, model: Any, loose: Iterable[Any] = (), *, options: Mapping[str, Any], gather: bool, local: bool = False
    ) -> None:
        self.recorder: Recorder | None = None
        self.inputs, self.weights = Inputs(), Weights(model, loose, local=local)
        self.ranks: Ranks | None = None
        self.saves = SavedCheckpoints(self)
        self.earlier = 0.0
        self._unseen_updates = UnseenUpdates()
        self._options, self._commits, self._gather, self._local = options, options["commits"], gather, local
        self._over = self.is_watched = False
        self._optimizers = list[Callable[[], Any]]()  # in order of first use, which numbers them in a step's values
        self._first: Result | None = None  # the state before the first forward pass, which may change buffers
        self._final: Result | None = None  # the state in which the model was freed
        self._gradients: list[State] | None = None  # of the step in progress, if the run commits to them
        self._is_saved = False  # the script saved the weights of a step whose record does not commit to them
        self._changed_at = -2  # the last step after which the weights changed outside a step
        self._calls = dict[str, tuple[int, int]]()  # by method: the last step it followed, and how many in a row
        self._finalizer = None if model is None else weakref.finalize(model, self._on_freed)
        if self._finalizer is not None:
            self._finalizer.atexit = False

    @property
    def model(self) -> Any:
        """The module, or None if there is none or it was freed."""
        return None if self.weights.model is None else self.weights.model()

    @property
    def alive(self) -> bool:
        """Whether the training has not ended and its weights still exist."""
        references = [self.weights.model] if self.weights.model else self.weights.loose.values()
        return not self._over and any(reference() is not None for reference in references)

    @property
    def unwatched(self) -> str:
        """The reason why sharding prevents committing to the weights, or "" if it does not."""
        sharding = "" if self.weights.ranks is not None else self.sharding
        return "" if self._gather and sharding == NOT_GATHERED else sharding

    @property
    def sharding(self) -> str:
        """A description of how the weights are sharded; "" if they are not, or if only local shards are recorded."""
        model = self.model
        return "" if model is None or self._local else find_sharding(model)

    @property
    def is_gathered_or_local(self) -> bool:
        """Whether the weights are sharded, and all ranks hash them together or each commits only to its shards."""
        return self.weights.is_gathered and (self._gather or self._local)

    def state(self) -> dict[str, Any]:
        """Return the tensors to hash: the model's state, named as in its checkpoints, or the loose tensors."""
        return dict(self.weights.state())

    def measure(self) -> AbstractContextManager[None]:
        """Count the time spent in this context as recording overhead."""
        return self.weights.budget.measure()

    def list_ids(self) -> set[int]:
        """Return the ids of the parameters."""
        model = self.model
        if model is None:
            return set(map(id, self.weights.state().values()))
        ranks = self.weights.ranks
        sharded = self.weights.parameters().values() if ranks is not None and ranks.sharded else ()
        return {*map(id, model.parameters()), *map(id, sharded)}

    def join_ranks(self) -> None:
        """Find the other ranks that train the model, unless that is done."""
        if self.ranks is None and not self._local and not (self._gather and self.sharding == NOT_GATHERED):
            self.ranks = open_ranks(self.model, budgeted=self._options.get("budget") is not None)
            if self.ranks is not None and self.ranks.splits:
                self.weights.release()
                self.weights.ranks, self.weights.is_small, self._first = self.ranks, False, None

    def look(self) -> None:
        """Hash the state before the model's first forward pass."""
        began = time.perf_counter()
        self.join_ranks()
        if not self.unwatched:
            self._first = self._read_first()
        self.earlier += time.perf_counter() - began

    def after_call(self) -> None:
        """Note a forward pass, and warn if the model is being trained although its run has not begun."""
        if self.recorder is None and self._first is not None and self.weights.ranks is None:
            self._unseen_updates.after_call(self.model)

    def describe(self, rank: int) -> dict[str, str]:
        """Return the description of the weights for the run's start record."""
        model = self.model
        kind = "tensors in no module" if model is None else name_model(model)
        if self.unwatched:  # reading the state would need all ranks to gather it
            return {WEIGHTS: kind, UNWATCHED: self.unwatched, **({SAME_RUN: "rank 0"} if rank else {})}
        if self.ranks is not None and self.ranks.sharded:
            count, numbers, tied = self.ranks.describe()
        else:
            state = self.weights.state()
            count, tied = len(state), describe_tied(state)
            numbers = self.weights.count_parameters()
        facts = {
            WEIGHTS: f"{kind} ({count:,} tensor{'s' * (count != 1)}, {numbers:,} parameters)",
            TIED: tied if len(tied) <= _TIED_MAX else "",
            SAME_RUN: "rank 0" if rank and model is not None and (self.sharding or is_copied(model)) else "",
        }
        return {name: text for name, text in facts.items() if text}

    def begin(
        self, recorder: Recorder, first_step: int | None, apart_from: Collection[str], loaded: Sequence[Path]
    ) -> None:
        """Begin the run by committing to its initial state, which may be in a checkpoint that the script ``loaded``."""
        began, first, ranks = time.perf_counter(), None, self.weights.ranks
        if self.unwatched:
            self._commits = ()
            if loaded and (ranks := self.ranks) is not None:
                first = hash_loaded(self.model, ranks, loaded)
        else:
            is_current = self._first is not None and not self._list_changed_early(by_content=self.weights.is_small)
            first = (self._first if self._first is not None and is_current else self._read_first())()
        if ranks is not None and ranks.rank:
            first_step = ranks.learn_first_step() or first_step
        recorder.budget.begin(self.earlier + time.perf_counter() - began)
        self._first, self.weights.budget = None, recorder.budget
        self.weights.read_at = self.weights.step, 0.0  # the training time starts again with the new budget
        self.recorder = recorder.begin(first, first_step=first_step, apart_from=apart_from)
        is_asked = recorder.level or recorder.budget.percent or (ranks is not None and self._options.get("level", 2))
        self.is_watched = bool(is_asked) and not self.unwatched
        if ranks is not None and not ranks.rank:
            ranks.tell_first_step(recorder.steps + 1)
        self._offer_head()

    def list_changed(self) -> list[str]:
        """Return the names of the parameters that changed outside a step since the last record."""
        recorder, weights = self.recorder, self.weights
        if recorder is None:
            return self._list_changed_early(by_content=True)
        if not self.is_watched:
            return []
        moved = weights.list_moved()
        if recorder.level and (weights.is_small or weights.is_gathered):
            return recorder.list_changed(weights.list_memories(weights.parameters()))
        if moved and weights.ranks is None and (last := recorder.state) is not None:
            parameters = weights.parameters()
            moved = last.list_changed(weights.list_memories({name: parameters[name] for name in moved}))
            if not moved:
                weights.mark()
        return moved

    def declare_change(self, changed: Sequence[str]) -> None:
        """Declare that the named parameters changed outside an optimizer step."""
        recorder, weights = self.get_recorder(), self.weights
        self._record_save()
        if recorder.budget.percent is not None and self._changed_at == weights.step - 1:
            recorder.declare_gap(describe_change(changed))  # part of the loop, so no rollback is looked for
        else:
            recorder.declare_change(self._read(_CHANGE, reread=False), describe_change(changed))
        self._changed_at = weights.step
        weights.mark()

    def close(self) -> ClosedRun:
        """End the run and return its summary."""
        recorder, reason = self.get_recorder(), ""
        try:
            with recorder.budget.measure(mandatory=True):
                self.saves.close()
                reason = self._settle(recorder)
        except Exception as error:  # noqa: BLE001  the run is closed whatever state the program is in
            recorder.fault(error)
        counts, ranks, loss = recorder.close(reason, heads=self.merge_heads()), self.weights.ranks, ""
        claim = "rank 0's journal has the weight commitments" if ranks is not None and ranks.rank else recorder.claim
        if self.ranks is not None and (lost := self.ranks.lost):
            loss = f"{lost:,} weight commitment{' was' if lost == 1 else 's were'} lost: {self.ranks.why}"
        return ClosedRun(recorder.start, recorder.path, counts, claim, loss, reason)

    def _settle(self, recorder: Recorder) -> str:
        """Describe any change to the weights after the last step; a return to a recorded state becomes a rollback."""
        if not self.is_watched or self._over or (self.weights.is_gathered and not self._local):
            return ""
        if self.alive and (changed := self.list_changed() or self._list_written()):
            state = self._read(CLOSE, reread=True)
        elif (state := self._read(CLOSE, reread=True)) is None or (last := recorder.state) is None:
            changed = []
        else:  # writes that moved no stamp
            same = {key.decode() for key, content in state.contents.items() if last.contents.get(key) == content}
            changed = [name for name in self.weights.parameters() if name not in same]
        if not changed:
            if state is not None:
                recorder.replace_state(state)
            return ""
        if state is None or (recorder.steps and not recorder.knows(state.root)):
            return describe_change(changed)
        self._record_save()
        recorder.declare_change(state, describe_change(changed))
        return ""

    def _list_written(self) -> list[str]:
        """Return what changed since a last step that has no weight commitment to compare with."""
        return self.weights.list_written() if self.get_recorder().state is None else []

    def starts_over(self, optimizer: Any) -> bool:
        """Return whether a new optimizer takes over parameters that another optimizer updated."""
        known = any(seen is optimizer for _, seen in self._list_optimizers())
        return not known and bool(self.weights.updated & find_ids(optimizer))

    def renew(self) -> Training:
        """Return a new tracker for the same model, whose run has not begun."""
        loose = list[Any]() if self.weights.model else list(self.state().values())
        following = Training(self.model, loose, options=self._options, gather=self._gather)
        following.inputs = self.inputs
        return following

    def before_step(self, optimizer: Any) -> None:
        """Register the optimizer and hash the gradients, which may be gone after the step."""
        if not any(seen is optimizer for _, seen in self._list_optimizers()):
            self._optimizers.append(weakref.ref(optimizer))
        self.weights.unmark(find_ids(optimizer))
        self._record_save()
        self._gradients = [] if "gradients" in self._commits else None
        if self._gradients is not None and not deepspeed.is_wrapper(optimizer):
            self._hash_gradients(self._gradients, self.weights.state())

    def before_partition(self, optimizer: Any) -> None:
        """Hash the gradients of the master weights that DeepSpeed updates next; the model's own are gone by then."""
        if self._gradients is not None:
            masters = enumerate(list_parameters(optimizer))
            named = {f"partition.{len(self._gradients)}.{number}": master for number, master in masters}
            self._hash_gradients(self._gradients, named)

    def _hash_gradients(self, hashed: list[State], named: Mapping[str, Any]) -> None:
        gradients = {name: value.grad for name, value in named.items() if value.grad is not None}
        hashed.append(read_state(self.weights.list_memories(gradients)))

    def after_step(self, optimizer: Any, values: Mapping[str, Any], **counters: int) -> None:
        """Record an optimizer step; ``counters`` are tokens, epoch and flop."""
        recorder, facts = self.get_recorder(), dict[str, Any]()
        overflow = find_overflow(optimizer)
        is_on_device = hasattr(overflow, "data_ptr") and not on_host(overflow)
        if not is_on_device and overflow:
            self.skip(values, counters["epoch"])
            self._mark()
            return
        try:
            facts["params"] = self._commit(recorder)
            place = next(number for number, known in self._list_optimizers() if known is optimizer)
            rates = {f"lr/{place}/{number}": rate for number, rate in enumerate(list_rates(optimizer)[:_GROUPS_MAX])}
            facts |= {
                **self._take_inputs({**values, **rates}),
                "gradients": _join(self._gradients),
                "rng": rng_digest(),
                "optimizer": self.hash_optimizers() if "optimizer" in self._commits else None,
                **counters,
            }
            if is_on_device:
                facts["overflowed"] = partial(_call_with, bool, read_later(overflow))
        except Exception as error:  # noqa: BLE001  a fault of ours costs this step's record: it becomes a gap
            recorder.fault(error)
            facts.clear()
        self._gradients = None
        recorder.step(**facts)
        self._mark()  # only now, so that an update which Ctrl-C keeps from its record counts as a change
        self._offer_head()
        self.saves.after_step(optimizer)

    def skip(self, values: Mapping[str, Any], epoch: int) -> None:
        """Record a step that GradScaler skipped because the gradients overflowed."""
        self.get_recorder().skip(**self._take_inputs(values), reason=OVERFLOW, epoch=epoch)

    def miss_step(self, optimizer: Any, reason: str) -> None:
        """Declare a step that ``optimizer`` is about to take without any hook."""
        self.weights.updated |= find_ids(optimizer)
        self.saves.settle()
        self._record_save()
        self.weights.before_update()
        self.weights.step += 1
        self.weights.forget_probes()
        self.get_recorder().declare_gap(reason, steps=1)

    def checkpoint(self, folder: Any = None, *, if_recorded: bool = False) -> None:
        """Record that a checkpoint of the current state was saved, in ``folder`` if that is known.

        With ``if_recorded``, weights that differ from those of the last step are no checkpoint. They differ while
        averaged weights are swapped in, for example. The next step declares a change that lasts.
        """
        recorder = self.get_recorder()
        if folder is None and self.saves.has_checkpoint and not (self.is_watched and self.weights.list_written()):
            self.saves.settle()  # the script reports the save that was just observed
            return
        with recorder.budget.measure(mandatory=True):
            state = None if self.unwatched else self._read(_SAVE, reread=self._may_reread())
            if not (if_recorded and state is not None and self._differs_from_step(state)):
                self.record_checkpoint(state, self.hash_optimizers(), commit_checkpoint(recorder, folder))

    def read_last_step(self) -> State | None:
        """Hash the weights for a checkpoint; None if they are not the last step's, or on a rank other than 0."""
        state = self._read(_SAVE, reread=self._may_reread())
        return None if state is None or self._differs_from_step(state) else state

    def record_checkpoint(self, state: State | None, optimizer: bytes | None, files: bytes | None = None) -> None:
        """Record a checkpoint of the last step with these weights, and these roots of optimizer state and files."""
        self._is_saved = False
        self.get_recorder().checkpoint(state, optimizer, files=files, heads=self.merge_heads())

    def _differs_from_step(self, state: State) -> bool:
        last = self.get_recorder().state
        return bool(self.is_watched and self.weights.list_written()) if last is None else state.root != last.root

    def complete_state(self, *, is_last: bool) -> None:
        """Hash the last step's weights and their bfloat16 casts, unless that is done or they have changed since.

        If this ``is_last`` chance, because the script may now cast or merge them, frozen tensors are hashed again too.
        """
        recorder, weights = self.get_recorder(), self.weights
        if not self.is_watched or weights.ranks is not None or (weights.is_gathered and not self._local):
            return  # only this rank may be saving
        with recorder.budget.measure(mandatory=True):
            last = recorder.state
            is_done = last is not None and last.casts is not None and not (is_last and last.frozen_read is False)
            if is_done or weights.list_written():
                return
            if (state := self._read(_SAVE, reread=is_last or self._may_reread())) is not None:
                recorder.replace_state(state)
                self._is_saved |= last is None and not recorder.level

    def before_call(self, method: str, module: Any) -> None:
        """Complete the last step's state before the script casts or exports ``module``, and then perhaps frees it."""
        recorder, now = self.recorder, self.weights.step
        step, streak = self._calls.get(method, (-1, 0))
        if recorder is None or step == now:
            return
        with recorder.measure():
            if any(id(value) in self.weights.updated for value in module.parameters()):
                streak = streak + 1 if step == now - 1 else 1
                self._calls[method] = now, streak
                if streak <= (_STREAK_MAX if recorder.budget.percent is None else _BUDGETED_STREAK_MAX):
                    self.complete_state(is_last=method == "_apply" and streak == 1)
                    self.saves.offer_samples()

    def hash_optimizers(self) -> bytes | None:
        """Return the root of the optimizers' state, as checkpoints commit to it; if sharded, of this rank's part."""
        found = {
            f"{place}/{number}/{name}": value
            for place, optimizer in self._list_optimizers()
            for number, state in read_optimizer(optimizer).items()
            for name, value in state.items()
            if hasattr(value, "data_ptr")
        }
        if self.weights.is_gathered and not self.unwatched:
            return root_of(self.weights.list_memories(found))
        return root_of(list_tensors(found))

    def end(self) -> None:
        """Mark the training as ended."""
        self._over = True

    def release(self) -> None:
        """Free what the ended training holds."""
        if self._finalizer is not None:
            self._finalizer.detach()
        if self.ranks is not None:
            self.ranks.close()
        self.weights.release()

    def get_recorder(self) -> Recorder:
        """Return the recorder of the run, which must have begun."""
        if self.recorder is None:
            raise RuntimeError("the run has not begun")
        return self.recorder

    def _commit(self, recorder: Recorder) -> Later[State | None]:
        """Return the weights' state after a step, or None if this step does not commit to them."""
        weights, budget = self.weights, recorder.budget
        weights.step += 1
        if self.is_watched and weights.step == 1:
            budget.expect(weights.estimate(frozen=False))
        due = budget.allows_commitment()
        if self.ranks is not None:
            due = self.ranks.count_step(due)
        if not (due and self.is_watched):
            return None
        (every, seconds), (step, trained) = recorder.segment_limits, weights.read_at
        ends_segment = weights.ranks is None and (weights.step - step >= every or budget.trained - trained >= seconds)
        reread = BUDGET not in recorder.start.environment or (ends_segment and self._may_reread())
        state = weights.commit(reread=reread, needed=bool(recorder.level))
        return partial(_allow_loss, recorder, state) if callable(state) and not recorder.level else state

    def _mark(self) -> None:
        if self.is_watched:
            self.weights.mark()

    def _may_reread(self) -> bool:
        recorder, weights = self.get_recorder(), self.weights
        is_declared = BUDGET in recorder.start.environment  # readers of other runs are not told of reused digests
        return not is_declared or recorder.budget.allows_reread(weights.estimate(frozen=True), weights.read_at[1])

    def _read_first(self) -> Result:
        result = Deferred(self.weights.read(START, reread=True))
        if self.weights.ranks is None:
            result()
        self.weights.mark()
        return result

    def _list_changed_early(self, *, by_content: bool) -> list[str]:
        weights = self.weights
        if self._first is None or weights.ranks is not None or not (by_content or weights.is_gathered):
            return [] if self._first is None else weights.list_moved()
        first = self._first()
        return [] if first is None else first.list_changed(weights.list_memories(weights.parameters()))

    def _read(self, occasion: str, *, reread: bool) -> State | None:
        recorder = self.get_recorder()
        _ = recorder.state  # waits for the last step, whose frozen digests come first
        result = self.weights.read(occasion, reread=reread) if self.alive else self._final
        if result is None or (state := result()) is None:
            return None
        if state.gap:
            recorder.declare_gap(state.gap)
        return replace(state, gap="")

    def _on_freed(self) -> None:
        """Hash the weights for the close while they still exist. Any thread may call this, so it waits for nothing."""
        recorder, weights = self.recorder, self.weights
        with suppress(Exception):  # the close then says which step was last committed
            is_needed = recorder is not None and (not recorder.level or weights.reuses)
            if (
                recorder is not None
                and is_needed
                and self.is_watched
                and weights.state()
                and not weights.list_written()
            ):
                with recorder.budget.measure(mandatory=True):
                    self._final = weights.read(CLOSE, reread=True)
        weights.release()

    def _record_save(self) -> None:
        if self._is_saved:
            self._is_saved = False
            self.get_recorder().checkpoint()

    def _take_inputs(self, values: Mapping[str, Any]) -> dict[str, Any]:
        batch, found = self.inputs.take(self.get_recorder())
        return {"batch": batch, "values": {**found, **{name: _read_number(value) for name, value in values.items()}}}

    def _offer_head(self) -> None:
        if self.ranks is not None and self.ranks.rank:
            self.get_recorder().report_head(self.ranks.offer_head())

    def merge_heads(self) -> MergeHeads:
        """Return the function that merges all ranks' chain heads after this step; None unless this is rank 0."""
        return None if self.ranks is None or self.ranks.rank else self.ranks.merge_heads()

    def _list_optimizers(self) -> list[tuple[int, Any]]:
        optimizers = [(place, reference()) for place, reference in enumerate(self._optimizers)]
        return [(place, optimizer) for place, optimizer in optimizers if optimizer is not None]


def _join(states: Sequence[State] | None) -> State | None:
    """Return the state of all tensors of several states, or None if there are none."""
    if not states:
        return None
    form = {key: prefix for state in states for key, prefix in state.form.items()}
    contents = {key: content for state in states for key, content in state.contents.items()}
    return make_state(form, contents, None)


def _read_number(value: Any) -> Later[float]:
    if hasattr(value, "data_ptr") and not on_host(value):
        return partial(_call_with, float, read_later(value))
    return float(value)


def _call_with(convert: Callable[[Any], Any], read: Callable[[], Any]) -> Any:
    return convert(read())


def _allow_loss(recorder: Recorder, result: Result) -> State | None:
    """Return None for a failed hash: below level L2, that costs the commitment but not the step."""
    try:
        return result()
    except Exception as error:  # noqa: BLE001  the step is recorded whatever went wrong
        recorder.fault(error)
        return None
