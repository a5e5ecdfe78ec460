"""Select the tensors that are the model, or explain why no content root can be given (K8, K20, K21)."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property

from glasslog.weights.tensors import content_root
from glasslog_artifacts.files.file_listing import Place
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.model_file_grouping import (
    FoundModel,
    MatchShard,
    choose_model,
    find_main,
    list_models,
    refuse_several,
    take_weights,
)
from glasslog_artifacts.weights.model_files import HashedFile, HashedTensor, open_file
from glasslog_artifacts.weights.readers.dispatch import Formats
from glasslog_artifacts.weights.readers.tensor_layout import AVERAGES, BOOKKEEPING, DISTRIBUTED, WEIGHTS, Hints, Owner
from glasslog_artifacts.weights.readers.value_types import is_dict, is_list
from glasslog_artifacts.weights.unread_weights import SHARDING, Gap
from glasslog_host.errors import refuse
from glasslog_host.shell_commands import quote_word
from glasslog_host.text_files import quote

ONLY_STATE = "the files hold only training state"
_PIPELINE, _MODULES = "model_index.json", "modules.json"  # these list components: diffusers, sentence-transformers
_PIPELINE_BYTES_MAX = 1 << 20
_WITHOUT_WEIGHTS = re.compile(r"Scheduler|Tokenizer|Processor|FeatureExtractor|Guidance")
_STANDARD = re.compile(r"(?:model|pytorch_model|adapter_model|diffusion_pytorch_model)[.-](?:.*\.)?(?:safetensors|bin)")
_VARIANT = re.compile(r"\.(?:fp32|fp16|bf16|fp8|ema|non_ema)[.-]")
# Computed from the configuration; whether transformers saves them depends on its version.
_BUFFER = re.compile(r"\.(?:position_ids|token_type_ids|inv_freq|masked_bias)$|\.(?:attn|attention)\.bias$")
# A part of the model and no export of it, such as SetFit's model_head.pkl.
_HEAD = re.compile(r"(?:[^/]*[_-])?(?:heads?|classifier)\.(?:pkl|pickle|joblib|sav|pt|pth|bin)", re.IGNORECASE)
_EXPORT_RATIO = 1.5  # an unidentified file more than this many times as large may be the real model
_CONFIGURED_BYTES = 1 << 20  # next to a model with a config.json, a smaller file is never another model
_RATIO_MAX = 16  # float32 weights with Adam's state are 6 times their bfloat16 export


def drop_bookkeeping(file: HashedFile) -> HashedFile:
    """Remove losses, counters and training state from a checkpoint's model, and a lone network's name prefix."""
    key, bookkeeping = file.hints.model_key, file.hints.bookkeeping
    networks = tuple(f"{name}." for name in file.hints.networks)
    if not key and not bookkeeping and not networks and not file.hints.state_arrays:
        return file
    before, tensors = file.metadata.get(WEIGHTS, ""), list[HashedTensor]()
    front, others = f"{key}." if key else "", tuple(f"{name}." for name in bookkeeping)
    for entry in file.tensors:
        name = entry.tensor.name
        full = f"{before}.{name}" if before and entry.owner is Owner.MODEL else name
        is_model = entry.owner is Owner.MODEL and name.startswith(front) and not f"{name}.".startswith(others)
        owner = Owner.MODEL if is_model or f"{full}.".startswith(networks) else Owner.OPTIMIZER
        name = name.removeprefix(front) if is_model and not networks else full
        tensors.append(HashedTensor(replace(entry.tensor, name=name), owner))
    metadata = {**file.metadata, WEIGHTS: "" if networks else f"{before}.{key}".strip(".")}
    pairs = zip(tensors, file.tensors, strict=True)
    moved = [new.tensor.name for new, old in pairs if old.owner is Owner.MODEL and new.owner is not Owner.MODEL]
    if left_out := [*moved, *file.hints.state_arrays]:
        metadata[BOOKKEEPING] = _list_names(left_out)
    hints = Hints(file.hints.by_content, file.hints.unread, arrays=file.hints.arrays)
    file = replace(file, tensors=tuple(tensors), metadata=metadata, hints=hints)
    averages = metadata.get(AVERAGES, "").split()
    is_average_alone = len(averages) == 1 and not any(entry.owner is Owner.MODEL for entry in tensors)
    return replace(take_weights([file], averages[0])[0], hints=hints) if is_average_alone else file


@dataclass(frozen=True, eq=False)
class SelectionRules:
    """The part of a reading version that a selection depends on.

    Attributes:
        formats: Format detection, and the reader of each format.
        match_shard: Parses the name of a numbered shard.
        find_parts: Finds the models that have no root because they are only a part of a larger one.
        list_gaps: Finds the unread weights that may leave a model without a root.
    """

    formats: Formats
    match_shard: MatchShard
    find_parts: Callable[[Location, Sequence[FoundModel], Collection[HashedFile]], dict[str, str]]
    list_gaps: Callable[[Location, Collection[HashedFile], Formats], Iterable[tuple[str, Gap]]]


@dataclass(frozen=True)
class Selection:
    """Chooses the model among a location's files. Without ``has_digests``, candidate models are assumed equal."""

    location: Location
    places: Mapping[str, Place]
    files: Sequence[HashedFile]
    rules: SelectionRules
    has_digests: bool = True

    @cached_property
    def _by_name(self) -> dict[str, HashedFile]:
        return {file.name: file for file in self.files}

    @cached_property
    def _models(self) -> list[FoundModel]:
        return list_models(self._by_name, self.rules.match_shard)

    @cached_property
    def _parts(self) -> dict[str, str]:
        return self.rules.find_parts(self.location, self._models, self.files) if self.has_digests else {}

    @cached_property
    def _gaps(self) -> dict[str, Gap]:
        gaps = {name: Gap(reason, self._by_name[name].size) for name, reason in self._parts.items()}
        unread = self.rules.list_gaps(self.location, self.files, self.rules.formats)
        return gaps | dict(unread) if self.has_digests else {}

    def choose(self, main: str | None) -> FoundModel:
        """Return the model, or an empty one with a ``reason`` if weights were not read; raises as ``choose_model``."""
        if main is not None and main in self._by_name and self._by_name[main].hints.unread:
            return FoundModel(reason=f"{quote(main)} {self._by_name[main].hints.unread}")
        if main in (None, _PIPELINE) and (components := self._list_components()):
            return self._join(_PIPELINE, components)
        if main in (None, _MODULES) and (components := self._list_modules()):
            return self._join(_MODULES, components)
        if main is not None:
            model = choose_model(self.location, self.files, main, self.rules.match_shard)
            return FoundModel(reason=self._parts[model.files[0]]) if model.files[0] in self._parts else model
        if not self._models:
            # This raises for a checkpoint of several moving averages.
            choose_model(self.location, self.files, None, self.rules.match_shard)
        return self._choose_in("")

    def list_holding(self, model: FoundModel) -> tuple[str, ...]:
        """Return the files of a chosen model, and those of its exact copies. A component's copy must be beside it."""
        chosen = [other for other in self._models if other.files[0] in model.files] if model.tensors else []
        copies = [
            other
            for other in self._models
            for part in chosen
            if len(chosen) == 1 or other.files[0].rpartition("/")[0] == part.files[0].rpartition("/")[0]
            if other is not part and set(other.tensors) == set(part.tensors)
        ]
        return tuple(dict.fromkeys(name for found in (*chosen, *copies) for name in found.files))

    def _choose_in(self, folder: str, outside: tuple[str, ...] = ()) -> FoundModel:
        def is_inside(name: str) -> bool:
            return name.startswith(folder) and not name.startswith(outside)

        gaps = {name: gap for name, gap in self._gaps.items() if is_inside(name)}
        found = [model for model in self._models if is_inside(model.files[0])]
        complete = [model for model in found if model.files[0] not in self._parts]
        if not complete:
            return FoundModel(reason=self._describe_nothing(gaps))
        kept = self._prefer(complete, folder)
        if (model := self._merge(kept)) is None:
            named = [model for model in kept if not self._is_by_content(model)]
            if named and self._merge(named) is None:
                refuse_several(self.location, named)
            names, largest = _list_names([model.files[0] for model in kept]), max(kept, key=self._measure)
            return FoundModel(
                reason=f"{len(kept)} models differ: {names}; to choose one, give {_format_main_option(largest)}"
            )
        for name, gap in gaps.items():
            if not self._outweighs(model, folder, name, gap):
                step = f"if {quote(model.files[0])} is the whole model, give {_format_main_option(model)}"
                return FoundModel(reason=f"{gap.reason}; {step}")
        others = [*dict.fromkeys([*(other.files[0] for other in found if other not in kept), *gaps])]
        heads = [name for name in others if _HEAD.fullmatch(name.removeprefix(folder))]
        if heads and not _HEAD.fullmatch(model.files[0].removeprefix(folder)):
            step = f"for the root of {quote(model.files[0])} alone, give {_format_main_option(model)}"
            return FoundModel(reason=f"{quote(heads[0])} may be the model's head, which a root would leave out; {step}")
        note = f"the model is {quote(model.files[0])}; only file digests cover {_list_names(others)}"
        return replace(model, note=note) if others else model

    def _describe_nothing(self, gaps: Mapping[str, Gap]) -> str:
        if certain := [gap.reason for gap in gaps.values() if gap.is_certain]:
            return certain[0]
        if gaps:
            return max(gaps.values(), key=lambda gap: gap.size).reason
        if any(file.format is not None for file in self.files):
            has_state = any(file.tensors for file in self.files)
            return ONLY_STATE if has_state else "the files hold no tensors"
        return self.rules.formats.describe_unread(self._by_name)

    def _prefer(self, models: list[FoundModel], folder: str) -> list[FoundModel]:
        """Return the candidate models, dropping variants and exports of one with a library's standard file name."""
        if not folder and (pinned := find_main(self.location, {model.files[0] for model in models})):
            return [model for model in models if model.files[0] == pinned]
        standard = [model for model in models if self._is_standard(model, folder)]
        if any(not _VARIANT.search(model.files[0]) for model in standard):
            models = [model for model in models if model not in standard or not _VARIANT.search(model.files[0])]
        if any(self._leads(model, folder, max(map(self._measure, models))) for model in standard):
            exports = {"onnx"} if f"{folder}config.json" in self._by_name else set[str]()
            named = [model for model in models if model in standard or not self._is_by_content(model)]
            return [model for model in named if model.format not in exports]
        largest = max(models, key=lambda model: sum(tensor.parameters for tensor in model.tensors))
        return [model for model in models if model.format == DISTRIBUTED or largest.format != DISTRIBUTED]

    def _merge(self, models: Sequence[FoundModel]) -> FoundModel | None:
        """Return the single model that all candidates represent; None if they differ."""
        if len(models) == 1 or (self.has_digests and len({content_root(model.tensors) for model in models}) == 1):
            return models[0]
        best = next((model for model in models if model.format == "safetensors"), models[0])
        others = [model for model in models if model is not best]
        is_one = all(model.format != best.format == "safetensors" and is_copy(best, model) for model in others)
        return best if is_one or not self.has_digests else None

    def _outweighs(self, model: FoundModel, folder: str, name: str, gap: Gap) -> bool:
        """Return whether a fully read model can be taken as the location's model, although other weights are unread."""
        if self._is_standard(model, folder):
            return self._leads(model, folder, gap.size)
        is_export = name.partition(".")[0] == model.files[0].partition(".")[0] != ""
        return not gap.is_certain and (is_export or gap.size <= _EXPORT_RATIO * self._measure(model))

    def _is_standard(self, model: FoundModel, folder: str) -> bool:
        name = model.files[0].removeprefix(folder).removesuffix(".index.json")
        return "/" not in name and _STANDARD.fullmatch(name) is not None

    def _leads(self, standard: FoundModel, folder: str, size: int) -> bool:
        """Return whether other weights of ``size`` bytes could be a checkpoint or export of the ``standard`` model."""
        slack = _CONFIGURED_BYTES if f"{folder}config.json" in self._by_name else 0
        return f"{folder}adapter_config.json" in self._by_name or size <= slack + _RATIO_MAX * self._measure(standard)

    def _is_by_content(self, model: FoundModel) -> bool:
        return any(self._by_name[name].hints.by_content for name in model.files)

    def _measure(self, model: FoundModel) -> int:
        """Return the total size of a model's files."""
        files = [self._by_name[name] for name in model.files]
        return sum(file.size + sum(key.size for _, key in file.beside) for file in files)

    def _read_json(self, name: str) -> object:
        if name not in self.places:
            return None
        with open_file(name, self.places[name]) as file, suppress(ValueError, RecursionError):
            return json.loads(file.read_at(0, min(file.size, _PIPELINE_BYTES_MAX)))
        return None

    def _has_model(self, component: str) -> bool:
        return any(model.files[0].startswith(f"{component}/") for model in self._models)

    def _list_components(self) -> list[str]:
        """Return the components of a diffusers pipeline that have weights, or ought to have some."""
        index = None if find_main(self.location, self._by_name) else self._read_json(_PIPELINE)
        return sorted(
            name
            for name, entry in (index.items() if is_dict(index) else ())
            if is_list(entry) and len(entry) > 1 and isinstance(entry[1], str) and not name.startswith("_")
            if self._has_model(name) or not _WITHOUT_WEIGHTS.search(entry[1])
        )

    def _list_modules(self) -> list[str]:
        """Return the module folders of a sentence transformer with weights in subfolders; "" is the top folder."""
        listed = self._read_json(_MODULES)
        entries = [entry for entry in listed if is_dict(entry)] if is_list(listed) else []
        kinds = {str(entry.get("path")): str(entry.get("type")) for entry in entries}
        found = [path for path, kind in kinds.items() if not path or self._has_model(path) or kind.endswith(".Dense")]
        return found if any(found) else []

    def _join(self, index: str, components: Sequence[str]) -> FoundModel:
        below = tuple(f"{name}/" for name in components if name)
        models = {name: self._choose_in(f"{name}/") if name else self._choose_in("", below) for name in components}
        for name, model in models.items():
            if not model.tensors:
                has_gap = any(gap.startswith(f"{name}/") for gap in self._gaps)
                reason = f"{index} names the component {quote(name)}, whose weights were not found"
                return FoundModel(reason=model.reason if has_gap or not name or self._has_model(name) else reason)
        if len(models) == 1:
            return models[components[0]]
        named = {
            f"{name}.{tensor.name}" if name else tensor.name: tensor
            for name in models
            for tensor in models[name].tensors
        }
        if len(named) != sum(len(model.tensors) for model in models.values()):
            refuse("WEIGHTS-14", f"two components of {index} hold a tensor of the same name")
        tensors = tuple(replace(tensor, name=name) for name, tensor in named.items())
        files = tuple(file for model in models.values() for file in model.files)
        note = f"the content root covers {', '.join(quote(model.files[0]) for model in models.values())}"
        return FoundModel((index, *files), models[components[0]].format, tensors, note=note)


