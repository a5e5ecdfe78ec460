"""Follow the averaged copies of one model's weights through its training, and commit to them when it saves (C19)."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from importlib import import_module
from itertools import islice
from typing import TYPE_CHECKING, Any

from glasslog.weights.tensors import Tensor, content_root
from glasslog_lab.recorder._form_lists import AVERAGE, FormLists, read_forms, write_forms
from glasslog_lab.recorder._pytorch.devices import on_host
from glasslog_lab.recorder._pytorch.module_inspection import find_ties, list_tensors
from glasslog_lab.recorder._pytorch.moving_average import MovingAverage, has_room, is_within_rounding
from glasslog_lab.recorder._pytorch.weight_copies import WeightCopy, find_copies, locate
from glasslog_lab.recorder.digests import State, read_state
from glasslog_lab.recorder.exit_report import print_warning
from glasslog_lab.recorder.journal import read_journal

if TYPE_CHECKING:
    from glasslog_lab.recorder._pytorch.model_tracker import Training
    from glasslog_lab.recorder._recording import Recorder

SEARCHED_STEPS = 2  # some scripts make their copy at its first update, after the first step
IDLE_STEPS = 100  # a copy that is no average by then, such as a reference model, is only watched
_RESTING_BYTES_MAX = 256 << 20  # an idle copy up to this size keeps its check, in case it is updated once per epoch
_COPIES_MAX = 256  # most are only watched, such as the earlier models of a sweep
_PROBE_ELEMENTS = 16
_BUDGET_SECONDS = 20.0  # of training, before the share of the budget is judged


@dataclass(eq=False)
class _Followed:
    """A copy with the check of its updates since the step ``since``. Without ``average``, it is only watched.

    ``was_followed`` means that it had the model's weights, and then was idle. ``resting`` is its paused check.
    """

    copy: WeightCopy
    average: MovingAverage | None = None
    since: int = 0
    sample: object = None
    was_followed: bool = False
    resting: MovingAverage | None = None


class AveragedCopies:
    """The copies of one training's weights. The training must be watched, and must not be sharded."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder, self._followed = recorder, list[_Followed]()
        self._committed = set[tuple[int, bytes]]()
        self._seconds = 0.0

    @property
    def is_empty(self) -> bool:
        """Whether the script has no copy of the weights."""
        return not self._followed

    def search(self, training: Training) -> None:
        """Look for new copies, and follow those that begin with recorded values."""
        known = {locate(value) for followed in self._followed for value in followed.copy.read().values()}
        found = find_copies(training.model, training.weights.state(), training.weights.updated)
        new = (copy for copy in found if known.isdisjoint(map(locate, copy.read().values())))
        for copy in islice(new, _COPIES_MAX - len(self._followed)):
            followed = _Followed(copy)
            self._followed.append(followed)
            self._start(training, followed, may_resume=True)

    def before_step(self, training: Training) -> None:
        """Check how each copy changed since the previous step."""
        began = time.perf_counter()
        self._followed = [followed for followed in self._followed if self._follow(training, followed)]
        self._seconds += time.perf_counter() - began
        budget = self._recorder.budget
        allowed = None if budget.percent is None else budget.percent / 100 * budget.trained
        if allowed is not None and budget.trained > _BUDGET_SECONDS and self._seconds > allowed:
            if any(one.average is not None and one.average.history.is_blend for one in self._followed):
                _warn("checking its updates takes more time than the budget allows")
            self._followed.clear()

    def after_step(self, training: Training) -> None:
        """Keep the weights that the next update of each average will use."""
        began = time.perf_counter()
        for followed in self._followed:
            if followed.average is not None:
                followed.average.keep_weights(training.weights.state())
        self._seconds += time.perf_counter() - began

    def holds(self, places: set[object]) -> bool:
        """Return whether a copy has a tensor at one of these addresses."""
        return any(not places.isdisjoint(map(locate, one.copy.read().values())) for one in self._followed)

    def commit(self, training: Training, counters: Mapping[str, Any]) -> None:
        """Commit to each average whose every update was checked, with a checkpoint record.

        ``counters`` are the scalars that the script saves with an average, which are listed with it.
        """
        current, recorder = training.weights.state(), self._recorder
        for followed in self._followed:
            if (average := followed.average) is None:
                continue
            for tensors in self._list_places(training, followed):
                if not _is_same_form(tensors, average.weights):
                    continue
                update = average.check(tensors, current)
                if not (update.parameters_fit and update.is_blend):
                    continue
                buffers = tuple(average.buffers) if update.buffers_fit else ()
                checked = {name: one for name, one in tensors.items() if name in buffers or name not in average.buffers}
                last = self._find_last_state(training, average)
                own = list_digests(checked, ties=_list_ties(current, checked))
                if all(last.contents.get(tensor.name.encode()) == tensor.content for tensor in own):
                    continue  # the weights themselves
                checked |= counters
                own = tuple(sorted((*own, *list_digests(counters)), key=lambda tensor: tensor.name.encode()))
                if (recorder.steps, key := content_root(own)) not in self._committed:
                    self._committed.add((recorder.steps, key))
                    casts = (list_digests(checked, dtype, _list_ties(current, checked)) for dtype in list_half_types())
                    forms = FormLists(recorder.steps, last.root, AVERAGE, (own, *casts), buffers)
                    recorder.write_beside(partial(write_forms, forms=forms))
                    recorder.checkpoint(last, training.hash_optimizers(), averages=forms.digest)

    def _list_places(self, training: Training, followed: _Followed) -> Iterator[Mapping[str, Any]]:
        """Yield where the average may be now: in its copy, in that copy's successor, or swapped into the model."""
        yield from (copy.read() for copy in self._list_successors(training, followed.copy) or [followed.copy])
        current = training.weights.state()
        yield {name: current[name].detach() for name in followed.copy.names if name in current}

    def _list_successors(self, training: Training, copy: WeightCopy) -> list[WeightCopy]:
        """Return the containers that may have replaced an abandoned one: some scripts build one for each update."""
        if not copy.is_abandoned or training.model is None or copy.kind is type(training.model):
            return []
        known = {locate(value) for followed in self._followed for value in followed.copy.read().values()}
        found = find_copies(training.model, training.weights.state(), training.weights.updated)
        similar = (other for other in found if (other.kind, other.names) == (copy.kind, copy.names))
        return [other for other in similar if not known.issuperset(map(locate, other.read().values()))]

    def _find_last_state(self, training: Training, average: MovingAverage) -> State:
        """Return the digests after the last step. Under a budget, they may have to come from the kept weights."""
        training.complete_state(is_last=False)
        if (last := self._recorder.state) is not None:
            return last
        current = training.weights.state()
        tied = {name: average.weights[first] for name, first in _list_ties(current, average.weights).items()}
        return read_state(list_tensors({**current, **average.weights, **tied}))

    def _follow(self, training: Training, followed: _Followed) -> bool:
        """Check one copy's update; return whether the copy is still of interest."""
        average, current = followed.average, training.weights.state()
        if average is None:
            if followed.copy.is_abandoned or not (tensors := followed.copy.read()):
                return False
            return _sample(tensors) == followed.sample or self._wake(training, followed)
        if followed.copy.is_abandoned:
            others = (copy for copy in self._list_successors(training, followed.copy) if copy.read())
            fitting = (copy for copy in others if average.check(copy.read(), current).parameters_fit)
            if (successor := next(fitting, None)) is None:
                return False
            followed.copy = successor
        if not _is_same_form(tensors := followed.copy.read(), average.weights):
            return False
        earlier, age = average.history, training.weights.step - followed.since
        average.advance(tensors, current)
        if not on_host(average.history.parameters_fit) and age % IDLE_STEPS:
            return True  # reading the result would wait for the device
        if not average.history.parameters_fit:
            if earlier.parameters_fit and earlier.is_blend:
                _warn(f"after step {self._recorder.steps:,} it changed in another way than by averaging")
            return False
        if age >= IDLE_STEPS and not average.history.is_blend:
            is_small = sum(value.nbytes for value in tensors.values()) <= _RESTING_BYTES_MAX
            followed.average, followed.resting = None, average if is_small else None
            followed.sample, followed.was_followed = _sample(tensors), True
        return True

    def _wake(self, training: Training, followed: _Followed) -> bool:
        """Follow a watched copy that has changed, if that is possible; return whether it is."""
        resting, followed.resting = followed.resting, None
        if resting is not None:
            resting.keep_weights(training.weights.state())
            followed.average, followed.since = resting, training.weights.step
            return self._follow(training, followed)
        is_started = self._start(training, followed, may_resume=False)
        if followed.was_followed and not is_started:
            _warn(f"it is too large to check after {IDLE_STEPS} steps without an update")
        return is_started

    def _start(self, training: Training, followed: _Followed, *, may_resume: bool) -> bool:
        """Begin to check a copy, if it has the model's current parameters or those of a committed average."""
        torch: Any = import_module("torch")
        tensors, current, parameters = followed.copy.read(), training.weights.state(), training.weights.parameters()
        if not _is_same_form(tensors, {name: current[name] for name in followed.copy.names if name in current}):
            return False
        followed.sample = _sample(tensors)
        buffers = [name for name in tensors if name not in parameters]
        unequal = {
            name: value
            for name, value in tensors.items()
            if not (is_within_rounding if name in parameters else torch.equal)(value, current[name].detach().to(value))
        }
        is_resumed = any(name in parameters for name in unequal)
        if is_resumed and not (may_resume and self._recorder.steps):
            return False
        known = self._list_committed() if is_resumed else self._list_recorded()
        unknown = [tensor.name for tensor in list_digests(unequal) if (tensor.name, tensor.content) not in known]
        if any(name in parameters for name in unknown):
            return False
        if not has_room(tensors, current):
            if is_resumed or not may_resume:  # so it is being updated
                _warn("there is too little free memory to check its updates")
            return False
        followed.average = MovingAverage(tensors, current, buffers, buffers_fit=not unknown)
        followed.average.history.is_blend.fill_(is_resumed)
        followed.since = training.weights.step
        return True

    def _list_recorded(self) -> set[tuple[str, bytes]]:
        last = self._recorder.state
        return set() if last is None else {(key.decode(), content) for key, content in last.contents.items()}

    def _list_committed(self) -> set[tuple[str, bytes]]:
        """Return the tensors of the averages that an earlier process committed to at the step that this one resumes."""
        recorder = self._recorder
        if recorder.path is None:
            return set()
        recorder.flush()
        found = read_forms(recorder.path, read_journal(recorder.path), [recorder.steps])
        averages = (forms for forms in found if forms.kind == AVERAGE)
        return {(tensor.name, tensor.content) for forms in averages for tensor in forms.lists[0]}


