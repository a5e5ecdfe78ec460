"""Decide which of the loaded weights are a run's base, and which are its other models (custody.md, C13)."""

from __future__ import annotations

import os
import weakref
from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import prod
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from glasslog.predicates.training import ModelRole
from glasslog_lab.recorder._journal_choice import OriginTest
from glasslog_lab.recorder._kit_capture import ignore_reads
from glasslog_lab.recorder._pytorch.loaded_weights import (
    LoadedWeights,
    Sample,
    Source,
    read_shape,
    sample_files,
    sample_tensor,
)
from glasslog_lab.recorder._pytorch.module_inspection import list_modules
from glasslog_lab.recorder._start_origin import RunHistory, describe_models, describe_origin, read_history
from glasslog_lab.recorder.artifact_locations import (
    BaseInput,
    OtherModel,
    RunInputs,
    locate_pretrained,
    read_inputs,
    read_last_write,
)
from glasslog_lab.recorder.exit_report import print_warning
from glasslog_lab.recorder.journal import read_start

if TYPE_CHECKING:
    from glasslog_lab.recorder._pytorch.model_tracker import Training
    from glasslog_lab.recorder._recording import Recorder


class _Parameter(NamedTuple):
    """A sampled parameter of the recorded model. ``size`` is 0 if it does not count in the choice of a base."""

    sample: Sample
    size: int


class _Comparison:
    """The recorded model's parameters, compared with each source.

    Attributes:
        matched: By source, the parameters that it has.
        held: The sources of which ``from_pretrained`` made a module that is in the recorded model.
    """

    def __init__(self, training: Training, sources: Sequence[Source]) -> None:
        model = training.model
        named = training.state() if model is None else dict(model.named_parameters())
        self.shapes = set(map(read_shape, named.values()))
        self.parameters = set[_Parameter]()
        for name, value in named.items() if sources else ():
            if (sample := sample_tensor(value)) is not None:
                is_counted = len(read_shape(value)) > 1 and "lora_" not in name
                self.parameters.add(_Parameter(sample, prod(read_shape(value)) if is_counted else 0))
        inside = set() if model is None else set(map(id, model.modules()))
        self.held = [source for source in sources if any(id(module()) in inside for module in source.modules)]
        self.matched = dict[Source, set[_Parameter]]()
        for source in sources:
            samples = source.list_samples()
            self.matched[source] = {parameter for parameter in self.parameters if parameter.sample in samples}
        self._is_sharded = bool(training.sharding)

    def is_in_model(self, source: Source) -> bool:
        """Return whether some of a source's tensors are in the recorded model."""
        return bool(self.matched[source]) or self._is_presumed(source)

    def choose_start(self) -> Source | None:
        """Return the source that has most of the initial weights, if one has."""
        if presumed := [source for source in self.held if self._is_presumed(source)]:
            return max(presumed, key=lambda source: sum(prod(matrix.shape) for matrix in source.matrices))
        best = max((source for source, found in self.matched.items() if found), key=self._rank, default=None)
        if best is None:
            return None
        total = _count(self.parameters)
        return best if not total or 2 * _count(self.matched[best]) > total else None

    def list_parts(self, start: Source | None) -> list[Source]:
        """Return the sources with initial weights that neither the start nor a larger source has."""
        # A teacher that was tuned from the same base shares tensors with the model, and is no part of it.
        explained = set() if start is None else set(self.matched[start])
        parts = list[Source]()
        for source in sorted(self.matched, key=self._rank, reverse=True):
            if source is not start and (self.matched[source] - explained or self._is_presumed(source)):
                explained |= self.matched[source]
                parts.append(source)
        return parts

    def _rank(self, source: Source) -> tuple[int, bool, bool, int]:
        unused = len(source.matrices) - len(self.matched[source])
        return _count(self.matched[source]), source in self.held, bool(source.location), -unused

    def _is_presumed(self, source: Source) -> bool:
        """Return whether only its module shows a source to be in the model, because this rank has other elements."""
        is_comparable = bool(self.parameters and source.matrices) and not self._is_sharded
        return source in self.held and not is_comparable


@dataclass(slots=True)
class _Seen:
    """What is known of a run's sources: those that need no further look, and ``LoadedWeights.count`` at the last."""

    sources: set[Source]
    base: Source | None
    count: int


