"""Read the state of a model that bitsandbytes has quantized (specs/protocol/custody.md, C2).

Its scales are neither parameters nor buffers. ``state_dict`` builds some of their tensors anew in each call, and waits
for the device once per layer to do so. So the recorder keeps that state until its sources change.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

_REPACKED = "packing_format_for_cpu"


def is_quantized(module: Any) -> bool:
    """Return whether a module is one of bitsandbytes, which may hold quantization state."""
    return any(kind.__module__.startswith("bitsandbytes.") for kind in type(module).__mro__)


def list_sources(module: Any) -> Iterator[Any]:
    """Yield the tensors from which ``state_dict`` builds the quantization state of a quantized module."""
    state = _find_4_bit_state(module)
    while state is not None:
        attributes: dict[str, Any] = state.__dict__
        yield from (value for value in attributes.values() if hasattr(value, "data_ptr"))
        state = getattr(state, "state2", None)  # with double quantization, the scales are quantized too
    # The first forward pass moves the scales of 8-bit weights from the weight to the module's ``state``.
    for holder in (getattr(module, "weight", None), getattr(module, "state", None)):
        if (scales := getattr(holder, "SCB", None)) is not None:
            yield scales


@contextmanager
def keep_packing(modules: Iterable[Any]) -> Generator[None]:
    """Keep ``state_dict`` from changing the weights of these quantized modules.

    On some CPUs, an evaluation repacks 4-bit weights. ``state_dict`` would undo that with a loss of precision, so the
    training would then differ from one without the recorder.
    """
    repacked = [state for state in map(_find_4_bit_state, modules) if getattr(state, _REPACKED, False)]
    for state in repacked:
        setattr(state, _REPACKED, False)
    try:
        yield
    finally:
        for state in repacked:
            setattr(state, _REPACKED, True)


def _find_4_bit_state(module: Any) -> Any:
    # A parametrization, as for the experts of a mixture, has the state itself.
    state = getattr(getattr(module, "weight", None), "quant_state", None)
    return getattr(module, "quant_state", None) if state is None else state
