"""Interpret a PyTorch pickle's tensor rebuild calls: each tensor's storage, offset, shape and strides.

Sources: the ``_rebuild_*`` functions in ``torch._utils`` of PyTorch 1.0 to 2.13, and ``torch.serialization``.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from glasslog_artifacts.weights.readers.dtypes import BITS, LATER_TORCH_BITS, TORCH_DTYPES, TORCH_STORAGES
from glasslog_artifacts.weights.readers.safe_pickle import Global, PersistentId, PickledCall, is_tuple
from glasslog_artifacts.weights.readers.tensor_layout import AbsentWeightsError, Container, check_shape
from glasslog_artifacts.weights.readers.value_types import is_list
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

PICKLED_DTYPES = TORCH_DTYPES | {dtype.lower(): dtype for dtype in LATER_TORCH_BITS}
_BAD = "WEIGHTS-33"
_UNSUPPORTED = "WEIGHTS-16"
_PLAIN = ("_rebuild_tensor", "_rebuild_tensor_v2", "_rebuild_tensor_v3")  # the last has an explicit dtype
_WRAPPED = ("_rebuild_parameter", "_rebuild_parameter_with_state")


@dataclass(frozen=True, slots=True)
class Storage:
    """A PyTorch storage: ``key`` names it in its file; ``first`` and ``count`` are in elements of ``dtype``.

    ``dtype`` is None for an untyped storage of bytes.
    """

    key: str
    dtype: str | None
    first: int
    count: int


@dataclass(frozen=True, slots=True)
class TensorValue:
    """A tensor as a view of a storage; ``offset`` and ``strides`` are in elements."""

    dtype: str
    storage: Storage
    offset: int
    shape: tuple[int, ...]
    strides: tuple[int, ...]


def read_tensor(value: PickledCall) -> TensorValue | None:
    """Return the tensor that a pickled call would build; None if it would build something else.

    Raises:
        OperatingError: WEIGHTS-33 an inconsistent description, WEIGHTS-16 a tensor that is not dense.
    """
    for _ in range(8):  # wrappers, such as a parameter of a tensor subclass, nest only a few deep
        maker = value.maker
        if not isinstance(maker, Global):
            return None
        _check_present(value, maker)
        inner = _unwrap(value, maker)
        if inner is None:
            break
        value = inner
    maker = value.maker
    if not isinstance(maker, Global) or not maker.module.startswith("torch") or not maker.name.startswith("_rebuild_"):
        return None
    if maker.name not in _PLAIN or maker.module != "torch._utils":
        made_by = quote(f"{maker.module}.{maker.name}")
        refuse(_UNSUPPORTED, f"holds a tensor of {made_by}, which is not a dense tensor")
    return _read(value.args, is_typed=maker.name == _PLAIN[-1])


def unpack_type(dtype: str, shape: tuple[int, ...]) -> tuple[str, tuple[int, ...]]:
    """Return a tensor's dtype and shape as safetensors has them: PyTorch counts two 4-bit floats as one element."""
    if dtype != "FLOAT4_E2M1FN_X2":
        return dtype, shape
    *outer, pairs = shape or (1,)
    return "F4", (*outer, 2 * pairs)


def refuse_later_dtypes(container: Container) -> None:
    """Raise OperatingError WEIGHTS-16 if a PyTorch file has a dtype that reading version 2 does not know."""
    for tensor in container.tensors:
        if tensor.dtype == "F4" or tensor.dtype in LATER_TORCH_BITS:
            refuse(_UNSUPPORTED, f"the tensor {quote(tensor.name)} has a dtype that needs reading version 3")


def _check_present(value: PickledCall, maker: Global) -> None:
    if maker.name == "_rebuild_meta_tensor_no_storage":
        raise AbsentWeightsError(_UNSUPPORTED, "holds tensors on the meta device, which have no values")
    args = list(value.args) if maker.name == "_rebuild_from_type_v2" and is_tuple(value.args) else []
    kind = args[1] if len(args) > 1 else None
    if isinstance(kind, Global) and kind.name in ("DTensor", "ShardedTensor"):
        step = "save with torch.distributed.checkpoint, or gather the full state dict"
        raise AbsentWeightsError(_UNSUPPORTED, f"holds one rank's shards ({kind.name}); {step}")


