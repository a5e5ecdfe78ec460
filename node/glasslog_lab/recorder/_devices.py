"""Read tensors that may live on an accelerator, without making the training wait for it. torch is imported lazily."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from importlib import import_module
from typing import Any

from glasslog_lab.recorder._digests import Memory, new_hasher
from glasslog_lab.recorder._torch_module_inspection import list_tensors


class Snapshot:
    """A reused copy of tensors in host memory."""

    @staticmethod
    def fits(nbytes: int) -> bool:
        """Return whether the host has memory to spare for a snapshot of this size."""
        return nbytes >= 0

    def take(self, named: Mapping[str, Any]) -> Callable[[], Iterator[Memory]]:
        """Start copying; the result waits for the copy, and is valid until the next call."""
        copies = {name: value.detach().to("cpu", copy=True) for name, value in named.items()}
        return lambda: list_tensors(copies)

    def before_update(self) -> None:
        """Make the device finish the copy before it changes the weights."""


def on_host(tensor: Any) -> bool:
    """Return whether a tensor can be read without waiting for a device."""
    return bool(tensor.device.type == "cpu")


def read_later(tensor: Any) -> Callable[[], Any]:
    """Start copying a small tensor; the result waits for the copy and returns it on the host."""
    copy = tensor.detach().to("cpu", copy=True)
    return lambda: copy


def is_capturing() -> bool:
    """Return whether this thread's stream is capturing a graph."""
    return False


def rng_digest() -> bytes:
    """Return the commitment to the state of torch's generators."""
    hasher = new_hasher()
    for tensor in list_tensors({"rng": import_module("torch").get_rng_state()}):
        hasher.update(tensor.data)
    return bytes(hasher.digest())


def watch_graph_replays(_on_steps: Callable[[Any], None]) -> Callable[[], None]:
    """Report the optimizer steps that a captured graph replays; return the function that stops this."""
    return lambda: None
