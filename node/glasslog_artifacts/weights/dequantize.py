"""Decode a tensor's bytes to floating-point values, including ggml's quantized blocks. This needs NumPy.

Dtypes that are missing here do not hold weights, or pack them in a way that the file format does not describe.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial
from typing import Any

import numpy as np

from glasslog_artifacts.weights.readers.dtypes import GGML_TYPES

type Array = Any  # a NumPy array; NumPy's own types add little, and type checkers disagree on them


@dataclass(frozen=True, slots=True)
class Packing:
    """The block format of a dtype: ``count`` elements in ``size`` bytes.

    ``read`` decodes an array of blocks to float32, or to float64 for types that need it.
    """

    count: int
    size: int
    read: Callable[[Array], Array]


def read_numbers(data: Array, dtype: str) -> Array:
    """Decode whole blocks to a flat array of elements."""
    packing = PACKINGS[dtype]
    return packing.read(data.reshape(-1, packing.size)).reshape(-1)


def _plain(form: str, kept: str = "<f4") -> Callable[[Array], Array]:
    def read(blocks: Array) -> Array:
        return np.ascontiguousarray(blocks).view(form).astype(kept)

    return read


def _read_f16(blocks: Array) -> Array:
    return _list_f16_values().take(np.ascontiguousarray(blocks).view("<u2"), mode="wrap")


@cache
def _list_f16_values() -> Array:
    """Return every F16 as an F32. Looking values up is twice as fast as NumPy's conversion."""
    return np.arange(1 << 16, dtype="<u2").view("<f2").astype("<f4")


def _read_bf16(blocks: Array) -> Array:
    return (np.ascontiguousarray(blocks).view("<u2").astype("<u4") << 16).view("<f4")


def _small(exponent_bits: int, bias: int, *, plain: bool) -> Callable[[Array], Array]:
    """Return a decoder for an 8-bit float type; a ``plain`` type has a single zero and no infinities."""

    @cache
    def list_values() -> Array:
        code = np.arange(256)
        mantissa_bits = 7 - exponent_bits
        exponent, mantissa = (code >> mantissa_bits) & ((1 << exponent_bits) - 1), code & ((1 << mantissa_bits) - 1)
        fraction = mantissa / (1 << mantissa_bits) + (exponent > 0)
        values = np.where(code > 127, -1.0, 1.0) * fraction * 2.0 ** (np.maximum(exponent, 1) - bias)
        if plain:
            values[128] = np.nan
        elif exponent_bits == 5:
            values[exponent == 31] = np.nan
        else:
            values[[127, 255]] = np.nan
        return values.astype("<f4")

    return lambda blocks: list_values()[blocks]


# --- ggml's blocks ----------------------------------------------------------------------------------

_SIGNS = np.array([-1, 1], "<f4")
_IQ4 = np.array([-127, -104, -83, -65, -49, -35, -22, -10, 1, 13, 25, 38, 53, 69, 89, 113], "<f4")
_FP4_TWICE = np.array(
    [0, 1, 2, 3, 4, 6, 8, 12, 0, -1, -2, -3, -4, -6, -8, -12], "<f4"
)  # doubled, so that no scale overflows


def _half(blocks: Array, at: int) -> Array:
    return np.ascontiguousarray(blocks[:, at : at + 2]).view("<f2").astype("<f4")


def _nibbles(packed: Array) -> Array:
    """Return the low nibbles of some bytes, followed by the high nibbles."""
    return np.concatenate([packed & 15, packed >> 4], axis=-1)


def _fifth_bits(blocks: Array, at: int) -> Array:
    return np.unpackbits(blocks[:, at : at + 4], axis=1, bitorder="little") << 4


def _read_q2_k(blocks: Array) -> Array:
    scales, packed = blocks[:, :16], blocks[:, 16:80].reshape(-1, 2, 1, 32)
    codes = (packed >> np.array([0, 2, 4, 6], np.uint8).reshape(1, 1, 4, 1) & 3).reshape(-1, 16, 16)
    high, low = _half(blocks, 80) * (scales & 15), _half(blocks, 82) * (scales >> 4)
    return (high[:, :, None] * codes - low[:, :, None]).reshape(len(blocks), -1)


