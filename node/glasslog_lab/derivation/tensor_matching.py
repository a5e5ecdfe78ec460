"""Match target tensors to source tensors by digest, so that no architecture needs its own mapping table."""

from __future__ import annotations

import re
from collections import defaultdict, deque
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from itertools import permutations

from glasslog.weights.tensors import Tensor
from glasslog_lab.derivation.recipe import (
    FLOATS,
    PARTS_MAX,
    Node,
    Shape,
    TensorSet,
    cast,
    chunk,
    concat,
    has_whole_bytes,
    index,
    interleave,
    key_of,
    ref,
    stack,
    transpose,
)
from glasslog_lab.derivation.recipe_evaluation import Evaluator
from glasslog_lab.derivation.tensor_names import find_layer, find_shift, plain

type Pool = Sequence[tuple[str, Node]]
"""Source tensors as ``ref`` nodes, each with its name stripped of wrappers."""
Digests = dict[Hashable, bytes]
"""A cache of expression digests, keyed by operand content, because many states share most tensors."""

_EXPERT = re.compile(r"(?P<module>.*experts?)\.(?P<number>\d{1,9})\.(?P<role>.+)")
_SIBLINGS_MAX = 6
_ROTARY = re.compile(r"(.*\.)?(q_proj|k_proj|attn_q|attn_k)\.(weight|bias)")
_HEAD_SIZES = range(4, 257, 2)
_ROTARY_PROBES = 4  # tensors that are tried with every head size


def make_pool(tensors: TensorSet) -> Pool:
    """List source tensors by unwrapped name.

    A module that PEFT fully trained precedes the original that it replaces.
    """
    ordered = sorted(tensors.refs, key=lambda leaf: ".original_module." in leaf.tensor.name)
    return [(plain(leaf.tensor.name), leaf) for leaf in ordered]


def pair_by_name(targets: Sequence[Tensor], pool: Pool) -> dict[str, list[Node]]:
    """Map each target tensor to the pool's tensors of the same name, ignoring wrappers and a prefix."""
    contents = {plain(tensor.name): tensor.content for tensor in targets}
    shift = find_shift({name: leaf.tensor.content for name, leaf in pool}, contents)
    named = defaultdict[str, list[Node]](list)
    for name, leaf in pool:
        named[shift.apply(name)].append(leaf)
    return {tensor.name: named.get(plain(tensor.name), []) for tensor in targets}


def list_namesakes(tensor: Tensor, pairs: Mapping[str, Sequence[Node]]) -> list[Node]:
    """Return the source tensors that have this tensor's name and shape."""
    return [leaf for leaf in pairs[tensor.name] if leaf.shape == tensor.shape]


