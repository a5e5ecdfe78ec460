"""The recorder's replay mode, inside the lab's command: resume a checkpoint, take some steps, stop (C18).

It shares a process with the lab's code, so it decides nothing and knows no recorded result. It leaves an ordinary
journal, the final weights and ``RESULT`` in its folder.
"""

from __future__ import annotations

import json
import os
import sys
import traceback
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial, wraps
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

from glasslog_lab.recorder.digests import State, join_states
from glasslog_lab.recorder.environment import STEP_RULE, WEIGHTS, is_same_model

if TYPE_CHECKING:
    from glasslog_lab.recorder._pytorch.model_tracker import Training
    from glasslog_lab.recorder.torch import Attached

RESULT, TENSORS = "result.json", "weights.bin"


@dataclass(frozen=True, slots=True)
class Plan:
    """What the command must do: take ``steps`` steps from ``checkpoint``, or from its start.

    ``weights`` and ``rank`` select the run. ``newest`` is the checkpoint that a ``Trainer`` gets if the script asks
    for its newest one. ``joins_calls`` and ``finds_idle_calls`` are the parts of the rule that counted the job's steps.
    """

    folder: str
    checkpoint: str | None
    steps: int
    weights: str | None
    rank: int
    newest: str | None = None
    joins_calls: bool = True
    finds_idle_calls: bool = True


def install_replay(
    value: Mapping[str, Any],
    after_import: Callable[[str, Callable[[ModuleType], None]], None],
    attached: Sequence[Attached],
) -> None:
    """Prepare this process for the ``Plan`` with these fields. ``attached`` is filled when torch is imported."""
    plan = Plan(**value)
    after_import("torch", partial(_or_exit, lambda _: _Stopper(plan, attached[0])))
    after_import("transformers.trainer", partial(_or_exit, partial(_patch_trainer, plan)))


def _or_exit(act: Callable[[ModuleType], object], module: ModuleType) -> None:
    """End the process if ``act`` fails. Otherwise the whole script would run, with its uploads."""
    try:
        act(module)
    except Exception:  # noqa: BLE001  shown to the examiner
        traceback.print_exc()
        os._exit(1)


class _Stopper:
    """Optimizer hooks that run after the recorder's, and end the process after the plan's last step."""

    def __init__(self, plan: Plan, attached: Attached) -> None:
        self._plan, self._attached = plan, attached
        self._training: Training | None = None
        self._restored = dict[int, State]()  # by optimizer: its state before its first call
        self._before_free = dict["Training", State]()  # the same, for the gradient-free call in progress
        self._taken = 0
        attached.step_hooks.finds_idle_calls = plan.finds_idle_calls
        if not plan.joins_calls:
            attached.before_begin.append(lambda: {STEP_RULE: "1"})
        attached.step_hooks.before_gradient_free.append(self._before_gradient_free)
        attached.step_hooks.idle.append(lambda _: self._before_free.clear())
        attached.step_hooks.before.append(self._before_call)
        attached._after_step.append(self._after_step)  # noqa: SLF001  no part of the public interface

    def _before_gradient_free(self, optimizer: Any) -> None:  # noqa: ANN401  torch's own type
        self._before_free = {training: training.read_optimizer(optimizer) for training in self._attached.trainings}

    def _before_call(self, optimizer: Any) -> None:  # noqa: ANN401  torch's own type
        for training in self._attached.trainings if self._training is None else ():
            if training.recorder and is_same_model(
                self._plan.weights, training.recorder.start.environment.get(WEIGHTS)
            ):
                self._training = training
                break
        earlier, self._before_free = self._before_free, {}
        if self._training is not None and id(optimizer) not in self._restored and self._training.has_called(optimizer):
            self._restored[id(optimizer)] = earlier.get(self._training) or self._training.read_optimizer(optimizer)

    def _after_step(self, training: Training) -> None:
        if training is not self._training:
            return
        recorder = training.get_recorder()
        self._taken += 1
        _hashed = recorder.state  # waits for the hashing, which would otherwise skip a step of sharded weights
        if self._taken != self._plan.steps:
            return
        folder, is_wanted = Path(self._plan.folder), recorder.start.rank == self._plan.rank
        optimizer = [join_states(self._restored.values()).root.hex(), training.hash_optimizers().hex()]
        tensors = _write_tensors(training, folder / TENSORS if is_wanted else Path(os.devnull))
        self._attached.close()
        if is_wanted:
            modules = [name for name in list(sys.modules) if "." not in name]
            result = {"run": recorder.start.name, "optimizer": optimizer, "tensors": tensors, "modules": modules}
            (folder / RESULT).write_text(json.dumps(result))
        distributed: Any = import_module("torch.distributed")
        if distributed.is_available() and distributed.is_initialized():
            distributed.barrier()
        os._exit(0)  # an exception could be caught, and the rest of the script must not run


def _write_tensors(training: Training, path: Path) -> list[tuple[str, str, tuple[int, ...], int]]:
    """Write the weights' bytes, and return each tensor's name, type, shape and size. Shards need every rank."""
    from glasslog_lab.recorder.torch import list_tensors

    with path.open("wb") as file:
        tensors = list_tensors(training.state(), whole=True)
        return [(name, dtype, shape, file.write(data)) for name, dtype, shape, data in tensors]


def _patch_trainer(plan: Plan, module: ModuleType) -> None:
    """Make a ``Trainer`` resume from the checkpoint, and neither save, report nor upload. Its schedule stays."""
    create, train = module.Trainer.__init__, module.Trainer.train

    @wraps(create)
    def create_quietly(trainer: Any, *args: Any, **kwargs: Any) -> None:  # noqa: ANN401  a Trainer and its arguments
        for given in (*args, *kwargs.values()):
            if isinstance(given, module.TrainingArguments):
                given.report_to, given.push_to_hub = [], False
                given.output_dir = str(Path(plan.folder).with_name("trainer"))
        create(trainer, *args, **kwargs)

    @wraps(train)
    def resume(trainer: Any, resume_from_checkpoint: object = None, *args: Any, **kwargs: Any) -> object:  # noqa: ANN401  the same
        trainer.args.save_strategy = type(trainer.args.save_strategy)("no")
        for callback in list(trainer.callback_handler.callbacks):
            if any(kind.__module__.startswith("transformers.integrations") for kind in type(callback).__mro__):
                trainer.remove_callback(callback)
        own = plan.newest if resume_from_checkpoint is True else resume_from_checkpoint  # the job may have used one
        return train(trainer, plan.checkpoint or own, *args, **kwargs)

    module.Trainer.__init__, module.Trainer.train = create_quietly, resume
