"""Count the FLOP of a forward and backward pass from the shapes in its autograd graph (custody.md, C9).

As in PyTorch's FLOP counter, only matrix products, convolutions and attention count. That counter is not used on real
tensors, because a dispatch mode changes which kernels run, and makes ``torch.compile`` fall back to eager mode. Reading
the graph executes nothing.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any

from glasslog_lab.recorder._pytorch.compiled_flop import count_compiled
from glasslog_lab.recorder._pytorch.flop_formulas import Shape, count_attention, count_convolution, count_product

# Built-in operations that may be costly and have no formula here.
_COSTLY = re.compile(
    r"Conv|Attention|Rnn|Lstm|Gru|Fft|[CP]dist|EuclideanDist|Trilinear(?!3D)|Linalg(?!VectorNorm)|LinearBackward"
    r"|Mm[A-Z]|(Add|add)b?mm|MvBackward|Addmv|Matmul"
)
# Functions that frameworks define in Python, and that only move data or call hooks.
_FREE = re.compile(
    r"(_DDPSink|RegisterPostBackwardFunction|BackwardHookFunction|P(re|ost)BackwardFunction\w*|Broadcast|Scatter|Gather)"
    r"Backward"
)
_DISTRIBUTED_TENSOR = re.compile(r"(_FromTorchTensor|_ToTorchTensor|Redistribute)Backward")
_REENTRANT = "CheckpointFunctionBackward"
_COMPILED = "CompiledFunctionBackward"


@dataclass(slots=True)
class GraphCount:
    """The FLOP of a graph's operations.

    Attributes:
        is_partial: Whether some operation could not be counted.
        is_tensor_parallel: Whether ranks share its operations, whose shapes are then those of all ranks together.
        is_compiled: Whether a part of it is compiled, which is slower to count.
    """

    forward: int = 0
    backward: int = 0
    is_partial: bool = False
    is_tensor_parallel: bool = False
    is_compiled: bool = False


def count_graph(outputs: Iterable[Any]) -> GraphCount:
    """Count the operations that led to these tensors, and those that will compute their gradients."""
    count = GraphCount()
    for node in _walk(outputs):
        name = type(node).__name__
        if (formula := _FORMULAS.get(name)) is not None:
            try:
                forward, backward = formula(node)
            except AttributeError, LookupError, RuntimeError, ValueError:  # a shape is not available
                count.is_partial = True
                continue
            count.forward += forward
            count.backward += backward
        elif not hasattr(node, "_forward_cls"):
            count.is_partial |= _is_costly(name)
        elif name == _COMPILED:
            backward = count_compiled(node)
            count.backward += backward
            count.forward += backward // 2  # a product has at most two gradients
            count.is_partial = count.is_compiled = True
        elif _DISTRIBUTED_TENSOR.fullmatch(name):
            count.is_tensor_parallel = True
        elif name != _REENTRANT and not _FREE.fullmatch(name):  # a reentrant checkpoint makes a pass of its own
            count.is_partial = True
    return count


def _walk(outputs: Iterable[Any]) -> Iterator[Any]:
    waiting = [output.grad_fn for output in outputs if output.grad_fn is not None]
    seen = set(waiting)
    while waiting:
        node = waiting.pop()
        yield node
        for source, _ in node.next_functions:
            if source is not None and source not in seen:
                seen.add(source)
                waiting.append(source)


@cache
def _is_costly(name: str) -> bool:
    return _COSTLY.search(name) is not None


def _read_output(node: Any, number: int = 0) -> Shape:
    return tuple(node._input_metadata[number].shape)  # noqa: SLF001  the output's gradient is the node's input


def _read_operand(node: Any, position: int, name: str) -> Shape:
    """Return an operand's shape without unpacking it, which would repeat a checkpointed forward pass.

    Raises:
        AttributeError: The operand has no gradient, and was not saved as a tensor.
    """
    source, number = node.next_functions[position]
    if source is not None:
        return _read_output(source, number)
    saved = getattr(node, f"_raw_saved_{name}")
    if saved.unpack_hook is not None:
        raise AttributeError(name)
    return tuple(saved.data.shape)


def _count_gradients(node: Any, first: int) -> int:
    """Return how many of two adjacent operands get a gradient."""
    return sum(source is not None for source, _ in node.next_functions[first : first + 2])


def _count_product(node: Any) -> tuple[int, int]:
    edges = node.next_functions
    left, right = edges[-2:]  # a bias comes first
    if left[0] is not None:
        inner = _read_output(*left)[-1]
    elif right[0] is not None:
        inner = _read_output(*right)[-2]
    else:
        raise ValueError("only the bias has a gradient")
    forward = count_product(_read_output(node), inner)
    return forward, forward * _count_gradients(node, len(edges) - 2)


def _count_convolution(node: Any) -> tuple[int, int]:
    kernel = _read_operand(node, 1, "weight")
    is_transposed = node._saved_transposed  # noqa: SLF001  documented in PyTorch's autograd notes
    positions = _read_operand(node, 0, "input") if is_transposed else _read_output(node)
    forward = count_convolution(positions, kernel)
    return forward, forward * _count_gradients(node, 0)


def _count_attention(node: Any) -> tuple[int, int]:
    forward = count_attention(*(_read_operand(node, *each) for each in enumerate(("query", "key", "value"))))
    return forward, 2 * forward


_FORMULAS: dict[str, Callable[[Any], tuple[int, int]]] = {
    "MmBackward0": _count_product,
    "AddmmBackward0": _count_product,
    "BmmBackward0": _count_product,
    "BaddbmmBackward0": _count_product,
    "ConvolutionBackward0": _count_convolution,
    "ScaledDotProductCudnnAttentionBackward0": _count_attention,
    "ScaledDotProductEfficientAttentionBackward0": _count_attention,
    "ScaledDotProductFlashAttentionBackward0": _count_attention,
    "ScaledDotProductFlashAttentionForCpuBackward0": _count_attention,
}
