"""Warn at the first step if a training cannot be recorded so that its model can cite the run (C9, RECORD-19)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from glasslog_host.errors import OperatingError
from glasslog_lab.recorder._pytorch.devices import is_capturing, read_sample
from glasslog_lab.recorder._pytorch.module_inspection import INTERLEAVED, NOT_GATHERED, PIPELINE, ZERO_3, list_tensors
from glasslog_lab.recorder._pytorch.step_hooks import HOOKS
from glasslog_lab.recorder.exit_report import print_warning

_SAMPLED_MAX = 4  # parameters
_CANNOT_CITE = "The saved model cannot be published with this run"
_OWN_LOOP = "record the model's weights after each update with glasslog_lab.recorder.Recorder"
_SAVE_FOR_SHARDING = {
    ZERO_3: "the engine's save_checkpoint",
    NOT_GATHERED: "torch.distributed.checkpoint",
    PIPELINE: "torch.distributed.checkpoint, all stages together",
}
_NEXT_FOR_SHARDING = {INTERLEAVED: "train with one pipeline stage for each rank"}
_NEXT_FOR_OTHER_SHARDING = "train with DDP, ZeRO, FSDP 2, or PyTorch's own tensor or pipeline parallelism"


def warn_of_sharding(model: Any, sharding: str) -> None:
    """Warn that the weights of ``model`` are not hashed in memory, because of this ``sharding``."""
    fact = f"the weights of {type(model).__name__} are {sharding}"
    if (saver := _SAVE_FOR_SHARDING.get(sharding)) is not None:
        fact += ", so only saved checkpoints commit to them, and only those can be published with this run"
        convert = "; publish what a checkpoint's zero_to_fp32.py writes" if sharding == ZERO_3 else ""
        _warn(fact, f"make sure that the script saves with {saver}, to a file system that rank 0 can read{convert}")
    else:
        fact += f", so the run commits to no weights. {_CANNOT_CITE}"
        _warn(fact, _NEXT_FOR_SHARDING.get(sharding, _NEXT_FOR_OTHER_SHARDING))


def warn_of_loose_tensors() -> None:
    """Warn that an optimizer updates tensors outside any model."""
    fact = (
        "an optimizer updates tensors that belong to no torch.nn.Module, so they are recorded as a run of their own. "
        "If they are copies of a model's weights, such as master weights, that model's updates are not recorded"
    )
    _warn(fact, f"none is needed if these tensors are what you train; otherwise {_OWN_LOOP}")


class UnseenUpdates:
    """Notices that a model is being trained although no optimizer that the recorder sees has updated it yet."""

    def __init__(self) -> None:
        self._calls = 0
        self._backward_passes = -1  # at the last sample
        self._sample = dict[str, Callable[[], Any]]()

    def after_call(self, model: Any) -> None:
        """Compare a few weights with their earlier values, if a backward pass came in between.

        This waits for a device, so it is only done after calls 1, 2, 4, 8 and so on.
        """
        self._calls += 1
        if self._calls.bit_count() != 1 or is_capturing():
            return
        trainable = [(name, value) for name, value in model.named_parameters() if value.requires_grad]
        stride = max(1, len(trainable) // _SAMPLED_MAX)
        before, self._sample = self._sample, {name: read_sample(value) for name, value in trainable[::stride]}
        has_trained = self._backward_passes != HOOKS.losses.number
        self._backward_passes = HOOKS.losses.number
        if before and has_trained and _read_bytes(before) != _read_bytes(self._sample):
            fact = f"the weights of {type(model).__name__} changed after a backward pass, but no optimizer's step on "
            fact += "them was seen, so these updates are not recorded"
            _warn(fact, f"update the model's own parameters with a torch.optim.Optimizer, or {_OWN_LOOP}")


def _read_bytes(sample: dict[str, Callable[[], Any]]) -> list[bytes]:
    return [bytes(memory.data) for memory in list_tensors({name: read() for name, read in sample.items()})]


def _warn(fact: str, next_step: str) -> None:
    if fact not in HOOKS.warned:
        HOOKS.warned.add(fact)
        print_warning(str(OperatingError("RECORD-19", fact, next_step)))
