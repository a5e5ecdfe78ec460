"""List a model's tensors as the model uses them, whichever way they are stored (F1). This needs NumPy.

Quantizers spread one weight matrix over several stored tensors: codes, scales, zero points. Here it is one tensor.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, partial
from math import prod
from typing import Any, NamedTuple

import numpy as np

from glasslog_artifacts.files.file_listing import Place
from glasslog_artifacts.files.locations import Location, Skip, Where, as_location
from glasslog_artifacts.weights.dequantize import COUNTS, PACKINGS, Array
from glasslog_artifacts.weights.model_files import find_beside, open_file
from glasslog_artifacts.weights.quantized_layers import BATCH, Layer, LayoutError, Part, Settings, parse_object
from glasslog_artifacts.weights.quantized_layouts import recognise
from glasslog_artifacts.weights.readers.value_types import is_dict
from glasslog_artifacts.weights.tensor_access import StoredTensor, find_tensors
from glasslog_artifacts.weights.unread_weights import list_packed
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_CONFIG_BYTES_MAX = 16 << 20
_OWN_CONFIGS = {"quantize_config.json": "gptq", "quant_config.json": "awq"}  # older quantizers write only these


@dataclass(frozen=True, slots=True)
class LogicalTensor:
    """A tensor under the name and shape that it has without quantization.

    ``storage`` is a dtype (``BF16``, ``GGML_Q4_K``) or a quantizer's layout (``GPTQ``), with ``bits`` for each value.
    ``sources`` are the stored tensors that ``decode`` reads, by suffix and with the codes first. ``seen`` has the
    digests of those that the layout was read from.
    """

    name: str
    shape: tuple[int, ...]
    storage: str
    bits: float
    sources: Mapping[str, StoredTensor] = field(compare=False)
    decode: Callable[[Mapping[str, Part]], Iterator[Array]] = field(compare=False)
    seen: Mapping[str, bytes] = field(compare=False, default_factory=dict[str, bytes])

    @property
    def parts(self) -> tuple[StoredTensor, ...]:
        """The stored tensors that it is read from, the codes first."""
        return tuple(self.sources.values())

    @property
    def is_plain(self) -> bool:
        """Whether it is one stored tensor, whose dtype is ``storage``."""
        return self.storage in PACKINGS

    @property
    def is_weight(self) -> bool:
        """Whether it can hold weights, unlike positions, masks and counters."""
        return self.storage not in COUNTS

    def read_numbers(self, count: int = BATCH, digests: Mapping[str, bytes] | None = None) -> Iterator[Array]:
        """Yield the values in row-major order, ``count`` at a time; as float32, or float64 for F64 and wide integers.

        ``digests`` has the content digest of each stored tensor by name. The bytes are checked against it at the end.

        Raises:
            OperatingError: FILE-05 the bytes have another digest; FILE-nn, LOCATION-nn.
        """
        parts = {suffix: Part(tensor) for suffix, tensor in self.sources.items()}
        blocks, held, size = self.decode(parts), list[Array](), 0
        while (numbers := _decode_next(blocks)) is not None:
            held.append(numbers.reshape(-1))
            size += numbers.size
            if size >= count:
                joined, whole = np.concatenate(held), size - size % count
                yield from joined[:whole].reshape(-1, count)
                held, size = [joined[whole:]], size - whole
        if size:
            yield np.concatenate(held)
        for suffix, part in parts.items():
            name, digest = self.sources[suffix].placed.name, part.finish()
            if digest != self.seen.get(suffix, digest) or (digests is not None and digest != digests.get(name)):
                refuse("FILE-05", f"tensor {quote(name)} changed while it was read")

    def read_rows(self, columns: int | None = None, digests: Mapping[str, bytes] | None = None) -> Iterator[Array]:
        """Yield float32 blocks of whole rows, whose heights depend only on ``columns``; raises as ``read_numbers``.

        By default a row is everything but the first dimension.
        """
        width = columns or prod(self.shape[1:]) or 1
        for numbers in self.read_numbers(max(1, BATCH // width) * width, digests):
            with np.errstate(over="ignore"):
                rows = numbers.astype("<f4", copy=False)
            yield rows.reshape(-1, width)


class LogicalModel(NamedTuple):
    """A model's readable tensors, the reason for each unreadable one, and its tensors as stored, all by name."""

    tensors: Mapping[str, LogicalTensor]
    unreadable: Mapping[str, str]
    stored: Mapping[str, StoredTensor]


