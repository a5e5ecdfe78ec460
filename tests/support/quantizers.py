"""Quantize a matrix with each format's own code, and write tests/vectors/quantized.json.xz.

Run ``PYTHONPATH=tests:MAKERS GGML_LIBRARY=.../libggml-base.so .venv/frameworks/bin/python -m support.quantizers``.
MAKERS is a folder from ``pip install --no-deps --target MAKERS`` of PACKAGES and of ``loguru``; the library is
llama.cpp's (build 9222 of conda-forge). None of them is a dependency of glasslog, and all of this runs on a CPU.
"""

import ctypes
import importlib
import json
import lzma
import os
import sys
from base64 import b64encode
from functools import cache, partial
from importlib.machinery import ModuleSpec
from importlib.metadata import version
from importlib.util import find_spec, module_from_spec
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest.mock import patch

import numpy as np
import torch
from safetensors.torch import save

from glasslog_artifacts.weights.readers.dtypes import GGML_TYPES
from support.quantized_vectors import VECTORS

PACKAGES = ("auto_gptq", "autoawq", "bitsandbytes", "compressed-tensors", "mlx", "mlx-cpu")


class Packed(NamedTuple):
    """A layer's stored tensors by suffix, its part of config.json, and the weights that the maker's code reads."""

    tensors: dict[str, Any]
    config: dict[str, Any]
    values: Any


def import_alone(name):
    """Import a module without its packages' __init__ files, which need a GPU or an old transformers."""
    top, *rest = name.split(".")
    folder = Path((sys.modules[top].__spec__ if top in sys.modules else find_spec(top)).submodule_search_locations[0])
    for depth in range(len(rest)):
        spec = ModuleSpec(".".join([top, *rest[:depth]]), None, is_package=True)
        spec.submodule_search_locations = [str(folder.joinpath(*rest[:depth]))]
        sys.modules.setdefault(spec.name, module_from_spec(spec))
    return importlib.import_module(name)


def make_linear(weight):
    linear = torch.nn.Linear(*weight.shape[::-1], bias=False, device="meta")
    linear.weight = torch.nn.Parameter(weight.clone(), requires_grad=False)
    return linear


def pack_gptq(weight, bits=4, size=32, *, reorder=False, symmetric=False):
    """The GPTQ algorithm itself, calibrated on random inputs of unequal sizes."""
    rows, columns = weight.shape
    linear = make_linear(weight)
    solver = import_alone("auto_gptq.quantization.gptq").GPTQ(linear)
    solver.quantizer.configure(bits, perchannel=True, sym=symmetric)
    solver.add_batch(torch.randn(2 * columns, columns) * (0.5 + torch.rand(columns)), None)
    with patch("torch.cuda.synchronize"):
        scales, zeros, groups = solver.fasterquant(group_size=size, actorder=reorder)
    kind = import_alone("auto_gptq.nn_modules.qlinear.qlinear_cuda").QuantLinear
    layer = kind(bits, size, columns, rows, bias=False, weight_dtype=torch.float32)
    layer.pack(linear, scales, zeros, groups)
    layer.scales = layer.scales.half().float()
    values = layer(torch.eye(columns)).T
    config = {"quant_method": "gptq", "bits": bits, "group_size": size, "desc_act": reorder, "sym": symmetric}
    return Packed({**layer.state_dict(), "scales": layer.scales.half()}, {"quantization_config": config}, values)


def pack_awq(weight, kernel="gemm", size=32):
    """AutoAWQ's packer, without its search for scales. GEMV has no CPU kernel, so GEMM's reads the same weights."""
    groups = weight.reshape(len(weight), -1, size)
    scales = ((groups.amax(-1) - groups.amin(-1)).clamp(min=1e-4) / 15).half().float()
    zeros = (-groups.amin(-1) / scales).round().clamp(0, 15)
    steps = ((groups / scales[..., None]).round() + zeros[..., None]).clamp(0, 15) - zeros[..., None]
    linear = make_linear((steps * scales[..., None]).reshape(weight.shape))
    gemm = import_alone("awq.modules.linear.gemm")
    layer = gemm.WQLinear_GEMM.from_linear(linear, 4, size, scales=scales.T.contiguous(), zeros=zeros.T.contiguous())
    values = gemm.dequantize_gemm(layer.qweight, layer.qzeros, layer.scales.float(), 4, size).T
    if kernel == "gemv":
        kind = import_alone("awq.modules.linear.gemv").WQLinear_GEMV
        layer = kind.from_linear(linear, 4, size, scales=scales, zeros=zeros)
    config = {"quant_method": "awq", "bits": 4, "group_size": size, "zero_point": True, "version": kernel}
    return Packed(layer.state_dict(), {"quantization_config": config}, values)


