"""Record every optimizer step of a PyTorch model with ``attach(folder, model)`` (specs/protocol/custody.md, C9).

torch is imported lazily.
"""

from __future__ import annotations

import os
import threading
import time
import warnings
import weakref
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

from glasslog.custody import Level
from glasslog_lab.recorder._pytorch.batches import watch_training
from glasslog_lab.recorder._pytorch.devices import is_capturing, rng_digest, watch_graph_replays
from glasslog_lab.recorder._pytorch.flop_meter import FlopMeter
from glasslog_lab.recorder._pytorch.forward_hooks import ForwardHooks
from glasslog_lab.recorder._pytorch.model_tracker import Training
from glasslog_lab.recorder._pytorch.module_inspection import (
    SAVED_ONLY,
    find_ids,
    find_model,
    find_models,
    list_parameters,
    list_tensors,
    skip_in_compiler,
    unwrap,
)
from glasslog_lab.recorder._pytorch.optimizers import StepHooks
from glasslog_lab.recorder._pytorch.ranks import find_ranks
from glasslog_lab.recorder._pytorch.run_models import ModelFinder
from glasslog_lab.recorder._pytorch.saved_forms import SavedForms
from glasslog_lab.recorder._pytorch.step_hooks import HOOKS, patch
from glasslog_lab.recorder._pytorch.unrecorded_training import warn_of_loose_tensors, warn_of_sharding
from glasslog_lab.recorder._recording import Recorder, warn
from glasslog_lab.recorder._run_summary import ClosedRun, describe_closed
from glasslog_lab.recorder.artifact_locations import RunInputs
from glasslog_lab.recorder.digests import Memory
from glasslog_lab.recorder.environment import BUDGET, FLOP_ESTIMATE, FLOP_LOWER_BOUND, UNWATCHED

__all__ = ["Attached", "attach", "find_model", "gather_roots", "list_tensors", "rng_digest", "unwrap"]

OPEN_MAX = 100  # runs open at once; each holds a file and a thread
UNSEEN = "its weights changed, and no optimizer's step was seen"
GRAPH_STEP = "a step was replayed from a CUDA graph, which calls no hook"


