"""Read the weights of a DeepSpeed ZeRO-3 checkpoint without PyTorch, and without running its pickles (K20).

Each rank saves one slice of every parameter. The trained ones are laid end to end as float32 master weights in its
optimizer's file, in the order that rank 0's model file lists. Source: ``zero_to_fp32.py`` of DeepSpeed 0.20.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate, count, takewhile
from math import prod
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from glasslog_artifacts.weights.model_files import open_file
from glasslog_artifacts.weights.readers.dtypes import BITS
from glasslog_artifacts.weights.readers.pytorch import read_pytorch, read_saved_object
from glasslog_artifacts.weights.readers.safe_pickle import PickledCall
from glasslog_artifacts.weights.readers.tensor_bytes import read_source
from glasslog_artifacts.weights.readers.tensor_layout import WEIGHTS, Owner, Span, TensorLocation, check_shape
from glasslog_artifacts.weights.readers.torch_tensors import read_sizes
from glasslog_artifacts.weights.readers.value_types import is_dict, is_list
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

_MODEL_FILE = "zero_pp_rank_{}_mp_rank_00_model_states.pt"
_OPTIMIZER_FILE = "zero_pp_rank_{}_mp_rank_00_optim_states.pt"
_MASTERS = re.compile(r"optimizer_state_dict\.fp32_flat_groups\.\d+")
_BAD = "WEIGHTS-34"


class PartitionedTensor(NamedTuple):
    """A whole tensor. Its bytes are the ``spans`` of the files in ``folder``, followed by padding."""

    dtype: str
    shape: tuple[int, ...]
    folder: Path
    spans: Sequence[Span]

    def read_bytes(self) -> Iterator[bytes]:
        """Yield the tensor's canonical bytes; raises OperatingError FILE-nn."""
        left = _count_bytes(self.dtype, self.shape)
        for span in self.spans:
            length = min(left, span.length)
            left -= length
            with open_file(span.file, self.folder / span.file) as file:
                yield from read_source(Span(span.file, span.begin, span.begin + length), file)


def is_zero_3(folder: Path) -> bool:
    """Return whether a folder has the first file of a ZeRO-3 checkpoint."""
    return (folder / _MODEL_FILE.format(0)).is_file()


def find_partitioned(folder: Path) -> dict[str, PartitionedTensor]:
    """Return a ZeRO-3 checkpoint's parameters and buffers by name.

    Raises:
        OperatingError: WEIGHTS-52 a rank's file is missing or incomplete; WEIGHTS-nn, FILE-nn.
    """
    first = _MODEL_FILE.format(0)
    with open_file(first, folder / first) as file:
        saved = _read_entries(read_saved_object(file), "content")
    ranks = len(list(takewhile(lambda rank: (folder / _MODEL_FILE.format(rank)).exists(), count())))
    if saved.get("mp_world_size") != 1:
        refuse("WEIGHTS-16", f"{quote(first)} holds one part of a model that is also split by tensor parallelism")
    if saved.get("dp_world_size") != ranks:
        refuse("WEIGHTS-52", f"{quote(str(folder))} does not have one model file for each rank that saved it")
    own, buffers, found = _locate(folder, first), saved.get("buffer_names"), dict[str, PartitionedTensor]()
    for name in map(str, buffers if is_list(buffers) else ()):
        if (buffer := own.get(f"module.{name}")) is not None:
            found[name] = PartitionedTensor(buffer.dtype, buffer.shape, folder, [_require_span(buffer)])
    found |= _find_frozen(folder, _read_shapes(saved.get("frozen_param_shapes") or {}), ranks)
    groups = saved.get("param_shapes")
    if not is_list(groups):
        _malformed("list of parameters")
    trained = {name: shape for group in groups for name, shape in _read_shapes(group).items()}
    found |= _find_trained(folder, trained, ranks)
    ties = _read_entries(saved.get("shared_params") or {}, "list of tied parameters")
    return found | {str(name): found[str(source)] for name, source in ties.items() if str(source) in found}


