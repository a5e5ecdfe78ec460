"""Warn about a model's folder that looks incomplete, or whose model card names another licence."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import cast

from glasslog.predicates.hub_licence_ids import FAMILIES
from glasslog.predicates.licences import correct_case, correct_licence, is_allowed
from glasslog.predicates.pin import is_on_hub
from glasslog_api.parts.model_cards import list_stated_licences
from glasslog_api.publish.file_selection import FileSelection
from glasslog_api.publish.unintended_files import UNFINISHED, find_unintended, list_names
from glasslog_api.verify.result import Reason
from glasslog_artifacts.files.locations import Location, as_location, find_snapshot_pin
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.weights.weight_variants import is_weights_file
from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import quote_word
from glasslog_host.text_files import TextError, parse_table, quote

_CARD, _CONFIG, _ADAPTER_CONFIG = "README.md", "config.json", "adapter_config.json"
_TEXT_BYTES_MAX = 4 << 20
_TRANSFORMERS_WEIGHTS = re.compile(r"(?P<stem>(?:pytorch_)?model)(?P<shard>-\d+-of-\d+)?\.(?P<suffix>safetensors|bin)")
_TRANSFORMERS_FILES = ("generation_config.json", "tokenizer_config.json", "preprocessor_config.json")
_VOCABULARY = re.compile(r"tokenizer\.json|tekken\.json|.*vocab.*|.*\.(?:model|tiktoken|spm)(?:\.v\d+)?|.*\.py")
_BYTE_TOKENIZERS = ("ByT5", "Canine", "Perceiver", "Dia")  # these have no vocabulary file
_CUSTOM = "licenseref-"


def list_folder_warnings(location: Location, files: FileSelection, licence: str) -> list[Reason]:
    """Return the warnings about the selected files of a model that is released under ``licence``."""
    if not location.is_folder:
        return []
    step = "complete the folder before you publish, because a version's files are final"
    gaps = [*_list_missing(location, files.places), *_list_unfinished(location, files)]
    warnings = [Reason("incomplete-folder", f"the release looks incomplete: {gap}", step) for gap in gaps]
    warnings += _check_snapshot(location, {*files.places, *files.left_out})
    stated = _read_card_licences(location) if _CARD in files.places else []
    if stated and not any(_agrees(name, licence) for name in stated):
        fact = f"the model card states the licence {list_names(stated)}, but the release has {licence}"
        warnings.append(Reason("license-differs", fact, f"correct --license or {_CARD}", _CARD))
    return files.list_warnings() + warnings


def _list_missing(location: Location, names: Collection[str]) -> Iterator[str]:
    """Yield what transformers or PEFT would miss. A shard that its index names is checked with the tensors."""
    weights = [found for name in names if (found := _TRANSFORMERS_WEIGHTS.fullmatch(name))]
    has_weights = any(map(is_weights_file, names))
    if _CONFIG in names and not has_weights and "model_type" in _read_json(location, _CONFIG):
        yield f"it has a transformers {_CONFIG}, but no weights"
    is_transformers = any(name in names for name in _TRANSFORMERS_FILES) or any(found["shard"] for found in weights)
    if weights and is_transformers and _CONFIG not in names:
        yield f"it has {quote(weights[0][0])}, but no {_CONFIG}"
    indexes = {f"{found['stem']}.{found['suffix']}.index.json" for found in weights if found["shard"]}
    for index in sorted(indexes.difference(names)):
        yield f"it has shards, but no {index}"
    has_adapter = any(name.startswith("adapter_model.") for name in names)
    if has_adapter and _ADAPTER_CONFIG not in names:
        yield f"it has an adapter's weights, but no {_ADAPTER_CONFIG}"
    if _ADAPTER_CONFIG in names and not has_adapter:
        yield f"it has {_ADAPTER_CONFIG}, but no adapter_model.safetensors"
    if "tokenizer_config.json" in names and not any(map(_VOCABULARY.fullmatch, names)):
        kind = str(_read_json(location, "tokenizer_config.json").get("tokenizer_class"))
        if not kind.startswith(_BYTE_TOKENIZERS):
            yield "it has tokenizer_config.json, but no tokenizer.json or other vocabulary"


def _list_unfinished(location: Location, files: FileSelection) -> Iterator[str]:
    """Yield the signs of an interrupted download, also if these files are left out of the release."""
    found = find_unintended((*files.places, *files.left_out), lambda _name: False)
    names = [file.name for file in found if file.kind == UNFINISHED]
    if (folder := location.path) is not None:
        started = folder.glob(".cache/huggingface/download/**/*.incomplete")
        names += sorted(path.relative_to(folder).as_posix() for path in started)
    if names:
        yield f"a download into the folder did not finish, and left {list_names(names)}"


def _check_snapshot(location: Location, names: Collection[str]) -> Iterator[Reason]:
    """Yield a warning unless a cache snapshot is known to be complete. A loader caches only the files that it reads."""
    commit = find_snapshot_pin(location)
    if commit is None or location.path is None or is_on_hub(location.text):
        return
    folder = location.path.resolve()
    snapshot = next(path for path in (folder, *folder.parents) if path.name == commit.commit)
    below = "".join(f"{part}/" for part in folder.relative_to(snapshot).parts)
    listed = _read_listing(snapshot)
    if listed is None:
        fact = f"the release may be incomplete: the cache has no list of the files of {commit.url}"
    else:
        expected = (name.removeprefix(below) for name in listed if name.startswith(below))
        if not (missing := sorted(name for name in expected if name not in names and not is_metadata(name))):
            return
        fact = f"the release is incomplete: the cache lacks {list_names(missing)} of {commit.url}"
    address = quote_word(f"{commit.url}/{below}".rstrip("/"))
    step = f"give {address} as the model, which downloads all files; do that first, because a version's files are final"
    yield Reason("incomplete-folder", fact, step)


def _read_listing(snapshot: Path) -> Collection[str] | None:
    """Return a commit's files as the Hub's client cached their list, which only a download of a snapshot does."""
    listing = _read_json(as_location(snapshot.parent.parent), f"trees/{snapshot.name}.json").get("files")
    return cast("dict[str, object]", listing) if isinstance(listing, dict) else None


def _read_json(location: Location, name: str) -> dict[str, object]:
    with suppress(OperatingError, TextError):
        return dict(parse_table(location.read_file(name, _TEXT_BYTES_MAX) or b"{}", is_json=True))
    return {}


def _read_card_licences(location: Location) -> list[str]:
    """Return the licences in the model card's YAML metadata; none if it cannot be read."""
    with suppress(OperatingError):
        return list_stated_licences(location.read_file(_CARD, _TEXT_BYTES_MAX) or b"")
    return []


def _agrees(stated: str, expression: str) -> bool:
    """Return whether a model card's licence may be one of those in an SPDX expression."""
    terms = [_drop_version_choice(term) for term in re.split(r"[\s()]+", expression)]
    if is_allowed(_drop_version_choice(correct_case(stated)), [*terms, expression]):
        return True
    if stated.lower() in FAMILIES:
        return any(term.removeprefix(_CUSTOM).startswith(stated.lower()) for term in terms)
    # A licence without an SPDX identifier, such as the Hub's llama3, can have any name after LicenseRef-.
    is_custom = stated.lower().startswith(_CUSTOM) or correct_licence(stated) is None
    return is_custom and _CUSTOM in expression.lower()


def _drop_version_choice(licence: str) -> str:
    return re.sub(r"(?:-or-later|\+)$", "", licence.lower())
