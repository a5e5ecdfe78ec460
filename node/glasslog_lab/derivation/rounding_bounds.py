"""Cast tensors, and bound the result of a correctly rounded adapter merge or average (K15).

A tensor is an array of unsigned integers with its elements' bits, since NumPy has no bfloat16. Rounding is monotone, so
rounding both ends of an interval gives the interval of the rounded value.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import numpy as np

from glasslog_artifacts.weights.readers.dtypes import BITS

type Array = Any  # a NumPy array of any dtype and shape
type Interval = tuple[Array, Array]

ROUNDOFF = {"F64": 2.0**-53, "F32": 2.0**-24, "F16": 2.0**-11, "BF16": 2.0**-8}
"""The largest relative error of rounding to each type."""
_SMALLEST = {"F64": 2.0**-1074, "F32": 2.0**-149, "F16": 2.0**-24, "BF16": 2.0**-133}
_FORMS = {"F64": "<f8", "F32": "<f4", "F16": "<f2"}
_BLOCK = 1 << 17  # elements per block, so that temporaries fit in the CPU cache


def read_bits(data: bytearray, dtype: str, shape: tuple[int, ...]) -> Array:
    """Return a tensor's canonical bytes as an array."""
    return np.frombuffer(data, f"<u{BITS[dtype] // 8}").reshape(shape)


def view_bytes(bits: Array) -> memoryview:
    """Return a tensor's canonical bytes."""
    flat: Array = np.ascontiguousarray(bits)
    return memoryview(flat.reshape(-1).view(np.uint8))


def join(op: str, arrays: list[Array]) -> Array:
    """Return the ``stack`` or ``concat`` of arrays."""
    return np.stack(arrays) if op == "stack" else np.concatenate(arrays)


def to_floats(bits: Array, dtype: str) -> Array:
    """Return a tensor's values without rounding: as float64 for F64, otherwise as float32."""
    if dtype == "BF16":
        wide = bits.astype("<u4")
        wide <<= 16
        return wide.view("<f4")
    return bits.view(_FORMS[dtype]).astype("<f8" if dtype == "F64" else "<f4", copy=False)


def to_bits(values: Array, dtype: str) -> Array:
    """Round to the nearest value of a type, ties to even. float64 goes through float32, as in PyTorch."""
    with np.errstate(over="ignore", invalid="ignore"):
        single = values.astype("<f8" if dtype == "F64" else "<f4", copy=False)
        if dtype != "BF16":
            return single.astype(_FORMS[dtype], copy=False).view(f"<u{BITS[dtype] // 8}")
    flat = single.reshape(-1)
    rounded: Array = np.empty(flat.shape, "<u2")
    for at in range(0, len(flat), _BLOCK):
        block = flat[at : at + _BLOCK]
        bits = block.view("<u4")
        rounded[at : at + _BLOCK] = (bits + ((bits >> 16) & 1) + 0x7FFF) >> 16
        rounded[at : at + _BLOCK][np.isnan(block)] = 0x7FC0
    return rounded.reshape(values.shape)


def round_to(values: Array, dtype: str) -> Array:
    """Return values rounded to a type, as floats."""
    return to_floats(to_bits(values, dtype), dtype)


