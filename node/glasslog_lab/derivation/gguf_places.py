"""Check that each tensor of a GGUF export has the place that it had in the trained model (K13).

A GGUF file has no graph: a tensor's name says what it does. Equal digests are therefore not enough, because the same
tensors in other places are another model. The roles are those of the GGUF specification's standardized tensor names.
"""

from __future__ import annotations

import re
from collections import defaultdict

from glasslog_lab.derivation.recipe import Key, Node, key_of
from glasslog_lab.derivation.recipe_planner import Draft
from glasslog_lab.derivation.tensor_names import find_layer, plain

_NAME = re.compile(r"(?:blk\.(?P<layer>\d+)\.)?(?P<role>\w+)\.(?P<part>weight|bias)")
_EMBEDDINGS = ("embed_tokens", "wte", "embed_in")
_MODULES = {  # by role: how the names of the modules end that have this role in transformers
    "token_embd": _EMBEDDINGS,
    "position_embd": ("wpe",),
    "output": ("lm_head", "embed_out", *_EMBEDDINGS),
    "output_norm": ("norm", "ln_f", "final_layernorm", "final_layer_norm"),
    "attn_norm": ("input_layernorm", "ln_1"),
    "attn_qkv": ("qkv_proj", "c_attn"),
    "attn_q": ("q_proj",),
    "attn_k": ("k_proj",),
    "attn_v": ("v_proj",),
    "attn_q_norm": ("q_norm",),
    "attn_k_norm": ("k_norm",),
    "attn_output": ("o_proj", "attn.c_proj", "self_attn.dense"),
    "ffn_norm": ("post_attention_layernorm", "ln_2"),
    "ffn_gate": ("gate_proj",),
    "ffn_up": ("up_proj", "gate_up_proj", "c_fc", "fc1"),
    "ffn_down": ("down_proj", "mlp.c_proj", "fc2"),
}
_STORED_TRANSPOSED = ("c_attn", "c_proj", "c_fc")  # GPT-2's matrices, which the converter transposes


def find_misplaced(draft: Draft) -> str | None:
    """Return the name of an exported tensor that cannot be confirmed to have its source's place, if there is one."""
    names = defaultdict[tuple[bytes, Key], list[str]](list)  # tensors with equal values are interchangeable
    for tensors in draft.sets:
        for tensor in tensors.tensors:
            names[tensors.root, key_of(tensor)].append(plain(tensor.name))
    for name, node in draft.derived.items():
        source = node.refs()[0]
        if not any(_has_place(name, node, origin) for origin in names[source.root, key_of(source.tensor)]):
            return name
    return None


def _has_place(name: str, node: Node, origin: str) -> bool:
    """Return whether the GGUF tensor ``name``, computed by ``node``, does what the tensor ``origin`` did."""
    operations = {inner.op for inner in node.walk()}
    if not operations <= {"ref", "cast", "transpose", "interleave"}:
        return False
    if name == origin:
        return "transpose" not in operations
    if (place := _NAME.fullmatch(name)) is None:
        return False
    module, _, part = origin.rpartition(".")
    has_role = any(f".{module}".endswith(f".{ending}") for ending in _MODULES.get(place["role"], ()))
    needs_transposing = len(node.shape) == 2 and module.endswith(_STORED_TRANSPOSED)
    is_same_place = (place["layer"] or "", place["part"]) == (find_layer(origin), part)
    return has_role and is_same_place and needs_transposing == ("transpose" in operations)
