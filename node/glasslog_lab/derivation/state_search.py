"""Search recorded runs for the state that a model derives from, or explain why there is none (K13)."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from glasslog.predicates.model import EXPORT
from glasslog.weights.tensors import Tensor
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.derivation.export_matching import compare_export
from glasslog_lab.derivation.frozen_components import find_frozen
from glasslog_lab.derivation.gguf_places import find_misplaced
from glasslog_lab.derivation.initial_weights_derivation import link_start
from glasslog_lab.derivation.lora_merges import RELEASE_ADAPTER
from glasslog_lab.derivation.recipe_evaluation import MismatchError
from glasslog_lab.derivation.recipe_planner import Draft, Planner, decide
from glasslog_lab.derivation.recipe_verifier import Verdict
from glasslog_lab.derivation.run_states import Run, State
from glasslog_lab.derivation.tensor_matching import list_namesakes
from glasslog_lab.derivation.tensor_names import STATISTICS, find_common_prefix, has_lora, parse_lora, plain
from glasslog_lab.derivation.tensor_reader import Weights

_SAVE_ADAPTER = (
    "name the saved adapter or a Trainer checkpoint of that step (`publish --adapter`, or `attest model --made-from` "
    "for it and for the base model); if the script saves none, make it call save_pretrained before merge_and_unload "
    "and train again"
)
_NAME_BASE = "name the base model that the run loaded (`publish --base`, `attest model --made-from`)"
_OTHER_RUN = (
    "if another run produced it, name that run; if a step that glasslog could not follow made it from this run, such "
    "as a moving average or an export, declare that step with --operation, which links it as self-reported"
)


class UnrelatedExportError(OperatingError):
    """MODEL-06: an export has a run's architecture, but none of its trained tensors."""


class UncheckedError(OperatingError):
    """MODEL-06: nothing contradicts that a model comes from ``state`` by ``operation``, but that cannot be checked.

    ``has_evidence`` means that the model has some of the state's trained tensors.
    """

    def __init__(self, fact: str, next_step: str, state: State, operation: str, *, has_evidence: bool) -> None:
        declare = f"add --operation {operation} to link it as self-reported"
        super().__init__("MODEL-06", fact, f"{next_step}; or {declare}" if next_step else declare)
        self.state, self.operation, self.has_evidence = state, operation, has_evidence


@dataclass(frozen=True)
class StateMatch:
    """A recorded state that a model derives from. ``verdict`` is None if their content roots are equal."""

    state: State
    draft: Draft
    verdict: Verdict | None

    @property
    def rank(self) -> tuple[bool, bool]:
        """A sort key that prefers matches covering the whole model, then states after at least one training step."""
        return not self.draft.missing, self.state.step > 0


class _Failure(NamedTuple):
    rank: tuple[float, bool, int, int]
    error: OperatingError