def pack_mlx(weight, bits=4, size=64, mode="affine"):
    import mlx.core as mx

    settings = {"group_size": size, "bits": bits, "mode": mode}
    parts = mx.quantize(mx.array(weight.numpy()), **settings)
    values = torch.from_numpy(np.array(mx.dequantize(*parts, **settings, dtype=mx.float32)))
    names = ("weight", "scales", "biases")[: len(parts)]
    tensors = {name: torch.from_numpy(np.array(part)) for name, part in zip(names, parts, strict=True)}
    return Packed(tensors, {"quantization": settings, "quantization_config": settings}, values)


def pack_4bit(weight, kind="nf4", *, double=False, storage=torch.uint8):
    import bitsandbytes as bnb

    settings = {"quant_type": kind, "compress_statistics": double, "quant_storage": storage}
    layer = bnb.nn.Linear4bit(1, 1, bias=False, **settings)
    layer.weight = bnb.nn.Params4bit(weight.clone(), requires_grad=False, module=layer, **settings).to("cpu")
    return Packed(layer.state_dict(), {}, bnb.functional.dequantize_4bit(layer.weight.data, layer.weight.quant_state))


def pack_int8(weight):
    import bitsandbytes as bnb

    layer = bnb.nn.Linear8bitLt(1, 1, bias=False, has_fp16_weights=False)
    layer.weight = bnb.nn.Int8Params(weight.clone(), requires_grad=False, has_fp16_weights=False).to("cpu")
    return Packed(layer.state_dict(), {}, bnb.functional.int8_vectorwise_dequant(layer.weight.data, layer.weight.SCB))


