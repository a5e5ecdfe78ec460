"""Decide whether the files of PyTorch's ``HuggingFaceStorageWriter`` have whole tensors (K20).

The writer marks every file with its tensors' offsets, but not with their full shapes. So the first rank's part of a
tensor looks like a smaller tensor, and only the index, which adds up the bytes of all ranks, tells them apart.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace

from glasslog_artifacts.files.file_listing import Place
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.model_file_grouping import FoundModel
from glasslog_artifacts.weights.model_files import HashedFile, open_file
from glasslog_artifacts.weights.readers.dtypes import byte_count
from glasslog_artifacts.weights.readers.value_types import is_dict, is_list
from glasslog_artifacts.weights.unread_weights import SHARDING, find_parts
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote


def find_parts_by_offsets(
    location: Location, models: Sequence[FoundModel], files: Mapping[str, HashedFile], places: Mapping[str, Place]
) -> dict[str, str]:
    """Like ``find_parts``, but a file with PyTorch's offsets is no part if its tensors are shown to be whole."""
    unmarked = [replace(file, metadata=_without_offsets(file.metadata)) for file in files.values()]
    reasons = find_parts(location, models, unmarked)
    for model in models:
        members = [files[name] for name in model.files]
        if any(SHARDING in file.metadata for file in members) and (reason := _explain_part(model, members, places)):
            reasons[model.files[0]] = reason
    return reasons


def _without_offsets(metadata: Mapping[str, str]) -> dict[str, str]:
    return {key: text for key, text in metadata.items() if key != SHARDING}


def _explain_part(model: FoundModel, members: Sequence[HashedFile], places: Mapping[str, Place]) -> str | None:
    """Return why a model's tensors may not be whole; None if they are."""
    save_again = "save with HuggingFaceStorageWriter(save_distributed=True, enable_consolidation=True)"
    for file in members:
        if SHARDING in file.metadata and not _begins_at_origin(file):
            return f"{quote(file.name)} holds one rank's shards of a distributed checkpoint; {save_again}"
    first = members[0]
    total = None if first.index is None else _read_total_size(first, places[first.name])
    if total is None:
        fact = f"{quote(first.name)} may hold only one rank's shards, because no index gives the model's total size"
        return f"{fact}; give the folder with the writer's index, or {save_again}"
    found = sum(byte_count(tensor.dtype, tensor.parameters) for tensor in model.tensors)
    if found != total:
        fact = f"{quote(first.name)} counts {total:,} bytes of tensors, but its files have {found:,}"
        return f"{fact}, as if ranks overwrote each other's shards; {save_again}"
    return None


def _begins_at_origin(file: HashedFile) -> bool:
    """Return whether the metadata gives each of a file's tensors the offset 0 in every dimension."""
    listed = _parse(file.metadata[SHARDING])
    for entry in file.tensors:
        offsets = _find_field(listed, entry.tensor.name, "saved_offsets")
        if not is_list(offsets) or any(offset != 0 for offset in offsets):
            return False
    return True


def _read_total_size(index: HashedFile, place: Place) -> int | None:
    with open_file(index.name, place) as file:
        if file.key != index.key:
            refuse("FILE-05", f"{quote(index.name)} changed while it was read")
        total = _find_field(_parse(file.read_at(0, file.size)), "metadata", "total_size")
    return total if isinstance(total, int) else None


def _parse(text: str | bytes) -> object:
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        return None


def _find_field(value: object, *path: str) -> object:
    for key in path:
        value = value.get(key) if is_dict(value) else None
    return value
