"""List a model's tensors as the model uses them, whichever way they are stored (F1). This needs NumPy.

Quantizers spread one weight matrix over several stored tensors: codes, scales, zero points. Here it is one tensor.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from math import prod
from typing import NamedTuple

import numpy as np

from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab._locations import Skip, Where
from glasslog_lab._weights.dequantize import COUNTS, PACKINGS, Array
from glasslog_lab._weights.tensor_access import StoredTensor, find_tensors

_BATCH = 1 << 18


@dataclass(frozen=True, slots=True)
class LogicalTensor:
    """A tensor under the name and shape that it has without quantization.

    ``storage`` is a dtype (``BF16``, ``GGML_Q4_K``) or a quantizer's layout (``GPTQ``), with ``bits`` for each value.
    ``parts`` are the stored tensors that it is read from, the codes first.
    """

    name: str
    shape: tuple[int, ...]
    storage: str
    bits: float
    parts: tuple[StoredTensor, ...]

    @property
    def is_plain(self) -> bool:
        """Whether it is one stored tensor, whose dtype is ``storage``."""
        return self.storage in PACKINGS

    @property
    def is_weight(self) -> bool:
        """Whether it can hold weights, unlike positions, masks and counters."""
        return self.storage not in COUNTS

    def read_numbers(self, count: int = _BATCH, digests: Mapping[str, bytes] | None = None) -> Iterator[Array]:
        """Yield the values in row-major order, ``count`` at a time; as float32, or float64 for F64 and wide integers.

        ``digests`` has the content digest of each stored tensor by name. The bytes are checked against it at the end.

        Raises:
            OperatingError: FILE-05 the bytes have another digest; FILE-nn, LOCATION-nn.
        """
        from blake3 import blake3

        held, size = list[Array](), 0
        for numbers in self.parts[0].read_numbers():
            held.append(numbers)
            size += len(numbers)
            if size >= count:
                joined, whole = np.concatenate(held), size - size % count
                yield from joined[:whole].reshape(-1, count)
                held, size = [joined[whole:]], size - whole
        if size:
            yield np.concatenate(held)
        if digests is not None:
            state = blake3()
            for piece in self.parts[0].read_bytes():
                state.update(piece)
            if state.digest() != digests.get(self.name):
                refuse("FILE-05", f"tensor {quote(self.name)} changed while it was read")

    def read_rows(self, columns: int | None = None, digests: Mapping[str, bytes] | None = None) -> Iterator[Array]:
        """Yield float32 blocks of whole rows, whose heights depend only on ``columns``; raises as ``read_numbers``.

        By default a row is everything but the first dimension.
        """
        width = columns or prod(self.shape[1:]) or 1
        for numbers in self.read_numbers(max(1, _BATCH // width) * width, digests):
            with np.errstate(over="ignore"):
                rows = numbers.astype("<f4", copy=False)
            yield rows.reshape(-1, width)


class LogicalModel(NamedTuple):
    """A model's readable tensors, the reason for each unreadable one, and its tensors as stored, all by name."""

    tensors: Mapping[str, LogicalTensor]
    unreadable: Mapping[str, str]
    stored: Mapping[str, StoredTensor]


def find_logical_tensors(
    path: Where, *, main: str | None = None, follow: bool = False, skip: Skip | None = None
) -> LogicalModel:
    """List the tensors of the model at ``path``, without digesting them; raises as ``find_tensors``."""
    stored = find_tensors(path, main=main, follow=follow, skip=skip)
    tensors, unreadable = dict[str, LogicalTensor](), dict[str, str]()
    for name, tensor in stored.items():
        dtype = tensor.placed.dtype
        if (packing := PACKINGS.get(dtype)) is None:
            unreadable[name] = f"glasslog cannot decode the type {dtype}"
        else:
            tensors[name] = LogicalTensor(name, tensor.placed.shape, dtype, 8 * packing.size / packing.count, (tensor,))
    return LogicalModel(tensors, unreadable, stored)
