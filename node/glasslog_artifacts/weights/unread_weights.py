"""Detect that the tensors read are not all of a model's weights (K20), or are packed quantized weights (K22)."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from glasslog.weights.tensors import Tensor
from glasslog_artifacts.file_names import split_suffix
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.model_file_grouping import FoundModel
from glasslog_artifacts.weights.model_files import HashedFile, list_siblings
from glasslog_artifacts.weights.readers.dispatch import UNFINISHED, Formats
from glasslog_artifacts.weights.readers.tensor_layout import DISTRIBUTED, Owner, TensorLocation
from glasslog_host.text_files import quote

SHARDING = "DCP_SHARDING_INFO"  # PyTorch's metadata key for the offsets of a safetensors file's tensors
_CONSOLIDATE = "consolidate the checkpoint into one state dict first"
_RANK = re.compile(
    r"(?:rank[_-]?|(?:^|/)consolidated\.|(?:^|[/_.-])(?:shard|part|mp|tp|pp)[_-]?|(?:^|/)model(?=\d+-mp))(\d+(?:_\d+)*)",
    re.IGNORECASE,
)
_ALWAYS_PART = re.compile(
    r"(?:^|/)layer_\d+[-_][^/]*model_states\.pt$|(?:mp|tp|pp|ep)_rank_0*[1-9]|mp_rank_\d+_\d+/"
    r"|(?:^|/)consolidated\.0*[1-9]\d*\.pth$|model\d+-mp(?!1\.)\d+\.|world_size_(?!1_)\d+_rank"
)
_WEIGHT_NAMES = re.compile(
    r"model|weight|param|ckpt|checkpoint|policy|agent|classifier|(?:^|[_-])heads?[._-]|[_-][0-9.]+(?-i:b)[._-]",
    re.IGNORECASE,
)
_WORDS = frozenset({"U8", "I16", "U16", "I32", "U32"})
_PACKED = re.compile(r"(?:^|\.)(?:qweight|q_weight|weight_packed|W_q|trellis)$|_Q4(?:G\d+)?$")
_SCALES = re.compile(r"(.+)[._](?:scales?|absmax|qzeros|quant_state\.\w+)")


class Gap(NamedTuple):
    """Weights that were not read: the reason, and their size in bytes.

    ``is_certain`` is false for a file that may be only an export of the model, or not a model at all.
    """

    reason: str
    size: int
    is_certain: bool = True


def find_parts(location: Location, models: Sequence[FoundModel], files: Collection[HashedFile]) -> dict[str, str]:
    """Find weights that are only part of a larger model; return the reason for each, keyed by its first file."""
    by_name = {file.name: file for file in files}
    ranks = dict[str, dict[str, frozenset[Tensor] | None]]()  # by file name without its rank numbers
    for model in models:
        ranks.setdefault(_RANK.sub("#", model.files[0]), {})[model.files[0]] = frozenset(model.tensors)
    if not location.is_folder and _RANK.search(location.name):
        with suppress(OSError):
            for name in list_siblings(location):
                ranks.get(_RANK.sub("#", name), {}).setdefault(name, None)
    reasons = dict[str, str]()
    for model in models:
        name = model.files[0]
        stated = next(filter(None, (_describe_file(location, by_name[file], by_name) for file in model.files)), None)
        group = ranks[_RANK.sub("#", name)]
        # Ranks count from 0, unlike the ranks of LoRA. Data-parallel ranks save equal copies, each of them complete.
        is_rank = len(set(group.values())) > 1 and any(map(_is_first_rank, group))
        if reason := stated or _describe_tensors(model):
            reasons[name] = reason
        elif is_rank or _ALWAYS_PART.search(name):
            reasons[name] = f"{quote(name)} holds one rank's part of a parallel model; {_CONSOLIDATE}"
    return reasons


def _is_first_rank(name: str) -> bool:
    return any(not number.strip("0_") for number in _RANK.findall(name))


def _describe_file(location: Location, file: HashedFile, names: Collection[str]) -> str | None:
    is_single = location.path is not None and not location.is_folder
    if f"{file.name}.aria2" in names or (is_single and os.path.lexists(f"{location.path}.aria2")):
        return f"the download of {quote(file.name)} is unfinished: aria2's control file is beside it"
    if SHARDING in file.metadata:
        return f"{quote(file.name)} holds one rank's shards of a distributed checkpoint; {_CONSOLIDATE}"
    if file.hints.unread:
        return f"{quote(file.name)} {file.hints.unread}"
    return _describe_arrays(file) if file.hints.arrays else None


def _describe_arrays(file: HashedFile) -> str:
    fact = f"{quote(file.name)} holds NumPy arrays that may be weights, such as {quote(file.hints.arrays[0])}"
    return f"{fact}, which are not read; save them as tensors, or give --weights KEY for a network without them"


def _describe_tensors(model: FoundModel) -> str | None:
    name, shapes = quote(model.files[0]), {tensor.name: tensor.shape for tensor in model.tensors}
    empty = [key for key, shape in shapes.items() if shape == (0,)]
    if any(key.endswith(".weight") for key in empty) or len(empty) == len(shapes) > 1 or (empty and "zero_pp" in name):
        return f"{name} holds DeepSpeed ZeRO-3 placeholders instead of weights; {_CONSOLIDATE} (zero_to_fp32.py)"
    if any("flat_param" in key for key in shapes):
        return f"{name} holds flattened FSDP shards; {_CONSOLIDATE}"
    query, norm = shapes.get("layers.0.attention.wq.weight", ()), shapes.get("norm.weight", ())
    if _RANK.search(model.files[0]) and len(query) == 2 and len(norm) == 1 and 2 * query[0] <= norm[0]:
        return f"{name} holds one rank's part of a tensor-parallel model; {_CONSOLIDATE}"
    return None


def list_gaps(location: Location, files: Collection[HashedFile], formats: Formats) -> Iterator[tuple[str, Gap]]:
    """Yield the name of each file that holds or indicates unread weights, with their size and the reason."""
    listed = {name for file in files for name, _ in file.beside}
    unread = [file for file in files if file.format is None and not split_suffix(file.name)[0].startswith("._")]
    folder_sizes = Counter[str]()
    for file in unread:
        folder_sizes[file.name.partition("/")[0] if "/" in file.name else ""] += file.size
    for file in sorted(unread, key=lambda file: not file.hints.unread):
        name, (last, suffix) = file.name, split_suffix(file.name)
        if name in listed or last.startswith("optim"):
            continue
        if file.hints.unread:
            yield name, Gap(f"{quote(name)} {file.hints.unread}", file.size)
        elif UNFINISHED.search(name):
            is_certain = may_be_weights(name, formats)
            yield name, Gap(f"{quote(name)} is an unfinished download", file.size, is_certain)
        elif suffix == ".distcp" and not name.startswith("optim") and "/optim" not in name:
            yield name, Gap(f"{quote(name)} is a shard of a distributed checkpoint without its .metadata", file.size)
        elif formats.is_unread_checkpoint(name):
            size = folder_sizes[name.partition("/")[0] if "/" in name else ""]
            yield name, Gap(f"{quote(name)} is {formats.name_unread(name)}; its tensors are not read", size)
        elif may_be_weights(name, formats) and file.index is None:
            what = formats.name_unread(name) or "in an unknown format"
            yield name, Gap(f"{quote(name)} is {what}; its tensors are not read", file.size, is_certain=False)
    for file in files:
        if file.hints.arrays and not any(tensor.owner is Owner.MODEL for tensor in file.tensors):
            yield file.name, Gap(_describe_arrays(file), file.size, is_certain=False)
    yield from _list_unfinished(location)


def list_gaps_3(location: Location, files: Collection[HashedFile], formats: Formats) -> Iterator[tuple[str, Gap]]:
    """Like ``list_gaps``, but ignore the empty shard of a rank that had nothing to save.

    A shard that became empty is still noticed, because the metadata lists chunks in it.
    """
    has_metadata = {file.name.rpartition("/")[0] for file in files if file.format == DISTRIBUTED}
    kept = [
        file
        for file in files
        if file.size or not file.name.endswith(".distcp") or file.name.rpartition("/")[0] not in has_metadata
    ]
    return list_gaps(location, kept, formats)


def may_be_weights(name: str, formats: Formats) -> bool:
    """Return whether a file name suggests weights. Archives, pickles and ``.bin`` files also need a keyword in it."""
    name = UNFINISHED.sub("", name)
    last, suffix = split_suffix(name)
    if suffix in {".bin", ".dat", ".pkl", ".pickle", ".zip", ".tar", ".gz", ".tgz", ".xz", ".bz2", ".zst", ".7z", ""}:
        return _WEIGHT_NAMES.search(last) is not None or last.startswith("sha256-") or ".pth." in last
    return formats.is_weights(name) or formats.is_looked_into(name)


def _list_unfinished(location: Location) -> Iterator[tuple[str, Gap]]:
    """Yield the unfinished files of ``hf download``, which does not record their real names."""
    if location.path is None or not location.is_folder:
        return
    with suppress(OSError):
        for path in sorted((location.path / ".cache/huggingface/download").rglob("*.incomplete")):
            name = path.relative_to(location.path).as_posix()
            yield name, Gap(f"a download is unfinished ({quote(name)}); run it again, or delete that file", 0)


def list_packed(tensors: Collection[Tensor | TensorLocation]) -> list[str]:
    """Return the sorted names of the tensors that pack several quantized weights into each element."""
    scaled = {found[1] for tensor in tensors if (found := _SCALES.fullmatch(tensor.name))}
    return sorted(tensor.name for tensor in tensors if len(tensor.shape) > 1 and _is_packed(tensor, scaled))


def describe_packing(tensors: Collection[Tensor]) -> str | None:
    """Describe the packed tensors; None if there are none."""
    if not (packed := list_packed(tensors)):
        return None
    count = "1 tensor holds" if len(packed) == 1 else f"{len(packed):,} tensors hold"
    return f"{count} packed quantized weights, such as {quote(packed[0])}"


def _is_packed(tensor: Tensor | TensorLocation, scaled: Collection[str]) -> bool:
    if tensor.name in scaled and tensor.shape[1:] == (1,):  # bitsandbytes, which stores its bytes as any type
        return True
    if tensor.dtype not in _WORDS:
        return False
    module, _, last = tensor.name.replace("_blocks", ".blocks").rpartition(".")
    has_scales = last in {"weight", "blocks", "codes", "B", "_data"} and (module in scaled or tensor.name in scaled)
    return has_scales or _PACKED.search(tensor.name) is not None
