"""Inspect PyTorch modules: expose tensor memory, find an optimizer's model, detect sharded and tied weights.

torch is imported lazily.
"""

from __future__ import annotations

import ctypes
import gc
import sys
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from importlib import import_module
from itertools import compress
from typing import Any

from glasslog_artifacts.weights.readers.dtypes import TORCH_DTYPES
from glasslog_artifacts.weights.readers.torch_tensors import unpack_type
from glasslog_lab.recorder._pytorch import deepspeed
from glasslog_lab.recorder.digests import Memory, new_hasher

_CAST_ELEMENTS = 1 << 20  # cast at a time, so that a large tensor is never copied whole
_INSIDE = {
    **dict.fromkeys(("DistributedDataParallel", "DataParallel", *deepspeed.ENGINES), "module"),
    "OptimizedModule": "_orig_mod",
}
ZERO_3 = "sharded by DeepSpeed ZeRO 3"
MODEL_PARALLEL = "split by DeepSpeed's pipeline, tensor or expert parallelism"
NOT_GATHERED = "sharded over several processes, and not gathered"
PIPELINE = "split into pipeline stages"
INTERLEAVED = "split into several pipeline stages for each rank"
FSDP_1 = "sharded by FullyShardedDataParallel"
DATA_PARALLEL = FSDP_1, ZERO_3, NOT_GATHERED  # each rank runs the whole model, unless its graph shows otherwise
SAVED_ONLY = ZERO_3, NOT_GATHERED, PIPELINE  # if these cannot be hashed in memory, their saved checkpoints can
_STAGES = "torch.distributed.pipelining.stage"
_pipelines = weakref.WeakKeyDictionary[Any, str]()  # by model: how it is split into stages, or ""
_old = dict[str, Any]()
_model_parallel = weakref.WeakKeyDictionary[
    Any, bool
]()  # by model that DeepSpeed trains; its engine may be freed first
ESCAPES = str.maketrans({"%": "%25", "=": "%3D", ";": "%3B"})


def list_tensors(named: Mapping[str, Any], *, whole: bool = False) -> Iterator[Memory]:
    """Yield PyTorch tensors as ``Memory``, copying only those that are not contiguous on the CPU.

    Args:
        named: Tensors by name, such as a ``state_dict``.
        whole: Gather each sharded tensor instead of yielding the local shard. Every rank must then make this call.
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
            stored_type, shape = unpack_type(TORCH_DTYPES.get(dtype, dtype.upper()), tuple(tensor.shape))
            yield Memory(name, stored_type, shape, memory)


def _memory(tensor: Any, size: int) -> memoryview:
    place = tensor.data_ptr()
    if not place:  # a fake tensor of a compiler or tracer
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


def skip_in_compiler(hook: Callable[..., None]) -> Callable[..., None]:
    """Wrap a hook so that it does nothing while ``torch.compile`` traces the model."""
    torch: Any = import_module("torch")
    is_compiling = torch.compiler.is_compiling

    def run(*called: Any) -> None:
        if not is_compiling():
            hook(*called)

    return run


def outside_compiler(hook: Callable[..., None]) -> Callable[..., None]:
    """Wrap a hook so that it always runs, and ``torch.compile`` never traces it. This ends the graph at its call."""
    torch = import_module("torch")
    disable: Callable[[Callable[..., None]], Callable[..., None]] = torch._disable_dynamo  # noqa: SLF001  the public one imports the compiler at once

    def run(*called: Any) -> None:  # torch keeps its wrapper on this object, which a bound method does not allow
        hook(*called)

    return disable(run)


def unwrap(model: Any) -> Any:
    """Return ``model`` without its ``DistributedDataParallel``, ``DataParallel``, DeepSpeed and compiler wrappers.

    The wrappers prefix tensor names with ``module.`` or ``_orig_mod.``, which checkpoints do not have.
    """
    while (inside := _INSIDE.get(type(model).__name__)) and hasattr(model, inside):
        model = getattr(model, inside)
    return model


def name_model(model: Any) -> str:
    """Return a model's class name. A loss module that wraps a model, as in sentence-transformers, is skipped."""
    parameters = set(map(id, model.parameters()))
    while type(model).__name__.endswith("Loss"):
        inner = next((child for child in model.children() if set(map(id, child.parameters())) == parameters), None)
        if inner is None:
            break
        model = unwrap(inner)
    return type(model).__name__


def find_models(values: Iterable[Any]) -> list[Any]:
    """Return top-level modules that together own these parameters, chosen greedily by how many each owns."""
    left = {id(value) for value in values}
    modules = list_modules()
    inner = {id(child) for module in modules for child in module.children()}
    outermost = [
        (module, {id(value) for value in module.parameters()}) for module in modules if id(module) not in inner
    ]
    found = list[Any]()
    while left and outermost:
        model, owned = max(outermost, key=lambda pair: (len(pair[1] & left), -len(pair[1])))
        if not owned & left:
            break
        found.append(unwrap(model))
        left -= owned
    return found


def list_parameters(optimizer: Any) -> list[Any]:
    """Return the parameters that an optimizer updates. Under DeepSpeed, these are the model's and not their copies."""
    if deepspeed.is_wrapper(optimizer):
        return deepspeed.list_model_parameters(optimizer)
    return [parameter for group in optimizer.param_groups for parameter in group["params"]]


