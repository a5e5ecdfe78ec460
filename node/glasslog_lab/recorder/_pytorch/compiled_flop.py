"""Count the FLOP of a backward pass that ``torch.compile`` generated, which is one node of the autograd graph.

The node keeps the generated source, which is a list of calls to ``torch.ops``, but not their shapes. So that source is
run against a stand-in for ``torch``, on meta tensors, which have shapes and no values.
"""

from __future__ import annotations

import math
from contextlib import suppress
from importlib import import_module
from typing import Any

from glasslog_lab.recorder._pytorch.flop_formulas import count_attention, count_convolution, count_product

_PRODUCTS = ("mm", "bmm", "addmm", "baddbmm")


class _Unknown:
    """A value whose shape cannot be inferred, as are all its parts."""

    def __getitem__(self, _: object) -> _Unknown:
        return self

    def __getattr__(self, _: str) -> _Unknown:
        return self


_UNKNOWN = _Unknown()


class _StandIn:
    """``torch``, or the name at ``path`` inside it. A call appends its FLOP to ``counts``."""

    def __init__(self, counts: list[int], path: tuple[str, ...] = ()) -> None:
        self._counts = counts
        self._path = path

    def __getattr__(self, name: str) -> Any:
        torch: Any = import_module("torch")
        constant = None if self._path else vars(torch).get(name)
        if isinstance(constant, torch.dtype | torch.layout | torch.memory_format):
            return constant
        return _StandIn(self._counts, (*self._path, name))

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        match self._path:
            case ("ops", "aten" | "prims" as namespace, name, overload):
                with suppress(Exception):  # an operand is unknown, or the result's shape depends on values
                    result = _evaluate(namespace, name, overload, args, kwargs)
                    self._counts.append(_count_operation(name, args, result))
                    return result
            case ("ops", "_c10d_functional", "all_reduce" | "all_reduce_" | "wait_tensor", _):
                return args[0]
        return _UNKNOWN  # collectives and custom kernels are never called


def count_compiled(node: Any) -> int:
    """Return the FLOP of those operations of a compiled backward pass whose shapes can be inferred."""
    counts = list[int]()
    names: dict[str, Any] = {"torch": _StandIn(counts), "device": _ignore_device, "inf": math.inf, "nan": math.nan}
    with suppress(Exception):  # PyTorch does not promise these attributes, and the count is a lower bound anyway
        exec(_read_source(node), names)  # noqa: S102  PyTorch generated it in this process, or trusts it from its cache
        names["forward"](_UNKNOWN, *_list_arguments(node))
    return sum(counts)


def _read_source(node: Any) -> str:
    kept = node._forward_cls._lazy_backward_info  # noqa: SLF001  it has no public name
    if hasattr(kept, "bw_module"):
        return str(kept.bw_module.code)
    # It came from the compiler's cache. Restoring the module would run its constant operations on real devices.
    return str(kept.bw_module_fn.__self__.args[0]["_code"])


def _ignore_device(*_: object, **__: object) -> Any:
    return import_module("torch").device("meta")


def _list_arguments(node: Any) -> list[Any]:
    """Return the sizes, the saved tensors and the output gradients, in the order in which the graph takes them."""
    torch: Any = import_module("torch")
    saved = list[Any]()
    for each in node._raw_saved_tensors:  # noqa: SLF001  the public ones are unpacked, which may recompute them
        is_plain = each.unpack_hook is None and each.data is not None
        saved.append(torch.empty(each.data.shape, dtype=each.data.dtype, device="meta") if is_plain else _UNKNOWN)
    outputs = node._input_metadata  # noqa: SLF001  it has no public name
    gradients = [torch.empty(each.shape, dtype=each.dtype, device="meta") for each in outputs if _has_gradient(each)]
    return [*node.symints, *saved, *gradients]


def _has_gradient(output: Any) -> bool:
    try:
        return list(output.shape) != [0] and output.dtype.is_floating_point
    except RuntimeError:
        return False


def _evaluate(namespace: str, name: str, overload: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Return a built-in operation's result as a meta tensor."""
    torch: Any = import_module("torch")
    leaves = import_module("torch.utils._pytree").tree_leaves((args, kwargs))
    if any(isinstance(value, _Unknown | _StandIn) for value in leaves):
        raise ValueError("an operand is unknown")
    if (name, overload) == ("view", "default"):  # the strides are not those of the real tensors
        name = "reshape"
    operation = getattr(getattr(getattr(torch.ops, namespace), name), overload)
    parameters = operation._schema.arguments  # noqa: SLF001  it has no public name
    if any(each.name == "device" and each.kwarg_only for each in parameters):
        kwargs["device"] = torch.device("meta")
    elif not any(isinstance(value, torch.Tensor | torch.device) for value in leaves):
        raise ValueError("nothing keeps the operation on the meta device")
    return operation(*args, **kwargs)


def _count_operation(name: str, args: tuple[Any, ...], result: Any) -> int:
    if name in _PRODUCTS:
        return count_product(result.shape, args[-1].shape[-2])
    if name == "convolution_backward":
        gradient, image, kernel, _, _, _, _, is_transposed, _, _, wanted = args
        positions = image if is_transposed else gradient
        return count_convolution(positions.shape, kernel.shape) * sum(wanted[:2])
    if name.startswith("_scaled_dot_product") and name.endswith("_backward"):
        _, query, key, value, *_ = args
        return 2 * count_attention(query.shape, key.shape, value.shape)
    return 0
