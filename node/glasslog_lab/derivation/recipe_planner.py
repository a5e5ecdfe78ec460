"""Propose recipes that derive a model from a recorded state or from files, and pass them to the verifier."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from glasslog.weights.tensors import Tensor
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.derivation.lora_merges import AdapterConfig, Merges, list_adapted
from glasslog_lab.derivation.recipe import FLOATS, Key, Node, Recipe, TensorSet, cast, key_of, mean, ref
from glasslog_lab.derivation.recipe_evaluation import Evaluator, MismatchError
from glasslog_lab.derivation.recipe_verifier import PartialMergeError, UnmergedError, Verdict, verify
from glasslog_lab.derivation.tensor_matching import Digests, Matcher, Pool, list_namesakes, make_pool, pair_by_name
from glasslog_lab.derivation.tensor_names import find_shift, has_lora, parse_lora, plain
from glasslog_lab.derivation.tensor_reader import Weights


@dataclass
class Draft:
    """An unfinished recipe: exact expressions, adapter merges, and same-name sources for the remaining tensors.

    ``frozen`` names the tensors in ``derived`` that come from the run's base model, and not from its recorded state.
    """

    target: TensorSet
    sets: Sequence[TensorSet]
    evaluator: Evaluator
    pairs: Mapping[str, Sequence[Node]]
    derived: dict[str, Node] = field(default_factory=dict[str, Node])
    restored: Mapping[Node, Node] = field(default_factory=dict[Node, Node])
    merges: Merges = field(default_factory=lambda: Merges(()))
    frozen: frozenset[str] = frozenset()

    @property
    def missing(self) -> list[Tensor]:
        """The target model's tensors for which no derivation has been found."""
        return [
            tensor for tensor in self.target.tensors if tensor.name not in self.derived and not self.merges.has(tensor)
        ]

    def list_recipes(self) -> Iterator[Recipe]:
        """Yield a recipe for each way in which the adapter may have been merged. Unexplained tensors count as new."""
        leaves = {leaf.tensor.name: leaf for leaf in self.target.refs}
        proposed = set[frozenset[Node]]()
        expressions = self.merges.list_expressions(self.target, self.evaluator)
        for merged in expressions if self.merges.weights else [dict[str, Node]()]:
            # The first recipe with these operands is always proposed, so that the verifier names the cause.
            operands = frozenset(leaf for node in merged.values() for leaf in node.refs())
            probe = min(merged, key=lambda name: leaves[name].tensor.parameters, default="")
            if operands in proposed and self.evaluator.count_outside(leaves[probe], merged[probe]):
                continue
            proposed.add(operands)
            yield assemble(self.target, self.sets, self.derived | merged, self.restored)


def assemble(
    target: TensorSet, sets: Iterable[TensorSet], derived: Mapping[str, Node], restored: Mapping[Node, Node]
) -> Recipe:
    """Return a recipe with only those tensor lists and restored tensors that its expressions need."""
    read = {leaf for node in derived.values() if node.op != "ref" for leaf in node.refs()}
    needed = {leaf: node for leaf, node in restored.items() if leaf in read}
    roots = {leaf.root for node in needed.values() for leaf in node.refs()} - {target.root}
    roots |= {leaf.root for node in derived.values() for leaf in node.refs()}
    others = dict[bytes, TensorSet]()
    for tensors in sets:
        if tensors.root in roots:
            others.setdefault(tensors.root, tensors)
    return Recipe(target, tuple(others.values()), derived, needed)


def decide(recipes: Iterable[Recipe], model: Weights | None, files: Sequence[Weights]) -> Verdict:
    """Return the first recipe that the verifier accepts.

    Raises:
        MismatchError: the failure of the first recipe, which is the most likely one.
    """
    errors = list[MismatchError]()
    for recipe in recipes:
        try:
            return verify(recipe.encode(), model, files)
        except UnmergedError:
            raise
        except MismatchError as error:
            errors.append(error.with_traceback(None))  # its frames hold tensors
        except OperatingError as error:
            if error.code != "MODEL-13":
                raise
            errors.append(MismatchError(f"the derivation is beyond the limits of the recipe format: {error.fact}"))
    raise min(errors, key=lambda error: isinstance(error, PartialMergeError))


