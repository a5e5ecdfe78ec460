"""Track one PyTorch model during training: its weights, its optimizers and the recorder of its run (C9)."""

from __future__ import annotations

import time
import weakref
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from glasslog_lab.recorder._journal_writer import OVERFLOW, MergeHeads
from glasslog_lab.recorder._pytorch import deepspeed
from glasslog_lab.recorder._pytorch.batches import Inputs
from glasslog_lab.recorder._pytorch.devices import on_host, read_later, rng_digest
from glasslog_lab.recorder._pytorch.loaded_checkpoints import hash_loaded
from glasslog_lab.recorder._pytorch.module_inspection import (
    DATA_PARALLEL,
    NOT_GATHERED,
    describe_tied,
    find_ids,
    find_sharding,
    is_copied,
    list_parameters,
    list_tensors,
    name_model,
)
from glasslog_lab.recorder._pytorch.optimizers import StepHooks, find_overflow, list_rates, read_optimizer
from glasslog_lab.recorder._pytorch.rank_messages import CHANGE, CLOSE, SAVE, START
from glasslog_lab.recorder._pytorch.ranks import Ranks, open_ranks
from glasslog_lab.recorder._pytorch.saved_checkpoints import SavedCheckpoints
from glasslog_lab.recorder._pytorch.step_calls import ModelOptimizers, OpenStep
from glasslog_lab.recorder._pytorch.step_hooks import HOOKS
from glasslog_lab.recorder._pytorch.unrecorded_training import UnseenUpdates
from glasslog_lab.recorder._pytorch.weight_hashing import Result, Weights, describe_change
from glasslog_lab.recorder._recording import Recorder
from glasslog_lab.recorder._run_summary import ClosedRun
from glasslog_lab.recorder.checkpoint_files import commit_checkpoint
from glasslog_lab.recorder.digests import Deferred, Later, State, join_states, read_state
from glasslog_lab.recorder.environment import BUDGET, JOINED_CALLS, SAME_RUN, STEP_RULE, TIED, UNWATCHED, WEIGHTS
from glasslog_lab.recorder.exit_report import print_warning

_TIED_MAX = 30_000  # the start record has a size limit
_GROUPS_MAX = 16
_VALUES_MAX = 128  # a record has a size limit, and a script may have one optimizer for each parameter
_STREAK_MAX = 8  # a call made after more steps in a row than this is part of the loop, such as a moving average
_BUDGETED_STREAK_MAX = 2