def pack_compressed(weight, form="pack-quantized", **settings):
    from compressed_tensors.compressors import BaseCompressor
    from compressed_tensors.quantization import QuantizationArgs, QuantizationScheme
    from compressed_tensors.quantization.utils import calculate_qparams, generate_gparam

    arguments = QuantizationArgs(**settings)
    scheme = QuantizationScheme(targets=["Linear"], weights=arguments)
    down, across = settings.get("block_structure") or (1, settings.get("group_size") or weight.shape[1])
    tiles = weight.reshape(len(weight) // down, down, -1, across)
    low, high = tiles.amin((1, 3)), tiles.amax((1, 3))
    if settings["strategy"] == "tensor":
        low, high = low.min(), high.max()
    state = {"weight": weight}
    if form.startswith("nvfp4"):
        state["weight_global_scale"] = generate_gparam(low.min(), high.max())
    found = calculate_qparams(low, high, arguments, state.get("weight_global_scale"))
    state["weight_scale"], state["weight_zero_point"] = found
    compressor = BaseCompressor.get_value_from_registry(form)
    tensors = compressor.compress(state, scheme)
    groups = {"group_0": scheme.model_dump(mode="json")}
    config = {"quant_method": "compressed-tensors", "format": form, "config_groups": groups}
    return Packed(tensors, {"quantization_config": config}, compressor.decompress(tensors, scheme)["weight"])


def pack_fp8(weight, tile=(16, 32)):
    from transformers import FineGrainedFP8Config
    from transformers.integrations.finegrained_fp8 import Fp8Dequantize, Fp8Quantize

    owner = SimpleNamespace(quantization_config=FineGrainedFP8Config(weight_block_size=tile))
    tensors = Fp8Quantize(owner).convert({"weight": weight})
    values = Fp8Dequantize(owner)._dequantize_one(*tensors.values(), torch.float32)
    return Packed(tensors, {"quantization_config": json.loads(owner.quantization_config.to_json_string())}, values)


_integers = partial(pack_compressed, num_bits=4, strategy="group", group_size=32)
_floats = partial(pack_compressed, form="float-quantized", num_bits=8, type="float")
PACKERS = {
    **{f"gptq-{bits}": partial(pack_gptq, bits=bits) for bits in (2, 3, 4, 8)},
    "gptq-4-act-order": partial(pack_gptq, reorder=True, symmetric=True),
    "gptq-3-act-order-uneven": partial(pack_gptq, bits=3, size=96, reorder=True),
    "gptq-4-one-group": partial(pack_gptq, size=-1),
    "awq-gemm": pack_awq,
    "awq-gemv": partial(pack_awq, kernel="gemv"),
    **{f"mlx-{bits}": partial(pack_mlx, bits=bits) for bits in (2, 3, 4, 5, 6, 8)},
    "mlx-mxfp4": partial(pack_mlx, size=32, mode="mxfp4"),
    "mlx-mxfp8": partial(pack_mlx, bits=8, size=32, mode="mxfp8"),
    "mlx-nvfp4": partial(pack_mlx, size=16, mode="nvfp4"),
    "nf4": pack_4bit,
    "nf4-double": partial(pack_4bit, double=True),
    "nf4-stored-as-bf16": partial(pack_4bit, storage=torch.bfloat16),
    "fp4": partial(pack_4bit, kind="fp4"),
    "fp4-double": partial(pack_4bit, kind="fp4", double=True),
    "int8": pack_int8,
    "compressed-4": _integers,
    "compressed-4-zeros": partial(_integers, symmetric=False),
    "compressed-3-zeros": partial(_integers, num_bits=3, symmetric=False),
    "compressed-8-rows": partial(pack_compressed, num_bits=8, strategy="channel"),
    "compressed-int8-zeros": partial(_integers, form="int-quantized", num_bits=8, symmetric=False),
    "compressed-fp8": partial(_floats, strategy="tensor"),
    "compressed-fp8-rows": partial(_floats, strategy="channel"),
    "compressed-fp8-tiles": partial(_floats, strategy="block", block_structure=[16, 32]),
    "compressed-nvfp4": partial(
        _floats,
        form="nvfp4-pack-quantized",
        num_bits=4,
        strategy="tensor_group",
        group_size=16,
        scale_dtype=torch.float8_e4m3fn,
    ),
    "fp8-tiles": pack_fp8,
}
SHAPES = {"nf4-double": (90, 191), "fp4": (33, 67)}  # two outer blocks; an odd count, and blocks across rows
GGML = {name: (kind, count, size) for kind, (name, count, size) in GGML_TYPES.items() if name.startswith("GGML_")}


@cache
def load_ggml():
    return ctypes.CDLL(os.environ["GGML_LIBRARY"])


def pack_ggml(weight, dtype):
    """Return the blocks from ggml's C code, and the values that it reads from them."""
    (kind, count, size), source = GGML[dtype], np.ascontiguousarray(weight, "<f4")
    blocks, values = np.zeros(source.size // count * size, np.uint8), np.zeros_like(source)
    importance, name = np.ones(source.shape[1], "<f4"), dtype.removeprefix("GGML_").lower().replace("_k", "_K")
    if dtype == "GGML_Q8_K":
        load_ggml().quantize_row_q8_K_ref(source.ctypes, blocks.ctypes, ctypes.c_int64(source.size))
    else:
        sizes = map(ctypes.c_int64, (0, *source.shape))
        load_ggml().ggml_quantize_chunk(kind, source.ctypes, blocks.ctypes, *sizes, importance.ctypes)
    load_ggml()[f"dequantize_row_{name}"](blocks.ctypes, values.ctypes, ctypes.c_int64(source.size))
    return blocks.tobytes(), values


def draw(rows, columns):
    """Rows and columns have unequal sizes, so that a misplaced scale shows."""
    torch.manual_seed(1)
    return torch.randn(rows, columns) * (0.5 + torch.rand(rows, 1)) * (0.5 + torch.rand(columns))


def encode(data):
    return b64encode(data).decode()


def main():
    layers, blocks = {}, {}
    for name, pack in PACKERS.items():
        shape = SHAPES.get(name, (64, 128))
        tensors, config, values = pack(draw(*shape))
        stored = save({f"fc.{suffix}": tensor.contiguous() for suffix, tensor in tensors.items()})
        numbers = values.detach().float().numpy().reshape(-1)[::7]  # some of every row and column
        layers[name] = {"file": encode(stored), "config": config, "shape": shape, "values": encode(numbers.tobytes())}
    for dtype in GGML:
        if hasattr(load_ggml(), f"dequantize_row_{dtype.removeprefix('GGML_').lower().replace('_k', '_K')}"):
            data, values = pack_ggml(draw(2, 256).numpy(), dtype)
            blocks[dtype] = {"blocks": encode(data), "values": encode(values.tobytes())}
    made_with = {name: version(name) for name in (*PACKAGES, "torch", "transformers")}
    VECTORS.write_bytes(lzma.compress(json.dumps({"made_with": made_with, "layers": layers, "ggml": blocks}).encode()))


if __name__ == "__main__":
    main()
