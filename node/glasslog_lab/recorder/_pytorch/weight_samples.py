"""Decide from sampled elements whether a save holds the trained model, and hash such a save (custody.md, C9).

A script may also save a teacher, an average or its optimizer. Samples tell these apart, also if no process ever has
all of the model's weights.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache
from importlib import import_module
from math import ceil, prod
from pathlib import Path
from typing import Any, NamedTuple

from glasslog_artifacts.weights.readers.dtypes import BITS, TORCH_DTYPES
from glasslog_artifacts.weights.tensor_access import find_tensors
from glasslog_artifacts.weights.zero_checkpoints import find_partitioned, is_zero_3
from glasslog_lab.recorder._pytorch.devices import read_sample
from glasslog_lab.recorder._pytorch.module_inspection import list_tensors
from glasslog_lab.recorder._pytorch.shard_layout import FlatRange, read_sharded
from glasslog_lab.recorder.digests import WIDE_FLOATS, Form, State, make_prefix, make_state, new_hasher

_PROBES_MAX = 32  # parameters that are sampled after every step, at about 10 µs each
_WRAPPERS = re.compile(r"(?<![^.])(?:_orig_mod|_checkpoint_wrapped_module)\.")

Mark = tuple[tuple[int, ...], str, bytes]  # a tensor's shape and type, and the sampled elements of its local part


class Sample(NamedTuple):
    """What one rank expects of a tensor in a saved checkpoint.

    Attributes:
        first: Its own name, or the first name that is tied to it.
        dtype: Its type in the checkpoint.
        is_needed: Whether the checkpoint is incomplete without it.
        start: The row-major position of the sampled elements in the whole tensor.
        data: The sampled elements; empty if this rank has none.
        data_dtype: Their type. Under ZeRO 3 it may be narrower than that of the saved master weights.
    """

    name: str
    first: str
    dtype: str
    shape: Sequence[int]
    is_needed: bool
    start: int
    data: bytes
    data_dtype: str


class Sampler:
    """Samples one rank's part of a model. Elements that were probed after the last step replace the current ones."""

    def __init__(self) -> None:
        self._probes = dict[int, tuple[int, Callable[[], Any]]]()  # by parameter id: the local size, and the elements

    def probe(self, parameters: Sequence[Any]) -> None:
        """Start reading a few elements of some of the parameters that a step has just updated."""
        for parameter in parameters[:: ceil(len(parameters) / _PROBES_MAX) or 1]:
            with suppress(RuntimeError):  # a layout or subclass without a flat view
                local = _find_local(parameter)
                self._probes[id(parameter)] = local.numel(), read_sample(local)

    def list_marks(self, parameters: Iterable[Any]) -> set[Mark]:
        """Return the marks that a saved copy of these parameters has."""
        return {_make_mark(value, self._read(value, _find_local(value))) for value in parameters}

    def list_samples(self, model: Any, trained: Collection[int], *, is_whole: bool, has_buffers: bool) -> list[Sample]:
        """Describe this rank's part of a sharded model, whose ``trained`` parameters have these ids.

        A checkpoint needs every tensor if it must be ``is_whole``. Other tensors than the trained ones are sampled
        only if this rank ``has_buffers`` that count.
        """
        samples, firsts = list[Sample](), dict[int, str]()
        for name, value in read_sharded(model).items():
            owner = value.owner if isinstance(value, FlatRange) else value
            is_trained, (shape, local, locate) = id(owner) in trained, _find_part(value)
            data_dtype, start, data = _name_dtype(local), 0, b""
            if local.numel() and (is_trained or has_buffers):
                start, count = locate(local.numel() // 2)
                data = _to_bytes(self._read(owner, local)()[: max(0, count)])
            dtype = "F32" if is_trained and hasattr(value, "ds_tensor") else data_dtype
            name = _WRAPPERS.sub("", name)  # noqa: PLW2901  savers differ in whether they keep these
            first = firsts.setdefault(id(value), name)
            samples.append(Sample(name, first, dtype, list(shape), is_trained or is_whole, start, data, data_dtype))
        return samples

    def _read(self, owner: Any, local: Any) -> Callable[[], Any]:
        size, probe = self._probes.get(id(owner), (-1, None))
        return probe if probe is not None and size == local.numel() else read_sample(local.reshape(-1))


def read_samples(receive: Callable[[], Iterable[Any]]) -> list[list[Sample]]:
    """Return the samples in the other ranks' messages."""
    return [[Sample(*fields) for fields in message] for message in receive()]


def mark_tensors(tensors: Iterable[Any], shapes: Collection[tuple[int, ...]]) -> set[Mark]:
    """Return the marks of those saved tensors that have one of these shapes."""
    marks = set[Mark]()
    for tensor in tensors:
        with suppress(RuntimeError, ValueError):  # a tensor without readable elements is no copy of a parameter
            if tuple(tensor.shape) in shapes:
                marks.add(_make_mark(tensor, read_sample(_find_local(tensor).reshape(-1))))
    return marks


def _make_mark(tensor: Any, read: Callable[[], Any]) -> Mark:
    return tuple(tensor.shape), _name_dtype(tensor), _to_bytes(read())


def _name_dtype(tensor: Any) -> str:
    dtype = str(tensor.dtype).partition(".")[2]
    return TORCH_DTYPES.get(dtype, dtype.upper())


def _to_bytes(tensor: Any) -> bytes:
    return bytes(next(list_tensors({"": tensor})).data)


def _find_local(tensor: Any) -> Any:
    """Return the elements that this rank holds: a partition of ZeRO 3, a ``DTensor``'s shard, or all."""
    return getattr(tensor, "ds_tensor", getattr(tensor, "_local_tensor", tensor)).detach()


def _find_part(value: Any) -> tuple[tuple[int, ...], Any, Callable[[int], tuple[int, int]]]:
    """Return a tensor's whole shape, this rank's elements, and a function that locates one of these.

    The function returns the element's position in the whole tensor, and how many local elements are adjacent there.
    """
    if isinstance(value, FlatRange):
        part = value.locate()
        shape, local, offset = part.shape, part.local, part.offset
    elif hasattr(value, "ds_tensor"):
        local, rank = _find_local(value), import_module("torch.distributed").get_rank(value.ds_process_group)
        shape, offset = tuple(value.ds_shape), rank * local.numel()
    elif hasattr(value, "placements"):
        return tuple(value.shape), _find_local(value), lambda index: _locate_in_block(value, index)
    else:
        shape, local, offset = tuple(value.shape), value.detach(), 0
    return shape, local, lambda index: (offset + index, prod(shape) - offset - index)  # ZeRO 3 pads the last partition


def _locate_in_block(tensor: Any, index: int) -> tuple[int, int]:
    find_block = import_module("torch.distributed.tensor._utils").compute_local_shape_and_global_offset
    sides, corner = find_block(tensor.shape, tensor.device_mesh, tensor.placements)
    position, stride, count = 0, 1, sides[-1] - index % sides[-1] if sides else 1
    for side, first, whole in reversed(list(zip(sides, corner, tensor.shape, strict=True))):
        index, within = divmod(index, side)
        position, stride = position + (first + within) * stride, stride * whole
    return position, count


class _Stored(NamedTuple):
    """A tensor in a checkpoint's files."""

    dtype: str
    shape: tuple[int, ...]
    read_bytes: Callable[[], Iterator[bytes]]


class _Hashed(NamedTuple):
    """A stored tensor's digests, and the elements that were asked for, by their position and number of bytes."""

    content: bytes
    cast: bytes | None
    elements: dict[tuple[int, int], bytes]


def hash_saved(
    path: Path, own: Sequence[Sample], others: Callable[[], Sequence[Sequence[Sample]]], check: Callable[[], None]
) -> State | None:
    """Return the state of the model that is saved at ``path``; None if that lacks some rank's samples.

    ``others`` is asked for the other ranks' samples only if this rank's ``own`` may be there. ``check`` is called
    between reads, and may raise to stop them.

    Raises:
        OperatingError: The files cannot be read.
    """
    stored = {_WRAPPERS.sub("", name): tensor for name, tensor in _find_stored(path).items()}
    if not any(_may_match(own, prefix, stored, check) for prefix in _list_prefixes(own, stored)):
        return None
    ranks = [(samples, _list_prefixes(samples, stored)) for samples in (own, *others())]
    wanted = dict[str, set[tuple[int, int]]]()
    for samples, prefixes in ranks:
        for prefix in prefixes:
            for name, sample in _pair(samples, prefix, stored):
                wanted.setdefault(name, set()).add(_find_range(sample))

    @cache
    def read(name: str) -> _Hashed:
        return _hash_stored(stored[name], wanted[name], check)

    def is_match(samples: Sequence[Sample], prefix: str) -> bool:
        return all(_is_equal(sample, read(name)) for name, sample in _pair(samples, prefix, stored))

    chosen = list[tuple[Sequence[Sample], str]]()
    for samples, prefixes in ranks:
        if (matching := next((prefix for prefix in prefixes if is_match(samples, prefix)), None)) is None:
            return None
        chosen.append((samples, matching))
    keeps_prefixes = len({prefix for _, prefix in chosen}) > 1  # pipeline stages may use the same names
    form, contents, casts = Form(), dict[bytes, bytes](), dict[bytes, bytes]()
    for samples, prefix in chosen:
        for name, sample in _pair(samples, prefix, stored):
            key, form[key], _ = make_prefix(prefix * keeps_prefixes + sample.name, sample.dtype, tuple(sample.shape))
            contents[key], cast, _ = read(name)
            if cast is not None:
                casts[key] = cast
    return make_state(form, contents, casts)


def _find_stored(path: Path) -> dict[str, _Stored]:
    if is_zero_3(path):
        return {name: _Stored(one.dtype, one.shape, one.read_bytes) for name, one in find_partitioned(path).items()}
    found = find_tensors(path, follow=True)
    return {name: _Stored(one.placed.dtype, one.placed.shape, one.read_bytes) for name, one in found.items()}


def _may_match(
    samples: Sequence[Sample], prefix: str, stored: Mapping[str, _Stored], check: Callable[[], None]
) -> bool:
    """Compare only the smallest sampled matrix, which tells most other models apart without reading them."""
    pairs = (pair for pair in _pair(samples, prefix, stored) if pair[1].data)
    name, sample = min(pairs, key=lambda pair: (len(pair[1].shape) < 2, prod(pair[1].shape)))
    return _is_equal(sample, _hash_stored(stored[name], [_find_range(sample)], check))


def _list_prefixes(samples: Sequence[Sample], stored: Mapping[str, _Stored]) -> list[str]:
    """Return the prefixes under which the stored tensors have all that a rank needs, by name, type and shape."""
    needed = [sample for sample in samples if sample.is_needed]
    if not any(sample.data for sample in needed):
        return []
    ends = [f".{sample.name}" for sample in needed if sample.first == needed[0].first]
    prefixes = {name.removesuffix(end[1:]) for name in stored for end in ends if f".{name}".endswith(end)}
    return sorted(prefix for prefix in prefixes if len(list(_pair(needed, prefix, stored))) == len(needed))


def _pair(samples: Sequence[Sample], prefix: str, stored: Mapping[str, _Stored]) -> Iterator[tuple[str, Sample]]:
    """Yield each sample with the name of its stored tensor. A file may have only one of several tied names."""
    present = {sample.first: prefix + sample.name for sample in samples if prefix + sample.name in stored}
    for sample in samples:
        name = prefix + sample.name if prefix + sample.name in stored else present.get(sample.first)
        if name is not None and (stored[name].dtype, stored[name].shape) == (sample.dtype, tuple(sample.shape)):
            yield name, sample


def _find_range(sample: Sample) -> tuple[int, int]:
    """Return the offset and number of the stored bytes that a sample covers."""
    width = BITS[sample.dtype] // 8
    return sample.start * width, 8 * len(sample.data) // BITS[sample.data_dtype] * width


def _is_equal(sample: Sample, hashed: _Hashed) -> bool:
    found = hashed.elements[_find_range(sample)]
    return sample.data == (found if sample.dtype == sample.data_dtype else _cast(found, "F32", sample.data_dtype))


def _cast(data: bytes, source: str, target: str) -> bytes:
    torch: Any = import_module("torch")
    types = {"F64": torch.float64, "F32": torch.float32, "F16": torch.float16, "BF16": torch.bfloat16}
    return data and _to_bytes(torch.frombuffer(bytearray(data), dtype=types[source]).to(types[target]))


def _hash_stored(tensor: _Stored, ranges: Collection[tuple[int, int]], check: Callable[[], None]) -> _Hashed:
    dtype, hasher, cast_hasher = tensor.dtype, new_hasher(), new_hasher()
    elements, waiting = dict.fromkeys(ranges, b""), sorted(ranges, reverse=True)
    begun, at, rest = list[tuple[int, int]](), 0, b""
    for piece in tensor.read_bytes():
        check()
        hasher.update(piece)
        while waiting and waiting[-1][0] < at + len(piece):
            begun.append(waiting.pop())
        for offset, size in begun:
            elements[offset, size] += piece[max(0, offset - at) : offset + size - at]
        at += len(piece)
        begun = [(offset, size) for offset, size in begun if offset + size > at]
        if dtype in WIDE_FLOATS:
            rest += piece
            whole = len(rest) - len(rest) % (BITS[dtype] // 8)
            cast_hasher.update(_cast(rest[:whole], dtype, "BF16"))
            rest = rest[whole:]
    return _Hashed(hasher.digest(), cast_hasher.digest() if dtype in WIDE_FLOATS else None, elements)
