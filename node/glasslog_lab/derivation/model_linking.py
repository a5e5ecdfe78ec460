"""Prove which training run or files a released model derives from (K13, K15); the package's entry point."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from glasslog.predicates.model import Operation
from glasslog_artifacts.weights.model_digests import measure
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.derivation.diffusers_adapters import is_alpha
from glasslog_lab.derivation.initial_weights_derivation import Start, link_start
from glasslog_lab.derivation.recipe_evaluation import Evaluator, MismatchError, UnreadableAdapterError
from glasslog_lab.derivation.recipe_planner import Draft, Planner, decide, plan_average
from glasslog_lab.derivation.recipe_summary import describe, list_operations
from glasslog_lab.derivation.recipe_verifier import UnmergedError, Verdict, redo
from glasslog_lab.derivation.run_states import Run, State, read_runs
from glasslog_lab.derivation.state_search import Search, StateMatch, UncheckedError
from glasslog_lab.derivation.tensor_list_guessing import read_ties
from glasslog_lab.derivation.tensor_matching import list_namesakes
from glasslog_lab.derivation.tensor_names import has_lora, is_adapter, parse_lora
from glasslog_lab.derivation.tensor_reader import Weights

__all__ = ["Link", "Start", "Weights", "link_average", "link_files", "link_found", "link_model", "link_start", "redo"]

_WEIGHTS_FILE = re.compile(r"(?!optimizer|scheduler|scaler|rng_state|training_args)[^/]*\.(safetensors|bin|pth?|ckpt)")
_FOLDER_DEPTH = 2  # an output folder, its checkpoints, their named adapters


@dataclass(frozen=True)
class Link:
    """A verified derivation. ``fields`` are keyword arguments of ``Model``.

    ``recipe`` is None if the model has a recorded state's own content root. ``needs`` are the weights, besides the
    model, that ``redo`` reads.
    """

    fields: dict[str, Any]
    recipe: bytes | None
    lines: tuple[str, ...]
    states: tuple[State, ...] = field(default=(), compare=False)
    needs: tuple[Weights, ...] = field(default=(), compare=False)

    @property
    def journal(self) -> Path | None:
        """The journal of the run that produced the model; None without a run."""
        return self.states[0].run.path if self.states else None

    @property
    def step(self) -> int | None:
        """The step whose state the model derives from; None without a run."""
        return self.states[0].step if self.states else None


def link_model(
    model: Weights, journals: Sequence[Path | Run], base: Weights | None, candidates: Sequence[Path]
) -> Link | None:
    """Find the recorded state, or else the base model and adapter, that a model derives from.

    ``candidates`` are files or folders that may hold an adapter or a checkpoint, also in subfolders. They are read only
    if needed, and matched by digest. Returns None if the model resembles no run and is not derived from ``base`` alone.

    Raises:
        OperatingError: MODEL-06 or MODEL-08, the model has a run's architecture but no link to it; RECORD-nn.
    """
    if not model.listed.tensors:
        return None
    planner, saved = Planner(), _Candidates(candidates, model)
    runs = read_runs(journals)
    search = Search(model, runs, planner)
    found, files = search.find((), base), [base] if base else []
    for candidate in saved if runs and (search.cause or found or not all(run.first for run in runs)) else ():
        if (found and found.state.step) or isinstance(search.cause, UnmergedError):
            break
        if (better := search.find([candidate], base)) and better.state.step:
            found, files = better, [*files, candidate]
    if found and found.state.step:
        return link_found(model, found, files)
    if found:
        fact = f"{model.label} has the weights that {found.state.run.label} started from, not those that it produced"
        refuse("MODEL-06", fact, "release the model that the training script saved")
    if search.cause:
        raise saved.explain(search.cause)
    if (
        base is None
        or not base.listed.tensors
        or base.listed.root == model.listed.root
        or has_lora(model.listed.tensors)
    ):
        return None
    with suppress(MismatchError):
        return link_files(model, base, None, planner)
    for adapter in (weights for weights in saved if is_adapter(weights.listed.tensors)):
        with suppress(MismatchError):
            return link_files(model, base, adapter, planner)
    return None


def link_found(model: Weights, found: StateMatch, files: Sequence[Weights]) -> Link:
    """Return the verified derivation of a model from the recorded training state that a search found."""
    if found.verdict is None:
        fields = {"recorded": (found.state.recorded,), "operations": (), "derivation": None}
        return Link(fields, None, (f"{model.label} is {found.state.describe()}",), (found.state,))
    return _link(model, found.verdict, found.state.describe(), (found.state,), files, frozen=found.draft.frozen)


def link_files(model: Weights, base: Weights, adapter: Weights | None, planner: Planner) -> Link:
    """Verify that a model derives from a base model, with an adapter merged into it if one is given.

    Raises:
        MismatchError: the model cannot be reproduced from these files.
    """
    files = [base, *([adapter] if adapter else [])]
    source = " and ".join(weights.label for weights in files)
    if model.listed.root == base.listed.root:
        same = f"{model.label} has exactly the tensors of {source}: nothing was cast, so there is no derivation"
        raise UnmergedError(model.label) if adapter else MismatchError(same)
    draft = planner.from_files(model.listed, base, adapter, model)
    try:
        _check_reproduced(draft, model, adapter, source)
        return _link(model, decide(draft.list_recipes(), model, files), source, (), files)
    except MismatchError:
        if adapter is not None:
            _check_understood(adapter, draft)
        raise


def _check_understood(adapter: Weights, draft: Draft) -> None:
    """Refuse an adapter with a tensor of unknown meaning, which may be what the recomputed merge lacks."""
    if not adapter.listed.tensors:
        raise UnreadableAdapterError(adapter.label, adapter.measured.no_root or "it has no tensors")
    replacements = {leaf for leaves in draft.pairs.values() for leaf in leaves}
    for leaf in adapter.listed.refs:
        if not (parse_lora(leaf.tensor.name) or is_alpha(leaf.tensor) or leaf in replacements):
            cause = f"{quote(leaf.tensor.name)} is neither a LoRA matrix nor a tensor of the model"
            raise UnreadableAdapterError(adapter.label, cause)


def _check_reproduced(draft: Draft, model: Weights, adapter: Weights | None, source: str) -> None:
    for tensor in draft.missing:
        if namesakes := list_namesakes(tensor, draft.pairs):
            what = "the merge of the adapter" if adapter else f"a cast from {namesakes[0].dtype} to {tensor.dtype}"
            what = what if adapter or namesakes[0].dtype != tensor.dtype else f"the one in {source}"
            raise MismatchError(f"{quote(tensor.name)} of {model.label} is not {what}")
        raise MismatchError(f"no tensor of {source} reproduces {quote(tensor.name)} of {model.label}")


def link_average(model: Weights, files: Sequence[Weights], runs: Sequence[Run], planner: Planner) -> Link:
    """Verify that a model is the average of these files, citing each file's recorded training state if it has one.

    Raises:
        MismatchError: the model is not their average.
    """
    terms, states, sources = list[tuple[Weights, Draft]](), list[State](), list[str]()
    for weights in files:
        found = Search(weights, runs, planner).find([weights])
        if found and not found.draft.missing:
            state = found.state
            found.draft.restored = {
                leaf: node for tensors in state.sets for leaf, node in planner.restore(tensors, [weights]).items()
            }
            terms.append((weights, found.draft))
            states.append(state)
        else:
            itself = {leaf.tensor.name: leaf for leaf in weights.listed.refs}
            terms.append((weights, Draft(weights.listed, (), Evaluator((), {}), {}, itself)))
        sources.append(found.state.describe() if found and not found.draft.missing else weights.label)
    return _link(model, decide(plan_average(model, terms), model, files), " and ".join(sources), tuple(states), files)


def _link(
    model: Weights,
    verdict: Verdict,
    source: str,
    states: tuple[State, ...],
    files: Sequence[Weights],
    *,
    frozen: Collection[str] = (),
) -> Link:
    leaves = [leaf for node in verdict.recipe.derived.values() for leaf in node.refs()]
    operations = list_operations(
        verdict.recipe,
        read_ties(states[0].run.ties or "") if states and files else (),
        recorder_casts={types for state in states for types in state.list_casts(leaves)},
        export=model.measured.format if model.is_export and states else None,
        frozen=frozen,
    )
    if any(state.is_average for state in states):  # the recorder checked each of its updates
        operations = (Operation(name="moving-average", repeated="rounding"), *operations)
    fields = {"recorded": tuple(state.recorded for state in states), "operations": operations}
    line = describe(model.label, source, verdict, operations, frozen=frozen)
    return Link(
        fields | {"derivation": verdict.derivation}, verdict.encoded, (line,), states, verdict.list_needed(files)
    )


class _Candidates:
    """The weights in candidate folders, each hashed on first use. Adapters and later checkpoints come first."""

    def __init__(self, places: Sequence[Path], model: Weights) -> None:
        self._places, self._model = places, model
        self._measured: dict[Path, Weights | OperatingError] = {}

    def __iter__(self) -> Iterator[Weights]:
        own = self._model.location.path and self._model.location.path.resolve()
        paths = {path.resolve(): path for place in self._places for path in _list_saved(place, _FOLDER_DEPTH)}
        for path in sorted((path for real, path in paths.items() if real != own), key=_order):
            if path not in self._measured:
                self._measured[path] = _measure(path)
            if isinstance(weights := self._measured[path], Weights) and weights.listed.tensors:
                yield weights

    def explain(self, error: OperatingError) -> OperatingError:
        """Extend an error to mention the first unreadable candidate file, which may be the real cause."""
        for path, problem in () if isinstance(error, UncheckedError) else self._measured.items():
            if isinstance(problem, OperatingError):
                fact = f"{error.fact} ({quote(str(path))} could not be read: {problem.code} {problem.fact})"
                return OperatingError(error.code, fact, error.next_step)
        return error


def _list_saved(place: Path, depth: int) -> Iterator[Path]:
    """Yield the folders that hold one saved model, and the weights files of other folders."""
    try:
        entries = sorted(place.iterdir())
    except OSError:
        yield from [place] if os.path.isfile(place) else ()  # noqa: PTH113  raises nothing
        return
    names = [path.name for path in entries if _WEIGHTS_FILE.fullmatch(path.name)]
    if any(re.search(r"-\d+-of-\d+\.", name) for name in names) or (len(names) == 1 and "model" in names[0]):
        yield place
    else:
        yield from (place / name for name in names)
    for path in entries if depth else ():
        if not path.name.startswith(".") and os.path.isdir(path):  # noqa: PTH112  raises nothing
            yield from _list_saved(path, depth - 1)


def _order(path: Path) -> tuple[bool, list[int], str]:
    steps = [-int(number) for number in re.findall(r"checkpoint-(\d{1,18})", str(path))]
    return not os.path.isfile(path / "adapter_config.json"), steps, str(path)  # noqa: PTH113  raises nothing


def _measure(path: Path) -> Weights | OperatingError:
    def skip(name: str) -> bool:
        return not _WEIGHTS_FILE.fullmatch(name.removesuffix(".index.json"))

    try:
        return Weights(path, measure(path, digests=["tensors"], follow=True, skip=skip if path.is_dir() else None))
    except OperatingError as error:
        return error
