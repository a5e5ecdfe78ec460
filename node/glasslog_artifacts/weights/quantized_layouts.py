"""Recognise and decode the layouts of GPTQ, AWQ, MLX, bitsandbytes, compressed-tensors and scaled 8-bit weights (F1).

Each ``_find`` function checks every shape and setting that its decoder relies on, and raises LayoutError if the files
leave the layout open. Codes are little-endian bit streams unless a comment says otherwise.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from math import prod
from typing import Any

import numpy as np

from glasslog_artifacts.weights.dequantize import PACKINGS, Array, read_numbers
from glasslog_artifacts.weights.quantized_layers import (
    BATCH,
    FLOATS,
    Layer,
    Layout,
    LayoutError,
    Part,
    parse_object,
    require_size,
)
from glasslog_artifacts.weights.readers.value_types import is_dict, is_list
from glasslog_artifacts.weights.tensor_access import StoredTensor

_EIGHT_BITS = ("I8", "F8_E4M3", "F8_E5M2", "F8_E4M3FNUZ", "F8_E5M2FNUZ")
_OTHER_SCALES = ("scale", "scales", "qscale_weight")
_INDICES = ("I32", "I64")
_AWQ_NIBBLES = np.array([0, 4, 1, 5, 2, 6, 3, 7])  # where a word keeps each of its eight values
_E2M1 = np.array([sign * value for sign in (1, -1) for value in (0, 0.5, 1, 1.5, 2, 3, 4, 6)], "<f4")
_BITSANDBYTES = {
    "fp4": np.array([sign * value / 12 for sign in (1, -1) for value in (0, 1 / 16, 8, 12, 4, 6, 2, 3)], "<f4"),
    # The NormalFloat levels of QLoRA (Dettmers et al., 2023).
    "nf4": np.array(
        [
            -1,
            -0.6961928,
            -0.52507305,
            -0.39491749,
            -0.28444138,
            -0.18477343,
            -0.091050036,
            0,
            0.0795803,
            0.1609302,
            0.2461123,
            0.33791524,
            0.44070983,
            0.562617,
            0.72295684,
            1,
        ],
        "<f4",
    ),
}
_MLX_BITS = (2, 3, 4, 5, 6, 8)
_MLX_FLOATS = (("mxfp4", 4, 32), ("mxfp8", 8, 32), ("nvfp4", 4, 16))  # mode, bits and group size


def recognise(name: str, stored: Mapping[str, StoredTensor]) -> tuple[str, str, Callable[[Layer], Layout]] | None:
    """If a tensor holds a quantized layer's codes, return the layer's prefix, its weights' name, and their finder."""
    if any(f"{name}.quant_state.bitsandbytes__{kind}" in stored for kind in _BITSANDBYTES):
        return name, name, _find_bitsandbytes
    last, dtype = name.rpartition(".")[2], stored[name].placed.dtype
    prefix, find = name.removesuffix(last), None
    if last == "qweight":
        find = _find_gptq_or_awq
    elif last == "weight_packed":
        find = _find_nvfp4 if dtype == "U8" else _find_pack_quantized
    elif last == "weight" and dtype == "U32" and f"{prefix}scales" in stored:
        find = _find_mlx
    elif last == "weight" and dtype == "I8" and f"{prefix}SCB" in stored:
        find = _find_int8
    elif dtype in _EIGHT_BITS and (f"{name}_scale" in stored or f"{name}_scale_inv" in stored):
        return name, name, _find_scaled
    elif last == "weight" and dtype in _EIGHT_BITS and any(prefix + other in stored for other in _OTHER_SCALES):
        return name, name, _find_scaled  # which refuses it: the codes alone are not the weights
    return None if find is None else (prefix, f"{prefix}weight", find)


def _unpack(data: Array, bits: int, places: Array) -> Array:
    """Return the codes at ``places`` in each row of bytes."""
    first = places * bits
    codes = data.take(first >> 3, axis=1)
    if 8 % bits:  # a code may continue in the next byte
        codes = codes | data.take((first >> 3) + 1, axis=1, mode="clip").astype("<u2") << 8
    return (codes >> (first & 7).astype(np.uint8) & (1 << bits) - 1).astype(np.int16)


