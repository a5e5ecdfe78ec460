"""Notice which weights a script loads (specs/protocol/custody.md, C13).

A script may load its base, a teacher, a checkpoint or data. A few elements of each loaded matrix are kept, so that they
can be compared with the trained model's.
"""

from __future__ import annotations

import os
import re
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import wraps
from importlib import import_module
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Any, NamedTuple, cast

from glasslog_artifacts.model_layout import PROOF_NAME, is_component
from glasslog_lab.recorder.artifact_locations import locate_pretrained, read_last_write
from glasslog_lab.recorder.exit_report import note

LOADERS = {  # by module: the function that loads weights, and the name of its first argument
    "torch": ("load", "f"),
    "safetensors.torch": ("load_file", "filename"),
    "torch.distributed.checkpoint.state_dict_loader": ("load", "state_dict"),
}
PRETRAINED = {  # by module: the class with ``from_pretrained``. PEFT reads its adapters with the functions above.
    "transformers.modeling_utils": "PreTrainedModel",
    "diffusers.models.modeling_utils": "ModelMixin",
}
_ELEMENTS = 8
_VALUES_PER_LOAD = 4_096
_UNDECIDED_MAX = 64  # the newest are kept, because a script may load any amount of data first
_NESTING_MAX = 4
_STANDARD_NAME = re.compile(
    r"((diffusion_)?pytorch_|adapter_)?model(?P<shard>-\d+-of-\d+)?(\.\w+)?\.(safetensors|bin)",
)
_DESCRIPTIONS = "config.json", "adapter_config.json", PROOF_NAME
_FLOATS = "F64", "F32", "F16", "BF16"

Sample = tuple[float, ...]


class Matrix(NamedTuple):
    """A loaded matrix: its shape, and its first elements in bfloat16, without and with a cast to float16 before."""

    shape: tuple[int, ...]
    samples: frozenset[Sample]


@dataclass(eq=False)
class Source:
    """A place from which the script loaded tensors.

    Attributes:
        location: An absolute path or ``hf://ORG/NAME@COMMIT``; "" if it is unknown.
        path: Where its files are on this machine.
        written: When they were last written, as ``read_last_write`` returned it at the time of loading.
        is_model: Whether it is known to hold a model. Otherwise it may be data or an optimizer's state.
        is_whole: Whether it is a model's folder, which can be a base. A lone file is more often a checkpoint.
        modules: The models that ``from_pretrained`` made of it.
        loaded_at: The number of loads in this process, up to its latest.
    """

    location: str
    path: Path | None
    written: int | None = None
    matrices: set[Matrix] = field(default_factory=set[Matrix])
    is_model: bool = False
    is_whole: bool = False
    modules: list[weakref.ref[Any]] = field(default_factory=list["weakref.ref[Any]"])
    loaded_at: int = 0

    def list_samples(self) -> set[Sample]:
        """Return every sample that a copy of one of its matrices may have."""
        return {sample for matrix in self.matrices for sample in matrix.samples}


