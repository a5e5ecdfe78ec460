"""What PyTorch holds: a module's tensors as memory, which module is the model, what is sharded or tied.

The module imports torch only where it is called.
"""

from __future__ import annotations

import ctypes
import gc
import sys
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from importlib import import_module
from typing import Any

from glasslog_lab.recorder.digests import Memory, new_hasher
from glasslog_lab.weights.readers.dtypes import TORCH_DTYPES

_CAST_ELEMENTS = 1 << 20  # cast at a time, so that a large tensor is never copied whole
_INSIDE = {"DistributedDataParallel": "module", "DataParallel": "module", "OptimizedModule": "_orig_mod"}
NOT_GATHERED = "sharded over several processes, and not gathered"
_old = dict[str, Any]()
ESCAPES = str.maketrans({"%": "%25", "=": "%3D", ";": "%3B"})


def list_tensors(named: Mapping[str, Any], *, whole: bool = False) -> Iterator[Memory]:
    """Yield tensors as memory: in place on a CPU where they are contiguous, else copied there.

    Of sharded ones that is this process's part, or with ``whole`` all, one after another: every rank has to ask then.
    """
    torch: Any = import_module("torch")

    with torch.no_grad():
        for name, value in named.items():
            tensor = value.detach()
            if hasattr(tensor, "to_local"):
                tensor = tensor.full_tensor() if whole else tensor.to_local()
            if tensor.device.type != "cpu":
                tensor = tensor.cpu()
            tensor = tensor.contiguous()
            dtype = str(tensor.dtype).partition(".")[2]
            size = tensor.numel() * tensor.element_size()
            memory = _memory(tensor, size) if size else memoryview(b"")
            yield Memory(name, TORCH_DTYPES.get(dtype, dtype.upper()), tuple(tensor.shape), memory)


def _memory(tensor: Any, size: int) -> memoryview:
    place = tensor.data_ptr()
    if not place:  # what compilers and tracers call a model with
        raise ValueError("a tensor without memory")
    array = (ctypes.c_uint8 * size).from_address(place)
    array.keeps = tensor  # type: ignore[attr-defined]  # the memory lives as long as the view of it
    return memoryview(array).cast("B")


def hash_as_bfloat16(tensor: Memory) -> bytes:
    """Return the digest of a float32 or float64 tensor after torch has cast it to bfloat16."""
    torch: Any = import_module("torch")

    hasher = new_hasher()
    if memoryview(tensor.data).nbytes:
        elements = torch.frombuffer(tensor.data, dtype=torch.float32 if tensor.dtype == "F32" else torch.float64)
        for part in elements.split(_CAST_ELEMENTS):
            hasher.update(_memory(part.to(torch.bfloat16), 2 * part.numel()))
    return bytes(hasher.digest())


def rng_digest() -> bytes:
    """Return the commitment to the state of torch's CPU generator."""
    torch: Any = import_module("torch")

    hasher = new_hasher()
    for one in list_tensors({"rng": torch.get_rng_state()}):
        hasher.update(one.data)
    return bytes(hasher.digest())


def skip_in_compiler(hook: Callable[..., None]) -> Callable[..., None]:
    """Return a hook that ``torch.compile`` finds empty: what it traces is no call."""
    torch: Any = import_module("torch")
    is_compiling = torch.compiler.is_compiling

    def run(*called: Any) -> None:
        if not is_compiling():
            hook(*called)

    return run


def unwrap(model: Any) -> Any:
    """Return the module inside ``DistributedDataParallel``, ``DataParallel`` and ``torch.compile``.

    Its names are those that its checkpoints have: what wraps it puts ``module.`` or ``_orig_mod.`` before each.
    """
    while (inside := _INSIDE.get(type(model).__name__)) and hasattr(model, inside):
        model = getattr(model, inside)
    return model


def find_models(values: Iterable[Any]) -> list[Any]:
    """Return the modules that hold any of these parameters and are in no other module, those with most of them first.

    What has a parameter that one before it holds too is left out: of two models that share a part, one is enough.
    """
    left = {id(one) for one in values}
    modules = _list_modules()
    inner = {id(child) for one in modules for child in one.children()}
    outermost = [(one, {id(value) for value in one.parameters()}) for one in modules if id(one) not in inner]
    found = list[Any]()
    while left and outermost:
        model, held = max(outermost, key=lambda pair: (len(pair[1] & left), -len(pair[1])))
        if not held & left:
            break
        found.append(unwrap(model))
        left -= held
    return found


def find_model(optimizer: Any) -> Any:
    """Return the module that an optimizer trains, or None.

    It is the outermost module with exactly the optimizer's parameters, or else the smallest that has all of them.
    """
    wanted = {id(value) for group in optimizer.param_groups for value in group["params"]}
    found = list[tuple[int, Any]]()
    for module in _list_modules():
        held = {id(value) for value in module.parameters()}
        if wanted <= held:
            found.append((-sum(1 for _ in module.modules()) if held == wanted else len(held), module))
    return unwrap(min(found, key=lambda pair: pair[0])[1]) if found else None


def is_copied(model: Any) -> bool:
    """Return whether ``DistributedDataParallel`` keeps this model the same on every rank."""
    wrappers = [one for one in _list_modules() if type(one).__name__ == "DistributedDataParallel"]
    return any(one is model for wrapper in wrappers for one in wrapper.modules()) or any(
        wrapper is one for wrapper in wrappers for one in model.modules()
    )


def _list_modules() -> list[Any]:
    """Return all modules there are. A sweep asks often: what the collector holds as old is looked through once."""
    torch: Any = import_module("torch")

    kinds, waiting = set[type](), [torch.nn.Module]
    while waiting:
        kind = waiting.pop()
        if kind not in kinds:
            kinds.add(kind)
            waiting += type.__subclasses__(kind)
    if sys.version_info >= (3, 14):  # whose collector has other generations
        return _pick(gc.get_objects(), kinds)
    found = _pick([*gc.get_objects(0), *gc.get_objects(1)], kinds)
    collected = tuple(one["collections"] for one in gc.get_stats()[1:])  # only these two make objects old
    if _old.get("collected") != collected:
        _old["modules"] = weakref.WeakSet(_pick(gc.get_objects(2), kinds))
        _old["collected"] = collected
    return list({id(one): one for one in [*found, *_old["modules"]]}.values())


def _pick(objects: list[Any], kinds: set[type]) -> list[Any]:
    return [one for one in objects if type(one) in kinds]  # isinstance asks proxies, and some warn when they are asked


def find_sharding(model: Any) -> str:
    """Return how a model is spread over processes, so that this one has it in part only; nothing where it has all."""
    if any(type(one).__name__ == "FullyShardedDataParallel" for one in model.modules()):
        return "sharded by FullyShardedDataParallel"
    for one in model.parameters():
        if hasattr(one, "ds_tensor"):
            return "sharded by DeepSpeed"
        if any(not place.is_replicate() for place in getattr(one, "placements", ())):
            return NOT_GATHERED
    return ""


def describe_tied(state: Mapping[str, Any]) -> str:
    """Return which tensors are one memory under several names: ``first=second`` with ``;`` between, or nothing."""
    first, pairs = dict[tuple[Any, ...], str](), list[str]()
    for name, value in state.items():
        if value.numel():
            memory = id(value) if hasattr(value, "to_local") else value.data_ptr()  # a DTensor's address is 0
            place = value.device, memory, value.dtype, tuple(value.shape), value.stride()
            kept = first.setdefault(place, name)
            if kept != name:
                pairs.append(f"{kept.translate(ESCAPES)}={name.translate(ESCAPES)}")
    return ";".join(sorted(pairs))