class Search:
    """A resumable search for the training state that a model derives from. It keeps the likeliest cause of failure."""

    def __init__(self, model: Weights, runs: Sequence[Run], planner: Planner) -> None:
        self._model, self._runs, self._planner = model, runs, planner
        self._failure: _Failure | None = None
        self._starts = dict[tuple[Run, Weights], bool]()

    @property
    def cause(self) -> OperatingError | None:
        """The reason why no recorded state matches a model with a run's architecture; None if it resembles no run."""
        return self._failure and self._failure.error

    def find(self, files: Sequence[Weights], base: Weights | None = None) -> StateMatch | None:
        """Return the recorded training state that best matches the model, given these files."""
        model, found = self._model, list[StateMatch]()
        sources = [*([base] if base else []), *files]
        shapes = {tensor.shape for tensor in model.listed.tensors}
        for run in self._runs:
            if run.first and not any(tensor.shape in shapes for tensor in run.first.tensors.tensors):
                continue
            hints = [model, *(files if run.first else sources)]  # with a first list, the base adds nothing to a guess
            for state in run.list_states(hints, self._planner.match_files([model, *sources])):
                if link := self._try(state, sources, base, prefer_files=bool(files)):
                    found.append(link)
                    if all(link.rank):
                        return link
        return max(found, key=lambda link: link.rank, default=None)

    def _try(
        self, state: State, files: Sequence[Weights], base: Weights | None, *, prefer_files: bool
    ) -> StateMatch | None:
        model = self._model
        try:
            draft = self._planner.from_state(model, state.tensors, state.twins, files, prefer_files=prefer_files)
        except MismatchError as error:  # the state's own adapter is available but cannot be merged
            self._note(_Failure((0, _is_last(state), len(state.tensors.tensors), 0), error))
            return None
        if model.listed.root == state.root:
            return StateMatch(state, draft, None)
        try:
            if model.is_export:
                verdict = self._decide_export(state, draft, files)
            else:
                if base is not None and draft.missing:
                    self._add_frozen(state, draft, base)
                self._check_complete(state, draft)
                verdict = self._decide(state, draft, files)
        except OperatingError as error:
            if error.code not in ("MODEL-06", "MODEL-08"):
                raise
            if compare_export(state, draft).has_architecture if model.is_export else _resembles(state, draft):
                self._note(_Failure(_rank(state, draft), error.with_traceback(None)))
            return None
        return StateMatch(state, draft, verdict)

    def _add_frozen(self, state: State, draft: Draft, base: Weights) -> None:
        """Derive the model's untrained components from the base, if the run started from that base."""
        frozen = find_frozen(draft, state.tensors, base, self._planner)
        has_recorded = bool(draft.derived.keys() - frozen.keys() or draft.merges.weights)
        # Only the run's parent is in the model's lineage, so no other weights may explain a tensor.
        if frozen and has_recorded and self._has_started_from(state.run, base):
            draft.derived |= frozen
            draft.frozen = frozenset(frozen)

    def _has_started_from(self, run: Run, base: Weights) -> bool:
        if (run, base) not in self._starts:
            try:
                link_start(run, base)
            except OperatingError:
                self._starts[run, base] = False
            else:
                self._starts[run, base] = True
        return self._starts[run, base]

    def _note(self, failure: _Failure) -> None:
        if self._failure is None or failure.rank > self._failure.rank:
            self._failure = failure

    def _decide(self, state: State, draft: Draft, files: Sequence[Weights]) -> Verdict:
        verdict = decide(draft.list_recipes(), self._model, files)
        self._check_dropped(state, verdict, draft.frozen)
        return verdict

    def _decide_export(self, state: State, draft: Draft, files: Sequence[Weights]) -> Verdict:
        """Verify that an export has all trained tensors, or raise an explanatory error. It may have others too."""
        label, where = self._model.label, f"step {state.step} of {state.run.label}"
        found = compare_export(state, draft)
        if found.differing:
            fact = f"{label} is found in no recorded step: no tensor of {where} reproduces"
            kind = OperatingError if found.reproduced else UnrelatedExportError
            raise kind("MODEL-06", f"{fact} {quote(found.differing[0].name)}", _OTHER_RUN)
        is_merged = has_lora(state.tensors.tensors) and not has_lora(draft.target.tensors)
        if self._model.measured.format == "gguf":
            if is_merged and draft.merges.weights:
                fact = f"the places of the merged tensors of {where} cannot be checked in the export {label}"
                raise UncheckedError(fact, "", state, EXPORT, has_evidence=False)
            if not (is_merged or found.unaccounted) and (name := find_misplaced(draft)) is not None:
                fact = f"the export {label} has the tensors of {where}, but glasslog cannot confirm that {quote(name)}"
                raise UncheckedError(f"{fact} has the place that it had there", "", state, EXPORT, has_evidence=True)
        if is_merged:
            try:
                return self._decide(state, draft, files)
            except OperatingError as error:
                if error.code not in ("MODEL-06", "MODEL-08"):
                    raise
                fact = f"the merge of the adapter of {where} cannot be recomputed in the export {label}"
                raise UncheckedError(fact, "", state, EXPORT, has_evidence=False) from error
        if found.unaccounted:
            total = found.reproduced + len(found.unaccounted)
            fact = (
                f"the export {label} cannot be checked completely: it reproduces {found.reproduced} of the {total} "
                f"trained tensors of {where}, and has no comparable form of {quote(found.unaccounted[0].name)}, as "
                "happens when an exporter quantizes or folds tensors"
            )
            raise UncheckedError(fact, "", state, EXPORT, has_evidence=found.reproduced > 0)
        return self._decide(state, draft, files)

    def _check_complete(self, state: State, draft: Draft) -> None:
        """Raise an explanatory error if a model tensor has no derivation, or an adapter merge cannot be recomputed."""
        label, missing, where = self._model.label, draft.missing, f"step {state.step} of {state.run.label}"
        is_merged = has_lora(state.tensors.tensors) and not has_lora(draft.target.tensors)
        awaiting = _list_adapted(state, missing, draft) if is_merged else set[Tensor]()
        named = {tensor: list_namesakes(tensor, draft.pairs) for tensor in missing if tensor not in awaiting}
        changed, unchecked = list[Tensor](), list[Tensor]()
        for tensor, leaves in named.items():
            if leaves and (is_merged and leaves[0].tensor.name in state.trained) and not draft.merges.weights:
                awaiting.add(tensor)
            elif leaves:
                is_known = state.knows_as(leaves[0], tensor.dtype) or draft.evaluator.can_read(leaves[0])
                (changed if is_known else unchecked).append(tensor)
        if (
            changed
            and all(".base_layer." in named[tensor][0].tensor.name for tensor in changed)
            and not has_lora(state.tensors.tensors)
        ):
            fact = f"{label} looks like a merge of the adapter trained by {state.run.label}"
            raise OperatingError(
                "MODEL-06", f"{fact}, but only merges of LoRA adapters can be recomputed", RELEASE_ADAPTER
            )
        if changed:
            raise self._explain_change(state, draft, changed)
        if unread := [weight for weight in draft.merges.weights if not draft.evaluator.can_read(weight)]:
            name = quote(plain(unread[0].tensor.name))
            fact = f"the merge in {label} cannot be recomputed: none of the given weights has {name}"
            raise OperatingError("MODEL-06", f"{fact} as {state.run.label} loaded it", _NAME_BASE)
        if is_merged and missing and not draft.merges.weights:
            fact = f"{label} looks like a merge of the adapter trained by {state.run.label}, which cannot be recomputed"
            searched = f"no saved adapter of step {state.step} was found, and no other adapter reproduces it"
            raise OperatingError("MODEL-06", f"{fact}: {searched}", _SAVE_ADAPTER)
        if unchecked:
            before, after = named[unchecked[0]][0].dtype, unchecked[0].dtype
            fact = f"{label} is saved as {after} and {state.run.label} trained in {before}: the cast cannot be checked"
            next_step = (
                f"name the {before} weights of step {state.step}, if they were saved (`publish --adapter`, `attest "
                "model --made-from`)"
            )
            raise UncheckedError(f"{fact} without the {before} weights", next_step, state, "cast", has_evidence=False)
        if missing and not _is_part(state, draft):
            fact = f"{label} is found in no recorded step: no tensor of {where} reproduces {quote(missing[0].name)}"
            raise OperatingError("MODEL-06", fact, _OTHER_RUN)

    def _explain_change(self, state: State, draft: Draft, changed: Sequence[Tensor]) -> OperatingError:
        label, where = self._model.label, f"step {state.step} of {state.run.label}"
        if state.is_average and all(tensor.name.endswith(STATISTICS) for tensor in draft.missing):
            fact = f"{label} has the averaged parameters of {where}, with batch statistics that cannot be checked"
            return UncheckedError(fact, "", state, "moving-average", has_evidence=True)  # as after SWA's update_bn
        count = f" and {len(changed) - 1} more of its {len(draft.target.tensors)} tensors differ"
        where = f"the averaged weights of {where}" if state.is_average else where
        fact = f"{quote(changed[0].name)}{count if changed[1:] else ' differs'} from {where}"
        return OperatingError("MODEL-06", f"{label} is found in no recorded step: {fact}", _OTHER_RUN)

    def _check_dropped(self, state: State, verdict: Verdict, frozen: Collection[str]) -> None:
        """Reject a model that lacks trained tensors, except those of another adapter or outside the saved module."""
        recorded = [node for name, node in verdict.recipe.derived.items() if name not in frozen]
        used = {leaf.tensor.name for node in recorded for leaf in node.refs()}
        where, module = f"step {state.step} of {state.run.label}", find_common_prefix(used)
        lost = [tensor.name for tensor in verdict.dropped if tensor.name in state.trained]
        lost = [name for name in lost if not name.endswith(STATISTICS)]  # PEFT does not save them with an adapter
        if verdict.derivation.new_parameters == 0 and not any(map(parse_lora, state.trained)):
            lost = [name for name in lost if name.startswith(module)] if state.trained & used else lost
        elif adapters := {lora.adapter for name in used if (lora := parse_lora(name))}:
            others = {lora.adapter for name in state.trained if (lora := parse_lora(name))} - adapters
            lost = [name for name in lost if not others & set(name.split("."))]
        if lost:
            fact = f"{self._model.label} lacks {quote(lost[0])}, which was trained up to {where}"
            raise OperatingError("MODEL-06", fact, "save the whole model again, or check that no file of it is missing")