class Planner:
    """A recipe planner that caches the digests it computes."""

    def __init__(self) -> None:
        self._digests = Digests()

    def match_files(self, files: Sequence[Weights]) -> Matcher:
        """Return a matcher that can read these files."""
        return Matcher(Evaluator(files, {}), self._digests)

    def restore(self, state: TensorSet, files: Sequence[Weights]) -> dict[Node, Node]:
        """Return expressions that recompute the tensors of a state that no file stores unchanged."""
        evaluator, found = Evaluator(files, {}), dict[str, Node]()
        missing = [tensor for tensor in state.tensors if not evaluator.has_file(tensor)]
        for weights in files:
            if missing := [tensor for tensor in missing if tensor.name not in found]:
                pool = make_pool(weights.listed)
                pairs = pair_by_name(state.tensors, pool)
                found |= Matcher(evaluator, self._digests).match(missing, pool, pairs, strict=False)
        return {leaf: found[leaf.tensor.name] for leaf in state.refs if leaf.tensor.name in found}

    def from_state(
        self,
        model: Weights,
        state: TensorSet,
        twins: Sequence[TensorSet],
        files: Sequence[Weights],
        *,
        prefer_files: bool,
    ) -> Draft:
        """Draft a recipe that derives a model from a recorded state, reading values from the model and ``files``.

        ``twins`` are the recorder's casts of the state. With ``prefer_files`` they are used only for tensors that
        cannot be recomputed; otherwise they save reading the files.
        """
        is_merged, pool = has_lora(state.tensors) and not has_lora(model.listed.tensors), make_pool(state)
        everything = [*files, model] if is_merged else [model, *files]  # a failed search reads a file several times
        sets = [state, *twins, *(weights.listed for weights in files)]
        draft = Draft(model.listed, sets, Evaluator((), {}), pair_by_name(model.listed.tensors, pool))
        if not is_merged:  # digests alone may suffice, and then no file is read
            self._match(draft, pool, draft.pairs)
            for twin in () if prefer_files else twins:
                self._match_twin(draft, twin, ())
                if draft.missing and any(node.root == twin.root for node in draft.derived.values()):
                    self._match_twin(draft, twin, [model])
            if not draft.missing:
                return draft
        draft.derived, draft.restored = {}, self.restore(state, everything)
        draft.evaluator = Evaluator(everything, draft.restored)
        self._merge_and_match(draft, pool, files if is_merged else ())
        for twin in twins:  # a merge needs exact values, so only the cast's digests can help
            self._match_twin(draft, twin, () if is_merged else everything)
        return draft

    def from_files(self, target: TensorSet, base: Weights, adapter: Weights | None, model: Weights | None) -> Draft:
        """Draft a recipe that derives a target from a base model, merged with an adapter if one is given."""
        files = [base, *([adapter] if adapter else [])]
        if adapter is None:
            pool = make_pool(base.listed)
        elif AdapterConfig(adapter).is_diffusers:  # it may adapt several components, so no one prefix fits
            pool = [*make_pool(adapter.listed), *make_pool(base.listed)]
        else:
            pool = _overlay(base.listed, adapter.listed)
        evaluator = Evaluator([*files, *([model] if model else [])], {})
        draft = Draft(target, [weights.listed for weights in files], evaluator, pair_by_name(target.tensors, pool))
        self._merge_and_match(draft, pool, files[1:])
        return draft

    def from_list(self, target: TensorSet, source: TensorSet) -> Draft:
        """Draft a recipe from a source's tensor list without its values, which allows only renaming and tying."""
        pool = make_pool(source)
        draft = Draft(target, [source], Evaluator((), {}), pair_by_name(target.tensors, pool))
        self._match(draft, pool, draft.pairs)
        return draft

    def _match(self, draft: Draft, pool: Pool, pairs: Mapping[str, Sequence[Node]]) -> None:
        draft.derived |= Matcher(draft.evaluator, self._digests).match(draft.missing, pool, pairs, strict=True)

    def _match_twin(self, draft: Draft, twin: TensorSet, files: Sequence[Weights]) -> None:
        if not draft.missing:
            return
        if files:
            draft.restored = {**draft.restored, **self.restore(twin, files)}
            draft.evaluator = Evaluator(files, draft.restored)
        merged = {weight.tensor.name for weight in draft.merges.weights}
        pool = make_pool(twin)
        pairs = pair_by_name(draft.target.tensors, pool)
        self._match(draft, [(name, leaf) for name, leaf in pool if leaf.tensor.name not in merged], pairs)

    def _merge_and_match(self, draft: Draft, pool: Pool, adapters: Sequence[Weights]) -> None:
        stored = dict[Key, tuple[Tensor, AdapterConfig]]()
        for weights in adapters:
            config = AdapterConfig(weights)
            for tensor in weights.listed.tensors:
                stored.setdefault(key_of(tensor), (tensor, config))

        def configure(leaf: Node) -> AdapterConfig | None:
            key = key_of(draft.restored.get(leaf, leaf).refs()[0].tensor)
            if key not in stored:
                return None
            tensor, config = stored[key]
            is_in_file = any(leaf.root == weights.listed.root for weights in adapters)
            return config.select(leaf.tensor if is_in_file else tensor)  # a state has other names

        merges = draft.merges = Merges(list_adapted(pool, configure) if adapters else ())
        for tensor in draft.target.tensors if merges.weights else ():
            merges.assign_named(tensor, list_namesakes(tensor, draft.pairs))
        merged = {leaf for weight in merges.weights for leaf in weight.refs()}
        pairs = {name: [leaf for leaf in leaves if leaf not in merged] for name, leaves in draft.pairs.items()}
        self._match(draft, [(name, leaf) for name, leaf in pool if leaf not in merged], pairs)
        if merges.weights and all(map(draft.evaluator.can_read, merges.weights)):
            for tensor in draft.missing:
                merges.assign_named(tensor, list_namesakes(tensor, draft.pairs), tied=True)
            merges.assign_nearest([ref(draft.target.root, tensor) for tensor in draft.missing], draft.evaluator)