class LoadedWeights:
    """The sources of the tensors that this process has loaded, in the order of their first loads.

    ``on_file`` receives each file from which tensors were loaded before the first run began. ``count`` grows with every
    load that is noted.
    """

    def __init__(self, on_file: Callable[[str], None]) -> None:
        self.count = 0
        self._on_file = on_file
        self._sources = dict[str, Source]()
        self._is_training = False
        self._loading = threading.local()

    def watch(self, module: ModuleType) -> None:
        """Patch the function with which one of the modules in ``LOADERS`` loads weights."""
        function, argument = LOADERS[module.__name__]
        original = getattr(module, function)

        @wraps(original)
        def watched(*args: Any, **kwargs: Any) -> Any:
            loaded = original(*args, **kwargs)
            with suppress(Exception):  # the script gets its weights whatever happens here
                first = args[0] if args else kwargs[argument]
                self._note(loaded, getattr(first, "name", None) if hasattr(first, "read") else first)
            return loaded

        @wraps(original)
        def watched_in_place(*args: Any, **kwargs: Any) -> Any:
            """Watch the load of a distributed checkpoint. A ``Stateful`` in it calls ``load_state_dict`` meanwhile."""
            folder = kwargs.get("checkpoint_id") or getattr(kwargs.get("storage_reader"), "path", None)
            self._loading.distributed = [folder]
            try:
                loaded = original(*args, **kwargs)
            finally:
                self._loading.distributed = None
            with suppress(Exception):  # as above
                self._note(args[0] if args else kwargs[argument], folder)
            return loaded

        wrapper = watched_in_place if argument == "state_dict" else watched
        wrapper.__module__ = module.__name__  # pickle finds it there, as for ``Pool.map(torch.load, files)``
        setattr(module, function, wrapper)
        if module.__name__ == "torch":
            self._watch_state_dicts(module.nn.Module)

    def watch_pretrained(self, module: ModuleType) -> None:
        """Patch ``from_pretrained`` in one of the modules in ``PRETRAINED``."""
        owner = getattr(module, PRETRAINED[module.__name__])
        original = owner.from_pretrained.__func__

        @wraps(original)
        def from_pretrained(*args: Any, **kwargs: Any) -> Any:
            adapter = None
            with suppress(Exception):  # transformers removes it from the options
                adapter = kwargs["adapter_kwargs"]["_adapter_model_path"]
            was_inside, self._loading.is_inside = getattr(self._loading, "is_inside", False), True
            try:
                loaded = original(*args, **kwargs)
            finally:
                self._loading.is_inside = was_inside
            with suppress(Exception):  # the script gets its model whatever happens here
                given = args[1] if len(args) > 1 else kwargs["pretrained_model_name_or_path"]
                self._note_pretrained(loaded[0] if isinstance(loaded, tuple) else loaded, given, adapter, kwargs)
            return loaded

        owner.from_pretrained = classmethod(from_pretrained)

    def ignore_data(self) -> None:
        """Note only what is plainly a model from now on, so that a loop that loads its batches is not slowed."""
        self._is_training = True

    def list_sources(self) -> list[Source]:
        """Return the sources."""
        return list(self._sources.values())

    def _watch_state_dicts(self, owner: Any) -> None:
        """See weights that were read in another way, such as ``safe_open``, when they are put into a model."""
        original = owner.load_state_dict

        @wraps(original)
        def load_state_dict(module: Any, state_dict: Any, *args: Any, **kwargs: Any) -> Any:
            is_seen = hasattr(state_dict, "_metadata")  # it is another module's, or ``torch.load`` read it
            with suppress(Exception):
                if distributed := getattr(self._loading, "distributed", None):
                    self._note(state_dict, distributed[0])
                elif not is_seen and not self._is_training:
                    self._note(state_dict, None)
            return original(module, state_dict, *args, **kwargs)

        owner.load_state_dict = load_state_dict

    def _note_pretrained(self, model: Any, given: object, adapter: object, options: Mapping[str, Any]) -> None:
        """Note the model that was loaded from ``given``. An ``Auto`` class passes the location of an adapter apart."""
        if given is None:  # the script passed the tensors itself
            return
        # Given an adapter, transformers also loads its base, and reports that one.
        name = str(getattr(model.config, "name_or_path", None) or given)
        if name != str(given):
            adapter = given
        tensors = dict(model.named_parameters())
        adapted = {key: tensors.pop(key) for key in list(tensors) if adapter and "lora_" in key}
        for word, values in (name, tensors), (str(adapter), adapted):
            place = locate_pretrained(word, options if word == str(given) else {}) if values else None
            if place is not None:
                source = self._add(*place, sample_matrices(values.values()), is_model=True)
                source.is_whole = True
                source.modules.append(weakref.ref(model))

    def _note(self, loaded: object, file: object) -> None:
        torch: Any = import_module("torch")
        if torch.is_tensor(loaded):
            return
        is_path = isinstance(file, str | bytes | os.PathLike)
        name = os.path.abspath(os.fsdecode(cast("Any", file))) if is_path else ""  # noqa: PTH100  links are kept
        if name and not self._is_training:
            self._on_file(name)
        if getattr(self._loading, "is_inside", False):  # ``from_pretrained`` notes the whole model
            return
        limit = _ELEMENTS if self._is_training else _VALUES_PER_LOAD
        keys = (key for key, _ in islice(_list_values("", loaded, _NESTING_MAX), limit))
        is_model = any(key.endswith(".weight") for key in keys) or bool(_STANDARD_NAME.fullmatch(Path(name).name))
        is_model |= isinstance(loaded, torch.nn.Module)
        if self._is_training and not is_model:
            return
        values = islice(_list_values("", loaded, _NESTING_MAX), _VALUES_PER_LOAD)
        if matrices := sample_matrices(value for _, value in values):
            path = _find_model_path(Path(name)) if name else None
            source = self._add("" if path is None else str(path), path, matrices, is_model=is_model)
            is_flat = isinstance(loaded, Mapping) and all(map(torch.is_tensor, cast("Any", loaded).values()))
            source.is_whole |= is_flat and path is not None and str(path) != name

    def _add(self, location: str, path: Path | None, matrices: set[Matrix], *, is_model: bool) -> Source:
        if path is not None and location == str(path) and _is_released_component(path):
            location, path = str(path.parent), path.parent  # a release has one content root for all its components
        source = self._sources.setdefault(location, Source(location, path))
        self.count += 1
        source.loaded_at = self.count
        source.written = read_last_write(location)
        source.matrices |= matrices
        source.is_model |= is_model
        if is_model and location and not self._is_training:
            note("model", location)
        undecided = [known for known in self.list_sources() if not known.is_model]
        for known in undecided[:-_UNDECIDED_MAX]:
            del self._sources[known.location]
        return source


