"""The recipe format ``glasslog/recipe``: one expression for each tensor of a model (K15). No I/O, no NumPy."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from math import isfinite, prod
from typing import Any, NamedTuple, NoReturn

from glasslog.encoding import codec
from glasslog.errors import ProtocolError
from glasslog.weights.tensor_proofs import decode_list, encode_list
from glasslog.weights.tensors import Tensor, content_root
from glasslog_artifacts.weights.readers.dtypes import BITS
from glasslog_host.errors import OperatingError, refuse

LABEL = "glasslog/recipe/v1"
LABEL_V2 = "glasslog/recipe/v2"  # adds `interleave`, and is written only for recipes that need it
BYTES_MAX = 64 << 20
DEPTH_MAX = 8
SETS_MAX = 256
PARTS_MAX = 4  # of one `chunk` or `concat`
FLOATS = ("F64", "F32", "F16", "BF16")
UPDATE_TYPES = ("F32", "F16", "BF16")
SUMS = ("lora", "dora", "mean")
"""The operations whose result depends on the order of additions."""

type Shape = tuple[int, ...]
type Key = tuple[str, Shape, bytes]
"""A tensor without its name: dtype, shape and content digest."""


class Node(NamedTuple):
    """An expression, with the dtype and shape of its result. Build it with the functions below, which check it."""

    op: str
    dtype: str
    shape: Shape
    inputs: tuple[Node, ...] = ()
    args: tuple[Any, ...] = ()

    @property
    def root(self) -> bytes:
        """The content root of the tensor list that a ``ref`` node reads from."""
        return bytes(self.args[0])

    @property
    def tensor(self) -> Tensor:
        """The tensor that a ``ref`` reads."""
        tensor: Tensor = self.args[1]
        return tensor

    def walk(self) -> Iterator[Node]:
        """Yield this node and all below it."""
        yield self
        for node in self.inputs:
            yield from node.walk()

    def refs(self) -> list[Node]:
        """Return the ``ref`` nodes of the expression."""
        return [node for node in self.walk() if node.op == "ref"]

    @property
    def is_exact(self) -> bool:
        """Whether the expression has exactly one correct result, regardless of the order of additions."""
        return not any(node.op in SUMS for node in self.walk())


def key_of(tensor: Tensor) -> Key:
    """Return the key that identifies a tensor's values regardless of its name."""
    return tensor.dtype, tensor.shape, tensor.content


def ref(root: bytes, tensor: Tensor) -> Node:
    """Return a ``ref`` node for one tensor of the tensor list with this content root."""
    return Node("ref", tensor.dtype, tensor.shape, (), (root, tensor))


def cast(node: Node, dtype: str) -> Node:
    """Return ``node`` rounded to a floating-point type, or itself if it has that type."""
    if dtype == node.dtype:
        return node
    _require(node.dtype in FLOATS and dtype in FLOATS, "cast")
    return Node("cast", dtype, node.shape, (node,), (dtype,))


def has_whole_bytes(dtype: str) -> bool:
    """Return whether a dtype's elements occupy whole bytes, so that they can be sliced and reordered."""
    return BITS.get(dtype) in (8, 16, 32, 64)


def index(node: Node, number: int) -> Node:
    """Return one expert of a tensor of fused experts."""
    _require(len(node.shape) == 3 and 0 <= number < node.shape[0] and has_whole_bytes(node.dtype), "index")
    return Node("index", node.dtype, node.shape[1:], (node,), (number,))