class Attached:
    """The recorder's PyTorch hooks in this process, usually created by ``attach``.

    Args:
        folder: The folder for the journals, one per run. A ``Recorder`` is also accepted here.
        model: The module to record. By default all models, or with a recorder the first one trained.
        options: Keyword arguments for each new ``Recorder``.
        recorder: An existing recorder to use instead of ``folder``.
        gradients: Also commit to each step's gradients.
        optimizer_state: Also commit to the optimizer's state after each step.
        first_step: The next step's number, when resuming ``model`` from a checkpoint.
        shared_name: A run name for all ranks of a distributed job.
        gather: Record sharded weights at level L2, with all ranks waiting for each other at each step.

    Attributes:
        values: Metrics such as the loss, recorded with the next step and then cleared, like ``tokens`` and ``flop``.
        epoch: The epoch recorded with each step.
        at_fork: Called in a forked child process when it starts training.
        first_step: The next step's number, if a run that is about to begin resumes from a checkpoint.
        before_begin: Functions that return further environment keys for each run that begins.
        after_begin: Functions that are called with the recorder of each run that has begun.
        trainings: The trackers of the models that are being trained.

    Raises:
        TypeError: Neither or both of ``folder`` and ``recorder`` were given.
    """

    def __init__(  # noqa: PLR0913  two released signatures
        self,
        folder: Path | str | Recorder | None = None,
        model: Any = None,
        options: Mapping[str, Any] | None = None,
        *,
        recorder: Recorder | None = None,
        gradients: bool = False,
        optimizer_state: bool = False,
        first_step: int | None = None,
        shared_name: str | None = None,
        gather: bool = False,
    ) -> None:
        target = recorder if folder is None else folder
        if target is None or (recorder is not None and folder is not None):
            raise TypeError("Attached takes either a folder or a recorder")
        commits = [name for name, enabled in (("gradients", gradients), ("optimizer", optimizer_state)) if enabled]
        options = {"commits": commits, **(options or {})}
        self.inputs = RunInputs()  # stored beside the journal of each run that begins
        self._model_finder = ModelFinder()
        self.values = dict[str, float]()
        self.tokens = self.epoch = self.flop = 0
        self.enabled = True  # if False, steps are not recorded, and their changes are declared later
        self.at_fork: Callable[[], object] = lambda: None
        self.before_begin = list[Callable[[], Mapping[str, str]]]()
        self.after_begin = list[Callable[[Recorder], None]]()
        self._given = target if isinstance(target, Recorder) else None
        self._target, self._options, self.first_step, self._shared_name = target, options, first_step, shared_name
        self._gather = gather
        self._only = None if model is None else self._new_training(model)
        self._undo = list[Callable[[], None]]()
        self._forward: ForwardHooks
        self.step_hooks = StepHooks()
        self.step_hooks.before.append(self._guard(self._do_before))
        self.step_hooks.before_gradient_free.append(self._guard(self._before_gradient_free))
        self.step_hooks.idle.append(self._guard(self._after_idle))
        self.step_hooks.before_partition.append(self._guard(self._before_partition))
        self.step_hooks.after.append(self._guard(partial(self._do_after, is_skipped=False)))
        self.step_hooks.skipped.append(self._guard(self._skip))
        self._after_step = list[Callable[[Training], None]]()
        self._running = threading.local()  # what this thread is doing for the recorder
        self._line, self._warned = "", False
        self.forms = SavedForms(self._guarded, lambda: self.trainings)
        self._reset()

    def _reset(self) -> None:
        self._pid, self._lock = os.getpid(), threading.RLock()  # a program may train in several threads
        self.trainings = [] if self._only is None else [self._only]
        self._owned: Any = weakref.WeakKeyDictionary()  # optimizer -> its parameter ids and their trainings
        self._known: Any = weakref.WeakSet()  # modules that belong to a training
        self._called: Any = weakref.WeakKeyDictionary()  # module called in training mode -> its batch hasher
        if self._only is not None:
            self._called[self._only.model] = self._only.inputs
        self._names = set[str]()
        self._ended = list[ClosedRun]()
        self._elsewhere = 0
        self._meter = FlopMeter()
        self._open = list[Training]()  # those whose step may get further optimizer calls

    def hook(self) -> None:
        """Install the global optimizer and module hooks."""
        torch: Any = import_module("torch")

        self.step_hooks.hook()
        self._undo.append(self.step_hooks.close)
        before, after = skip_in_compiler(self._before_call), skip_in_compiler(self._after_call)
        self._forward = ForwardHooks(before, after)
        self._undo.append(self._forward.close)
        self._undo.append(watch_training(before, after, self._only and self._only.model))
        self._undo.append(watch_graph_replays(lambda optimizers: self._guarded(partial(self._miss_steps, optimizers))))
        for method in ("_apply", "state_dict", "load_state_dict", "eval"):  # ``to`` and ``half`` use the first
            self._undo.append(patch(torch.nn.Module, method, partial(self._wrap_method, method)))
        HOOKS.after_backward.append(self._after_backward)
        self._undo.append(partial(HOOKS.after_backward.remove, self._after_backward))
        HOOKS.graph_readers.append(self._read_graph)
        self._undo.append(partial(HOOKS.graph_readers.remove, self._read_graph))
        self._undo.append(self.forms.hook())
        warnings.filterwarnings("ignore", r"Using `torch\.compile\(module\)` when there are global hooks")  # our hooks

    @property
    def recorder(self) -> Recorder | None:
        """The recorder of the model's run; without a model, of the run that began last."""
        begun = (training.recorder for training in reversed(self.trainings) if training.recorder is not None)
        return next(begun, self._given)

    @property
    def used(self) -> bool:
        """Whether any training was seen, so that there is a summary to print."""
        return bool(self.trainings or self._ended)

    def begin(self) -> None:
        """Commit to the model's initial state now, rather than at the first optimizer step."""
        if self._only is not None and self._only.recorder is None:
            self._begin(self._only)

    def tensors(self) -> list[Memory]:
        """Return the tensors that are hashed: the model's state, named as in its checkpoints.

        Without a model, these belong to the run that began last; the list is empty before the first step.
        """
        begun = (training for training in reversed(self.trainings) if training.recorder is not None)
        training = self._only or next(begun, None)
        return [] if training is None else list(list_tensors(training.state()))

    def saved(self, model: Any, folder: Path | str | None = None, *, checkpoint: bool = False) -> None:
        """Note that the script saves ``model`` to ``folder``, and store the tensor list of its last step.

        A ``checkpoint`` also ends the segment, and every rank of a sharded model has to report it. A call with neither
        says that training is over, before the script merges or casts the model.
        """
        if os.getpid() == self._pid:
            self._guarded(lambda: self._do_saved(model, folder, checkpoint=checkpoint))

    def checkpoint(self) -> None:
        """Record that a checkpoint of the current state was saved."""
        self.begin()
        if os.getpid() == self._pid:
            self._guarded(lambda: self._end_steps(self.trainings))
        for training in self.trainings:
            if training.recorder is not None and training.alive:
                training.checkpoint()

    def close(self) -> str:
        """Remove the hooks, close all runs and return a summary of what was recorded."""
        if os.getpid() == self._pid:
            self._guarded(lambda: self._end_steps(self.trainings))
        for undo in reversed(self._undo):
            undo()
        self._undo.clear()
        for training in list(self.trainings):
            if training.recorder is None and self._given is None:
                self._guarded(partial(self._declare_unseen, training))
        for training in list(self.trainings):
            self._end(training)
        if self._given is not None:
            self._line = self._line or self._given.close()
        return self._line or describe_closed(self._ended, self._elsewhere, ClosedRun.describe)

    def describe_briefly(self, folder: Path) -> str:
        """After ``close``, return the shorter summary that ``glasslog record`` prints, with paths from ``folder``."""
        return describe_closed(self._ended, self._elsewhere, partial(ClosedRun.describe_briefly, folder=folder))

    def _guard(self, act: Callable[[Any], None]) -> Callable[[Any], None]:
        return lambda optimizer: self._guarded(partial(act, optimizer))

    def _do_before(self, optimizer: Any) -> None:
        trainings = self._running.trainings = self._begin_call(optimizer)
        for place, training in enumerate(trainings):
            is_first_call = not training.is_updating
            if is_first_call:
                training.saves.settle()
                training.weights.before_update()
                if training.recorder is None:
                    self._begin(training)
                elif self._starts_over(training, optimizer):
                    trainings[place] = self._start_over(training)
            with trainings[place].measure():
                trainings[place].before_call(optimizer)
                if is_first_call:
                    self.forms.before_step(trainings[place])
                    self._model_finder.note_late(trainings[place])

    def _begin_call(self, optimizer: Any) -> list[Training]:
        """Return the trainings that an optimizer updates, after recording their steps to which its call is no part."""
        self._forward.resume()
        trainings = self._find_trainings(optimizer)
        for training in trainings:
            if training.is_in_call:  # an exception ended the last one
                self._abandon_step(training)
            elif training.open_step is not None and not training.open_step.takes(optimizer):
                self._record_step(training)
        return trainings

    def _before_gradient_free(self, optimizer: Any) -> None:
        for training in self._begin_call(optimizer):
            with training.measure():
                training.before_gradient_free_call()

    def _after_idle(self, optimizer: Any) -> None:
        for training in self._find_trainings(optimizer):
            training.after_idle_call()
            if training.needs_look and (model := training.model) is not None:
                self._known.difference_update(model.modules())

    def _starts_over(self, training: Training, optimizer: Any) -> bool:
        """Declare a change of the weights since the last step, unless it begins a new run; return whether it does."""
        with training.measure():
            changed = training.changed_before
            if changed is None:
                changed = training.list_changed()
            if changed:
                if self._only is None and training.starts_over(optimizer):
                    return True
                training.declare_change(changed)
        return False

    def _before_partition(self, optimizer: Any) -> None:
        for training in getattr(self._running, "trainings", ()):
            with training.measure():
                training.before_partition(optimizer)

    def _do_after(self, optimizer: Any, *, is_skipped: bool) -> None:
        _, trainings = self._owned.get(optimizer, (None, []))
        self._elsewhere += not (trainings or is_skipped)
        if not trainings and not self._open:
            self._meter.drop()  # the passes were for a model that is not recorded
        values, self.values = self.values, {}
        for training in trainings:
            with training.measure():
                training.weights.budget.charge(HOOKS.seconds)
                HOOKS.seconds = 0.0
                step = training.add_call(optimizer, values, is_skipped=is_skipped)
                step.epoch = self.epoch
                if not is_skipped:
                    step.tokens += self.tokens
                    step.flop += self.flop
                    self.tokens = self.flop = 0  # counted once, even if several models were updated
                self._record_if_complete(training)

    def _skip(self, optimizer: Any) -> None:
        for training in self._begin_call(optimizer):
            if training.recorder is None:
                self._begin(training)
        self._do_after(optimizer, is_skipped=True)

    def _read_graph(self, *args: Any, **kwargs: Any) -> None:
        if self.enabled:
            self._meter.note_backward(*args, **kwargs)

    def _after_backward(self) -> None:
        """Record the steps whose optimizers were all called during the backward pass, or before its closure."""
        for training in list(self._open):
            if training.open_step is not None and training.open_step.last_pass == HOOKS.last_pass:
                self._guarded(partial(self._record_if_complete, training))
            elif training.is_in_call and self.step_hooks.is_in_closure:  # its forward pass was not seen
                self._guarded(partial(self._end_steps, [training]))

    def _record_if_complete(self, training: Training) -> None:
        if training.open_step is not None and not training.keep_step_open(self.step_hooks):
            self._record_step(training)
        elif training not in self._open:
            self._open.append(training)

    def _end_steps(self, trainings: Collection[Training]) -> None:
        """Record the open steps of these trainings, because the script has gone on without the other optimizers."""
        for training in [training for training in self._open if training in trainings]:
            has_failed_call = training.is_in_call and not self.step_hooks.is_in_closure
            if has_failed_call or training.is_cut_short():
                self._abandon_step(training)
            else:
                self._record_step(training)
            if training.is_in_call:
                training.begin_step_in_closure()
                self.forms.before_step(training)
            elif not training.alive:
                training.on_freed()

    def _list_open(self, module: Any) -> list[Training]:
        """Return the trainings whose open step ends if the script now uses ``module``, or whose model is freed."""
        if HOOKS.is_in_backward:  # activation checkpointing repeats forward passes
            return []
        ids = set(map(id, module.parameters()))
        return [training for training in self._open if not (training.alive and ids.isdisjoint(training.list_ids()))]

    def _abandon_step(self, training: Training) -> None:
        self._open = [other for other in self._open if other is not training]
        training.abandon_step()

    def _record_step(self, training: Training) -> None:
        self._open = [other for other in self._open if other is not training]
        with training.measure():
            self._add_compute(training)
            if not training.record_step():
                return
            self.forms.after_step(training)
        for notify in self._after_step:
            notify(training)

    def _add_compute(self, training: Training) -> None:
        """Give the open step the compute since the last one, unless the script states the step's FLOP itself."""
        step = training.open_step
        if step is None or not (step.is_applied or step.overflows):
            return  # the next update takes the compute of a skipped one
        compute = self._meter.take(training.replicas)
        if compute.flop and not step.flop:
            step.values[FLOP_LOWER_BOUND if compute.is_lower_bound else FLOP_ESTIMATE] = float(compute.flop)

    def _before_call(self, module: Any, _: Any) -> None:
        if not (self.enabled and module.training):
            return
        if self._open:  # the forward pass may change the buffers
            self._guarded(lambda: self._end_steps(self._list_open(module)))
        if self._only is None and module not in self._known:
            self._guarded(lambda: self._do_before_call(module))
        if module in self._called:
            with suppress(Exception):  # the hooks stay as they are
                self._forward.enter(module, is_alone=[one.weights.step > 0 for one in self.trainings] == [True])

    def _after_call(self, module: Any, args: Any, kwargs: Any, output: Any) -> None:
        if not self.enabled:
            return
        with suppress(Exception):  # a module of an unusual kind
            self._meter.note_any_call(module, output)
        if not module.training:
            return
        inputs = self._called.get(module)
        if inputs is None and type(module).__name__ == "OptimizedModule":  # the calls inside it are not seen
            inputs = self._called.get(unwrap(module))
        if inputs is not None:
            began = time.perf_counter()
            with suppress(Exception):  # the step is still recorded, without its batch
                inputs.feed(args, kwargs, output)
                for training in self.trainings:
                    if training.inputs is inputs:
                        training.after_forward()
            with suppress(Exception):  # the pass is then sampled by its output alone
                self._meter.note_forward(module, args, kwargs)
            HOOKS.seconds += time.perf_counter() - began

    def _do_before_call(self, module: Any) -> None:
        """Find the model before its first forward pass, which may change its buffers."""
        values = list(module.parameters())
        if not values or any(type(value).__name__.startswith("Uninitialized") for value in values):
            return
        model = next(iter(find_models(values)), unwrap(module))
        self._known.update(module.modules())
        self._known.update(model.modules())
        known = next((training for training in self.trainings if training.model is model), None)
        if known is not None and not known.needs_look:
            return
        training = known or self._new_training(model)  # an idle call may have come first
        with suppress(Exception):  # a model on the meta device is not training; the first step reports other errors
            training.look()
            if training.inputs not in self._called.values():
                self._called[module] = training.inputs
            if known is None:
                self._add(training)

    def _do_saved(self, model: Any, folder: Path | str | None, *, checkpoint: bool) -> None:
        self.forms.before_save_pretrained(folder)
        self._end_steps([one for one in self.trainings if checkpoint or not one.is_gathered_or_local])
        outputs = RunInputs(outputs=() if folder is None else (str(Path(folder).absolute()),))
        ids = {id(value) for value in model.parameters()}
        for training in self.trainings:
            if (recorder := training.recorder) is None:
                continue
            recorder.add_inputs(outputs)  # to every run: a merged or reloaded copy shares no tensor with its model
            if not training.alive or (training.model is not unwrap(model) and ids.isdisjoint(training.list_ids())):
                continue
            if checkpoint:
                training.checkpoint(folder, if_recorded=True)
            else:
                training.complete_state(is_last=folder is None)
                recorder.save_state()
            recorder.flush()

    def _wrap_method(self, method: str, original: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a ``torch.nn.Module`` method to notify the model trackers before each call."""
        is_compiling = import_module("torch").compiler.is_compiling

        def watched(module: Any, *args: Any, **kwargs: Any) -> Any:
            if is_compiling() or getattr(self._running, "inside", False):
                return original(module, *args, **kwargs)
            self._running.inside = True  # the method calls itself for each child, and the recorder calls it too
            try:
                if self.enabled and os.getpid() == self._pid and not is_capturing():
                    with self._lock, suppress(Exception):  # a resume from such a save then declares a gap
                        self._before_method(method, module)
                return original(module, *args, **kwargs)
            finally:
                self._running.inside = False

        return watched

    def _before_method(self, method: str, module: Any) -> None:
        # With `--gather`, recording a step is a collective call, and only this rank may be here.
        if self._open and not self._gather:
            # An optimizer's own hook, or another thread, may take the state while a call is in progress.
            ending = [training for training in self._list_open(module) if not training.is_in_call]
            if method == "state_dict":
                for training in ending:
                    training.check_overwritten()
            self._end_steps(ending)
        for training in self.trainings:
            if method in ("_apply", "state_dict") and training.open_step is None:
                training.before_method(method, module)

    def _miss_steps(self, optimizers: list[Any]) -> None:
        for optimizer in optimizers:
            for training in self._find_trainings(optimizer):
                self._end_steps([training])
                if training.recorder is None:
                    self._begin(training)
                training.miss_step(optimizer, GRAPH_STEP)

    def _guarded(self, act: Callable[[], None]) -> None:
        if not self.enabled:
            return
        inside, self._running.inside = getattr(self._running, "inside", False), True
        try:
            if os.getpid() != self._pid:
                if self._only is not None:
                    return  # the model belongs to the parent process
                self._reset()
                self.at_fork()
            if not is_capturing():
                with self._lock:
                    act()
        except Exception as error:  # noqa: BLE001  a fault of ours never reaches a training
            if self.recorder is not None:
                self.recorder.fault(error)
            elif not self._warned:
                self._warned = True
                warn(f"{type(error).__name__}: {error}")
        finally:
            self._running.inside = inside

    def _find_trainings(self, optimizer: Any) -> list[Training]:
        """Return the trackers of the models that an optimizer updates, creating new ones for unseen parameters."""
        ids = find_ids(optimizer)
        trainings: list[Training]
        known, trainings = self._owned.get(optimizer, (None, []))
        if known != ids or not all(training.alive for training in trainings):
            trainings = self._assign(optimizer, ids)
            self._owned[optimizer] = ids, trainings
        return trainings

    def _assign(self, optimizer: Any, ids: set[int]) -> list[Training]:
        values = list_parameters(optimizer)
        if self._only is None and self._given is not None:
            model = find_model(optimizer)
            seen = (training for training in self.trainings if model is not None and training.model is model)
            self._only = next(seen, None) or self._new_training(model, () if model is not None else values)
            self.trainings = [self._only]
        if self._only is not None:
            return [self._only] if ids & self._only.list_ids() else []
        for candidate in reversed(self.trainings):
            if candidate.alive and ids <= candidate.list_ids():
                return [candidate]
        found = list[Training]()
        for model in find_models(values):
            known = (candidate for candidate in self.trainings if candidate.alive and candidate.model is model)
            found.append(next(known, None) or self._add(self._new_training(model)))
            ids = ids - found[-1].list_ids()
        if ids:
            warn_of_loose_tensors()
            found.append(self._add(self._new_training(None, [value for value in values if id(value) in ids])))
        return found

    def _new_training(self, model: Any, loose: Collection[Any] = ()) -> Training:
        local = self._given is not None and not self._gather
        return Training(model, loose, options=self._options, gather=self._gather, local=local)

    def _add(self, training: Training) -> Training:
        self.trainings.append(training)
        return training

    def _new_recorder(self, training: Training, unwatched: str) -> Recorder:
        if isinstance(self._target, Recorder):
            return self._target
        ranks = find_ranks()
        rank = ranks.get("rank", 0)
        options = {**ranks, **self._options}
        if self._shared_name is not None:
            options["name"] = f"{self._shared_name}-rank{rank}" if rank else self._shared_name
        training.join_ranks()
        environment = {**options.pop("environment", {}), **training.describe(rank)}
        for describe in (training.inputs.describe, *self.before_begin):
            environment |= describe()
        if unwatched:
            environment[UNWATCHED] = unwatched
        if UNWATCHED in environment:
            options |= {"level": Level.L0, "commits": ()}
            if training.sharding in SAVED_ONLY and not unwatched:
                environment[BUDGET] = "none"  # its segments then state how few steps are committed
            else:
                options["budget"] = None
        else:
            environment[BUDGET] = "none"  # the recorder replaces it with a budget
            if training.weights.ranks is not None:  # a late rank costs a commitment, not a step
                options["level"] = Level.L0
        return Recorder(self._target, **options, environment=environment)

    def _begin(self, training: Training, unwatched: str = "") -> None:
        began = time.perf_counter()
        recorder = self._new_recorder(training, unwatched)
        training.earlier += time.perf_counter() - began
        if training.unwatched and not recorder.start.rank:
            warn_of_sharding(training.model, training.unwatched)
        is_numbered = self._only is not None or not recorder.level  # otherwise the weights identify the step
        says_it_resumes = self.first_step is not None or self.step_hooks.has_restored_state
        origin_test = self._model_finder.make_origin_test(training, self.inputs, says_it_resumes=says_it_resumes)
        recorder._has_loaded_foreign = origin_test  # noqa: SLF001  no part of the public interface
        training.begin(recorder, self.first_step if is_numbered else None, self._names, self.forms.loaded)
        with recorder.budget.measure(mandatory=True):
            self._model_finder.begin(training, self.inputs)
            for notify in self.after_begin:
                notify(recorder)
        if recorder.path is not None:
            self._names.add(recorder.path.stem)
        for known in [known for known in self.trainings if not known.alive]:
            self._end(known)
        begun = [known.recorder for known in self.trainings if known.recorder is not None]
        for other in begun[:-OPEN_MAX]:
            other.rest()

    def _start_over(self, training: Training) -> Training:
        """End a run whose weights were reinitialised for a new optimizer, as in a sweep, and begin the next."""
        following = self._add(training.renew())
        self._begin(following)
        training.end()
        self._end(training)
        return following

    def _end(self, training: Training) -> None:
        self._guarded(partial(self._end_steps, [training]))
        self.trainings.remove(training)
        recorder = training.recorder
        if recorder is not None and recorder.began:
            self._guarded(training.saves.settle)
            self.forms.close(training)
            self._ended.append(training.close())
            self._ended.sort(key=lambda ended: (len(ended.start.name), ended.start.name))
        training.end()
        training.release()

    def _declare_unseen(self, training: Training) -> None:
        """Declare at close that weights changed without any optimizer step."""
        if training.alive and not training.sharding and training.list_changed():
            self._begin(training, UNSEEN)


def attach(
    folder: Path | str,
    model: Any = None,
    *,
    gradients: bool = False,
    optimizer_state: bool = False,
    first_step: int | None = None,
    shared_name: str | None = None,
    gather: bool = False,
    **options: Any,
) -> Attached:
    """Start recording every optimizer step.

    Args:
        folder: The folder for the journals.
        model: The module to record. By default every model in the process is recorded, each as its own run.
        gradients: Also commit to each step's gradients.
        optimizer_state: Also commit to the optimizer's state after each step.
        first_step: The next step's number, when resuming ``model`` from a checkpoint.
        shared_name: A run name for all ranks of a distributed job; ranks other than 0 append ``-rankN``.
        gather: Record sharded weights at level L2, with all ranks waiting for each other at each step.
        **options: Passed to ``Recorder``, such as ``budget`` and ``teachers``.

    Returns:
        The installed hooks. Call their ``close`` after training.

    Raises:
        OperatingError: As ``Recorder.begin``, only with ``strict=True``.
    """
    attached = Attached(
        folder,
        unwrap(model),
        options,
        gradients=gradients,
        optimizer_state=optimizer_state,
        first_step=first_step,
        shared_name=shared_name,
        gather=gather,
    )
    attached.hook()
    attached.begin()
    return attached


def gather_roots(root: bytes) -> list[bytes]:
    """Exchange this rank's 32-byte ``root`` and return all roots in rank order. Every rank must call it."""
    distributed: Any = import_module("torch.distributed")

    roots = [b""] * distributed.get_world_size()
    distributed.all_gather_object(roots, bytes(root))  # it uses the backend's device: NCCL refuses CPU tensors
    return roots