def _is_released_component(path: Path) -> bool:
    """Return whether a folder is a component of a diffusers pipeline that has a proof, such as its text encoder."""
    return is_component(path) and (path.parent / PROOF_NAME).is_file()


def _find_model_path(file: Path) -> Path:
    """Return the folder of a file that is a shard or has its model's description beside it; otherwise the file."""
    standard = _STANDARD_NAME.fullmatch(file.name)
    if standard is not None and (standard["shard"] or any((file.parent / name).exists() for name in _DESCRIPTIONS)):
        return file.parent.resolve()
    return file


def _list_values(key: str, loaded: object, depth: int) -> Iterator[tuple[str, object]]:
    """Yield a loaded object's values with their keys. Only a sequence's beginning is read: it may be a dataset."""
    container = cast("Any", loaded)
    if isinstance(loaded, import_module("torch").nn.Module):
        yield from container.named_parameters()
    elif depth and isinstance(loaded, Mapping):
        for name, value in container.items():
            yield from _list_values(str(name), value, depth - 1)
    elif depth and isinstance(loaded, list | tuple):
        for value in container[:_ELEMENTS]:
            yield from _list_values("", value, depth - 1)
    else:
        yield key, loaded


def sample_matrices(values: Iterable[Any]) -> set[Matrix]:
    """Return the samples of the matrices among these values."""
    torch: Any = import_module("torch")
    matrices = set[Matrix]()
    for value in values:
        if torch.is_tensor(value) and len(read_shape(value)) > 1 and (elements := _read_elements(value)) is not None:
            matrices.add(_make_matrix(read_shape(value), elements))
    return matrices


def sample_files(path: Path) -> set[Matrix]:
    """Return the samples of a stored model's matrices; none if it cannot be read."""
    from glasslog_artifacts.weights.readers.dtypes import BITS
    from glasslog_artifacts.weights.tensor_access import find_tensors

    torch: Any = import_module("torch")
    types = dict(zip(_FLOATS, (torch.float64, torch.float32, torch.float16, torch.bfloat16), strict=True))
    matrices = set[Matrix]()
    with suppress(Exception):  # the model is then not recognised
        for stored in find_tensors(path, follow=True).values():
            dtype = stored.placed.dtype
            shape = stored.placed.shape
            if dtype in types and len(shape) > 1 and all(shape):
                data = bytearray(next(stored.read_bytes())[: _ELEMENTS * BITS[dtype] // 8])
                if (elements := _read_elements(torch.frombuffer(data, dtype=types[dtype]))) is not None:
                    matrices.add(_make_matrix(shape, elements))
    return matrices


def sample_tensor(value: Any) -> Sample | None:
    """Return a tensor's first elements, rounded so that a cast keeps them; None if they identify nothing."""
    elements = _read_elements(value)
    return None if elements is None else _round(elements)


def read_shape(value: Any) -> tuple[int, ...]:
    """Return a tensor's shape, also if DeepSpeed has partitioned it."""
    return tuple(cast("Sequence[int]", getattr(value, "ds_shape", value.shape)))


def _make_matrix(shape: tuple[int, ...], elements: Any) -> Matrix:
    return Matrix(shape, frozenset([_round(elements), _round(elements.half())]))


def _round(elements: Any) -> Sample:
    return tuple(elements.bfloat16().tolist())


def _read_elements(value: Any) -> Any:
    """Return the first elements of this rank's part of a tensor; None for a constant or a quantized tensor."""
    if not value.is_floating_point() or getattr(value, "quant_state", None) is not None:
        return None
    with suppress(Exception):  # a tensor without data, or an empty shard
        local = getattr(value, "ds_tensor", getattr(value, "_local_tensor", value)).detach()
        rows = local[: -(-_ELEMENTS // local[0].numel())]
        elements = rows.reshape(-1)[:_ELEMENTS].cpu()
        return elements if len(set(_round(elements))) > 1 else None
    return None
