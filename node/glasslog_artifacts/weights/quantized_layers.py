"""Gather the stored tensors and the settings of a quantized layer, and stream them while hashing (F1, F2)."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cached_property
from math import prod
from typing import Any, NamedTuple

import numpy as np
from blake3 import blake3

from glasslog_artifacts.weights.dequantize import PACKINGS, Array, read_numbers
from glasslog_artifacts.weights.readers.value_types import is_dict, is_list
from glasslog_artifacts.weights.tensor_access import StoredTensor
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

BATCH = 1 << 18  # values decoded at once
FLOATS = ("F16", "BF16", "F32")
COLUMNS_MAX = 1 << 19
_SCHEMES_MAX = 64
_HELD_BYTES_MAX = 1 << 31  # of a stored tensor that cannot be streamed


class LayoutError(Exception):
    """The files do not determine a layer's weights. The message is a clause that says why."""


class Part:
    """A sequential reader of a stored tensor, which hashes what it reads."""

    def __init__(self, tensor: StoredTensor) -> None:
        self._placed = tensor.placed
        self._pieces = tensor.read_bytes()
        self._rest = np.zeros(0, np.uint8)
        self._state = blake3()

    def read_bytes(self, size: int | None = None) -> Array:
        """Return the next ``size`` bytes, by default the whole tensor."""
        data, done = np.empty(self._placed.source.length if size is None else size, np.uint8), 0
        while done < len(data):
            if not len(self._rest):
                if (piece := next(self._pieces, None)) is None:
                    refuse("FILE-05", f"tensor {quote(self._placed.name)} changed while it was read")
                self._state.update(piece)
                self._rest = np.frombuffer(piece, np.uint8)
            taken, self._rest = self._rest[: len(data) - done], self._rest[len(data) - done :]
            data[done : done + len(taken)] = taken
            done += len(taken)
        return data

    def read_numbers(self, count: int | None = None) -> Array:
        """Return the next ``count`` elements, by default all."""
        packing = PACKINGS[self._placed.dtype]
        size = None if count is None else count // packing.count * packing.size
        return read_numbers(self.read_bytes(size), self._placed.dtype)

    def read_rows(self, count: int, *, as_bytes: bool = False) -> Array:
        """Return the next ``count`` rows along the last dimension, as numbers or as their bytes."""
        width = self._placed.shape[-1]
        if as_bytes:
            return self.read_bytes(count * width * PACKINGS[self._placed.dtype].size).reshape(count, -1)
        return self.read_numbers(count * width).reshape(count, -1)

    def finish(self) -> bytes:
        """Read to the end, and return the tensor's content digest."""
        for piece in self._pieces:
            self._state.update(piece)
        return self._state.digest()


class Layout(NamedTuple):
    """How to get a layer's weights: ``decode`` takes its parts by suffix, and yields the values in row-major order."""

    shape: tuple[int, ...]
    storage: str
    bits: int
    decode: Callable[[Mapping[str, Part]], Iterator[Array]]


class Settings:
    """The quantizer's settings, from every place where a folder's configuration has some."""

    def __init__(self, configs: Sequence[dict[str, Any]]) -> None:
        self._configs = configs
        self._found = dict[tuple[str, ...], list[Any]]()  # many layers ask for the same untrusted values

    def list_values(self, keys: tuple[str, ...]) -> list[Any]:
        """Return the distinct values of the settings with these names. Text is in lower case."""
        if keys not in self._found:
            found = [config[key] for config in self._configs for key in keys if config.get(key) is not None]
            found = [value[:100].lower() if isinstance(value, str) else value for value in found]
            self._found[keys] = [value for at, value in enumerate(found) if value not in found[:at]]
        return self._found[keys]

    @cached_property
    def schemes(self) -> list[dict[str, Any]]:
        """The distinct weight settings of compressed-tensors' groups of layers, each with its format."""
        found, default = dict[str, dict[str, Any]](), next(iter(self.list_values(("format",))), None)
        for groups in filter(is_dict, self.list_values(("config_groups",))):
            for group in groups.values():
                if is_dict(group) and is_dict(weights := group.get("weights")):
                    scheme = {**weights, "is_packed": (group.get("format") or default) == "pack-quantized"}
                    found[repr(scheme)] = scheme
        return list(found.values())