class Matcher:
    """A search for exact expressions that reproduce target tensors."""

    def __init__(self, evaluator: Evaluator, digests: Digests) -> None:
        self._evaluator, self._digests = evaluator, digests

    def match(
        self, targets: Sequence[Tensor], pool: Pool, pairs: Mapping[str, Sequence[Node]], *, strict: bool
    ) -> dict[str, Node]:
        """Return an expression for each target tensor that the pool can reproduce.

        With ``strict``, a tensor that has a source of the same name must come from it: swapped layers are not a
        renaming.
        """
        found, open_ = dict[str, Node](), list[Tensor]()
        for tensor in targets:
            namesakes = list_namesakes(tensor, pairs)
            casts = (self._convert(leaf, tensor.dtype) for leaf in namesakes)
            if node := next((node for node in casts if node and self.digest(node) == tensor.content), None):
                found[tensor.name] = node
            elif not (strict and namesakes):
                open_.append(tensor)
        paired = {leaf for leaves in pairs.values() for leaf in leaves if leaf.shape}
        paired -= {leaf for tensor in open_ for leaf in pairs[tensor.name] if leaf.shape != tensor.shape}
        loose = [(name, leaf) for name, leaf in pool if leaf not in paired and has_whole_bytes(leaf.dtype)]
        for search in range(4):
            open_ = [tensor for tensor in open_ if tensor.name not in found]
            if not open_:
                break
            shapes = {tensor.shape for tensor in open_}
            nodes: Iterable[Node]
            if search < 2:  # renamed or tied: as stored, then cast
                nodes = (leaf for _, leaf in sorted(pool, key=lambda pair: pair[1] in paired) if leaf.shape in shapes)
            else:  # fused or split, then also transposed
                nodes = _list_forms(loose, shapes, transposed=search == 3)
            found |= self._search(open_, nodes, casts=search > 0)
        return found | self._search_interleaved([tensor for tensor in open_ if tensor.name not in found], loose)

    def _search_interleaved(self, targets: Sequence[Tensor], pool: Pool) -> dict[str, Node]:
        """Match query and key projections whose rows were reordered. The first match gives the size of a head."""
        found, fitting = dict[str, Node](), list[tuple[int, bool]]()
        shapes = {tensor.shape for tensor in targets if _ROTARY.fullmatch(tensor.name)}
        leaves = [(name, leaf) for name, leaf in pool if _ROTARY.fullmatch(name) and leaf.shape in shapes]
        for number, (name, leaf) in enumerate(leaves):
            inverse = "attn_" in name.split(".")[-2]  # the pool is the GGUF file
            forms = fitting or [(size, inverse) for size in _HEAD_SIZES if number < _ROTARY_PROBES]
            for form in (form for form in forms if len(leaf.shape) in (1, 2) and leaf.shape[0] % form[0] == 0):
                waiting = [tensor for tensor in targets if tensor.name not in found and tensor.shape == leaf.shape]
                if waiting and (matched := self._search(waiting, [interleave(leaf, *form)], casts=True)):
                    found, fitting = found | matched, [form]
                    break
        return found

    def _search(self, targets: Sequence[Tensor], nodes: Iterable[Node], *, casts: bool) -> dict[str, Node]:
        """Assign nodes to target tensors by digest. Equal tensors share a node only if there are too few."""
        waiting, dtypes = defaultdict[Hashable, deque[str]](deque), defaultdict[Shape, set[str]](set)
        for tensor in targets:
            waiting[key_of(tensor), _locate_experts(ref(b"", tensor))].append(tensor.name)
            dtypes[tensor.shape].add(tensor.dtype)
        found, first = dict[str, Node](), dict[Hashable, Node]()
        places = {(tensor.shape, _locate_experts(ref(b"", tensor))) for tensor in targets}
        for candidate in nodes:
            place = _locate_experts(candidate)
            if (candidate.shape, place) not in places and (candidate.shape, None) not in places:
                continue
            for dtype in sorted(dtypes[candidate.shape]) if casts else [candidate.dtype]:
                if node := self._convert(candidate, dtype):
                    content = dtype, node.shape, self.digest(node)
                    if key := next(filter(waiting.get, [(content, place), (content, None)]), None):
                        found[waiting[key].popleft()] = node
                        first.setdefault(key, node)
            if len(found) == len(targets):
                break
        return found | {name: node for key, node in first.items() for name in waiting[key]}

    def _convert(self, node: Node, dtype: str) -> Node | None:
        """Return the node cast to a dtype, or None if its digest cannot be computed."""
        if node.dtype != dtype and not (node.dtype in FLOATS and dtype in FLOATS):
            return None
        node = cast(node, dtype)
        return node if node.op == "ref" or self._evaluator.can_read(node) else None

    def digest(self, node: Node) -> bytes:
        """Return the digest of an expression, computing it at most once."""
        if node.op == "ref":
            return node.tensor.content
        if node.op == "cast" and node.inputs[0].op == "ref" and node.inputs[0].dtype == "F32" and node.dtype != "F64":
            origin = self._evaluator.restored.get(key_of(node.inputs[0].tensor))
            if origin and origin.op == "cast" and origin.inputs[0].dtype == node.dtype:  # widened and narrowed again
                return self.digest(origin.inputs[0])
        identity = _identify(node)
        if identity not in self._digests:
            self._digests[identity] = self._evaluator.digest(node)
        return self._digests[identity]