def _overlay(base: TensorSet, adapter: TensorSet) -> Pool:
    """Return the tensors of a base model with an adapter attached, named and replaced as the adapter requires."""
    loaded = make_pool(adapter)
    names = [
        plain(f"{lora.module}.weight") if (lora := parse_lora(leaf.tensor.name)) else name for name, leaf in loaded
    ]
    shift = find_shift({name: b"" for name, _ in make_pool(base)}, dict.fromkeys(names, b""))
    replaced = {name for name, _ in loaded}
    return [
        *loaded,
        *((shift.apply(name), leaf) for name, leaf in make_pool(base) if shift.apply(name) not in replaced),
    ]


def plan_average(model: Weights, terms: Sequence[tuple[Weights, Draft]]) -> Iterator[Recipe]:
    """Yield recipes that average files. Each file's draft traces it to a recorded state or to the file itself.

    Raises:
        MismatchError: the files do not have the model's tensors, or nothing is averaged.
    """
    pairs = [pair_by_name(model.listed.tensors, make_pool(weights.listed)) for weights, _ in terms]
    copied, averaged = dict[str, Node](), dict[Tensor, list[Node]]()
    for tensor in model.listed.tensors:
        operands = list[Node]()
        for (weights, draft), named in zip(terms, pairs, strict=True):
            if not (namesakes := list_namesakes(tensor, named)):
                raise MismatchError(
                    f"{weights.label} has no tensor with the name and shape of {quote(tensor.name)} of {model.label}"
                )
            operands.append(draft.derived[namesakes[0].tensor.name])
            if key_of(namesakes[0].tensor) == key_of(tensor):  # buffers are taken from one of the files
                copied.setdefault(tensor.name, operands[-1])
        if tensor.name not in copied:
            if any(dtype not in FLOATS for dtype in (tensor.dtype, *(node.dtype for node in operands))):
                raise MismatchError(
                    f"{quote(tensor.name)} of {model.label} is in none of the files, and is not an average of floats"
                )
            averaged[tensor] = operands
    if not averaged:
        raise MismatchError(f"every tensor of {model.label} is copied from one of the files: nothing was averaged")
    sets = [tensors for weights, draft in terms for tensors in (*draft.sets, weights.listed)]
    restored = {leaf: node for _, draft in terms for leaf, node in draft.restored.items()}
    for in_own_type in (False, True):
        derived = dict(copied)
        for tensor, operands in averaged.items():
            own = operands[0].dtype
            derived[tensor.name] = cast(mean(operands, own if in_own_type or own == "F64" else "F32"), tensor.dtype)
        yield assemble(model.listed, sets, derived, restored)