def _split(rows: int, columns: int) -> Iterator[tuple[int, int]]:
    """Yield the first row and the height of each block of rows; all but the last have a multiple of 32."""
    step = 32 * max(1, BATCH // columns // 32)
    return ((first, min(step, rows - first)) for first in range(0, rows, step))


def _divide_up(count: int, size: int) -> int:
    return -(-count // size)


def _find_groups(layer: Layer, suffix: str, columns: int, count: int, size: object) -> Callable[[Any], Array]:
    """Return a function from the parts to each column's group: by the index at ``suffix``, else ``size`` in a row."""
    require_size(columns, "row length")
    if layer.has(suffix):
        groups = layer.read(suffix, _INDICES, (columns,))
        if groups.min() < 0 or groups.max() >= count:
            raise LayoutError(f"its {suffix} names groups outside 0 to {count - 1}")
        # If the file changes meanwhile, its digest tells.
        return lambda parts: parts[suffix].read_numbers().clip(0, count - 1).astype(np.intp)
    length = columns if count == 1 else require_size(size, "group size")
    if _divide_up(columns, length) != count:
        raise LayoutError(f"its {count} scales per row do not fit {columns} values in groups of {length}")
    return lambda _parts: np.arange(columns) // length


# --- GPTQ and AWQ -----------------------------------------------------------------------------------


def _find_gptq_or_awq(layer: Layer) -> Layout:
    if layer.require_setting(("gptq", "awq"), "quant_method") == "gptq":
        return _find_gptq(layer)
    layer.require_setting((4,), "bits", "w_bit")
    layer.require_setting((True,), "zero_point", default=True)
    version = layer.require_setting(("gemm", "gemv"), "version", "format", "checkpoint_format", default="gemm")
    return _find_awq_gemm(layer) if version == "gemm" else _find_awq_gemv(layer)


def _find_gptq(layer: Layer) -> Layout:
    """Each stored column is a row of weights. Version 1 stores each zero point minus one.

    GPTQModel subtracts those ones from a whole 32-bit word at once, so a zero point of 0 borrows from the next one.
    """
    version = layer.require_setting(("gptq", "gptq_v2"), "checkpoint_format", "format", default="gptq")
    words, rows = layer.use("qweight", ("I32",), (None, None), whole=True)
    count, _ = layer.use("scales", FLOATS, (None, rows), whole=True)
    bits, rest = divmod(32 * layer.use("qzeros", ("I32",), (count, None), whole=True)[1], rows)
    if rest or bits not in (2, 3, 4, 8) or 32 * words % bits:
        raise LayoutError("its qweight and qzeros do not hold codes of 2, 3, 4 or 8 bits")
    if bits == 3 and version == "gptq" and layer.find_setting("meta") is not None:
        raise LayoutError("it may come from GPTQModel, whose versions store 3-bit zero points in different ways")
    if layer.find_setting("desc_act") and count > 1 and not layer.has("g_idx"):
        raise LayoutError("its columns are reordered (desc_act), but it has no g_idx")
    columns = 32 * words // bits
    find_groups = _find_groups(layer, "g_idx", columns, count, layer.find_setting("group_size"))
    has_borrowed = version == "gptq" and layer.is_written_by("gptqmodel")
    offset = version == "gptq" and not has_borrowed

    def decode(parts: Mapping[str, Part]) -> Iterator[Array]:
        codes, groups = parts["qweight"].read_bytes().view("<u4").reshape(words, rows), find_groups(parts)
        scales, zeros = parts["scales"].read_rows(count), parts["qzeros"].read_rows(count, as_bytes=True)
        if has_borrowed:
            ones = np.uint32(0xFFFF_FFFF // ((1 << bits) - 1))  # a 1 in each field
            zeros = (np.ascontiguousarray(zeros).view("<u4") + ones).astype("<u4").view(np.uint8)
        for first, height in _split(rows, max(columns, count)):
            block = np.ascontiguousarray(codes[:, first : first + height].T).view(np.uint8)
            zero = (_unpack(zeros, bits, np.arange(first, first + height)) + offset) % (1 << bits)
            steps = _unpack(block, bits, np.arange(columns)) - zero[groups].T
            yield steps * scales[groups, first : first + height].T

    return Layout((rows, columns), "GPTQ", bits, decode)


def _find_awq_gemm(layer: Layer) -> Layout:
    """Each word holds one column of eight rows."""
    columns, words = layer.use("qweight", ("I32",), (None, None), whole=True)
    count, rows = layer.use("scales", FLOATS, (None, 8 * words), whole=True)
    layer.use("qzeros", ("I32",), (count, words), whole=True)
    find_groups = _find_groups(layer, "g_idx", columns, count, layer.find_setting("group_size", "q_group_size"))

    def decode(parts: Mapping[str, Part]) -> Iterator[Array]:
        codes, groups = parts["qweight"].read_rows(columns, as_bytes=True), find_groups(parts)
        scales, zeros = parts["scales"].read_rows(count), parts["qzeros"].read_rows(count, as_bytes=True)
        for first, height in _split(rows, max(columns, count)):
            places = (np.arange(first, first + height, 8)[:, None] + _AWQ_NIBBLES).reshape(-1)
            steps = _unpack(codes, 4, places) - _unpack(zeros, 4, places)[groups]
            yield (steps * scales[groups, first : first + height]).T

    return Layout((rows, columns), "AWQ", 4, decode)


def _find_awq_gemv(layer: Layer) -> Layout:
    """Rows are stored as rows, and their scales and zero points are padded."""
    rows, words = layer.use("qweight", ("I32",), (None, None))
    _, padded = layer.use("scales", FLOATS, (rows, 8 * layer.use("qzeros", ("I32",), (rows, None))[1]))
    columns, size = require_size(8 * words, "row length"), layer.find_setting("group_size", "q_group_size")
    size = columns if size == -1 else require_size(size, "group size")
    if not 0 <= padded - _divide_up(columns, size) < 32:
        raise LayoutError(f"its {padded} scales per row do not fit {columns} values in groups of {size}")

    def decode(parts: Mapping[str, Part]) -> Iterator[Array]:
        places = np.arange(columns)
        for _, height in _split(rows, columns):
            codes, zeros = (parts[suffix].read_rows(height, as_bytes=True) for suffix in ("qweight", "qzeros"))
            steps = _unpack(codes, 4, places) - _unpack(zeros, 4, places // size)
            yield steps * parts["scales"].read_rows(height)[:, places // size]

    return Layout((rows, columns), "AWQ", 4, decode)


# --- MLX --------------------------------------------------------------------------------------------


def _find_mlx(layer: Layer) -> Layout:
    """The shapes give only the product of bits and group size. The configuration may set both for single layers."""
    own: Any = layer.find_setting(layer.prefix.removesuffix("."))
    if is_dict(own):
        mode, bits, size = own.get("mode", "affine"), own.get("bits"), own.get("group_size")
    else:
        bits = layer.require_setting(_MLX_BITS, "bits")
        mode, size = layer.find_setting("mode", default="affine"), layer.find_setting("group_size")
    bits, size = require_size(bits, "bit width", 8), require_size(size, "group size")
    is_known = bits in _MLX_BITS if mode == "affine" else (mode, bits, size) in _MLX_FLOATS
    if layer.has("global_scale") or not is_known:
        raise LayoutError("glasslog cannot decode this mode of MLX")
    *leading, words = layer.use("weight", ("U32",)) or (0,)
    count, rest = divmod(32 * words, bits * size)
    if rest or not leading:
        raise LayoutError(f"its rows are not whole groups of {size} codes of {bits} bits")
    columns = require_size(count * size, "row length")
    for suffix in ("scales", "biases") if mode == "affine" else ("scales",):
        layer.use(suffix, FLOATS if mode == "affine" else ("U8",), (*leading, count))

    def decode(parts: Mapping[str, Part]) -> Iterator[Array]:
        for _, height in _split(prod(leading), columns):
            codes = _unpack(parts["weight"].read_rows(height, as_bytes=True), bits, np.arange(columns))
            codes, scales = codes.reshape(height, count, size), parts["scales"].read_rows(height)[:, :, None]
            if mode == "affine":
                yield codes * scales + parts["biases"].read_rows(height)[:, :, None]
            elif mode == "nvfp4":
                yield _E2M1[codes] * read_numbers(scales.astype(np.uint8), "F8_E4M3").reshape(scales.shape)
            else:
                values = _E2M1[codes] if bits == 4 else read_numbers(codes.astype(np.uint8), "F8_E4M3")
                yield np.ldexp(values.reshape(codes.shape), scales.astype("<i4") - 127)

    return Layout((*leading, columns), "MLX", bits, decode)


# --- bitsandbytes -----------------------------------------------------------------------------------


def _find_bitsandbytes(layer: Layer) -> Layout:
    """Blocks ignore rows, and a byte's high nibble comes first."""
    kind = "nf4" if layer.has(".quant_state.bitsandbytes__nf4") else "fp4"
    layer.use("", PACKINGS)
    suffix = f".quant_state.bitsandbytes__{kind}"
    state = parse_object(layer.read(suffix, ("U8",), (None,)).astype(np.uint8).tobytes(), layer.prefix + suffix)
    sides, size = state.get("shape"), require_size(state.get("blocksize"), "block size", BATCH)
    if not is_list(sides) or not 0 < len(sides) <= 8 or state.get("quant_type") != kind or BATCH % size:
        raise LayoutError("its quant_state has no valid shape, quant_type and blocksize")
    shape = tuple(require_size(side, "side", 1 << 31) for side in sides)
    total, blocks = prod(shape), _divide_up(prod(shape), size)
    if layer.parts[""].placed.source.length != _divide_up(total, 2):
        raise LayoutError(f"its bytes do not fit the shape {list(shape)} in its quant_state")
    if not np.allclose(layer.read(".quant_map", FLOATS, (16,)), _BITSANDBYTES[kind], atol=0.005):
        raise LayoutError(f"its quant_map does not have the levels of {kind}")
    is_nested, offset, outer = layer.has(".nested_absmax"), state.get("nested_offset"), 1
    layer.use(".absmax", ("U8",) if is_nested else FLOATS, (blocks,))
    if is_nested:
        outer = require_size(state.get("nested_blocksize"), "nested block size")
        layer.use(".nested_absmax", FLOATS, (_divide_up(blocks, outer),), whole=True)
        layer.use(".nested_quant_map", FLOATS, (256,))
        if not isinstance(offset, float):
            raise LayoutError("its quant_state has no nested_offset")

    def decode(parts: Mapping[str, Part]) -> Iterator[Array]:
        nested = [parts[suffix].read_numbers() for suffix in (".nested_quant_map", ".nested_absmax") if is_nested]
        for first in range(0, total, BATCH):
            count = min(BATCH, total - first)
            scales = parts[".absmax"].read_numbers(_divide_up(count, size))
            if nested:
                places = (first // size + np.arange(len(scales))) // outer
                scales = nested[0][scales.astype(np.intp)] * nested[1][places] + offset
            codes = _unpack(parts[""].read_bytes(_divide_up(count, 2))[None], 4, np.arange(count) ^ 1)[0]
            yield _BITSANDBYTES[kind][codes] * np.repeat(scales, size)[:count]

    return Layout(shape, kind.upper(), 4, decode)


def _find_int8(layer: Layer) -> Layout:
    rows, columns = layer.use("weight", ("I8",), (None, None))
    require_size(columns, "row length")
    layer.use("SCB", FLOATS, (rows,))
    if layer.has("weight_format") and layer.read("weight_format", ("U8", *_INDICES), ()).any():
        raise LayoutError("its weight_format is tiled for a GPU, and not by rows")

    def decode(parts: Mapping[str, Part]) -> Iterator[Array]:
        for _, height in _split(rows, columns):
            yield parts["weight"].read_rows(height) * (parts["SCB"].read_numbers(height)[:, None] / 127)

    return Layout((rows, columns), "LLM.int8", 8, decode)


# --- compressed-tensors, and 8-bit weights with scales ------------------------------------------------


def _find_pack_quantized(layer: Layer) -> Layout:
    """Codes are offset by half their range. Zero points are packed down the columns."""
    layer.require_setting(("compressed-tensors",), "quant_method")
    rows, words = layer.use("weight_packed", ("I32",), (None, None))
    height, columns = map(int, layer.read("weight_shape", _INDICES, (2,)))
    _, count = layer.use("weight_scale", FLOATS, (rows, None))
    require_size(count, "number of groups", require_size(columns, "row length"))
    fitting = {
        (bits, size)
        for scheme in layer.list_schemes()
        if scheme["is_packed"] and height == rows
        if bool(scheme.get("symmetric", True)) != layer.has("weight_zero_point")
        if _divide_up(columns * (bits := require_size(scheme.get("num_bits"), "bit width", 8)), 32) == words
        if type(size := columns if count == 1 else scheme.get("group_size")) is int and size > 0
        if _divide_up(columns, size) == count
    }
    if len(fitting) != 1:
        raise LayoutError("its shapes do not fit exactly one pack-quantized scheme of the configuration")
    bits, size = fitting.pop()
    if 32 % bits and _divide_up(columns, 32 // bits) == words:
        raise LayoutError("its rows are too short to tell whether codes cross the ends of words")
    find_groups = _find_groups(layer, "weight_g_idx", columns, count, size)
    if layer.has("weight_zero_point"):
        layer.use("weight_zero_point", ("I32",), (_divide_up(rows * bits, 32), count))

    def decode(parts: Mapping[str, Part]) -> Iterator[Array]:
        groups = find_groups(parts)
        for _, height in _split(rows, columns):
            codes = _unpack(parts["weight_packed"].read_rows(height, as_bytes=True), bits, np.arange(columns))
            zeros: Array = 1 << bits - 1
            if "weight_zero_point" in parts:
                packed = parts["weight_zero_point"].read_rows(_divide_up(height * bits, 32), as_bytes=True)
                zeros = _unpack(packed.view("<u4").T.copy().view(np.uint8), bits, np.arange(height))[groups].T
            yield (codes - zeros) * parts["weight_scale"].read_rows(height)[:, groups]

    return Layout((rows, columns), "pack-quantized", bits, decode)


def _find_nvfp4(layer: Layer) -> Layout:
    layer.require_setting(("compressed-tensors",), "quant_method")
    rows, width = layer.use("weight_packed", ("U8",), (None, None))
    columns = require_size(2 * width, "row length")
    layer.use("weight_scale", ("F8_E4M3",), (rows, _divide_up(columns, 16)))
    layer.use("weight_global_scale", FLOATS, (1,))
    if layer.has("weight_zero_point"):
        raise LayoutError("glasslog cannot decode NVFP4 with zero points")

    def decode(parts: Mapping[str, Part]) -> Iterator[Array]:
        places, divisor = np.arange(columns), parts["weight_global_scale"].read_numbers()
        for _, height in _split(rows, columns):
            codes = _unpack(parts["weight_packed"].read_rows(height, as_bytes=True), 4, places)
            yield _E2M1[codes] * (parts["weight_scale"].read_rows(height) / divisor)[:, places // 16]

    return Layout((rows, columns), "NVFP4", 4, decode)


def _find_scaled(layer: Layer) -> Layout:
    """A scale covers the tensor, a row, a group or a tile. It is a factor, also under the name weight_scale_inv."""
    is_fp8 = layer.require_setting(("fp8", "compressed-tensors"), "quant_method") == "fp8"
    rows, columns = layer.use("", ("F8_E4M3",) if is_fp8 else _EIGHT_BITS, (None, None))  # its I8 holds FP4 pairs
    suffix = "_scale_inv" if layer.has("_scale_inv") else "_scale"
    shape = layer.use(suffix, FLOATS, whole=True)
    if layer.has("_g_idx") or layer.has("_global_scale"):
        raise LayoutError("glasslog cannot decode 8-bit weights with reordered columns or a global scale")
    grid, schemes = (*shape, 1, 1)[: max(2, len(shape))], layer.list_schemes()
    if layer.has("_zero_point") or (schemes and not any(scheme.get("symmetric", True) for scheme in schemes)):
        layer.use("_zero_point", _EIGHT_BITS, shape, whole=True)
    named = [layer.find_setting("weight_block_size"), *(scheme.get("block_structure") for scheme in schemes)]
    named += [[1, scheme["group_size"]] for scheme in schemes if scheme.get("group_size") not in (None, -1)]
    tiles = {(rows, require_size(columns, "row length")), (1, columns)}
    pairs = [tile for tile in named if is_list(tile) and len(tile) == 2]
    tiles |= {(require_size(tile[0], "block size"), require_size(tile[1], "block size")) for tile in pairs}
    fitting = {(min(down, rows), min(across, columns)) for down, across in tiles}
    fitting = {tile for tile in fitting if grid == (_divide_up(rows, tile[0]), _divide_up(columns, tile[1]))}
    if len(fitting) != 1:
        raise LayoutError("the shape of its scales does not fit exactly one block size of the configuration")
    down, across = fitting.pop()

    def decode(parts: Mapping[str, Part]) -> Iterator[Array]:
        scales = parts[suffix].read_numbers().reshape(grid)
        zeros = parts["_zero_point"].read_numbers().reshape(grid) if "_zero_point" in parts else None
        for first, height in _split(rows, columns):
            places = np.ix_(np.arange(first, first + height) // down, np.arange(columns) // across)
            yield (parts[""].read_rows(height) - (0 if zeros is None else zeros[places])) * scales[places]

    return Layout((rows, columns), f"scaled {layer.parts[''].placed.dtype}", 8, decode)
