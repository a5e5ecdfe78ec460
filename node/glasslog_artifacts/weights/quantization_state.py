"""Recognise by name the tensors that belong to a quantized weight, such as its scales and code book."""

from __future__ import annotations

import re
from collections.abc import Collection

_BITSANDBYTES_4_BIT = re.compile(r"(.+)\.(?:(?:nested_)?(?:absmax|quant_map)|quant_state\.bitsandbytes__\w+)")
_SIBLINGS = {
    "SCB": "weight",
    "weight_format": "weight",  # LLM.int8 of bitsandbytes
    "scales": "qweight",
    "qzeros": "qweight",
    "g_idx": "qweight",  # GPTQ and AWQ
}


def find_quantization_state(names: Collection[str]) -> dict[str, str]:
    """Map the name of each tensor of quantization state to the name of the weight that it belongs to."""
    found = dict[str, str]()
    for name in names:
        last = name.rpartition(".")[2]
        if last in _SIBLINGS:
            weight = name.removesuffix(last) + _SIBLINGS[last]
        elif match := _BITSANDBYTES_4_BIT.fullmatch(name):
            weight = match[1]
        else:
            continue
        if weight in names:
            found[name] = weight
    return found