def find_ids(optimizer: Any) -> set[int]:
    """Return the ids of the parameters that an optimizer updates."""
    return set(map(id, list_parameters(optimizer)))


def find_model(optimizer: Any) -> Any:
    """Return the module that ``optimizer`` trains, or None.

    This is the outermost module with exactly the optimizer's parameters, or else the smallest that has all of them.
    """
    trained = find_ids(optimizer)
    found = list[tuple[int, Any]]()
    for module in list_modules():
        owned = {id(value) for value in module.parameters()}
        if trained <= owned:
            found.append((-sum(1 for _ in module.modules()) if owned == trained else len(owned), module))
    return unwrap(min(found, key=lambda pair: pair[0])[1]) if found else None


def is_copied(model: Any) -> bool:
    """Return whether ``DistributedDataParallel`` or DeepSpeed keeps this model the same on every rank."""
    if (is_parallel := _is_model_parallel(model)) is not None:
        return not is_parallel
    wrappers = [module for module in list_modules() if type(module).__name__ == "DistributedDataParallel"]
    return any(module is model for wrapper in wrappers for module in wrapper.modules()) or any(
        wrapper is module for wrapper in wrappers for module in model.modules()
    )


def _is_model_parallel(model: Any) -> bool | None:
    """Return whether DeepSpeed gives the ranks different parts of this model; None if DeepSpeed does not train it."""
    if deepspeed.is_imported() and model not in _model_parallel:
        engine = deepspeed.find_engine(model, list_modules())
        if engine is not None:
            _model_parallel[model] = deepspeed.is_model_parallel(engine)
    return _model_parallel.get(model) if _model_parallel else None


def list_modules() -> list[Any]:
    """Return all live modules. The oldest GC generation is cached, because a hyperparameter sweep calls this often."""
    kinds = _list_subclasses(import_module("torch").nn.Module)
    found = _pick(gc.get_objects(0), kinds) + _pick(gc.get_objects(1), kinds)  # one list of both would contain itself
    collected = tuple(stats["collections"] for stats in gc.get_stats()[1:])  # only these promote objects to the oldest
    if _old.get("collected") != collected:
        _old["modules"] = weakref.WeakSet(_pick(gc.get_objects(2), kinds))
        _old["collected"] = collected
    return list({id(module): module for module in [*found, *_old["modules"]]}.values())


def find_instances(kind: type) -> list[Any]:
    """Return all live objects of a class or of its subclasses."""
    return _pick(gc.get_objects(), _list_subclasses(kind))


def _list_subclasses(base: type) -> set[type]:
    kinds = set[type]()
    waiting = [base]
    while waiting:
        kind = waiting.pop()
        if kind not in kinds:
            kinds.add(kind)
            waiting += type.__subclasses__(kind)
    return kinds


def _pick(objects: list[Any], kinds: set[type]) -> list[Any]:
    return list(compress(objects, map(kinds.__contains__, map(type, objects))))  # isinstance makes some proxies warn


def find_sharding(model: Any) -> str:
    """Describe how a model is sharded across processes; return "" if this process has all of it."""
    if pipeline := _find_pipeline(model):
        return pipeline
    if any(type(parameter).__name__ == "FullyShardedDataParallel" for parameter in model.modules()):
        return FSDP_1
    for module in model.parameters():
        if hasattr(module, "ds_tensor"):
            return ZERO_3
        if any(not place.is_replicate() for place in getattr(module, "placements", ())):
            return NOT_GATHERED
    return MODEL_PARALLEL if _is_model_parallel(model) else ""


def _find_pipeline(model: Any) -> str:
    """Describe the pipeline of ``torch.distributed.pipelining`` of which this process trains only some stages."""
    base = getattr(sys.modules.get(_STAGES), "_PipelineStageBase", None)
    if base is not None and model not in _pipelines:
        parts, _pipelines[model] = set(map(id, model.modules())), ""
        for stage in find_instances(base):
            if stage.group_size > 1 and not parts.isdisjoint(map(id, stage.submod.modules())):
                _pipelines[model] = INTERLEAVED if stage.num_stages > stage.group_size else PIPELINE
    return _pipelines.get(model, "") if _pipelines else ""


def find_ties(state: Mapping[str, Any]) -> dict[str, str]:
    """Return, for each tensor that is the same memory as an earlier one, the name of the first."""
    first, ties = dict[tuple[Any, ...], str](), dict[str, str]()
    for name, value in state.items():
        if value.numel():
            memory = id(value) if hasattr(value, "to_local") else value.data_ptr()  # a DTensor's address is 0
            place = value.device, memory, value.dtype, value.shape, value.stride()
            if first.setdefault(place, name) != name:
                ties[name] = first[place]
    return ties


def describe_tied(state: Mapping[str, Any]) -> str:
    """Return a model's tied tensors as ``first=second`` pairs separated by ``;``."""
    pairs = (f"{first.translate(ESCAPES)}={name.translate(ESCAPES)}" for name, first in find_ties(state).items())
    return ";".join(sorted(pairs))
