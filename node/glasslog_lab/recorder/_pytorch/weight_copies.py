"""Find the copies that a training script keeps of a PyTorch model's weights, which may become moving averages (C19).

Scripts update such a copy with plain tensor arithmetic, which calls no hook. So copies are found by their structure.
"""

from __future__ import annotations

import gc
import sys
import weakref
from collections import OrderedDict
from collections.abc import Collection, Iterator, Mapping, Sequence
from importlib import import_module
from itertools import compress
from typing import Any

_CONTAINERS = frozenset[type]({dict, OrderedDict, list})
_CHECKPOINTED = "_checkpoint_wrapped_module."  # a wrapper that ``state_dict`` leaves out of names
_OWN_REFERENCES = 2  # the attribute of ``WeightCopy``, and the argument of ``getrefcount``


class WeightCopy:
    """A module, dictionary or list that has one tensor for each of a model's ``names``, in that order."""

    def __init__(self, holder: Any, names: Sequence[str]) -> None:
        self.names = names
        self.kind: type = holder.__class__
        self._module = None if self.kind in _CONTAINERS else weakref.ref(holder)
        self._container = holder if self._module is None else None  # containers allow no weak reference

    @property
    def is_abandoned(self) -> bool:
        """Whether the script no longer refers to the copy."""
        if self._module is not None:
            return self._module() is None
        return sys.getrefcount(self._container) <= _OWN_REFERENCES

    def read(self) -> dict[str, Any]:
        """Return the copy's tensors under the model's names; empty if it was freed or has other tensors now."""
        holder: Any = self._container if self._module is None else self._module()
        if holder is None:
            return {}
        if self._module is not None:
            holder = _list_own_tensors(holder)
        if self.kind is list:
            values: list[Any] = [*holder]
        else:
            is_named = all(name in holder for name in self.names)
            values = [holder[name] for name in self.names] if is_named else list(holder.values())
        if len(values) != len(self.names) or not all(map(_is_tensor, values)):
            return {}
        return {name: value.detach() for name, value in zip(self.names, values, strict=True)}


def find_copies(model: Any, state: Mapping[str, Any], trained: Collection[int]) -> Iterator[WeightCopy]:
    """Yield the copies of a model in this process, modules first. ``trained`` has the ids of its trained parameters.

    A copy has tensors of the right shapes in memory of its own. Their values are not compared.
    """
    orders = _list_orders(model, state, trained)
    seen = {locate(value) for value in state.values()}
    for holder in _list_holders(model, {len(names) for names in orders}):
        for names in orders:
            copy = WeightCopy(holder, names)
            tensors = copy.read()
            if tensors and all(_is_copy(value, state[name]) for name, value in tensors.items()):
                places = {locate(value) for name, value in tensors.items() if id(state[name]) in trained}
                if seen.isdisjoint(places):  # otherwise it is a view of the model or of an earlier copy
                    seen |= places
                    yield copy
                break


def locate(tensor: Any) -> object:
    """Return a value that is equal for two tensors that begin at the same address."""
    return (tensor.device, tensor.data_ptr()) if tensor.numel() else object()


def _list_holders(model: Any, sizes: Collection[int]) -> list[Any]:
    """Return the other modules of the model's class, and then the containers of these sizes that hold tensors."""
    kinds, objects = _CONTAINERS | {model.__class__}, gc.get_objects()
    holders = list(compress(objects, map(kinds.__contains__, map(type, objects))))
    modules = [holder for holder in holders if type(holder) not in _CONTAINERS and holder is not model]
    sized = (holder for holder in holders if type(holder) in _CONTAINERS and len(holder) in sizes)
    return [*modules, *(holder for holder in sized if _is_tensor(_find_first(holder)))]


def _list_own_tensors(module: Any) -> dict[str, Any]:
    """Return a module's parameters and persistent buffers, in the order of ``state_dict``.

    That method itself must not be called on a module that the script did not offer: its hooks may gather shards, and
    would wait forever for the other ranks.
    """
    tensors = dict[str, Any]()
    for prefix, child in module.named_modules(remove_duplicate=False):
        own: dict[str, Any] = child.__dict__
        for name, value in (*own["_parameters"].items(), *own["_buffers"].items()):
            if value is not None and name not in own["_non_persistent_buffers_set"]:
                tensors[f"{prefix}.{name}".replace(_CHECKPOINTED, "").removeprefix(".")] = value
    return tensors


def _is_tensor(value: object) -> bool:
    return issubclass(type(value), import_module("torch").Tensor)  # isinstance runs the code of lazy proxies


def _find_first(container: Any) -> object:
    values: list[object] = list(container.values()) if hasattr(container, "values") else container[:1]
    return values[0] if values else None


def _is_copy(value: Any, original: Any) -> bool:
    is_plain = type(value) is import_module("torch").Tensor and not value.is_meta and not value.is_sparse
    return is_plain and value.shape == original.shape and value.is_floating_point() == original.is_floating_point()


def _list_orders(model: Any, state: Mapping[str, Any], trained: Collection[int]) -> list[tuple[str, ...]]:
    """Return the lists of tensors that scripts copy: the state, its floats, the parameters, the trained ones."""
    parameters = {name: value for name, value in model.named_parameters() if name in state}
    orders = (
        tuple(state),
        tuple(name for name, value in state.items() if value.is_floating_point()),
        tuple(parameters),
        tuple(name for name, value in parameters.items() if value.requires_grad),
        tuple(name for name, value in parameters.items() if id(value) in trained),
    )
    return [names for names in dict.fromkeys(orders) if names]