def find_expert(node: Node) -> int | None:
    """Return the number of the one expert that an expression takes, or None."""
    while node.op in ("cast", "chunk", "transpose"):
        node = node.inputs[0]
    if node.op == "ref" and (found := _EXPERT.fullmatch(node.tensor.name)):
        return int(found["number"])
    return node.args[0] if node.op == "index" else None


def _locate_experts(node: Node) -> tuple[str, int | None] | None:
    """Return the layer and number of an expert's tensor, which fusing and splitting must keep."""
    name = next(inner for inner in node.walk() if inner.op == "ref").tensor.name
    return (find_layer(name), find_expert(node)) if "experts." in name else None


def _identify(node: Node) -> Hashable:
    return key_of(node.tensor) if node.op == "ref" else (node.op, node.args, *map(_identify, node.inputs))


def _list_forms(pool: Pool, shapes: Collection[Shape], *, transposed: bool) -> Iterator[Node]:
    if transposed:
        flipped = {(*shape[:-2], shape[-1], shape[-2]) for shape in shapes if len(shape) in (2, 3)}
        yield from map(transpose, _list_forms(pool, flipped, transposed=False))
        yield from (transpose(leaf) for _, leaf in pool if leaf.shape in flipped)
        return
    yield from (node for _, node in list_fused(pool) if node.shape in shapes)
    yield from _list_joined(pool, shapes)
    for _, leaf in pool:
        yield from list_pieces(leaf, shapes)


def list_pieces(node: Node, shapes: Collection[Shape]) -> Iterator[Node]:
    """Yield the experts and equal parts of a tensor that have one of these shapes."""
    is_fused = len(node.shape) == 3
    shape = node.shape[1:] if is_fused else node.shape
    if len(shape) not in (1, 2):
        return
    splits = [n for n in range(2, PARTS_MAX + 1) if shape[0] % n == 0 and (shape[0] // n, *shape[1:]) in shapes]
    is_wanted = is_fused and shape in shapes
    for number in range(node.shape[0] if is_fused else 1) if splits or is_wanted else ():
        whole = index(node, number) if is_fused else node
        yield from [whole] if is_wanted else ()
        yield from (chunk(whole, part, parts) for parts in splits for part in range(parts))


def list_fused(pool: Pool) -> Iterator[tuple[str, Node]]:
    """Yield (module, fused tensor) candidates: one matrix, or two concatenated, stacked across all experts."""
    modules = defaultdict[str, defaultdict[str, dict[int, Node]]](lambda: defaultdict(dict))
    for name, leaf in pool:
        if len(leaf.shape) == 2 and has_whole_bytes(leaf.dtype) and (found := _EXPERT.fullmatch(name)):
            modules[found["module"]][found["role"]][int(found["number"])] = leaf
    for module, roles in modules.items():
        rows = [[experts[number] for number in sorted(experts)] for _, experts in sorted(roles.items())]
        rows = [row for row in rows if len({(leaf.dtype, leaf.shape) for leaf in row}) == 1]
        yield from ((module, stack(*row)) for row in rows)
        for first, second in permutations(rows[:_SIBLINGS_MAX], 2):
            if (len(first), first[0].dtype, first[0].shape) == (len(second), second[0].dtype, second[0].shape):
                yield module, stack(*map(concat, first, second, strict=True))


def _list_joined(pool: Pool, shapes: Collection[Shape]) -> Iterator[Node]:
    """Yield two or three sibling projections joined, such as query, key and value."""
    groups = defaultdict[Hashable, list[Node]](list)
    for name, leaf in pool:
        parts = name.split(".")
        if len(leaf.shape) in (1, 2) and not _EXPERT.fullmatch(name):
            groups[*parts[:-2], parts[-1], leaf.dtype, leaf.shape[1:]].append(leaf)
    for siblings in groups.values():
        for count in (2, 3) if len(siblings) <= _SIBLINGS_MAX else ():
            yield from (node for parts in permutations(siblings, count) if (node := concat(*parts)).shape in shapes)