def _read_q3_k(blocks: Array) -> Array:
    shifts = np.array([0, 2, 4, 6], np.uint8).reshape(1, 1, 4, 1)
    low = blocks[:, 32:96].reshape(-1, 2, 1, 32) >> shifts & 3
    high = blocks[:, :32].reshape(-1, 1, 32) >> np.arange(8, dtype=np.uint8).reshape(1, 8, 1) & 1
    codes = low.reshape(-1, 16, 16).astype("<f4") - 4 * (1 - high.reshape(-1, 16, 16).astype("<f4"))
    packed = blocks[:, 96:108]
    rest = packed[:, None, 8:] >> np.array([0, 2, 4, 6], np.uint8).reshape(1, 4, 1) & 3
    scales = _nibbles(packed[:, :8]) | rest.reshape(-1, 16) << 4
    return ((_half(blocks, 108) * (scales.astype("<f4") - 32))[:, :, None] * codes).reshape(len(blocks), -1)


def _read_sixes(packed: Array) -> tuple[Array, Array]:
    """Unpack the eight 6-bit scales and eight 6-bit minima from twelve bytes."""
    first, second, rest = packed[:, :4], packed[:, 4:8], packed[:, 8:]
    scales = np.concatenate([first & 63, rest & 15 | first >> 6 << 4], axis=1)
    return scales, np.concatenate([second & 63, rest >> 4 | second >> 6 << 4], axis=1)


def _read_k(blocks: Array, codes: Array) -> Array:
    """Decode Q4_K or Q5_K blocks: eight sub-blocks, each with a scale and a minimum."""
    scales, minima = _read_sixes(blocks[:, 4:16])
    high, low = _half(blocks, 0) * scales, _half(blocks, 2) * minima
    return (high[:, :, None] * codes - low[:, :, None]).reshape(len(blocks), -1)


def _read_q5_k(blocks: Array) -> Array:
    fifth = blocks[:, None, 16:48] >> np.arange(8, dtype=np.uint8).reshape(1, 8, 1) & 1
    return _read_k(blocks, _nibbles(blocks[:, 48:].reshape(-1, 4, 32)).reshape(-1, 8, 32) | fifth << 4)


def _read_q6_k(blocks: Array) -> Array:
    low = _nibbles(blocks[:, :128].reshape(-1, 2, 64)).reshape(-1, 2, 4, 32)
    high = blocks[:, 128:192].reshape(-1, 2, 1, 32) >> np.array([0, 2, 4, 6], np.uint8).reshape(1, 1, 4, 1) & 3
    codes = (low | high << 4).reshape(-1, 16, 16).astype("<f4") - 32
    scales = _half(blocks, 208) * np.ascontiguousarray(blocks[:, 192:208]).view(np.int8)
    return (scales[:, :, None] * codes).reshape(len(blocks), -1)


def _read_iq4_xs(blocks: Array) -> Array:
    high = np.ascontiguousarray(blocks[:, 2:4]).view("<u2") >> np.arange(0, 16, 2, dtype="<u2") & 3
    low = np.stack([blocks[:, 4:8] & 15, blocks[:, 4:8] >> 4], axis=-1).reshape(-1, 8)
    scales = _half(blocks, 0) * ((low | high << 4).astype("<f4") - 32)
    return (scales[:, :, None] * _IQ4[_nibbles(blocks[:, 8:].reshape(-1, 8, 16))]).reshape(len(blocks), -1)


def _read_with_gguf(dtype: str, blocks: Array) -> Array:
    from gguf import GGMLQuantizationType, quants

    if not len(blocks):
        return np.zeros((0, PACKINGS[dtype].count), "<f4")
    row = np.ascontiguousarray(blocks).reshape(1, -1)  # the package loops over rows
    return quants.dequantize(row, GGMLQuantizationType[dtype.removeprefix("GGML_")]).reshape(len(blocks), -1)