def find_logical_tensors(
    path: Where, *, main: str | None = None, follow: bool = False, skip: Skip | None = None, reading: int | None = None
) -> LogicalModel:
    """List the tensors of the model at ``path``, without digesting them; raises as ``find_tensors``."""
    location = as_location(path)
    stored = find_tensors(location, main=main, follow=follow, skip=skip, reading=reading)
    read_configs = _Configs(location, stored, follow)
    tensors, unreadable = dict[str, LogicalTensor](), dict[str, str]()
    packed, used = set(list_packed([tensor.placed for tensor in stored.values()])), set[str]()
    for name, tensor in stored.items():
        if (found := recognise(name, stored)) is None:
            continue
        prefix, weights, find = found
        layer = Layer(prefix, stored, partial(read_configs, tensor.placed.source.file))
        used.add(name)
        if weights != name and (weights in stored or weights in tensors or weights in unreadable):
            unreadable[name] = f"its layer has two weights named {quote(weights)}"
            continue
        try:
            shape, storage, bits, decode = find(layer)
        except LayoutError as error:
            unreadable[weights] = str(error)
        else:
            tensors[weights] = LogicalTensor(weights, shape, storage, bits, layer.parts, decode, layer.seen)
            used.update(part.placed.name for part in layer.parts.values())
    for name, tensor in stored.items():
        dtype, shape = tensor.placed.dtype, tensor.placed.shape
        if name in used:
            continue
        if name in packed:
            unreadable[name] = "it holds packed weights in a layout that glasslog cannot decode"
        elif (packing := PACKINGS.get(dtype)) is None:
            unreadable[name] = f"glasslog cannot decode the type {dtype}"
        else:
            decode = partial(_decode_plain, prod(shape))
            tensors[name] = LogicalTensor(name, shape, dtype, 8 * packing.size / packing.count, {"": tensor}, decode)
    return LogicalModel(tensors, unreadable, stored)


def describe_unreadable(unreadable: Mapping[str, str]) -> str | None:
    """Describe the unreadable tensors in a clause, with the reason for the first; None if there are none."""
    if not unreadable:
        return None
    name = min(unreadable)
    if len(unreadable) == 1:
        return f"the tensor {quote(name)} cannot be read: {unreadable[name]}"
    return f"{len(unreadable):,} tensors cannot be read, such as {quote(name)}: {unreadable[name]}"


def _decode_plain(count: int, parts: Mapping[str, Part]) -> Iterator[Array]:
    return (parts[""].read_numbers(min(BATCH, count - first)) for first in range(0, count, BATCH))


def _decode_next(blocks: Iterator[Array]) -> Array:
    with np.errstate(all="ignore"):  # untrusted scales may have any value
        return next(blocks, None)


class _Configs:
    """The quantizers' settings in each folder of a model, read when a layout first needs them."""

    def __init__(self, location: Location, stored: Mapping[str, StoredTensor], follow: bool) -> None:
        self._location, self._stored, self._follow = location, stored, follow
        self._read_once = cache(self._read_folder)

    def __call__(self, file: str) -> Settings:
        """Return the settings beside a weight file; raises LayoutError if a configuration is invalid."""
        found = self._read_once(file[: file.rfind("/") + 1])
        if isinstance(found, str):
            raise LayoutError(found)
        return found

    def _read_folder(self, folder: str) -> Settings | str:
        try:
            model = self._read(f"{folder}config.json")
            own = {method: self._read(folder + name) for name, method in _OWN_CONFIGS.items()}
        except LayoutError as error:
            return str(error)
        except OperatingError as error:
            if error.code.startswith(("FILE-05", "LOCATION")):
                raise
            return error.fact
        holders = [holder for holder in (model, model.get("text_config")) if is_dict(holder)]
        keys = ("quantization_config", "quantization", "compression_config")
        found = [config for holder in holders for key in keys if is_dict(config := holder.get(key))]
        return Settings(found + [{"quant_method": method, **config} for method, config in own.items() if config])

    def _read(self, name: str) -> dict[str, Any]:
        if (place := self._find(name)) is None:
            return {}
        with open_file(name, place) as file:
            if file.size > _CONFIG_BYTES_MAX:
                raise LayoutError(f"{quote(name)} has more than {_CONFIG_BYTES_MAX >> 20} MiB")
            return parse_object(file.read_at(0, file.size), name)

    def _find(self, name: str) -> Place | None:
        try:
            if self._location.is_folder:
                return next(iter(self._stored.values())).find_place(name)
            return find_beside(self._location, {name: self._location.name}, follow=self._follow)[name]
        except OperatingError as error:
            if error.code not in ("FILE-01", "WEIGHTS-52"):
                raise
            return None
