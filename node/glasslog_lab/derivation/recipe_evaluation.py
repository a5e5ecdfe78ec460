"""Evaluate a recipe's expressions on local weights, with only a few tensors in memory at a time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from types import ModuleType
from typing import TYPE_CHECKING

from blake3 import blake3

from glasslog.weights.tensors import Tensor
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.derivation.recipe import Key, Node, key_of
from glasslog_lab.derivation.tensor_reader import Weights

if TYPE_CHECKING:
    from glasslog_lab.derivation.rounding_bounds import Array, Interval

VIEWS = "index", "chunk", "transpose", "interleave"
"""The operations that select or reorder the elements of one tensor."""


def _view(node: Node, array: Array) -> Array:
    if node.op == "interleave":
        size, inverse = node.args
        groups = array.reshape(-1, *((size // 2, 2) if inverse else (2, size // 2)), *node.shape[1:])
        return groups.swapaxes(1, 2).reshape(node.shape)
    if node.op == "chunk":
        return array[node.args[0] * node.shape[0] : (node.args[0] + 1) * node.shape[0]]
    return array[node.args[0]] if node.op == "index" else array.swapaxes(-1, -2)


class MismatchError(OperatingError):
    """MODEL-08: the model cannot be reproduced from the sources."""

    def __init__(self, fact: str, next_step: str | None = None) -> None:
        super().__init__("MODEL-08", fact, next_step or "name exactly the files that the model was made from")


class UnreadableAdapterError(MismatchError):
    """The error for an adapter whose layout is not understood. It says nothing about whether the model is its merge."""

    def __init__(self, label: str, cause: str) -> None:
        next_step = (
            "save it as a LoRA with PEFT or diffusers; or release the adapter itself; or self-report the merge by "
            "naming only the base model"
        )
        super().__init__(f"the adapter {label} cannot be read, so its merge was not checked: {cause}", next_step)


class Evaluator:
    """An evaluator that finds each tensor by digest in ``files``, or recomputes it as ``restored`` specifies."""

    def __init__(self, files: Sequence[Weights], restored: Mapping[Node, Node]) -> None:
        self._files: dict[Key, tuple[Weights, Tensor]] = {}
        for weights in reversed(files):
            self._files |= {key_of(tensor): (weights, tensor) for tensor in weights.measured.tensors}
        self.restored = {key_of(leaf.tensor): node for leaf, node in restored.items()}
        # The experts of a fused tensor are read consecutively, so the last operand of a view is cached.
        self._kept_bits: dict[Node, Array] = {}
        self._kept_bounds: dict[Node, Interval] = {}

    @cached_property
    def _numbers(self) -> ModuleType:
        """The module for tensor arithmetic, imported on first use because comparing digests needs no NumPy."""
        try:
            from glasslog_lab.derivation import rounding_bounds
        except ImportError as error:
            from glasslog_host.install_hints import advise_extra

            fact = "recomputing a cast or a merge needs NumPy, which is not installed"
            raise OperatingError("EXTRA-01", fact, advise_extra("lab")) from error
        return rounding_bounds

    def has_file(self, tensor: Tensor) -> bool:
        """Return whether a file holds the tensor's values."""
        return key_of(tensor) in self._files

    def can_read(self, node: Node) -> bool:
        """Return whether the values of all tensors in an expression are available."""
        return all(self.has_file(leaf.tensor) or key_of(leaf.tensor) in self.restored for leaf in node.refs())

    def digest(self, node: Node) -> bytes:
        """Return the content digest (K1) of an exact expression."""
        return node.tensor.content if node.op == "ref" else self._hash(self.bits(node))

    def _hash(self, bits: Array) -> bytes:
        return blake3(self._numbers.view_bytes(bits)).digest()

    def bits(self, node: Node) -> Array:
        """Return the elements of an exact expression."""
        if node.op == "ref":
            return self._read(node.tensor)
        operand = node.inputs[0]
        if node.op == "cast":
            return self._numbers.to_bits(self.floats(operand), node.dtype)
        if node.op not in VIEWS:
            return self._numbers.join(node.op, [self.bits(part) for part in node.inputs])
        if operand.op in VIEWS:
            return _view(node, self.bits(operand))
        if operand not in self._kept_bits:
            self._kept_bits = {operand: self.bits(operand)}
        return _view(node, self._kept_bits[operand])

    def floats(self, node: Node) -> Array:
        """Return the values of an exact floating-point expression."""
        return self._numbers.to_floats(self.bits(node), node.dtype)

    def _read(self, tensor: Tensor) -> Array:
        if self.has_file(tensor):
            weights, stored = self._files[key_of(tensor)]
            return self._numbers.read_bits(weights.read(stored), tensor.dtype, tensor.shape)
        bits = self.bits(self.restored[key_of(tensor)])
        if self._hash(bits) != tensor.content:
            raise MismatchError(f"the files do not reproduce the recorded tensor {quote(tensor.name)}")
        return bits

    def count_outside(self, leaf: Node, node: Node) -> int:
        """Count the elements of the tensor ``leaf`` that fall outside the expression's rounding interval."""
        found = self.floats(leaf)
        low, high = self.bounds(node, found)
        return int(found.size - ((low <= found) & (found <= high)).sum())

    def bounds(self, node: Node, found: Array | None = None, dtypes: tuple[str, ...] = ()) -> Interval:
        """Return the lowest and highest values that rounding allows.

        ``found`` are the values under test, after casts to ``dtypes``. They can only narrow the interval.
        """
        numbers, operand = self._numbers, node.inputs[0] if node.inputs else node
        if node.is_exact:
            ends = [self.floats(node)] * 2
        elif node.op == "cast":
            ends = [numbers.round_to(end, node.dtype) for end in self.bounds(operand, found, (*dtypes, node.dtype))]
        elif node.op in VIEWS:
            if operand.op not in VIEWS and operand not in self._kept_bounds:
                self._kept_bounds = {operand: self.bounds(operand)}
            whole = self.bounds(operand) if operand.op in VIEWS else self._kept_bounds[operand]
            ends = [_view(node, end) for end in whole]
        elif node.op == "mean":
            ends = numbers.bound_mean(map(self.floats, node.inputs), node.dtype)
        else:
            ends = self._bound_merge(node, found, dtypes)
        return ends[0], ends[1]

    def _bound_merge(self, node: Node, found: Array | None, dtypes: tuple[str, ...]) -> list[Array]:
        numbers, (a, b, *magnitude) = self._numbers, map(self.floats, node.inputs[1:])
        merged = numbers.bound_merge(self.bounds(node.inputs[0]), a, b, node.args, "F32" if magnitude else node.dtype)
        if not magnitude:
            return list(merged)

        def by_rows(array: Array) -> Array:
            return array.T if node.args[1] and array is not None else array

        roundings = {"F32", node.dtype, *dtypes}
        ends = numbers.bound_dora(tuple(map(by_rows, merged)), magnitude[0], by_rows(found), roundings)
        return [numbers.round_to(by_rows(end), node.dtype) for end in ends]