BY_GGUF = frozenset(
    f"GGML_{name}"
    for name in ("IQ1_S", "IQ1_M", "IQ2_XXS", "IQ2_XS", "IQ2_S", "IQ3_XXS", "IQ3_S", "TQ1_0", "TQ2_0", "NVFP4")
)
"""Dtypes that ggml's own package decodes. Most need its large codebooks."""
COUNTS = {"BOOL": "?", "I16": "<i2", "U16": "<u2", "I32": "<i4", "U32": "<u4", "I64": "<i8", "U64": "<u8"}
"""Dtypes that do not hold weights directly: positions, masks, counters, and words of packed values."""
PACKINGS: dict[str, Packing] = {
    **{dtype: Packing(1, int(form[-1]) if form != "?" else 1, _plain(form, "<f8")) for dtype, form in COUNTS.items()},
    "F64": Packing(1, 8, _plain("<f8", "<f8")),
    "F32": Packing(1, 4, _plain("<f4")),
    "F16": Packing(1, 2, _read_f16),
    "BF16": Packing(1, 2, _read_bf16),
    "I8": Packing(1, 1, _plain("i1")),
    "U8": Packing(1, 1, _plain("u1")),
    "F8_E4M3": Packing(1, 1, _small(4, 7, plain=False)),
    "F8_E5M2": Packing(1, 1, _small(5, 15, plain=False)),
    "F8_E4M3FNUZ": Packing(1, 1, _small(4, 8, plain=True)),
    "F8_E5M2FNUZ": Packing(1, 1, _small(5, 16, plain=True)),
    "GGML_Q4_0": Packing(32, 18, lambda blocks: _half(blocks, 0) * (_nibbles(blocks[:, 2:]).astype("<f4") - 8)),
    "GGML_Q4_1": Packing(32, 20, lambda blocks: _half(blocks, 0) * _nibbles(blocks[:, 4:]) + _half(blocks, 2)),
    "GGML_Q5_0": Packing(
        32,
        22,
        lambda blocks: _half(blocks, 0) * ((_nibbles(blocks[:, 6:]) | _fifth_bits(blocks, 2)).astype("<f4") - 16),
    ),
    "GGML_Q5_1": Packing(
        32, 24, lambda blocks: _half(blocks, 0) * (_nibbles(blocks[:, 8:]) | _fifth_bits(blocks, 4)) + _half(blocks, 2)
    ),
    "GGML_Q8_0": Packing(32, 34, lambda blocks: _half(blocks, 0) * np.ascontiguousarray(blocks[:, 2:]).view(np.int8)),
    "GGML_Q2_K": Packing(256, 84, _read_q2_k),
    "GGML_Q3_K": Packing(256, 110, _read_q3_k),
    "GGML_Q4_K": Packing(
        256, 144, lambda blocks: _read_k(blocks, _nibbles(blocks[:, 16:].reshape(-1, 4, 32)).reshape(-1, 8, 32))
    ),
    "GGML_Q5_K": Packing(256, 176, _read_q5_k),
    "GGML_Q6_K": Packing(256, 210, _read_q6_k),
    "GGML_IQ4_NL": Packing(32, 18, lambda blocks: _half(blocks, 0) * _IQ4[_nibbles(blocks[:, 2:])]),
    "GGML_IQ4_XS": Packing(256, 136, _read_iq4_xs),
    "GGML_MXFP4": Packing(
        32, 17, lambda blocks: np.ldexp(_FP4_TWICE[_nibbles(blocks[:, 1:])], blocks[:, :1].astype("<i4") - 128)
    ),
    "GGML_Q1_0": Packing(
        128, 18, lambda blocks: _half(blocks, 0) * _SIGNS[np.unpackbits(blocks[:, 2:], axis=1, bitorder="little")]
    ),
    "GGML_Q8_K": Packing(256, 292, lambda blocks: _plain("<f4")(blocks[:, :4]) * _plain("i1")(blocks[:, 4:260])),
    **{
        dtype: Packing(count, size, partial(_read_with_gguf, dtype))
        for dtype, count, size in GGML_TYPES.values()
        if dtype in BY_GGUF
    },
}