class Training:
    """The recording state of one model, or of ``loose`` tensors that belong to no module.

    It does not keep the model alive, so the training ends when the script frees it. With ``local``, sharded tensors are
    recorded as this process's shards. ``options`` are those of its ``Recorder``.

    Attributes:
        ranks: The other ranks that train the model, if any.
        saves: The script's own saves since the last step.
        earlier: The seconds that recording took before the run began.
        is_watched: Whether the run has begun and commits to the weights.
        open_step: The step that is not recorded yet, because another optimizer may still add to it.
        is_updating: Whether a call of the step in progress was made, and not only skipped.
        is_in_call: Whether an optimizer's call has begun, and was not added to the step yet.
        changed_before: What ``list_changed`` returned before the gradient-free call in progress; otherwise None.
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
        self.open_step: OpenStep | None = None
        self.is_updating = False
        self.is_in_call = False
        self.changed_before: list[str] | None = None
        self._model_optimizers = ModelOptimizers()
        self._gradients = list[State]()  # of the call in progress, if the run commits to them
        self._was_marked = False  # no stamp had moved before the gradient-free call in progress
        self._changed_at = -2  # the last step after which the weights changed outside a step
        self._calls = dict[str, tuple[int, int]]()  # by method: the last step it followed, and how many in a row
        self._finalizer = None if model is None else weakref.finalize(model, self.on_freed)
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

    @cached_property
    def replicas(self) -> int | None:
        """The number of ranks whose passes make up one step of this run; None if this rank cannot speak for them."""
        start = self.get_recorder().start
        model = self.model
        if start.world_size == 1:
            return 1
        if model is None or start.rank:  # only rank 0 counts the others, so that no rank is counted twice
            return None
        sharding = self.sharding
        is_data_parallel = sharding in DATA_PARALLEL if sharding else is_copied(model)
        return start.world_size if is_data_parallel else None

    @property
    def needs_look(self) -> bool:
        """Whether the initial state is still to be hashed, before the next forward pass."""
        return self.recorder is None and self._first is None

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

    def after_forward(self) -> None:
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
            is_current = self.changed_before is not None or self._has_current_first()  # that call has changed them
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
        is_part_of_loop = recorder.budget.percent is not None and self._changed_at == weights.step - 1
        if is_part_of_loop or self.changed_before is not None:  # no rollback is looked for, or none could be found
            recorder.declare_gap(describe_change(changed))
        else:
            recorder.declare_change(self._read(CHANGE, reread=False), describe_change(changed))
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
        recorder.declare_change(state, describe_change(changed))
        return ""

    def _list_written(self) -> list[str]:
        """Return what changed since a last step that has no weight commitment to compare with."""
        return self.weights.list_written() if self.get_recorder().state is None else []

    def starts_over(self, optimizer: Any) -> bool:
        """Return whether a new optimizer takes over parameters that another optimizer updated."""
        return not self.has_called(optimizer) and bool(self.weights.updated & find_ids(optimizer))

    def has_called(self, optimizer: Any) -> bool:
        """Return whether an optimizer has taken part in a step."""
        return any(seen is optimizer for _, seen in self._list_optimizers())

    def renew(self) -> Training:
        """Return a new tracker for the same model, whose run has not begun."""
        loose = list[Any]() if self.weights.model else list(self.state().values())
        following = Training(self.model, loose, options=self._options, gather=self._gather)
        following.inputs = self.inputs
        return following

    def before_gradient_free_call(self) -> None:
        """Keep what a step's first call needs, because only the end of this call shows whether it is an update."""
        self.weights.before_update()
        if self.recorder is None and not self._has_current_first():
            self.look()
        is_between_steps = self.is_watched and not self.is_updating
        self._was_marked = self.is_watched and not self.weights.list_moved()
        self.changed_before = self.list_changed() if is_between_steps else []

    def after_idle_call(self) -> None:
        """Forget a call that changed no weight, although it may have written to all of them."""
        self.changed_before = None
        if self.recorder is None:
            self._first = None  # the script is about to load its weights
        elif self._was_marked:
            self.weights.accept_stamps()

    def before_call(self, optimizer: Any) -> None:
        """Register the optimizer and hash the gradients, which may be gone after its call."""
        if not self.has_called(optimizer):
            self._optimizers.append(weakref.ref(optimizer))
        self._check_open_step()
        self.is_updating = self.is_in_call = True
        self.changed_before = None
        self.weights.unmark(find_ids(optimizer))
        self._gradients = []
        if "gradients" in self._commits and not deepspeed.is_wrapper(optimizer):
            earlier = () if self.open_step is None else self.open_step.gradients
            hashed = {key.decode() for state in earlier for key in state.form}
            self._hash_gradients({name: one for name, one in self.weights.state().items() if name not in hashed})

    def begin_step_in_closure(self) -> None:
        """Give the call in progress to a new step, because its closure has ended the step that it seemed to join."""
        self.saves.settle()
        self.weights.before_update()
        self.is_updating = True
        self.weights.unmark(set())

    def before_partition(self, optimizer: Any) -> None:
        """Hash the gradients of the master weights that DeepSpeed updates next; the model's own are gone by then."""
        if "gradients" in self._commits:
            masters = enumerate(list_parameters(optimizer))
            self._hash_gradients({f"partition.{len(self._gradients)}.{number}": master for number, master in masters})

    def _hash_gradients(self, named: Mapping[str, Any]) -> None:
        gradients = {name: value.grad for name, value in named.items() if value.grad is not None}
        self._gradients.append(read_state(self.weights.list_memories(gradients)))

    def add_call(self, optimizer: Any, values: Mapping[str, Any], *, is_skipped: bool) -> OpenStep:
        """Add an optimizer's call to the step in progress. ``is_skipped`` says that GradScaler did not make it."""
        recorder = self.get_recorder()
        is_first = self.open_step is None
        step = self.open_step = self.open_step or OpenStep(HOOKS.last_pass)
        step.optimizers.add(optimizer)
        step.parameters |= find_ids(optimizer)
        overflow = is_skipped or find_overflow(optimizer)
        if hasattr(overflow, "data_ptr") and not on_host(overflow):
            step.overflows.append(read_later(overflow))
        elif not overflow:
            step.is_applied = True
        try:
            if is_first:
                step.batch, found = self.inputs.take(recorder)
                step.values |= found
            step.values |= {name: _read_number(value) for name, value in values.items()}
            if (step.is_applied or step.overflows) and not is_skipped:
                self._add_facts(step, optimizer)
        except Exception as error:  # noqa: BLE001  a fault of ours costs this step's record: it becomes a gap
            recorder.fault(error)
            step.has_fault = True
        self.is_in_call = False
        return step

    def _add_facts(self, step: OpenStep, optimizer: Any) -> None:
        """Note what the script may change before the step is complete, as its scheduler does."""
        step.gradients += self._gradients
        self._gradients = []
        step.rng = rng_digest()
        if len(step.values) < _VALUES_MAX:
            place = self._find_place(optimizer)
            for number, rate in enumerate(list_rates(optimizer)[:_GROUPS_MAX]):
                step.values[f"lr/{place}/{number}"] = _read_number(rate)

    def keep_step_open(self, hooks: StepHooks) -> bool:
        """Return whether the step in progress may get further calls. If so, note the weights after its latest."""
        step = self.open_step
        if step is None or self.get_recorder().start.environment.get(STEP_RULE) != JOINED_CALLS:
            return False
        if HOOKS.is_in_backward:  # the other parameters' gradients are still being computed
            return True
        self._model_optimizers.update(hooks.optimizers, hooks.created, self.list_ids)
        if not self._model_optimizers.may_continue(step):
            return False
        if self.is_updating and self.is_watched and not step.is_marked:
            self.weights.mark()
            step.is_marked = True
            if self.get_recorder().level and self.weights.is_small and not self.weights.is_gathered:
                step.hashed = read_state(self.weights.list_memories(self.weights.parameters()))
        return True

    def _check_open_step(self) -> None:
        """Declare a change of the weights since the latest call of the step in progress."""
        step = self.open_step
        if step is None or not step.is_marked:
            return
        step.is_marked = False
        if self.changed_before is not None:  # a gradient-free call has changed them since
            return
        weights = self.weights
        if step.hashed is None:
            changed = weights.list_moved()
        else:
            changed = step.hashed.list_changed(weights.list_memories(weights.parameters()))
        if changed:
            self.get_recorder().declare_gap(describe_change(changed))

    def check_overwritten(self) -> None:
        """Find out whether other weights were swapped in since the open step's latest call. This waits for a device."""
        step, recorder = self.open_step, self.get_recorder()
        if step is None or not step.is_marked or step.hashed is not None:
            return
        written = self.weights.list_written()
        if not written:
            return
        step.is_marked = False
        if recorder.level:
            recorder.declare_gap(describe_change(written))
        else:
            step.is_overwritten = True

    def record_step(self) -> bool:
        """Record the step in progress. Return False if it is a skip, because the gradients overflowed."""
        self._check_open_step()
        step, recorder = self.open_step, self.get_recorder()
        assert step is not None, "the caller has added a call"
        was_updating = self.is_updating
        self.open_step = None
        self.is_updating = False
        self._model_optimizers.note_recorded(step)
        if not (step.is_applied or step.overflows):
            recorder.skip(batch=step.batch, values=step.values, reason=OVERFLOW, epoch=step.epoch)
            if was_updating:
                self._mark()
            return False
        try:
            params = self._commit(recorder, may_hash=not step.is_overwritten)
            optimizer = self.hash_optimizers() if "optimizer" in self._commits else None
        except Exception as error:  # noqa: BLE001  as in ``add_call``
            recorder.fault(error)
            step.has_fault = True
        if step.has_fault:
            recorder.step()
        else:
            recorder.step(
                params,
                batch=step.batch,
                gradients=join_states(step.gradients) if step.gradients else None,
                optimizer=optimizer,
                rng=step.rng,
                values=step.values,
                tokens=step.tokens,
                flop=step.flop,
                epoch=step.epoch,
                overflowed=None if step.is_applied else step.has_overflowed,
            )
        if not step.is_overwritten:  # otherwise the marks of its latest call stay
            self._mark()  # only now, so that an update which Ctrl-C keeps from its record counts as a change
        self._offer_head()
        self.saves.after_step([value for one in step.optimizers for value in list_parameters(one)])
        return True

    def is_cut_short(self) -> bool:
        """Return whether an exception or a signal may have come between the calls of the open step."""
        step = self.open_step
        if step is None or (self._model_optimizers.is_usual(step) and not self.is_in_call):
            return False
        return self.get_recorder()._is_interrupted()  # noqa: SLF001  not public

    def abandon_step(self) -> None:
        """Drop a step that was interrupted in or between its calls. What they did counts as a change outside a step."""
        if self.is_updating:
            self.weights.unmark(set())
        self.open_step = None
        self.is_updating = self.is_in_call = False

    def miss_step(self, optimizer: Any, reason: str) -> None:
        """Declare a step that ``optimizer`` is about to take without any hook."""
        self.weights.updated |= find_ids(optimizer)
        self.saves.settle()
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
            state = None if self.unwatched else self._read(SAVE, reread=self._may_reread())
            if not (if_recorded and state is not None and self._differs_from_step(state)):
                self.record_checkpoint(state, self.hash_optimizers(), commit_checkpoint(recorder, folder))

    def read_last_step(self) -> State | None:
        """Hash the weights for a checkpoint; None if they are not the last step's, or on a rank other than 0."""
        state = self._read(SAVE, reread=self._may_reread())
        return None if state is None or self._differs_from_step(state) else state

    def record_checkpoint(self, state: State | None, optimizer: bytes | None, files: bytes | None = None) -> None:
        """Record a checkpoint of the last step with these weights, and these roots of optimizer state and files."""
        self.get_recorder().checkpoint(state, optimizer, files=files, heads=self.merge_heads())

    def _differs_from_step(self, state: State) -> bool:
        last = self.get_recorder().state
        return bool(self.is_watched and self.weights.list_written()) if last is None else state.root != last.root

    def complete_state(self, *, is_last: bool) -> None:
        """Commit to the last step's weights and hash their bfloat16 casts, unless that is done or they have changed.

        If this ``is_last`` chance, because the script may now cast or merge them, frozen tensors are hashed again too.
        """
        recorder, weights = self.get_recorder(), self.weights
        is_follower = weights.ranks is not None and weights.ranks.rank > 0
        if not self.is_watched or (weights.is_gathered and not self._local):
            return  # gathering is a collective call, and only this rank may be saving
        if is_follower and not self.sharding:
            return  # rank 0 has the whole model
        with recorder.budget.measure(mandatory=True):
            last = recorder.state
            is_done = last is not None and last.casts is not None and not (is_last and last.frozen_read is False)
            if is_done or weights.list_written():
                return
            state = self._read(SAVE, reread=is_last or self._may_reread())
            if state is None:
                return
            recorder.replace_state(state)
            if last is None and not recorder.level:
                self.record_checkpoint(state, None)

    def before_method(self, method: str, module: Any) -> None:
        """Commit to the weights before the script takes or casts the state of ``module``, whatever writes it then."""
        recorder, now = self.recorder, self.weights.step
        step, streak = self._calls.get(method, (-1, 0))
        if recorder is None or step == now:
            return
        with recorder.measure():
            if not any(id(value) in self.weights.updated for value in module.parameters()):
                return
            streak = streak + 1 if step == now - 1 else 1
            self._calls[method] = now, streak
            is_part_of_loop = streak > (_STREAK_MAX if recorder.budget.percent is None else _BUDGETED_STREAK_MAX)
            if not is_part_of_loop:
                self.complete_state(is_last=method == "_apply" and streak == 1)
                self.saves.offer_samples()
            if method == "state_dict" and self.is_watched and not recorder.start.rank:
                self._after_state_taken(is_part_of_loop=is_part_of_loop)

    def _after_state_taken(self, *, is_part_of_loop: bool) -> None:
        """Make the commitment durable before the script's save is, or warn that there is none."""
        recorder = self.get_recorder()
        if is_part_of_loop:
            if recorder.budget.percent is not None:
                self._warn_of_state(
                    "the script calls state_dict after every step, and the budget does not allow a commitment each"
                    " time. Only a save of the current weights with torch.save, safetensors or"
                    " torch.distributed.checkpoint is committed. A copy that is written after a later step"
                )
        elif recorder.state is not None:
            recorder.save_state()
            recorder.flush()
        elif not recorder.level:
            is_lost = self.weights.ranks is not None and not self.weights.list_written()
            cause = self.ranks.why if is_lost and self.ranks else "they have changed since that step"
            self._warn_of_state(
                f"the weights that the script took after step {recorder.steps:,} are not committed, because {cause}."
                " A checkpoint of them"
            )

    def _warn_of_state(self, beginning: str) -> None:
        if beginning not in HOOKS.warned:
            HOOKS.warned.add(beginning)
            print_warning(f"RECORD-17 {beginning} may not be published with this run, or resume it without a gap.")

    def hash_optimizers(self) -> bytes:
        """Return the root of the optimizers' state, as checkpoints commit to it; if sharded, of this rank's part."""
        return join_states([self.read_optimizer(optimizer) for _, optimizer in self._list_optimizers()]).root

    def read_optimizer(self, optimizer: Any) -> State:
        """Hash the state of an optimizer that was called, or is the next new one."""
        place = self._find_place(optimizer)
        found = {
            f"{place}/{number}/{name}": value
            for number, state in read_optimizer(optimizer).items()
            for name, value in state.items()
            if hasattr(value, "data_ptr")
        }
        if self.weights.is_gathered and not self.unwatched:
            return read_state(self.weights.list_memories(found))
        return read_state(list_tensors(found))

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

    def _commit(self, recorder: Recorder, *, may_hash: bool) -> Later[State | None]:
        """Return the weights' state after a step, or None if this step does not commit to them."""
        weights, budget = self.weights, recorder.budget
        weights.step += 1
        if self.is_watched and weights.step == 1:
            budget.expect(weights.estimate(frozen=False))
        due = budget.allows_commitment()
        if self.ranks is not None:
            due = self.ranks.count_step(due)
        if not (due and self.is_watched and may_hash):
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

    def _has_current_first(self) -> bool:
        return self._first is not None and not self._list_changed_early(by_content=self.weights.is_small)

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

    def on_freed(self) -> None:
        """Hash the weights for the close while they still exist. Any thread may call this, so it waits for nothing."""
        recorder, weights = self.recorder, self.weights
        if self.open_step is not None:
            return  # that step's record needs the weights, so this is called again after it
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

    def _offer_head(self) -> None:
        if self.ranks is not None and self.ranks.rank:
            self.get_recorder().report_head(self.ranks.offer_head())

    def merge_heads(self) -> MergeHeads:
        """Return the function that merges all ranks' chain heads after this step; None unless this is rank 0."""
        return None if self.ranks is None or self.ranks.rank else self.ranks.merge_heads()

    def _find_place(self, optimizer: Any) -> int:
        places = (place for place, known in self._list_optimizers() if known is optimizer)
        return next(places, len(self._optimizers))

    def _list_optimizers(self) -> list[tuple[int, Any]]:
        optimizers = [(place, reference()) for place, reference in enumerate(self._optimizers)]
        return [(place, optimizer) for place, optimizer in optimizers if optimizer is not None]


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