class ModelFinder:
    """Finds the base and the other models of each run in this process, and stores them beside its journal.

    ``loaded`` watches what the script loads. Without it, only the sources that the model itself names are compared.
    """

    def __init__(self, loaded: LoadedWeights | None = None) -> None:
        self._loaded = loaded
        self._seen = dict[bytes, _Seen]()  # by run id
        self._trained = set[Source]()  # the starts and parts of this process's runs
        self._last_begin = 0  # ``LoadedWeights.count`` when the latest run began

    def begin(self, training: Training, given: RunInputs) -> None:
        """Store the ``given`` inputs of a run that has just begun, together with the models that are found."""
        recorder = training.get_recorder()
        try:
            with ignore_reads():
                found = self._find_inputs(training, recorder, given)
        except Exception as error:  # noqa: BLE001  the run is recorded whatever the script has loaded
            print_warning(
                f"RECORD-22 the models that the script loaded were not noted: {type(error).__name__}: {error}"
            )
            found = replace(given, models=given.models or None)
        recorder.add_inputs(found)

    def make_origin_test(self, training: Training, given: RunInputs, *, says_it_resumes: bool) -> OriginTest | None:
        """Return the test of whether a job that is about to begin loaded a checkpoint; None if no loading is seen."""
        if says_it_resumes:
            return lambda _: True
        if self._loaded is None:
            return None
        sources = self._loaded.list_sources()

        def has_loaded_foreign(journal: Path) -> bool:
            comparison = _Comparison(training, sources)
            explained = set[_Parameter]()
            for source in sources:
                is_base = source.is_whole or (given.base is not None and _is_at(source, given.base.location))
                if is_base or _was_start(source, journal):
                    explained |= comparison.matched[source]
            return any(matched - explained for matched in comparison.matched.values())

        return has_loaded_foreign

    def note_late(self, training: Training) -> None:
        """Add the models that were loaded since the run's last step. Call it before each step."""
        recorder = training.get_recorder()
        seen = self._seen.get(recorder.start.run)
        if self._loaded is None or seen is None or seen.count == self._loaded.count or recorder.path is None:
            return
        recent = [source for source in self._loaded.list_sources() if source.loaded_at > seen.count]
        sources = [source for source in recent if source not in seen.sources]
        seen.count = self._loaded.count
        seen.sources.update(sources)
        if not sources:
            return
        recorder.flush()  # the run's latest outputs may still be on their way to the disk
        history = read_history(recorder.path, is_resumed=True)
        others = _drop_own(sources, _Comparison(training, sources), history, seen.base)
        added = tuple(_describe(source) for source in others if not history.has_model(source.location))
        if added:
            recorder.add_inputs(RunInputs(models=added))
        for model in added if not recorder.start.rank else ():
            print_warning(
                f"RECORD-22 the script loaded {model.location} after the run's first update. If a follower has already"
                " logged the run, the log lacks this model.\nNext: in future runs, name it with"
                " `glasslog record --teacher` or `--evaluator`."
            )

    def _find_inputs(self, training: Training, recorder: Recorder, given: RunInputs) -> RunInputs:
        if recorder.path is None:
            return given
        sources = self._list_sources(training)
        is_resumed = recorder._is_resumed  # noqa: SLF001  no part of the public interface
        history = read_history(recorder.path, is_resumed=is_resumed) if sources or given.models else RunHistory()
        comparison = _Comparison(training, sources)

        # 1. The start is the source that has most of the initial weights.
        start = comparison.choose_start()
        base = given.base
        is_own_state = is_resumed or (history.is_continued and start is not None and not start.modules)
        if base is None and start is not None and start.is_whole and not is_own_state:
            base = BaseInput(start.location)
        loaded_from = None
        if (origin := start or next(filter(comparison.is_in_model, sources), None)) and not origin.modules:
            loaded_from = origin.location

        # 2. The base's samples identify its copies, such as the reference model of DPO.
        location = history.base or (None if base is None else base.location)
        base_source = next((source for source in sources if location and _is_at(source, location)), None)
        if base_source is not None and comparison.is_in_model(base_source):
            start = base_source  # the lab may name the smaller of two sources
        elif base_source is None and location and len(sources) > 1 and Path(location).is_absolute():
            base_source = Source(location, Path(location), matrices=sample_files(Path(location)))

        # 3. Whatever a continued run starts with is a state of its history, which names the sources itself.
        parts = comparison.list_parts(start)
        rest = [source for source in sources if source is not start and source not in parts]
        if history.is_continued or start is not None:
            rest = [source for source in rest if source not in comparison.held]  # the start has replaced its weights
        rest = [source for source in rest if not _is_copy(source, start) and self._is_for_new_run(source)]
        roles = dict.fromkeys(() if history.is_continued else parts, ModelRole.PART)
        roles |= dict.fromkeys(_drop_own(rest, comparison, history, base_source), ModelRole.UNSTATED)
        models = _add_named(given.models or (), {source: role for source, role in roles.items() if source.location})

        if self._loaded is not None:
            self._loaded.ignore_data()
            self._last_begin = self._loaded.count
            self._trained.update(filter(None, (start, *parts)))
            self._seen[recorder.start.run] = _Seen({*filter(None, [start]), *roles}, start, self._loaded.count)
            if not recorder.start.rank:
                root = recorder.start.initial_params
                has_base = base is not None
                line = "" if recorder.steps else describe_origin(recorder.path, root, loaded_from, has_base=has_base)
                for text in filter(None, (line, *describe_models(models, history if is_resumed else None))):
                    print_warning(text)
        return replace(given, base=base, loaded_from=None if recorder.steps else loaded_from, models=models)

    def _list_sources(self, training: Training) -> list[Source]:
        if self._loaded is not None:
            return self._loaded.list_sources()
        return [] if training.model is None else _list_reported(training.model)

    def _is_for_new_run(self, source: Source) -> bool:
        """Return whether a source outside the model may affect a new run, and was not only for an earlier one here."""
        if source.loaded_at > self._last_begin:
            return True
        is_freed = bool(source.modules) and all(module() is None for module in source.modules)
        return not is_freed and source not in self._trained