def _list_adapted(state: State, missing: Sequence[Tensor], draft: Draft) -> set[Tensor]:
    """Return the missing tensors that a merge of an unavailable adapter would explain."""
    if draft.merges.weights:
        return set()
    modules = {plain(f"{lora.module}.") for tensor in state.tensors.tensors if (lora := parse_lora(tensor.name))}
    contents = {t.content for t in state.tensors.tensors if plain(t.name).rpartition(".")[0] + "." in modules}
    return {
        tensor
        for tensor in missing
        if all(leaf.tensor.content in contents for leaf in list_namesakes(tensor, draft.pairs))
    }


def _is_part(state: State, draft: Draft) -> bool:
    """Return whether the recorded state covers one module of the model, and all unexplained tensors are outside it."""
    names = {name: node.refs()[0].tensor.name for name, node in draft.derived.items() if name not in draft.frozen}
    prefixes = {name.removesuffix(origin) for name, origin in names.items() if name.endswith(f".{origin}")}
    if len(prefixes) != 1 or has_lora(state.tensors.tensors):
        return False
    prefix = prefixes.pop()
    return all(name.startswith(prefix) for name in names) and not any(t.name.startswith(prefix) for t in draft.missing)


def _resembles(state: State, draft: Draft) -> bool:
    """Return whether at least half of the model's tensors, or of the state's, have a counterpart."""
    count = sum(
        tensor.name in draft.derived or bool(list_namesakes(tensor, draft.pairs)) for tensor in draft.target.tensors
    )
    weights = sum(not parse_lora(tensor.name) for tensor in state.tensors.tensors)
    return 2 * count >= min(len(draft.target.tensors), weights)


def _is_last(state: State) -> bool:
    return state.step == max(saved.step for saved in (state, *state.run.saved.values()))


def _rank(state: State, draft: Draft) -> tuple[float, bool, int, int]:
    """Rank a failed match: by trained tensors used (if over half), then last step first, then readable tensors."""
    used = {leaf.tensor.name for node in draft.derived.values() for leaf in node.refs()}
    share = len(used & state.trained) / max(1, len(state.trained))
    readable = sum(map(draft.evaluator.can_read, state.tensors.refs))
    return share if share > 0.5 and state.step else 0, _is_last(state), readable, len(draft.derived)