class SelectionByOffsets(Selection):
    """The choice of reading version 3, which checks whether the tensors of PyTorch's safetensors shards are whole."""

    @cached_property
    def _parts(self) -> dict[str, str]:
        if not self.has_digests or not any(SHARDING in file.metadata for file in self.files):
            return super()._parts
        from glasslog_artifacts.weights.sharded_safetensors import find_parts_by_offsets

        return find_parts_by_offsets(self.location, self._models, self._by_name, self.places)


class SelectionByName(Selection):
    """The choice of reading version 1, which prefers no file, and gives a root even if other weights are unread."""

    def choose(self, main: str | None) -> FoundModel:
        """Return the only model, or the one in the file ``main``; raises as ``choose_model``."""
        return choose_model(self.location, self.files, main, self.rules.match_shard)

    def list_holding(self, model: FoundModel) -> tuple[str, ...]:
        """Return the files of a chosen model."""
        return model.files


def drop_unnamed(file: HashedFile) -> HashedFile:
    """Ignore the tensors of a file whose name does not say its format, as reading version 1 did."""
    return replace(file, format=None, tensors=()) if file.hints.by_content else file


def is_copy(model: FoundModel, other: FoundModel) -> bool:
    """Return whether ``other`` has only weights of ``model``.

    It may add buffers, a base model's prefix such as ``transformer.``, and names for tied tensors.
    """
    known = {tensor.name: (tensor.dtype, tensor.shape, tensor.content) for tensor in model.tensors}
    shared, rest = set[object](), set[object]()
    for tensor in (tensor for tensor in other.tensors if not _BUFFER.search(tensor.name)):
        value = (tensor.dtype, tensor.shape, tensor.content)
        counterpart = known.get(tensor.name) or known.get(tensor.name.partition(".")[2])
        if counterpart not in (None, value):
            return False
        (rest if counterpart is None else shared).add(value)
    return bool(shared) and rest <= shared


def _format_main_option(model: FoundModel) -> str:
    return f"--main {quote_word(model.files[0])}"


def _list_names(names: Sequence[str]) -> str:
    return ", ".join(map(quote, names[:4])) + (", ..." if len(names) > 4 else "")