def read_storage(pid: Any) -> Storage:  # noqa: ANN401 - an untrusted value
    """Return the storage that a persistent ID names; raises OperatingError WEIGHTS-33 for any other ID."""
    match pid:
        case ("storage", Global(name=str(kind)), str(key), _, int(count), *rest) if count >= 0:
            return _narrow(Storage(key, _storage_dtype(kind), 0, count), rest)
        case _:
            raise OperatingError(_BAD, "a persistent id in the pickle does not refer to a tensor storage")


def _narrow(storage: Storage, rest: list[Any]) -> Storage:
    """Apply a legacy-format storage view, which has its own key, offset and size."""
    match rest:
        case [] | [None]:
            return storage
        case [(_, int(first), int(count))] if first >= 0 and count >= 0 and first + count <= storage.count:
            return Storage(storage.key, storage.dtype, first, count)
        case _:
            raise OperatingError(_BAD, f"the view of storage {quote(storage.key)} extends outside that storage")


def _storage_dtype(kind: str) -> str | None:
    if kind == "UntypedStorage":
        return None
    if kind not in TORCH_STORAGES:
        refuse(_UNSUPPORTED, f"has a storage of the unknown kind {quote(kind)}")
    return TORCH_STORAGES[kind]


def _unwrap(value: PickledCall, maker: Global) -> PickledCall | None:
    args = value.args
    if not is_tuple(args) or not args:
        return None
    parts = args
    if (maker.module == "torch._utils" and maker.name in _WRAPPED) or (
        maker.module == "torch.nn.parameter" and maker.name in ("Parameter", "Buffer")
    ):
        return parts[0] if isinstance(parts[0], PickledCall) else None
    if maker.module in ("torch._tensor", "torch._utils") and maker.name == "_rebuild_from_type_v2" and len(parts) > 2:
        return PickledCall(parts[0], parts[2])
    return None


def _read(args: Any, *, is_typed: bool) -> TensorValue:  # noqa: ANN401 - an untrusted value
    match args if is_tuple(args) else ():
        case (PersistentId(pid=pid), int(offset), shape, strides, *rest):
            storage, more = read_storage(pid), rest[2:]  # skip requires_grad and the hooks
        case _:
            raise OperatingError(_BAD, "a tensor is not described by storage, offset, size and stride")
    dtype, room = storage.dtype, storage.count
    if is_typed:
        match more:
            case [Global(module="torch", name=str(kind)), *more] if kind in PICKLED_DTYPES:
                if dtype is not None:
                    refuse(_BAD, "a tensor declares a dtype although its storage already has one")
                dtype = PICKLED_DTYPES[kind]
                room //= BITS[dtype] // 8
            case _:
                refuse(_UNSUPPORTED, "holds a tensor of an unknown dtype")
    if dtype is None:
        refuse(_BAD, "a tensor on an untyped storage states no type")
    if more and more[0] not in (None, {}):
        refuse(
            _UNSUPPORTED, "holds a tensor marked as conjugate or negative, so its stored elements are not its values"
        )
    return _check(TensorValue(dtype, storage, offset, read_sizes(shape), read_sizes(strides)), room)


def read_sizes(value: Any) -> tuple[int, ...]:  # noqa: ANN401 - an untrusted value
    """Return a pickled shape, offset or stride; raises OperatingError WEIGHTS-33."""
    if isinstance(value, PickledCall) and value.is_a("torch", "Size") and is_tuple(value.args) and value.args:
        return read_sizes(value.args[0])
    if is_list(value):
        return read_sizes(tuple(value))
    if not is_tuple(value) or not all(type(side) is int and side >= 0 for side in value):
        refuse(_BAD, "a size or stride is not a list of whole numbers")
    return value


def _check(tensor: TensorValue, room: int) -> TensorValue:
    """Refuse a tensor that reaches beyond the ``room`` elements of its storage."""
    count = check_shape("of a storage", tensor.shape, _BAD)
    if len(tensor.shape) != len(tensor.strides) or tensor.offset < 0:
        refuse(_BAD, "a tensor has different numbers of sizes and strides, or a negative offset")
    last = tensor.offset + sum((side - 1) * step for side, step in zip(tensor.shape, tensor.strides, strict=True))
    if count and last >= room:
        refuse(_BAD, f"a tensor reaches element {min(last, 1 << 64)}, but its storage has only {room}")
    return tensor