def bound_merge(weight: Interval, a: Array, b: Array, args: tuple[float, bool, str], dtype: str) -> Interval:
    """Return the interval of ``W + scale B A`` in ``dtype``, whatever the order of the float32 sums in ``B A``.

    Convolutions are flattened. For fused experts, A holds the experts' rows one after another, and B interleaves their
    columns, as PEFT stores them.
    """
    scale, transposed, update = args
    shape = weight[0].shape
    experts = shape[0] if len(shape) == 3 and a.ndim == 2 else 1
    rank = len(a) // experts
    relative = 1.01 * (rank + 1) * ROUNDOFF["F32"]  # one rounding for each term of the sum, and one of the scale
    ends = [np.empty(shape, "<f8" if dtype == "F64" else "<f4") for _ in weight]
    for expert in range(experts):
        left = b.reshape(len(b), rank, experts)[:, :, expert].astype("<f8")
        right = a.reshape(experts, rank, -1)[expert].astype("<f8")
        left, right = (right.T, left.T) if transposed else (left, right)
        before, after = ([end.reshape(experts, len(left), -1)[expert] for end in pair] for pair in (weight, ends))
        step, magnitudes = max(1, _BLOCK // right.shape[1]), abs(right)
        for rows in (slice(at, at + step) for at in range(0, len(left), step)):
            product = left[rows] @ right
            error = relative * (abs(left[rows]) @ magnitudes) + rank * _SMALLEST["F32"]
            updates = _bound_update(product - error, product + error, scale, update)
            for old, new, change in zip(before, after, updates, strict=True):
                new[rows] = round_to(old[rows] + change.astype("<f8"), dtype)
    return ends[0], ends[1]


def _bound_update(low: Array, high: Array, scale: float, dtype: str) -> Interval:
    """Scale the interval of ``B A``. For 16-bit types, CPUs round once, and GPUs also round before scaling."""
    low, high = (low, high) if scale >= 0 else (high, low)
    once = round_to(low * scale, dtype), round_to(high * scale, dtype)
    if dtype == "F32":
        return once
    twice = [round_to(round_to(end, dtype) * np.float32(scale), dtype) for end in (low, high)]
    return np.minimum(once[0], twice[0]), np.maximum(once[1], twice[1])


def bound_dora(merged: Interval, magnitude: Array, found: Array | None, dtypes: Iterable[str]) -> Interval:
    """Return the interval of a merged weight whose rows are rescaled to the lengths ``magnitude``.

    A long sum of squares has a wide error bound, but a row has only one factor. So the values ``found``, which were
    rounded to each of ``dtypes``, narrow the factor. A row that no single factor explains gets an empty interval.
    """
    ends = [np.empty(merged[0].shape, "<f8") for _ in merged]
    roundoff, smallest = (1.01 * sum(table[dtype] for dtype in dtypes) for table in (ROUNDOFF, _SMALLEST))
    slack = (merged[0].shape[1] / 2 + 4) * ROUNDOFF["F32"]
    for row, length in enumerate(magnitude.astype("<f8")):
        low, high = (end[row].astype("<f8") for end in merged)
        large: Array = np.maximum(abs(low), abs(high))
        small: Array = np.where(low * high > 0, np.minimum(abs(low), abs(high)), 0.0)
        with np.errstate(divide="ignore", invalid="ignore"):
            least = abs(length) / np.sqrt(large @ large) * (1 - slack)
            most = abs(length) / np.sqrt(small @ small) * (1 + slack)
            if found is not None:
                values = abs(found[row].astype("<f8"))
                least = max(least, np.fmax.reduce((values * (1 - roundoff) - smallest) / large))
                most = min(most, np.fmin.reduce((values * (1 + roundoff) + smallest) / small))
            corners: Array = np.sign(length) * np.array([low * least, low * most, high * least, high * most])
        ends[0][row], ends[1][row] = (corners.min(0), corners.max(0)) if least <= most else (np.inf, -np.inf)
    return ends[0], ends[1]


def bound_mean(terms: Iterable[Array], dtype: str) -> Interval:
    """Return the interval of an average computed in ``dtype``, as a sum in any order or as a running mean."""
    total: Array = 0.0
    size: Array = 0.0
    count = 0
    for term in terms:
        wide = term.astype("<f8")
        total, size, count = total + wide, size + abs(wide), count + 1
    error = 2 * ROUNDOFF[dtype] * size + count * _SMALLEST[dtype]
    return round_to(np.asarray(total / count - error), dtype), round_to(np.asarray(total / count + error), dtype)
