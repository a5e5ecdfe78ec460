"""Record JAX training by wrapping an Optax optimizer (specs/protocol/custody.md, C9)."""

from __future__ import annotations

from collections.abc import Iterator
from importlib import import_module
from typing import Any

from glasslog_lab.recorder._recording import Recorder
from glasslog_lab.recorder.digests import Memory

_DTYPES = {"f": "F", "i": "I", "u": "U", "b": "BOOL", "c": "C"}


def list_arrays(tree: Any) -> Iterator[Memory]:
    """Yield each array of the pytree ``tree`` as a ``Memory``, named by its dotted path."""
    jax: Any = import_module("jax")
    np: Any = import_module("numpy")

    for path, leaf in jax.tree_util.tree_flatten_with_path(tree)[0]:
        array = np.ascontiguousarray(leaf)
        name = jax.tree_util.keystr(path, simple=True, separator=".")
        if array.dtype.name == "bfloat16":
            dtype = "BF16"
        else:
            dtype = "BOOL" if array.dtype.kind == "b" else f"{_DTYPES[array.dtype.kind]}{8 * array.dtype.itemsize}"
        shape = tuple(np.shape(leaf))
        yield Memory(name, dtype, shape, memoryview(array.reshape(-1).view(np.uint8)))


def wrap(optimizer: Any, recorder: Recorder) -> Any:
    """Wrap an Optax optimizer so that each update is recorded, also under ``jit``.

    Args:
        optimizer: An Optax ``GradientTransformation``.
        recorder: A recorder that has not begun. Close it after training. With a ``budget``, it keeps the last
            parameters until the next update.

    Returns:
        An equivalent transformation. Call its ``init``, which begins the run, outside ``jit``. Its ``update`` requires
            ``params``, and records ``optax.apply_updates(params, updates)``.
    """
    optax: Any = import_module("optax")
    io_callback: Any = import_module("jax.experimental").io_callback

    def init(params: Any) -> Any:
        recorder.begin(list(list_arrays(params)))
        return optimizer.init(params)

    def record(params: Any) -> None:
        try:
            recorder.step(list_arrays(params))  # read only if the budget allows
        except Exception as error:  # noqa: BLE001  a fault of ours never reaches a training
            recorder.fault(error)

    def update(updates: Any, state: Any, params: Any = None, **extra: Any) -> Any:
        changed, after = optimizer.update(updates, state, params, **extra)
        io_callback(record, None, optax.apply_updates(params, changed), ordered=True)
        return changed, after

    return optax.GradientTransformationExtraArgs(init, update)