class Layer:
    """The stored tensors whose names begin with ``prefix``. Its methods raise LayoutError.

    ``parts`` collects those that a layout uses, by suffix, and ``seen`` the digests of those that were already read.
    """

    def __init__(self, prefix: str, stored: Mapping[str, StoredTensor], read_settings: Callable[[], Settings]) -> None:
        self.prefix = prefix
        self.parts = dict[str, StoredTensor]()
        self.seen = dict[str, bytes]()
        self._stored = stored
        self._read_settings = read_settings

    def has(self, suffix: str) -> bool:
        """Return whether the layer has this tensor."""
        return self.prefix + suffix in self._stored

    def use(
        self, suffix: str, dtypes: Collection[str], shape: Sequence[int | None] | None = None, *, whole: bool = False
    ) -> tuple[int, ...]:
        """Add a tensor to the parts, and return its shape. None matches any side; a ``whole`` one is not streamed."""
        name = self.prefix + suffix
        if name not in self._stored:
            raise LayoutError(f"{quote(name)} is missing")
        placed = self._stored[name].placed
        wanted = placed.shape if shape is None else shape
        fits = len(wanted) == len(placed.shape) and all(
            side in (None, own) for side, own in zip(wanted, placed.shape, strict=True)
        )
        if placed.dtype not in dtypes or not fits or not prod(placed.shape):
            raise LayoutError(f"{quote(name)} is {placed.dtype} {list(placed.shape)}, which fits no known layout")
        if whole and placed.source.length > _HELD_BYTES_MAX:
            raise LayoutError(f"{quote(name)} must be held in memory, and has more than {_HELD_BYTES_MAX >> 30} GiB")
        self.parts[suffix] = self._stored[name]
        return placed.shape

    def read(self, suffix: str, dtypes: Collection[str], shape: Sequence[int | None]) -> Array:
        """Add a small tensor to the parts, and return its elements."""
        if prod(self.use(suffix, dtypes, shape)) > COLUMNS_MAX:
            raise LayoutError(f"{quote(self.prefix + suffix)} has more than {COLUMNS_MAX:,} elements")
        part = Part(self.parts[suffix])
        numbers = part.read_numbers()
        self.seen[suffix] = part.finish()
        return numbers

    def find_setting(self, *keys: str, default: object = None) -> Any:  # noqa: ANN401  any JSON value
        """Return the quantizer's setting with one of these names, in lower case. All files that have it must agree."""
        found = self._read_settings().list_values(keys)
        if len(found) > 1:
            raise LayoutError(f"the configuration gives several values for {keys[0]}")
        return found[0] if found else default

    def is_written_by(self, quantizer: str) -> bool:
        """Return whether the setting ``meta`` names a quantizer, as in ``{"quantizer": ["gptqmodel:2.2.0"]}``."""
        named = (meta.get("quantizer") for meta in self._read_settings().list_values(("meta",)) if is_dict(meta))
        return any(quantizer in str(names).lower() for names in named)

    def require_setting(self, allowed: Sequence[object], *keys: str, default: object = None) -> Any:  # noqa: ANN401  any JSON value
        """Return a setting, which must be one of ``allowed``."""
        value = self.find_setting(*keys, default=default)
        if value is None:
            raise LayoutError(f"its layout depends on {keys[0]}, which no config.json beside the weights gives")
        if value not in allowed:
            raise LayoutError(f"glasslog cannot decode weights with {keys[0]} {_show(value)}")
        return value

    def list_schemes(self) -> list[dict[str, Any]]:
        """Return ``Settings.schemes``."""
        if len(schemes := self._read_settings().schemes) > _SCHEMES_MAX:
            raise LayoutError(f"the configuration has more than {_SCHEMES_MAX} quantization schemes")
        return schemes


def _show(value: object) -> str:
    if is_dict(value) or is_list(value):
        return "{...}" if is_dict(value) else "[...]"
    return quote(value[:100] if isinstance(value, str) else value)


def parse_object(data: bytes, name: str) -> dict[str, Any]:
    """Parse a JSON object; raises LayoutError for anything else."""
    try:
        value = json.loads(data)
    except ValueError, RecursionError:
        value = None
    if not is_dict(value):
        raise LayoutError(f"{quote(name)} is not a JSON object")
    return value


def require_size(value: object, what: str, most: int = COLUMNS_MAX) -> int:
    """Return a whole number from 1 to ``most``; raises LayoutError for anything else."""
    if type(value) is not int or not 0 < value <= most:
        raise LayoutError(f"its {what} is {_show(value)}, not a whole number from 1 to {most:,}")
    return value