def _was_start(source: Source, journal: Path) -> bool:
    """Return whether a run began with this very file, so that a job which loads it again starts over."""
    is_unchanged = source.written is not None and source.written / 1e9 < read_start(journal).started + 1
    return is_unchanged and read_inputs(journal).loaded_from == source.location


def _list_reported(model: Any) -> list[Source]:
    """Return the sources that a model's configurations name, for a recorder that was attached after the loading.

    A model that was built from a saved configuration names it too, so only a source with the model's weights counts.
    """
    own = {sample_tensor(value) for value in model.parameters()}
    sources = dict[str, Source]()
    for module in model.modules():
        config = getattr(module, "config", None)
        name = getattr(config, "name_or_path", None)
        if not isinstance(name, str) or name in sources:
            continue
        sources[name] = Source("", None)
        if (place := locate_pretrained(name, {"revision": getattr(config, "_commit_hash", None)})) is not None:
            location, path = place
            sources[name] = Source(location, path, read_last_write(location), sample_files(path), is_model=True)
            sources[name].is_whole = True
            sources[name].modules.append(weakref.ref(module))
    return [source for source in sources.values() if not own.isdisjoint(source.list_samples())]


def _drop_own(
    sources: Sequence[Source], comparison: _Comparison, history: RunHistory, base: Source | None
) -> list[Source]:
    """Return the sources that are models, and neither a base, a copy of it, nor a state of the run's history."""
    states = [source.path for source in comparison.matched if source.path and comparison.is_in_model(source)]
    kept = list[Source]()
    for source in sources:
        if source.path is None or _is_copy(source, base) or any(_is_at(source, place) for place in history.bases):
            continue
        has_model_shapes = {matrix.shape for matrix in source.matrices} <= comparison.shapes
        is_average = has_model_shapes and history.may_have_written(source.path, source.written, states)
        if not is_average and not history.has_saved(source.path):
            kept.append(source)
    if all(source.is_model for source in kept):
        return kept
    # Tensors with unusual names are a model's if the script made parameters of them.
    in_use = {sample_tensor(value) for module in list_modules() for value in module.parameters(recurse=False)}
    return [source for source in kept if source.is_model or not in_use.isdisjoint(source.list_samples())]


def _add_named(named: Sequence[OtherModel], roles: dict[Source, ModelRole]) -> tuple[OtherModel, ...]:
    """Return the models that the lab named and those that were found, each once."""
    models = list[OtherModel]()
    left = dict(roles)
    for model in named:
        same = next((source for source in left if _is_at(source, model.location)), None)
        is_part = same is not None and left.pop(same) is ModelRole.PART
        role = ModelRole.PART if is_part and model.role is ModelRole.EVALUATOR else model.role
        if same is None or model.root is not None:
            models.append(replace(model, role=role))
        else:
            models.append(_describe(same, role))
    return (*models, *(_describe(source, role) for source, role in left.items()))


def _describe(source: Source, role: ModelRole = ModelRole.UNSTATED) -> OtherModel:
    return OtherModel(source.location, role=role, written=source.written)


def _is_at(source: Source, location: str) -> bool:
    """Return whether a location names a source: as its file or folder, or as its repository on the Hub."""
    if source.location == location or source.location.startswith((f"hf://{location}@", f"{location}@")):
        return True
    if source.path is None or not Path(location).is_absolute():
        return False
    own = source.path
    other = Path(location)
    if own.is_file() and other.is_dir():
        # A folder may hold several models, and stands only for the one with a standard name or the only one.
        is_main = own.stem in ("model", "pytorch_model") or len(list(other.glob(f"*{own.suffix}"))) == 1
        return is_main and own.parent.resolve() == other.resolve()
    if own.is_dir() and other.is_file():
        return other.stem in ("model", "pytorch_model") and other.parent.resolve() == own.resolve()
    return os.path.realpath(own) == os.path.realpath(other)


def _is_copy(source: Source, original: Source | None) -> bool:
    """Return whether a source has no matrix that the original lacks."""
    if original is None or not source.matrices:
        return source is original
    samples = original.list_samples()
    return all(not samples.isdisjoint(matrix.samples) for matrix in source.matrices)


def _count(parameters: set[_Parameter]) -> int:
    return sum(parameter.size for parameter in parameters)
