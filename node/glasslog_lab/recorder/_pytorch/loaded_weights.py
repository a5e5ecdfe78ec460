"""Notice whether a model starts from weights that the script loaded, or was initialised anew (C13).

A script may also load data or a teacher. So a few elements of each loaded matrix are compared with the trained model's.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import wraps
from importlib import import_module
from itertools import islice
from types import ModuleType
from typing import Any, cast

LOADERS = {  # by module: the function that loads weights, and the name of its first argument
    "torch": ("load", "f"),
    "safetensors.torch": ("load_file", "filename"),
    "torch.distributed.checkpoint": ("load", "state_dict"),
}
_ELEMENTS = 8
_VALUES_PER_LOAD = 512
_SAMPLES_MAX = 8_192  # the newest are kept, because a script may load any amount of data first
_NESTING_MAX = 4

Sample = tuple[float, ...]


class LoadedWeights:
    """Samples of the tensors that this process loaded before its first run began.

    ``on_file`` receives each file from which tensors were loaded.
    """

    def __init__(self, on_file: Callable[[str], None]) -> None:
        self._on_file = on_file
        self._sources = dict[Sample, str]()
        self._is_watching = True

    def watch(self, module: ModuleType) -> None:
        """Patch the function with which one of the modules in ``LOADERS`` loads weights."""
        function, argument = LOADERS[module.__name__]
        original = getattr(module, function)

        @wraps(original)
        def watched(*args: Any, **kwargs: Any) -> Any:
            loaded = original(*args, **kwargs)
            with suppress(Exception):  # the script gets its weights whatever happens here
                first = args[0] if args else kwargs[argument]
                if argument == "state_dict":  # a distributed checkpoint is loaded in place
                    self._note(first, kwargs.get("checkpoint_id"))
                else:
                    self._note(loaded, getattr(first, "name", None) if hasattr(first, "read") else first)
            return loaded

        watched.__module__ = module.__name__  # pickle finds it there, as for ``Pool.map(torch.load, files)``
        setattr(module, function, watched)
        if module.__name__ == "torch":
            self._watch_state_dicts(module.nn.Module)

    def stop(self) -> None:
        """Ignore further loads, so that a training loop that loads its batches is not slowed."""
        self._is_watching = False

    def find_source(self, parameters: Iterable[Any]) -> str | None:
        """Return the path from which these parameters were loaded; "" if it is unknown, None if they were not."""
        samples = map(_sample, parameters if self._sources else ())
        return next((self._sources[sample] for sample in samples if sample in self._sources), None)

    def _watch_state_dicts(self, owner: Any) -> None:
        """See weights that were read in another way, such as ``safe_open``, when they are put into a model."""
        original = owner.load_state_dict

        @wraps(original)
        def load_state_dict(module: Any, state_dict: Any, *args: Any, **kwargs: Any) -> Any:
            if not hasattr(state_dict, "_metadata"):  # otherwise it is another module's, or ``torch.load`` read it
                with suppress(Exception):
                    self._note(state_dict, None)
            return original(module, state_dict, *args, **kwargs)

        owner.load_state_dict = load_state_dict

    def _note(self, loaded: object, file: object) -> None:
        if not self._is_watching or import_module("torch").is_tensor(loaded):
            return
        is_path = isinstance(file, str | bytes | os.PathLike)
        path = os.path.abspath(os.fsdecode(cast("Any", file))) if is_path else ""  # noqa: PTH100  links are kept
        if path:
            self._on_file(path)
        for sample in filter(None, map(_sample, islice(_list_values(loaded, _NESTING_MAX), _VALUES_PER_LOAD))):
            self._sources[sample] = path or self._sources.get(sample, "")
            if len(self._sources) > _SAMPLES_MAX:
                del self._sources[next(iter(self._sources))]


def _list_values(loaded: object, depth: int) -> Iterator[object]:
    """Yield the values in a loaded object. Only the beginning of a sequence is read, because it may be a dataset."""
    if isinstance(loaded, import_module("torch").nn.Module):
        yield from cast("Any", loaded).parameters()
    elif depth and isinstance(loaded, Mapping | list | tuple):
        container = cast("Any", loaded)
        for value in container.values() if isinstance(loaded, Mapping) else container[:_ELEMENTS]:
            yield from _list_values(value, depth - 1)
    else:
        yield loaded


def _sample(value: Any) -> Sample | None:
    """Return a matrix's first elements, rounded so that a cast keeps them. None for a constant, or another value."""
    torch: Any = import_module("torch")
    if not torch.is_tensor(value) or not value.is_floating_point() or value.ndim < 2:
        return None
    with suppress(Exception), torch.no_grad():  # a tensor without data, or an empty shard
        local = value.to_local() if hasattr(value, "to_local") else value
        rows = local[: -(-_ELEMENTS // local[0].numel())]
        elements = tuple(rows.reshape(-1)[:_ELEMENTS].to(torch.bfloat16).tolist())
        return elements if len(set(elements)) > 1 else None
    return None