def _find_frozen(folder: Path, shapes: Mapping[str, tuple[int, ...]], ranks: int) -> dict[str, PartitionedTensor]:
    files = [_locate(folder, _MODEL_FILE.format(rank)) for rank in range(ranks if shapes else 0)]
    found = dict[str, PartitionedTensor]()
    for name, shape in shapes.items():
        parts = [part for file in files if (part := file.get(f"frozen_param_fragments.{name}")) is not None]
        if len(parts) < ranks or {(part.dtype, part.shape) for part in parts} != {
            (parts[0].dtype, (-(-prod(shape) // ranks),))
        }:
            refuse("WEIGHTS-52", f"the slices of {quote(name)} do not add up to the tensor")
        found[name] = PartitionedTensor(parts[0].dtype, shape, folder, [_require_span(part) for part in parts])
    return found


def _find_trained(folder: Path, shapes: Mapping[str, tuple[int, ...]], ranks: int) -> dict[str, PartitionedTensor]:
    prefix = "bf16_" if (folder / f"bf16_{_OPTIMIZER_FILE.format(0)}").exists() else ""
    sizes = {name: _count_bytes("F32", (-(-prod(shape) // ranks),)) for name, shape in shapes.items()}
    spans = {name: list[Span]() for name in shapes}
    for rank in range(ranks):
        file = prefix + _OPTIMIZER_FILE.format(rank)
        if not (folder / file).exists():
            refuse("WEIGHTS-52", f"its shard {quote(file)} is missing")
        masters = [tensor for name, tensor in _locate(folder, file).items() if _MASTERS.fullmatch(name)]
        if any(tensor.dtype != "F32" for tensor in masters):
            refuse("WEIGHTS-16", f"the master weights in {quote(file)} are not float32")
        groups = [_require_span(tensor) for tensor in masters]
        starts, at = [0, *accumulate(group.length for group in groups)], 0
        if not groups or starts[-1] != sum(sizes.values()):
            refuse("WEIGHTS-52", f"the master weights in {quote(file)} do not add up to the model's parameters")
        for name, size in sizes.items():
            number = min(bisect_right(starts, at), len(groups)) - 1
            if at + size > starts[number + 1]:
                _malformed("order of parameters")
            begin, at = groups[number].begin + at - starts[number], at + size
            spans[name].append(Span(file, begin, begin + size))
    return {name: PartitionedTensor("F32", shape, folder, spans[name]) for name, shape in shapes.items()}


def _locate(folder: Path, name: str) -> dict[str, TensorLocation]:
    """Return a file's tensors by their whole key path."""
    with open_file(name, folder / name) as file:
        container = read_pytorch(name, file)
    if container is None:
        refuse(_BAD, f"{quote(name)} is not a PyTorch file")
    front = f"{container.metadata[WEIGHTS]}." if WEIGHTS in container.metadata else ""
    return {front * (tensor.owner is Owner.MODEL) + tensor.name: tensor for tensor in container.tensors}


def _require_span(tensor: TensorLocation) -> Span:
    if not isinstance(tensor.source, Span):
        refuse("WEIGHTS-16", f"the tensor {quote(tensor.name)} is not stored as one range of bytes")
    return tensor.source


def _read_shapes(value: object) -> dict[str, tuple[int, ...]]:
    shapes = {str(name): read_sizes(shape) for name, shape in _read_entries(value, "list of parameters").items()}
    for name, shape in shapes.items():
        check_shape(name, shape, _BAD)
    return shapes


def _read_entries(value: object, what: str) -> dict[Any, Any]:
    entries: object = value.entries if isinstance(value, PickledCall) else value
    return entries if is_dict(entries) else _malformed(what)


def _count_bytes(dtype: str, shape: tuple[int, ...]) -> int:
    return prod(shape) * BITS[dtype] // 8


def _malformed(what: str) -> NoReturn:
    refuse(_BAD, f"{quote(_MODEL_FILE.format(0))} has a malformed {what}")
