"""Recognise DeepSpeed's engines and optimizers (specs/protocol/custody.md, C8 and C9).

DeepSpeed wraps the script's optimizer, and replaces its parameters by flat *master weights*: this rank's partition of
each parameter group, usually in float32. The wrapper's ``step`` updates these, and then writes the result back to the
model on every rank. So the wrapper's step is the model's update, and the steps of the wrapped optimizer are not.

DeepSpeed is never imported here. Only the modules that the script has imported are used.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from types import FrameType
from typing import Any

ENGINES = ("DeepSpeedEngine", "PipelineEngine", "DeepSpeedHybridEngine")
_MODEL_GROUPS = ("bit16_groups", "bf16_groups", "fp16_groups")  # each kind of wrapper has one of these


def _find_wrapper_base() -> type | None:
    return getattr(sys.modules.get("deepspeed.runtime.base_optimizer"), "DeepSpeedOptimizer", None)


def is_imported() -> bool:
    """Return whether the script has imported DeepSpeed's engine."""
    return "deepspeed.runtime.engine" in sys.modules


def list_wrapper_types() -> list[type]:
    """Return the classes of DeepSpeed's optimizer wrappers that have been imported so far."""
    base = _find_wrapper_base()
    found = list[type]() if base is None else [base]
    for kind in found:  # the list grows, so that subclasses of subclasses are found too
        found.extend(type.__subclasses__(kind))
    return found


def is_wrapper(optimizer: Any) -> bool:
    """Return whether ``optimizer`` is one of DeepSpeed's wrappers."""
    base = _find_wrapper_base()
    return base is not None and isinstance(optimizer, base)


def is_setting_up(step: FrameType | None) -> bool:
    """Return whether a new wrapper takes the step in this stack frame, only to allocate the optimizer's state."""
    frame = step if is_imported() else None
    while frame is not None:
        if frame.f_code.co_name == "initialize_optimizer_states" and is_wrapper(frame.f_locals.get("self")):
            return True
        frame = frame.f_back
    return False


def list_model_parameters(wrapper: Any) -> list[Any]:
    """Return the model's parameters that a wrapper updates.

    Raises:
        TypeError: This version of DeepSpeed keeps them elsewhere.
    """
    for name in _MODEL_GROUPS:
        if (groups := getattr(wrapper, name, None)) is not None:
            return [parameter for group in groups for parameter in group]
    raise TypeError(f"DeepSpeed's {type(wrapper).__name__} does not reveal which parameters it updates")


def find_engine(model: Any, modules: Iterable[Any]) -> Any:
    """Return the engine among ``modules`` that trains ``model`` or a part of it, or None."""
    parts = {id(module) for module in model.modules()}
    for engine in modules:
        if type(engine).__name__ in ENGINES and any(id(child) in parts for child in engine.children()):
            return engine
    return None


def is_model_parallel(engine: Any) -> bool:
    """Return whether the engine's ranks hold different layers, experts or slices of the model."""
    if engine.seq_dp_world_size < engine.world_size or engine.mp_world_size > 1:
        return True
    expert_groups: dict[str, Any] = engine.expert_parallel_group or {}
    return any(group.size() > 1 for group in expert_groups.values())