def chunk(node: Node, number: int, parts: int) -> Node:
    """Return one of several equal parts along the first axis."""
    fits = 0 <= number < parts and 2 <= parts <= PARTS_MAX and len(node.shape) in (1, 2)
    _require(fits and node.shape[0] % parts == 0 and has_whole_bytes(node.dtype), "chunk")
    return Node("chunk", node.dtype, (node.shape[0] // parts, *node.shape[1:]), (node,), (number, parts))


def transpose(node: Node) -> Node:
    """Return ``node`` with its last two axes swapped."""
    _require(len(node.shape) in (2, 3) and has_whole_bytes(node.dtype), "transpose")
    return Node("transpose", node.dtype, (*node.shape[:-2], node.shape[-1], node.shape[-2]), (node,))


def interleave(node: Node, size: int, inverse: bool) -> Node:
    """Return ``node`` with the two halves of each group of ``size`` rows interleaved, or with that undone.

    GGUF stores the rows of each attention head of a Llama in this order.
    """
    fits = len(node.shape) in (1, 2) and size >= 4 and size % 2 == 0 and node.shape[0] % size == 0
    _require(fits and has_whole_bytes(node.dtype), "interleave")
    return Node("interleave", node.dtype, node.shape, (node,), (size, inverse))


def stack(*nodes: Node) -> Node:
    """Return matrices of one shape fused along a new first axis."""
    forms = {(node.dtype, node.shape) for node in nodes}
    _require(len(forms) == 1 and len(nodes[0].shape) == 2 and has_whole_bytes(nodes[0].dtype), "stack")
    return Node("stack", nodes[0].dtype, (len(nodes), *nodes[0].shape), nodes)


def concat(*nodes: Node) -> Node:
    """Return vectors or matrices joined along the first axis."""
    fits = 2 <= len(nodes) <= PARTS_MAX and all(len(node.shape) in (1, 2) for node in nodes)
    forms = {(node.dtype, node.shape[1:]) for node in nodes}
    _require(fits and len(forms) == 1 and has_whole_bytes(nodes[0].dtype), "concat")
    return Node("concat", nodes[0].dtype, (sum(node.shape[0] for node in nodes), *nodes[0].shape[1:]), nodes)


def find_rank(weight: Shape, a: Shape, b: Shape, *, transposed: bool) -> int | None:
    """Return the rank of the LoRA matrices ``a`` and ``b``, or None if they do not fit the weight."""
    if min(len(weight), len(a), len(b)) < 2 or 0 in (*weight, *a, *b) or a[0] != prod(b[1:]):
        return None
    experts, matrix = (weight[0], weight[1:]) if len(weight) == 3 and len(a) == 2 else (1, weight)
    fits = matrix[::-1] == (b[0], *a[1:]) and len(matrix) == 2 if transposed else matrix == (b[0], *a[1:])
    return a[0] // experts if fits and a[0] % experts == 0 else None


def lora(inputs: Sequence[Node], scale: float, transposed: bool, update: str) -> Node:
    """Return ``W + scale B A`` for the inputs W, A and B. A fourth input is DoRA's magnitude vector.

    The product is computed in float32 and rounded to ``update``. The result has the type of W.
    """
    _require(len(inputs) in (3, 4) and all(node.dtype in FLOATS for node in inputs), "lora")
    weight, a, b, *magnitude = inputs
    fits = find_rank(weight.shape, a.shape, b.shape, transposed=transposed) is not None
    _require(fits and isfinite(scale) and update in UPDATE_TYPES and a.is_exact and b.is_exact, "lora")
    for node in magnitude:
        _require(len(weight.shape) == 2 and node.shape == b.shape[:1] and node.is_exact, "dora")
    return Node("dora" if magnitude else "lora", weight.dtype, weight.shape, tuple(inputs), (scale, transposed, update))


def mean(inputs: Sequence[Node], dtype: str) -> Node:
    """Return the average of tensors, computed in ``dtype``."""
    fits = len(inputs) > 1 and all(node.dtype in FLOATS and node.is_exact for node in inputs)
    _require(fits and dtype in FLOATS and len({node.shape for node in inputs}) == 1, "mean")
    return Node("mean", dtype, inputs[0].shape, tuple(inputs), (dtype,))


def _require(condition: bool, op: str) -> None:
    if not condition:
        refuse_recipe(f"has a `{op}` that does not fit its operands")


def refuse_recipe(fact: str) -> NoReturn:
    """Raise MODEL-13 for a malformed recipe."""
    refuse("MODEL-13", f"the recipe {fact}")


@dataclass(frozen=True)
class TensorSet:
    """A complete tensor list (K11).

    If ``cast_of`` is set, the recorder computed the list: it is a cast or an average of the state with that root.
    """

    tensors: tuple[Tensor, ...]
    cast_of: bytes | None = None

    @cached_property
    def root(self) -> bytes:
        """The content root of the list."""
        return content_root(self.tensors)

    @property
    def attested_root(self) -> bytes:
        """The root by which attestations refer to this list."""
        return self.cast_of or self.root

    @cached_property
    def refs(self) -> tuple[Node, ...]:
        """A ``ref`` for each tensor."""
        return tuple(ref(self.root, tensor) for tensor in self.tensors)

    @cached_property
    def keys(self) -> frozenset[Key]:
        """The name-independent keys of the list's tensors."""
        return frozenset(map(key_of, self.tensors))


@dataclass(frozen=True)
class Recipe:
    """The derivation of ``target`` from ``others``.

    ``derived`` has an expression for each target tensor that is not new. ``restored`` has expressions that recompute,
    from files, the tensors of a recorded state that no file stores.
    """

    target: TensorSet
    others: tuple[TensorSet, ...]
    derived: Mapping[str, Node]
    restored: Mapping[Node, Node] = field(default_factory=dict[Node, Node])

    @cached_property
    def sources(self) -> tuple[TensorSet, ...]:
        """The tensor lists that the target derives from. The other lists only supply values for recomputation."""
        roots = {leaf.root for node in self.derived.values() for leaf in node.refs()}
        return tuple(tensors for tensors in self.others if tensors.root in roots)

    @property
    def label(self) -> str:
        """The oldest version of the format that has all of the recipe's operations."""
        nodes = (inner for node in (*self.derived.values(), *self.restored.values()) for inner in node.walk())
        return LABEL_V2 if any(node.op == "interleave" for node in nodes) else LABEL

    def encode(self) -> bytes:
        """Return the recipe's bytes, which are the same for equal recipes."""
        sets = (self.target, *self.others)
        places = {leaf: [at, number] for at, tensors in enumerate(sets) for number, leaf in enumerate(tensors.refs)}

        def write(node: Node) -> list[Any]:
            if node.op == "ref":
                return ["ref", *places[node]]
            return [node.op, list(node.args), *map(write, node.inputs)]

        lists: list[Any] = [[encode_list(tensors.tensors), tensors.cast_of] for tensors in sets]
        nodes = [self.derived.get(tensor.name) for tensor in self.target.tensors]
        derived: list[Any] = [["new"] if node is None else write(node) for node in nodes]
        restored: list[Any] = sorted([*places[leaf], write(node)] for leaf, node in self.restored.items())
        return codec.encode([self.label, lists, derived, restored])

    @classmethod
    def decode(cls, data: bytes) -> Recipe:
        """Parse a recipe and check the types and shapes of its expressions.

        Raises:
            OperatingError: MODEL-13.
        """
        try:
            match codec.decode(data, size_max=BYTES_MAX):
                case [str(label), list(lists), list(derived), list(restored)] if label in (LABEL, LABEL_V2):
                    sets = _read_sets(lists)
                case _:
                    refuse_recipe(f"is not in the format {LABEL}")
        except ProtocolError as error:
            raise OperatingError("MODEL-13", f"the recipe cannot be parsed: {error.fact}") from error
        if len(derived) != len(sets[0].tensors):
            refuse_recipe("does not have one expression for each tensor")
        pairs = zip(sets[0].tensors, derived, strict=True)
        nodes = {tensor.name: _read_node(value, sets, 1) for tensor, value in pairs if value != ["new"]}
        recipe = cls(sets[0], tuple(sets[1:]), nodes, dict(_read_restored(restored, sets)))
        if recipe.label != label:
            refuse_recipe(f"is labelled {label}, but has the operations of {recipe.label}")
        return recipe


def _read_sets(values: Sequence[codec.Value]) -> list[TensorSet]:
    if not 1 <= len(values) <= SETS_MAX:
        refuse_recipe(f"has {len(values)} tensor lists; 1 to {SETS_MAX} are allowed")
    sets = list[TensorSet]()
    for value in values:
        match value:
            case [bytes(listed), bytes() | None as cast_of] if cast_of is None or len(cast_of) == 32:
                sets.append(TensorSet(tuple(decode_list(listed)), cast_of))
            case _:
                refuse_recipe("has a malformed tensor list")
    if not all(tensors.tensors for tensors in sets) or len({tensors.root for tensors in sets[1:]}) < len(sets) - 1:
        refuse_recipe("has an empty or repeated tensor list")
    return sets


def _read_restored(values: Iterable[codec.Value], sets: Sequence[TensorSet]) -> Iterator[tuple[Node, Node]]:
    for value in values:
        match value:
            case [at, number, expression]:
                yield _read_node(["ref", at, number], sets, 1), _read_node(expression, sets, 1)
            case _:
                refuse_recipe("has a malformed restored tensor")


def _read_node(value: codec.Value, sets: Sequence[TensorSet], depth: int) -> Node:
    if depth > DEPTH_MAX:
        refuse_recipe(f"nests expressions more than {DEPTH_MAX} deep")
    match value:
        case ["ref", int(at), int(number)] if 0 <= at < len(sets) and 0 <= number < len(sets[at].tensors):
            return sets[at].refs[number]
        case [str(op), list(args), *operands] if operands:
            return _build(op, args, [_read_node(operand, sets, depth + 1) for operand in operands])
        case _:
            refuse_recipe("has a malformed expression")


def _build(op: str, args: list[codec.Value], inputs: list[Node]) -> Node:
    match [op, len(inputs), *args]:
        case ["cast", 1, str(dtype)]:
            node = cast(inputs[0], dtype)
        case ["index", 1, int(number)]:
            node = index(inputs[0], int(number))
        case ["chunk", 1, int(number), int(parts)]:
            node = chunk(inputs[0], int(number), parts)
        case ["transpose", 1]:
            node = transpose(inputs[0])
        case ["interleave", 1, int(size), bool(inverse)]:
            node = interleave(inputs[0], size, inverse)
        case ["stack" | "concat", _]:
            node = stack(*inputs) if op == "stack" else concat(*inputs)
        case ["lora", 3, float(scale), bool(flip), str(update)] | ["dora", 4, float(scale), bool(flip), str(update)]:
            node = lora(inputs, scale, flip, update)
        case ["mean", _, str(dtype)]:
            node = mean(inputs, dtype)
        case _:
            refuse_recipe("has an unknown operation, or one with wrong arguments")
    return node