def list_half_types() -> tuple[Any, ...]:
    """Return the 16-bit types that models are cast to for a release."""
    torch: Any = import_module("torch")
    return torch.bfloat16, torch.float16


def list_digests(
    tensors: Mapping[str, Any], dtype: Any = None, ties: Mapping[str, str] | None = None
) -> tuple[Tensor, ...]:
    """Return the sorted digests of tensors, with floats cast to ``dtype``. ``ties`` gives some a second name."""
    found = list[Tensor]()
    for name, first in {**{name: name for name in tensors}, **(ties or {})}.items():
        value = tensors[first].detach().cpu()  # one at a time, and no device needs room for the cast
        cast = value.to(dtype) if dtype is not None and value.is_floating_point() else value
        found += read_state(list_tensors({name: cast})).list_tensors()[0]
    return tuple(sorted(found, key=lambda tensor: tensor.name.encode()))


def _list_ties(state: Mapping[str, Any], copied: Mapping[str, Any]) -> dict[str, str]:
    """Return the names that a copy of only the parameters leaves out, because they are tied to a name that it has."""
    return {name: first for name, first in find_ties(state).items() if first in copied and name not in copied}


def _is_same_form(tensors: Mapping[str, Any], others: Mapping[str, Any]) -> bool:
    shapes = [{name: value.shape for name, value in group.items()} for group in (tensors, others)]
    return bool(tensors) and shapes[0] == shapes[1]


def _sample(tensors: Mapping[str, Any]) -> object:
    """Return something that changes when a copy is updated, without waiting for a device."""
    values = list(tensors.values())
    return [
        (
            0 if value.is_inference() else value._version,  # noqa: SLF001  torch has no public name for it
            value.data_ptr(),
            value.reshape(-1)[:_PROBE_ELEMENTS].tolist() if on_host(value) else None,  # `.data` moves no version
        )
        for value in (values[0], values[len(values) // 2], values[-1])
    ]


def _warn(cause: str) -> None:
    print_warning(
        f"RECORD-20 an averaged copy of the weights is no longer followed: {cause}. Training and its recording"
        " continue. That copy can be linked to the run only as self-reported."
    )
